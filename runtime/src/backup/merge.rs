//! Restores the keys of one partition that a running cluster lacks.
//!
//! The keys are written in *runs* of consecutive keys. A run first reads its keys, so that the
//! Raft log gets no value of a key that exists. It then writes the others in one transaction, which
//! expects each of them to be absent. Only that condition protects a concurrent write.

use std::mem;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ring_core::backup::Piece;
use ring_core::call::{Action, Reply, TransactionAction};
use ring_core::ids::len_u64;
use ring_core::shard::command::Expect;
use ring_core::shard::kv::command::{Expiry, KeyError, counted_bytes};
use ring_core::shard::transaction::command::{OPS_MAX, Op};
use tokio::task::JoinSet;

use super::control::Job;
use super::partition::{Ends, GONE, executor, keys_of, reopener, survey};
use super::{BackupError, Control};
use crate::error::Error;
use crate::node::metrics::look;
use crate::partition::keys::accepted;
use crate::partition::{Budget, Partition};
use crate::state::calls::wrong;
use crate::sys::locks::Mutex;

/// The result of [`Partition::restore_merging`]. Each key of the backup's partition counts once.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Merged {
    /// The keys that were absent, and were written.
    pub written: u64,
    /// The keys that exist, and were not changed.
    pub kept: u64,
    /// The keys that have expired, were ephemeral, or do not fit into their budget.
    pub skipped: u64,
}

impl Partition {
    /// Writes those keys of a backup's partition that this partition lacks. **Keys that were
    /// deleted since the backup therefore return.** `from` is the partition's name in the backup,
    /// or `None` for the name of this partition.
    ///
    /// No existing key is overwritten, even if it is written during the call, so the partition's
    /// writers need not stop. Keys that have expired are skipped. The others get their expiries as
    /// with [`Partition::restore`]. Evictable keys stay so, and are skipped if they do not fit into
    /// the unused part of the partition's budget.
    ///
    /// # Errors
    /// The partition is unchanged after any [`BackupError`] except [`BackupError::PartlyMerged`].
    /// The call is safe to repeat.
    #[doc(alias = "merge")]
    pub async fn restore_merging(
        &self,
        file: impl Into<PathBuf>,
        from: Option<&str>,
        control: Control,
    ) -> Result<Merged, BackupError> {
        let (partition, path) = (self.without_budget(), file.into());
        let name = from.unwrap_or(self.name()).to_owned();
        control.run(move |job| merge(&partition, &path, &name, job)).await
    }
}

fn merge(
    into: &Partition,
    path: &Path,
    name: &str,
    job: &mut Job<'_>,
) -> Result<Merged, BackupError> {
    let mut input = reopener(path)?;
    let executor = executor()?;
    let ends = survey(input()?, name, &into.shared().options.limits, job)?;
    let room = Arc::new(Room::new(executor.block_on(into.budget())?));
    let mut merge = Merge {
        into,
        name,
        ends,
        room,
        runs: JoinSet::new(),
        merged: Merged::default(),
        has_written: false,
    };
    let read = input()?.read(job, |piece, _| Ok(executor.block_on(merge.piece(&piece))?));
    // Also after a failure, so that no write follows the result.
    let written = executor.block_on(merge.wait_for_runs(0));
    match read.and(written.map_err(BackupError::from)) {
        Ok(()) => Ok(merge.merged),
        Err(error) if merge.has_written => Err(BackupError::PartlyMerged(error.into())),
        Err(error) => Err(error),
    }
}

struct Merge<'a> {
    into: &'a Partition,
    name: &'a str,
    ends: Ends,
    room: Arc<Room>,
    /// The runs in progress.
    runs: JoinSet<(Merged, Result<(), Error>)>,
    merged: Merged,
    /// Whether any change may have happened.
    has_written: bool,
}

/// A key of the backup.
struct Saved {
    key: Bytes,
    value: Bytes,
    expiry: Expiry,
}

