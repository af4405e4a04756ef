//! Measures how cost grows with stored data: keys, values, names and deletions.

use std::time::Duration;

use libring::{Error, Node, ProcSettings, Prune, Range, Topic};
use tokio::time::sleep;

use super::bounds::first_key_cost;
use super::rig::{Figures, KIB, MIB, Outcome, Rig, each, fill, key, noise, scan, scattered};
use crate::report::float;

pub(super) async fn keys(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let p = rig.node.partition("p");
    let load = rig.cost(n, fill(&p, n, scattered, Some(100))).await?;
    rig.settle().await;
    let any = |k: u64| scattered(k * 7919 % n);
    let page = async |k| scan(&p, Range::all().from(any(k)), 100).await;
    let mut figures = vec![
        ("load, µs a key", load),
        ("put, µs", rig.typical(async |k| p.put(any(k), noise(k, 100)).await).await?),
        ("random get, µs", rig.typical(async |k| p.get(any(k + 100)).await).await?),
        ("scan of 100 keys, µs", rig.typical(page).await?),
        ("RSS, MiB", rig.rss()),
        ("store, MiB", rig.disk("store")),
        ("`info()`, ms", rig.cost(1000, p.info()).await?),
    ];
    rig.restart(false).await?;
    figures.push(("restart after a kill, ms", rig.cpu() / 1e3));
    Ok(figures)
}

pub(super) async fn tombstones(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let partition = rig.node.partition("p");
    fill(&partition, n + 1, key, Some(100)).await?;
    fill(&partition, n, key, None).await?;
    Ok(vec![("first key, right after the deletions, µs", first_key_cost(rig, &partition).await?)])
}

pub(super) async fn deleted(rig: &mut Rig, mib: u64) -> Outcome<Figures> {
    let (partition, topic) = (rig.node.partition("p"), rig.node.topic("t"));
    fill(&partition, mib * 128, key, Some(4 * KIB)).await?;
    append(&topic, mib * MIB / 2).await?;
    rig.settle().await;
    let full = rig.disk("store");
    fill(&partition, mib * 128, key, None).await?;
    topic.gc(Prune { count: Some(0), ..Prune::default() }).await?;
    sleep(rig.seconds(15)).await;
    Ok(vec![("store when full, MiB", full), ("15 s after deletion, MiB", rig.disk("store"))])
}

pub(super) async fn retention(rig: &mut Rig, mib: u64) -> Outcome<Figures> {
    let (topic, bytes) = (rig.node.topic("t"), Some(rig.pick(50, 1) * MIB));
    topic.retain(Prune { bytes, ..Prune::default() }, Duration::from_secs(1)).await?;
    append(&topic, mib * MIB).await?;
    sleep(rig.seconds(2)).await;
    rig.settle().await;
    Ok(vec![("store, MiB", rig.disk("store"))])
}

/// Appends records of 4 KiB.
pub(super) async fn append(topic: &Topic, bytes: u64) -> Outcome<()> {
    let commit = |k: u64| {
        let bodies: Vec<_> = (0..128).map(|n| noise(k * 128 + n, 4 * KIB)).collect();
        let topic = topic.clone();
        async move { topic.commit_all(bodies).await.map(drop) }
    };
    each(bytes / (512 * KIB), 4, commit).await.map(drop)
}

/// Runs `call` once for each of `n` new names. Returns the cost per call and the member's memory.
async fn names<T: Send + 'static, F>(
    rig: &Rig,
    n: u64,
    label: &'static str,
    call: fn(Node, String) -> F,
) -> Outcome<Figures>
where
    F: Future<Output = Result<T, Error>> + Send + 'static,
{
    let cost = rig.cost(n, each(n, 1024, |k| call(rig.node.clone(), format!("n{k}")))).await?;
    Ok(vec![(label, cost), ("RSS, MiB", rig.rss())])
}

pub(super) async fn partitions(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let put = |node: Node, name: String| async move { node.partition(&name).put("k", "v").await };
    names(rig, n, "first put, µs", put).await
}

pub(super) async fn topics(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let commit = |node: Node, name: String| async move { node.topic(&name).commit("v").await };
    names(rig, n, "first commit, µs", commit).await
}

pub(super) async fn procs(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let create = |node: Node, name: String| async move {
        node.topic(&name).proc_with(&name, ProcSettings::new()).create().await
    };
    names(rig, n, "create, µs", create).await
}

pub(super) async fn lock_names(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let cycle = |node: Node, name: String| async move {
        node.lock(&name).exclusive().await?.release().await
    };
    names(rig, n, "acquire and release, µs", cycle).await
}

pub(super) async fn semaphore_names(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let cycle = |node: Node, name: String| async move {
        node.semaphore(&name, 3).acquire().await?.release().await
    };
    names(rig, n, "acquire and release, µs", cycle).await
}

pub(super) async fn ttl_keys(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let put = |node: Node, name: String| async move {
        node.partition("p").put_with_ttl(name, "v", Duration::from_secs(3600)).await
    };
    names(rig, n, "put, µs", put).await
}

pub(super) async fn held_locks(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    let acquire = |k| {
        let lock = rig.node.lock(&format!("n{k}"));
        async move { lock.exclusive().await }
    };
    let _held = each(n, 1024, acquire).await?;
    Ok(vec![("idle CPU, %", rig.busy(rig.seconds(5)).await), ("RSS, MiB", rig.rss())])
}

pub(super) async fn values(rig: &mut Rig, kib: u64) -> Outcome<Figures> {
    let (p, count) = (rig.node.partition("p"), rig.pick(32, 2));
    let write = async {
        for k in 0..count {
            p.put(format!("{k}/attributes"), "small").await?;
            p.put(format!("{k}/body"), noise(k, kib * KIB)).await?;
        }
        Outcome::Ok(())
    };
    let put = rig.cost(count * kib, write).await? * float(KIB) / 1e3;
    rig.settle().await;
    let small = rig.typical(async |k| p.get(format!("{}/attributes", k % count)).await).await?;
    Ok(vec![
        ("put, ms per MiB", put),
        ("peak RSS, MiB", rig.peak_rss()),
        ("get of an adjacent 5 B value, µs", small),
    ])
}

pub(super) async fn transaction(rig: &mut Rig, puts: u64) -> Outcome<Figures> {
    let mut figures = Vec::new();
    for (label, partitions) in [("in 1 partition, µs", 1), ("over 16 partitions, µs", 16)] {
        let commit = async |_| {
            let transaction = rig.node.transaction();
            (0..puts).for_each(|k| transaction.put(&format!("p{}", k % partitions), key(k), "v"));
            transaction.commit().await
        };
        figures.push((label, rig.typical(commit).await?));
    }
    Ok(figures)
}

pub(super) async fn overwrites(rig: &mut Rig, times: u64) -> Outcome<Figures> {
    rig.restart(true).await?;
    for _ in 0..times {
        fill(&rig.node.partition("p"), rig.pick(10_000, 10), key, Some(1000)).await?;
    }
    Ok(vec![("RSS, MiB", rig.rss())])
}

pub(super) async fn memory_keys(rig: &mut Rig, n: u64) -> Outcome<Figures> {
    rig.restart(true).await?;
    let partition = rig.node.partition("p");
    fill(&partition, n, key, Some(100)).await?;
    let first = rig.rss();
    fill(&partition, n, key, None).await?;
    fill(&partition, n, scattered, Some(100)).await?;
    Ok(vec![("RSS, MiB", first), ("RSS after delete and refill, MiB", rig.rss())])
}
