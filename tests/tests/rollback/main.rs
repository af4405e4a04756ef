//! Real members go from an earlier release to this code, back, and forward again, under load.
//!
//! The tests in this file return to 0.5.0, until the upgrade to format 9 is finalized. Those in
//! `same_format` return to 0.6.0. `.ci/run rollback` builds both releases, and names the folder
//! that contains them in `RING_PREVIOUS`.

mod deployment;
mod load;
mod same_format;
mod samples;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use libring::Request;
use tests::program::Program;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use deployment::Release::{Current, V0_5, V0_6};
use deployment::{Deployment, Kind, Release};
use load::Load;

/// The releases are built in one target directory, where a stale build could pass for another.
#[test]
fn each_command_is_of_its_release() {
    for release in [V0_5, V0_6, Current] {
        let mut command = release.command();
        command.arg("--version");
        let exit = Program::spawn(command).wait_exit();
        assert_eq!(exit.ok().split_whitespace().nth(1), Some(release.version()), "{exit:?}");
    }
}

#[test]
fn three_members_roll_back() {
    let (mut cluster, load) = go_back_and_forth(Kind::Serve, 3);
    let finalize = ["--timeout", "3s", "upgrade", "finalize", "9"];

    cluster.stop(1);
    cluster.run(Current, &finalize).refused(3, &["no effect", "\"member-2\" is unreachable"]);
    cluster.start(&[1], V0_5);
    cluster.wait_formats(8, 8);
    cluster.run(Current, &["verify"]).refused(3, &["member-2 is unchecked", "0.5.0"]);
    cluster.run(Current, &finalize).refused(5, &["nothing changed", "\"member-2\" runs a release"]);
    cluster.stop(1);
    cluster.start(&[1], Current);
    cluster.run(Current, &["upgrade", "finalize", "10"]).refused(5, &["does not know"]);
    load.advance();
    cluster.wait_formats(8, 9);
    drop(cluster.program(1).wait_line("until `ring upgrade finalize 9`"));
    assert!(cluster.run(Current, &["status"]).ok().contains("`ring upgrade finalize 9`"));

    cluster.run(Current, &["--single-connection", "upgrade", "finalize", "9"]).ok();
    check_finalized(cluster, load);
}

#[test]
fn an_embedded_member_rolls_back() {
    let (cluster, load) = go_back_and_forth(Kind::Embedded, 1);
    cluster.program(0).interrupt();
    drop(cluster.program(0).wait_line("finalized"));
    check_finalized(cluster, load);
}

#[test]
fn a_sans_io_member_rolls_back() {
    let (cluster, load) = go_back_and_forth(Kind::SansIo, 1);
    cluster.run(Current, &["upgrade", "finalize", "9"]).ok();
    check_finalized(cluster, load);
}

/// Returns upgraded members that have been rolled back after a kill, and again one by one.
fn go_back_and_forth(kind: Kind, members: u16) -> (Deployment, Load) {
    let mut cluster = Deployment::new(kind, members);
    cluster.start(&cluster.all(), V0_5);
    let load = Load::start(&cluster);

    roll(&mut cluster, &load, Current);
    cluster.wait_formats(8, 9);
    compact(&cluster, &load);
    if kind != Kind::SansIo {
        assert!(cluster.run(Current, &["verify"]).ok().contains("compared no replicas"));
        assert!(cluster.members.data(0).join("HEALTH").exists());
    }
    cluster.run(Current, &["backup", "before.backup"]).ok();
    load.advance();

    cluster.kill_all();
    cluster.start(&cluster.all(), V0_5);
    load.check();

    for release in [Current, V0_5, Current] {
        roll(&mut cluster, &load, release);
    }
    cluster.wait_formats(8, 9);
    (cluster, load)
}

