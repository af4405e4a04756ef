//! Drops or reports what commands may have changed, if their results are unknown.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{DamagedView, Remnant};
use crate::encoding;
use crate::format;
use crate::ids::LogIndex;
use crate::ordered::OrdMap;
use crate::raft::message::{Entry, EntryBody};
use crate::shard::apply::PAYLOAD_VERSION;
use crate::shard::backup::loss::{Loss, LossKind};
use crate::shard::command::{Command, Item, Payload};
use crate::shard::key;
use crate::shard::semaphore::command::{Acquire, SemaphoreCommand, Want};
use crate::shard::state::Meta;
use crate::shard::topic::command::TopicOp;
use crate::shard::topic::proc_name_row;
use crate::shard::transaction::Record;
use crate::shard::transaction::command::{Op, TransactionCommand, TxnId};
use crate::store::StoreError;

impl Remnant {
    /// Accounts for the entries in `rest`, which were not applied, and for the participants that
    /// the damage affects. `log` holds the replica's own entries.
    pub(super) fn forgo(
        &mut self,
        view: &dyn DamagedView,
        log: &[Entry],
        rest: &[Entry],
    ) -> Result<(), StoreError> {
        self.read_prepared(view)?;
        let end = rest.first().map_or(LogIndex(u64::MAX), |first| first.index);
        // The log may still have the command of a participant whose row is unreadable.
        let mut open = unresolved(&log[..log.partition_point(|entry| entry.index < end)]);
        open.extend(self.prepared.iter().map(|(txn, command)| (*txn, command.clone())));
        for (txn, command) in open {
            if self.get(view, &Record::part_suffix(txn))?.is_none() {
                self.prepared.insert(txn, command);
                self.drop_participant(txn);
            }
        }
        for (_, command) in commands(rest) {
            self.forgo_command(view, command)?;
        }
        // A commit would revive a part of a lost topic, and reuse the ids of its records.
        while let Some(txn) = self.prepared_in_lost_topic() {
            self.drop_participant(txn);
        }
        Ok(())
    }

    /// Drops a prepared participant whose outcome is unknown.
    pub(crate) fn drop_participant(&mut self, txn: TxnId) {
        let Some(command) = self.prepared.remove(&txn) else { return };
        self.changes.insert(Record::part_suffix(txn), None);
        self.forgo_ops(&prepared_ops(&command));
        self.note_transaction(txn);
    }

    fn prepared_in_lost_topic(&self) -> Option<TxnId> {
        let is_lost = |op: &Op<&[u8]>| {
            let Op::Topic { topic, op } = op else { return false };
            // The name of a proc may belong to a topic of another shard.
            !matches!(op, TopicOp::Register(_) | TopicOp::Unregister(_)) && self.is_lost(topic)
        };
        let mut all = self.prepared.iter();
        all.find(|(_, command)| prepared_ops(command).iter().any(is_lost)).map(|(txn, _)| *txn)
    }

    fn forgo_command(
        &mut self,
        view: &dyn DamagedView,
        command: Command<&[u8]>,
    ) -> Result<(), StoreError> {
        match command {
            Command::Put { partition, key, .. }
            | Command::Delete { partition, key }
            | Command::CompareAndSet { partition, key, .. }
            | Command::PutLiving { partition, key, .. } => self.drop_key(partition, key),
            Command::Batch { partition, changes } => {
                changes.iter().for_each(|change| self.drop_key(partition, change.key));
            }
            Command::Key { partition, command } => {
                command.writes().for_each(|(key, ..)| self.drop_key(partition, key));
            }
            Command::Topic { topic, .. }
            | Command::Proc { topic, .. }
            | Command::Job { topic, .. } => self.forgo_topic(topic),
            Command::Semaphore(command) => return self.forgo_semaphore(view, &command),
            Command::Transaction(step) => self.forgo_step(step),
            Command::Skip | Command::Backup { .. } => {}
        }
        Ok(())
    }

    fn forgo_step(&mut self, step: TransactionCommand<&[u8]>) {
        match step {
            TransactionCommand::Transact { ops } | TransactionCommand::Prepare { ops, .. } => {
                self.forgo_ops(&ops);
            }
            TransactionCommand::Decide { txn, ops, .. } => {
                self.undecided.insert(txn);
                self.forgo_ops(&ops);
                self.note_transaction(txn);
            }
            TransactionCommand::Resolve { txn, commits } => {
                self.drop_participant(txn);
                // The participant's row and its `Prepare` may both be lost.
                if commits {
                    self.note_transaction(txn);
                }
            }
            TransactionCommand::Probe
            | TransactionCommand::Inquire { .. }
            | TransactionCommand::Forget { .. }
            | TransactionCommand::Reserve { .. } => {}
        }
    }