/// The part of a partition's budget that a merge may fill. Merged keys count as the newest, so any
/// excess would evict the keys that were written since the backup.
struct Room {
    /// The budget in force. `None` if there is none, and the backup's applies.
    max_bytes: Option<u64>,
    used_bytes: Mutex<u64>,
}

impl Saved {
    /// What the key counts towards a budget.
    fn counted_bytes(&self) -> u64 {
        let Expiry::Evictable(_) = self.expiry else { return 0 };
        counted_bytes(self.key.len() + self.value.len())
    }
}

impl Room {
    fn new(budget: Option<Budget>) -> Self {
        let used_bytes = Mutex::new(budget.map_or(0, |budget| budget.bytes));
        Self { max_bytes: budget.map(|budget| budget.max_bytes), used_bytes }
    }

    /// Gives an evictable key the budget in force, and reserves room for it. Returns false if it
    /// does not fit.
    fn reserve(&self, saved: &mut Saved) -> bool {
        let Expiry::Evictable(evictable) = &mut saved.expiry else { return true };
        let max_bytes = self.max_bytes.unwrap_or(evictable.max_bytes);
        evictable.max_bytes = max_bytes;
        let mut used_bytes = self.used_bytes.lock();
        let fits = saved.counted_bytes() <= max_bytes.saturating_sub(*used_bytes);
        if fits {
            *used_bytes += saved.counted_bytes();
        }
        fits
    }

    fn release(&self, unwritten: &[Saved]) {
        *self.used_bytes.lock() -= unwritten.iter().map(Saved::counted_bytes).sum::<u64>();
    }
}

impl Merge<'_> {
    /// Divides the keys of a piece into runs that fit into a transaction, and starts them.
    async fn piece(&mut self, piece: &Piece) -> Result<(), Error> {
        let (into, name) = (self.into, self.name);
        let mut keys = keys_of(piece, name).peekable();
        if keys.peek().is_none() {
            return Ok(());
        }
        let limits = &into.shared().options.limits;
        let keys_max = limits.batch_ops.min(OPS_MAX) / 2;
        let now_ms = look(into.shared(), |view, _| view.wall_ms()).await?;
        let (mut run, mut bytes) = (Vec::new(), 0);
        for (key, value) in keys {
            let expiry = self.ends.get(&key[..]).copied().unwrap_or_default();
            if expiry == GONE || matches!(expiry.plain(), Expiry::At(ms) if ms <= now_ms) {
                self.merged.skipped += 1;
                continue;
            }
            // The condition and the put each name the partition and the key.
            let weight = 2 * (into.name().len() + key.len()) + value.len();
            if run.len() >= keys_max || bytes + weight > limits.batch_bytes {
                self.start(mem::take(&mut run)).await?;
                bytes = 0;
            }
            bytes += weight;
            run.push(Saved { key, value, expiry });
        }
        self.start(run).await
    }

    async fn start(&mut self, run: Vec<Saved>) -> Result<(), Error> {
        if run.is_empty() {
            return Ok(());
        }
        self.wait_for_runs(RUNS_MAX - 1).await?;
        let (into, room) = (self.into.clone(), Arc::clone(&self.room));
        self.runs.spawn(async move {
            let mut merged = Merged::default();
            let result = merge_run(&into, &room, run, &mut merged).await;
            (merged, result)
        });
        Ok(())
    }

    /// Waits until at most `left` runs are in progress, and returns the first failure.
    async fn wait_for_runs(&mut self, left: usize) -> Result<(), Error> {
        let mut first = Ok(());
        while self.runs.len() > left
            && let Some(ended) = self.runs.join_next().await
        {
            let (run, result) = ended.expect("a run is never aborted, and does not panic");
            self.merged.written += run.written;
            self.merged.kept += run.kept;
            self.merged.skipped += run.skipped;
            self.has_written |=
                run.written > 0 || result.as_ref().is_err_and(Error::is_outcome_unknown);
            first = first.and(result);
        }
        first
    }
}

