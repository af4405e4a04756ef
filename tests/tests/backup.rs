//! Backups, and recoveries from surviving disks, on real processes, under the load of two clients:
//! `bank` (transactions between bank accounts) and `stage` (a pipeline of topics).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use ring_core::ring::shard_of;
use ring_core::rng::Rng;
use serde_json::{Value, json};
use tests::disks::Disk;
use tests::members::Members;
use tests::program::{Exit, Program, ring, run_ring};
use tests::skip::skip;

fn text(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

fn run(members: &Members, words: &str) -> Exit {
    members.run(&words.split(' ').collect::<Vec<_>>())
}

fn parsed(exit: &Exit) -> Value {
    serde_json::from_str(exit.ok()).expect("one line of JSON")
}

/// Starts `bank` and `stage`. Waits until `bank` has verified the bank's total, and the first
/// record has passed through the pipeline.
fn load(members: &Members) -> [Program; 2] {
    let both =
        [(env!("CARGO_BIN_EXE_bank"), "audit 1:"), (env!("CARGO_BIN_EXE_stage"), "is through")];
    both.map(|(program, sign)| {
        let mut command = Command::new(program);
        command.arg(members.addresses());
        let program = Program::spawn(command);
        let _: String = program.wait_line(sign);
        program
    })
}

/// Acknowledged results that a restore must keep: a key, a fencing token and topic records.
struct Acknowledged {
    key: Value,
    token: u64,
    /// The output of the stage.
    logs: String,
}

impl Acknowledged {
    fn of(members: &Members, [_, stage]: &[Program; 2]) -> Self {
        run(members, "kv put k v").ok();
        let key = parsed(&run(members, "kv get k --json"));
        Self { key, token: acquire(members, " --permits 1"), logs: stage.output() }
    }

    fn is_in(&self, new: &Members) {
        assert_eq!(parsed(&run(new, "kv get k --json")), self.key);
        assert!(acquire(new, "") > self.token);
        let fed = run(new, "topic range one");
        let kept = BTreeSet::from_iter(fed.ok().lines());
        for (_, log) in self.logs.lines().filter_map(|line| line.split_once("committed ")) {
            assert!(kept.contains(&*log.replace(' ', "\t")), "{log} is lost");
        }
        drop(load(new));
        let bodies = |exit: &Exit| -> Vec<String> {
            exit.ok().lines().filter_map(|line| Some(line.split_once('\t')?.1.into())).collect()
        };
        let through = run(new, &format!("topic range three --limit {}", kept.len()));
        assert!(bodies(&through) == bodies(&fed), "each of {} records passes once", kept.len());
    }
}

fn acquire(members: &Members, more: &str) -> u64 {
    let held = parsed(&run(members, &format!("sem acquire job --lease 60m --json{more}")));
    held["token"].as_u64().expect("a token")
}

fn destroy(members: &mut Members, k: usize) {
    members.kill(k);
    fs::remove_dir_all(members.data(k)).expect("the temporary directory can be written");
}

/// Writes to each of the 8 shards, so that the running majority has all entries committed earlier.
fn write_to_each_shard(members: &Members) {
    for shard in 1..=8 {
        let mut names = (0..1000).map(|number| format!("mark-{number}"));
        let name = names
            .find(|name| shard_of(name.as_bytes(), 8).0 == shard)
            .expect("some name maps to the shard");
        run(members, &format!("kv --partition {name} put k v")).ok();
    }
}

/// Takes a backup, with retries. A backup fails if a transaction stays open for 2 s, which can
/// happen on a busy machine.
fn back_up(members: &Members, file: &Path) -> Value {
    let mut tries = (0..3).map(|_| members.run(&["backup", text(file), "--json"]));
    let exit = tries.find(|exit| !exit.stderr.contains("a transaction is still open"));
    parsed(&exit.expect("open transactions end"))
}

#[test]
fn three_members_under_load_are_backed_up_and_destroyed_and_five_are_restored() {
    let mut old = Members::new(3, 8);
    old.start_all();
    let (load, file) = (load(&old), old.dir().join("file"));
    let acknowledged = Acknowledged::of(&old, &load);
    let taken = back_up(&old, &file);
    (0..3).for_each(|k| destroy(&mut old, k));
    drop(load);
    assert_eq!(parsed(&run_ring(&["fsck", text(&file), "--json"])), taken);
    let listed = parsed(&run_ring(&["backup", "list", text(&file), "--json"]));
    let job = json!({ "kind": "semaphore", "name": "job", "permits": 1 });
    assert!(listed["items"].as_array().is_some_and(|items| items.contains(&job)), "{listed}");

    let mut new = Members::joining(5, 64);
    run_ring(&["restore", text(&file), "--name", &new.name(0), "--data", text(&new.data(0))]).ok();
    new.start_all();
    run(&new, "replicas 3").ok();
    destroy(&mut new, 0);
    acknowledged.is_in(&new);
}

#[test]
fn sixteen_shards_under_load_are_restored_as_64_and_as_4() {
    let mut old = Members::new(3, 16);
    old.start_all();
    let (load, file) = (load(&old), old.dir().join("file"));
    let acknowledged = Acknowledged::of(&old, &load);
    let taken = back_up(&old, &file);
    (0..3).for_each(|k| destroy(&mut old, k));
    drop(load);

    for shards in [64, 4] {
        let mut new = Members::joining(3, shards);
        let (name, data, number) = (new.name(0), new.data(0), shards.to_string());
        let words = ["restore", text(&file), "--name", &name, "--data", text(&data), "--json"];
        let restored = parsed(&run_ring(&[&words[..], &["--shards", &number]].concat()));
        assert_eq!((&restored["shards"], &restored["backup"]), (&json!(shards), &taken));
        new.start_all();
        run(&new, "replicas 3").ok();
        acknowledged.is_in(&new);
    }
}

/// After the first member is destroyed, every write needs the third member, which therefore has all
/// acknowledged data. The second member is then destroyed under load.
#[test]
fn two_of_three_members_are_destroyed_and_the_third_is_recovered() {
    let mut old = Members::new(3, 8);
    old.start_all();
    let load = load(&old);
    destroy(&mut old, 0);
    write_to_each_shard(&old);
    let acknowledged = Acknowledged::of(&old, &load);
    destroy(&mut old, 1);
    let (mut new, left) = (Members::joining(1, 64), old.data(2));
    let (name, data) = (new.name(0), new.data(0));
    let recover = || run_ring(&["recover", text(&left), "--name", &name, "--data", text(&data)]);
    recover().refused(6, &["in use"]);
    old.kill(2);
    drop(load);

    assert!(recover().ok().contains("8 shards: 0 whole, 8 may lack their last writes, 0 empty"));
    recover().refused(5, &["already holds other data"]);
    run_ring(&["fsck", text(&data)]).ok();
    new.start_all();
    acknowledged.is_in(&new);
}

#[test]
fn a_backup_goes_through_a_pipe_and_a_full_disk_costs_nothing() {
    let mut old = Members::new(1, 2);
    old.start_all();
    let at = |name| old.dir().join(name);
    let mut backup = old.calling(&[0], &["backup", "-"]);
    let mut backup =
        backup.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the command runs");
    let mut restore = ring();
    restore.args(["restore", "-", "--cluster", "other", "--data", text(&at("piped"))]);
    let pipe = backup.stdout.take().expect("stdout is piped").into();
    assert!(Program::spawn_with_input(restore, pipe).wait_exit().ok().contains("--cluster other"));
    assert!(backup.wait().expect("the command runs").success());
    if cfg!(target_os = "linux") {
        run(&old, "backup /dev/full").refused(7, &["No space"]);
    }

    let _disk = match Disk::mount(&at("small"), 8 << 20) {
        Ok(disk) => disk,
        Err(why) => {
            return skip("a_backup_goes_through_a_pipe_and_a_full_disk_costs_nothing", &why);
        }
    };
    let first = parsed(&old.run(&["backup", text(&at("small/file")), "--json"]));
    // A value that compresses would fit into the restored tables.
    let mut rng = Rng::new(1);
    let noise = Vec::from_iter((0..1 << 20).map(|_| rng.next().to_le_bytes()));
    fs::write(at("value"), noise.as_flattened()).expect("the temporary directory can be written");
    let value = File::open(at("value")).expect("just written").into();
    Program::spawn_with_input(old.calling(&[0], &["kv", "put", "k", "-"]), value).wait_exit().ok();
    old.run(&["backup", text(&at("small/file"))]).refused(7, &["free some space"]);
    assert_eq!(parsed(&run_ring(&["fsck", text(&at("small/file")), "--json"])), first);

    old.run(&["backup", text(&at("large"))]).ok();
    let restore = |file| run_ring(&["restore", text(&at(file)), "--data", text(&at("small/new"))]);
    restore("large").refused(6, &["free some space"]);
    run_ring(&["serve", "--data", text(&at("small/new"))]).refused(6, &["has not finished"]);
    restore("small/file").ok();
}

#[test]
fn a_backup_to_a_redirected_stdout_is_synced() {
    let Some(faults) = tests::native::faults() else {
        return skip("a_backup_to_a_redirected_stdout_is_synced", "needs Linux and a C compiler");
    };
    let mut members = Members::new(1, 4);
    members.start_all();
    let dir = members.dir().canonicalize().expect("the path exists").join("backups");
    fs::create_dir(&dir).expect("the temporary directory can be written");
    let log = members.dir().join("calls");
    let mut backup = members.calling(&[0], &["backup", "-"]);
    backup.env("LD_PRELOAD", faults).env("RING_FAULT_DIR", &dir).env("RING_FAULT_LOG", &log);
    backup.stdout(File::create(dir.join("file")).expect("the directory is writable"));
    assert!(backup.output().expect("the command runs").status.success());
    let calls = fs::read_to_string(&log).expect("the call log exists");
    assert!(calls.lines().last().is_some_and(|call| call.contains("sync")), "{calls}");
}

#[test]
fn a_file_that_is_no_backup_is_refused() {
    let members = Members::new(1, 1);
    let (file, data) = (members.dir().join("notes"), members.data(0));
    fs::write(&file, "no backup\n".repeat(100)).expect("the directory is writable");
    for words in
        [&["fsck"][..], &["backup", "list"], &["restore", "--name", "a", "--data", text(&data)]]
    {
        run_ring(&[words, &[text(&file)]].concat()).refused(5, &["not a backup"]);
    }
}
