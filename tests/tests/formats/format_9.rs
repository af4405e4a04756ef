//! The data of format 9: the directories of three members, because a repair needs peers.
//!
//! A bit was flipped in a compressed table of the last member. Its peers were killed while they
//! refilled it, and it was then stopped, which wrote the received chunks to a table. The writer
//! needs only three fixed ports, and repeats its work until the kills interrupt the snapshot.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{env, fs};

use libring::backup::Control;
use libring::{
    Error, JobFilter, JobOptions, JobState, Node, Options, Queue, QueueSettings, Range, Request,
};
use ring_core::shard::PAYLOAD_VERSION;
use ring_core::store::{KeyRange, Store, View};
use tests::WAIT_TIMEOUT;
use tests::members::Members;
use tests::program::{Program, ring, run_ring};
use tests::recovery::wait_recovered;

use super::{COPIES, DAY, backup_file, pack, restored, unpack, unpacked};

/// The sound members hold the data twice: in tables, and only in the WAL, which also has the
/// entries of a comparison. `9.ring` is a backup of the first copy and one large value.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn format_9_completes_its_repair_and_its_backup_is_restored() -> Result<(), Error> {
    if env::var_os("RING_WRITE_FORMAT").is_some() {
        while !write().await? {}
    }
    // Opening a store may change it, so the members get a copy of their own.
    let inspected = unpacked(9);
    for name in NAMES {
        let data = inspected.path().join(name).join("data");
        check_compression(&data);
        assert_eq!(is_being_refilled(&data), name == NAMES[DAMAGED], "{name}");
        check_newest(&data);
    }

    let mut members = Members::new(3, SHARDS);
    members.set_env("RING_LOG", "warn");
    unpack(9, members.dir());
    members.start_all();
    drop(members.program(DAMAGED).wait_line("has refilled"));
    let client = members.client().await;
    wait_recovered(&client, SHARDS, &NAMES).await;
    let status = members.run(&["status"]);
    assert!(status.stdout.contains("\noldest scrub: "), "`HEALTH` was not read: {status:?}");
    let expected = "sound: scrubbed 3 members, compared 2 shards and the registry\n";
    assert_eq!(members.run(&["verify"]).ok(), expected);
    check_large_values(&client, LARGE_VALUES).await;
    for name in COPIES {
        check_copy(&client, name).await?;
    }
    (0..NAMES.len()).for_each(|k| members.stop(k));
    run_ring(&["fsck", &members.data(DAMAGED).to_string_lossy()]).ok();
    assert_eq!(holes(&open_store(&members.data(DAMAGED))), []);

    for options in restored(9, inspected.path()).await {
        let node = Node::open(options).await.expect("the node opens");
        check_large_values(&node, 1).await;
        check_copy(&node, COPIES[0]).await?;
        node.close().await.expect("the node closes");
    }
    Ok(())
}

/// Returns false if the kills came before the snapshot's first chunk or after its last.
async fn write() -> Result<bool, Error> {
    assert_eq!(PAYLOAD_VERSION, 9, "a later format has files of its own");
    let dir = tempfile::tempdir().expect("the temporary directory can be written");
    let data = NAMES.map(|name| dir.path().join(name).join("data"));
    let members = [0, 1, 2].map(|k| start_writer(NAMES[k], &data[k]));
    members.iter().for_each(|member| drop(member.wait_line(" is up: ")));
    let join = ADDRESSES.map(String::from).into();
    let client = Node::open(Options { client: true, join, ..Options::default() }).await;
    let client = client.expect("the client connects");
    write_copy(&client, COPIES[0]).await?;
    for index in 0..LARGE_VALUES {
        client.partition("large").put(vec![index], large_value(index)).await?;
        if index == 0 {
            client.backup(backup_file(9), Control::default()).await.expect("the backup succeeds");
        }
    }
    let ids = wait_recovered(&client, SHARDS, &NAMES).await;
    run_ring(&["--connect", ADDRESSES[0], "compact"]).ok();
    write_copy(&client, COPIES[1]).await?;
    run_ring(&["--connect", ADDRESSES[0], "verify"]).ok();

    flip_marked_bit(&data[DAMAGED]);
    client.request_to(ids[NAMES[DAMAGED]], Request::new("monitoring/verify").body("scrub")).await?;
    let start = Instant::now();
    for peer in NAMES[..DAMAGED].iter().cycle() {
        let info = client.request_to(ids[*peer], Request::new("monitoring/info")).await?;
        let is_sending = String::from_utf8_lossy(&info.body).contains("\"transfers\":[{");
        if is_sending || start.elapsed() > WAIT_TIMEOUT / 4 {
            break;
        }
    }
    members[..DAMAGED].iter().for_each(Program::kill);
    members[DAMAGED].terminate();
    members[DAMAGED].wait_exit().ok();
    pack(9, dir.path());
    Ok(is_being_refilled(&data[DAMAGED]))
}

