//! Data directories on new volumes, with foreign files, with damage in the store, or owned by
//! another user. A failed start reports the problem and the remedy, and `ring fsck` reports the
//! same.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use libring::Node;
use libring::diagnostics::inspect_directory;
use serde_json::Value;
use tempfile::TempDir;
use tests::disks::copy_directory;
use tests::ports::Ports;
use tests::program::{Exit, Program, install, ring, run_ring};
use tests::skip::skip;
use tests::wait::until;
use tests::{native, one};
use tokio::runtime::Runtime;

/// A cluster of one.
struct One {
    dir: TempDir,
    ports: Ports,
}

impl One {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        Self { dir, ports: Ports::reserve(1) }
    }

    /// A cluster whose store has several table files, with outdated values in the older ones.
    fn with_tables() -> Self {
        let one = Self::new();
        for round in 1..=3 {
            let member = one.start();
            for key in 0..8 {
                one.kv(&["put", &format!("key {key}"), &format!("round {round}")]).ok();
            }
            one.stop(&member);
        }
        one
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn serve(&self) -> Command {
        let mut command = ring();
        command.args(["serve", "--name", "a", "--shards", "4", "--data"]).arg(self.data());
        command.args(["--listen", &self.ports.address(0)]);
        command
    }

    fn start(&self) -> Program {
        let member = Program::spawn(self.serve());
        drop(member.wait_line(" is up: "));
        member
    }

    /// Stops the member cleanly.
    fn stop(&self, member: &Program) {
        member.terminate();
        member.wait_exit().ok();
    }

    fn kv(&self, words: &[&str]) -> Exit {
        let mut command = ring();
        command.args(["--connect", &self.ports.address(0), "kv"]).args(words);
        Program::spawn(command).wait_exit()
    }

    fn fsck(&self, words: &[&str]) -> Exit {
        let mut command = ring();
        command.args(words).arg("fsck").arg(self.data());
        Program::spawn(command).wait_exit()
    }

    /// Asserts that `ring fsck` and `ring serve` both fail with a line that names `file` and
    /// contains each of `needles`.
    fn refuses(&self, file: &Path, needles: &[&str]) -> Exit {
        let name = file.file_name().and_then(|name| name.to_str()).expect("the name is UTF-8");
        let needles = [&[name], needles].concat();
        self.fsck(&[]).refused(1, &needles);
        let exit = Program::spawn(self.serve()).wait_exit();
        exit.refused(6, &needles);
        exit
    }

    /// Asserts that `ring fsck` passes, the member starts, and all keys have their latest values.
    fn goes_on(&self) {
        let checked = self.fsck(&[]);
        assert!(checked.ok().contains("the store is sound"), "{checked:?}");
        let member = self.start();
        for key in 0..8 {
            assert_eq!(self.kv(&["get", &format!("key {key}")]).ok(), "round 3\n");
        }
        self.stop(&member);
    }
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("the path exists").map(|entry| entry.expect("readable"));
    entries.map(|entry| entry.path()).filter(|path| path.is_file()).collect()
}

#[test]
fn a_new_or_older_directory_ignores_itself_and_the_users_own_rules_are_kept() {
    let one = One::new();
    let path = one.data().join(".gitignore");
    for _ in 0..2 {
        one.stop(&one.start());
        assert!(fs::read_to_string(&path).unwrap().ends_with("\n*\n"));
        fs::remove_file(&path).unwrap();
    }
    for own in ["", "log\n"] {
        fs::write(&path, own).unwrap();
        one.stop(&one.start());
        assert_eq!(fs::read_to_string(&path).unwrap(), own);
    }
}

