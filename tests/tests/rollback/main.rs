//! Real members go from the previous release to this code, back, and forward again, under load.
//!
//! This code has no newer format than 0.7.0, so a cluster can return to that release at any time.
//! `.ci/run rollback` builds the releases, and names the folder that contains them in
//! `RING_PREVIOUS`.

mod deployment;
mod load;
mod refusal;
mod samples;

use std::fs;
use std::path::PathBuf;

use tests::program::Program;

use deployment::Release::{Current, V0_6, V0_7};
use deployment::{Deployment, Kind, Release};
use load::Load;

/// The releases are built in one target directory, where a stale build could pass for another.
#[test]
fn each_command_is_of_its_release() {
    for release in [V0_6, V0_7, Current] {
        let mut command = release.command();
        command.arg("--version");
        let exit = Program::spawn(command).wait_exit();
        assert_eq!(exit.ok().split_whitespace().nth(1), Some(release.version()), "{exit:?}");
    }
}

#[test]
fn three_members_upgrade_and_roll_back() {
    let (cluster, load) = upgrade_and_roll_back(Kind::Serve, 3);
    check_previous_clients(&cluster);
    for (writer, reader) in [(Current, V0_7), (V0_7, Current)] {
        check_backup(&cluster, &load, writer, reader);
    }
}

#[test]
fn an_embedded_member_upgrades_and_rolls_back() {
    upgrade_and_roll_back(Kind::Embedded, 1);
}

#[test]
fn a_sans_io_member_upgrades_and_rolls_back() {
    let (cluster, _load) = upgrade_and_roll_back(Kind::SansIo, 1);
    check_previous_clients(&cluster);
}

#[test]
fn shared_members_upgrade_and_roll_back() {
    upgrade_and_roll_back(Kind::Shared, 3);
}

#[test]
fn a_shared_member_without_an_address_upgrades_and_rolls_back() {
    upgrade_and_roll_back(Kind::SharedOnSocket, 1);
}

#[test]
fn a_new_cluster_returns_to_the_previous_release() {
    let (mut cluster, mut load) = create(Kind::Serve, 3, Current);
    return_and_upgrade(&mut cluster, &mut load, 9);
    load.finish();
}

#[test]
fn a_pending_finalization_stays_pending_and_succeeds_in_a_mixed_cluster() {
    let (mut cluster, mut load) = create(Kind::PreviousFormat, 3, V0_7);
    cluster.kind = Kind::Serve;
    roll(&mut cluster, &load, Current);
    return_and_upgrade(&mut cluster, &mut load, 8);

    let finalize = ["--timeout", "3s", "upgrade", "finalize", "9"];
    cluster.stop(1);
    cluster.run(Current, &finalize).refused(3, &["no effect", "\"member-2\" is unreachable"]);
    cluster.start(&[1], V0_7);
    cluster.run(Current, &["upgrade", "finalize", "10"]).refused(5, &["does not know"]);
    cluster.wait_formats(8, 9);
    drop(cluster.program(0).wait_line("until `ring upgrade finalize 9`"));
    assert!(cluster.run(Current, &["status"]).ok().contains("`ring upgrade finalize 9`"));

    cluster.run(Current, &["--single-connection", "upgrade", "finalize", "9"]).ok();
    check_and_write(&cluster, &mut load, Current, 9);
    load.finish();
}

#[test]
fn an_embedded_member_rolls_back_after_its_finalization() {
    let (mut cluster, mut load) = create(Kind::PreviousFormat, 1, V0_7);
    roll(&mut cluster, &load, Current);
    cluster.wait_formats(8, 9);
    cluster.program(0).interrupt();
    drop(cluster.program(0).wait_line("finalized"));
    return_and_upgrade(&mut cluster, &mut load, 9);
    load.finish();
}

