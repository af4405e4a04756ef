//! Measures how cost grows with concurrency: waiters, readers, clients and members.

use std::ops;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use libring::{
    Error, Node, Offset, Partition, Proc, ProcOptions, ProcSettings, Range, Transaction,
};
use ring_core::ids::{len_u64, len_usize};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::data::append;
use super::rig::{Figures, KIB, MIB, Outcome, Rig, each, fill, key, noise};
use crate::report::float;

pub(super) async fn idle_watches(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let partition = rig.node.partition("p");
    let _waiting = watch_other_keys(rig, &partition, 0..n).await?;
    Ok(vec![
        ("put, µs", rig.typical(async |k| partition.put(key(k), "v").await).await?),
        ("batch of 1,000, µs", batch_cost(rig, &partition).await?),
    ])
}

/// Opens watches on prefixes that no load writes to. They stay open until the result is dropped.
pub(super) async fn watch_other_keys(
    rig: &Rig,
    partition: &Partition,
    prefixes: ops::Range<u64>,
) -> Outcome<JoinSet<()>> {
    let mut waiting = JoinSet::new();
    for k in prefixes {
        let mut watch = partition.watch(Range::prefix(format!("user/{k}/"))).await?;
        waiting.spawn(async move { drop(watch.next().await) });
    }
    sleep(rig.seconds(1)).await; // let the watches reach the member
    Ok(waiting)
}

pub(super) async fn batch_cost(rig: &Rig, partition: &Partition) -> Outcome<f64> {
    rig.typical(async |_| fill(partition, rig.pick(1000, 10), key, Some(1)).await).await
}

/// Each of `n` readers receives each of 20 writes.
pub(super) async fn deliveries(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let (partition, topic) = (rig.node.partition("p"), rig.node.topic("t"));
    let (writes, mut readers) = (rig.pick(20, 2), JoinSet::new());
    for _ in 0..n {
        let mut watch = partition.watch(Range::all()).await?;
        readers.spawn(async move {
            for _ in 0..writes {
                watch.next().await?;
            }
            Ok(())
        });
    }
    let watches =
        deliver(rig, &mut readers, writes, async || partition.put("k", "v").await).await?;
    for _ in 0..n {
        let tail = topic.tail(Offset::Live).await?.limit(writes);
        readers.spawn(async move { Ok(tail.collect().await.map(drop)?) });
    }
    let tails = deliver(rig, &mut readers, writes, async || topic.commit("v").await).await?;
    for k in 0..n {
        let options = ProcOptions { offset: Offset::Live, ..ProcOptions::default() };
        let proc = topic.proc_with(&format!("w{k}"), options.into());
        proc.create().await?;
        readers.spawn(consume(proc, writes));
    }
    let procs = deliver(rig, &mut readers, writes, async || topic.commit("v").await).await?;
    Ok(vec![("to a watch, µs", watches), ("to a tail, µs", tails), ("to a proc, µs", procs)])
}

/// Makes `writes` writes and waits for all readers to finish. Returns the cost of delivering one
/// write to one reader.
async fn deliver<T>(
    rig: &Rig,
    readers: &mut JoinSet<Outcome<()>>,
    writes: u64,
    write: impl AsyncFn() -> Result<T, Error>,
) -> Outcome<f64> {
    sleep(rig.seconds(1)).await; // let the readers reach the member
    let count = writes * len_u64(readers.len());
    let all = async {
        for _ in 0..writes {
            write().await?;
        }
        while let Some(ended) = readers.join_next().await {
            ended??;
        }
        Outcome::Ok(())
    };
    rig.cost(count, all).await
}

/// Claims and acks records, one at a time.
async fn consume(proc: Proc, records: u64) -> Outcome<()> {
    for _ in 0..records {
        proc.claim(1, Duration::from_secs(120)).await?.ok_or("no record came")?.ack().await?;
    }
    Ok(())
}

pub(super) async fn claims(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let proc = |name: &str| rig.node.topic(name).proc_with(name, ProcSettings::new());
    let (own, mut waiting) = (proc("own"), JoinSet::new());
    own.create().await?;
    for k in 0..n {
        let other = proc(&format!("other{k}"));
        other.create().await?;
        waiting.spawn(consume(other, 1));
    }
    sleep(rig.seconds(1)).await; // let the claims reach the member
    let cycle = async |_| {
        own.topic().commit("v").await?;
        consume(own.clone(), 1).await
    };
    let beside_others = rig.typical(cycle).await?;
    waiting = (0..n).map(|_| consume(own.clone(), 1)).collect();
    sleep(rig.seconds(1)).await;
    // Each record completes one waiting claim, and a new claim then starts to wait.
    let cycle = async |_| {
        own.topic().commit("v").await?;
        waiting.join_next().await.ok_or("no claim waits")???;
        waiting.spawn(consume(own.clone(), 1));
        Outcome::Ok(())
    };
    Ok(vec![
        ("on other topics: commit, claim, ack, µs", beside_others),
        ("on the same proc, µs", rig.typical(cycle).await?),
    ])
}