#[test]
fn placeholders_prevent_no_start_restore_or_recovery_and_are_kept() {
    const NAMES: [&str; 4] = [".gitignore", ".gitkeep", ".keep", ".keep_dev-db_ring-0"];
    let [started, restored, recovered] = [(); 3].map(|()| {
        let one = One::new();
        fs::create_dir(one.data()).unwrap();
        NAMES.iter().for_each(|name| fs::write(one.data().join(name), "own").unwrap());
        one
    });
    let (member, backup) = (started.start(), started.dir.path().join("saved"));
    started.kv(&["put", "k", "v"]).ok();
    run_ring(&["--connect", &started.ports.address(0), "backup", backup.to_str().unwrap()]).ok();
    started.stop(&member);
    let bare = One::new();
    for (verb, from, to) in [
        ("restore", &backup, &restored),
        ("recover", &started.data(), &recovered),
        ("restore", &backup, &bare),
    ] {
        let mut command = ring();
        command.arg(verb).arg(from).args(["--name", "a", "--data"]).arg(to.data());
        Program::spawn(command).wait_exit().ok();
    }
    assert!(bare.data().join(".gitignore").exists());
    for one in [started, restored, recovered] {
        one.fsck(&[]).ok();
        assert!(NAMES.iter().all(|name| fs::read(one.data().join(name)).unwrap() == b"own"));
    }
}

/// That release refuses a directory that has no marker, and a file that it does not know.
#[test]
fn a_crash_in_the_first_start_leaves_no_file_that_the_previous_release_refuses() {
    let Some(faults) = native::faults() else {
        return skip("a_crash_in_the_first_start", "needs Linux and a C compiler");
    };
    for call in 1.. {
        let one = One::new();
        let mut command = one.serve();
        command.env("LD_PRELOAD", &faults).env("RING_FAULT", format!("kill@{call}"));
        command.env("RING_FAULT_DIR", one.dir.path().canonicalize().unwrap());
        assert!(!Program::spawn(command).prints_before_exit(" is up: "), "no .gitignore");
        let has = |name: &str| one.data().join(name).exists();
        if has(".gitignore") {
            assert!(fs::read_to_string(one.data().join(".gitignore")).unwrap().contains('*'));
            assert!(has("LIBRING"));
            break;
        } else if has("") && !has("LIBRING") {
            let left = files(&one.data());
            assert!(left.iter().all(|it| it.ends_with("LOCK") || it.ends_with("LIBRING.new")));
        }
    }
}

#[test]
fn a_bad_sector_in_a_hint_prevents_no_start_and_any_other_is_named() {
    let Some(library) = native::bad_sector() else {
        return skip("a_bad_sector_in_a_hint", "needs Linux and a C compiler");
    };
    let one = One::with_tables();
    let spoiled = |mut command: Command, name: &str| {
        // The link keeps a later file from getting the inode.
        let link = one.dir.path().join(name);
        drop(fs::hard_link(one.data().join(name), &link));
        command.env("LD_PRELOAD", &library).env("RING_BAD_OFFSET", "0").env("RING_LOG", "warn");
        command.env("RING_BAD_INODE", link.metadata().unwrap().ino().to_string());
        Program::spawn(command)
    };
    fs::write(one.data().join("HEALTH"), "due 7\n").unwrap();
    fs::write(one.data().join("REPLACED"), "7\n").unwrap();
    for (name, warns) in
        [("CLOSED", true), ("NEWEST", true), ("END", false), ("HEALTH", false), ("REPLACED", false)]
    {
        let warning = format!("{name} cannot be read (Input/output error");
        let mut fsck = ring();
        fsck.arg("fsck").arg(one.data());
        let checked = spoiled(fsck, name).wait_exit();
        assert_eq!(
            [checked.ok(), &checked.stderr].concat().contains(&warning),
            warns,
            "{checked:?}"
        );

        let member = spoiled(one.serve(), name);
        drop(member.wait_line(" is up: "));
        assert_eq!(one.kv(&["get", "key 0"]).ok(), "round 3\n");
        one.stop(&member);
        assert_eq!(member.output().contains(&warning), warns, "{}", member.output());
    }

    fs::write(one.data().join("FORGOTTEN"), "1 1 813 815\n").unwrap();
    for name in ["FORGOTTEN", "LIBRING"] {
        let exit = spoiled(one.serve(), name).wait_exit();
        assert!(
            exit.code == Some(6) && exit.stderr.contains(&format!("{name}: Input/output")),
            "{exit:?}"
        );
    }
}