/// Returns upgraded members, and their finished load.
fn upgrade_and_roll_back(kind: Kind, members: u16) -> (Deployment, Load) {
    let (mut cluster, mut load) = create(kind, members, V0_7);
    roll(&mut cluster, &load, Current);
    return_and_upgrade(&mut cluster, &mut load, 9);
    load.finish();
    (cluster, load)
}

fn create(kind: Kind, members: u16, release: Release) -> (Deployment, Load) {
    let mut cluster = Deployment::new(kind, members);
    cluster.start(&cluster.all(), release);
    let mut load = Load::start(&cluster);
    load.write_samples();
    (cluster, load)
}

/// Takes members of this code to 0.7.0 and forward again. In each direction they go once after a
/// kill, and once one by one. The cluster must keep `format` throughout.
fn return_and_upgrade(cluster: &mut Deployment, load: &mut Load, format: u8) {
    // The earlier samples are then in the store's tables, and the next ones only in the WAL.
    cluster.wait_formats(format, 9);
    compact(cluster, load);
    check_and_write(cluster, load, Current, format);

    for (release, is_killed) in [(V0_7, true), (Current, false), (V0_7, false), (Current, true)] {
        if is_killed {
            cluster.kill_all();
            cluster.start(&cluster.all(), release);
        } else {
            roll(cluster, load, release);
        }
        check_and_write(cluster, load, release, format);
    }
}

/// Moves the members one by one to a release.
fn roll(cluster: &mut Deployment, load: &Load, release: Release) {
    for k in cluster.all() {
        load.advance();
        cluster.replace(k, release);
    }
    load.advance();
}

/// Makes the members write their state to the store's files.
fn compact(cluster: &Deployment, load: &Load) {
    load.write_bulk();
    if cluster.kind != Kind::SansIo {
        cluster.run(Current, &["compact"]).ok();
        return;
    }
    // A sans-IO member has no such command. It compacts when its WAL has grown, and then deletes
    // the files that it no longer needs.
    let files = fs::read_dir(cluster.members.data(0)).expect("the directory can be read");
    let earlier: Vec<PathBuf> = files.flatten().map(|file| file.path()).collect();
    for _ in 0..BULKS_MAX {
        if earlier.iter().any(|file| !file.exists()) {
            return;
        }
        load.write_bulk();
    }
    panic!("the sans-IO member has not compacted its WAL");
}

/// Checks all data and every member, and then leaves new samples for the next release.
fn check_and_write(cluster: &Deployment, load: &mut Load, release: Release, format: u8) {
    load.check();
    cluster.wait_formats(format, 9);
    if cluster.kind != Kind::SansIo {
        // Under format 9 this compares the replicas, of which the load reads only the leader.
        let verify = cluster.run(release, &["verify"]);
        assert_eq!(verify.ok().contains("compared no replicas"), format == 8, "{verify:?}");
    }
    load.write_samples();
}

fn check_previous_clients(cluster: &Deployment) {
    for line in ["status", "kv put old yes", "lock old -- true", "queue add old job"] {
        cluster.run(V0_7, &line.split(' ').collect::<Vec<_>>()).ok();
    }
    let work = ["queue", "work", "old", "--until-done", "--", "cat"];
    assert!(cluster.run(V0_7, &work).ok().contains("job"));
}

/// One release takes a backup of the finished load, and another restores it.
fn check_backup(cluster: &Deployment, load: &Load, writer: Release, reader: Release) {
    let file = format!("{writer:?}.backup");
    cluster.run(writer, &["backup", &file]).ok();
    let mut restored = Deployment::new(Kind::Embedded, 1);
    let mut restore = reader.command();
    restore.arg("restore").arg(cluster.members.dir().join(file));
    restore.args(["--name", &restored.members.name(0), "--shards", "4", "--data"]);
    restore.arg(restored.members.data(0));
    Program::spawn(restore).wait_exit().ok();
    restored.start(&[0], reader);
    load.check_on(&restored);
}

/// This number of bulk writes exceeds the default limit of the WAL.
const BULKS_MAX: usize = 100;
