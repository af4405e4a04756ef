//! Members whose WAL has lost acknowledged writes at its end.

use std::fs;
use std::path::{Path, PathBuf};

use libring::diagnostics::inspect_directory;
use tests::members::Members;
use tests::program::run_ring;
use tests::recovery::wait_recovered;
use tests::wait::until;
use tokio::runtime::Runtime;

#[test]
fn a_shard_waits_for_the_member_that_has_the_writes_and_names_it() {
    for damage in [garble, zero, cut] {
        let mut members = after_a_loss(damage);
        members.start(LAGGING);
        // The next segment hides the signs, so the second start depends on the recorded doubt.
        for _ in 0..2 {
            members.start(DAMAGED);
            drop(members.program(DAMAGED).wait_line("no leader without member-1"));
            members.kill(DAMAGED);
        }
        assert!(inspect_directory(&members.data(DAMAGED)).warnings[0].contains("lost its end"));
        members.start(DAMAGED);
        until("the status names the absent member", || {
            members.run(&["status"]).stdout.contains(WAIT)
        });
        members.run(&["--timeout", "4s", "kv", "get", "last"]).refused(3, &[WAIT]);
        let metrics = members.metrics(DAMAGED);
        assert_eq!(metrics["ring_wal_doubt"], 1);
        assert_eq!(metrics["ring_replicas_waiting{member=\"member-1\"}"], 2);

        members.start(SOUND);
        assert_eq!(members.run(&["kv", "get", "last"]).ok(), format!("{LAST}\n"));
        until("the doubt has ended", || !members.data(DAMAGED).join("DOUBT").exists());
        assert_eq!(members.metrics(DAMAGED)["ring_wal_doubt"], 0);
        members.run(&["accept-loss"]).refused(1, &["no member waits"]);
    }
}

#[test]
fn a_loss_is_accepted_while_the_registry_waits_too() {
    let mut members = after_a_loss(cut);
    members.start(DAMAGED);
    members.start(LAGGING);
    until("the status names the absent member", || members.run(&["status"]).stdout.contains(WAIT));
    let accepted = members.run(&["accept-loss"]);
    assert!(accepted.ok().starts_with("member-2: continues without"), "{accepted:?}");
    assert_eq!(members.run(&["kv", "get", "first"]).ok(), "1\n");
    members.run(&["kv", "put", "later", "3"]).ok();
    until("the doubt has ended", || !members.data(DAMAGED).join("DOUBT").exists());
}

#[test]
fn a_kill_makes_no_shard_wait() {
    let mut members = after_a_loss(|_, _| {});
    members.start(DAMAGED);
    members.start(LAGGING);
    members.wait_up(LAGGING);
    assert_eq!(members.run(&["kv", "get", "last"]).ok(), format!("{LAST}\n"));
    assert!(!members.data(DAMAGED).join("DOUBT").exists());
}

#[test]
fn a_sole_member_starts_only_once_its_loss_is_accepted() {
    for damage in [garble, zero, cut] {
        let mut members = Members::new(1, 1);
        members.start_all();
        members.run(&["kv", "put", "first", "1"]).ok();
        let data = members.data(0);
        let dir = data.to_str().unwrap();
        let at = write_last(&members, 0);
        run_ring(&["accept-loss", dir]).refused(6, &["in use"]);
        members.kill(0);
        run_ring(&["accept-loss", dir]).refused(1, &["has all that was marked"]);
        damage_wal(&data, at, damage);

        let needles = ["but was synced up to byte", "`ring recover", "`ring accept-loss DIR`"];
        members.start(0);
        members.take(0).wait_exit().refused(6, &needles);
        run_ring(&["fsck", dir]).refused(1, &needles[..1]);

        assert!(run_ring(&["accept-loss", dir]).ok().contains("can now start"));
        members.start_all();
        assert_eq!(members.run(&["kv", "get", "first"]).ok(), "1\n");
        members.run(&["kv", "get", "last"]).refused(1, &[]);
        until("the doubt has ended", || !data.join("DOUBT").exists());
    }
}

#[test]
fn a_missing_damaged_stale_or_foreign_mark_prevents_no_start() {
    let mut other = Members::new(1, 1);
    other.start_all();
    write_last(&other, 0);
    let foreign = fs::read(other.data(0).join("END")).unwrap();

    let mut members = Members::new(1, 1);
    members.start_all();
    members.stop(0);
    let path = members.data(0).join("END");
    let stale = fs::read(&path).unwrap();
    for mark in [None, Some(foreign), Some(vec![0xEE; 5000]), Some(stale)] {
        mark.map_or_else(|| fs::remove_file(&path), |mark| fs::write(&path, mark)).unwrap();
        members.start_all();
        members.stop(0);
    }
}

/// Changes a WAL file from an offset on.
type Damage = fn(&mut Vec<u8>, usize);

#[expect(clippy::ptr_arg, reason = "the signature of a `Damage`")]
fn garble(bytes: &mut Vec<u8>, at: usize) {
    bytes[at] ^= 1;
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[at + 1..=end].fill(0xEE);
}

#[expect(clippy::ptr_arg, reason = "the signature of a `Damage`")]
fn zero(bytes: &mut Vec<u8>, at: usize) {
    bytes[at..].fill(0);
}

fn cut(bytes: &mut Vec<u8>, at: usize) {
    bytes.truncate(at);
}

/// Three stopped members. Two have acknowledged the key `last`, and one of them has lost it.
fn after_a_loss(damage: Damage) -> Members {
    let mut members = Members::new(3, 1).with_metrics();
    members.set_env("RING_LOG", "warn");
    members.start_all();
    members.run(&["kv", "put", "first", "1"]).ok();
    Runtime::new().unwrap().block_on(async {
        wait_recovered(&members.client().await, 1, &["member-1", "member-2", "member-3"]).await
    });
    members.stop(LAGGING);
    let at = write_last(&members, DAMAGED);
    members.kill(DAMAGED);
    members.kill(SOUND);
    damage_wal(&members.data(DAMAGED), at, damage);
    members
}

/// Writes the key `last`, and waits until a member's mark covers it. Returns its offset in the
/// member's newest WAL file.
fn write_last(members: &Members, member: usize) -> usize {
    members.run(&["kv", "put", "last", LAST]).ok();
    let data = members.data(member);
    let wal = fs::read(newest_segment(&data)).unwrap();
    let at = wal.windows(LAST.len()).position(|bytes| bytes == LAST.as_bytes()).unwrap();
    until("the mark has passed the write", || {
        let file = fs::read(data.join("END")).unwrap();
        let lens = file.chunks(4096).filter_map(|block| block.get(24..32)?.try_into().ok());
        lens.map(usize::from_le_bytes).any(|len| len > at)
    });
    at
}

fn damage_wal(data: &Path, at: usize, damage: Damage) {
    let path = newest_segment(data);
    let mut bytes = fs::read(&path).unwrap();
    damage(&mut bytes, at);
    fs::write(path, bytes).unwrap();
}

fn newest_segment(data: &Path) -> PathBuf {
    fs::read_dir(data.join("log")).unwrap().map(|entry| entry.unwrap().path()).max().unwrap()
}

const SOUND: usize = 0;
const DAMAGED: usize = 1;
const LAGGING: usize = 2;
const LAST: &str = "the last value";
const WAIT: &str = "member \"member-2\" waits for \"member-1\"";
