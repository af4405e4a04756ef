//! A workload whose keys are overwritten and deleted in several tables, and its checker.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use libring::backup::{Loss, LossKind, Recovered};
use libring::{Bytes, Change, Data, JobOptions, LogId, Node, OpenError, Options, Range};
use ring_core::ring::shard_of;
use ring_core::rng::Rng;

/// What was acknowledged.
#[derive(Clone, Default)]
pub(super) struct Model {
    partitions: BTreeMap<String, BTreeMap<Bytes, Bytes>>,
    /// The keys whose deletion has failed with an unknown outcome.
    maybe_deleted: Vec<(String, Bytes)>,
    topics: BTreeMap<String, Vec<Bytes>>,
    /// The data of each job, or `None` once it is removed.
    queues: BTreeMap<String, Vec<(LogId, Option<String>)>>,
}

pub(super) fn options(dir: &Path) -> Options {
    let timers = tests::one::options(dir).timers;
    Options { data: Data::Dir(dir.into()), shards: SHARDS, timers, ..Options::default() }
}

/// Stops a node without a flush of its store.
pub(super) async fn kill(node: Node) {
    node.fail_stop();
    drop(node.close().await);
}

impl Model {
    /// Writes in rounds. Each ends with a new table, except the last, which is only in the WAL.
    pub(super) async fn fill(dir: &Path) -> Self {
        let (mut model, mut rng) = (Self::default(), Rng::new(1));
        for (round, changes) in [400, 150, 150, 40, 8].into_iter().enumerate() {
            let node = Node::open(options(dir)).await.expect("the member starts");
            model.write_keys(&node, &mut rng, changes).await;
            model.write_others(&node, &mut rng, round).await;
            if round == 0 {
                // Otherwise the WAL would have everything.
                node.compact(node.view().me, |_| ()).await.expect("the member works");
            }
            match round {
                4 => kill(node).await,
                _ => node.close().await.expect("the member works"),
            }
        }
        model
    }

    pub(super) fn keys(&self) -> usize {
        self.partitions.values().map(BTreeMap::len).sum()
    }

    pub(super) fn large_value(&self) -> Bytes {
        self.partitions["p0"][&b"large"[..]].clone()
    }

    async fn write_keys(&mut self, node: &Node, rng: &mut Rng, count: usize) {
        for name in (0..PARTITIONS).map(|k| format!("p{k}")) {
            let (keys, mut changes) =
                (self.partitions.entry(name.clone()).or_default(), Vec::new());
            for _ in 0..count {
                let value = rng.chance(2, 3).then(|| noise(rng, 8));
                changes.push(Change { key: key(rng), value });
            }
            if name == "p0" && count > 100 {
                changes.push(Change { key: "large".into(), value: Some(noise(rng, 2100)) });
            }
            for Change { key, value } in changes.clone() {
                keys.remove(&key);
                keys.extend(value.map(|value| (key, value)));
            }
            let partition = node.partition(&name);
            partition.batch(changes).await.expect("the member works");
            // These commands read the tables.
            let deleted = key(rng);
            partition.delete(deleted.clone()).await.expect("the member works");
            keys.remove(&deleted);
            let count = partition.increment("count", 1).await.expect("the member works");
            keys.insert("count".into(), count.to_string().into());
            let (value, ttl) = (noise(rng, 1), Duration::from_secs(3600));
            partition.put_with_ttl("ttl", value.clone(), ttl).await.expect("the member works");
            keys.insert("ttl".into(), value);
        }
    }

    async fn write_others(&mut self, node: &Node, rng: &mut Rng, round: usize) {
        for k in 0..3 {
            let (transaction, topic) = (node.transaction(), format!("topic-{k}"));
            for _ in 0..6 {
                let (name, key) = (format!("p{}", rng.below(PARTITIONS)), key(rng));
                let value = noise(rng, 8);
                transaction.put(&name, key.clone(), value.clone());
                transaction.append(&topic, value.clone());
                self.partitions.entry(name).or_default().insert(key, value.clone());
                self.topics.entry(topic.clone()).or_default().push(value);
            }
            transaction.commit().await.expect("the member works");

            let name = format!("queue-{k}");
            let (queue, jobs) = (node.queue::<String>(&name), self.queues.entry(name).or_default());
            for _ in 0..4 {
                let data = rng.next().to_string();
                let options = JobOptions::new().key(format!("key-{}", rng.below(3)));
                let id = queue.add_with(data.clone(), options).await.expect("the member works");
                jobs.push((id, Some(data)));
            }
            assert!(queue.remove(jobs[round * 2].0).await.expect("the member works"));
            jobs[round * 2].1 = None;
        }
    }