    fn forgo_ops(&mut self, ops: &[Op<&[u8]>]) {
        for op in ops {
            match *op {
                Op::Put { partition, key, .. }
                | Op::PutWith { partition, key, .. }
                | Op::Increment { partition, key, .. }
                | Op::IncrementWith { partition, key, .. }
                | Op::Expire { partition, key, .. }
                | Op::Delete { partition, key } => self.drop_key(partition, key),
                Op::Topic { op: TopicOp::Register(name) | TopicOp::Unregister(name), .. } => {
                    self.changes.insert(proc_name_row(name), None);
                    self.losses.insert(Loss::named(LossKind::ProcName, name));
                }
                Op::Topic { op: TopicOp::ReadEnd, .. }
                | Op::Expect { .. }
                | Op::ExpectRange { .. }
                | Op::ExpectHeld { .. }
                | Op::Release { .. } => {}
                Op::Topic { topic, .. } => self.forgo_topic(topic),
            }
        }
    }

    /// A topic is consistent without its last commands, unless the replica has half of one.
    fn forgo_topic(&mut self, topic: &[u8]) {
        if self.is_torn || self.is_lost(topic) {
            self.drop_topics(Vec::from([topic.to_vec()]));
        } else {
            self.losses.insert(Loss::named(LossKind::LastChanges, topic));
        }
    }

    fn forgo_semaphore(
        &mut self,
        view: &dyn DamagedView,
        command: &SemaphoreCommand<&[u8]>,
    ) -> Result<(), StoreError> {
        let created = match command {
            SemaphoreCommand::Destroy { name } | SemaphoreCommand::Resize { name, .. } => {
                self.drop_semaphore(name);
                None
            }
            SemaphoreCommand::Create { name, .. } => Some(name),
            SemaphoreCommand::Acquire(acquire)
            | SemaphoreCommand::AcquireOnce { acquire, .. }
            | SemaphoreCommand::AcquireProvisional { acquire, .. } => {
                let Acquire { name, want, .. } = acquire;
                matches!(want, Want::Permit { create: Some(_) }).then_some(name)
            }
            SemaphoreCommand::Renew { .. }
            | SemaphoreCommand::Keep { .. }
            | SemaphoreCommand::Release { .. }
            | SemaphoreCommand::Withdraw { .. } => None,
        };
        // Creating a semaphore that exists changes nothing.
        if let Some(name) = created
            && self.get(view, &key::semaphore(name))?.flatten().is_none()
        {
            self.drop_semaphore(name);
        }
        Ok(())
    }
}

/// The latest shard time and wall-clock time in these entries.
pub(super) fn clocks(entries: &[Entry]) -> Option<(u64, u64)> {
    let all = payloads(entries).map(|(payload, wall_ms)| (payload.stamp, wall_ms));
    all.reduce(|a, b| (a.0.max(b.0), a.1.max(b.1)))
}

/// Advances the clocks of `meta` through the later entries of `log`, and then of `rest`.
pub(super) fn advance(meta: &mut Meta, log: &[Entry], rest: &[Entry]) {
    let end = rest.first().map_or(LogIndex(u64::MAX), |first| first.index);
    for entry in log.iter().take_while(|entry| entry.index < end).chain(rest) {
        if let EntryBody::Data(data) = &entry.body
            && entry.index > meta.index
            && let Some((payload, wall_ms)) = Payload::decode(data)
        {
            meta.advance(entry.term, &payload, wall_ms);
        }
    }
}

/// The command of each `Prepare` that no `Resolve` follows.
fn unresolved(entries: &[Entry]) -> OrdMap<TxnId, Bytes> {
    let mut open = OrdMap::new();
    for (encoded, command) in commands(entries) {
        if let Command::Transaction(TransactionCommand::Prepare { txn, .. }) = command {
            open.insert(txn, Bytes::copy_from_slice(encoded));
        } else if let Command::Transaction(TransactionCommand::Resolve { txn, .. }) = command {
            open.remove(&txn);
        }
    }
    open
}

fn prepared_ops(command: &[u8]) -> Vec<Op<&[u8]>> {
    let decoded = encoding::from_bytes(command);
    let Ok(Command::Transaction(TransactionCommand::Prepare { ops, .. })) = decoded else {
        unreachable!("only the command of a participant is kept");
    };
    ops
}

/// Each well-formed command, also in its encoded form.
fn commands(entries: &[Entry]) -> impl Iterator<Item = (&[u8], Command<&[u8]>)> {
    payloads(entries).flat_map(|(payload, _)| payload.items).filter_map(|item| {
        let Item::Command { command, .. } = item else { return None };
        Some((command, encoding::from_bytes(command).ok()?))
    })
}

fn payloads(entries: &[Entry]) -> impl Iterator<Item = (Payload<&[u8]>, u64)> {
    entries.iter().filter_map(|entry| {
        let EntryBody::Data(data) = &entry.body else { return None };
        Payload::decode(data)
    })
}

/// Fails if an entry cannot be decoded, because it may have changed anything.
pub(super) fn check_decodable(entries: &[Entry]) -> Result<(), StoreError> {
    let is_unknown = |entry: &&Entry| {
        let EntryBody::Data(data) = &entry.body else { return false };
        Payload::decode(data).is_none_or(|(it, _)| !format::is_known(it.version, PAYLOAD_VERSION))
    };
    entries.iter().find(is_unknown).map_or(Ok(()), |entry| {
        let index = entry.index;
        Err(StoreError::failure(format!("entry {index} cannot be decoded: use a newer library")))
    })
}