pub(super) async fn lock_waiters(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let turn = |_| {
        let lock = rig.node.lock("lock").with_wait(Duration::from_secs(120));
        async move { lock.exclusive().await?.release().await }
    };
    Ok(vec![("a turn, µs", rig.cost(2 * n, each(2 * n, len_usize(n), turn)).await?)])
}

pub(super) async fn hot_key(rig: &mut Rig, callers: u64) -> Outcome<Figures> {
    let (tries, commits) = (Arc::new(AtomicU64::new(0)), callers * rig.pick(5, 1));
    let update = |k: u64| {
        let (node, tries) = (rig.node.clone(), Arc::clone(&tries));
        let work = async move |transaction: &Transaction| {
            tries.fetch_add(1, Ordering::Relaxed);
            transaction.get("p", "k").await?;
            transaction.put("p", "k", key(k));
            Ok::<(), Error>(())
        };
        async move { Outcome::Ok(node.transact(work).await.is_err()) }
    };
    let failed = count(each(commits, len_usize(callers), update).await?);
    let tries = float(tries.load(Ordering::Relaxed)) / float(commits);
    Ok(vec![("attempts per transaction", tries), ("transactions that fail", float(failed))])
}

pub(super) async fn large_gets(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let partition = rig.node.partition("p");
    fill(&partition, n, key, Some(rig.pick(MIB, KIB))).await?;
    let failed = gets_that_fail(&partition, n, n).await?;
    Ok(vec![("gets that fail", float(failed)), ("peak RSS, MiB", rig.peak_rss())])
}

/// Starts all gets at once, spread over the first `keys` keys. Returns the number that fail.
pub(super) async fn gets_that_fail(partition: &Partition, gets: u64, keys: u64) -> Outcome<u64> {
    let get = |k| {
        let partition = partition.clone();
        async move { Outcome::Ok(!matches!(partition.get(key(k % keys)).await, Ok(Some(_)))) }
    };
    each(gets, len_usize(gets), get).await.map(count)
}

fn count(flags: Vec<bool>) -> u64 {
    flags.into_iter().map(u64::from).sum()
}

pub(super) async fn large_put(rig: &mut Rig, kib: u64) -> Outcome<Figures> {
    let partition = rig.node.partition("p");
    let mut watch = partition.watch(Range::prefix("watched")).await?;
    let write = async {
        sleep(rig.seconds(1)).await; // let the watch reach the member
        partition.put("large", noise(0, kib * KIB)).await?;
        partition.put("watched", "v").await
    };
    let (next, written) = tokio::join!(watch.next(), write);
    written?;
    Ok(vec![("watches that end", f64::from(next.is_err()))])
}

pub(super) async fn stalled(rig: &mut Rig, mib: u64) -> Outcome<Figures> {
    let (partition, topic) = (rig.node.partition("p"), rig.node.topic("t"));
    let _unread = (partition.watch(Range::all()).await?, topic.subscribe(Offset::All, 1).await?);
    fill(&partition, mib * 128, key, Some(4 * KIB)).await?;
    append(&topic, mib * MIB / 2).await?;
    Ok(vec![("RSS, MiB", rig.rss())])
}

/// Opens `n` scans of a small partition, and writes 12 MB to another partition before each.
pub(super) async fn open_scans(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let (read, written) = (rig.node.partition("read"), rig.node.partition("written"));
    fill(&read, rig.pick(20_000, 10), key, Some(100)).await?;
    let mut scans = Vec::new();
    for _ in 0..n {
        fill(&written, rig.pick(3000, 3), key, Some(4 * KIB)).await?;
        let mut scan = read.scan(Range::all());
        scan.next().await?;
        scans.push(scan);
    }
    Ok(vec![("RSS, MiB", rig.rss())])
}

pub(super) async fn clients(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    Ok(vec![("open, put, close, µs", client_cost(rig, n).await?), ("RSS, MiB", rig.rss())])
}

async fn client_cost(rig: &Rig, cycles: u64) -> Outcome<f64> {
    let cycle = |k| {
        let options = rig.client();
        async move {
            let node = Node::open(options).await?;
            node.partition("p").put(key(k), "v").await?;
            Outcome::Ok(node.close().await?)
        }
    };
    rig.cost(cycles, each(cycles, 8, cycle)).await
}

pub(super) async fn members(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    // Ten members are too many for a quick run.
    let count = rig.pick(n, n.min(2));
    rig.grow(len_usize(count)).await?;
    sleep(rig.seconds(5)).await; // let the replicas move
    rig.settle().await;
    let partition = rig.node.partition("p");
    Ok(vec![
        ("CPU to form the cluster, ms each", rig.cpu() / 1e3 / float(count)),
        ("idle CPU, % each", rig.busy(rig.seconds(5)).await),
        ("RSS, MiB each", rig.rss()),
        ("put, µs in all", rig.typical(async |k| partition.put(key(k), "v").await).await?),
        ("a client's cycle, µs in all", client_cost(rig, rig.pick(40, 1)).await?),
    ])
}
