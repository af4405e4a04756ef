//! Files that are lost, damaged or removed under a running member, and output that is not read.

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use libring::backup::{self, Control, Missing, NewMember, Recovered};
use libring::{Data, Node, Options};
use tests::members::Members;
use tests::program::{Program, run_ring};
use tests::recovery::wait_recovered;
use tokio::runtime::Runtime;

#[test]
fn a_lost_newest_segment_is_reported_by_startup_fsck_and_recover() {
    let mut members = restarted_member();
    members.kill(0);
    let data = members.data(0);
    let newest = files(&data.join("log")).pop().unwrap();
    let (name, bytes) = (newest.file_name().unwrap().to_str().unwrap(), fs::read(&newest).unwrap());
    for state in ["damaged at byte 0", "missing"] {
        match state {
            "missing" => fs::remove_file(&newest).unwrap(),
            _ => fs::write(&newest, "").unwrap(),
        }
        let problem = format!("{name} is {state}");
        let fsck = run_ring(&["fsck", data.to_str().unwrap()]);
        fsck.refused(1, &[&problem]);
        assert!(!fsck.stdout.contains("sound"), "{fsck:?}");
        let (found, _) = recover(&members, &[0]);
        assert!(found.shards.iter().all(|shard| shard.missing == Missing::LastWrites), "{found:?}");
        assert!(found.damage[0].ends_with(&problem), "{found:?}");
        assert!(!members.start(0).prints_before_exit(" is up: "));
        members.take(0).wait_exit().refused(6, &[&problem]);
    }

    fs::write(&newest, bytes).unwrap();
    members.start_all();
    assert_eq!(members.run(&["kv", "get", "late"]).ok(), "2\n");
}

#[test]
fn a_stale_damaged_or_missing_record_of_the_newest_segment_prevents_no_start() {
    let mut members = restarted_member();
    let path = members.data(0).join("NEWEST");
    let stale = fs::read_to_string(&path).unwrap();
    let damaged = stale.replacen('0', "1", 1);
    for text in [None, Some(&stale), Some(&damaged)] {
        members.stop(0);
        text.map_or_else(|| fs::remove_file(&path), |text| fs::write(&path, text)).unwrap();
        let warnings = libring::diagnostics::inspect_directory(&members.data(0)).warnings;
        assert_eq!(warnings.len(), usize::from(text == Some(&damaged)), "{warnings:?}");
        members.start_all();
    }
}

#[test]
fn a_member_reports_removed_files_and_can_still_be_backed_up() {
    let removals: [fn(&Path) -> std::io::Result<()>; 5] = [
        |data| fs::remove_dir_all(data),
        |data| fs::remove_file(&files(&data.join("log"))[0]),
        |data| fs::remove_file(&files(&data.join("store/tables"))[0]),
        |data| fs::rename(data.join("store"), data.join("moved")),
        |data| {
            let open = files(&data.join("log")).pop().unwrap();
            fs::copy(&open, data.join("copy"))?;
            fs::rename(data.join("copy"), open)
        },
    ];
    for remove in removals {
        let members = restarted_member();
        assert!(!members.program(0).output().contains("was removed"));
        remove(&members.data(0)).unwrap();
        let line = members.program(0).wait_line("was removed or replaced");
        assert!(line.contains("ERROR") && line.contains("take a backup"), "{line}");
        drop(members.program(0).wait_line("is sick"));
        members.run(&["kv", "put", "late", "2"]).refused(5, &["were removed"]);
        members.run(&["compact"]).refused(5, &["were removed"]);
        assert_eq!(members.run(&["kv", "get", "early"]).ok(), "1\n");
        members.run(&["backup", members.dir().join("saved").to_str().unwrap()]).ok();
    }
}

