//! Real members go from the previous release to this code, back, and forward again, under load.
//!
//! A cluster can return to 0.8.0 until it is finalized, and keeps format 9 or 11 until then.
//! `.ci/run rollback` builds the releases, and names the folder that contains them in
//! `RING_PREVIOUS`.

mod deployment;
mod load;
mod refusal;
mod samples;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tests::program::Program;

use deployment::Release::{Current, V0_7, V0_8};
use deployment::{Deployment, Kind, Release};
use load::Load;

/// The releases are built in one target directory, where a stale build could pass for another.
#[test]
fn each_command_is_of_its_release() {
    for release in [V0_7, V0_8, Current] {
        let mut command = release.command();
        command.arg("--version");
        let exit = Program::spawn(command).wait_exit();
        assert_eq!(exit.ok().split_whitespace().nth(1), Some(release.version()), "{exit:?}");
    }
}

/// Runs the tests that begin with a cluster of the previous release, for each of its formats.
macro_rules! from_each_format {
    ($($module:ident: $format:literal,)*) => {$(
        mod $module {
            use super::*;

            #[test]
            fn three_members_upgrade_roll_back_and_finalize() {
                upgrade_roll_back_and_finalize(Kind::Serve, 3, $format);
            }

            #[test]
            fn an_embedded_member_upgrades_rolls_back_and_finalizes() {
                upgrade_roll_back_and_finalize(Kind::Embedded, 1, $format);
            }

            #[test]
            fn a_sans_io_member_upgrades_rolls_back_and_finalizes() {
                upgrade_roll_back_and_finalize(Kind::SansIo, 1, $format);
            }

            #[test]
            fn shared_members_upgrade_roll_back_and_finalize() {
                upgrade_roll_back_and_finalize(Kind::Shared, 3, $format);
            }

            #[test]
            fn a_shared_member_without_an_address_upgrades_rolls_back_and_finalizes() {
                upgrade_roll_back_and_finalize(Kind::SharedOnSocket, 1, $format);
            }

            #[test]
            fn the_previous_release_reads_backups_until_the_finalization() {
                exchange_backups_and_finalize($format);
            }

            #[test]
            fn a_finalization_waits_for_the_last_member() {
                finalize_after_the_last_member($format);
            }
        }
    )*};
}

from_each_format! {
    format_9: 9,
    format_11: 11,
}

/// The hosts of both releases write the table that the readers of this code use.
#[test]
fn no_cached_read_is_stale_while_the_previous_release_takes_turns_as_the_host() {
    let hosts = [V0_8, Current, Current].map(Release::folder);
    assert!(tests::fresh_reads::check(&hosts, 1_000_000) > 0, "no read has hit");
}

/// The process cannot become the host, and must not keep another from that.
#[test]
fn a_previous_process_of_a_finalized_shared_member_remains_a_client() {
    let (mut cluster, mut load) = create(Kind::SharedOnSocket, 1, Current, 12);
    load.write_bulk();
    let previous = cluster.spawn(0, V0_8);
    drop(previous.wait_line("open with 0.8.0"));

    cluster.kill_all();
    cluster.start(&[0], Current);
    check_and_write(&cluster, &mut load, Current, 12);
    load.finish();
    previous.terminate();
    previous.wait_exit().ok();
}

#[test]
fn a_new_cluster_of_the_previous_format_returns_to_the_previous_release() {
    let (mut cluster, mut load) = create(Kind::PreviousFormat, 3, Current, 9);
    return_and_upgrade(&mut cluster, &mut load, 9);
    load.finish();
}

#[test]
fn a_mixed_bootstrap_has_the_previous_format() {
    for releases in [[V0_8, Current, Current], [Current, V0_8, V0_8]] {
        let mut cluster = Deployment::new(Kind::Serve, 3);
        cluster.start_each(&[0, 1, 2].map(|k| (k, releases[k])));
        let mut load = Load::start(&cluster);
        load.write_bulk();
        check_and_write(&cluster, &mut load, V0_8, 11);
        load.finish();
    }
}

