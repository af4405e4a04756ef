//! Applies the commands of partitions, which are named maps from keys to values.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use super::apply::{Applier, Stop};
use super::command::{Change, Command, Expect, Outcome};
use super::topic::job::command::problem_of_names;
use super::{key, kv, semaphore, topic, transaction, ttl};
use crate::ids::Revision;
use crate::key_hash::KeyHash;
use crate::store::StoreError;

/// The maximum key length in bytes. A longer key makes a command malformed on every replica.
/// [`crate::config::Limits`] can only lower this limit.
pub const KEY_BYTES_MAX: usize = 64 << 10;
/// The maximum value length in bytes. A longer value makes a command malformed on every replica.
pub const VALUE_BYTES_MAX: usize = 16 << 20;
/// The maximum length of a partition name in bytes. A longer or empty name makes a command
/// malformed on every replica.
pub const NAME_BYTES_MAX: usize = key::NAME_MAX;

impl Applier<'_> {
    pub(super) fn put(&mut self, partition: &[u8], key: &[u8], value: &[u8]) -> Outcome {
        let revision = self.next_revision();
        self.write(partition, key, Some(value), revision);
        Outcome::Written { revision }
    }

    pub(super) fn delete(&mut self, partition: &[u8], key: &[u8]) -> Result<Outcome, Stop> {
        let existed = match self.read(partition, key) {
            Ok(found) => found.is_some(),
            Err(stop) if stop.is_damage() => self.stored_len(partition, key)? > 0,
            Err(stop) => return Err(stop),
        };
        if existed {
            let revision = self.next_revision();
            self.write(partition, key, None, revision);
        }
        Ok(Outcome::Deleted { existed, revision: self.state.meta.revision })
    }

    pub(super) fn compare_and_set(
        &mut self,
        partition: &[u8],
        key: &[u8],
        expect: &Expect<&[u8]>,
        value: Option<&[u8]>,
    ) -> Result<Outcome, Stop> {
        let present = self.read(partition, key)?;
        let revision = present.as_ref().map_or(Revision(0), |(revision, _)| *revision);
        if !is_expected(present.as_ref(), expect) {
            return Ok(Outcome::Compared { swapped: false, revision });
        }
        // Removing an absent key changes nothing and consumes no revision.
        if value.is_some() || present.is_some() {
            let revision = self.next_revision();
            self.write(partition, key, value, revision);
        }
        let revision = match value {
            Some(_) => self.state.meta.revision,
            None => Revision(0),
        };
        Ok(Outcome::Compared { swapped: true, revision })
    }

    pub(super) fn batch(&mut self, partition: &[u8], changes: &[Change<&[u8]>]) -> Outcome {
        if !changes.is_empty() {
            let revision = self.next_revision();
            for change in changes {
                self.write(partition, change.key, change.value, revision);
            }
        }
        Outcome::Written { revision: self.state.meta.revision }
    }

    pub(super) fn next_revision(&mut self) -> Revision {
        let meta = &mut self.state.meta;
        meta.revision = meta.revision.next();
        meta.revision
    }

    pub(super) fn read(
        &mut self,
        partition: &[u8],
        key: &[u8],
    ) -> Result<Option<(Revision, Bytes)>, Stop> {
        if self.may_have_expired() {
            self.expire_key(&key::name(partition, key));
        }
        self.read_stored(partition, key)
    }

    /// Reads a key, even if it has expired.
    pub(super) fn read_stored(
        &mut self,
        partition: &[u8],
        key: &[u8],
    ) -> Result<Option<(Revision, Bytes)>, Stop> {
        let full = self.key(partition, key);
        let Some(stored) = self.pending.get(self.view, &full)? else {
            return Ok(None);
        };
        let (revision, _) = key::split_value(&stored).ok_or_else(|| damaged(&full))?;
        Ok(Some((revision, stored.slice(key::REVISION..))))
    }

    /// The length of a key's value with its revision, or 0 if the key is absent. A large value is
    /// not read, because its length is stored with its key.
    pub(super) fn stored_len(&mut self, partition: &[u8], key: &[u8]) -> Result<usize, Stop> {
        let full = self.key(partition, key);
        Ok(self.pending.value_len(self.view, &full)?)
    }

    pub(super) fn write(
        &mut self,
        partition: &[u8],
        key: &[u8],
        value: Option<&[u8]>,
        revision: Revision,
    ) {
        if !self.state.endings.is_empty() {
            self.forget_end(partition, key);
        }
        self.write_value(partition, key, value, revision);
    }

    /// Writes a key and leaves its expiry unchanged.
    pub(super) fn write_value(
        &mut self,
        partition: &[u8],
        key: &[u8],
        value: Option<&[u8]>,
        revision: Revision,
    ) {
        let stamp = self.state.meta.stamp;
        self.state.history.push((revision, stamp), partition, key, value);
        if let Some(last_changes) = &mut self.state.last_changes {
            last_changes.note(partition, revision);
        }
        self.pending.changed.push(KeyHash::of(partition, key));
        let begin = key::data_begin(partition).expect("the name was checked");
        let key = [&self.state.prefix[..], &begin, partition, key];
        let revision = key::value_begin(revision);
        let value = value.map(|value| [&revision[..], value]);
        self.pending.put(&key, value.as_ref().map(|parts| &parts[..]));
    }

    fn key(&self, partition: &[u8], key: &[u8]) -> Vec<u8> {
        key::data(&self.state.prefix, partition, key).expect("the name was checked")
    }
}

/// Whether a key matches `expect`. `present` is the key's revision and value, or `None` if the key
/// is absent.
pub(super) fn is_expected(present: Option<&(Revision, Bytes)>, expect: &Expect<&[u8]>) -> bool {
    match *expect {
        Expect::Revision(expected) => expected == present.map_or(Revision(0), |found| found.0),
        Expect::Value(expected) => expected == present.map(|(_, value)| &value[..]),
    }
}

/// The error for a corrupt value in the store.
pub(super) fn damaged(key: &[u8]) -> StoreError {
    StoreError::failure(format!("the value of key {key:02x?} is damaged"))
}

/// Whether a command is within the limits that all replicas share.
pub(super) fn is_within_limits(command: &Command<&[u8]>) -> bool {
    let fits = |partition: &[u8], key: &[u8], value: Option<&[u8]>| {
        (1..=NAME_BYTES_MAX).contains(&partition.len())
            && key.len() <= KEY_BYTES_MAX
            && value.is_none_or(|value| value.len() <= VALUE_BYTES_MAX)
    };
    match command {
        Command::Skip | Command::Backup { .. } => true,
        Command::Put { partition, key, value } => fits(partition, key, Some(value)),
        Command::Delete { partition, key } => fits(partition, key, None),
        Command::CompareAndSet { partition, key, expect: _, value } => fits(partition, key, *value),
        Command::Batch { partition, changes } => {
            fits(partition, &[], None)
                && changes.iter().all(|change| fits(partition, change.key, change.value))
        }
        Command::PutLiving { partition, key, value, life } => {
            fits(partition, key, Some(value)) && ttl::is_life(*life)
        }
        Command::Key { partition, command } => kv::is_within_limits(partition, command),
        Command::Semaphore(command) => semaphore::is_within_limits(command),
        Command::Topic { topic, command } => topic::is_within_limits(topic, command),
        Command::Proc { topic, name, step } => topic::is_step(topic, name, *step),
        Command::Job { topic, name, command } => {
            problem_of_names(topic, name).or(command.problem()).is_none()
        }
        Command::Transaction(command) => transaction::is_within_limits(command),
    }
}
