//! Semaphores, locks and elections on the command line: commands that run under a lock, and what
//! becomes of them when a process or the cluster is lost.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::program::{Exit, Program};
use tests::skip::skip_unless_linux;

/// A cluster of one, which is up.
fn cluster() -> Members {
    let mut members = Members::new(1, 4);
    members.start_all();
    members
}

fn start(members: &Members, words: &[&str]) -> Program {
    Program::spawn(members.calling(&[0], words))
}

/// The output of a command with `--json`.
fn ask(members: &Members, words: &[&str]) -> Value {
    let words: Vec<&str> = ["--json"].iter().chain(words).copied().collect();
    let exit = members.run(&words);
    serde_json::from_str(exit.ok()).unwrap_or_else(|e| panic!("{exit:?}: {e}"))
}

/// Repeats a command until its output satisfies a condition.
fn ask_until(members: &Members, words: &[&str], is_good: impl Fn(&Value) -> bool) -> Value {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let answer = ask(members, words);
        if is_good(&answer) {
            return answer;
        }
        assert!(Instant::now() < deadline, "{words:?} still says {answer}");
    }
}

#[test]
fn commands_under_one_lock_take_turns() {
    let members = cluster();
    let file = members.dir().join("turns");
    let path = file.to_str().expect("temporary paths are UTF-8");
    let script = "echo begin $RING_LOCK_NAME $RING_LOCK_TOKEN >> \"$0\"; sleep 0.1
        echo end $RING_LOCK_NAME $RING_LOCK_TOKEN >> \"$0\"";
    let words = ["lock", "turns", "--wait", "1m", "--", "sh", "-c", script, path];
    let all: Vec<Program> = (0..5).map(|_| start(&members, &words)).collect();
    for program in &all {
        program.wait_exit().ok();
    }

    let text = fs::read_to_string(&file).expect("the commands wrote the file");
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 2 * all.len(), "{text}");
    let mut last = 0;
    for turn in lines.chunks(2) {
        let token = turn[0].strip_prefix("begin turns ").and_then(|token| token.parse().ok());
        let token: u64 = token.unwrap_or_else(|| panic!("no token:\n{text}"));
        assert!(token > last, "tokens increase:\n{text}");
        assert_eq!(turn[1], format!("end turns {token}"), "two at once:\n{text}");
        last = token;
    }
}

#[test]
fn a_resize_admits_waiters_and_takes_no_permit_away() {
    let members = cluster();
    members.run(&["sem", "resize", "pool", "2"]).refused(1, &["no such semaphore"]);
    let acquire = ["sem", "acquire", "pool", "--permits", "1", "--lease", "1h", "--wait", "1m"];
    members.run(&acquire).ok();
    let waiter = start(&members, &acquire);
    ask_until(&members, &["sem", "read", "pool"], |info| info["waiting"] == 1);

    let grown = ask(&members, &["sem", "resize", "pool", "2"]);
    assert_eq!(grown, json!({ "name": "pool", "permits": 2, "previous": 1 }));
    waiter.wait_exit().ok();
    let shrunk = members.run(&["sem", "resize", "pool", "1"]);
    assert_eq!(shrunk.ok(), "pool: 1 permit, previously 2\n");
    assert!(shrunk.stderr.contains("2 holders keep their permits"), "{shrunk:?}");
    assert!(members.run(&["sem", "read", "pool"]).ok().contains("2 of 1"));
    assert_eq!(members.run(&["sem", "create", "pool", "2"]).ok(), "pool: 1 permit\n");

    members.run(&["sem", "resize", "pool", "0"]).refused(2, &["PERMITS"]);
    for signed in ["+1", "-1"] {
        members.run(&["sem", "resize", "pool", signed]).refused(2, &["give the new total"]);
        members.run(&["replicas", signed]).refused(2, &["give the new total"]);
    }
    members.run(&["sem", "create", "pool", "3"]).refused(5, &["resize"]);
    let holder = start(&members, &["lock", "l", "--", "sh", "-c", "echo held; exec sleep 1000"]);
    drop(holder.wait_line("held"));
    members.run(&["sem", "resize", "l", "2"]).refused(5, &["a lock"]);
    holder.terminate();
    assert_eq!(holder.wait_exit().code, Some(128 + 15));
}

