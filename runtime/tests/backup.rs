//! Backups, restores and recoveries through the Rust API.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};

use libring::backup::{
    self, BackupError, Control, FileError, Missing, NewMember, PartitionRestore, Size, Summary,
    TakeError, Target,
};
use libring::diagnostics::MemberStatus;
use libring::errors::{Refusal, TopicError};
use libring::{
    Bytes, Data, Error, Event, JobOptions, Limits, Node, Offset, OpenError, Options, ProcOptions,
    ProcSettings, Range, Ttl,
};
use tokio::sync::oneshot;

use crate::common::log_capture::LogCapture;
use crate::common::{alone, behind_proxies, client, free_addresses, members, open_all, quick};

const HOUR: Duration = Duration::from_secs(3600);
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Options for an in-memory node, with chunks so small that a backup reads one key at a time.
fn in_memory() -> Options {
    Options {
        data: Data::Memory,
        limits: Limits { chunk_bytes: 1024, ..Limits::default() },
        ..quick()
    }
}

async fn all_of(node: &Node, partition: &str) -> BTreeMap<Bytes, Bytes> {
    let (mut scan, mut all) = (node.partition(partition).scan(Range::all()), BTreeMap::new());
    while let Some(item) = scan.next().await.unwrap() {
        all.insert(item.key, item.value);
    }
    all
}

