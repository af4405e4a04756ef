//! Transactions: changes of partitions, semaphores and topics that happen together or not at all.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Conflict, Consistency, Failure, Reply, TransactionAction};
use ring_core::error::Refused;
use ring_core::ids::{Revision, Token, len_u64};
use ring_core::rng::Rng;
use ring_core::shard::command::Expect;
use ring_core::shard::topic::command::{ProcOp, TopicOp};
use ring_core::shard::topic::id::{ClaimToken, LogId};
use ring_core::shard::transaction::command::{Op, OpenTransactions, RANGE_KEYS_MAX};
use tokio::sync::oneshot;

use crate::error::{Error, ScanError, SemaphoreError};
use crate::node::Node;
use crate::partition::scan::{Item, Range};
use crate::partition::{Partition, Value};
use crate::semaphore::Lease;
use crate::shared::calls::wrong;
use crate::sys::coop::on_any_executor;
use crate::sys::locks::Mutex;
use crate::topic::{Appends, accepted};

/// Reads and changes of any partitions. [`Transaction::commit`] makes all changes at one moment, if
/// all that was read is unchanged then. Before that it holds no lock; to drop it is to abort it.
///
/// Its reads see its own changes. Two reads may be of different moments; then it does not commit.
#[derive(Debug)]
#[must_use = "nothing changes before it is committed"]
pub struct Transaction {
    node: Node,
    deadline: Duration,
    gathered: Mutex<Gathered>,
}

#[derive(Debug, Default)]
struct Gathered {
    /// By partition and key, what was found first.
    reads: BTreeMap<(Bytes, Bytes), Option<Value>>,
    scans: Vec<Op<Bytes>>,
    /// Expectations, releases and acks.
    stated: Vec<Op<Bytes>>,
    /// By partition and key, the last change.
    changes: BTreeMap<(Bytes, Bytes), Option<Bytes>>,
    logs: Appends,
}

/// Why a commit failed.
enum NotCommitted {
    /// Something that was read has changed, so another try may succeed.
    Stale(Box<Conflict>),
    Failed(Error),
}

impl Node {
    /// Begins a transaction that the caller commits. [`Node::transact`] also repeats one.
    pub fn transaction(&self) -> Transaction {
        let deadline = self.inner.shared.options.deadline;
        Transaction { node: self.clone(), deadline, gathered: Mutex::default() }
    }

    /// Runs `work` in a transaction and commits it. If something that it read has changed, `work`
    /// runs again after a random pause, so it must have no other effects.
    ///
    /// ```
    /// # async fn rename(node: &libring::Node) -> Result<(), libring::Error> {
    /// node.transact(async |t| {
    ///     if let Some(order) = t.get("open", "17").await? {
    ///         t.delete("open", "17");
    ///         t.put("shipped", "17", order);
    ///     }
    ///     Ok(())
    /// })
    /// .await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The error of `work`, unless its reads were stale; nothing changed. [`Error::Conflict`] when
    /// an expectation fails, or conflicts last until the node's deadline. Those of
    /// [`Transaction::commit`]: after an unknown outcome `work` never runs again.
    pub async fn transact<T, E: From<Error>>(
        &self,
        work: impl AsyncFnOnce(&Transaction) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        self.transact_within(self.inner.shared.options.deadline, work).await
    }

