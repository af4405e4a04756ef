//! Members on volumes that fill up: none halts, and no acknowledged write is lost.

#![cfg(target_os = "linux")]

use std::env;
use std::fs::File;
use std::io::Write;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use libring::{
    Bytes, Error, Expiry, Failure, JobOptions, KeySettings, LogId, Node, Partition, Queue,
    Schedule, WorkerOptions,
};
use ring_core::ids::len_usize;
use ring_core::rng::Rng;
use tests::WAIT_TIMEOUT;
use tests::disks::Disk;
use tests::members::Members;
use tests::program::Program;
use tests::skip::skip;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// Fills three volumes of `RING_VOLUME_MIB` (100 by default) until writes are refused, kills
/// members, and empties the volumes again. Repeats this `RING_FILLS` times (2 by default).
#[test]
fn full_volumes_refuse_writes_until_they_are_emptied() {
    let mut members = Members::new(3, 4).with_metrics();
    let volume = setting("RING_VOLUME_MIB", 100) << 20;
    let mounted = (0..3).map(|k| Disk::mount(&members.disk(k), volume));
    let _disks = match mounted.collect::<Result<Vec<Disk>, String>>() {
        Ok(disks) => disks,
        Err(why) => return skip("full_volumes_refuse_writes_until_they_are_emptied", &why),
    };
    let runtime = Runtime::new().expect("worker threads can be started");
    members.start_all();
    let client = runtime.block_on(members.client());
    for round in 0..setting("RING_FILLS", 2) {
        let began = Instant::now();
        let queue: Queue = client.queue("jobs").with_deadline(WAIT_TIMEOUT);
        let job = queue.add_with(Bytes::new(), JobOptions::new().delay(DAY));
        let job = runtime.block_on(job).expect("the disks have room");
        runtime.block_on(set_up(&client, &queue)).expect("the disks have room");
        let counts =
            runtime.block_on(each_writer(|writer| fill(partition(&client, writer), round)));
        let bytes = counts.iter().sum::<u64>() * VALUE_BYTES;
        assert!(bytes > volume / 3, "only {bytes} B fit");
        assert!((0..3).any(|k| members.metrics(k)["ring_disk_free_bytes"] < volume / 4));
        runtime.block_on(use_and_destroy(&client, &queue, job));

        // Every other round kills all members at once.
        for k in (0..3).filter(|&k| round % 2 == 1 || round % 3 == k) {
            members.kill(usize::try_from(k).expect("there are three"));
        }
        members.start_all();
        let lock = runtime.block_on(client.lock("lock").exclusive()).expect("leases need no room");
        let empty = |writer: usize| empty(partition(&client, writer), round, counts[writer]);
        runtime.block_on(each_writer(empty));
        runtime.block_on(lock.release()).expect("the lease was renewed meanwhile");

        let deadline = Instant::now() + WAIT_TIMEOUT;
        while (0..3).any(|k| members.metrics(k)["ring_disk_free_bytes"] < volume / 2) {
            assert!(Instant::now() < deadline, "{:?}", members.run(&["status"]));
            members.wait_led();
        }
        assert!((0..3).all(|k| !members.program(k).has_ended()));
        eprintln!("round {round}: {} MiB stored and deleted in {:?}", bytes >> 20, began.elapsed());
    }
    (0..3).for_each(|k| members.stop(k));
}

/// A member whose disk is too small for the data keeps running, and catches up after a deletion.
#[test]
fn one_small_disk_stops_no_shard() {
    let mut members = Members::new(3, 4).with_metrics();
    let _disk = match Disk::mount(&members.disk(2), 48 << 20) {
        Ok(disk) => disk,
        Err(why) => return skip("one_small_disk_stops_no_shard", &why),
    };
    let runtime = Runtime::new().expect("worker threads can be started");
    members.start_all();
    let client = runtime.block_on(members.client());
    let write = |partition: Partition| async move {
        for key in 0..160 {
            partition.put(key.to_string(), value(0, key)).await.expect("two of three have room");
        }
    };
    runtime.block_on(each_writer(|writer| write(partition(&client, writer))));
    let status = members.run(&["status"]);
    assert!(status.ok().contains("the disk of member-3 is full"), "{status:?}");

    runtime.block_on(each_writer(|writer| empty(partition(&client, writer), 0, 160)));
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !members.run(&["status"]).stdout.starts_with("healthy") {
        assert!(Instant::now() < deadline, "{:?}", members.run(&["status"]));
    }
    members.kill(0);
    runtime.block_on(partition(&client, 0).put("k", "v")).expect("the small member has caught up");
}

