//! Shared procs from the command line: the options of `ring topic`, and `ring topic work`.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::program::{Exit, Program, ring};

struct Cluster(Members);

impl Cluster {
    fn start() -> Self {
        let mut members = Members::new(1, 4);
        members.start_all();
        Self(members)
    }

    fn run(&self, words: &str) -> Exit {
        self.0.run(&words.split(' ').collect::<Vec<_>>())
    }

    fn line(&self, words: &str) -> String {
        self.run(words).ok().lines().next().unwrap_or_default().into()
    }

    /// The first line that a command prints with `--json`.
    fn json(&self, words: &str) -> Value {
        serde_json::from_str(&self.line(&format!("{words} --json"))).expect("a line of JSON")
    }

    /// Returns the given fields of the first proc of the topic `t`.
    fn proc<const N: usize>(&self, fields: [&str; N]) -> Value {
        let procs = self.json("topic procs t");
        fields.iter().map(|field| procs["procs"][0][field].clone()).collect()
    }

    /// Starts a worker of the proc `p`. It runs `script`, in which `$RING` is the `ring` binary.
    fn work(&self, flags: &str, script: &str) -> Program {
        let mut command = self.0.calling(&[0], &["topic", "work", "t", "p"]);
        command.args(flags.split_whitespace()).args(["--", "sh", "-c", script]);
        command.env("RING", ring().get_program()).env("RING_CONNECT", self.0.addresses());
        command.env("RING_HEADER_INHERITED", "yes").current_dir(self.0.dir());
        Program::spawn(command)
    }
}

/// A script that runs until it is stopped. The script inherits the worker's stdout pipe, so the
/// pipe closes only when all of the script's processes have exited.
const ENDLESS: &str = "echo started $RING_CLAIM; sleep 600 & wait";

#[test]
fn records_keep_their_bytes_and_headers() {
    let cluster = Cluster::start();
    let (file, body) = (cluster.0.dir().join("body"), b"\xff\0\x1b[2J\r\n");
    fs::write(&file, body).expect("the temporary directory can be written");
    let mut commit = cluster.0.calling(&[0], &["topic", "commit", "t", "--whole", "--header"]);
    commit.arg(OsStr::from_bytes(b"raw=\xfe")).args(["--header", "to=a=\x1b"]);
    let input = File::open(&file).expect("just written").into();
    let id = Program::spawn_with_input(commit, input).wait_exit().ok().trim().to_owned();

    let raw = cluster.0.calling(&[0], &["topic", "range", "t", "--raw"]).output();
    assert_eq!(raw.expect("the command starts").stdout, body);
    let expected = json!({
        "id": id,
        "body_hex": "ff001b5b324a0d0a",
        "headers": { "to": "a=\x1b" },
        "headers_hex": { "raw": "fe" },
    });
    assert_eq!(cluster.json("topic range t"), expected);
    assert_eq!(cluster.json("topic claim t p")["logs"][0], expected);
    assert!(cluster.line("topic tail t").ends_with("\\r\\n\traw=\\xfe\tto=a=\\u{1b}"));

    cluster.run("topic range t --raw --json").refused(2, &["--raw"]);
    cluster.run("topic commit t a --header k").refused(2, &["NAME=VALUE"]);
    cluster.run("topic commit t a --header k=1 --header k=2").refused(5, &["same name"]);
    cluster.run(&format!("topic commit t a --header k={}", "x".repeat(9000))).refused(5, &["8192"]);
}