    /// As [`Node::transact`]. No try begins after `deadline`, and each call may take that long.
    ///
    /// # Errors
    /// As [`Node::transact`].
    pub async fn transact_within<T, E: From<Error>>(
        &self,
        deadline: Duration,
        work: impl AsyncFnOnce(&Transaction) -> Result<T, E> + Clone,
    ) -> Result<T, E> {
        let clock = &self.inner.shared.clock;
        let end = clock.instant() + deadline;
        let mut longest = PAUSE_FIRST;
        loop {
            let transaction = self.transaction().with_deadline(deadline);
            let done = work.clone()(&transaction).await;
            // An error may come of reads that show a state which never was.
            if done.is_err() && !transaction.gathered.lock().keep_reads_only() {
                return done;
            }
            let conflict = match transaction.send().await {
                Ok(_) => return done,
                Err(NotCommitted::Failed(error)) => return done.and(Err(error.into())),
                Err(NotCommitted::Stale(conflict)) => conflict,
            };
            drop(done);
            let pause = Rng::new(RandomState::new().hash_one(())).duration(Duration::ZERO, longest);
            if clock.instant() + pause >= end {
                return Err(Error::Conflict(conflict).into());
            }
            self.inner.alarm(pause).await;
            longest = PAUSE_MAX.min(longest * 2);
        }
    }

    /// The shards in which transactions are open, with the parts in doubt and the locked keys. A
    /// shard that does not answer within `deadline` is left out: its outage is the usual reason why
    /// parts in the others are in doubt.
    ///
    /// # Errors
    /// [`Failure::Older`] in a cluster without transactions; the node has ended.
    pub async fn open_transactions(
        &self,
        deadline: Duration,
    ) -> Result<Vec<OpenTransactions>, Error> {
        let shared = &self.inner.shared;
        let ask = |shard| {
            let action = Action::Transaction(TransactionAction::Open { shard });
            shared.calls.call("", action, deadline)
        };
        let mut all = Vec::new();
        for answer in shared.shards().map(ask).collect::<Result<Vec<_>, Error>>()? {
            match on_any_executor(answer).await.unwrap_or(Err(Refused::Halted.into())) {
                Ok(Reply::Transactions(open)) => all.push(*open),
                Ok(other) => return wrong(&other),
                Err(Error::Failed(Failure::Deadline)) => {}
                Err(error) => return Err(error),
            }
        }
        all.retain(|open| open.prepared > 0 || open.decided > 0);
        Ok(all)
    }
}

impl Transaction {
    /// The same with another deadline for each read and for the commit.
    pub fn with_deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// The value of a key. The transaction commits only if nobody else has changed the key since.
    ///
    /// # Errors
    /// As [`Partition::get`].
    pub async fn get(
        &self,
        partition: &str,
        key: impl Into<Bytes>,
    ) -> Result<Option<Bytes>, Error> {
        let place = (name(partition), key.into());
        if let Some(known) = self.gathered.lock().known(&place) {
            return Ok(known);
        }
        let found = self.partition(partition).get(place.1.clone()).await?;
        let mut gathered = self.gathered.lock();
        Ok(gathered.reads.entry(place).or_insert(found).as_ref().map(|found| found.value.clone()))
    }