/// `mke2fs` makes `lost+found` in the root of each volume. A container's data directory often is
/// such a root.
#[test]
fn a_new_volume_is_an_empty_directory() {
    let one = One::new();
    fs::create_dir_all(one.data().join("lost+found")).expect("the directory is writable");
    for value in ["first", "second"] {
        let member = one.start();
        one.kv(&["put", "k", value]).ok();
        one.stop(&member);
    }
    let checked = one.fsck(&[]);
    assert!(checked.ok().contains("the WAL is sound"), "{checked:?}");
}

#[test]
fn a_missing_temporary_directory_is_named_with_its_variable() {
    let one = One::new();
    one.stop(&one.start());
    let run = |words: &[&str]| {
        let mut command = ring();
        command.args(words).arg(one.data()).current_dir(one.dir.path());
        command.env("TMPDIR", one.dir.path().join("missing"));
        Program::spawn(command).wait_exit()
    };
    run(&["fsck"]).refused(7, &["missing", "set TMPDIR"]);
    run(&["recover", "--data", "new"]).refused(6, &["missing", "set TMPDIR"]);
}

/// Some file systems cannot sync directories, such as VirtualBox's shared folders.
#[test]
fn a_file_system_that_cannot_keep_the_promise_is_named() {
    const NAME: &str = "a_file_system_that_cannot_keep_the_promise_is_named";
    let Some(faults) = native::faults() else {
        return skip(NAME, "needs Linux and a C compiler");
    };
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let place = dir.path().canonicalize().expect("the path exists");
    let mut command = Command::new(env!("CARGO_BIN_EXE_one"));
    command.arg(place.join("data")).args(["0", "1"]);
    command.env("LD_PRELOAD", faults).env("RING_FAULT_DIR", &place).env("RING_FAULT", "nonames");
    let exit = Program::spawn(command).wait_exit();
    let message = "cannot make the names of new files durable";
    assert!(exit.code == Some(6) && exit.stderr.contains(message), "{exit:?}");
}

/// A flipped bit in the store's list of table files must not bring back older values.
#[test]
fn store_corruption_is_reported_and_no_old_value_is_served() {
    let one = One::with_tables();
    let store = one.data().join("store");
    let current = store.join("current");
    let names = fs::read(&current).expect("the path exists");
    let number = u64::from_le_bytes(*names.first_chunk().expect("the file begins with a number"));
    let table = files(&store.join("tables")).pop().expect("the store has a table");
    for file in [current, store.join(format!("v{number}")), table] {
        let whole = fs::read(&file).expect("the path exists");
        let mut rotten = whole.clone();
        // In a table, this byte is in the first data block, however well that compresses.
        rotten[(whole.len() / 3).min(100)] ^= 4;
        fs::write(&file, &rotten).expect("the directory is writable");
        one.refuses(&file, &["is damaged", "keep the directory and run `ring recover DIR"]);

        let report = one.fsck(&["--json"]);
        assert_eq!(report.code, Some(1), "{report:?}");
        let report: Value = serde_json::from_str(&report.stdout).expect("the output is JSON");
        let problem = report["problems"][0].as_object().expect("a problem is reported");
        let name = file.file_name().and_then(|name| name.to_str()).expect("the name is UTF-8");
        let remedy = problem["remedy"].as_str().expect("a remedy is reported");
        assert!(problem["file"].is_string() && !remedy.contains("empty directory"), "{report}");
        assert!(report["damage"].as_str().is_some_and(|damage| damage.contains(name)), "{report}");
        fs::write(&file, whole).expect("the directory is writable");
    }
    one.goes_on();
}