/// A member cannot start on a disk that another program has filled, and says how much it needs.
#[test]
fn a_member_on_a_disk_without_a_free_byte_starts_once_there_is_room() {
    let mut members = Members::new(3, 4);
    let _disk = match Disk::mount(&members.disk(2), 100 << 20) {
        Ok(disk) => disk,
        Err(why) => return skip("a_member_on_a_disk_without_a_free_byte", &why),
    };
    let runtime = Runtime::new().expect("worker threads can be started");
    members.start_all();
    let written = partition(&runtime.block_on(members.client()), 0);
    let put = |key: u64| runtime.block_on(written.put(key.to_string(), value(0, key)));
    for key in 0..100 {
        put(key).expect("all disks have room");
    }

    let mut ballast = File::create(members.disk(2).join("ballast")).expect("the disk has room");
    members.kill(2);
    take_all_space(&mut ballast);

    let shrink = |mib: u64| {
        let bytes = ballast.metadata().expect("the file is open").len();
        ballast.set_len(bytes - (mib << 20)).and_then(|()| ballast.sync_all()).expect("it shrinks");
    };
    let refusal = Program::spawn(members.command(2)).wait_exit();
    refusal.refused(6, &["its disk is full: the member needs", "free bytes to start"]);
    shrink(50);
    members.start_all();
    members.kill(0);
    runtime.block_on(empty(written.clone(), 0, 100));
}

/// A running member halts if another program takes its last bytes. It loses nothing.
#[test]
fn a_member_whose_disk_another_program_fills_halts_and_starts_again() {
    let mut members = Members::new(1, 4);
    let _disk = match Disk::mount(&members.disk(0), 100 << 20) {
        Ok(disk) => disk,
        Err(why) => return skip("a_member_whose_disk_another_program_fills", &why),
    };
    let runtime = Runtime::new().expect("worker threads can be started");
    members.start_all();
    let written = partition(&runtime.block_on(members.client()), 0);
    for key in 0..100 {
        let put = written.put(key.to_string(), value(0, key));
        runtime.block_on(put).expect("the disk has room");
    }

    // The member must not react before the last byte is gone. It then has to write its store.
    let mut ballast = File::create(members.disk(0).join("ballast")).expect("the disk has room");
    let member = members.take(0);
    member.freeze();
    take_all_space(&mut ballast);
    member.thaw();
    let halt = member.wait_exit();
    assert_eq!(halt.code, Some(6), "{halt:?}");
    let reason = halt.stderr.lines().next_back().unwrap_or_default();
    assert!(reason.contains("No space left on device"), "{halt:?}");
    assert!(reason.contains("start this member again"), "{halt:?}");

    ballast.set_len(0).and_then(|()| ballast.sync_all()).expect("it shrinks");
    members.start_all();
    runtime.block_on(empty(written, 0, 100));
}

/// Below a 32nd of the reserve, a shard cannot even record a refusal.
#[test]
fn a_write_that_times_out_on_an_exhausted_disk_names_it() {
    let mut members = Members::new(1, 1).with_metrics();
    let _disk = match Disk::mount(&members.disk(0), 1 << 30) {
        Ok(disk) => disk,
        Err(why) => return skip("a_write_that_times_out_on_an_exhausted_disk", &why),
    };
    members.start_all();
    members.run(&["kv", "put", "k", "1"]).ok();

    let ballast = File::create(members.disk(0).join("ballast")).expect("the disk has room");
    let space = rustix::fs::fstatvfs(&ballast).expect("the disk works");
    let bytes = space.f_bavail * space.f_frsize - (3 << 20);
    let flags = rustix::fs::FallocateFlags::empty();
    rustix::fs::fallocate(&ballast, flags, 0, bytes).expect("the disk has room");
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while members.metrics(0).get("ring_disk_full") != Some(&1) {
        assert!(Instant::now() < deadline, "{:?}", members.run(&["status"]));
        members.wait_led();
    }

    let put = members.run(&["kv", "put", "k", "2"]);
    assert!(put.stderr.contains("timed out"), "{put:?}");
    assert!(put.stderr.contains("the disk of member \"member-1\" is full: enlarge"), "{put:?}");
}