#[test]
fn a_lock_ends_as_its_command_does() {
    let members = cluster();
    let run = |command: &[&str]| {
        let words: Vec<&str> = ["lock", "l", "--"].iter().chain(command).copied().collect();
        members.run(&words)
    };
    assert_eq!(run(&["echo", "--json", "x"]).ok(), "--json x\n");
    let seven = run(&["sh", "-c", "echo out; echo err >&2; exit 7"]);
    assert_eq!((seven.code, &*seven.stdout, &*seven.stderr), (Some(7), "out\n", "err\n"));
    assert_eq!(run(&["sh", "-c", "kill -9 $$"]).code, Some(128 + 9));
    run(&["no-such-command"]).refused(127, &["no-such-command"]);

    let plain = members.dir().join("plain");
    fs::write(&plain, "#!/bin/sh\n").expect("the directory is writable");
    fs::set_permissions(&plain, fs::Permissions::from_mode(0o600)).expect("the test owns the file");
    run(&[plain.to_str().expect("a UTF-8 path")]).refused(126, &["plain"]);
    members.run(&["lock", "l"]).refused(2, &["COMMAND"]);
    members.run(&["lock", "l", "--lease", "1ms", "--", "echo"]).refused(5, &["100 ms"]);
    // None of these commands has left the lock held.
    members.run(&["sem", "read", "l"]).refused(1, &["no such semaphore"]);
}

#[test]
fn nothing_runs_while_another_holds_the_lock() {
    let members = cluster();
    let holder = start(&members, &["lock", "l", "--", "sh", "-c", "echo held; exec sleep 1000"]);
    drop(holder.wait_line("held"));
    let file = members.dir().join("ran");
    let path = file.to_str().expect("a UTF-8 path");
    for wait in ["0", "200ms"] {
        let late = members.run(&["lock", "l", "--wait", wait, "--", "touch", path]);
        late.refused(1, &["lock \"l\"", "timed out waiting"]);
    }
    members.run(&["lock", "l", "--shared", "--wait", "0", "--", "touch", path]).refused(1, &[]);
    members.run(&["lock", "l", "--permits", "2", "--", "touch", path]).refused(5, &["a lock"]);
    assert!(!file.exists(), "a command ran without the lock");

    // An interrupted waiter leaves no entry in the queue.
    let waiting = start(&members, &["lock", "l", "--wait", "1m", "--", "touch", path]);
    ask_until(&members, &["sem", "read", "l"], |info| info["waiting"] == 1);
    waiting.terminate();
    assert_eq!(waiting.wait_exit().code, Some(128 + 15));
    assert_eq!(ask(&members, &["sem", "read", "l"])["waiting"], 0);

    holder.terminate();
    assert_eq!(holder.wait_exit().code, Some(128 + 15));
    members.run(&["lock", "l", "--wait", "0", "--", "touch", path]).ok();
    assert!(file.exists());
}

/// `ring lock` forwards a signal to its command, and holds the lock until the command has exited.
#[test]
fn signals_go_to_the_command() {
    let members = cluster();
    let script = "trap 'echo stopping; exit 7' TERM; echo ready; while :; do sleep 0.05; done";
    let program = start(&members, &["lock", "l", "--lease", "10m", "--", "sh", "-c", script]);
    drop(program.wait_line("ready"));
    program.terminate();
    let exit = program.wait_exit();
    assert_eq!((exit.code, &*exit.stdout), (Some(7), "ready\nstopping\n"), "{exit:?}");
    members.run(&["lock", "l", "--wait", "0", "--", "true"]).ok();
}

/// `wait_exit` returns only when the output pipes close, which shows that the command's children
/// have exited too.
#[test]
fn a_lost_lock_stops_the_command_and_its_children() {
    let members = cluster();
    let script = "(trap '' TERM; exec sleep 1000) & sleep 1000 & echo started; wait";
    let words = ["lock", "l", "--lease", "1s", "--", "sh", "-c", script];
    let program = start(&members, &words);
    drop(program.wait_line("started"));
    members.program(0).freeze();
    program.wait_exit().refused(125, &["lock \"l\" is lost", "stopped"]);
    members.program(0).thaw();
    members.run(&["lock", "l", "--wait", "1m", "--", "true"]).ok();
}