    /// Starts the damaged member. Each read must fail or be right. Where a scan fails, the next key
    /// is deleted, so that an entry needs the damaged block.
    pub(super) async fn check_served(&mut self, dir: &Path) {
        let options = Options { deadline: Duration::from_millis(250), ..options(dir) };
        let node = match Node::open(options).await {
            Ok(node) => node,
            // The block that locates the replicas is needed for a start.
            Err(OpenError::Store { .. }) => return,
            Err(error) => panic!("a damaged table prevents the start: {error}"),
        };
        for name in self.topics.keys() {
            let records = records(&node, name).await;
            assert!(records.is_none_or(|it| it == self.topics[name]), "{name} is served wrongly");
        }
        for (name, expected) in &self.queues {
            let jobs = jobs(&node, name, expected).await;
            assert!(jobs.is_none_or(|it| it == *expected), "{name} is served wrongly");
        }
        for (name, keys) in &mut self.partitions {
            let (found, is_complete) = scan(&node, name).await;
            let end = if is_complete { usize::MAX } else { found.len() };
            assert!(found.iter().eq(keys.iter().take(end)), "{name} is served wrongly");
            let partition = node.partition(name);
            for (key, value) in keys.clone().iter().skip(end).step_by(9) {
                let Ok(found) = partition.get(key.clone()).await else {
                    let key = key.clone();
                    match partition.delete(key.clone()).await {
                        Ok(_) => drop(keys.remove(&key)),
                        Err(_) => self.maybe_deleted.push((name.clone(), key)),
                    }
                    break;
                };
                assert_eq!(found.map(|it| it.value).as_ref(), Some(value), "{name} {key:?}");
            }
        }
        drop(node.close().await);
    }

    /// Checks that everything is right or reported. Returns the number of keys.
    pub(super) async fn check_recovered(&self, dir: &Path, report: &Recovered) -> usize {
        let node = Node::open(options(dir)).await.expect("the recovered member starts");
        let losses = |name: &str, kind: LossKind| -> Vec<&Loss> {
            let shard = shard_of(name.as_bytes(), SHARDS);
            let of_shard = report.shards.iter().filter(|it| it.shard == shard);
            let all = of_shard.flat_map(|it| &it.lost).filter(|it| it.kind == kind);
            all.filter(|it| it.name.as_ref().is_none_or(|its| its == name)).collect()
        };
        let is_named = |name, kind| losses(name, kind).iter().any(|it| it.name.is_some());
        let mut count = 0;
        for (name, keys) in &self.partitions {
            let (found, is_complete) = scan(&node, name).await;
            assert!(is_complete);
            for (key, value) in &found {
                assert_eq!(keys.get(key), Some(value), "{name} has a wrong {key:?}: {report:?}");
            }
            let lost = losses(name, LossKind::Keys);
            for key in keys.keys().filter(|key| !found.contains_key(*key)) {
                let covers = |loss: &&Loss| match loss.name {
                    Some(_) => loss.start <= key && loss.end.as_ref().is_none_or(|end| key < end),
                    None => found.is_empty(),
                };
                let may_be_deleted = self.maybe_deleted.contains(&(name.clone(), key.clone()));
                assert!(may_be_deleted || lost.iter().any(covers), "{name} {key:?}: {report:?}");
            }
            let ttl = node.partition(name).ttl("ttl").await.expect("the member works");
            let lacks_ttl = ttl.is_some_and(|ttl| ttl == libring::Ttl::Never);
            assert!(!lacks_ttl || !losses(name, LossKind::Expiries).is_empty(), "{report:?}");
            count += found.len();
        }
        let may_be_dropped =
            |name| !losses(name, LossKind::Topic).is_empty() || is_named(name, LossKind::Queue);
        for (name, expected) in &self.topics {
            let found = records(&node, name).await.expect("the member works");
            let is_reported = (found.is_empty() && may_be_dropped(name))
                || (expected.starts_with(&found) && is_named(name, LossKind::LastChanges));
            assert!(found == *expected || is_reported, "{name}: {report:?}");
        }
        for (name, expected) in &self.queues {
            let found = jobs(&node, name, expected).await.expect("the member works");
            let is_reported = (found.iter().all(|it| it.1.is_none()) && may_be_dropped(name))
                || is_named(name, LossKind::LastChanges);
            assert!(found == *expected || is_reported, "{name}: {report:?}");
            let options = JobOptions::new().key("key-0");
            node.queue(name).add_with(String::new(), options).await.expect("the queue works");
        }
        node.close().await.expect("the recovered member works");
        count
    }
}

/// The keys up to the first error, and whether there was none.
async fn scan(node: &Node, name: &str) -> (BTreeMap<Bytes, Bytes>, bool) {
    let (mut scan, mut found) = (node.partition(name).scan(Range::all()), BTreeMap::new());
    loop {
        match scan.next().await {
            Ok(Some(item)) => drop(found.insert(item.key, item.value)),
            ended => return (found, ended.is_ok()),
        }
    }
}

async fn records(node: &Node, name: &str) -> Option<Vec<Bytes>> {
    let all = node.topic(name).range(..).without_retry().collect().await;
    if all.is_err()
        && node.topic_statuses().await.is_ok_and(|all| all.iter().all(|it| it.info.topic != name))
    {
        return Some(Vec::new());
    }
    Some(all.ok()?.into_iter().map(|record| record.body).collect())
}

async fn jobs(
    node: &Node,
    name: &str,
    expected: &[(LogId, Option<String>)],
) -> Option<Vec<(LogId, Option<String>)>> {
    let (queue, mut found) = (node.queue::<String>(name), Vec::new());
    let exists = queue.status().await.ok()?.is_some();
    for &(id, _) in expected {
        let job = if exists { queue.get(id).await.ok()? } else { None };
        found.push((id, job.map(|job| String::from_utf8_lossy(&job.payload).into())));
    }
    Some(found)
}

fn key(rng: &mut Rng) -> Bytes {
    format!("key {:03}", rng.below(400)).into()
}

fn noise(rng: &mut Rng, words: usize) -> Bytes {
    (0..words).flat_map(|_| rng.next().to_le_bytes()).collect()
}

const SHARDS: u32 = 3;
const PARTITIONS: u64 = 6;