#[test]
fn a_flood_of_small_pages_causes_no_refusal_of_a_login() {
    flood("a_flood_of_small_pages", 1, 200);
}

#[test]
fn a_flood_of_pages_causes_no_refusal_of_a_login_on_three_members() {
    flood("a_flood_of_pages", 3, 8000);
}

/// These pages go to value tables.
#[test]
fn a_flood_of_large_pages_causes_no_refusal_of_a_login() {
    flood("a_flood_of_large_pages", 1, 100_000);
}

/// Stores twenty budgets of pages on disks of four budgets, with a login after each batch.
fn flood(test: &str, count: u16, page_bytes: usize) {
    let mut members = Members::new(count, 4).with_metrics();
    let mounted = (0..count).map(|k| Disk::mount(&members.disk(k.into()), 128 << 20));
    let _disks = match mounted.collect::<Result<Vec<Disk>, String>>() {
        Ok(disks) => disks,
        Err(why) => return skip(test, &why),
    };
    let runtime = Runtime::new().expect("worker threads can be started");
    members.start_all();
    let client = runtime.block_on(members.client());
    let space = rustix::fs::statvfs(members.disk(0)).expect("the disk works");
    let budget = space.f_blocks * space.f_frsize / 4;
    let pages = partition(&client, 0).with_max_bytes(budget);
    let sessions = partition(&client, 1);
    let mut rng = Rng::new(1);
    let noise: Bytes = (0..1 << 18).flat_map(|_| rng.next().to_le_bytes()).collect();
    // A key counts as at least 1 KiB.
    let batch_keys = BATCH_BYTES.div_ceil(page_bytes.max(1024));
    let mut batch = || {
        let page = |_| {
            let start = len_usize(rng.below(1 << 20));
            let (key, value) =
                (rng.next().to_string().into(), noise.slice(start..start + page_bytes));
            libring::Write::Put { key, value, expiry: Expiry::After(DAY) }
        };
        (0..batch_keys).map(page).collect()
    };
    runtime.block_on(async {
        let mut retry = tokio::time::interval(Duration::from_millis(10));
        for number in 0..20 * len_usize(budget) / BATCH_BYTES {
            let deadline = Instant::now() + WAIT_TIMEOUT;
            loop {
                let stored = pages.batch_with(batch()).await;
                let login = sessions.put_with_ttl(number.to_string(), "ada", DAY).await;
                login.expect("the live data fits");
                let Err(error) = stored else { break };
                assert!(matches!(error, Error::Failed(Failure::DiskFull(_))), "{error}");
                assert!(Instant::now() < deadline, "the cache accepts no more pages: {error}");
                retry.reset();
                retry.tick().await;
            }
        }
    });
    (0..count).for_each(|k| members.stop(k.into()));
}

fn take_all_space(ballast: &mut File) {
    // ext4 frees the blocks that it has reserved for a file when it writes the file.
    for _ in 0..3 {
        while ballast.write_all(&[1; 4096]).is_ok() {}
        rustix::fs::syncfs(&*ballast).expect("the disk works");
    }
}

/// Writes keys until the disks have been full for a second. Returns their number.
async fn fill(partition: Partition, round: u64) -> u64 {
    let (mut count, mut refusals) = (0, 0);
    let mut retry = tokio::time::interval(Duration::from_millis(100));
    while refusals < 10 {
        match partition.put(count.to_string(), value(round, count)).await {
            Ok(_) => (count, refusals) = (count + 1, 0),
            Err(Error::Failed(Failure::DiskFull(full))) => {
                assert!(full.member.starts_with("member-"), "{full}");
                refusals += 1;
                retry.reset();
                retry.tick().await;
            }
            Err(error) => panic!("put {count} of {}: {error}", partition.name()),
        }
    }
    count
}

