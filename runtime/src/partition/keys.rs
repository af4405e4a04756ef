//! Expiring keys, counters, and operations on many keys.

use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use ring_core::call::{Action, KeyAction, Reply, put_action};
use ring_core::error::Refused;
use ring_core::ids::{Revision, len_u64};
use ring_core::shard::command::{Change, Expect};
use ring_core::shard::kv::command::{Expiry, KeyCommand, Write};
use ring_core::shard::kv::query::{Lifetime, Ttl};
use ring_core::shard::semaphore::command::SemaphoreOutcome;

use super::scan::Range;
use super::{Compared, Partition, Value};
use crate::error::{Error, SemaphoreError};
use crate::key::IntoKey;
use crate::state::calls::wrong;

impl Partition {
    /// Sets a key and its expiry, and returns the revision of the write.
    ///
    /// # Errors
    /// See [`Partition`]. [`SemaphoreError::Full`] means that the shard has too many expiring keys,
    /// and [`SemaphoreError::Lost`] means that this node has just lost its ephemeral keys, which
    /// last only while the node is connected.
    pub async fn put_with<M>(
        &self,
        key: impl IntoKey<M>,
        value: impl Into<Bytes>,
        expiry: Expiry,
    ) -> Result<Revision, Error> {
        self.write(put_action(key.into_key(), value.into(), self.with_budget(expiry))).await
    }

    /// Sets a key that expires at `time`, by the wall clock of the shard's leader. See
    /// [`expires_at`].
    ///
    /// # Errors
    /// The same as [`Partition::put_with`].
    #[doc(alias = "expires_at")]
    pub async fn put_until<M>(
        &self,
        key: impl IntoKey<M>,
        value: impl Into<Bytes>,
        time: SystemTime,
    ) -> Result<Revision, Error> {
        self.put_with(key, value, expires_at(time)).await
    }

    /// Sets a key and its expiry if the key matches `expect`. With `Expect::Value(None)` and a TTL,
    /// this is "set if absent, for this long".
    ///
    /// # Errors
    /// The same as [`Partition::put_with`]. A mismatch is not an error: see [`Compared::swapped`].
    pub async fn compare_and_set_with<M>(
        &self,
        key: impl IntoKey<M>,
        expect: Expect<Bytes>,
        value: impl Into<Bytes>,
        expiry: Expiry,
    ) -> Result<Compared, Error> {
        let (key, value) = (key.into_key(), value.into());
        self.compare(KeyCommand::CompareAndSet { key, expect, value, expiry }).await
    }

    /// Like [`Partition::batch`], with an expiry for each key. The writes apply in order.
    ///
    /// # Errors
    /// The same as [`Partition::put_with`].
    pub async fn batch_with(&self, writes: Vec<Write<Bytes>>) -> Result<Revision, Error> {
        self.write(self.action(KeyCommand::Batch { writes })).await
    }

    /// Changes only the expiry of a key, and returns the key's new revision. [`Expiry::Never`]
    /// removes the expiry. A key that is absent or has expired stays so, and the result is `None`.
    ///
    /// Watches and mirrors see a write of the same value. An evictable key stays evictable while it
    /// has an expiry, and becomes the newest. An ephemeral key is no longer tied to its node.
    ///
    /// ```
    /// # async fn touch(sessions: &libring::Partition) -> Result<(), libring::Error> {
    /// let hour = libring::Expiry::After(std::time::Duration::from_secs(3600));
    /// if sessions.expire("ada", hour).await?.is_none() {
    ///     println!("the session has ended");
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The same as [`Partition::put_with`]. [`Refused::Invalid`] for [`Expiry::Keep`] and
    /// [`Expiry::WhileUp`]. [`Failure::Older`](crate::Failure::Older) until an upgrade to format 12
    /// is finalized.
    #[doc(alias("touch", "persist"))]
    pub async fn expire<M>(
        &self,
        key: impl IntoKey<M>,
        expiry: Expiry,
    ) -> Result<Option<Revision>, Error> {
        let result = self.compare(KeyCommand::expire(key.into_key(), None, expiry)).await?;
        Ok(result.swapped.then_some(result.revision))
    }

