//! Partitions: replicated maps of keys to values.

pub(crate) mod scan;
pub(crate) mod watch;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Consistency, KeyLife, Reply};
use ring_core::error::Refused;
use ring_core::ids::{GroupId, LogIndex, MemberId, Revision, Term};
use ring_core::shard::command::{Change, Expect};
use ring_core::shard::semaphore::command::SemaphoreOutcome;
use tokio::sync::oneshot;

use self::scan::{Range, Scan};
use self::watch::Watch;
use crate::error::{Error, SemaphoreError};
use crate::node::Inner;
use crate::request::Requests;
use crate::shared::calls::{Answer, wrong};

/// A partition: a replicated map of keys to values, both byte strings, ordered by key. Cheap to
/// clone; the node stays up while there is one.
///
/// A partition exists as soon as something is written to it. All calls are linearizable unless they
/// say otherwise, go through any member or client, and end within their deadline. Errors are those
/// of [`Error`]; after one whose [`Error::is_outcome_unknown`] is true a change may have happened,
/// after any other it did not.
#[derive(Clone, Debug)]
pub struct Partition {
    node: Arc<Inner>,
    name: Arc<str>,
    deadline: Duration,
}

/// A key's value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Value {
    /// The value.
    pub value: Bytes,
    /// When it last changed: rises with each change in the partition's shard.
    pub revision: Revision,
}

/// A key's value as one replica has it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Local {
    /// The value; none: no such key.
    pub value: Option<Value>,
    /// How stale it can be, at most: every write that was acknowledged longer than this before the
    /// answer came is seen. It is the time since the replica last proved to its leader's majority
    /// that it lacks nothing, so it grows while the replica is cut off. None: it has not done so
    /// since it was started.
    ///
    /// Time in which a hypervisor held the whole machine, for a snapshot or to move it, is not in
    /// it: no clock of the machine counts that. It is right again when the replica hears its
    /// leader.
    pub staleness: Option<Duration>,
}

/// How a compare-and-set ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Compared {
    /// Whether the key was as expected and is now set.
    pub swapped: bool,
    /// The key's revision now; 0 when it does not exist.
    pub revision: Revision,
}

/// Numbers about a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Info {
    /// The shard that holds it.
    pub shard: GroupId,
    /// The members that hold replicas of the shard.
    pub replicas: Vec<MemberId>,
    /// The shard's leader, as far as known.
    pub leader: Option<MemberId>,
    /// Keys in the partition.
    pub keys: u64,
    /// Bytes of keys and values in it.
    pub bytes: u64,
    /// The revision of the shard's last change.
    pub revision: Revision,
    /// The last entry of the shard's log that the asked replica had applied...
    pub applied: LogIndex,
    /// ... and its term.
    pub applied_term: Term,
}

impl Partition {
    pub(crate) fn new(node: Arc<Inner>, name: &str) -> Self {
        let deadline = node.shared().options.deadline;
        Self { node, name: name.into(), deadline }
    }

