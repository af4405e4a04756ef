//! Shows that the checker of the program `chaos` can fail. `make verify` runs the program itself.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

const CHAOS: &str = env!("CARGO_BIN_EXE_chaos");

/// The checker's complaint about a journal. Each event follows a millisecond after the one before.
fn complaint(events: &[Value]) -> String {
    let mut journal = [events, &[json!({"event": "output", "jobs": []})]].concat();
    journal.iter_mut().zip(0..).for_each(|(event, at)| event["at"] = json!(at));
    let mut command = Command::new(CHAOS);
    command.arg("judge").stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut checker = command.spawn().expect("the program was built");
    write!(checker.stdin.take().expect("a pipe"), "{}", json!(journal)).expect("the judge reads");
    let output = checker.wait_with_output().expect("the judge ends");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn the_checker_rejects_each_kind_of_violation() {
    let call = |id: u64, call: Value| json!({"event": "call", "id": id, "call": call});
    let ok = |id: u64, result: Value| json!({"event": "ok", "id": id, "result": result});
    let failed = |id: u64| json!({"event": "failed", "id": id, "is_unknown": false, "error": ""});
    let held = |id: u64| json!({"event": "held", "id": id, "life": id, "name": "lock", "token": id, "left": 9});
    let run = |id: u64, charged: u64| json!({"event": "run", "id": id, "life": 1, "job": 1, "charged": charged});
    let change = |n: u64| json!({"event": "change", "watch": 1, "revision": n, "value": n});
    let put = |id: u64| [call(id, json!({"put": 0})), ok(id, json!([[id]]))];
    let (calm, commit) = (|| json!({"event": "calm"}), || call(1, json!("commit")));
    let (request, append) = (|| call(1, json!({"request": true})), || json!({"append": [0, 1]}));
    let get = || call(2, json!({"get": 0}));
    let leads = |token: u64| json!({"event": "held", "id": token, "life": 1, "name": "election", "token": token, "left": 1});
    let leaders = std::iter::once(calm()).chain((600..2400).map(|at| leads(at / 600)));
    let last_read = [call(4, json!({"get": 0})), ok(4, json!([[3, 3]]))];
    let cases = [
        ("VIOLATION", vec![call(1, json!({"put": 0})), failed(1), get(), ok(2, json!([[1, 1]]))]),
        (
            "VIOLATION",
            vec![call(1, append()), failed(1), call(2, append()), ok(2, json!([[], [1]]))],
        ),
        (
            "a watch has skipped",
            [put(1), put(2), put(3), [change(1), change(3)], last_read].concat(),
        ),
        ("two holders", vec![held(1), held(2)]),
        ("an observer has missed", leaders.collect()),
        ("another member could", vec![calm(), request(), failed(1)]),
        ("handled 1 times", vec![request(), json!({"event": "handled", "request": 1}), failed(1)]),
        ("its concurrency", vec![commit(), run(2, 0), run(3, 0), run(4, 0)]),
        ("is charged", vec![calm(), commit(), run(2, 1)]),
        ("has 0 outputs", vec![commit(), ok(1, json!([]))]),
        ("no put has succeeded", vec![]),
    ];
    assert_complaints(cases);
}

#[test]
fn the_checker_rejects_each_kind_of_violation_of_a_queue() {
    // The call `n` adds the job whose `seq` is `n`.
    let call = |n: u64| json!({"event": "call", "id": n, "call": {"add": {"key": 0, "is_delayed": false}}});
    let ok = |n: u64| json!({"event": "ok", "id": n, "result": [[n]]});
    let failed = json!({"event": "failed", "id": 1, "is_unknown": false, "error": ""});
    let attempt = |n: u64, claim: u64, charged: u64| json!({"event": "attempt", "call": n, "seq": n, "claim": claim, "charged": charged});
    let run = |n: u64, claim: u64| attempt(n, claim, 0);
    let tick =
        |n: u64| json!({"event": "attempt", "occurrence": 9, "seq": n, "claim": n, "charged": 0});
    let event = |name: &str, claim: u64| json!({"event": name, "claim": claim});
    let end = |claim: u64| event("finishing", claim);
    let outcomes = |effects: Value, dead: Value| json!({"event": "outcomes", "effects": effects, "dead": dead});
    let effects = |effects: Value| outcomes(effects, json!([]));
    let both = |runs: &[Value], claims: [u64; 2]| {
        let effects = effects(json!([[1, claims[0]], [2, claims[1]]]));
        [&[call(1), ok(1), call(2), ok(2)], runs, &[effects]].concat()
    };
    let calm = |runs: &[Value]| [vec![json!({"event": "calm"})], both(runs, [2, 3])].concat();
    let retried = [attempt(1, 2, 1), end(2), run(2, 3), end(3)];
    let cases = [
        ("no outcomes", vec![call(1)]),
        ("has run as 0 jobs", vec![call(1), ok(1), effects(json!([]))]),
        ("has run as 1 jobs", vec![call(1), failed, run(1, 1), end(1), effects(json!([[1, 1]]))]),
        ("has 0 outcomes", vec![call(1), run(1, 1), effects(json!([]))]),
        ("has 2 outcomes", vec![call(1), run(1, 1), end(1), effects(json!([[1, 1], [1, 1]]))]),
        ("has 2 outcomes", vec![call(1), run(1, 1), end(1), outcomes(json!([[1, 1]]), json!([1]))]),
        ("its last attempt", vec![call(1), run(1, 1), outcomes(json!([]), json!([1]))]),
        ("its last attempt", both(&[run(1, 1), end(1), run(1, 2), end(2), run(2, 3)], [1, 3])),
        ("two jobs at once", both(&[run(1, 1), run(2, 2), end(1), end(2)], [1, 2])),
        ("two jobs at once", both(&[run(1, 1), run(1, 3), end(3), run(2, 2), end(2)], [3, 2])),
        ("out of order", both(&[run(2, 1), end(1), run(1, 2), end(2)], [2, 1])),
        ("an occurrence", vec![tick(1), end(1), tick(2), end(2), effects(json!([[1, 1], [2, 2]]))]),
        ("is charged", calm(&retried)),
        ("is charged", calm(&[&[run(1, 1), event("postponed", 1)], &retried[..]].concat())),
        // This journal passes the checks of a queue.
        ("no put has succeeded", calm(&[&[run(1, 1)], &retried[..]].concat())),
    ];
    assert_complaints(cases);
}

fn assert_complaints(cases: impl IntoIterator<Item = (&'static str, Vec<Value>)>) {
    for (expected, events) in cases {
        let found = complaint(&events);
        assert!(found.contains(expected), "{expected:?} is not in {found:?}");
    }
}