#[test]
fn a_killed_holder_takes_its_command_along_and_its_permit_is_free_after_the_lease() {
    let members = cluster();
    let script = "sleep 1000 & echo started; wait";
    let words = ["lock", "s", "--permits", "1", "--lease", "10s", "--", "sh", "-c", script];
    let holder = start(&members, &words);
    drop(holder.wait_line("started"));
    holder.kill();
    members.run(&["sem", "acquire", "s", "--wait", "0"]).refused(1, &["timed out waiting"]);
    assert_eq!(holder.wait_exit().code, None, "the command and its child have ended");
    members.run(&["sem", "acquire", "s", "--wait", "1m"]).ok();
}

/// The signal kills the wrapper shell at once. Its child keeps running until the test removes a
/// file.
#[test]
fn after_a_signal_the_lock_is_held_until_the_children_have_ended() {
    let name = "after_a_signal_the_lock_is_held_until_the_children_have_ended";
    if skip_unless_linux(name, "subreapers and `timeout`") {
        return;
    }
    let members = cluster();
    let child =
        "trap 'echo cleaning' TERM USR1; echo ready; while [ -e \"$0\" ]; do sleep 0.05; done";
    let wrapper = ["sh", "-c", "sh -c \"$0\" \"$1\" 2>/dev/null; true", child];
    let file = members.dir().join("busy");
    let path = file.to_str().expect("a UTF-8 path");
    fs::write(&file, "").expect("the directory is writable");
    let cases: [(&[&str], Signal); 4] = [
        (&["lock", "a", "--"], Signal::TERM),
        (&["lock", "b", "--permits", "1", "--"], Signal::USR1),
        (&["elect", "c", "me", "--"], Signal::TERM),
        // `timeout` makes a process group of its own.
        (&["lock", "d", "--", "timeout", "1000"], Signal::TERM),
    ];
    let holders = cases.map(|(words, _)| start(&members, &[words, &wrapper, &[path]].concat()));
    for (holder, (_, signal)) in holders.iter().zip(cases) {
        drop(holder.wait_line("ready"));
        let pid = Pid::from_raw(holder.id()).expect("process ids are positive");
        kill_process(pid, signal).expect("the test owns the process");
    }
    for (holder, (words, _)) in holders.iter().zip(cases) {
        drop(holder.wait_line("cleaning"));
        drop(holder.wait_line("is held until the command's children have ended"));
        assert_eq!(ask(&members, &["sem", "read", words[1]])["held"], 1, "{words:?}");
    }

    fs::remove_file(&file).expect("the test owns the file");
    for (holder, (_, signal)) in holders.iter().zip(cases) {
        assert_eq!(holder.wait_exit().code, Some(128 + signal.as_raw()));
    }
    members.run(&["lock", "a", "--wait", "0", "--", "true"]).ok();
}

#[test]
fn a_command_that_ends_by_itself_may_leave_a_daemon() {
    let members = cluster();
    let file = members.dir().join("runs");
    fs::write(&file, "").expect("the directory is writable");
    let script = "while [ -e \"$0\" ]; do sleep 0.05; done >/dev/null 2>&1 &";
    members
        .run(&["lock", "l", "--", "sh", "-c", script, file.to_str().expect("a UTF-8 path")])
        .ok();
}

/// The first holder's command survives SIGTERM, and appends to a file for as long as it runs. None
/// of its lines may follow the line that the next holder writes.
#[test]
fn a_command_is_dead_before_the_next_holder_begins() {
    let members = cluster();
    let old = "trap 'echo warned' TERM; echo ready
        while :; do echo old >>\"$0\"; sleep 0.02; done 2>/dev/null";
    let new = "echo new >>\"$0\"; sleep 0.2";
    let cases: [(_, fn(&Program)); 2] = [("killed", Program::kill), ("suspended", Program::freeze)];
    std::thread::scope(|scope| {
        for (name, fault) in cases {
            let members = &members;
            scope.spawn(move || {
                let file = members.dir().join(name);
                let path = file.to_str().expect("a UTF-8 path");
                let words = ["lock", name, "--lease", "3s", "--grace", "1s", "--"];
                let holder = start(members, &[&words[..], &["sh", "-c", old, path]].concat());
                drop(holder.wait_line("ready"));
                fault(&holder);
                members.run(&["lock", name, "--wait", "1m", "--", "sh", "-c", new, path]).ok();
                let text = fs::read_to_string(&file).expect("the commands wrote the file");
                assert!(text.ends_with("old\nnew\n"), "{name}: {text}");
                holder.thaw();
                let exit = holder.wait_exit();
                assert_eq!(exit.stdout, "ready\nwarned\n", "{exit:?}");
                assert_eq!(exit.code, (name == "suspended").then_some(125), "{exit:?}");
            });
        }
    });
    let words = ["lock", "l", "--lease", "2s", "--grace", "5s", "--", "true"];
    members.run(&words).refused(2, &["--grace", "--lease"]);
}

