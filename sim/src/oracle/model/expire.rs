//! The reference model of the calls that change only a key's expiry.

use bytes::Bytes;
use ring_core::caps::Cap;
use ring_core::ids::{Revision, len_u64};
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::kv::command::{Expiry, KeyCommand, KeyError};
use ring_core::shard::semaphore::command::SemaphoreOutcome;
use ring_core::shard::transaction::command::Op;

use super::eviction::exceeds_budget;
use super::transaction::{value_of, written};
use super::{Content, Turn, now};
use crate::coverage::CoveragePoint;

impl Turn<'_> {
    /// Applies the call outside a transaction.
    pub(super) fn expire(
        &mut self,
        content: &mut Content,
        (partition, key): (&Bytes, &Bytes),
        expected: Option<Revision>,
        expiry: Expiry,
    ) -> Outcome {
        self.remove_hidden(content, partition, key);
        let revision = Revision(content.current(partition, key).map_or(0, |(_, at)| at));
        if revision.0 == 0 || expected.is_some_and(|expected| expected != revision) {
            content.parts.reached.add_if(CoveragePoint::ExpiryMismatch, revision.0 > 0);
            return Outcome::Compared { swapped: false, revision };
        }
        let len = content.current(partition, key).map_or(0, |(value, _)| value.len());
        if len_u64(len) > content.stated_limit {
            content.parts.reached.add(CoveragePoint::RewriteRefused);
            return Outcome::KeyRefused(KeyError::TooLarge);
        }
        if content.lacks_room([(&partition[..], &key[..], expiry)]) {
            return Outcome::Semaphore(SemaphoreOutcome::Full);
        }
        self.revision += 1;
        self.rewrite(content, (partition, key), expiry);
        Outcome::Compared { swapped: true, revision: Revision(self.revision) }
    }

    /// Removes the hidden keys whose expiries a participant changes, and returns whether the values
    /// of the others are too large.
    pub(super) fn rewrites_too_much(&mut self, content: &mut Content, ops: &[Op<Bytes>]) -> bool {
        let mut bytes = 0;
        for (place, op) in ops.iter().enumerate() {
            let Op::Expire { partition, key, .. } = op else { continue };
            self.remove_hidden(content, partition, key);
            let value = match last_write(&ops[..place], (partition, key)) {
                Some(earlier) => value_of(earlier),
                None => content.current(partition, key).map(|(value, _)| value),
            };
            bytes += value.map_or(0, |value| value.len());
        }
        bytes > content.rewrite_limit() || len_u64(bytes) > content.stated_limit
    }

    /// Gives a key the current revision and an expiry, if it exists. Its value repeats, so only the
    /// reported revisions show whether the call was applied twice.
    pub(super) fn rewrite(
        &self,
        content: &mut Content,
        (partition, key): (&Bytes, &Bytes),
        expiry: Expiry,
    ) {
        let Some((value, _)) = content.current(partition, key) else { return };
        let given = if exceeds_budget(key, Some(&value), expiry) { expiry.plain() } else { expiry };
        let is_evictable = content.evictables.keys.contains_key(&(partition.clone(), key.clone()));
        let stays = is_evictable && matches!(given, Expiry::After(_) | Expiry::At(_));
        let expiry =
            if stays { given.evictable(content.evictables.budget(partition)) } else { given };
        content.parts.reached.add(CoveragePoint::ExpiryChanged);
        content.parts.reached.add_if(CoveragePoint::ExpiryKeptClass, stays);
        content.rewritten_bytes += value.len();
        let keys = content.partitions.entry(partition.clone()).or_default();
        self.add_cell(keys.entry(key.clone()).or_default(), Some(value));
        self.set_expiry(content, (partition, key), expiry);
    }
}

impl Content {
    /// Whether a command must wait for a later entry, because this one has rewritten too much.
    pub(super) fn defers(&self, command: &Command<&[u8]>) -> bool {
        let may_rewrite = matches!(
            command,
            Command::Transaction(_) | Command::Key { command: KeyCommand::Expire { .. }, .. }
        );
        let has_reached_stated = len_u64(self.rewritten_bytes) >= (self.stated_limit / 4).max(1);
        may_rewrite && (has_reached_stated || self.rewritten_bytes >= self.rewrite_limit())
    }

    /// Whether an operation changes a key, unless an earlier one has removed it.
    pub(super) fn is_changed_by(&self, op: &Op<Bytes>) -> bool {
        written(op).is_some_and(|(partition, key)| {
            !matches!(op, Op::Expire { .. }) || self.current(partition, key).is_some()
        })
    }

    fn current(&self, partition: &Bytes, key: &[u8]) -> Option<(Bytes, u64)> {
        now(self.partitions.get(partition)?, key)
    }

    fn rewrite_limit(&self) -> usize {
        self.caps.get(Cap::RewrittenBytes, 12 << 20)
    }
}

/// The last operation that sets or removes a key's value.
pub(super) fn last_write<'a>(
    ops: &'a [Op<Bytes>],
    name: (&Bytes, &Bytes),
) -> Option<&'a Op<Bytes>> {
    ops.iter().rfind(|op| written(op) == Some(name) && !matches!(op, Op::Expire { .. }))
}
