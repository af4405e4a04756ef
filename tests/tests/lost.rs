//! Lost members and mixed-up data directories: the command line reports them, within its timeout.

use std::fs;
use std::time::Instant;

use serde_json::Value;
use tests::members::Members;
use tests::program::{Program, ring};

const RECOVER: &str = "`ring recover DIR… --data NEW`";

/// The members, from the JSON output of `ring members`.
fn listed(members: &Members) -> Vec<Value> {
    let exit = members.run(&["--json", "members"]);
    let report: Value = serde_json::from_str(exit.ok()).expect("the output is JSON");
    report["members"].as_array().expect("a list of members").clone()
}

/// Waits until the list of members satisfies a condition.
fn wait_listed(members: &Members, is_so: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let deadline = Instant::now() + tests::WAIT_TIMEOUT;
    loop {
        let listed = listed(members);
        if is_so(&listed) {
            return listed;
        }
        assert!(Instant::now() < deadline, "{listed:?}");
    }
}

/// Without a majority, no member can leave or be replaced. `ring leave` reports this within its
/// timeout, and no member leaves when the others return.
#[test]
fn a_leave_without_a_majority_is_refused_in_time() {
    let mut members = Members::new(3, 4);
    members.start_all();
    members.wait_led();
    members.kill(1);
    members.kill(2);
    let no_majority =
        ["no majority without member-2 and member-3", "start member-2 and member-3", RECOVER];
    for words in [&["leave", "member-1"][..], &["leave", "member-1", "--force"]] {
        let refused = members.run(words);
        refused.refused(5, &no_majority);
        assert_eq!(refused.stdout, "", "no member was declared lost");
    }
    let silent = members.run(&["--timeout", "2s", "leave", "member-2", "--force"]);
    silent.refused(3, &["\"member-2\" does not answer", no_majority[0], RECOVER]);
    let status = members.run(&["--timeout", "2s", "status"]);
    let summary = status.stdout.lines().next().unwrap_or_default();
    assert!(summary.starts_with("not working: 1 of 3 members answers"), "{status:?}");
    assert!(summary.contains("member-2 and member-3 do not answer: start them"), "{status:?}");
    assert!(status.stdout.contains(RECOVER) || status.stderr.contains(RECOVER), "{status:?}");

    members.start_all();
    members.wait_led();
    let is_whole = |listed: &[Value]| listed.iter().all(|member| member["standing"] == "active");
    assert_eq!(wait_listed(&members, is_whole).len(), 3);
    members.run(&["kv", "put", "k", "v"]).ok();
}

/// A cluster shrinks from five members to three by stopping each member before its removal.
#[test]
fn a_stopped_member_leaves() {
    let mut members = Members::new(5, 8);
    members.start_all();
    members.wait_led();
    members.run(&["kv", "put", "k", "v"]).ok();
    for k in [4, 3] {
        members.stop(k);
        let left = members.run(&["leave", &members.name(k)]);
        assert!(left.ok().ends_with(" has left\n"), "{left:?}");
        fs::remove_dir_all(members.data(k)).expect("the directory is writable");
    }
    assert!(listed(&members).iter().all(|member| member["shards"] == 8));
    members.kill(0);
    assert_eq!(members.run(&["kv", "get", "k"]).ok().trim_end(), "v");
}

#[test]
fn a_leave_passes_over_an_absent_member() {
    let mut members = Members::new(5, 16).replaced_after("5m");
    members.start_all();
    members.wait_led();
    members.kill(3);
    let leave = Program::spawn(members.calling(&[0], &["leave", "member-5"]));
    assert!(leave.wait_exit().ok().ends_with(" has left\n"));
}

/// The shards that are on all three running members can move only to the one that is down.
#[test]
fn a_leave_names_the_absent_member_that_it_waits_for() {
    let mut members = Members::new(4, 16).replaced_after("5m");
    members.start_all();
    members.wait_led();
    members.kill(2);
    let leave = Program::spawn(members.calling(&[0], &["leave", "member-4"]));
    drop(leave.wait_line("the leave of member-4 waits for member-3"));
    members.start_all();
    assert!(leave.wait_exit().ok().ends_with(" has left\n"));
}

/// One of two members is lost. The shards that were on both members now lack a majority, so neither
/// member can leave.
#[test]
fn a_leave_of_one_of_two_is_refused_in_time() {
    let mut members = Members::joining(2, 4).replaced_after("5m");
    members.start_all();
    let holds = |listed: &[Value]| listed.iter().all(|member| member["shards"] == 4);
    wait_listed(&members, |listed| listed.len() == 2 && holds(listed));
    let deadline = Instant::now() + tests::WAIT_TIMEOUT;
    while !members.run(&["--json", "status"]).stdout.contains("\"moving\":0") {
        assert!(Instant::now() < deadline, "the second member gets its replicas");
    }
    members.kill(1);
    let no_majority = "no majority without member-2";
    members.run(&["leave", "member-1"]).refused(5, &[no_majority, "start member-2"]);
    members.run(&["leave", "member-1", "--force"]).refused(5, &["member-1", RECOVER]);
    let silent = members.run(&["--timeout", "2s", "leave", "member-2", "--force"]);
    silent.refused(3, &["\"member-2\" does not answer", no_majority]);
}

