//! Changes only the expiry of a key, alone or in a transaction.
//!
//! A revision is stored with its value, so each replica *rewrites* the value from its own store.
//! Watches, mirrors, caches, backups and comparisons therefore see an ordinary write.
//!
//! A command of a few bytes can thus write megabytes. `REWRITTEN_BYTES_MAX` bounds the memory:
//!
//! 1. A participant that would rewrite more is refused.
//! 2. Once an entry has rewritten that much, its further changes of expiries and steps of
//!    transactions are not applied. Their callers resend them at once.
//! 3. Once consecutive entries have rewritten that much, the worker writes its batch and trims the
//!    history before it continues.
//!
//! For a small disk, an entry states a lower limit for rules 1 and 2 (`shard/rewrites.rs`). A
//! single value above that limit is refused too.

use super::command::{Expiry, KeyCommand, KeyError};
use crate::caps::Cap;
use crate::ids::Revision;
use crate::ordered::OrdMap;
use crate::shard::apply::{Applier, Stop};
use crate::shard::command::{Command, Outcome};
use crate::shard::key;
use crate::shard::rewrites::{REWRITTEN_BYTES_MAX, changes_expiries};
use crate::shard::transaction::command::Op;

impl Applier<'_> {
    /// Applies a [`KeyCommand::Expire`].
    pub(super) fn change_expiry(
        &mut self,
        (partition, key): (&[u8], &[u8]),
        expected: Option<Revision>,
        expiry: Expiry,
    ) -> Result<Outcome, Stop> {
        let Some((revision, value)) = self.read(partition, key)? else {
            return Ok(Outcome::Compared { swapped: false, revision: Revision(0) });
        };
        if expected.is_some_and(|expected| expected != revision) {
            return Ok(Outcome::Compared { swapped: false, revision });
        }
        if !self.rewrite_limit.admits(value.len()) {
            return Ok(Outcome::KeyRefused(KeyError::TooLarge));
        }
        if let Err(refusal) = self.check_expiries([(partition, key, expiry)]) {
            return Ok(Outcome::Semaphore(refusal.into()));
        }
        let revision = self.next_revision();
        self.rewrite((partition, key), &value, expiry, revision);
        Ok(Outcome::Compared { swapped: true, revision })
    }

    /// Removes the expired keys whose expiries a participant changes, so that it revives none.
    /// Returns whether the participant is within the limit (rule 1). `ops` has no increment.
    pub(in crate::shard) fn admit_expiry_changes(
        &mut self,
        ops: &[Op<&[u8]>],
    ) -> Result<bool, Stop> {
        if !changes_expiries(ops) {
            return Ok(true);
        }
        let mut written = OrdMap::new();
        let mut bytes = 0;
        for op in ops {
            if let Op::Put { value, .. } | Op::PutWith { value, .. } = op {
                written.insert(op.subject(), value.len());
            } else if let Op::Delete { .. } = op {
                written.insert(op.subject(), 0);
            } else if let Op::Expire { partition, key, .. } = *op {
                self.expire_key(&key::name(partition, key));
                bytes += match written.get(&op.subject()) {
                    Some(len) => *len,
                    None => self.stored_len(partition, key)?.saturating_sub(key::REVISION),
                };
            }
        }
        Ok(self.rewrite_limit.admits(bytes)
            && !self.state.caps.is_exceeded(Cap::RewrittenBytes, bytes, REWRITTEN_BYTES_MAX))
    }

    /// Applies an [`Op::Expire`] at the participant's `revision`, which its first change takes.
    pub(in crate::shard) fn commit_expiry(
        &mut self,
        (partition, key): (&[u8], &[u8]),
        expiry: Expiry,
        revision: &mut Option<Revision>,
    ) -> Result<(), Stop> {
        // Not `read`: the key did not expire while it was locked, and the lock is already released.
        if let Some((_, value)) = self.read_stored(partition, key)? {
            let revision = *revision.get_or_insert_with(|| self.next_revision());
            self.rewrite((partition, key), &value, expiry, revision);
        }
        Ok(())
    }

    /// Whether a command must wait for a later entry (rule 2).
    pub(in crate::shard) fn defers_rewrite(&self, command: &Command<&[u8]>) -> bool {
        matches!(
            command,
            Command::Key { command: KeyCommand::Expire { .. }, .. } | Command::Transaction(_)
        ) && (self.is_rewrite_limit(self.rewritten_bytes)
            || self.rewrite_limit.ends_entry(self.rewritten_bytes))
    }

    /// Whether rewrites of this total size have reached the limit.
    pub(in crate::shard) fn is_rewrite_limit(&self, bytes: usize) -> bool {
        self.state.caps.is_reached(Cap::RewrittenBytes, bytes, REWRITTEN_BYTES_MAX)
    }

    fn rewrite(
        &mut self,
        (partition, key): (&[u8], &[u8]),
        value: &[u8],
        expiry: Expiry,
        revision: Revision,
    ) {
        // The caller does not know the size, and must not lose a key that exceeds its budget.
        let has_budget = matches!(expiry, Expiry::Evictable(evictable)
            if evictable.check_size(key, Some(value)).is_ok());
        let expiry = match self.evictable_end(partition, key) {
            _ if has_budget => expiry,
            Some((_, budget)) => expiry.evictable(budget),
            None => expiry.plain(),
        };
        self.rewritten_bytes += value.len();
        self.write_expiring(partition, key, Some(value), expiry, revision);
    }
}
