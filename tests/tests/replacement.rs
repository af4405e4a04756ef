//! Real members that replace themselves, and the cases in which they must not.
//!
//! `RING_REPLACEMENTS=200` runs that many random flips, a third as many other faults, and a kill at
//! every system call of a replacement. `RING_PREVIOUS` names the command of the previous release,
//! which then gets the directory after each kill.

mod cluster;
mod overlay;
mod random;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use libring::{Node, Options};
use ring_core::registry::Registered;
use ring_core::wal::record::Record;
use ring_core::wal::{decode_batch, parse_segment_name};
use serde_json::Value;
use tests::disks::copy_directory;
use tests::members::Members;
use tests::program::{Exit, Program, ring, run_ring};
use tests::skip::skip;
use tests::wait::until;
use tests::{WAIT_TIMEOUT, native};

use self::cluster::{Cluster, NAMES, Setup, files};

#[test]
fn a_replacement_is_reported_and_happens_once_a_day() {
    let mut cluster = Cluster::start(Setup::List);
    cluster.members.set_env("RING_LOG", "info");
    let dir = cluster.stop_and_damage(0);
    cluster.members.start(0);
    let line = cluster.members.program(0).wait_line("replaces itself");
    assert!(line.contains("WARN") && line.contains("current is gone"), "{line}");
    drop(cluster.members.program(0).wait_line("the old files are deleted"));
    cluster.check_sound();

    until("the metric shows the deletion", || {
        cluster.members.metrics(0)["ring_replaced_files"] == 0
    });
    let status = cluster.run(&["status"]);
    assert!(status.ok().contains("\nmember-1 replaced itself "), "{status:?}");
    assert!(status.ok().contains("current is gone); its old files are deleted\n"), "{status:?}");
    assert_eq!(
        names_in(&dir),
        [
            ".gitignore",
            "END",
            "LIBRING",
            "LOCK",
            "METRICS.sock",
            "NEWEST",
            "REPLACED",
            "log",
            "store"
        ]
    );

    // A crash during the deletion leaves this folder.
    cluster.members.stop(0);
    fs::create_dir_all(dir.join("REPLACED.deleting/store")).unwrap();
    run_ring(&["fsck", &dir.to_string_lossy()]).ok();
    cluster.members.start_all();
    until("the rest is deleted", || !dir.join("REPLACED.deleting").exists());

    cluster.members.set_env("RING_LOG", "off");
    cluster.stop_and_damage(0);
    assert_refused(&mut cluster.members, &[0], "at most once a day");
}

#[test]
fn files_without_an_identity_are_left_to_a_person() {
    let mut cluster = Cluster::start(Setup::Expect);
    cluster.members.stop(0);
    let dir = cluster.members.data(0);
    fs::remove_dir_all(dir.join("log")).unwrap();
    cluster.members.start_all();
    until("the status names the folder", || {
        cluster.run(&["status"]).stdout.contains("you may delete its old files in")
    });
    cluster.check_sound();
    let status: Value = serde_json::from_str(cluster.run(&["status", "--json"]).ok()).unwrap();
    let members = status["members"].as_array().unwrap();
    let states = members.iter().filter_map(|it| it["replacement"]["old_files"].as_str());
    assert_eq!(states.collect::<Vec<_>>(), ["unidentified"]);
    assert_eq!(cluster.members.metrics(0)["ring_replaced_files"], 1);
    assert!(dir.join("replaced/store/current").exists());

    cluster.stop_and_damage(0);
    fs::remove_file(dir.join("REPLACED")).unwrap();
    assert_refused(&mut cluster.members, &[0], "the files of an earlier replacement");
}