    /// The same partition, whose calls wait this long.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self { deadline, ..self.clone() }
    }

    /// How long its calls wait.
    pub(crate) fn deadline(&self) -> Duration {
        self.deadline
    }

    pub(crate) fn shared(&self) -> &Arc<crate::shared::Shared> {
        self.node.shared()
    }

    pub(crate) fn node(&self) -> &Inner {
        &self.node
    }

    pub(crate) fn requests(&self) -> &Requests {
        &self.node.requests
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sets a key; says at which revision.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Error> {
        let (key, value) = (key.into(), value.into());
        let reply = self.call(Action::Put { key, value }).await?;
        let Reply::Written { revision } = reply else {
            return wrong(&reply);
        };
        Ok(revision)
    }

    /// Sets a key that ends after this time, if it is not written again: never earlier, and little later. Those who
    /// watch it see it removed.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn put_for(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        time: Duration,
    ) -> Result<Revision, Error> {
        self.put_with_life(key.into(), value.into(), KeyLife::For(time)).await
    }

    /// Sets a key with a time to live (TTL). This is an alias of [`Partition::put_for`].
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn put_with_ttl(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Result<Revision, Error> {
        self.put_for(key, value, ttl).await
    }

    /// Sets a key that lives as long as this node: when it is closed, or dead or cut off for ten seconds, the key is
    /// removed. So others see who offers a service. [`Event::LeaseLost`] with an empty name says that it happened while
    /// this node lives: put the key again then.
    ///
    /// [`Event::LeaseLost`]: crate::Event::LeaseLost
    ///
    /// # Errors
    /// See [`Partition`].
    #[doc(alias("ephemeral", "put_ephemeral"))]
    pub async fn put_while_up(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Error> {
        self.put_with_life(key.into(), value.into(), KeyLife::WithNode).await
    }

    async fn put_with_life(
        &self,
        key: Bytes,
        value: Bytes,
        life: KeyLife,
    ) -> Result<Revision, Error> {
        let reply = self.call(Action::PutLiving { key, value, life }).await?;
        if let Reply::Written { revision } = reply {
            Ok(revision)
        } else if reply == Reply::Semaphore(SemaphoreOutcome::Full) {
            Err(SemaphoreError::Full.into())
        } else if reply == Reply::Semaphore(SemaphoreOutcome::NotHeld) {
            Err(SemaphoreError::Lost.into())
        } else {
            wrong(&reply)
        }
    }

    /// The value of a key; none: no such key.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<Option<Value>, Error> {
        let action = Action::Get { key: key.into(), consistency: Consistency::Linearizable };
        let reply = self.call(action).await?;
        let Reply::Value(found) = reply else {
            return wrong(&reply);
        };
        Ok(found.map(|(value, revision)| Value { value, revision }))
    }

    /// The value of a key as some replica has it, this member's own if it has one: it may be stale,
    /// says how stale, and needs no majority.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn get_local(&self, key: impl Into<Bytes>) -> Result<Local, Error> {
        let action = Action::Get { key: key.into(), consistency: Consistency::Local };
        let reply = self.call(action).await?;
        let Reply::Local { found, age } = reply else {
            return wrong(&reply);
        };
        let value = found.map(|(value, revision)| Value { value, revision });
        Ok(Local { value, staleness: age })
    }

    /// Removes a key; says whether it existed.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<bool, Error> {
        let reply = self.call(Action::Delete { key: key.into() }).await?;
        let Reply::Deleted { existed, .. } = reply else {
            return wrong(&reply);
        };
        Ok(existed)
    }

    /// Sets a key, or removes it when `value` is none, if it is as expected.
    ///
    /// # Errors
    /// See [`Partition`]. A key that was not as expected is no error: see [`Compared::swapped`].
    pub async fn compare_and_set(
        &self,
        key: impl Into<Bytes>,
        expect: Expect<Bytes>,
        value: Option<Bytes>,
    ) -> Result<Compared, Error> {
        let action = Action::CompareAndSet { key: key.into(), expect, value };
        let reply = self.call(action).await?;
        let Reply::Compared { swapped, revision } = reply else {
            return wrong(&reply);
        };
        Ok(Compared { swapped, revision })
    }

    /// Makes several changes at one revision: all of them or none. A later one on a key wins.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn batch(&self, changes: Vec<Change<Bytes>>) -> Result<Revision, Error> {
        let reply = self.call(Action::Batch { changes }).await?;
        let Reply::Written { revision } = reply else {
            return wrong(&reply);
        };
        Ok(revision)
    }

    /// Reads a range of keys, all from one consistent state of the partition.
    #[must_use]
    pub fn scan(&self, range: Range) -> Scan {
        Scan::new(self.clone(), range)
    }

    /// What changes in a range of keys from now on.
    ///
    /// # Errors
    /// See [`Partition`]; [`Refused::Invalid`] for a range that is reversed or limited.
    pub async fn watch(&self, range: Range) -> Result<Watch, Error> {
        let mut watch = self.watch_after(range, Revision(0))?;
        watch.begin_now().await?;
        Ok(watch)
    }

    /// What changes in a range of keys after a revision: that of a scan, or of another watch of
    /// this partition.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for a range that is reversed or limited.
    pub fn watch_after(&self, range: Range, revision: Revision) -> Result<Watch, Error> {
        if range.reverse || range.limit.is_some() {
            let what = "a watch of a range that is reversed or limited";
            return Err(Refused::Invalid { what }.into());
        }
        Ok(Watch::new(self.clone(), range.from, range.to, revision))
    }

    /// Numbers about the partition. Its keys are counted: that takes a while on a large one.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn info(&self) -> Result<Info, Error> {
        let reply = self.call(Action::Info).await?;
        let Reply::Info { info, replicas, leader } = reply else {
            return wrong(&reply);
        };
        Ok(Info {
            shard: info.group,
            replicas,
            leader,
            keys: info.keys,
            bytes: info.bytes,
            revision: info.revision,
            applied: info.applied,
            applied_term: info.applied_term,
        })
    }

    /// Begins a call.
    pub(crate) fn ask(&self, action: Action) -> Result<oneshot::Receiver<Answer>, Error> {
        self.node.shared().calls.call(&self.name, action, self.deadline)
    }

    async fn call(&self, action: Action) -> Result<Reply, Error> {
        self.node.shared().calls.ask(&self.name, action, self.deadline).await
    }
}