/// Without the mark of its end, a sole member starts on a WAL whose end is damaged, but reports the
/// damage.
#[test]
fn a_damaged_end_of_the_wal_is_mentioned_by_a_check_and_a_start() {
    const BYTES: &str = "non-zero bytes follow the end of the WAL";
    const MARK: &str = "does not end where the last clean shutdown recorded";
    for (is_killed, filler, sign) in [(true, 0xEE, BYTES), (false, 0, MARK)] {
        let one = One::new();
        let member = one.start();
        one.kv(&["put", "k", "v"]).ok();
        if is_killed {
            member.kill();
            drop(member.wait_exit());
        } else {
            one.stop(&member);
            assert!(!one.fsck(&[]).ok().contains("warning"));
        }
        let segment =
            files(&one.data().join("log")).into_iter().max().expect("the WAL has a segment");
        let mut bytes = fs::read(&segment).expect("the path exists");
        let end = bytes.iter().rposition(|&byte| byte != 0).expect("the segment has a batch");
        bytes[end - 8..=end].fill(filler);
        fs::write(&segment, bytes).expect("the directory is writable");
        fs::remove_file(one.data().join("END")).expect("the member has created the file");

        let checked = one.fsck(&[]);
        assert!(checked.ok().contains(sign), "{checked:?}");
        let report: Value =
            serde_json::from_str(one.fsck(&["--json"]).ok()).expect("the output is JSON");
        assert!(
            report["warnings"].to_string().contains(sign) && report["damage"].is_null(),
            "{report}"
        );
        let mut serve = one.serve();
        serve.env("RING_LOG", "warn");
        let member = Program::spawn(serve);
        drop((member.wait_line(sign), member.wait_line(" is up: ")));
        until("the doubt has ended", || !one.data().join("DOUBT").exists());
        one.stop(&member);
        assert!(!one.fsck(&[]).ok().contains("warning"), "the WAL has a new end");
    }
}

/// If the target directory cannot be synced, a backup fails before it replaces the earlier backup.
#[test]
fn a_backup_into_a_directory_that_cannot_be_read_changes_nothing() {
    let one = One::new();
    let mut for_all_users = one.serve();
    for_all_users.arg("--insecure");
    let (member, drop_box) = (Program::spawn(for_all_users), one.dir.path().join("drop"));
    drop(member.wait_line(" is up: "));
    fs::create_dir(&drop_box).expect("the directory is writable");
    let (file, binary) = (drop_box.join("file"), one.dir.path().join("ring"));
    // Root can read any directory, so as root the test runs the command as another user. That user
    // needs an accessible copy of the binary.
    install(ring().get_program(), &binary);
    let is_root = chown(one.dir.path(), Some(65534), None).is_ok();
    let backup = |mode| {
        fs::set_permissions(&drop_box, fs::Permissions::from_mode(mode))
            .expect("the test owns the path");
        let mut command = Command::new(&binary);
        command.args(["--connect", &one.ports.address(0), "backup"]).arg(&file);
        command.env("RING_LOG", "off").current_dir(one.dir.path());
        if is_root {
            command.uid(65534);
        }
        Program::spawn(command).wait_exit()
    };
    backup(0o777).ok();
    let earlier = fs::read(&file).expect("the data was written");
    one.kv(&["put", "k", "v"]).ok();
    let exit = backup(0o333);
    fs::set_permissions(&drop_box, fs::Permissions::from_mode(0o700))
        .expect("the test owns the path");
    exit.refused(7, &[&format!("cannot sync the directory {}:", drop_box.display()), "may read"]);
    assert!(fs::read(&file).is_ok_and(|now| now == earlier) && files(&drop_box) == [file]);
    one.stop(&member);
}

#[test]
fn a_foreign_file_among_the_tables_must_be_removed() {
    let one = One::with_tables();
    let guest = one.data().join("store/tables/.nfs0001");
    fs::write(&guest, "").expect("the directory is writable");
    let exit = one.refuses(&guest, &["does not belong there", "remove it"]);
    assert!(!exit.stderr.contains("replace"), "the error must not advise a replacement: {exit:?}");
    fs::remove_file(&guest).expect("the directory is writable");
    one.goes_on();
}