#[test]
fn only_damage_counts() {
    let mut cluster = Cluster::start(Setup::List);
    cluster.members.stop(0);
    let dir = cluster.members.data(0);
    for name in ["LIBRING", "store/FORMAT"] {
        let original = fs::read(dir.join(name)).unwrap();
        fs::write(dir.join(name), "format 99\n").unwrap();
        assert_refused(&mut cluster.members, &[0], "the version that wrote it");
        fs::write(dir.join(name), original).unwrap();
    }
    fs::write(dir.join("store/tables/notes.txt"), "").unwrap();
    assert_refused(&mut cluster.members, &[0], "does not belong there");
    fs::remove_file(dir.join("store/tables/notes.txt")).unwrap();

    fs::remove_file(dir.join("store/current")).unwrap();
    fs::write(dir.join("FORGOTTEN"), "1 1 813 815\n").unwrap();
    assert_refused(&mut cluster.members, &[0], "FORGOTTEN");
    fs::remove_file(dir.join("FORGOTTEN")).unwrap();

    let elsewhere = cluster.members.dir().join("elsewhere");
    fs::rename(dir.join("store"), &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, dir.join("store")).unwrap();
    assert_refused(&mut cluster.members, &[0], "is a link or a mount point");

    fs::remove_file(dir.join("store")).unwrap();
    fs::create_dir(dir.join("store")).unwrap();
    fs::write(dir.join("store/.keep"), "").unwrap();
    assert_refused(&mut cluster.members, &[0], "is a volume not mounted?");
    fs::remove_dir_all(dir.join("store")).unwrap();
    fs::rename(&elsewhere, dir.join("store")).unwrap();

    cluster.members.set_env("RING_REPLACE_IF_DAMAGED", "false");
    let exit = Program::spawn(cluster.members.command(0)).wait_exit();
    assert!(!exit.refused(6, &["is gone", "`join`"]).contains("replaced itself"));
}

#[test]
fn a_bad_sector_in_the_wal_is_damage() {
    let Some(faults) = native::faults() else {
        return skip("a_bad_sector_in_the_wal_is_damage", "needs Linux and a C compiler");
    };
    let mut cluster = Cluster::start(Setup::Keys);
    let dir = cluster.stop_and_damage(0);
    let calls = calls_without_the_option(&cluster.members, &faults);
    let read = calls.iter().position(|call| call.contains(" read ") && call.contains("log/"));
    let fault = format!("eio@{}", read.expect("the start reads the WAL") + 1);
    let mut by_hand = with_fault(&cluster.members, &faults, &fault);
    by_hand.env("RING_REPLACE_IF_DAMAGED", "false");
    Program::spawn(by_hand).wait_exit().refused(6, &["Input/output error", "replace this member"]);

    let member = Program::spawn(with_fault(&cluster.members, &faults, &fault));
    drop(member.wait_line(" is up: "));
    cluster.check_sound();
    assert!(fs::read_to_string(dir.join("REPLACED")).unwrap().contains("Input/output error"));
}

#[test]
fn a_replacement_completes_where_names_ignore_case() {
    let Some(caseless) = native::caseless() else {
        return skip("a_replacement_completes_where_names", "needs Linux and a C compiler");
    };
    let mut cluster = Cluster::start(Setup::List);
    let dir = cluster.members.data(0);
    let replace = |cluster: &mut Cluster| {
        cluster.members.start_all();
        until("the old files are deleted", || {
            cluster.run(&["status"]).stdout.contains("its old files are deleted")
        });
        cluster.check_sound();
        cluster.stop_and_damage(0);
    };
    cluster.stop_and_damage(0);
    replace(&mut cluster);

    // The directory moves to such a file system, where its record counts, and is no folder.
    cluster.members.set_env("LD_PRELOAD", caseless);
    assert_refused(&mut cluster.members, &[0], "/REPLACED to allow another");
    // The time of a damaged record is that of its file.
    let record = fs::File::create(dir.join("REPLACED")).unwrap();
    record.set_modified(std::time::UNIX_EPOCH).unwrap();
    replace(&mut cluster);
    assert_refused(&mut cluster.members, &[0], "/REPLACED.last to allow another");
    fs::remove_file(dir.join("REPLACED.last")).unwrap();
    cluster.members.start_all();
    until("the old files are deleted", || !dir.join("replaced").exists());
    cluster.check_sound();

    // 0.7.0 has stopped before the last step there.
    cluster.members.stop(0);
    fs::rename(dir.join("REPLACED.last"), dir.join("REPLACING")).unwrap();
    fs::create_dir(dir.join("replaced")).unwrap();
    fs::copy(dir.join("LIBRING"), dir.join("replaced/LIBRING")).unwrap();
    replace(&mut cluster);
    assert!(dir.join("REPLACED.last").exists() && !dir.join("replaced").exists());
}