#[test]
fn a_command_outlives_its_first_lease_and_has_stdin() {
    let members = cluster();
    let file = members.dir().join("input");
    fs::write(&file, "typed\n").expect("the directory is writable");
    let words = ["lock", "l", "--lease", "2s", "--", "sh", "-c", "sleep 2.2; cat"];
    let input = fs::File::open(&file).expect("just written").into();
    let program = Program::spawn_with_input(members.calling(&[0], &words), input);
    assert_eq!(program.wait_exit().ok(), "typed\n");
}

#[test]
fn a_caller_that_gets_no_turn_has_its_own_exit_code_and_leaves_the_queue() {
    let members = cluster();
    members.run(&["sem", "acquire", "s", "--permits", "1", "--lease", "1h"]).ok();
    let leader = start(&members, &["elect", "e", "first"]);
    drop(leader.wait_line("leads with token"));
    let flags = ["--wait", "100ms", "--conflict-exit-code", "75"];
    for (name, before, after) in [
        ("s", &["sem", "acquire", "s"][..], &[][..]),
        ("s", &["lock", "s", "--permits", "1"], &["--", "true"]),
        ("e", &["elect", "e", "second"], &[]),
    ] {
        members.run(&[before, &flags, after].concat()).refused(75, &[name]);
        assert_eq!(ask(&members, &["sem", "read", name])["waiting"], 0, "{before:?}");
    }
    members.run(&["sem", "acquire", "s", "--wait", "0", "-E", "0"]).refused(0, &[]);
    members.run(&["sem", "acquire", "none", "-E", "75"]).refused(1, &["no such semaphore"]);

    let waiting = start(&members, &["sem", "acquire", "s", "--wait", "1h"]);
    ask_until(&members, &["sem", "read", "s"], |info| info["waiting"] == 1);
    waiting.terminate();
    assert_eq!(waiting.wait_exit().code, Some(128 + 15));
    assert_eq!(ask(&members, &["sem", "read", "s"])["waiting"], 0);
}

#[test]
fn semaphores_can_be_held_by_hand() {
    let members = cluster();
    let sem = |words: &[&str]| -> Exit {
        let words: Vec<&str> = ["sem"].iter().chain(words).copied().collect();
        members.run(&words)
    };
    sem(&["acquire", "s"]).refused(1, &["no such semaphore"]);
    sem(&["create", "s", "0"]).refused(2, &["0"]);
    assert_eq!(sem(&["create", "s", "1"]).ok(), "s: 1 permit\n");
    sem(&["create", "s", "1"]).ok();
    sem(&["create", "s", "2"]).refused(5, &["another number of permits (1)"]);

    let held = sem(&["acquire", "s", "--holder", "me", "--lease", "10m"]);
    let (token, holder) = held.ok().trim_end().split_once('\t').expect("token and holder");
    assert_eq!(holder, "me");
    assert_eq!(sem(&["acquire", "s", "--holder", "me", "--lease", "10m"]).ok(), held.ok());
    let info = ask(&members, &["sem", "read", "s"]);
    let numbers = json!([info["kind"], info["permits"], info["held"], info["waiting"]]);
    assert_eq!(numbers, json!(["semaphore", 1, 1, 0]), "{info}");
    assert_eq!(info["holders"][0]["holder"], "me");
    assert_eq!(info["holders"][0]["token"].to_string(), token);
    assert!(sem(&["read", "s"]).ok().contains("1 of 1"));

    // `ring sem list` and `ring status` show the semaphores that have waiters.
    assert_eq!(sem(&["list"]).ok(), "nobody waits\n");
    let waiting = start(&members, &["sem", "acquire", "s", "--wait", "1m"]);
    let list = ask_until(&members, &["sem", "list"], |list| list["contended"] != json!([]));
    let expected =
        json!([{ "name": "s", "kind": "semaphore", "permits": 1, "held": 1, "waiting": 1 }]);
    assert_eq!(list["contended"], expected);
    ask_until(&members, &["status"], |status| status["contended"] == expected);
    assert!(members.run(&["status"]).ok().contains("WAITING"));

    let renewed = ask(&members, &["sem", "renew", "s", token, "me", "--lease", "20m"]);
    assert!(renewed["left_ms"].as_u64() > Some(15 * 60_000), "{renewed}");
    assert_eq!(sem(&["release", "s", token, "me"]).ok(), "released\n");
    let next = waiting.wait_exit();
    let next: Vec<&str> = next.ok().split_whitespace().collect();
    assert!(next[0].parse::<u64>().ok() > token.parse().ok(), "tokens increase: {next:?}");
    sem(&["renew", "s", token, "me"]).refused(1, &["s"]);
    sem(&["release", "s", token, "me"]).refused(1, &["s"]);
    sem(&["release", "s", next[0], next[1]]).ok();
    assert_eq!(sem(&["destroy", "s"]).ok(), "removed\n");
    sem(&["destroy", "s"]).refused(1, &["no such semaphore"]);
}