/// Restarts the members one by one with a release.
fn roll(cluster: &mut Deployment, load: &Load, release: Release) {
    for k in cluster.all() {
        load.advance();
        cluster.stop(k);
        cluster.start(&[k], release);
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
    let earlier = files(&cluster.members.data(0));
    for _ in 0..BULKS_MAX {
        if earlier.keys().any(|file| !file.exists()) {
            return;
        }
        load.write_bulk();
    }
    panic!("the sans-IO member has not compacted its WAL");
}

/// 0.5.0 refuses the data, but its clients work, and it restores new backups.
fn check_finalized(mut cluster: Deployment, mut load: Load) {
    cluster.wait_formats(9, 9);
    load.advance();
    if cluster.kind == Kind::SansIo {
        // Until it compacts, only its WAL has the new format, so it starts and then halts.
        cluster.kill_all();
        assert_refuses(&cluster, 0, "start this member with the");
        cluster.start(&[0], Current);
        compact(&cluster, &load);
    }
    cluster.kill_all();
    let message = if cluster.kind == Kind::SansIo {
        "unknown format 9; start this member with the version that wrote it"
    } else {
        "for libring 0.6.0 or later"
    };
    for k in cluster.all() {
        let before = files(&cluster.members.data(k));
        assert_refuses(&cluster, k, message);
        assert!(files(&cluster.members.data(k)) == before, "the directory has changed");
    }
    cluster.start(&cluster.all(), Current);
    load.advance();
    load.finish();

    for line in ["status", "kv put old yes", "lock old -- true", "queue add old job"] {
        cluster.run(V0_5, &line.split(' ').collect::<Vec<_>>()).ok();
    }
    let work = ["queue", "work", "old", "--until-done", "--", "cat"];
    assert!(cluster.run(V0_5, &work).ok().contains("job"));

    for release in [V0_5, Current] {
        let file = format!("{release:?}.backup");
        back_up_during_verification(&cluster, release, &file);
        let mut restored = Deployment::new(Kind::Embedded, 1);
        let mut restore = V0_5.command();
        restore.arg("restore").arg(cluster.members.dir().join(file));
        restore.args(["--name", &restored.members.name(0), "--shards", "4", "--data"]);
        restore.arg(restored.members.data(0));
        Program::spawn(restore).wait_exit().ok();
        restored.start(&[0], V0_5);
        load.check_on(&restored);
    }
}

/// The backup is short, so the leaders are made to compare their replicas throughout.
fn back_up_during_verification(cluster: &Deployment, release: Release, file: &str) {
    let back_up = || {
        cluster.run(release, &["backup", file]).ok();
    };
    if cluster.kind == Kind::SansIo {
        return back_up();
    }
    let runtime = Runtime::new().expect("the runtime starts");
    let client = runtime.block_on(cluster.members.client());
    let verify = Program::spawn(cluster.members.calling(&cluster.all(), &["verify"]));
    let mut requests = JoinSet::<()>::new();
    for id in client.members().iter().map(|member| member.id) {
        let client = client.clone();
        let compare = async move {
            let mut every = tokio::time::interval(Duration::from_millis(5));
            loop {
                every.tick().await;
                let request = Request::new("monitoring/verify").body("compare 0 1 2 3 4");
                drop(client.request_to(id, request.one_way()).await);
            }
        };
        requests.spawn_on(compare, runtime.handle());
    }
    back_up();
    runtime.block_on(requests.shutdown());
    verify.wait_exit().ok();
}

fn assert_refuses(cluster: &Deployment, member: usize, message: &str) {
    let exit = cluster.spawn(member, V0_5).wait_exit();
    assert!(exit.code != Some(0) && exit.stderr.contains(message), "{exit:?}");
}

/// The contents of all files below a directory.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("the directory can be read") {
        let path = entry.expect("the directory can be read").path();
        if path.is_dir() {
            all.extend(files(&path));
        } else if let Ok(bytes) = fs::read(&path) {
            all.insert(path, bytes);
        }
    }
    all
}

/// This number of bulk writes exceeds the default limit of the WAL.
const BULKS_MAX: usize = 100;
