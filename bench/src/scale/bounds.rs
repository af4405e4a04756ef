//! Heavy loads, each of which checks that a limit holds.

use std::cell::Cell;
use std::time::{Duration, Instant};

use libring::{Partition, Range};
use ring_core::config::SHARDS_DEFAULT;
use ring_core::ring::shard_of;
use tokio::time::{sleep, sleep_until, timeout};

use super::rig::{KIB, Outcome, Rig, each, fill, key, noise, scan, scattered};
use super::waiters::{batch_cost, gets_that_fail, watch_other_keys};
use crate::report::show;

pub(super) struct Verdict {
    pub(super) bound: &'static str,
    pub(super) measured: String,
    pub(super) holds: bool,
}

/// Requests many large responses while the same client holds a lock. `bytes` is the size of each
/// value that a get reads.
pub(super) async fn responses(rig: &mut Rig, bytes: u64) -> Outcome<Verdict> {
    let partition = rig.node.partition("p");
    fill(&partition, 4, key, Some(bytes)).await?;
    let lease = rig.node.lock("lock").with_lease(Duration::from_secs(2)).exclusive().await?;
    let gets = gets_that_fail(&partition, 64, 4).await?;

    let (revision, wait_max) = (partition.put("w", "").await?, rig.client().deadline);
    let deliver = |_| {
        let watch = partition.watch_after(Range::prefix("w"), revision);
        async move { Outcome::Ok(matches!(timeout(wait_max, watch?.next()).await, Ok(Ok(_)))) }
    };
    let write = async {
        sleep(rig.seconds(1)).await; // let the watches reach the member
        partition.put("w", noise(0, rig.pick(100, 1) * KIB)).await
    };
    let (delivered, written) = tokio::join!(each(rig.pick(500, 5), 500, deliver), write);
    written?;
    let watches = delivered?.into_iter().filter(|is_delivered| !is_delivered).count();
    let (peak, is_held) = (rig.peak_rss(), lease.is_held());
    let lock = if is_held { "held" } else { "lost" };
    Ok(Verdict {
        bound: "all succeed; the member stays under 512 MiB; the client keeps its lock of 2 s",
        measured: format!("{gets} gets, {watches} watches fail; {} MiB; lock {lock}", show(peak)),
        holds: gets == 0 && watches == 0 && peak < 512.0 && is_held,
    })
}

pub(super) async fn info(rig: &mut Rig, keys: u64) -> Outcome<Verdict> {
    let shard = |name: &str| shard_of(name.as_bytes(), SHARDS_DEFAULT);
    let other = ["a", "b", "c"].into_iter().find(|name| shard(name) != shard("large"));
    let other = rig.node.partition(other.ok_or("all partitions are in one shard")?);
    let large = rig.node.partition("large");
    other.put("k", "v").await?;
    fill(&large, keys, scattered, Some(100)).await?;
    rig.settle().await;
    let (alone, ()) = slowest_get(&other, sleep(rig.seconds(2))).await?;
    let (beside, info) = slowest_get(&other, large.info()).await?;
    let counted = info?.keys;
    if counted != keys {
        return Err(format!("info() counts {counted} of {keys} keys").into());
    }
    Ok(Verdict {
        bound: "gets in other shards wait at most 50 ms longer",
        measured: format!("slowest get {} ms; without it {} ms", show(beside), show(alone)),
        holds: beside <= alone + 50.0,
    })
}

/// The milliseconds of the slowest get while `work` runs, and the result of `work`.
async fn slowest_get<T>(partition: &Partition, work: impl Future<Output = T>) -> Outcome<(f64, T)> {
    let is_done = Cell::new(false);
    let work = async {
        let result = work.await;
        is_done.set(true);
        result
    };
    let gets = async {
        let mut slowest = Duration::ZERO;
        while !is_done.get() {
            let begin = Instant::now();
            partition.get("k").await?;
            slowest = slowest.max(begin.elapsed());
            sleep(Duration::from_millis(1)).await;
        }
        Outcome::Ok(slowest.as_secs_f64() * 1e3)
    };
    let (result, slowest) = tokio::join!(work, gets);
    Ok((slowest?, result))
}