#[test]
fn records_are_scheduled_deduplicated_and_deleted() {
    let cluster = Cluster::start();
    let first = cluster.json("topic commit t a --delay 1h --dedupe k");
    let id = first["schedule_id"].as_str().expect("a schedule id");
    assert_eq!(first["duplicate"], false);
    let again = cluster.json("topic commit t b --dedupe k");
    assert_eq!(again, json!({ "schedule_id": id, "duplicate": true }));
    cluster.0.run(&["txn", "-e", "append t c --delay 2h --header k=v"]).ok();
    assert_eq!(cluster.json("topic scheduled t")["records"], 2);

    let file = cluster.0.dir().join("backup").display().to_string();
    cluster.run(&format!("backup {file}")).ok();
    let items = json!([{ "kind": "schedule", "name": "t", "records": 2 }]);
    assert_eq!(cluster.json(&format!("backup list {file}"))["items"], items);

    assert_eq!(cluster.line(&format!("topic cancel t {id}")), "cancelled");
    cluster.run(&format!("topic cancel t {id}")).refused(1, &["no scheduled record"]);
    cluster.run("topic commit t past --at 2001-01-01T00:00:00Z").ok();
    assert_eq!(cluster.json("topic claim t p --wait 1m")["logs"][0]["body"], "past");

    cluster.run("topic commit t a --at 2030-01-01T08:00").refused(2, &["UTC"]);
    cluster.run("topic commit t a --delay 1s --at 2030-01-01T08:00:00Z").refused(2, &["--at"]);
    cluster.run("topic commit t a --delay 4000d").refused(5, &["10 years"]);
    cluster.run("topic commit t a --dedupe-window 1m").refused(2, &["--dedupe"]);
    cluster.run("topic commit t --dedupe k").refused(2, &["--whole"]);

    cluster.run("topic delete t").refused(5, &["procs", "used by "]);
    assert_eq!(cluster.line("topic delete t --force"), "deleted");
    cluster.run("topic range t").refused(1, &["no such topic"]);
    assert_eq!(cluster.line("topic scheduled t"), "0 scheduled");
}

#[test]
fn the_claims_of_a_shared_proc_are_extended_delayed_and_fenced() {
    let cluster = Cluster::start();
    cluster.run("topic create t p --shared --max-pending 5 --backoff 1s..1m").ok();
    cluster.run("topic configure t p --reclaim-timeout 10m").ok();
    let options = cluster.proc(["shared", "max_pending", "backoff", "reclaim_timeout_ms"]);
    assert_eq!(options, json!([true, 5, { "min_ms": 1000, "max_ms": 60_000 }, 600_000]));
    cluster.run("topic commit t a b c").ok();
    let [a, b] = [(); 2].map(|()| cluster.line("topic claim t p"));
    assert_eq!(cluster.line(&format!("topic extend {a} 1h")), "extended");
    cluster.run(&format!("topic reclaim {b} --delay 1h")).ok();
    assert_eq!(cluster.proc(["lag", "pending", "retries"]), json!([3, 1, 1]));
    assert!(cluster.proc(["oldest_age_ms"])[0].is_u64());
    assert_eq!(cluster.json("status --timeout 60s")["procs"]["behind"][0]["retries"], 1);
    assert!(cluster.run("status --timeout 60s").ok().contains("PENDING  RETRIES  OLDEST"));

    assert_eq!(cluster.line("topic seek p :1"), "moved");
    cluster.run(&format!("topic ack {a}")).refused(1, &["claim"]);
    assert_eq!(cluster.proc(["lag", "pending", "retries"]), json!([1, 0, 0]));

    cluster.run("topic configure t p --backoff 1m..1s").refused(5, &["backoff"]);
    cluster.run("topic configure t p --backoff soon").refused(2, &["1s..10m"]);
    cluster.run("topic create t serial").ok();
    cluster.run("topic configure t serial --shared").refused(5, &["shared"]);
    cluster.run("topic work t serial --concurrency 2 -- true").refused(2, &["--shared"]);
}