async fn fill(node: &Node, keys: &[&'static str], byte: u8) {
    for &key in keys {
        node.partition("p").put(key, vec![byte; 1000]).await.unwrap();
    }
}

async fn restored(file: &Path, dir: &Path) -> Node {
    backup::restore(file, NewMember::at(dir), Control::default()).await.unwrap();
    Node::open(alone(dir)).await.unwrap()
}

/// Polls a member until its status satisfies a condition: no event reports a replica's progress.
async fn until(node: &Node, is_so: impl Fn(&MemberStatus) -> bool) {
    let began = Instant::now();
    loop {
        let status = node.status(node.whoami()).await.unwrap();
        if is_so(&status) {
            return;
        }
        assert!(began.elapsed() < WAIT_TIMEOUT, "{status:?}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Closes a member once each of its replicas has applied an entry, and the replica of partition "p"
/// has applied all writes.
async fn close_caught_up(node: Node) {
    let p = node.partition("p").info().await.unwrap();
    let needed = |group| if group == p.shard { p.applied.0 } else { 1 };
    until(&node, |status| status.groups.iter().all(|it| it.applied.0 >= needed(it.group))).await;
    node.close().await.unwrap();
}

fn files_of(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| match path.is_dir() {
        true => files_of(&path),
        false => BTreeMap::from([(path.clone(), fs::read(path).unwrap())]),
    };
    paths.flat_map(read).collect()
}

#[tokio::test]
async fn a_restore_keeps_data_ends_leases_and_keeps_numbers_rising() {
    let dir = tempfile::tempdir().unwrap();
    let (file, old) = (dir.path().join("file"), Node::open(in_memory()).await.unwrap());
    let (p, long) = (old.partition("p"), |end| [&[b'k'; 65_000][..], &[end]].concat());
    for (key, value) in
        [(long(1), vec![1]), (long(2), vec![2; 8 << 20]), (long(3), vec![]), (vec![], vec![])]
    {
        p.put(key, value).await.unwrap();
    }
    let revision = p.put_with_ttl("an hour", "x", HOUR).await.unwrap();
    let kept = all_of(&old, "p").await;
    p.put_while_up("with the node", "x").await.unwrap();
    let lease = old.semaphore("jobs", 1).acquire().await.unwrap();
    let ids = old.topic("t").commit_all(["a", "b"]).await.unwrap();
    let _subscription = old.topic("t").subscribe(Offset::All, 1).await.unwrap();
    let proc = old
        .topic("t")
        .proc_with("mail", ProcOptions { reclaim_timeout: None, ..Default::default() }.into());
    proc.claim(1, HOUR).await.unwrap().unwrap().ack().await.unwrap();
    let open = proc.claim(1, HOUR).await.unwrap().unwrap();
    let taken = old.backup(&file, Control::default()).await.unwrap();

    open.reclaim().await.unwrap();
    lease.release().await.unwrap();
    let mut claims =
        vec![open.token.clone(), proc.claim(1, HOUR).await.unwrap().unwrap().token.clone()];
    let mut last = (
        old.semaphore("jobs", 1).acquire().await.unwrap().token(),
        p.put("late", "x").await.unwrap(),
    );
    let (read, listing) = backup::list(&file, Control::default()).await.unwrap();
    assert_eq!((&read, read.contents.keys, listing.semaphores["jobs"]), (&taken, 6, 1));
    assert_eq!((listing.topics["t"], listing.procs.len()), (Size { count: 2, bytes: 2 }, 1));

    // The second and third clusters are restored from a backup of the first.
    for name in ["first", "second", "third"] {
        let new = restored(&file, &dir.path().join(name)).await;
        assert!(all_of(&new, "p").await == kept);
        if name == "first" {
            new.backup(&file, Control::default()).await.unwrap();
        }
        new.topic("later").commit("x").await.unwrap();
        let later = new.topic("later").proc_with("later", ProcSettings::new()).claim(1, HOUR).await;
        assert_eq!(new.partition("p").get("an hour").await.unwrap().unwrap().revision, revision);
        let lease = new.semaphore("jobs", None).try_acquire().await.unwrap().expect("it is free");
        let next = (lease.token(), new.partition("p").put("late", "x").await.unwrap());
        assert!(next.0 > last.0 && next.1 > last.1, "{next:?} after {last:?}");
        let proc = new.find_proc("mail").await.unwrap();
        let claim = proc.claim(9, Duration::ZERO).await.unwrap().expect("no claim is open");
        assert_eq!((claim.records()[0].id, new.proc_statuses().await.unwrap().len()), (ids[1], 2));
        for old in &claims {
            assert_eq!(new.ack(old).await, Err(Error::Topic(TopicError::Fenced)));
        }
        claim.ack().await.unwrap();
        claims.extend([claim.token.clone(), later.unwrap().unwrap().token.clone()]);
        last = next;
    }
}

#[tokio::test]
async fn a_member_of_the_old_cluster_is_refused_by_the_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let (file, data) = (dir.path().join("file"), dir.path().join("new"));
    let old = open_all(&members(1, None)).await.remove(0);
    old.backup(&file, Control::default()).await.unwrap();
    let member = NewMember { name: "n1".into(), ..NewMember::at(&data) };
    backup::restore(&file, member, Control::default()).await.unwrap();
    let listen = free_addresses(1).pop();
    let options = Options { name: "n1".into(), listen: listen.clone(), ..alone(&data) };
    let new = Node::open(options).await.unwrap();

    let mut events = old.events();
    old.join(listen).await.unwrap();
    let reason = loop {
        if let Event::PeerRefused { reason, .. } = events.next().await.unwrap() {
            break reason;
        }
    };
    assert!(matches!(reason, Refusal::Cluster { .. }), "{reason:?}");
    assert_eq!((new.members().len(), new.halt(), old.halt()), (1, None, None));
}

#[tokio::test]
async fn no_failure_costs_a_file_or_leaves_a_directory_that_starts() {
    let dir = tempfile::tempdir().unwrap();
    let (at, node) =
        (|name| dir.path().join(name), Node::open(alone(&dir.path().join("own"))).await.unwrap());
    fill(&node, &["a"], 1).await;
    node.backup(at("file"), Control::default()).await.unwrap();
    let whole = fs::read(at("file")).unwrap();
    let cancelled = Control::default();
    cancelled.cancel();
    assert!(matches!(node.backup(at("file"), cancelled).await, Err(BackupError::Cancelled)));
    assert!(fs::read(at("file")).unwrap() == whole && !at("file.part").exists());
    let other = fs::File::create(at("file.part")).unwrap();
    other.lock().unwrap();
    assert!(matches!(node.backup(at("file"), Control::default()).await, Err(BackupError::Busy(_))));
    fs::write(at("letter"), "Dear Ada").unwrap();
    assert!(matches!(
        node.backup(at("letter"), Control::default()).await,
        Err(BackupError::Exists(_))
    ));

    let restore =
        async |file, to| backup::restore(at(file), NewMember::at(at(to)), Control::default()).await;
    assert!(matches!(restore("letter", "new").await, Err(BackupError::File(FileError::NoBackup))));
    assert!(matches!(
        restore("file", "own").await,
        Err(BackupError::Open(OpenError::InUse { .. }))
    ));
    assert!(matches!(restore("file", ".").await, Err(BackupError::Exists(_))));
    assert!(!at("new").exists() && !at("LOCK").exists());
    fs::write(at("cut"), &whole[..whole.len() - 1]).unwrap();
    assert!(matches!(
        restore("cut", "new").await,
        Err(BackupError::File(FileError::CutOff { .. }))
    ));
    assert!(matches!(Node::open(alone(&at("new"))).await, Err(OpenError::Unfinished { .. })));
    restore("file", "new").await.unwrap();
    let before = files_of(&at("new"));
    assert!(matches!(restore("file", "new").await, Err(BackupError::Exists(_))));
    assert!(files_of(&at("new")) == before);
    assert_eq!(libring::diagnostics::inspect_directory(&at("new")).problems, []);
}

#[tokio::test]
async fn a_recovery_distrusts_a_wal_with_bytes_after_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let old = dir.path().join("old");
    close_caught_up(Node::open(alone(&old)).await.unwrap()).await;
    fs::remove_file(old.join("CLOSED")).unwrap();
    let segments = fs::read_dir(old.join("log")).unwrap().map(|entry| entry.unwrap().path());
    let mut last = fs::File::options().append(true).open(segments.max().unwrap()).unwrap();
    for (byte, missing) in [(0, Missing::Nothing), (0xEE, Missing::LastWrites)] {
        last.write_all(&[byte; 64]).unwrap();
        let member = NewMember::at(dir.path().join(byte.to_string()));
        let found = backup::recover([&old], member, Control::default()).await.unwrap();
        assert!(found.shards.iter().all(|shard| shard.missing == missing), "{found:?}");
    }
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

#[tokio::test]
async fn a_leftover_passes_neither_its_mode_nor_its_links_on_to_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let (at, node) = (|name| dir.path().join(name), Node::open(in_memory()).await.unwrap());
    node.backup(at("older"), Control::default()).await.unwrap();
    let older = fs::read(at("older")).unwrap();
    fs::set_permissions(at("older"), fs::Permissions::from_mode(0o666)).unwrap();
    fs::hard_link(at("older"), at("file.part")).unwrap();

    fill(&node, &["a"], 1).await;
    node.backup(at("file"), Control::default()).await.unwrap();
    assert!(fs::read(at("older")).unwrap() == older && !at("file.part").exists());
    assert_eq!(mode(&at("file")), 0o600);
    backup::check(at("file"), Control::default()).await.unwrap();
}

#[tokio::test]
async fn the_data_of_a_start_a_restore_and_a_recovery_is_private() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    fs::create_dir(at("given")).unwrap();
    let usual = mode(&at("given"));
    let node = Node::open(alone(&at("above/started"))).await.unwrap();
    node.backup(at("file"), Control::default()).await.unwrap();
    node.close().await.unwrap();
    for name in ["restored", "given"] {
        backup::restore(at("file"), NewMember::at(at(name)), Control::default()).await.unwrap();
    }
    let member = NewMember::at(at("recovered"));
    backup::recover([at("above/started")], member, Control::default()).await.unwrap();

    let modes = |name| ["", "log", "store"].map(|part| mode(&at(name).join(part)));
    for name in ["above/started", "restored", "recovered"] {
        assert_eq!(modes(name), [0o700; 3], "{name}");
    }
    assert_eq!((modes("given"), mode(&at("above"))), ([usual, 0o700, 0o700], usual));
}

#[tokio::test]
async fn no_restore_or_recovery_revives_what_has_ended_since() {
    let dir = tempfile::tempdir().unwrap();
    let (at, brief) = (|name: &str| dir.path().join(name), Duration::from_secs(3));
    let old = Node::open(alone(&at("old"))).await.unwrap();
    let add = async |node: &Node| {
        let options = JobOptions::new().dedupe("once").dedupe_window(brief);
        node.queue::<String>("q").add_with(String::new(), options).await.unwrap()
    };
    let first = add(&old).await;
    old.partition("p").put_with_ttl("hour", "x", HOUR).await.unwrap();
    old.partition("p").put_with_ttl("token", "x", brief).await.unwrap();
    let written = Instant::now();
    old.backup(at("file"), Control::default()).await.unwrap();
    close_caught_up(old).await;
    tokio::time::sleep_until((written + brief + Duration::from_millis(50)).into()).await;

    let check = async |node: &Node, partition: &str| {
        let (keys, passed) = (node.partition(partition), written.elapsed());
        assert_eq!(keys.get("token").await.unwrap(), None);
        let Some(Ttl::Left(left)) = keys.ttl("hour").await.unwrap() else { panic!("no TTL") };
        assert!((HOUR - WAIT_TIMEOUT..HOUR - passed + brief / 10).contains(&left), "{left:?}");
    };
    let (member, control) = (|name| NewMember::at(at(name)), Control::default);
    backup::restore(at("file"), member("restored"), control()).await.unwrap();
    backup::restore_with_shards(at("file"), member("resharded"), 3, control()).await.unwrap();
    backup::recover([at("old")], member("recovered"), control()).await.unwrap();
    for name in ["restored", "resharded", "recovered"] {
        let new = Node::open(alone(&at(name))).await.unwrap();
        check(&new, "p").await;
        assert_ne!(add(&new).await, first, "{name} has a deduplication key");

        let how = PartitionRestore { from: Some("p".into()), replace: false };
        new.partition("copy").restore(at("file"), how, control()).await.unwrap();
        check(&new, "copy").await;
    }
}

#[tokio::test]
async fn a_partition_comes_back_beside_itself_or_in_its_own_place() {
    let dir = tempfile::tempdir().unwrap();
    let (file, node) = (dir.path().join("file"), Node::open(in_memory()).await.unwrap());
    fill(&node, &["", "b", "d", "f"], 1).await;
    node.partition("p").put_with_ttl("g", "x", HOUR).await.unwrap();
    let before = all_of(&node, "p").await;
    node.partition("p").put_while_up("h", "x").await.unwrap();
    node.backup(&file, Control::default()).await.unwrap();
    node.partition("p").delete("b").await.unwrap();
    fill(&node, &["a", "c", "d", "z"], 2).await;
    let changed = all_of(&node, "p").await;

    let restore = async |from: &str, into, replace| {
        let how = PartitionRestore { from: Some(from.into()), replace };
        node.partition(into).restore(&file, how, Control::default()).await
    };
    assert!(matches!(restore("p", "p", false).await, Err(BackupError::NotEmpty(_))));
    assert!(matches!(restore("typo", "p", true).await, Err(BackupError::NoPartition(_))));
    let whole = fs::read(&file).unwrap();
    fs::write(&file, &whole[..whole.len() - 1]).unwrap();
    assert!(matches!(restore("p", "p", true).await, Err(BackupError::File(_))));
    assert!(all_of(&node, "p").await == changed);

    fs::write(&file, whole).unwrap();
    for (into, replace) in [("beside", false), ("p", true)] {
        assert_eq!(restore("p", into, replace).await.unwrap(), 5);
        assert!(all_of(&node, into).await == before, "{into}");
    }
}

/// A file whose first large write sends a signal, and then blocks until the test lets it continue.
struct Stalling(fs::File, Option<(oneshot::Sender<()>, mpsc::Receiver<()>)>);

impl Write for Stalling {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some((stalls, goes_on)) = self.1.take_if(|_| bytes.len() > 1000) {
            stalls.send(()).unwrap();
            goes_on.recv().unwrap();
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Replicas disappear while a backup is reading them. If the cluster has two members and one of
/// them hands its shards to a new member, the backup succeeds. If the only member stops, the backup
/// fails, but cannot know that the snapshot is lost.
#[tokio::test]
async fn a_backup_outlives_a_move_or_names_the_shard_whose_replicas_are_gone() {
    for count in [2, 1] {
        let (dir, mut options) = (tempfile::tempdir().unwrap(), members(count, None));
        options.iter_mut().for_each(|options| options.limits = in_memory().limits);
        let (file, nodes) = (dir.path().join("file"), open_all(&options).await);
        fill(&nodes[0], &["a", "b", "c", "d"], 1).await;
        let before = all_of(&nodes[0], "p").await;
        // The backup detects the loss of all replicas only by its deadline, so keep the deadline
        // short.
        let deadline = if count == 2 { WAIT_TIMEOUT } else { Duration::from_secs(4) };
        let caller = Options { deadline, ..client(&options) };
        let (join, caller) = (caller.join.clone(), Node::open(caller).await.unwrap());
        let ((stalls, stalled), (go_on, goes_on)) = (oneshot::channel(), mpsc::channel());
        let to = Box::new(Stalling(fs::File::create(&file).unwrap(), Some((stalls, goes_on))));
        let meanwhile = async {
            stalled.await.unwrap();
            fill(&nodes[0], &["d", "e"], 2).await;
            let new = Options { join, listen: free_addresses(1).pop(), ..in_memory() };
            let new = if count == 2 { Some(Node::open(new).await.unwrap()) } else { None };
            if let Some(new) = &new {
                // The leader of the registry lets a member leave only while that leader is
                // connected to every member.
                for node in nodes.iter().chain([new]) {
                    until(node, |status| status.connected.len() == 2).await;
                }
            }
            let gone = nodes[0].clone();
            if count == 2 { gone.leave().await } else { gone.close().await }.unwrap();
            go_on.send(()).unwrap();
            new
        };
        match tokio::join!(caller.backup(Target::Stream(to), Control::default()), meanwhile) {
            (Ok(_), _) if count == 2 => {
                assert!(
                    all_of(&restored(&file, &dir.path().join("new")).await, "p").await == before
                );
            }
            (Err(BackupError::Take(TakeError::Silent(_))), _) if count == 1 => {
                assert!(backup::check(&file, Control::default()).await.is_err());
            }
            (other, _) => panic!("{count} members: {other:?}"),
        }
    }
}

/// A member with one shard on disk, and a client that takes its backups.
struct Restartable {
    member: Node,
    options: Options,
    caller: Node,
    log: LogCapture,
}

impl Restartable {
    async fn new(options: Options) -> Self {
        let (options, log) =
            (Options { shards: 1, limits: in_memory().limits, ..options }, LogCapture::default());
        let member = Node::open(options.clone()).await.unwrap();
        fill(&member, &KEYS, 1).await;
        // Only its timeout reveals that a read fails, so keep it short.
        let (deadline, logger) = (Duration::from_secs(4), Some(log.dispatch()));
        let caller =
            Options { shards: 0, deadline, logger, ..client(std::slice::from_ref(&options)) };
        Self { member, options, caller: Node::open(caller).await.unwrap(), log }
    }

    async fn restart(&mut self) {
        self.member.clone().close().await.unwrap();
        self.member = Node::open(self.options.clone()).await.unwrap();
    }

    /// Backs up to `file`. In each of the first `restarts` attempts, once some keys are copied, the
    /// member restarts and all values change.
    async fn back_up(&mut self, file: &Path, restarts: u8) -> Result<Summary, BackupError> {
        let (stalls, mut stalled) = tokio::sync::mpsc::unbounded_channel();
        let (go_on, goes_on) = mpsc::channel::<()>();
        let state = Mutex::new((goes_on, true));
        let control = Control::on_progress(move |progress| {
            let (goes_on, is_armed) = &mut *state.lock().unwrap();
            *is_armed |= progress.bytes < 1000;
            if *is_armed && progress.bytes >= 1000 && stalls.send(()).is_ok() {
                *is_armed = false;
                goes_on.recv().unwrap();
            }
            // This makes the next report due, so that no read passes unreported.
            std::thread::sleep(Duration::from_millis(100));
        });
        let caller = self.caller.clone();
        let meanwhile = async move {
            for round in 0..restarts {
                stalled.recv().await.expect("the backup begins again");
                self.restart().await;
                fill(&self.member, &KEYS, 2 + round).await;
                if round + 1 == restarts {
                    stalled.close();
                }
                go_on.send(()).unwrap();
            }
        };
        tokio::join!(caller.backup(file, control), meanwhile).0
    }
}

const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

#[tokio::test]
async fn a_backup_to_a_file_begins_again_and_keeps_nothing_of_its_first_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Restartable::new(members(1, Some(dir.path())).remove(0)).await;
    let file = dir.path().join("file");

    let taken = cluster.back_up(&file, 1).await.unwrap();

    assert_eq!(cluster.log.lines("the backup begins again (attempt 2 of 3)").len(), 1);
    assert_eq!(backup::check(&file, Control::default()).await.unwrap(), taken);
    let new = restored(&file, &dir.path().join("new")).await;
    assert!(all_of(&new, "p").await == all_of(&cluster.member, "p").await);
}

#[tokio::test]
async fn a_backup_fails_at_its_third_loss_and_keeps_the_earlier_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Restartable::new(members(1, Some(dir.path())).remove(0)).await;
    let file = dir.path().join("file");
    let earlier = cluster.caller.backup(&file, Control::default()).await.unwrap();

    let outcome = cluster.back_up(&file, 3).await;

    assert!(matches!(outcome, Err(BackupError::Take(TakeError::Lost(_)))), "{outcome:?}");
    assert_eq!(cluster.log.lines("the backup begins again").len(), 2);
    assert_eq!(backup::check(&file, Control::default()).await.unwrap(), earlier);
    assert!(!dir.path().join("file.part").exists());
}

#[tokio::test]
async fn a_backup_to_a_stream_does_not_begin_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Restartable::new(members(1, Some(dir.path())).remove(0)).await;
    let (file, caller) = (dir.path().join("file"), cluster.caller.clone());
    let ((stalls, stalled), (go_on, goes_on)) = (oneshot::channel(), mpsc::channel());
    let to = Box::new(Stalling(fs::File::create(&file).unwrap(), Some((stalls, goes_on))));
    let meanwhile = async {
        stalled.await.unwrap();
        cluster.restart().await;
        go_on.send(()).unwrap();
    };

    let (outcome, ()) =
        tokio::join!(caller.backup(Target::Stream(to), Control::default()), meanwhile);

    assert!(matches!(outcome, Err(BackupError::Take(TakeError::Lost(_)))), "{outcome:?}");
    let checked = backup::check(&file, Control::default()).await;
    assert!(matches!(checked, Err(BackupError::File(FileError::CutOff { .. }))), "{checked:?}");
}