    /// The keys of a range with their values. The transaction commits only if nobody else has
    /// changed, added or removed a key since, as far as the range was read.
    ///
    /// # Errors
    /// [`Refused::TooLarge`] for more than 4,096 keys; [`Failure::Interrupted`] when the replica
    /// was lost between two pages; those of [`Partition::get`].
    pub async fn scan(&self, partition: &str, range: Range) -> Result<Vec<(Bytes, Bytes)>, Error> {
        if range.limit == Some(0) {
            return Ok(Vec::new());
        }
        let own = self.gathered.lock().changes_in(partition, &range);
        let removed = len_u64(own.iter().filter(|(_, value)| value.is_none()).count());
        let most = len_u64(RANGE_KEYS_MAX);
        let wanted = range.limit.unwrap_or(u64::MAX).saturating_add(removed).min(most + 1);
        let items = self.fetch(partition, range.clone().limit(wanted)).await?;
        let len = len_u64(items.len());
        if len > most {
            let what = "transaction (keys in scanned ranges)";
            return Err(Refused::TooLarge { what, len, limit: most }.into());
        }
        self.gathered.lock().scans.push(condition(partition, &range, &items, len == wanted));

        let stored = items.into_iter().map(|item| (item.key, Some(item.value)));
        let mut merged: BTreeMap<Bytes, Option<Bytes>> = stored.collect();
        merged.extend(own);
        let shown = merged.into_iter().filter_map(|(key, value)| Some((key, value?)));
        let limit = range.limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX);
        Ok(match range.reverse {
            true => shown.rev().take(limit).collect(),
            false => shown.take(limit).collect(),
        })
    }

    /// Sets a key. Of several changes of one key the last counts.
    pub fn put(&self, partition: &str, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.gathered.lock().changes.insert((name(partition), key.into()), Some(value.into()));
    }

    /// Removes a key.
    pub fn delete(&self, partition: &str, key: impl Into<Bytes>) {
        self.gathered.lock().changes.insert((name(partition), key.into()), None);
    }

    /// The transaction commits only if the key is as expected, before the transaction's own
    /// changes. With a `put` this is a compare-and-set.
    pub fn expect(&self, partition: &str, key: impl Into<Bytes>, expect: Expect<Bytes>) {
        let op = Op::Expect { partition: name(partition), key: key.into(), expect };
        self.gathered.lock().stated.push(op);
    }

    /// Gives a lease back with the commit. The transaction commits only if the lease is still held.
    /// While the commit is under way [`Lease::is_held`] is false.
    pub fn release(&self, lease: &Lease) {
        self.release_as(lease.name(), lease.holder().clone(), lease.token());
    }

    /// As [`Transaction::release`], for a holder of [`crate::Semaphore::acquire_as`].
    pub fn release_as(&self, semaphore: &str, holder: impl Into<Bytes>, token: Token) {
        let op = Op::Release { name: name(semaphore), holder: holder.into(), token };
        self.gathered.lock().stated.push(op);
    }

    /// Adds a log to a topic with the commit.
    pub fn append(&self, topic: &str, body: impl Into<Bytes>) {
        self.gathered.lock().logs.push(topic.as_bytes(), body.into());
    }

    /// Acks a claim with the commit. If the claim has ended the commit fails with [`Error::Topic`],
    /// unless another of its conditions fails first. So all changes happen once for the
    /// claim's logs.
    pub fn ack(&self, token: &ClaimToken) {
        let op = TopicOp::Proc { name: token.name.clone(), op: ProcOp::Ack(token.id) };
        self.gathered.lock().stated.push(Op::Topic { topic: token.topic.clone(), op });
    }

    /// Makes all changes or none. Without changes it confirms that all reads are of one moment.
    ///
    /// # Errors
    /// [`Error::Conflict`] names a key that is not as it was read or expected.
    /// [`SemaphoreError::NotHeld`] says that a lease had ended, [`Failure::Locked`] that other
    /// transactions were in the way until the deadline, [`Refused::TooLarge`] which limit was
    /// passed. Nothing changed, unless [`Error::is_outcome_unknown`].
    pub async fn commit(self) -> Result<(), Error> {
        self.commit_with_ids().await.map(|_| ())
    }

    /// As [`Transaction::commit`]. Answers the ids of its logs, in the order of `append`.
    ///
    /// # Errors
    /// As [`Transaction::commit`].
    pub async fn commit_with_ids(self) -> Result<Vec<LogId>, Error> {
        self.send().await.map_err(|failed| match failed {
            NotCommitted::Stale(conflict) => Error::Conflict(conflict),
            NotCommitted::Failed(error) => error,
        })
    }

    async fn send(self) -> Result<Vec<LogId>, NotCommitted> {
        let Gathered { reads, scans, stated, changes, mut logs } = self.gathered.into_inner();
        let remembered = reads.len() + scans.len();
        let reads = reads.into_iter().map(|((partition, key), found)| {
            let expect = Expect::Revision(found.map_or(Revision(0), |found| found.revision));
            Op::Expect { partition, key, expect }
        });
        let changes = changes.into_iter().map(|((partition, key), value)| match value {
            Some(value) => Op::Put { partition, key, value },
            None => Op::Delete { partition, key },
        });
        let ops = reads.chain(scans).chain(stated.iter().cloned()).chain(changes);
        let ops = ops.chain(logs.take_ops()).collect();
        let (answer, answered) = oneshot::channel();
        let done = move |_, result| drop(answer.send(result));
        self.node.submit_transaction(ops, Some(self.deadline), done)?;
        let reply = on_any_executor(answered)
            .await
            .unwrap_or(Err(Failure::Closed { maybe: true }.into()))?;
        let reply = accepted(reply)?;
        if reply.is_committed() {
            return Ok(logs.ids(if let Reply::Appended(firsts) = &reply {
                firsts
            } else {
                &[]
            })?);
        }
        let Reply::Conflict(conflict) = reply else { return Ok(wrong(&reply)?) };
        let place = usize::try_from(conflict.op).unwrap_or(usize::MAX).checked_sub(remembered);
        Err(match place.and_then(|place| stated.get(place)) {
            None => NotCommitted::Stale(conflict),
            Some(Op::Release { .. }) => NotCommitted::Failed(SemaphoreError::NotHeld.into()),
            Some(_) => NotCommitted::Failed(Error::Conflict(conflict)),
        })
    }

    async fn fetch(&self, partition: &str, range: Range) -> Result<Vec<Item>, Error> {
        let mut scan = self.partition(partition).scan(range.consistency(Consistency::Linearizable));
        let mut items = Vec::new();
        loop {
            match scan.next().await {
                Ok(Some(item)) => items.push(item),
                Ok(None) => return Ok(items),
                Err(ScanError::Interrupted { .. }) => return Err(Failure::Interrupted.into()),
                Err(ScanError::Call(error)) => return Err(error),
            }
        }
    }

    fn partition(&self, name: &str) -> Partition {
        self.node.partition(name).with_deadline(self.deadline)
    }
}