#[test]
fn a_lost_store_is_called_lost() {
    let one = One::with_tables();
    let (store, aside) = (one.data().join("store"), one.dir.path().join("aside"));
    fs::rename(&store, &aside).expect("the directory is writable");
    let exit = one.refuses(&one.data(), &["its store", "is gone", "bring the missing part back"]);
    assert!(!exit.stderr.contains("damaged"), "{exit:?}");
    fs::rename(&aside, &store).expect("the directory is writable");
    one.goes_on();
}

/// An old store is combined with a newer WAL. Each is valid alone, but neither has the entries that
/// the WAL has compacted away.
#[test]
fn a_check_notices_a_store_older_than_its_wal() {
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let (data, older) = (dir.path().join("data"), dir.path().join("older"));
    let runtime = Runtime::new().expect("worker threads can be started");
    let write = |from: u64| {
        runtime.block_on(async {
            let node = Node::open(one::options(&data)).await.unwrap_or_else(|e| panic!("{e}"));
            for k in from..from + 100 {
                let put = one::partition(&node, k).put(one::key(k), one::value(k)).await;
                put.unwrap_or_else(|e| panic!("write {k}: {e}"));
            }
            node.close().await.unwrap_or_else(|e| panic!("{e}"));
        });
    };
    write(0);
    copy_directory(&data.join("store"), &older);
    write(100);
    let report = inspect_directory(&data);
    assert!(report.problems.is_empty() && report.unchecked.is_none(), "{report:?}");

    fs::remove_dir_all(data.join("store")).expect("the directory is writable");
    fs::rename(&older, data.join("store")).expect("the directory is writable");
    let problems = inspect_directory(&data).problems;
    let [found] = &problems[..] else { panic!("one problem: {problems:?}") };
    assert!(found.problem.contains("the store is older than the WAL"), "{found:?}");
    let opened = runtime.block_on(Node::open(one::options(&data)));
    let why = opened.expect_err("acknowledged writes are gone").to_string();
    assert!(why.contains("the store is older than the WAL"), "{why}");
}

/// Files of another user are not damaged. The error names their owner, and does not advise to
/// replace the member.
#[test]
fn files_of_another_user_are_not_called_damaged() {
    const NAME: &str = "files_of_another_user_are_not_called_damaged";
    const NOBODY: u32 = 65534;
    let one = One::with_tables();
    if chown(one.dir.path(), Some(NOBODY), Some(NOBODY)).is_err() {
        return skip(NAME, "only root can give files to another user");
    }
    // The other user must be able to reach the binary.
    let binary = one.dir.path().join("ring");
    install(ring().get_program(), &binary);
    let give = |path: &Path, user| {
        let given =
            Command::new("chown").arg("-R").arg(format!("{user}:{user}")).arg(path).status();
        assert!(given.is_ok_and(|status| status.success()), "{}", path.display());
    };
    let start = || {
        let serve = one.serve();
        let mut command = Command::new(&binary);
        command.args(serve.get_args()).env("RING_LOG", "off").current_dir(one.dir.path());
        command.uid(NOBODY).gid(NOBODY);
        Program::spawn(command)
    };
    for part in ["store", "store/tables", "log"] {
        give(&one.data(), NOBODY);
        let part = one.data().join(part);
        chown(&part, Some(0), Some(0)).expect("permitted for root");
        let exit = start().wait_exit();
        let whose = format!("{} belongs to user 0", part.display());
        exit.refused(6, &["Permission denied", &whose, &format!("runs as user {NOBODY}")]);
        assert!(!exit.stderr.contains("damage") && !exit.stderr.contains("replace"), "{exit:?}");
    }
    let table = files(&one.data().join("store/tables")).pop().expect("the store has a table");
    give(&one.data(), NOBODY);
    chown(&table, Some(0), Some(0)).expect("permitted for root");
    fs::set_permissions(&table, fs::Permissions::from_mode(0o600)).expect("permitted for root");
    let exit = start().wait_exit();
    exit.refused(6, &["Permission denied", &format!("{} belongs to user 0", table.display())]);

    give(&one.data(), NOBODY);
    let member = start();
    drop(member.wait_line(" is up: "));
    one.stop(&member);
}