fn start_writer(name: &str, data: &Path) -> Program {
    let mut command = ring();
    command.args(["serve", "--name", name, "--shards", &SHARDS.to_string(), "--data"]).arg(data);
    for (name, address) in NAMES.into_iter().zip(ADDRESSES) {
        command.args(["--member", &format!("{name}={address}")]);
    }
    Program::spawn(command)
}

/// Writes a key, two completed jobs, and a job whose ref another queue of its topic cannot take.
async fn write_copy(node: &Node, name: &str) -> Result<(), Error> {
    node.partition(name).put("small", small_value(name)).await?;
    let [first, second] = queues(node, name);
    for queue in [&first, &second] {
        queue.configure(QueueSettings::new().keep_completed(DAY)).await?;
    }
    for payload in ["older", "newer"] {
        first.add(payload.into()).await?;
        first.proc().claim(1, WAIT_TIMEOUT).await?.expect("a job waits").ack().await?;
    }
    let options = || JobOptions::new().reference("shared");
    let id = first.add_with("owner".into(), options()).await?;
    second.remove_by_ref("shared").await?;
    assert_eq!(second.add_with("rival".into(), options()).await?, id);
    Ok(())
}

async fn check_copy(node: &Node, name: &str) -> Result<(), Error> {
    let found = node.partition(name).get("small").await?.expect("no key is lost");
    assert_eq!(found.value, small_value(name));

    let [first, second] = queues(node, name);
    let owner = first.get_by_ref("shared").await?.expect("the job has kept its ref");
    assert_eq!((owner.payload, owner.state), ("owner".into(), JobState::Waiting));
    assert_eq!(second.get_by_ref("shared").await?, None);
    let mut completed = first.jobs(JobFilter::new().state(JobState::Completed).newest_first());
    for payload in [Some("newer"), Some("older"), None] {
        assert_eq!(completed.next().await?.map(|job| job.payload), payload.map(Into::into));
    }
    Ok(())
}

async fn check_large_values(node: &Node, count: u8) {
    let mut scan = node.partition("large").scan(Range::all());
    for index in 0..count {
        let item = scan.next().await.expect("the scan succeeds").expect("no key is lost");
        assert!(item.key[..] == [index] && item.value == large_value(index), "{index}");
    }
    assert!(scan.next().await.expect("the scan succeeds").is_none());
}

/// Removes the newest WAL file, whose loss only the file `NEWEST` reveals.
fn check_newest(data: &Path) {
    let files = fs::read_dir(data.join("log")).expect("the directory exists");
    let newest = files.flatten().map(|file| file.path()).max().expect("the WAL has a file");
    fs::remove_file(newest).expect("the directory is writable");
    run_ring(&["fsck", &data.to_string_lossy()]).refused(1, &["the newest WAL file", "missing"]);
}