/// A program that was written for the previous release makes this call.
#[test]
fn a_rollback_works_after_this_code_has_finalized_the_previous_format() {
    let (mut cluster, mut load) = create_previous(Kind::Serve, 3, 9);
    roll(&mut cluster, &load, Current);
    cluster.run(Current, &["upgrade", "finalize", "11"]).ok();
    return_and_upgrade(&mut cluster, &mut load, 11);
    load.finish();
}

fn upgrade_roll_back_and_finalize(kind: Kind, members: u16, format: u8) {
    let (mut cluster, mut load) = create_previous(kind, members, format);
    roll(&mut cluster, &load, Current);
    return_and_upgrade(&mut cluster, &mut load, format);
    check_previous_clients(&cluster);
    finalize(&mut cluster, &mut load);
}

fn exchange_backups_and_finalize(format: u8) {
    let (mut cluster, mut load) = create_previous(Kind::Serve, 3, format);
    roll(&mut cluster, &load, Current);
    load.write_bulk();
    load.finish();
    for (writer, reader) in [(Current, V0_8), (V0_8, Current)] {
        check_backup(&cluster, &load, writer, reader);
    }

    cluster.run(Current, &["upgrade", "finalize", "12"]).ok();
    cluster.wait_formats(12, 12);
    cluster.run(Current, &["backup", "finalized"]).ok();
    let mut fsck = V0_8.command();
    fsck.arg("fsck").arg(cluster.members.dir().join("finalized"));
    let read = Program::spawn(fsck).wait_exit();
    assert!(read.code != Some(0) && format!("{read:?}").contains("has format 12"), "{read:?}");
    let backup = cluster.run(V0_8, &["backup", "previous"]);
    assert!(backup.code != Some(0), "{backup:?}");
    assert!(!cluster.members.dir().join("previous").exists());
}

fn finalize_after_the_last_member(format: u8) {
    let (mut cluster, mut load) = create_previous(Kind::Serve, 3, format);
    load.write_bulk();
    roll(&mut cluster, &load, Current);
    let missing = if format == 9 { "eviction" } else { "safeguards against wrong clocks" };
    let warning = cluster.program(0).wait_line("`ring upgrade finalize 12`");
    assert!(warning.contains("WARN") && warning.contains(missing), "{warning}");

    let finalize = ["--timeout", "3s", "upgrade", "finalize", "12"];
    cluster.stop(1);
    cluster.run(Current, &finalize).refused(3, &["no effect", "\"member-2\" is unreachable"]);
    cluster.start(&[1], V0_8);
    cluster.wait_formats(format, 11);
    assert!(!cluster.run(Current, &["status"]).ok().contains("all members are upgraded"));
    let refused = cluster.run(Current, &finalize);
    assert!(refused.code != Some(0) && refused.stderr.contains("\"member-2\""), "{refused:?}");
    cluster.replace(1, Current);
    cluster.run(Current, &["upgrade", "finalize", "10"]).refused(5, &["does not know"]);
    cluster.wait_formats(format, 12);
    let status = cluster.run(Current, &["status"]);
    let notice = status.ok().split_once("`ring upgrade finalize 12`\n");
    assert!(notice.is_some_and(|(_, rest)| rest.contains(missing)), "{status:?}");

    cluster.run(Current, &["--single-connection", "upgrade", "finalize", "12"]).ok();
    check_and_write(&cluster, &mut load, Current, 12);
    drop(cluster.program(0).wait_line("the upgrade is finalized"));
    assert_eq!(cluster.program(0).output().matches("is not finalized").count(), 1);
    load.finish();
}