#[test]
fn every_observer_sees_the_leader() {
    let members = cluster();
    members.run(&["leader", "boss"]).refused(1, &["nobody leads"]);
    let watch = start(&members, &["leader", "boss", "--watch"]);
    drop(watch.wait_line("(nobody leads)"));
    let first = start(&members, &["elect", "boss", "first"]);
    drop(first.wait_line("leads with token"));
    assert_eq!(members.run(&["leader", "boss"]).ok(), "first\n");

    let words = ["elect", "boss", "second", "--", "sh", "-c", "echo leading; exec sleep 1000"];
    let second = start(&members, &words);
    ask_until(&members, &["sem", "read", "boss"], |info| info["waiting"] == 1);
    members.run(&["elect", "boss", "third", "--wait", "0"]).refused(1, &["timed out waiting"]);
    first.terminate();
    first.wait_exit().ok();
    drop(second.wait_line("leading"));
    assert_eq!(ask(&members, &["leader", "boss"])["value"], "second");
    drop(watch.wait_line("second"));
    watch.interrupt();
    watch.wait_exit().ok();
    second.terminate();
    assert_eq!(second.wait_exit().code, Some(128 + 15));
}

#[test]
fn a_key_can_expire() {
    let members = cluster();
    members.run(&["kv", "put", "k", "v", "--ttl", "300ms"]).ok();
    let watch = members.run(&["kv", "watch", "--after", "0", "--limit", "2"]);
    assert_eq!(watch.ok(), "1\tput\tk\tv\n2\tdel\tk\n");
    members.run(&["kv", "put", "k", "v", "--ttl", "3650d", "--timeout", "36500d"]).ok();
}

/// A command can prompt on the terminal, and so can the shell after it.
#[test]
fn a_command_under_a_lock_has_the_terminal() {
    let name = "a_command_under_a_lock_has_the_terminal";
    if skip_unless_linux(name, "the options of `script`") {
        return;
    }
    let members = cluster();
    let ring = members.calling(&[0], &["lock", "l", "--", "sh", "-c"]);
    let words = [ring.get_program()].into_iter().chain(ring.get_args());
    let words: Vec<_> = words.map(|word| word.to_string_lossy()).collect();
    let line = format!("{} 'read x; echo one $x'; read y; echo two $y", words.join(" "));
    let input = members.dir().join("typed");
    fs::write(&input, "a\nb\n").expect("the directory is writable");
    let exit = in_terminal(&line, &input);
    let output = exit.ok().replace('\r', "");
    assert!(output.contains("one a\n") && output.contains("two b\n"), "{exit:?}");
}

/// Runs a shell command line in its own terminal, with the file `typed` as input.
fn in_terminal(line: &str, typed: &Path) -> Exit {
    let mut script = Command::new("script");
    script.args(["--quiet", "--return", "--command", line, "/dev/null"]);
    script.env("RING_LOG", "off");
    let typed = fs::File::open(typed).expect("just written");
    Program::spawn_with_input(script, Stdio::from(typed)).wait_exit()
}