/// What a process repeats at each start.
async fn set_up(client: &Node, queue: &Queue) -> Result<(), Error> {
    queue.schedule("yearly", Schedule::every(365 * DAY), "report".into()).await?;
    queue.key("acme").configure(KeySettings::new().concurrency(4)).await?;
    queue.key("globex").pause().await?;
    client.semaphore("pool", 3).create().await
}

/// Checks that full disks refuse only those calls on a queue that store more.
async fn use_and_destroy(client: &Node, queue: &Queue, delayed: LogId) {
    let is_refused = |result: Result<(), Error>| match result {
        Ok(()) => false,
        Err(Error::Failed(Failure::DiskFull(_))) => true,
        Err(error) => panic!("{error}"),
    };
    let (began, later) = (Instant::now(), JobOptions::new().delay(DAY));
    // A compaction can free some room, so repeat the calls until they lie between two refusals.
    for number in 0.. {
        assert!(began.elapsed() < WAIT_TIMEOUT, "the full disks accept jobs or schedules");
        if !is_refused(queue.add_with(value(0, number).into(), later.clone()).await.map(drop)) {
            continue;
        }
        let worker = queue.work(WorkerOptions::new(), |_| async { Ok(()) }).await;
        worker.expect("a worker needs no room").stop().await;
        set_up(client, queue).await.expect("an unchanged setup needs no room");
        queue.pause().await.expect("a pause needs no room");
        queue.remove(delayed).await.expect("a removal needs no room");
        if is_refused(
            queue.schedule("daily", Schedule::every(DAY), number.to_string().into()).await,
        ) {
            break;
        }
    }
    assert_eq!(queue.get(delayed).await, Ok(None));
    assert!(queue.status().await.expect("reads need no room").is_some_and(|it| it.is_paused));
    assert_eq!(queue.destroy().await, Ok(true));
}

/// Checks that exactly the acknowledged keys exist, and deletes them.
async fn empty(partition: Partition, round: u64, count: u64) {
    for key in 0..=count {
        let found = partition.get(key.to_string()).await.expect("reads need no room");
        let expected = (key < count).then(|| value(round, key));
        assert!(found.map(|it| it.value.to_vec()) == expected, "key {key} of {count} is wrong");
    }
    assert_eq!(partition.clear().await.expect("deletions need no room"), count);
}

async fn each_writer<F>(work: impl Fn(usize) -> F) -> Vec<F::Output>
where
    F: Future<Output: Send> + Send + 'static,
{
    let numbered = |writer| {
        let work = work(writer);
        async move { (writer, work.await) }
    };
    let mut results = (0..16).map(numbered).collect::<JoinSet<_>>().join_all().await;
    results.sort_by_key(|(writer, _)| *writer);
    results.into_iter().map(|(_, result)| result).collect()
}

fn partition(client: &Node, writer: usize) -> Partition {
    client.partition(&format!("p{writer}")).with_deadline(WAIT_TIMEOUT)
}

/// A value that does not compress, and that differs throughout from those of other keys and rounds.
/// Values repeat after 64 rounds, or 16,384 keys.
fn value(round: u64, key: u64) -> Vec<u8> {
    // Generating each value would take most of the test's CPU time, because tests are not
    // optimized.
    static NOISE: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut rng = Rng::new(1);
        (0..(OFFSETS + VALUE_BYTES) / 8).flat_map(|_| rng.next().to_le_bytes()).collect()
    });
    const OFFSETS: u64 = 1 << 20;
    let index = |bytes: u64| usize::try_from(bytes).expect("the noise fits in memory");
    let offset = (round << 14 | key) % OFFSETS;
    NOISE[index(offset)..index(offset + VALUE_BYTES)].to_vec()
}

fn setting(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |text| text.parse().expect("the setting is a number"))
}

const BATCH_BYTES: usize = 256 << 10;
const DAY: Duration = Duration::from_secs(86_400);
const VALUE_BYTES: u64 = 32 << 10;