#[test]
fn a_member_that_was_forgotten_as_lost_replaces_itself_and_a_removed_one_stays_out() {
    let members = Members::expecting(5, 3, 2).replaced_after("3s");
    let mut members = members.with_args(&["--replace-if-damaged"]);
    members.start_all();
    let is_listed =
        |members: &Members, k| members.run(&["members"]).stdout.contains(&members.name(k));
    until("all members have joined", || (0..5).all(|k| is_listed(&members, k)));
    members.wait_led();
    members.run(&["kv", "put", "k", "v"]).ok();

    members.run(&["leave", &members.name(4)]).ok();
    members.take(4).wait_exit().ok();
    members.kill(0);
    until("the registry has forgotten both", || {
        is_listed(&members, 1) && !is_listed(&members, 0) && !is_listed(&members, 4)
    });
    // The damage precedes the record of the removal.
    for k in [0, 4] {
        let (name, mut bytes) = files(&members.data(k).join("log")).pop_last().unwrap();
        let (segment, mut offset) = (parse_segment_name(name.to_str().unwrap()).unwrap(), 0);
        let mut is_admitted = false;
        while !is_admitted {
            let batch = decode_batch(&bytes, segment, offset).unwrap();
            let is_own = |it: &Registered| it.name == members.name(k);
            let lists =
                |it: &Record| matches!(it, Record::Table(it) if it.members.iter().any(is_own));
            (offset, is_admitted) = (offset + batch.len, batch.records.iter().any(lists));
        }
        bytes[usize::try_from(offset).unwrap()] ^= 1;
        fs::write(members.data(k).join("log").join(name), bytes).unwrap();
        fs::remove_file(members.data(k).join("store/current")).unwrap();
    }

    assert!(!members.start(4).prints_before_exit(" is up: "));
    members.take(4).wait_exit().refused(6, &["not replaced itself", "removed"]);
    members.start(0);
    members.wait_up(0);
    until("the old files are deleted", || !members.data(0).join("replaced").exists());
    assert!(members.data(0).join("REPLACED").exists() && is_listed(&members, 0));
    assert_eq!(members.run(&["kv", "get", "k"]).ok(), "v\n");
}

#[test]
fn two_damaged_members_move_nothing() {
    let mut cluster = Cluster::start(Setup::Expect);
    (0..2).for_each(|k| drop(cluster.stop_and_damage(k)));
    assert_refused(&mut cluster.members, &[0, 1], "does not commit without it");
}

#[test]
fn three_damaged_members_move_nothing() {
    let mut cluster = Cluster::start(Setup::Expect);
    (0..3).for_each(|k| drop(cluster.stop_and_damage(k)));
    assert_refused(&mut cluster.members, &[0, 1, 2], "cannot check its cluster");
}

#[test]
fn the_only_replica_stays() {
    let mut members = Members::new(3, 3).replicated(1).with_args(&["--replace-if-damaged"]);
    members.start_all();
    members.wait_led();
    members.stop(1);
    fs::remove_file(members.data(1).join("store/current")).unwrap();
    assert_refused(&mut members, &[1], "does not commit without it");
}

#[test]
fn a_peer_that_reports_damage_prevents_a_replacement() {
    let mut cluster = Cluster::start(Setup::List);
    fs::remove_file(cluster.members.data(1).join("LIBRING")).unwrap();
    until("the peer is sick", || cluster.run(&["status"]).stdout.contains("member-2 is sick"));
    cluster.stop_and_damage(0);
    assert_refused(&mut cluster.members, &[0], "\"member-2\" reports damage too");
}