impl Gathered {
    /// The value of a key, if the transaction has changed or read it.
    fn known(&self, place: &(Bytes, Bytes)) -> Option<Option<Bytes>> {
        let read = || Some(self.reads.get(place)?.as_ref().map(|found| found.value.clone()));
        self.changes.get(place).cloned().or_else(read)
    }

    fn changes_in(&self, partition: &str, range: &Range) -> Vec<(Bytes, Option<Bytes>)> {
        let from = self.changes.range((name(partition), range.from.clone())..);
        from.take_while(|((of, key), _)| {
            of == partition && range.to.as_ref().is_none_or(|to| key < to)
        })
        .map(|((_, key), value)| (key.clone(), value.clone()))
        .collect()
    }

    /// Drops all but the reads. False if they are too few to be of different moments.
    fn keep_reads_only(&mut self) -> bool {
        self.stated.clear();
        self.changes.clear();
        self.logs = Appends::default();
        self.reads.len() + self.scans.len() > 1
    }
}

impl From<Error> for NotCommitted {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The condition that a range still has these items. A scan that `is_cut` by its limit has seen
/// nothing beyond its last key.
fn condition(partition: &str, range: &Range, items: &[Item], is_cut: bool) -> Op<Bytes> {
    let (mut from, mut to) = (range.from.clone(), range.to.clone());
    match items.last().filter(|_| is_cut) {
        Some(last) if range.reverse => from = last.key.clone(),
        Some(last) => to = Some([&last.key[..], &[0]].concat().into()),
        None => {}
    }
    let keys = u32::try_from(items.len()).unwrap_or(u32::MAX);
    let revision = items.iter().map(|item| item.revision).max().unwrap_or_default();
    Op::ExpectRange { partition: name(partition), from, to, keys, revision }
}

fn name(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// The longest pause after the first conflict. It doubles with each, up to `PAUSE_MAX`.
const PAUSE_FIRST: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(250);