#[test]
fn a_worker_runs_commands_and_failures_become_dead_letters() {
    let cluster = Cluster::start();
    let id = cluster.line("topic commit t good --header reply-to=ada");
    cluster.run("topic commit t bad").ok();
    let script = r#"
        body=$(cat)
        echo "$body $RING_RECORD_ID $RING_TOPIC $RING_PROC $RING_ATTEMPTS" \
            "$RING_HEADER_REPLY_TO$RING_HEADER_INHERITED $RING_HEADERS"
        [ "$body" = good ] && exit
        seq 2000 >&2; echo "attempt $RING_ATTEMPTS" >&2; exit 127"#;
    let flags = "--shared --max-reclaims 2 --backoff 1ms --until-done";
    let done = cluster.work(flags, script).wait_exit();
    let good = format!(r#"good {id} t p 0 ada {{"headers":{{"reply-to":"ada"}}}}"#);
    assert!(done.ok().lines().any(|line| line == good), "{done:?}");
    assert_eq!(done.ok().lines().count(), 3, "{done:?}");
    assert!(done.stderr.contains("attempt 0\n") && done.stderr.contains("failed: exit code 127"));
    let letter = cluster.json("topic range t-dead");
    let error = letter["headers"]["dead.error"].as_str().expect("an error text");
    assert!(error.starts_with("exit code 127: ") && error.ends_with("2000\nattempt 1"), "{error}");

    assert_eq!(cluster.line("topic replay t-dead"), "moved 1");
    assert_eq!(cluster.line("topic replay t-dead"), "moved 0");
    assert_eq!(cluster.work("--until-done", "cat").wait_exit().ok(), "bad");
    cluster.run("topic commit t-dead stray").ok();
    cluster.run("topic replay t-dead").refused(5, &["dead.topic"]);
    assert_eq!(cluster.line("topic replay t-dead --to u"), "moved 1");
}

#[test]
fn commands_run_at_once_outlast_their_claims_and_may_ack() {
    let cluster = Cluster::start();
    cluster.run("topic commit t a b").ok();
    // Each of the two commands waits until the other has started. It then sleeps for longer than
    // the timeout of the worker's claim on the job.
    let script = r#"
        job=$(cat); touch $job; until [ -e a -a -e b ]; do sleep 0.01; done
        [ $job = a ] || "$RING" txn -e "ack $RING_CLAIM" >&2
        sleep 2.5; echo $job$RING_ATTEMPTS"#;
    let flags = "--shared --concurrency 2 --reclaim-timeout 2s --until-done";
    let done = cluster.work(flags, script).wait_exit();
    let mut lines: Vec<&str> = done.ok().lines().collect();
    lines.sort_unstable();
    assert_eq!((lines, &*done.stderr), (vec!["a0", "b0"], "committed\n"));
}

#[test]
fn a_mistyped_topic_is_reported() {
    let cluster = Cluster::start();
    cluster.run("topic commit t a").ok();
    cluster.run("topic replay t").refused(5, &["dead.topic"]);
    assert_eq!(cluster.json("topic procs t")["procs"], json!([]));
    cluster.run("topic create t p --shared").ok();
    cluster.run("topic work typo p --concurrency 2 -- cat").refused(5, &["to the topic \"t\""]);
    cluster.run("topic work typo q --until-done -- cat").refused(0, &["does not exist"]);
}

#[test]
fn a_command_that_cannot_start_costs_no_attempt() {
    let cluster = Cluster::start();
    cluster.run("topic commit t a").ok();
    let missing = "topic work t p --shared --max-reclaims 1 -- /nonexistent/command";
    cluster.run(missing).refused(127, &["cannot run"]);
    cluster.run("topic work t p -- /").refused(126, &["cannot run"]);
    for (script, problem) in [("#!/bin/sh\r\n", "CRLF"), ("#!/no/sh -e\n", "\"/no/sh\" does not")] {
        let [text, path] = ["job.txt", "job.sh"].map(|name| cluster.0.dir().join(name));
        fs::write(&text, script).expect("the temporary directory can be written");
        tests::program::install(&text, &path);
        let work = format!("topic work t p -- {}", path.display());
        cluster.run(&work).refused(127, &["its interpreter", problem]);
    }
    assert_eq!(cluster.proc(["lag", "pending"]), json!([1, 0]));
    assert_eq!(cluster.work("--until-done", "echo $RING_ATTEMPTS").wait_exit().ok(), "0\n");
}

#[test]
fn a_first_signal_drains_and_a_second_aborts() {
    let cluster = Cluster::start();
    cluster.run("topic commit t a b").ok();
    let worker = cluster.work("", "echo started; until [ -e go ]; do sleep 0.01; done");
    let _: String = worker.wait_line("started");
    worker.terminate();
    let _: String = worker.wait_line("a second signal");
    fs::write(cluster.0.dir().join("go"), "").expect("the temporary directory can be written");
    assert_eq!(worker.wait_exit().ok(), "started\n");
    assert_eq!(cluster.proc(["lag", "pending"]), json!([1, 0]));

    let (worker, began) = (cluster.work("", ENDLESS), Instant::now());
    let _: String = worker.wait_line("started");
    // The worker treats all signals within a second of the first as one signal, so keep sending.
    while worker.exit_within(Duration::from_millis(100)).is_none() {
        assert!(began.elapsed() < WAIT_TIMEOUT, "{}", worker.output());
        worker.terminate();
    }
    assert_eq!(worker.wait_exit().code, Some(130));
    assert_eq!(cluster.proc(["lag", "pending", "reclaims"]), json!([1, 0, 0]));
}

#[test]
fn a_command_is_stopped_with_its_claim_its_time_or_its_worker() {
    let cluster = Cluster::start();
    cluster.run("topic commit t a").ok();
    let flags = "--shared --max-reclaims 1 --max-run-time 100ms --until-done";
    cluster.work(flags, ENDLESS).wait_exit().ok();
    let error = &cluster.json("topic range t-dead")["headers"]["dead.error"];
    assert!(error.as_str().is_some_and(|text| text.contains("--max-run-time")), "{error}");

    cluster.run("topic commit t b").ok();
    let script = format!("trap 'echo stopped $(cat); exit' TERM; {ENDLESS}");
    let worker = cluster.work("--reclaim-timeout 2s", &script);
    let _: String = worker.wait_line("started");
    cluster.run("topic seek p $>").ok();
    let _: String = worker.wait_line("stopped b");
    let _: String = worker.wait_line("the claim is lost");

    cluster.run("topic commit t c").ok();
    worker.wait_line_after("stopped b", "started");
    worker.kill();
    assert!(worker.wait_exit().stdout.ends_with("stopped c\n"));
}

#[test]
fn a_fault_or_a_stop_of_the_worker_costs_no_attempt() {
    let cluster = Cluster::start();
    cluster.run("topic commit t a").ok();
    let mut command = cluster.0.calling(&[0], &["topic", "work", "t", "p", "--", "yes"]);
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let closed = command.stdout(writer).output().expect("the command starts");
    assert!(String::from_utf8_lossy(&closed.stderr).contains("stdout is closed"), "{closed:?}");

    // A supervisor signals every process of the service. The script's grandparent is the worker.
    let worker = if cfg!(target_os = "linux") {
        "$(cut -d ' ' -f 4 /proc/$PPID/stat)"
    } else {
        "$(ps -o ppid= -p $PPID)"
    };
    for signal in ["TERM", "HUP"] {
        cluster.work("", &format!("kill -{signal} {worker} $$; sleep 600")).wait_exit().ok();
    }
    assert_eq!(cluster.proc(["lag", "pending", "reclaims"]), json!([1, 0, 0]));
}

#[test]
fn a_command_gets_the_cluster_and_unambiguous_headers_and_may_leave_a_process() {
    let cluster = Cluster::start();
    cluster.run("topic commit t a --header user_id=7 --header user-id=8").ok();
    let script = r#"
        echo "header ${RING_HEADER_USER_ID-unset}"
        (until "$RING" topic procs t --json | grep -q '"lag":0'; do :; done; echo late >&2) &"#;
    let mut command =
        cluster.0.calling(&[0], &["topic", "work", "t", "p", "--", "sh", "-c", script]);
    command.env("RING", ring().get_program()).env_remove("RING_CONNECT");
    let worker = Program::spawn(command);
    let _: String = worker.wait_line("header unset");
    let _: String = worker.wait_line("RING_HEADER_USER_ID is not set");
    let _: String = worker.wait_line("late");
}

#[test]
fn lists_show_schedules_rules_and_last_errors() {
    let cluster = Cluster::start();
    let id = cluster.line("topic commit t a --delay 1h --dedupe k");
    cluster.run("topic retain t --finished").refused(2, &["--age"]);
    cluster.run("topic retain t --age 0s").refused(5, &["has no proc"]);
    cluster.run("topic retain t --age 0s --finished").ok();
    let listed = &cluster.json("topic list")["topics"][0];
    assert_eq!([&listed["scheduled"], &listed["retention"]["finished"]], [&json!(1), &json!(true)]);
    cluster.run(&format!("topic cancel t {id} --free-key")).ok();
    assert_eq!(cluster.json("topic commit t a --dedupe k")["duplicate"], false);

    let failing = cluster.work("--max-reclaims 1 --until-done", "echo no route >&2; exit 3");
    assert_ne!(failing.wait_exit().code, Some(0), "the proc is disabled");
    assert_eq!(
        cluster.proc(["status", "last_error"]),
        json!(["disabled", "exit code 3: no route"])
    );
    cluster.0.run(&["txn", "-e", "increment p n -5 --min -5"]).ok();
    cluster.0.run(&["txn", "-e", "increment p n -1 --min -5"]).refused(1, &["increment of"]);
}

#[test]
fn keys_expire_count_and_are_deleted_by_range() {
    let cluster = Cluster::start();
    let has_ttl = |key: &str| cluster.json(&format!("kv ttl {key}"))["ttl_ms"].is_u64();
    cluster.run("kv cas a 1 --absent --ttl 1h").ok();
    cluster.run("kv batch --put b 2 --put c 3 --ttl 1h").ok();
    cluster.run("kv put b 4 --keep-ttl").ok();
    cluster.run("kv put c text").ok();
    cluster.0.run(&["txn", "-e", "put default d 5 --ttl 1h"]).ok();
    assert_eq!(cluster.line("kv increment e --ttl 1h"), "1");
    assert_eq!(cluster.json("kv increment e -3"), json!({ "sum": -2 }));
    assert_eq!(["a", "b", "c", "d", "e"].map(has_ttl), [true, true, false, true, true]);
    assert_eq!(cluster.run("kv get-many b z a").ok(), "b\t4\nz\na\t1\n");
    cluster.run("kv increment c").refused(5, &["integer"]);
    cluster.run("kv ttl z").refused(1, &["no key"]);
    cluster.run("kv cas a --delete --expect 1 --ttl 1h").refused(2, &["--ttl"]);
    cluster.run("kv batch --del a --ttl 1h").refused(2, &["--put"]);
    cluster.run("kv batch --ttl 1h").refused(2, &["--put"]);

    let holder = Program::spawn(cluster.0.calling(&[0], &["kv", "put", "up", "1", "--while-up"]));
    let _: String = holder.wait_line("revision");
    assert_eq!(cluster.line("kv ttl up"), "while-up");
    holder.terminate();
    holder.wait_exit().ok();
    cluster.run("kv get up").refused(1, &["no key"]);

    cluster.run("kv --partition \x1b put k v").ok();
    assert_eq!(cluster.run("kv partitions").ok(), "\\u{1b}\ndefault\n");
    cluster.run("kv del-range").refused(2, &["--prefix"]);
    cluster.run("kv del-range --prefix ").refused(2, &["ring kv clear"]);
    assert_eq!(cluster.line("kv del-range --from b --to d"), "removed 2");
    assert_eq!(cluster.line("kv clear"), "removed 3");
    assert_eq!(cluster.json("kv partitions"), json!({ "partitions": ["\x1b"] }));
}