    /// Like [`Partition::expire`], but only if the key has this revision. Otherwise
    /// [`Compared::revision`] is the key's revision, or 0 if the key is absent.
    ///
    /// # Errors
    /// The same as [`Partition::expire`]. A mismatch is not an error: see [`Compared::swapped`].
    pub async fn expire_if<M>(
        &self,
        key: impl IntoKey<M>,
        revision: Revision,
        expiry: Expiry,
    ) -> Result<Compared, Error> {
        self.compare(KeyCommand::expire(key.into_key(), Some(revision), expiry)).await
    }

    /// Returns the remaining lifetime of a key, or `None` if the key does not exist. The shard's
    /// leader serves this read.
    ///
    /// # Errors
    /// See [`Partition`].
    pub async fn ttl<M>(&self, key: impl IntoKey<M>) -> Result<Option<Ttl>, Error> {
        Ok(self.lifetime(key).await?.map(|lifetime| lifetime.ttl))
    }

    /// Like [`Partition::ttl`], and also returns whether the key is
    /// [evictable](Partition::with_max_bytes). A member of 0.8.0 reports that no key is.
    ///
    /// # Errors
    /// See [`Partition`].
    #[doc(alias = "is_evictable")]
    pub async fn lifetime<M>(&self, key: impl IntoKey<M>) -> Result<Option<Lifetime>, Error> {
        let reply = self.call(Action::Key(KeyAction::Ttl { key: key.into_key() })).await?;
        let Reply::Ttl(lifetime) = reply else { return wrong(&reply) };
        Ok(lifetime)
    }

    /// Adds `by` to a key whose value is a decimal 64-bit integer, and returns the sum. An absent
    /// key counts as 0. The key keeps its expiry.
    ///
    /// # Errors
    /// See [`Partition`]. [`Error::Key`] means that the value is not such an integer, or that the
    /// sum overflows. A retry after an unknown outcome may add `by` twice.
    pub async fn increment<M>(&self, key: impl IntoKey<M>, by: i64) -> Result<i64, Error> {
        self.increment_with(key, by, Expiry::Never).await
    }

    /// Like [`Partition::increment`], but a new key gets `expiry`. An existing key keeps its
    /// current expiry.
    ///
    /// # Errors
    /// The same as [`Partition::increment`] and [`Partition::put_with`].
    pub async fn increment_with<M>(
        &self,
        key: impl IntoKey<M>,
        by: i64,
        expiry: Expiry,
    ) -> Result<i64, Error> {
        let command = KeyCommand::Increment { key: key.into_key(), by, expiry };
        let reply = accepted(self.call(self.action(command)).await?)?;
        let Reply::Incremented { value, .. } = reply else { return wrong(&reply) };
        Ok(value)
    }

    /// Returns the values of up to 4,096 keys from one consistent snapshot of the partition, in the
    /// order of `keys`.
    ///
    /// # Errors
    /// See [`Partition`]. [`Error::Key`] means that the values total more than 12 MiB.
    pub async fn get_many<M>(
        &self,
        keys: impl IntoIterator<Item = impl IntoKey<M>>,
    ) -> Result<Vec<Option<Value>>, Error> {
        let keys = keys.into_iter().map(IntoKey::into_key).collect();
        let reply = accepted(self.call(Action::Key(KeyAction::GetMany { keys })).await?)?;
        let Reply::Values(values) = reply else { return wrong(&reply) };
        let value = |(value, revision)| Value { value, revision };
        Ok(values.into_iter().map(|found| found.map(value)).collect())
    }

