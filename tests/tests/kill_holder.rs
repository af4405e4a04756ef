//! Kills the holders of a contended semaphore, and the members that replicate it. There are never
//! more holders than permits, and every waiter gets its turn.

use std::env;
use std::process::Command;

use tests::members::Members;
use tests::program::Program;

/// Kills one of four holders with SIGKILL, and in some cycles a member too, `RING_CYCLES` times (5
/// by default). Each holder also takes a file lock, so that the test notices if there are more
/// holders than permits. File locks are released when a process dies.
#[test]
fn a_contended_semaphore_is_never_held_too_often() {
    let cycles = env::var("RING_CYCLES").map_or(5, |text| text.parse().expect("a number"));
    let mut members = Members::new(3, 4);
    members.start_all();
    let places = members.dir().join("places");
    std::fs::create_dir(&places).expect("the temporary directory can be written");
    let addresses = members.addresses();
    let start = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_holder"));
        command.arg(&addresses).arg(&places);
        Program::spawn(command)
    };
    let mut holders: Vec<Program> = (0..HOLDERS).map(|_| start()).collect();
    let mut last = None;
    for cycle in 0..cycles {
        // Every holder gets its turn, even if it was queued behind a holder that was killed while
        // it held a permit.
        for holder in &holders {
            let _: String = holder.wait_line(&format!("held {TURNS} "));
        }
        holders[cycle % HOLDERS].kill();
        holders[cycle % HOLDERS] = start();
        if let Some(member) = last.take() {
            members.start(member);
            members.wait_up(member);
        } else if cycle % 3 == 1 {
            let member = cycle / 3 % 3;
            members.kill(member);
            last = Some(member);
        }
        for holder in &holders {
            assert!(!holder.has_ended(), "{}", holder.output());
        }
    }
    for holder in &holders {
        let _: String = holder.wait_line(&format!("held {TURNS} "));
        assert!(!holder.has_ended(), "{}", holder.output());
        holder.kill();
    }
}

const HOLDERS: usize = 4;
/// How many times each holder gets a permit before the first kill.
const TURNS: usize = 5;