#[test]
fn a_recovery_combines_what_is_sound_in_each_directory() {
    let members = filled_cluster();
    let is_whole = |found: &Recovered| found.shards.iter().all(|it| it.missing == Missing::Nothing);

    // The only copy of one shard is damaged.
    flip(&members.data(0).join("store/tables"), b"<p0>");
    let (found, keys) = recover(&members, &[0]);
    let lost = Vec::from_iter(found.shards.iter().flat_map(|it| &it.lost).map(ToString::to_string));
    assert_eq!(lost, [r#"partition "p0" may lack the key "early""#], "{found:?}");
    assert_eq!(keys, PARTITIONS - 1);
    let problem = &found.damage[0];
    assert!(problem.starts_with(members.data(0).to_str().unwrap()), "{problem}");

    let (found, keys) = recover(&members, &[0, 1]);
    assert!(is_whole(&found) && keys == PARTITIONS, "{keys} {found:?}");

    // A WAL without a store still proves that nothing is missing.
    fs::write(members.data(0).join("store/current"), "damaged").unwrap();
    let (found, keys) = recover(&members, &[0, 1]);
    assert!(is_whole(&found) && keys == PARTITIONS, "{keys} {found:?}");
    let (old, new) = (members.data(0), members.dir().join("none"));
    run_ring(&["recover", old.to_str().unwrap(), "--name", "a", "--data", new.to_str().unwrap()])
        .refused(6, &["nothing can be recovered", "current is damaged"]);

    // One member's WAL continues the other's store.
    flip(&members.data(1).join("log"), b"<in the WAL>");
    let (found, keys) = recover(&members, &[0, 1]);
    assert!(found.shards.iter().all(|it| it.missing == Missing::LastWrites), "{found:?}");
    assert_eq!((keys, found.damage.len()), (PARTITIONS, 2), "{found:?}");
}

#[test]
fn a_member_whose_output_is_not_read_serves_calls_and_stops() {
    let (full, _reader) = UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while (&full).write(&[0; 1024]).is_ok() {}
    full.set_nonblocking(false).unwrap();
    for args in [&[][..], &["--json"]] {
        let members = Members::new(1, 2).with_args(args);
        let serve = members.command(0);
        // `Program` reads stdout and stderr, so the socket is passed as stdin.
        let mut shell = Command::new("sh");
        shell.args(["-c", r#"exec "$0" "$@" >&0 2>&0"#]).env("RING_LOG", "info");
        shell.arg(serve.get_program()).args(serve.get_args());
        let socket = File::from(OwnedFd::from(full.try_clone().unwrap()));
        let member = Program::spawn_with_input(shell, socket.into());
        Runtime::new().unwrap().block_on(async {
            members.client().await.partition("p").put("k", "v").await.unwrap();
        });
        member.terminate();
        member.wait_exit().ok();
    }
}

/// A running member with two segments. The key `early` is in a table, and `late` only in the WAL.
fn restarted_member() -> Members {
    let mut members = Members::new(1, 2);
    members.set_env("RING_LOG", "warn");
    members.start_all();
    members.run(&["kv", "put", "early", "1"]).ok();
    members.stop(0);
    members.start_all();
    members.run(&["kv", "put", "late", "2"]).ok();
    members
}

/// Three killed members. Each partition has one key in the tables, and a later one in the WAL.
fn filled_cluster() -> Members {
    let mut members = Members::new(3, 2);
    members.start_all();
    Runtime::new().expect("the runtime starts").block_on(async {
        let client = members.client().await;
        for key in ["early", "late"] {
            for name in (0..PARTITIONS).map(|k| format!("p{k}")) {
                let mark = if key == "early" { &name } else { "in the WAL" };
                let value = format!("<{mark}>{}", " ".repeat(20_000));
                client.partition(&name).put(key, value).await.expect("the cluster works");
            }
            wait_recovered(&client, 2, &["member-1", "member-2", "member-3"]).await;
            if key == "early" {
                members.run(&["compact"]).ok();
            }
        }
    });
    (0..3).for_each(|k| members.kill(k));
    members
}

/// Recovers from some members. Also returns the number of partitions that have both their keys.
fn recover(members: &Members, from: &[usize]) -> (Recovered, usize) {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    Runtime::new().expect("the runtime starts").block_on(async {
        let dirs = from.iter().map(|k| members.data(*k));
        let member = NewMember::at(dir.path());
        let name = member.name.clone();
        let found = backup::recover(dirs, member, Control::default()).await.expect("it recovers");
        assert!(!found.damage.concat().contains("empty directory"), "{found:?}");
        let (data, cluster) = (Data::Dir(dir.path().into()), found.cluster.clone());
        let options = Options { name, cluster, data, shards: 2, ..Options::default() };
        let node = Node::open(options).await.expect("the new member starts");
        let mut count = 0;
        for partition in (0..PARTITIONS).map(|k| node.partition(&format!("p{k}"))) {
            let has = async |key: &'static str| partition.get(key).await.expect(key).is_some();
            count += usize::from(has("early").await && has("late").await);
        }
        (found, count)
    })
}

/// Flips a bit at the first occurrence of `needle` in each file of a directory.
fn flip(dir: &Path, needle: &[u8]) {
    for path in files(dir) {
        let mut bytes = fs::read(&path).expect("the file is readable");
        if let Some(at) = bytes.windows(needle.len()).position(|window| window == needle) {
            bytes[at] ^= 1;
            fs::write(path, bytes).expect("the file is writable");
        }
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("the directory exists");
    let mut paths = Vec::from_iter(entries.map(|entry| entry.expect("it is readable").path()));
    paths.sort();
    paths
}

const PARTITIONS: usize = 8;