    /// Deletes the keys of a range in batches, and returns the number of keys found. The call is
    /// not atomic: readers may see part of the deletion, and keys that are written meanwhile may
    /// remain. The deadline applies to each batch separately.
    ///
    /// # Errors
    /// See [`Partition`]; [`Refused::Invalid`] for a range that is reversed or limited. A failure
    /// after the first deletion is [`Error::Incomplete`]. The call is safe to repeat.
    pub async fn delete_range(&self, range: Range) -> Result<u64, Error> {
        if range.reverse || range.limit.is_some() {
            let what = "a deletion of a range that is reversed or limited";
            return Err(Refused::Invalid { what }.into());
        }
        let mut deleted = 0;
        let result = self.delete_batches(range, &mut deleted).await;
        result.map(|()| deleted).map_err(|error| error.after(deleted, "keys deleted"))
    }

    async fn delete_batches(&self, range: Range, deleted: &mut u64) -> Result<(), Error> {
        let limits = &self.shared().options.limits;
        let limit = u32::try_from(limits.batch_ops.min(DELETED_KEYS_MAX)).unwrap_or(u32::MAX);
        let mut position = Some(range.from);
        while let Some(from) = position {
            let list = KeyAction::Keys { from, to: range.to.clone(), limit };
            let reply = self.call(Action::Key(list)).await?;
            let Reply::Names { names, next } = reply else { return wrong(&reply) };
            let longest = names.iter().map(Bytes::len).max().unwrap_or(0).max(1);
            for keys in names.chunks((limits.batch_bytes / longest).max(1)) {
                let changes = keys.iter().map(|key| Change { key: key.clone(), value: None });
                self.batch(changes.collect()).await?;
                *deleted += len_u64(keys.len());
            }
            position = next;
        }
        Ok(())
    }

    /// Deletes all keys, as [`Partition::delete_range`] does.
    ///
    /// # Errors
    /// The same as [`Partition::delete_range`].
    pub async fn clear(&self) -> Result<u64, Error> {
        self.delete_range(Range::all()).await
    }

    fn action(&self, mut command: KeyCommand<Bytes>) -> Action {
        command.change_expiries(|expiry| *expiry = self.with_budget(*expiry));
        Action::Key(KeyAction::Write(command))
    }

    fn with_budget(&self, expiry: Expiry) -> Expiry {
        self.max_bytes.map_or(expiry, |max_bytes| expiry.evictable(max_bytes))
    }

    async fn compare(&self, command: KeyCommand<Bytes>) -> Result<Compared, Error> {
        let reply = accepted(self.call(self.action(command)).await?)?;
        let Reply::Compared { swapped, revision } = reply else { return wrong(&reply) };
        Ok(Compared { swapped, revision })
    }

    async fn write(&self, action: Action) -> Result<Revision, Error> {
        let reply = accepted(self.call(action).await?)?;
        let Reply::Written { revision } = reply else { return wrong(&reply) };
        Ok(revision)
    }
}

/// The [`Expiry::At`] for a point in time, which is rounded up to milliseconds.
#[must_use]
pub fn expires_at(time: SystemTime) -> Expiry {
    let nanos = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    Expiry::At(u64::try_from(nanos.div_ceil(1_000_000)).unwrap_or(u64::MAX))
}

/// Converts a shard's refusal of an expiry, an increment or a large read into an error.
pub(crate) fn accepted(reply: Reply) -> Result<Reply, Error> {
    if let Reply::KeyRefused(error) = reply {
        Err(Error::Key(error))
    } else if let Reply::Semaphore(SemaphoreOutcome::Full) = reply {
        Err(SemaphoreError::Full.into())
    } else if let Reply::Semaphore(SemaphoreOutcome::NotHeld) = reply {
        Err(SemaphoreError::Lost.into())
    } else {
        Ok(reply)
    }
}

/// The maximum number of keys that one batch of `delete_range` deletes.
const DELETED_KEYS_MAX: usize = 1024;
