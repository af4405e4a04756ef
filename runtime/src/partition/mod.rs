//! Partitions: replicated maps of keys to values.

pub(crate) mod keys;
mod list;
pub(crate) mod mirror;
pub(crate) mod scan;
pub(crate) mod watch;

use std::str::Utf8Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Consistency, KeyAction, Reply};
use ring_core::ids::{GroupId, LogIndex, MemberId, Revision, Term};
use ring_core::shard::command::{Change, Expect};
use ring_core::shard::kv::command::Expiry;
use ring_core::shard::kv::query::BudgetUse;
use tokio::sync::oneshot;

use self::scan::{Range, Scan};
use self::watch::Watch;
use crate::error::Error;
use crate::key::IntoKey;
use crate::node::Inner;
use crate::request::Requests;
use crate::state::calls::{Answer, wrong};

/// A replicated key-value map, ordered by key. Keys and values are byte strings. The handle is
/// cheap to clone and keeps the node up.
///
/// The first write creates the partition. Calls are linearizable unless documented otherwise, work
/// through any member or client, and end within their deadline. They fail with an [`Error`]. A
/// failed write may have taken effect if [`Error::is_outcome_unknown`] is true, and otherwise did
/// not.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// use libring::Expect;
///
/// let users = node.partition("users");
/// let revision = users.put("ada", "countess").await?;
///
/// // Only the first of two writers that have seen this revision succeeds.
/// let seen = Expect::Revision(revision);
/// assert!(users.compare_and_set("ada", seen.clone(), Some("author".into())).await?.swapped);
/// assert!(!users.compare_and_set("ada", seen, Some("poet".into())).await?.swapped);
/// # Ok(node.close().await?) }
/// ```
#[derive(Clone, Debug)]
pub struct Partition {
    node: Arc<Inner>,
    name: Arc<str>,
    deadline: Duration,
    /// The budget of the writes that have a TTL or a time, if they are evictable.
    max_bytes: Option<u64>,
}

/// A key's value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Value {
    /// The value.
    pub value: Bytes,
    /// The revision of the key's last change. Revisions increase with each change in the shard.
    pub revision: Revision,
}

/// The result of a local read: a key's value on one replica, which may be stale.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Local {
    /// The value, or `None` if the key does not exist.
    pub value: Option<Value>,
    /// An upper bound on staleness: the read reflects every write that was acknowledged more than
    /// this long before the call returned. The bound is the time since the replica last
    /// confirmed that it was up to date. That confirmation involves the leader and a majority. The
    /// bound therefore grows while the replica is disconnected. `None` if the replica has had no
    /// such confirmation since it started.
    ///
    /// The bound excludes time during which a hypervisor paused the machine for a snapshot or a
    /// migration, because no clock on the machine counts that time. The bound is correct again once
    /// the replica hears from its leader.
    pub staleness: Option<Duration>,
}

/// The result of a compare-and-set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Compared {
    /// Whether the key matched the expectation and was written.
    pub swapped: bool,
    /// The key's current revision, or 0 if the key does not exist.
    pub revision: Revision,
}

/// The placement and statistics of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Info {
    /// The shard that holds the partition.
    pub shard: GroupId,
    /// The members that hold replicas of the shard.
    pub replicas: Vec<MemberId>,
    /// The members whose replicas vote now. They differ from `replicas` while the shard moves.
    pub voters: Vec<MemberId>,
    /// The shard's leader, if known.
    pub leader: Option<MemberId>,
    /// The number of keys in the partition.
    pub keys: u64,
    /// The total size of the keys and values, in bytes.
    pub bytes: u64,
    /// The revision of the shard's last change.
    pub revision: Revision,
    /// The index of the last Raft log entry that the queried replica had applied.
    pub applied: LogIndex,
    /// The term of that entry.
    pub applied_term: Term,
    /// The use of the partition's [budget](Partition::with_max_bytes). `None` if the partition has
    /// no evictable key, or if a member of 0.8.0 has served the call.
    pub budget: Option<Budget>,
}