/// Writes the absent keys of a run, and counts all of them in `merged`.
async fn merge_run(
    into: &Partition,
    room: &Room,
    run: Vec<Saved>,
    merged: &mut Merged,
) -> Result<(), Error> {
    let mut parts = vec![run];
    while let Some(part) = parts.pop() {
        let mut first = merge_part(into, room, part, merged).await?;
        // Halve the rest, or a busy writer could have the whole run sent again for each key.
        let second = first.split_off(first.len() / 2);
        parts.extend([second, first].into_iter().filter(|half| !half.is_empty()));
    }
    Ok(())
}

/// Makes one attempt at some keys of a run. Returns those that need another, because a key was
/// created meanwhile, or because the existing values are too large for one read.
async fn merge_part(
    into: &Partition,
    room: &Room,
    mut part: Vec<Saved>,
    merged: &mut Merged,
) -> Result<Vec<Saved>, Error> {
    let mut found = match into.get_many(part.iter().map(|saved| saved.key.clone())).await {
        Err(Error::Key(KeyError::TooLarge)) if part.len() > 1 => return Ok(part),
        found => found?.into_iter(),
    };
    let all = part.len();
    part.retain(|_| found.next().flatten().is_none());
    let absent = part.len();
    part.retain_mut(|saved| room.reserve(saved));
    merged.kept += len_u64(all - absent);
    merged.skipped += len_u64(absent - part.len());
    let Some(existing) = put_if_absent(into, &part).await? else {
        merged.written += len_u64(part.len());
        return Ok(Vec::new());
    };
    room.release(&part);
    part.retain(|saved| saved.key != existing);
    merged.kept += 1;
    Ok(part)
}

/// Writes all keys if all are absent. Otherwise writes none, and returns one that exists.
async fn put_if_absent(into: &Partition, run: &[Saved]) -> Result<Option<Bytes>, Error> {
    if run.is_empty() {
        return Ok(None);
    }
    // A key of the greatest size does not fit into a transaction with its condition.
    if let [Saved { key, value, expiry }] = run {
        let put = into.compare_and_set_with(key.clone(), ABSENT, value.clone(), *expiry).await?;
        return Ok((!put.swapped).then(|| key.clone()));
    }
    let partition = Bytes::copy_from_slice(into.name().as_bytes());
    let ops = run.iter().flat_map(|&Saved { ref key, ref value, expiry }| {
        let expect = Op::Expect { partition: partition.clone(), key: key.clone(), expect: ABSENT };
        let (partition, key, value) = (partition.clone(), key.clone(), value.clone());
        [expect, Op::PutWith { partition, key, value, expiry }]
    });
    let commit = Action::Transaction(TransactionAction::Commit { ops: ops.collect() });
    let reply = accepted(into.shared().calls.ask("", commit, into.deadline()).await?)?;
    if reply.is_committed() {
        return Ok(None);
    }
    let Reply::Conflict(conflict) = reply else { return wrong(&reply) };
    Ok(Some(conflict.key))
}

const ABSENT: Expect<Bytes> = Expect::Value(None);
/// The maximum number of runs in progress. A run takes two round trips, which the others overlap.
const RUNS_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Data, Node, Options};

    /// The key "b" stands for one that is created after the read of its run.
    #[tokio::test]
    async fn a_run_with_an_existing_key_writes_nothing() {
        let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
        let into = node.partition("p");
        into.put("b", "new").await.unwrap();
        let saved =
            |key| Saved { key: Bytes::from(key), value: "old".into(), expiry: Expiry::Never };
        let run = ["a", "b", "c"].map(saved);

        for part in [&run[..], &run[1..2]] {
            assert_eq!(put_if_absent(&into, part).await, Ok(Some("b".into())));
        }
        assert_eq!(into.get("b").await.unwrap().unwrap().value, "new");
        assert_eq!(into.info().await.unwrap().keys, 1);
    }
}