#[test]
fn a_damaged_copy_does_not_replace_its_original_or_join_another_cluster() {
    let (mut cluster, mut other) = (Cluster::start(Setup::List), Cluster::start(Setup::List));
    cluster.members.stop(0);
    let copies = ["copy", "stranger"].map(|name| cluster.members.dir().join(name));
    for copy in &copies {
        copy_directory(&cluster.members.data(0), copy);
        fs::remove_file(copy.join("store/current")).unwrap();
    }
    cluster.members.start_all();
    cluster.check_sound();
    other.members.stop(0);

    let start = |dir: &Path, members: &Members| {
        let mut command = ring();
        command.args(["serve", "--replace-if-damaged", "--name", NAMES[0], "--data"]).arg(dir);
        command.args(["--listen", "127.0.0.1:0", "--join", &members.address(1)]);
        Program::spawn(command)
    };
    let (copy, stranger) = (start(&copies[0], &cluster.members), start(&copies[1], &other.members));
    assert_refusal(&copy, "runs elsewhere");
    assert_refusal(&stranger, "belongs to another cluster");
    assert!(copies.iter().all(|copy| !copy.join("replaced").exists()));
}

/// The first member has moved its files when the other two are damaged as well.
#[test]
fn the_old_files_outlast_the_loss_of_the_majority_and_can_be_recovered() {
    let Some(faults) = native::faults() else {
        return skip("the_old_files_outlast_the_loss", "needs Linux and a C compiler");
    };
    let mut cluster = Cluster::start(Setup::List);
    let acknowledged = cluster.stop_writes();
    cluster.check_sound();
    // The segment of a further start has none of the writes, but its loss is damage.
    cluster.members.stop(0);
    cluster.members.start_all();
    cluster.check_sound();
    cluster.members.stop(0);
    let dir = cluster.members.data(0);
    let (newest, _) = files(&dir.join("log")).pop_last().unwrap();
    fs::remove_file(dir.join("log").join(newest)).unwrap();
    let mut call = calls_without_the_option(&cluster.members, &faults).len();
    while !dir.join("replaced/LIBRING").exists() {
        call += 4;
        assert!(kill_at(&cluster.members, &faults, call), "the marker was never moved");
    }
    (1..3).for_each(|k| drop(cluster.stop_and_damage(k)));
    cluster.members.start(0);
    cluster.members.wait_up(0);
    assert_refused(&mut cluster.members, &[1, 2], "may hold the last copy");
    assert_ne!(
        cluster.run(&["--timeout", "1s", "kv", "get", "k"]).code,
        Some(1),
        "an empty cluster"
    );
    cluster.members.stop(0);

    assert!(dir.join("replaced/LIBRING").exists(), "the old files were deleted");
    let new = cluster.members.dir().join("recovered");
    let mut recover = ring();
    recover.arg("recover").arg(dir.join("replaced")).arg("--data").arg(&new);
    let exit = Program::spawn(recover).wait_exit();
    assert!(new.join("LIBRING").exists(), "{exit:?}");
    cluster.runtime.block_on(async {
        let options = Options { data: libring::Data::Dir(new), ..Options::default() };
        let node = Node::open(options).await.unwrap();
        cluster::check_writes(&node, acknowledged).await;
    });
}

#[test]
fn a_kill_at_any_step_is_resumed() {
    let Some(faults) = native::faults() else {
        return skip("a_kill_at_any_step_is_resumed", "needs Linux and a C compiler");
    };
    let mut cluster = Cluster::start(Setup::Expect);
    let stride = if env::var_os(random::VARIABLE).is_some() { 1 } else { 11 };
    let mut layouts = BTreeSet::new();
    for step in (1..).step_by(stride) {
        let dir = cluster.stop_and_damage(0);
        drop(fs::remove_file(dir.join("REPLACED")));
        let first = calls_without_the_option(&cluster.members, &faults).len();
        let old = files(&dir);
        let was_killed = kill_at(&cluster.members, &faults, first + step);
        let has_concluded = dir.join("REPLACED").exists();
        let moved = files(&dir.join("replaced"));
        for (name, bytes) in &old {
            let kept = moved.get(name).cloned().or_else(|| fs::read(dir.join(name)).ok());
            assert!(has_concluded || kept.as_ref() == Some(bytes), "{name:?} at step {step}");
        }
        let layout = names_in(&dir).join(" ");
        layouts.insert(format!("{layout}: {}", try_previous_release(&cluster)));

        cluster.members.start_all();
        until("the old files are deleted", || !dir.join("replaced").exists());
        cluster.check_sound();
        if has_concluded || !was_killed {
            break;
        }
    }
    eprintln!("{layouts:#?}");
    assert!(layouts.iter().any(|layout| !layout.contains("LIBRING")), "{layouts:#?}");
}