/// The target is a stream, so only the first snapshot can complete the backup.
#[tokio::test]
async fn a_read_that_times_out_is_repeated_on_the_same_snapshot() {
    let (dir, mut options) = (tempfile::tempdir().unwrap(), members(1, None));
    let proxy = behind_proxies(&mut options).await.remove(0);
    let Restartable { member, caller, log, .. } = Restartable::new(options.remove(0)).await;
    let (file, before) = (dir.path().join("file"), all_of(&member, "p").await);
    let ((stalls, stalled), (go_on, goes_on)) = (oneshot::channel(), mpsc::channel());
    let to = Box::new(Stalling(fs::File::create(&file).unwrap(), Some((stalls, goes_on))));
    let meanwhile = async {
        stalled.await.unwrap();
        fill(&member, &KEYS, 2).await;
        proxy.carry(false);
        go_on.send(()).unwrap();
        log.until("a read of the backup has timed out").await;
        proxy.carry(true);
    };

    tokio::join!(caller.backup(Target::Stream(to), Control::default()), meanwhile).0.unwrap();

    assert!(all_of(&restored(&file, &dir.path().join("new")).await, "p").await == before);
}

#[tokio::test]
async fn a_recovery_takes_the_newest_of_each_shard_and_reports_what_may_be_missing() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let recover = async |from: &[&str], to| {
        backup::recover(from.iter().copied().map(at), NewMember::at(at(to)), Control::default())
            .await
    };
    let mut nodes = open_all(&members(3, Some(&at("old")))).await;
    fill(&nodes[0], &["early"], 1).await;
    close_caught_up(nodes.remove(0)).await;
    fill(&nodes[0], &["late"], 1).await;
    assert!(matches!(
        recover(&["old/n2"], "x").await,
        Err(BackupError::Open(OpenError::InUse { .. }))
    ));
    close_caught_up(nodes.remove(1)).await;
    nodes.remove(0).close().await.unwrap();
    Node::open(alone(&at("other"))).await.unwrap().close().await.unwrap();
    let before = files_of(&at("old"));

    assert!(matches!(recover(&["old/n1", "other"], "x").await, Err(BackupError::TwoClusters(..))));
    assert!(matches!(recover(&["old/n1", "old/n1/"], "x").await, Err(BackupError::SameMember(..))));
    assert!(matches!(recover(&["old"], "x").await, Err(BackupError::NoMember(_))));
    assert!(matches!(recover(&[], "x").await, Err(BackupError::NoMember(_))));
    assert!(matches!(recover(&["old/n1"], "old/n1/x").await, Err(BackupError::Exists(_))));
    assert!(!at("x").exists());
    for (from, to, missing, keys) in [
        (&["old/n1"][..], "stale", Missing::LastWrites, &["early"][..]),
        (&["old/n1", "old/n3"], "whole", Missing::Nothing, &["early", "late"]),
    ] {
        let found = recover(from, to).await.unwrap();
        assert!(found.shards.iter().map(|shard| shard.missing).eq([missing; 4]), "{found:?}");
        let new = Node::open(alone(&at(to))).await.unwrap();
        assert_eq!(Vec::from_iter(all_of(&new, "p").await.into_keys()), keys);
    }
    assert!(files_of(&at("old")) == before);
    fs::write(at("old/n1/FORGOTTEN"), "1 4 8 9\n").unwrap();
    let found = recover(&["old/n1", "old/n3"], "forgotten").await.unwrap().shards;
    assert_eq!((found[0].missing, found[1].missing), (Missing::LastWrites, Missing::Nothing));
}

#[tokio::test]
async fn a_shard_that_no_directory_has_begins_empty() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = members(2, Some(dir.path()));
    options.iter_mut().for_each(|options| options.replication = 1);
    let (nodes, mut shards) = (open_all(&options).await, BTreeMap::new());
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        nodes[0].partition(name).put("k", "v").await.unwrap();
        shards.insert(name, ring_core::ring::shard_of(name.as_bytes(), 4));
    }
    close_caught_up(nodes[1].clone()).await;
    let (old, data) = ([dir.path().join("n2")], dir.path().join("new"));
    let found = backup::recover(old, NewMember::at(&data), Control::default()).await.unwrap();
    let new = Node::open(alone(&data)).await.unwrap();
    assert_eq!(found.shards.iter().filter(|shard| shard.missing == Missing::All).count(), 2);
    for (name, shard) in shards {
        let missing = found.shards.iter().find(|found| found.shard == shard).unwrap().missing;
        let existed = new.partition(name).delete("k").await.unwrap();
        assert_eq!(missing, if existed { Missing::Nothing } else { Missing::All });
    }
}