/// The tables hold both a small and a large value, but neither of them verbatim.
fn check_compression(data: &Path) {
    let marker = fs::read_to_string(data.join("store/FORMAT")).expect("the marker exists");
    assert_eq!(marker, "libring store, format 4, with value tables and lz4\n");
    let store = open_store(data);
    let mut unseen = vec![small_value(COPIES[0]), large_value(0)];
    assert!(unseen.iter().all(|value| find_in_tables(data, value).is_none()));
    let mut visit = |_: &[u8], row: &[u8]| {
        unseen.retain(|value| !row.ends_with(value));
        true
    };
    let mut from = vec![0];
    for hole in holes(&store) {
        store.scan(&from, &hole.from, false, &mut visit).expect("the rows are readable");
        from = hole.to;
    }
    store.scan(&from, &[0xff], false, &mut visit).expect("the rows are readable");
    assert!(unseen.is_empty());
}

/// Whether a shard's current epoch has a hole, and a later epoch has rows of a snapshot.
fn is_being_refilled(data: &Path) -> bool {
    let store = open_store(data);
    let Some(hole) = holes(&store).pop() else { return false };
    // A row's key begins with `02 group:4 epoch:4`. The key `01 group:4` names the current epoch.
    let (group, epoch) = (&hole.from[1..5], &hole.from[5..9]);
    let pointer = store.get(&[&[1], group].concat()).expect("the pointers are readable");
    let (from, to) = ([&[2], group, epoch, &[0xff]].concat(), [&[2], group, &[0xff]].concat());
    let mut has_received = false;
    let mut visit = |_: &[u8], row: &[u8]| {
        has_received |= row.ends_with(&large_value(0));
        !has_received
    };
    store.scan(&from, &to, false, &mut visit).expect("the later epochs are readable");
    has_received && pointer.is_some_and(|pointer| pointer.starts_with(epoch))
}

fn holes(store: &impl Store) -> Vec<KeyRange> {
    store.damage().unwrap_or_default().holes
}

fn open_store(data: &Path) -> impl Store + use<> {
    libring::bench::open_store(&data.join("store")).expect("the store opens")
}

fn flip_marked_bit(data: &Path) {
    let (path, offset) = find_in_tables(data, MARK).expect("lz4 keeps the mark as a literal");
    let file = fs::File::options().write(true).open(path).expect("the table exists");
    file.write_all_at(&[MARK[0] ^ 4], offset).expect("the table is writable");
    file.sync_all().expect("the table is writable");
}

fn find_in_tables(data: &Path, needle: &[u8]) -> Option<(PathBuf, u64)> {
    let tables = fs::read_dir(data.join("store/tables")).expect("the directory exists");
    tables.flatten().find_map(|table| {
        let bytes = fs::read(table.path()).expect("the table is readable");
        let offset = bytes.windows(needle.len()).position(|window| window == needle)?;
        Some((table.path(), offset.try_into().ok()?))
    })
}

/// Two queues of one topic.
fn queues(node: &Node, topic: &str) -> [Queue<String>; 2] {
    ["first", "second"].map(|name| node.queue(topic).with_proc(&format!("{topic}-{name}")))
}

fn small_value(name: &str) -> Vec<u8> {
    name.repeat(50).into_bytes()
}

/// A value for a value table. The one in the middle begins with [`MARK`].
fn large_value(index: u8) -> Vec<u8> {
    let mark = if index == LARGE_VALUES / 2 { MARK } else { &[] };
    [mark, &vec![index; 20 << 10]].concat()
}

const SHARDS: u32 = 2;
const NAMES: [&str; 3] = ["member-1", "member-2", "member-3"];
/// The members store these addresses, and try them after each start. `Ports` never reserves them,
/// so the members reach no other test.
const ADDRESSES: [&str; 3] = ["127.0.0.1:19901", "127.0.0.1:19902", "127.0.0.1:19903"];
/// The index of the member whose repair is unfinished.
const DAMAGED: usize = 2;
/// A snapshot of this many values has about 16 chunks.
const LARGE_VALUES: u8 = 200;
const MARK: &[u8] = b"a bit of this text was flipped";