#[test]
fn the_checks_of_a_host_delay_neither_the_open_nor_the_close() {
    let mut cluster = Cluster::start(Setup::Shared);
    cluster.members.stop(1);
    let dir = cluster.stop_and_damage(0);
    let options = Options { deadline: Duration::from_secs(3600), ..cluster.shared_options() };
    for replaces in [true, false] {
        let builder = Node::builder(options.clone()).shared(true).replace_if_damaged(replaces);
        let open_and_close = async {
            let node = builder.open().await.unwrap();
            let state = if replaces { "state starting" } else { "state failed" };
            until(state, || fs::read_to_string(dir.join("HOST")).unwrap().contains(state));
            node.close().await.unwrap();
        };
        let limited = async { tokio::time::timeout(WAIT_TIMEOUT, open_and_close).await };
        cluster.runtime.block_on(limited).expect("the checks have blocked the client");
    }
    assert!(!dir.join("replaced").exists());
}

/// Starts these members together. Each must exit with `reason`, and leave its files as they are.
#[track_caller]
fn assert_refused(members: &mut Members, damaged: &[usize], reason: &str) {
    let before: Vec<_> = damaged.iter().map(|&k| files(&members.data(k))).collect();
    damaged.iter().for_each(|&k| _ = members.start(k));
    for (&k, before) in damaged.iter().zip(before) {
        assert_refusal(&members.take(k), reason);
        assert!(files(&members.data(k)) == before, "the files of {} have changed", NAMES[k]);
    }
}

#[track_caller]
fn assert_refusal(member: &Program, reason: &str) {
    assert!(!member.prints_before_exit(" is up: "), "{}", member.output());
    member.wait_exit().refused(6, &[reason]);
}

/// The first member's command, with a fault of `native/faults.c`.
fn with_fault(members: &Members, faults: &Path, fault: &str) -> Command {
    let mut command = members.command(0);
    command.env("LD_PRELOAD", faults).env("RING_FAULT", fault);
    command.env("RING_FAULT_DIR", members.data(0).canonicalize().expect("the directory exists"));
    command
}

/// The system calls on its files until the first member refuses its damage.
fn calls_without_the_option(members: &Members, faults: &Path) -> Vec<String> {
    let log: PathBuf = members.dir().join("calls");
    let mut command = with_fault(members, faults, "kill@1000000");
    command.env("RING_FAULT_LOG", &log).env("RING_REPLACE_IF_DAMAGED", "false");
    Program::spawn(command).wait_exit().refused(6, &[]);
    let calls =
        fs::read_to_string(&log).expect("calls were logged").lines().map(String::from).collect();
    fs::remove_file(log).expect("the log exists");
    calls
}

/// Runs the first member until a system call. Returns false if it was up before.
fn kill_at(members: &Members, faults: &Path, call: usize) -> bool {
    let member = Program::spawn(with_fault(members, faults, &format!("kill@{call}")));
    let is_up = member.prints_before_exit(" is up: ");
    assert!(is_up || member.wait_exit().code.is_none(), "{}", member.output());
    !is_up
}

/// The previous release must refuse the first member's directory, or rejoin the cluster with it.
fn try_previous_release(cluster: &Cluster) -> &'static str {
    let Some(previous) = env::var_os("RING_PREVIOUS") else { return "not tried" };
    let mut command = Command::new(previous);
    command.args(cluster.members.command(0).get_args()).env("RING_LOG", "off");
    let before = files(&cluster.members.data(0));
    let member = Program::spawn(command);
    if member.prints_before_exit(" is up: ") {
        cluster.check_sound();
        return "opened";
    }
    let exit: Exit = member.wait_exit();
    exit.refused(6, &[]);
    assert!(files(&cluster.members.data(0)) == before, "it has changed files: {exit:?}");
    "refused"
}

/// The sorted names in a directory, without those that come and go.
fn names_in(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir)
        .expect("the directory exists")
        .map(|it| it.expect("it is readable").file_name().into_string().expect("a name is text"));
    let names = names.filter(|name| !["HEALTH", "CLOSED"].contains(&name.as_str()));
    names.collect::<BTreeSet<_>>().into_iter().collect()
}
