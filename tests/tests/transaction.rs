//! Transactions on real processes: `ring txn`, and a bank whose members and clients (programs that
//! transfer money) are killed.

use std::env;
use std::process::Command;
use std::time::Instant;

use serde_json::{Value, json};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::program::Program;

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|e| panic!("{text}: {e}"))
}

#[test]
fn a_script_commits_as_a_whole_or_not_at_all() {
    let mut members = Members::new(1, 4);
    members.start_all();
    let held = members.run(&["sem", "acquire", "job", "--permits", "1", "--lease", "10m"]);
    let release = format!("release job {}", held.ok().trim());
    let file = members.dir().join("script");
    let script = format!("expect-absent a k\nput a k 'one two'\nget a k\nget b k\n{release}\n");
    std::fs::write(&file, script).expect("the temporary directory can be written");
    let done = members.run(&["txn", file.to_str().expect("a UTF-8 path")]);
    assert_eq!(done.ok().trim(), "a\tk\tone two\nb\tk\ncommitted");

    let after_put = |line: &str| members.run(&["txn", "-e", "put b k x", "-e", line]);
    after_put("expect a k one").refused(1, &["conflict", "\"k\" in \"a\""]);
    after_put(&release).refused(1, &["the holder has no lease"]);
    after_put("del a").refused(2, &["line 2", "del PARTITION KEY"]);
    after_put("del '' k").refused(5, &["partition name"]);
    let quoted = ["txn", "-e", "put b k '1\n2'", "-e", "put c j {\"a\":1}", "-e", "get b k"];
    members.run(&quoted).refused(2, &["line 3", "quotes inside a word", "--lenient"]);
    let read = members.run(&["--json", "txn", "-e", "get b k"]);
    let reads = json!([{ "partition": "b", "key": "k" }]);
    assert_eq!(parsed(read.ok()), json!({ "committed": true, "reads": reads }));
    let accepted = members.run(&[&quoted[..], &["--lenient"]].concat());
    assert_eq!(accepted.ok(), "b\tk\t1\\n2\ncommitted\n");
}

/// Kills one of three clients and one member with SIGKILL, `RING_CYCLES` times (3 by default). A
/// client exits if it reads a wrong total.
#[test]
fn the_total_of_a_bank_stays_while_clients_and_members_are_killed() {
    let cycles = env::var("RING_CYCLES").map_or(3, |text| text.parse().expect("a number"));
    let mut members = Members::new(3, 4);
    members.start_all();
    let addresses = members.addresses();
    let start = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bank"));
        command.arg(&addresses);
        let client = Program::spawn(command);
        let _: String = client.wait_line("audit 1:");
        client
    };
    let mut clients = [(); 3].map(|()| start());
    for cycle in 0..cycles {
        let victim = cycle % 3;
        clients[victim].kill();
        members.kill(victim);
        clients[victim] = start();
        members.start(victim);
        members.wait_up(victim);
        for client in &clients {
            assert!(!client.has_ended(), "{}", client.output());
        }
    }
    clients.iter().for_each(Program::kill);
    start().kill();

    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let status = parsed(&members.run(&["--json", "status"]).stdout);
        if status["transactions"] == json!({ "in_doubt": [], "locked": [] }) {
            break;
        }
        assert!(Instant::now() < deadline, "locks outlive their transactions: {status}");
    }
}
