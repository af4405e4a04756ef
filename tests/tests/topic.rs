//! Topics on real processes: `ring topic`, and a pipeline whose stages (consumer processes) and
//! members are killed.

use std::collections::BTreeSet;
use std::env;
use std::fs::{self, File};
use std::process::Command;

use serde_json::{Value, json};
use tests::members::Members;
use tests::program::{Exit, Program};

fn topic(members: &Members, words: &str) -> Exit {
    members.run(&["topic"].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
}

fn bodies(exit: &Exit) -> Vec<&str> {
    exit.ok().lines().filter_map(|line| Some(line.split_once('\t')?.1)).collect()
}

fn parsed(exit: &Exit) -> Value {
    serde_json::from_str(exit.ok()).expect("one line of JSON")
}

#[test]
fn records_are_committed_read_followed_claimed_and_removed() {
    let mut members = Members::new(1, 4);
    members.start_all();
    let run = |words: &str| topic(&members, words);
    let follower = Program::spawn(members.calling(&[0], &["topic", "tail", "-f", "t"]));
    run("range t").refused(1, &["\"t\"", "no such topic"]);
    run("commit a/b x").refused(5, &["a topic's name"]);
    run("range t --from 1-").refused(2, &["MS-SEQ"]);
    run("gc t").refused(2, &["--age"]);
    run("gc t --age 7").refused(2, &["7d"]);

    let id = run("commit t a").ok().trim().to_owned();
    let file = members.dir().join("lines");
    fs::write(&file, "b\r\nc\nd").expect("the temporary directory can be written");
    let lines = File::open(&file).expect("just written").into();
    let piped = Program::spawn_with_input(members.calling(&[0], &["topic", "commit", "t"]), lines);
    assert_eq!(piped.wait_exit().ok().lines().count(), 3);
    let _: String = follower.wait_line("-3\td");
    follower.interrupt();
    assert_eq!(bodies(&follower.wait_exit()), ["a", "b", "c", "d"]);
    assert_eq!(bodies(&run(&format!("range t --from {id} --to :3 --exclusive"))), ["b", "c"]);
    assert_eq!(bodies(&run("range t --reverse --limit 2")), ["d", "c"]);
    assert_eq!(bodies(&run("tail t -n 2")), ["c", "d"]);
    assert_eq!(parsed(&run("range t --to :0 --json")), json!({ "id": id, "body": "a" }));

    let claim = run("claim t p --count 2 --reclaim-timeout 10m");
    assert_eq!(bodies(&claim), ["a", "b"]);
    let token = claim.ok().lines().next().expect("the token comes first");
    run("claim t p").refused(1, &["another claim is open"]);
    assert_eq!(parsed(&run("procs --json"))["procs"][0]["claim"], token);
    let both = members.run(&["txn", "-e", &format!("ack {token}"), "-e", "append u ab"]);
    assert_eq!((both.ok().trim(), bodies(&run("range u"))), ("committed", vec!["ab"]));
    assert_eq!(run("disable p").ok().trim(), "disabled");
    run("claim t p").refused(5, &["resume it"]);
    assert_eq!(run("gc t --age 0s").ok().trim(), "removed 2");
    assert_eq!(run("destroy p").ok().trim(), "removed");
    run("resume p").refused(1, &["no such proc"]);
    assert_eq!(run("gc --all --count 1").ok().trim(), "removed 1");
    assert_eq!(parsed(&run("list --json"))["topics"][0]["length"], 1);
}

#[test]
fn flags_change_a_proc_and_leave_its_other_options() {
    let mut members = Members::new(1, 2);
    members.start_all();
    let run = |words: &str| topic(&members, words);
    let rules = || {
        let proc = &parsed(&run("procs --json"))["procs"][0];
        json!([proc["reclaim_timeout_ms"], proc["max_reclaims"], proc["on_max_reclaims"]])
    };
    run("configure t p --max-reclaims 3 --dead-letter d --reclaim-timeout never").ok();
    run("claim t p").refused(1, &["all records are acked"]);
    assert_eq!(rules(), json!([null, 3, "dead_letter"]));
    run("claim t p --reclaim-timeout 10s").refused(1, &["all records are acked"]);
    assert_eq!(rules(), json!([10_000, 3, "dead_letter"]));
    let moved = run("configure t p --on-max-reclaims disable --offset :5");
    assert!(moved.stderr.contains("the offset :5 is ignored"), "{moved:?}");
    assert_eq!(rules(), json!([10_000, 3, "disable"]));

    run("configure t p --dead-letter t").refused(5, &["dead-letter topic"]);
    run("configure t p --reclaim-timeout 5ms").refused(5, &["100 ms"]);
    run("configure u p").refused(5, &["another topic"]);
    run("configure t p --dead-letter d --on-max-reclaims continue").refused(2, &["--dead-letter"]);
}

#[test]
fn the_status_names_disabled_procs() {
    let mut members = Members::new(1, 2);
    members.start_all();
    let run = |words: &str| topic(&members, words);
    // On a busy machine, `ring status` may be slow to list the procs. The long timeout is not
    // normally reached.
    let status = |json: &[&str]| members.run(&[&["status", "--timeout", "60s"], json].concat());
    for proc in 0..9 {
        run(&format!("configure idle p{proc}")).ok();
        run(&format!("disable p{proc}")).ok();
    }
    run("configure other active").ok();
    run("commit jobs a b").ok();
    let claim = run("claim jobs worker --max-reclaims 1 --reclaim-timeout never");
    run(&format!("reclaim {}", claim.ok().lines().next().expect("the token comes first"))).ok();

    let text = status(&[]);
    let is_about_procs = |line: &&str| line.starts_with('!') && line.contains("disabled");
    let lines: Vec<&str> = text.ok().lines().filter(is_about_procs).collect();
    assert!(lines[0].ends_with("`ring topic resume worker` (2 records not acked)"), "{text:?}");
    assert_eq!(lines[8..], ["! 2 more disabled procs: `ring topic procs` lists all"]);
    let report = parsed(&status(&["--json"]));
    assert_eq!((&report["healthy"], &report["state"]), (&json!(true), &json!("at risk")));
    assert_eq!(report["procs"]["disabled"].as_array().map(Vec::len), Some(10));
    assert_eq!(report["procs"]["unanswered_shards"], json!([]));
    run("resume ~0").refused(1, &["no such proc"]);
}

#[test]
fn a_hyphen_reads_stdin_or_is_refused() {
    let mut members = Members::new(1, 4);
    members.start_all();
    let file = members.dir().join("lines");
    fs::write(&file, "a\nb\n").expect("the temporary directory can be written");
    let piped = |words: &str| {
        let command = members.calling(&[0], &words.split(' ').collect::<Vec<_>>());
        let input = File::open(&file).expect("just written");
        Program::spawn_with_input(command, input.into()).wait_exit()
    };
    piped("topic commit t -").ok();
    piped("topic commit t - --whole").ok();
    piped("topic commit t c --whole").refused(2, &["--whole"]);
    for words in ["topic commit t - c", "kv batch --put k -", "kv cas k v --expect -"] {
        piped(words).refused(2, &["hyphen", "--lenient"]);
    }
    for words in ["topic commit t c -", "kv batch --put k -", "kv cas k v --expect -"] {
        assert_eq!(piped(&format!("{words} --lenient")).stderr, "");
    }
    assert_eq!(bodies(&topic(&members, "range t")), ["a", "b", "a\\nb\\n", "c", "-"]);
    piped("request r --key k --body - --upload u=-").refused(2, &["both read stdin"]);
}

#[test]
fn a_token_is_printed_with_escapes_and_read_back() {
    let mut members = Members::new(1, 4);
    members.start_all();
    let run = |words: &str| topic(&members, &words.replace('T', "{\u{1b}[2J\u{202e}}t"));
    let missing = run("range T");
    run("commit T a").ok();
    let (claim, procs) = (run("claim T p --reclaim-timeout 1h"), run("procs"));
    let token = claim.ok().lines().next().expect("the token comes first");
    assert!(procs.ok().contains(token), "{procs:?}");
    for output in [missing.refused(1, &[]), claim.ok(), procs.ok(), run("procs --json").ok()] {
        assert!(!output.contains(['\u{1b}', '\u{202e}']), "{output:?}");
    }
    run(&format!("ack {token}")).ok();
}

/// Kills one of three stages and one member with SIGKILL, `RING_CYCLES` times (3 by default).
#[test]
fn each_record_passes_a_pipeline_once_while_stages_and_members_are_killed() {
    let cycles = env::var("RING_CYCLES").map_or(3, |text| text.parse().expect("a number"));
    let mut members = Members::new(3, 8);
    let shards = [&b"one"[..], b"two", b"three"].map(|name| ring_core::ring::shard_of(name, 8));
    assert!(shards[0] != shards[1] || shards[1] != shards[2], "an ack_commit spans two shards");
    members.start_all();
    let addresses = members.addresses();
    let start = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_stage"));
        command.arg(&addresses);
        let stage = Program::spawn(command);
        let _: String = stage.wait_line("is through");
        stage
    };
    let mut output = String::new();
    let mut kill = |stage: &Program| {
        assert!(!stage.has_ended(), "{}", stage.output());
        stage.kill();
        output += &stage.output();
    };
    let mut stages = [(); 3].map(|()| start());
    for cycle in 0..cycles {
        let victim = cycle % 3;
        kill(&stages[victim]);
        members.kill(victim);
        stages[victim] = start();
        members.start(victim);
        members.wait_up(victim);
    }
    stages.iter().for_each(kill);
    let fed = topic(&members, "range one");
    start().kill(); // Waits for a new record, which passes the pipeline after all earlier ones.

    let sent = bodies(&fed);
    assert_eq!(BTreeSet::from_iter(&sent).len(), sent.len(), "no commit happened twice");
    let kept = BTreeSet::from_iter(fed.ok().lines());
    let acknowledged: Vec<_> = output.lines().filter_map(|l| l.split_once("committed ")).collect();
    assert!(acknowledged.len() >= cycles);
    for (_, log) in acknowledged {
        assert!(kept.contains(&*log.replace(' ', "\t")), "{log} is lost");
    }
    for later in ["two", "three"] {
        let through = topic(&members, &format!("range {later} --limit {}", sent.len()));
        assert!(
            bodies(&through) == sent,
            "{later} differs from the {} records of `one`",
            sent.len()
        );
    }
}