/// The use of a partition's [budget](Partition::with_max_bytes).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Budget {
    /// The budget in force, which is that of the newest evictable key.
    pub max_bytes: u64,
    /// What the evictable keys count towards the budget: each its size with its value, and at least
    /// 1 KiB.
    pub bytes: u64,
    /// The number of evictable keys.
    pub keys: u64,
    /// The number of keys that the queried replica has evicted. It restarts at 0 with that replica,
    /// and when the partition has no evictable key left.
    pub evictions: u64,
}

impl Budget {
    fn of(BudgetUse { max_bytes, bytes, keys, evictions }: BudgetUse) -> Self {
        Self { max_bytes, bytes, keys, evictions }
    }
}

impl Value {
    /// Returns the value as text.
    ///
    /// # Errors
    /// The value is not UTF-8.
    pub fn text(&self) -> Result<&str, Utf8Error> {
        str::from_utf8(&self.value)
    }
}

impl Partition {
    pub(crate) fn new(node: Arc<Inner>, name: &str) -> Self {
        let deadline = node.shared().options.deadline;
        Self { node, name: name.into(), deadline, max_bytes: None }
    }

    /// Returns a handle to the same partition whose calls use `deadline`.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self { deadline, ..self.clone() }
    }

    /// Returns a handle to the same partition whose writes with a TTL or a time are *evictable*.
    /// Once the evictable keys exceed `max_bytes`, those that were written longest ago are deleted.
    /// No other key counts, or is ever evicted. From format 12 on, keys of up to 1 KiB are spared
    /// while they take at most half of the budget.
    ///
    /// A key counts as its size with its value, and as at least 1 KiB. A write that alone exceeds
    /// the budget fails with [`Refused::OverBudget`](crate::Refused::OverBudget). The budget of the
    /// newest key holds. Until an upgrade to format 11 is finalized, no write is evictable.
    ///
    /// ```
    /// # async fn cache(node: &libring::Node) -> Result<(), libring::Error> {
    /// let pages = node.partition("pages").with_max_bytes(256 << 20);
    /// pages.put_with_ttl("/about", "<p>Rings", std::time::Duration::from_secs(60)).await?;
    /// # Ok(()) }
    /// ```
    #[doc(alias("evict", "cache", "maxmemory"))]
    #[must_use]
    pub fn with_max_bytes(&self, max_bytes: u64) -> Self {
        Self { max_bytes: Some(max_bytes), ..self.clone() }
    }

    pub(crate) fn without_budget(&self) -> Self {
        Self { max_bytes: None, ..self.clone() }
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.deadline
    }

    pub(crate) fn shared(&self) -> &Arc<crate::state::Shared> {
        self.node.shared()
    }

    pub(crate) fn requests(&self) -> &Requests {
        &self.node.requests
    }

    /// The partition's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sets a key and returns the revision of the write.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn put<M>(
        &self,
        key: impl IntoKey<M>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Error> {
        let (key, value) = (key.into_key(), value.into());
        let reply = self.call(Action::Put { key, value }).await?;
        let Reply::Written { revision } = reply else {
            return wrong(&reply);
        };
        Ok(revision)
    }

    /// Sets a key with a time to live. Unless it is written again, the key expires shortly after
    /// the TTL has elapsed, also if the cluster was stopped. A watch reports the expiry as a
    /// deletion.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn put_with_ttl<M>(
        &self,
        key: impl IntoKey<M>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Result<Revision, Error> {
        self.put_with(key, value, Expiry::After(ttl)).await
    }

    /// Sets an ephemeral key, for example for service discovery. The key is deleted when this node
    /// closes, or has been dead or disconnected for 10 s. If that happens while the node is still
    /// running, it emits [`Event::LeaseLost`] with an empty name; the application should then put
    /// the key again.
    ///
    /// [`Event::LeaseLost`]: crate::Event::LeaseLost
    ///
    /// # Errors
    /// See [`Partition`].
    #[doc(alias("ephemeral", "put_ephemeral"))]
    pub async fn put_while_up<M>(
        &self,
        key: impl IntoKey<M>,
        value: impl Into<Bytes>,
    ) -> Result<Revision, Error> {
        self.put_with(key, value, Expiry::WhileUp).await
    }

    /// Returns the value of a key, or `None` if the key does not exist.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn get<M>(&self, key: impl IntoKey<M>) -> Result<Option<Value>, Error> {
        let action = Action::Get { key: key.into_key(), consistency: Consistency::Linearizable };
        let reply = self.call(action).await?;
        let Reply::Value(found) = reply else {
            return wrong(&reply);
        };
        Ok(found.map(|(value, revision)| Value { value, revision }))
    }

    /// Reads a key from one replica, preferring this member's own. The read needs no majority. The
    /// value may be stale, and the result includes a bound on its staleness.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn get_local<M>(&self, key: impl IntoKey<M>) -> Result<Local, Error> {
        let action = Action::Get { key: key.into_key(), consistency: Consistency::Local };
        let reply = self.call(action).await?;
        let Reply::Local { found, age } = reply else {
            return wrong(&reply);
        };
        let value = found.map(|(value, revision)| Value { value, revision });
        Ok(Local { value, staleness: age })
    }

    /// Deletes a key and returns whether it existed.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn delete<M>(&self, key: impl IntoKey<M>) -> Result<bool, Error> {
        let reply = self.call(Action::Delete { key: key.into_key() }).await?;
        let Reply::Deleted { existed, .. } = reply else {
            return wrong(&reply);
        };
        Ok(existed)
    }

    /// Sets a key if it matches `expect`. If `value` is `None`, deletes the key instead.
    ///
    /// # Errors
    /// See [`Partition`]. A mismatch is not an error: see [`Compared::swapped`].
    pub async fn compare_and_set<M>(
        &self,
        key: impl IntoKey<M>,
        expect: Expect<Bytes>,
        value: Option<Bytes>,
    ) -> Result<Compared, Error> {
        let action = Action::CompareAndSet { key: key.into_key(), expect, value };
        let reply = self.call(action).await?;
        let Reply::Compared { swapped, revision } = reply else {
            return wrong(&reply);
        };
        Ok(Compared { swapped, revision })
    }

    /// Applies several changes atomically, at one revision. The last change to a key wins.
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

    /// Reads a range of keys from one consistent snapshot of the partition.
    #[must_use]
    pub fn scan(&self, range: Range) -> Scan {
        Scan::new(self.clone(), range)
    }

    /// Watches a range of keys for changes, starting now.
    ///
    /// # Errors
    /// See [`Partition`]; [`Error::Refused`] for a range that is reversed or limited.
    pub async fn watch(&self, range: Range) -> Result<Watch, Error> {
        let mut watch = Watch::new(self.clone(), range, None)?;
        watch.begin_now().await?;
        Ok(watch)
    }

    /// Watches a range of keys for changes after `revision`, which comes from a scan or another
    /// watch of this partition.
    ///
    /// # Errors
    /// [`Error::Refused`] for a range that is reversed or limited.
    pub fn watch_after(&self, range: Range, revision: Revision) -> Result<Watch, Error> {
        Watch::new(self.clone(), range, Some(revision))
    }

    /// Returns the partition's placement and statistics. This counts the keys, which is slow on a
    /// large partition.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn info(&self) -> Result<Info, Error> {
        let reply = self.call(Action::Info).await?;
        let Reply::Info { info, replicas, voters, leader } = reply else {
            return wrong(&reply);
        };
        Ok(Info {
            shard: info.group,
            replicas,
            voters,
            leader,
            keys: info.keys,
            bytes: info.bytes,
            revision: info.revision,
            applied: info.applied,
            applied_term: info.applied_term,
            budget: info.budget.map(Budget::of),
        })
    }

    /// Returns [`Info::budget`] alone. Unlike [`Partition::info`], this is fast on a partition of
    /// any size.
    ///
    /// # Errors
    /// See [`Partition`].
    #[doc(hidden)]
    pub async fn budget(&self) -> Result<Option<Budget>, Error> {
        let reply = self.call(Action::Key(KeyAction::GetExpiring { keys: Vec::new() })).await?;
        let Reply::Expiring { budget, .. } = reply else { return wrong(&reply) };
        Ok(budget.map(|budget| Budget::of(*budget)))
    }

    /// Submits a call and returns the receiver for its result.
    pub(crate) fn ask(&self, action: Action) -> Result<oneshot::Receiver<Answer>, Error> {
        self.node.shared().calls.call(&self.name, action, self.deadline)
    }

    async fn call(&self, action: Action) -> Result<Reply, Error> {
        self.node.shared().calls.ask(&self.name, action, self.deadline).await
    }
}