pub(super) async fn reclaim(rig: &mut Rig, mib: u64) -> Outcome<Verdict> {
    let (partition, keys) = (rig.node.partition("p"), mib * 256);
    fill(&partition, keys, key, Some(4 * KIB)).await?;
    rig.settle().await;
    let full = rig.disk("store");
    fill(&partition, keys, key, None).await?;
    let begin = Instant::now();
    while rig.disk("store") > full / 10.0 && begin.elapsed() < rig.seconds(60) {
        sleep(rig.seconds(1)).await;
    }
    let (left, seconds) = (rig.disk("store"), begin.elapsed().as_secs());
    let [left_mib, full_mib, wal] = [left, full, rig.disk("log")].map(show);
    Ok(Verdict {
        bound: "at most 10 % of the store remains after 60 s, with no further writes",
        measured: format!("{left_mib} of {full_mib} MiB after {seconds} s; WAL {wal} MiB"),
        holds: left <= full / 10.0,
    })
}

pub(super) async fn queue(rig: &mut Rig, deletions: u64) -> Outcome<Verdict> {
    let partition = rig.node.partition("p");
    partition.put(key(deletions), "v").await?;
    first_key_cost(rig, &partition).await?; // Warm up, or the baseline is too high.
    let none = first_key_cost(rig, &partition).await?;
    fill(&partition, deletions, key, Some(100)).await?;
    fill(&partition, deletions, key, None).await?;
    sleep(rig.seconds(10)).await;
    let behind = first_key_cost(rig, &partition).await?;
    Ok(ratio("at most 5 times the cost without deletions, after 10 s of idling", behind, none, 5.0))
}

pub(super) async fn first_key_cost(rig: &Rig, partition: &Partition) -> Outcome<f64> {
    rig.typical(async |_| scan(partition, Range::all(), 1).await).await
}

pub(super) async fn watches(rig: &mut Rig, count: u64) -> Outcome<Verdict> {
    let (partition, few) = (rig.node.partition("p"), count / 20);
    let _first = watch_other_keys(rig, &partition, 0..few).await?;
    batch_cost(rig, &partition).await?; // Warm up, or the baseline is too high.
    let with_few = batch_cost(rig, &partition).await?;
    let _rest = watch_other_keys(rig, &partition, few..count).await?;
    let with_all = batch_cost(rig, &partition).await?;
    Ok(ratio(
        "a batch costs at most 1.5 times as much as with 100 watches",
        with_all,
        with_few,
        1.5,
    ))
}

fn ratio(bound: &'static str, cost: f64, base: f64, most: f64) -> Verdict {
    let [times, cost_us, base_us] = [cost / base, cost, base].map(show);
    let measured = format!("{times} times: {cost_us} and {base_us} µs");
    Verdict { bound, measured, holds: cost <= base * most }
}

pub(super) async fn expiry(rig: &mut Rig, keys: u64) -> Outcome<Verdict> {
    let (partition, end) = (rig.node.partition("p"), Instant::now() + rig.seconds(30));
    let put = |n| {
        let partition = partition.clone();
        async move {
            let ttl = end.saturating_duration_since(Instant::now()).max(Duration::from_millis(1));
            // The TTL starts before the reply arrives, so the key expires at most one TTL after the
            // reply.
            partition.put_with_ttl(key(n), "v", ttl).await.map(|_| Instant::now() + ttl)
        }
    };
    let last = each(keys, 1024, put).await?.into_iter().max().unwrap_or(end);
    if !rig.pick(Instant::now() < end, true) {
        return Err("the keys were not all written before their expiry time".into());
    }
    sleep_until((last + Duration::from_secs(1)).into()).await;
    let samples = keys.min(1000);
    let get = |k| {
        let partition = partition.clone();
        async move { partition.get(key(k * (keys / samples))).await }
    };
    let (got, scanned) =
        tokio::join!(each(samples, 1000, get), scan(&partition, Range::all(), 1000));
    let (got, scanned) = (got?.into_iter().flatten().count(), scanned?);
    Ok(Verdict {
        bound: "no key is readable 1 s after its expiry",
        measured: format!("after 1 s, {got} of {samples} gets find a key; a scan finds {scanned}"),
        holds: got == 0 && scanned == 0,
    })
}