/// One of two members returns on an empty disk. The registry still works, but the shards have no
/// majority, and every command reports that.
#[test]
fn no_command_reports_success_while_shards_have_no_majority() {
    let mut members = Members::joining(2, 4).replaced_after("5m");
    members.start_all();
    members.run(&["replicas", "2"]).ok();
    members.kill(1);
    fs::remove_dir_all(members.data(1)).expect("the directory is writable");
    members.start_all();

    let no_majority = "no majority without member-2 (lost)";
    let words = [&["leave", "member-2", "--force"][..], &["replicas", "2"]];
    let [forced, replicas] = words.map(|words| Program::spawn(members.calling(&[0, 1], words)));
    forced.wait_exit().refused(5, &["\"member-2\" stays", no_majority, RECOVER]);
    replicas.wait_exit().refused(4, &["factor is now 2", no_majority, RECOVER]);

    let left = members.run(&["leave", "member-2"]);
    assert!(left.ok().ends_with("member-2 has left\n"), "{left:?}");
    assert!(left.stderr.contains(no_majority) && left.stderr.contains(RECOVER), "{left:?}");
}

/// `ring replicas` names the absent member that keeps replicas from moving. The moves continue when
/// that member is back.
#[test]
fn replicas_that_cannot_move_are_reported_in_time() {
    let mut members = Members::new(3, 4);
    members.start_all();
    members.wait_led();
    members.run(&["replicas", "2"]).ok();
    members.kill(2);
    members.run(&["replicas"]).ok();
    // On a busy machine the 2 s may elapse before the number of replicas is set.
    let mut tries = (0..5).map(|_| members.run(&["--timeout", "2s", "replicas", "3"]));
    let stuck = tries.find(|exit| exit.code == Some(0) || exit.stderr.contains("is now 3"));
    let stuck = stuck.expect("the number is set");
    assert!(stuck.code == Some(4) && stuck.stderr.contains("start member-3"), "{stuck:?}");
    members.start(2);
    members.wait_up(2);
    assert!(members.run(&["replicas", "3"]).ok().ends_with("3 replicas of each shard\n"));
}

/// A member that lost its disk returns under its name. Its old identity stays registered under a
/// different name, which a user can read and type.
#[test]
fn a_replaced_member_can_be_named() {
    // Three members, so that the other two can still decide membership.
    let mut members = Members::joining(3, 4).replaced_after("5m");
    members.start_all();
    let holds = |listed: &[Value]| listed.iter().all(|member| member["shards"] == 4);
    wait_listed(&members, |listed| listed.len() == 3 && holds(listed));
    let deadline = Instant::now() + tests::WAIT_TIMEOUT;
    while !members.run(&["status"]).stdout.contains("nothing on the move") {
        assert!(Instant::now() < deadline, "shards are still moving");
    }
    members.kill(1);
    fs::remove_dir_all(members.data(1)).expect("the directory is writable");
    // With weight 0 the new member takes over no shards, so the lost member keeps its replicas and
    // stays registered.
    members = members.with_args(&["--weight", "0"]);
    members.start(1);
    let four = wait_listed(&members, |listed| listed.len() == 4);
    let lost = four.iter().find(|member| member["standing"] == "lost").expect("one member is lost");
    assert_eq!(lost["name"], "member-2 (lost)");
    let id = format!("m{}", lost["id"]);
    members.run(&["leave", "nobody"]).refused(1, &["members are", "member-2 (lost)"]);
    let silent = members.run(&["--timeout", "2s", "compact", "member-2 (lost)"]);
    assert!(matches!(silent.code, Some(3 | 4)), "{silent:?}");
    let left = members.run(&["leave", &id]);
    assert!(left.ok().ends_with("member-2 (lost) has left\n"), "{left:?}");
    let output = members.program(0).output();
    assert!(!output.contains('\0') && !output.contains("(lost) (lost)"), "{output}");
}

/// The data directory of a member that joined cannot be opened under another name.
#[test]
fn a_joined_directory_is_refused_under_another_name() {
    let mut members = Members::joining(2, 4);
    members.start_all();
    wait_listed(&members, |listed| listed.iter().all(|member| member["shards"] == 4));
    members.stop(1);
    let mut other = ring();
    other.arg("serve").arg("--data").arg(members.data(1));
    let (own, first) = (members.address(1), members.address(0));
    other.args(["--name", "other", "--listen", &own, "--join", &first]);
    let whose = "the data directory belongs to member \"member-2\", not \"other\"";
    Program::spawn(other).wait_exit().refused(2, &[whose]);
    members.start(1);
    members.wait_up(1);
}
