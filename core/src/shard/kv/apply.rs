//! Applies the writes that take an expiry.

use alloc::string::ToString;

use super::command::{Expiry, KeyCommand, add};
use crate::ids::Revision;
use crate::shard::apply::{Applier, Stop};
use crate::shard::command::Outcome;
use crate::shard::partition::{KEY_BYTES_MAX, NAME_BYTES_MAX, VALUE_BYTES_MAX, is_expected};
use crate::shard::ttl;

impl Applier<'_> {
    pub(in crate::shard) fn apply_key(
        &mut self,
        partition: &[u8],
        command: &KeyCommand<&[u8]>,
    ) -> Result<Outcome, Stop> {
        Ok(match *command {
            KeyCommand::Put { .. } | KeyCommand::Batch { .. } => {
                let writes = || command.writes().map(|(k, v, expiry)| (*k, v.copied(), expiry));
                self.write_all(partition, writes, |revision| Outcome::Written { revision })
            }
            KeyCommand::CompareAndSet { key, ref expect, value, expiry } => {
                let present = self.read(partition, key)?;
                if !is_expected(present.as_ref(), expect) {
                    let revision = present.map_or(Revision(0), |(revision, _)| revision);
                    return Ok(Outcome::Compared { swapped: false, revision });
                }
                let swapped = |revision| Outcome::Compared { swapped: true, revision };
                self.write_all(partition, || [(key, Some(value), expiry)], swapped)
            }
            KeyCommand::Increment { key, by, expiry } => {
                let (value, expiry) = match self.read(partition, key)? {
                    None => (by, expiry),
                    Some((_, text)) => match add(&text, by) {
                        Ok(sum) => (sum, Expiry::Keep),
                        Err(error) => return Ok(Outcome::KeyRefused(error)),
                    },
                };
                let text = value.to_string();
                let incremented = |revision| Outcome::Incremented { value, revision };
                self.write_all(partition, || [(key, Some(text.as_bytes()), expiry)], incremented)
            }
            KeyCommand::Expire { key, revision, expiry, .. } => {
                self.change_expiry((partition, key), revision, expiry)?
            }
        })
    }

    /// Applies all writes at one revision, or none if the shard refuses an expiry. Each write
    /// consists of a key, a value (`None` for a removal) and an expiry.
    fn write_all<'w, W: IntoIterator<Item = (&'w [u8], Option<&'w [u8]>, Expiry)>>(
        &mut self,
        partition: &'w [u8],
        writes: impl Fn() -> W,
        outcome: impl FnOnce(Revision) -> Outcome,
    ) -> Outcome {
        let expiries = || writes().into_iter().map(|(key, _, expiry)| (partition, key, expiry));
        if let Err(refusal) = self.check_expiries(expiries()) {
            return Outcome::Semaphore(refusal.into());
        }
        self.expire_kept(expiries());
        let mut revision = None;
        for (key, value, expiry) in writes() {
            let revision = *revision.get_or_insert_with(|| self.next_revision());
            self.write_expiring(partition, key, value, expiry, revision);
        }
        outcome(self.state.meta.revision)
    }
}

/// Whether a command is within the limits that all replicas share.
pub(in crate::shard) fn is_within_limits(partition: &[u8], command: &KeyCommand<&[u8]>) -> bool {
    (1..=NAME_BYTES_MAX).contains(&partition.len())
        && !matches!(command, KeyCommand::Expire { expiry, .. } if !expiry.stands_alone())
        && command.writes().all(|(key, value, expiry)| {
            key.len() <= KEY_BYTES_MAX
                && value.is_none_or(|value| value.len() <= VALUE_BYTES_MAX)
                && ttl::is_expiry(expiry, key, value.copied())
        })
}