/// A cluster that runs the previous release, with either of its formats.
fn create_previous(kind: Kind, members: u16, format: u8) -> (Deployment, Load) {
    if format == V0_8.format() {
        return create(kind, members, V0_8, format);
    }
    // Only the C library's nodes have an option for format 9. The release before had no later one.
    let creator = if kind == Kind::Serve { Kind::PreviousFormat } else { kind };
    let release = if kind == Kind::SansIo { V0_7 } else { V0_8 };
    let mut cluster = Deployment::new(creator, members);
    cluster.creates_format_9 = true;
    cluster.start(&cluster.all(), release);
    cluster.run(release, &["kv", "put", "created", "yes"]).ok();
    cluster.kill_all();
    (cluster.kind, cluster.creates_format_9) = (kind, false);
    start_with_load(cluster, V0_8, format)
}

/// `format` is the one that the new cluster must have.
fn create(kind: Kind, members: u16, release: Release, format: u8) -> (Deployment, Load) {
    start_with_load(Deployment::new(kind, members), release, format)
}

fn start_with_load(mut cluster: Deployment, release: Release, format: u8) -> (Deployment, Load) {
    cluster.start(&cluster.all(), release);
    let mut load = Load::start(&cluster);
    load.write_samples(format);
    (cluster, load)
}

/// Finalizes the upgrade. 0.8.0 must then refuse the files unchanged, but still work as a client.
fn finalize(cluster: &mut Deployment, load: &mut Load) {
    if matches!(cluster.kind, Kind::Serve | Kind::SansIo) {
        cluster.run(Current, &["upgrade", "finalize", "12"]).ok();
    } else {
        cluster.program(0).interrupt();
        drop(cluster.program(0).wait_line("finalized"));
    }
    check_and_write(cluster, load, Current, 12);
    check_previous_clients(cluster);

    cluster.kill_all();
    let cause =
        if cluster.kind == Kind::SansIo { "unknown format 12" } else { "libring 0.9.0 or later" };
    for k in cluster.all() {
        let before = contents(&cluster.members.data(k));
        let exit = cluster.spawn(k, V0_8).wait_exit();
        assert!(exit.code != Some(0) && exit.stderr.contains(cause), "{exit:?}");
        assert!(exit.stderr.contains("the version that wrote it"), "{exit:?}");
        assert!(contents(&cluster.members.data(k)) == before, "0.8.0 has changed a file");
    }
    cluster.start(&cluster.all(), Current);
    check_and_write(cluster, load, Current, 12);
    load.finish();
}

/// The regular files below a directory.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).expect("the directory exists").flatten().map(|it| it.path()) {
        if path.is_dir() {
            files.extend(contents(&path));
        } else if path.is_file() {
            files.insert(path.clone(), fs::read(path).expect("the file can be read"));
        }
    }
    files
}

/// Takes members of this code to 0.8.0 and forward again. In each direction they go once after a
/// kill, and once one by one. The cluster must keep `format` throughout.
fn return_and_upgrade(cluster: &mut Deployment, load: &mut Load, format: u8) {
    // The earlier samples are then in the store's tables, and the next ones only in the WAL.
    cluster.wait_formats(format, 12);
    compact(cluster, load);
    check_and_write(cluster, load, Current, format);

    for (release, is_killed) in [(V0_8, true), (Current, false), (V0_8, false), (Current, true)] {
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
    cluster.wait_formats(format, release.format());
    if cluster.kind != Kind::SansIo {
        // This compares the replicas, of which the load reads only the leader.
        let verify = cluster.run(release, &["verify"]);
        assert!(verify.ok().contains("compared 4 shards and the registry"), "{verify:?}");
    }
    load.write_samples(format);
}

fn check_previous_clients(cluster: &Deployment) {
    for line in ["status", "kv put old yes", "lock old -- true", "queue add old job"] {
        cluster.run(V0_8, &line.split(' ').collect::<Vec<_>>()).ok();
    }
    cluster
        .run(Current, &["kv", "put", "page", "cached", "--ttl", "1h", "--max-bytes", "1MiB"])
        .ok();
    assert_eq!(cluster.run(V0_8, &["kv", "get", "page"]).ok().trim_end(), "cached");
    let work = ["queue", "work", "old", "--until-done", "--", "cat"];
    assert!(cluster.run(V0_8, &work).ok().contains("job"));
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
