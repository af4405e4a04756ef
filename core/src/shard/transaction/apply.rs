//! Applies the steps of transactions, and checks plain writes (writes outside a transaction)
//! against the locks.
//!
//! A *participant* is the part of a transaction that falls in one shard. A *reservation*
//! temporarily rejects new locks on a key or a partition, so that a blocked write or scan can
//! proceed.

use alloc::vec::Vec;
use core::ops::Bound;

use bytes::Bytes;

use super::Transactions;
use super::command::{
    Op, PREPARE_TIMEOUT_MAX, RANGE_KEYS_MAX, RESERVED_MAX, TransactionCommand, TransactionOutcome,
    TxnId,
};
use super::locks::{Claim, Name, Span, is_name};
use super::records::{Decision, Part, RESERVED_BYTES};
use crate::caps::Cap;
use crate::encoding::encode;
use crate::ids::{Revision, SessionId, len_u64};
use crate::key_hash::KeyHash;
use crate::shard::apply::{Applier, Stop};
use crate::shard::command::{Command, Outcome};
use crate::shard::kv::command::Expiry;
use crate::shard::partition::{KEY_BYTES_MAX, VALUE_BYTES_MAX, damaged, is_expected};
use crate::shard::topic::command::{APPENDS_MAX, LOGS_MAX, ProcOp, TopicCommand, TopicOp};
use crate::shard::ttl::{self, End, ExpiryRefusal};
use crate::shard::{key, topic};

/// The result of checking a plain write against the locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::shard) enum LockCheck {
    /// No lock blocks the write.
    Free,
    /// The write keeps its sequence number, and is resent when the lock is released.
    Waits,
    /// The participant that holds the lock has been prepared for at least `STUCK`. The write fails,
    /// so that later writes of its session can proceed.
    Fails,
}

/// Whether a command is within the limits that all replicas share.
pub(in crate::shard) fn is_within_limits(command: &TransactionCommand<&[u8]>) -> bool {
    match command {
        TransactionCommand::Transact { ops } | TransactionCommand::Decide { ops, .. } => fit(ops),
        TransactionCommand::Prepare { patience: timeout, ops, .. } => {
            *timeout <= PREPARE_TIMEOUT_MAX && fit(ops)
        }
        TransactionCommand::Reserve { partition, time } => {
            is_name(partition) && *time <= RESERVED_MAX
        }
        TransactionCommand::Probe
        | TransactionCommand::Resolve { .. }
        | TransactionCommand::Inquire { .. }
        | TransactionCommand::Forget { .. } => true,
    }
}

fn fit(ops: &[Op<&[u8]>]) -> bool {
    if ops.iter().filter(|op| op.is_append()).count() > APPENDS_MAX
        || ops.iter().map(Op::logs).sum::<usize>() > LOGS_MAX
    {
        return false;
    }
    let mut range_keys = 0;
    ops.iter().all(|op| {
        let (name, key) = op.subject();
        let rest_fits = match op {
            Op::ExpectRange { to, keys, .. } => {
                range_keys += u64::from(*keys);
                // The end of a range is exclusive, so it may be one byte longer than the longest
                // key.
                range_keys <= len_u64(RANGE_KEYS_MAX)
                    && to.is_none_or(|to| to.len() <= KEY_BYTES_MAX + 1)
            }
            Op::Topic { topic, op } => topic::fits(topic, op),
            Op::Put { value, .. } => value.len() <= VALUE_BYTES_MAX,
            Op::PutWith { value, expiry, .. } => {
                value.len() <= VALUE_BYTES_MAX && ttl::is_expiry(*expiry, key, Some(value))
            }
            Op::IncrementWith { expiry, .. } => ttl::is_expiry(*expiry, key, None),
            Op::Expire { expiry, .. } => {
                expiry.stands_alone() && ttl::is_expiry(*expiry, key, None)
            }
            Op::Expect { .. }
            | Op::Delete { .. }
            | Op::Release { .. }
            | Op::Increment { .. }
            | Op::ExpectHeld { .. } => true,
        };
        is_name(name) && key.len() <= KEY_BYTES_MAX && rest_fits
    })
}

impl Applier<'_> {
    /// Applies one step, which arrived in `session` as the bytes `encoded`.
    pub(in crate::shard) fn apply_transaction(
        &mut self,
        mut command: TransactionCommand<&[u8]>,
        session: SessionId,
        encoded: &[u8],
    ) -> Result<Outcome, Stop> {
        let mut ids = Vec::new();
        if let TransactionCommand::Transact { ops }
        | TransactionCommand::Prepare { ops, .. }
        | TransactionCommand::Decide { ops, .. } = &mut command
        {
            // `place` takes ids from the heads in memory, which lack those of dormant topics.
            for op in ops.iter() {
                if let Op::Topic { topic, op } = op {
                    self.load_head_for(topic, op)?;
                }
            }
            ids = self.state.topics.place(ops, self.wall_ms, self.state.meta.revision);
        }
        // Store the `Prepare` with the timestamps that `place` assigned, so that the commit gives
        // its records the same ids that this step returns.
        let is_placed = !ids.is_empty() && matches!(command, TransactionCommand::Prepare { .. });
        let placed = is_placed.then(|| encode(&Command::Transaction(command.clone())));
        let outcome = self.step(command, session, placed.as_deref().unwrap_or(encoded))?;
        let succeeds =
            matches!(outcome, TransactionOutcome::Prepared | TransactionOutcome::Committed);
        if succeeds && !ids.is_empty() {
            return Ok(Outcome::Placed { wall_ms: self.wall_ms, ids });
        }
        Ok(Outcome::Transaction(outcome))
    }

    fn step(
        &mut self,
        command: TransactionCommand<&[u8]>,
        session: SessionId,
        encoded: &[u8],
    ) -> Result<TransactionOutcome, Stop> {
        let transactions = &mut self.state.transactions;
        match command {
            TransactionCommand::Transact { ops } => return self.transact(&ops),
            TransactionCommand::Probe => return Ok(TransactionOutcome::Here { session }),
            // A backup's hold also refuses decisions. One between the snapshots of two shards would
            // put only a part of its transaction into the backup.
            TransactionCommand::Prepare { .. } | TransactionCommand::Decide { .. }
                if self.state.backups.hold() =>
            {
                return Ok(TransactionOutcome::Locked);
            }
            TransactionCommand::Prepare { txn, patience: timeout, ops } => {
                return self.prepare(txn, timeout, &ops, encoded);
            }
            TransactionCommand::Decide { txn, others, ops } => {
                return self.decide(txn, session, Decision { others }, &ops);
            }
            TransactionCommand::Inquire { txn } => return Ok(self.inquire(txn)),
            TransactionCommand::Resolve { txn, commits } => self.resolve(txn, commits)?,
            TransactionCommand::Forget { txns } => {
                for txn in txns {
                    if transactions.decisions.remove(&txn).is_some() {
                        transactions.remind(txn, None);
                    }
                }
            }
            TransactionCommand::Reserve { partition, time } => {
                let reserved = &mut transactions.reserved_partitions;
                if !self.state.caps.is_reached(Cap::Reservations, reserved.len(), RESERVATIONS_MAX)
                {
                    reserved.insert(partition.to_vec(), self.state.meta.stamp.saturating_add(time));
                }
            }
        }
        Ok(TransactionOutcome::Done)
    }

    fn transact(&mut self, ops: &[Op<&[u8]>]) -> Result<TransactionOutcome, Stop> {
        let transactions = &mut self.state.transactions;
        if transactions.has_parts() || !transactions.contended_keys.is_empty() {
            let claims: Vec<Claim> = Claim::all(ops).collect();
            if transactions.meet_locks(&claims, self.state.meta.stamp) {
                return Ok(TransactionOutcome::Locked);
            }
        }
        // Check the topic operations first. A repeated ack would otherwise be reported as a
        // conflict with the changes of its first attempt.
        if let Some(error) = self.state.topics.first_refusal(ops) {
            return Ok(TransactionOutcome::Refused(error));
        }
        if let Some(op) = self.first_conflict(ops)? {
            return Ok(TransactionOutcome::Conflict { op });
        }
        if let Some(refusal) = self.ref_refusal(ops)? {
            return Ok(refusal);
        }
        let sums = match self.sums(ops)? {
            Ok(sums) => sums,
            Err(refusal) => return Ok(refusal),
        };
        let puts = sums.as_puts(ops);
        let ops = puts.as_deref().unwrap_or(ops);
        if let Some(refusal) = self.expiry_refusal(ops)? {
            return Ok(refusal);
        }
        // Nothing is rolled back, so every refusal must precede this point.
        self.expire_kept(expiries(ops));
        self.change(ops)?;
        Ok(TransactionOutcome::Committed)
    }

    fn prepare(
        &mut self,
        txn: TxnId,
        timeout: u64,
        ops: &[Op<&[u8]>],
        encoded: &[u8],
    ) -> Result<TransactionOutcome, Stop> {
        let transactions = &mut self.state.transactions;
        if txn.group == self.state.meta.group || transactions.parts.contains_key(&txn) {
            return Ok(TransactionOutcome::Aborted); // Only a faulty peer sends such a step.
        }
        let claims: Vec<Claim> = Claim::all(ops).collect();
        // Check locks first: a locked key may have a committed value that is not yet applied here.
        if self.state.caps.is_reached(Cap::Participants, transactions.parts.len(), OPEN_MAX)
            || self.state.caps.is_reached(
                Cap::ParticipantBytes,
                transactions.bytes,
                PARTS_BYTES_MAX,
            )
            || transactions.meet_locks(&claims, self.state.meta.stamp)
            || claims.iter().any(|claim| transactions.is_reserved(claim))
        {
            return Ok(TransactionOutcome::Locked);
        }
        if let Some(error) = self.state.topics.first_refusal(ops) {
            return Ok(TransactionOutcome::Refused(error));
        }
        if let Some(op) = self.first_conflict(ops)? {
            return Ok(TransactionOutcome::Conflict { op });
        }
        if let Some(refusal) = self.ref_refusal(ops)? {
            return Ok(refusal);
        }
        let sums = match self.sums(ops)? {
            Ok(sums) => sums,
            Err(refusal) => return Ok(refusal),
        };
        if claims.iter().any(|claim| self.reads_ended_key(claim)) {
            return Ok(TransactionOutcome::Locked);
        }
        let puts = sums.as_puts(ops);
        if let Some(refusal) = self.expiry_refusal(puts.as_deref().unwrap_or(ops))? {
            return Ok(refusal);
        }
        // Remove expired keys before locking them. A locked key does not count as expired, so the
        // lock would make the key visible again.
        for claim in &claims {
            if let Claim::Write(name) = claim {
                self.expire_key(name);
                // The transaction may be acknowledged before this shard learns of the decision.
                let written = key::split_name(name).map(|(of, key)| KeyHash::of(of, key));
                self.pending.changed.extend(written);
            }
        }
        // Store each sum as a put, so that `Resolve` computes nothing and cannot fail.
        let evaluated = puts.map(|ops| {
            let prepare = TransactionCommand::Prepare { txn, patience: timeout, ops };
            Bytes::from(encode(&Command::Transaction(prepare)))
        });
        let command = evaluated.unwrap_or_else(|| Bytes::copy_from_slice(encoded));
        let part = Part { since: self.state.meta.stamp, command };
        self.state.transactions.lock(txn, &part, timeout, claims.into_iter());
        self.state.transactions.note_rewrites(txn, ops);
        self.state.transactions.parts.insert(txn, part);
        Ok(TransactionOutcome::Prepared)
    }

    fn decide(
        &mut self,
        txn: TxnId,
        session: SessionId,
        decision: Decision,
        ops: &[Op<&[u8]>],
    ) -> Result<TransactionOutcome, Stop> {
        let transactions = &self.state.transactions;
        let is_barred = transactions.aborted.get(&session).is_some_and(|&upto| txn.number <= upto);
        // A `Decide` must arrive in the session that its id names. Once that session has expired,
        // `Inquire` reports the transaction as aborted without recording this. A `Decide` in
        // another session could then commit a transaction that was reported as aborted.
        if is_barred || txn.session != session || txn.group != self.state.meta.group {
            return Ok(TransactionOutcome::Aborted);
        }
        if self.state.caps.is_reached(Cap::Decisions, transactions.decisions.len(), OPEN_MAX) {
            return Ok(TransactionOutcome::Locked);
        }
        // An abort is not recorded. Each attempt has only one `Decide`, and the session applies
        // that `Decide` only once, so an aborted attempt cannot commit later.
        let outcome = self.transact(ops)?;
        if outcome == TransactionOutcome::Committed {
            self.state.transactions.decisions.insert(txn, decision);
            self.state.transactions.remind(txn, Some(0));
        }
        Ok(outcome)
    }

    fn inquire(&mut self, txn: TxnId) -> TransactionOutcome {
        let transactions = &mut self.state.transactions;
        if transactions.decisions.contains_key(&txn) {
            return TransactionOutcome::Committed;
        }
        // The response must be final: without this record, a late `Decide` could still commit.
        let upto = transactions.aborted.get(&txn.session).copied();
        if self.state.sessions.has(txn.session) && upto < Some(txn.number) {
            transactions.aborted.insert(txn.session, txn.number);
        }
        TransactionOutcome::Aborted
    }

    pub(in crate::shard) fn resolve(&mut self, txn: TxnId, commits: bool) -> Result<(), Stop> {
        let Some(part) = self.state.transactions.parts.remove(&txn) else { return Ok(()) };
        let (_, ops) = part.open();
        self.state.transactions.unlock(txn, &part, Claim::all(&ops));
        // Before the changes: a write clears a key's old expiry in `order`, but not in `postponed`.
        self.state.endings.resume();
        if commits {
            self.change(&ops)?;
        }
        // Append the scheduled records that became due while the topic's end was locked, before the
        // next prepare can lock it again.
        for op in &ops {
            if let Op::Topic { topic, .. } = op {
                self.append_due(topic, 1)?;
            }
        }
        Ok(())
    }

    /// Whether this is a request for a read lock on an expired key. Such a request is rejected: a
    /// key cannot be removed while it is locked, so overlapping readers could keep it alive
    /// forever.
    fn reads_ended_key(&self, claim: &Claim) -> bool {
        let names = match claim {
            Claim::Write(_) => return false,
            Claim::Read(name) => (Bound::Included(&name[..]), Bound::Included(&name[..])),
            Claim::Range(Span { from, to }) => {
                (Bound::Included(&from[..]), Bound::Excluded(&to[..]))
            }
        };
        self.state.endings.within(names).any(|end| match end {
            End::At(at) => at <= self.state.real_time(),
            End::With(token) => !self.state.semaphores.is_held(token),
            End::Wall(at) => at.max(1) <= self.wall_ms,
        })
    }

    fn expiry_refusal(&mut self, ops: &[Op<&[u8]>]) -> Result<Option<TransactionOutcome>, Stop> {
        if !self.admit_expiry_changes(ops)? {
            return Ok(Some(TransactionOutcome::TooLarge));
        }
        Ok(self.check_expiries(expiries(ops)).err().map(|refusal| match refusal {
            ExpiryRefusal::LeaseEnded => TransactionOutcome::LeaseEnded,
            ExpiryRefusal::Full => TransactionOutcome::Full,
        }))
    }

    /// Returns the index of the first condition that does not hold.
    fn first_conflict(&mut self, ops: &[Op<&[u8]>]) -> Result<Option<u32>, Stop> {
        for (place, op) in (0..).zip(ops) {
            let holds = match *op {
                Op::Expect { partition, key, ref expect } => {
                    is_expected(self.read(partition, key)?.as_ref(), expect)
                }
                Op::ExpectRange { partition, from, to, keys, revision } => {
                    self.is_unchanged(&Span::new(partition, from, to), keys, revision)?
                }
                Op::Release { name, holder, token } | Op::ExpectHeld { name, holder, token } => {
                    self.state.semaphores.is_held_by(name, holder, token)
                }
                Op::Put { .. }
                | Op::PutWith { .. }
                | Op::Delete { .. }
                | Op::Increment { .. }
                | Op::IncrementWith { .. }
                | Op::Expire { .. }
                | Op::Topic { .. } => true,
            };
            if !holds {
                return Ok(Some(place));
            }
        }
        Ok(None)
    }

    /// Whether a range has exactly `keys` keys, none with a revision greater than `latest`.
    fn is_unchanged(&mut self, span: &Span, keys: u32, latest: Revision) -> Result<bool, Stop> {
        let full = |name: &[u8]| [&self.state.prefix[..], &[key::DATA], name].concat();
        let (mut found, mut is_old, mut problem) = (0, true, None);
        let (may_have_expired, now) =
            (self.may_have_expired(), (self.has_hidden_keys, self.wall_ms));
        self.pending.visit(self.view, &full(&span.from), &full(&span.to), |full, stored| {
            match key::split_value(stored) {
                Some((revision, _)) => is_old &= revision <= latest,
                None => problem = Some(damaged(full)),
            }
            // An expired key counts as a change, because a get may have reported it as absent.
            is_old &=
                !(may_have_expired && Self::has_expired(self.state, now, &full[key::PREFIX + 1..]));
            found += 1;
            is_old && found <= keys
        })?;
        // A delete leaves no revision behind, so only the count reveals it.
        problem.map_or(Ok(is_old && found == keys), |problem| Err(problem.into()))
    }

    /// Applies the changes of a participant, all at one revision.
    fn change(&mut self, ops: &[Op<&[u8]>]) -> Result<(), Stop> {
        let mut revision = None;
        for op in ops {
            let (partition, key, value, expiry) = match *op {
                Op::Put { partition, key, value } => (partition, key, Some(value), Expiry::Never),
                Op::PutWith { partition, key, value, expiry } => {
                    (partition, key, Some(value), expiry)
                }
                Op::Delete { partition, key } => (partition, key, None, Expiry::Never),
                Op::Expire { partition, key, expiry, .. } => {
                    self.commit_expiry((partition, key), expiry, &mut revision)?;
                    continue;
                }
                Op::Release { name, holder, token } => {
                    // This is a no-op if the lease has ended since the prepare.
                    self.release(name, holder, Some(token));
                    continue;
                }
                Op::Topic { topic, ref op } => {
                    self.change_topic(topic, op)?;
                    continue;
                }
                Op::Expect { .. } | Op::ExpectRange { .. } | Op::ExpectHeld { .. } => continue,
                // Only a faulty snapshot has a participant with an increment.
                Op::Increment { .. } | Op::IncrementWith { .. } => continue,
            };
            let revision = *revision.get_or_insert_with(|| self.next_revision());
            self.write_expiring(partition, key, value, expiry, revision);
        }
        // Watches must not see intermediate values, such as the first of two sums.
        if let Some(revision) = revision {
            self.state.history.drop_superseded(revision);
        }
        Ok(())
    }
}

impl Transactions {
    /// Checks whether a command may be applied now. If a write is blocked, it reserves the locked
    /// keys. Otherwise each retry could be blocked by the lock of yet another transaction.
    pub(in crate::shard) fn pass(&mut self, command: &Command<&[u8]>, now: u64) -> LockCheck {
        if self.parts.is_empty() && self.reserved_keys.is_empty() {
            return LockCheck::Free;
        }
        if let Command::Topic { topic, command: TopicCommand::Delete } = command
            && let Some((name, txn)) = self.changes_procs_of(topic)
        {
            self.turn_away(txn, name);
            return if self.is_stuck(txn, now) { LockCheck::Fails } else { LockCheck::Waits };
        }
        let names = written_by(command);
        let mut lock_check = LockCheck::Free;
        for name in &names {
            // If any holder is stuck, the oldest is.
            let oldest = self.locks.holders(name).min_by_key(|txn| self.parts[txn].since);
            let Some(txn) = oldest else { continue };
            self.turn_away(txn, name.clone());
            if self.is_stuck(txn, now) {
                lock_check = LockCheck::Fails;
                break;
            }
            lock_check = LockCheck::Waits;
            if !self.caps.is_reached(Cap::Reservations, self.reserved_keys.len(), RESERVATIONS_MAX)
            {
                self.reserved_keys.insert(cut(name).to_vec(), now.saturating_add(RESERVED_MAX));
            }
        }
        if lock_check != LockCheck::Waits {
            for mut name in names {
                name.truncate(RESERVED_BYTES);
                self.reserved_keys.remove(&name);
            }
        }
        lock_check
    }

    /// Finds a participant that creates or destroys a proc of a topic, and returns its lock name
    /// and id. Deleting the topic must wait for that participant, which may have committed already.
    fn changes_procs_of(&self, topic: &[u8]) -> Option<(Name, TxnId)> {
        let changes = |op: &Op<&[u8]>| {
            matches!(op, Op::Topic { topic: its, op: TopicOp::Proc { op, .. } }
                if *its == topic && (op.may_create() || *op == ProcOp::Destroy))
        };
        let span = topic::proc_locks();
        let mut writers = self.locks.writers(&span).filter(|(name, _)| name.ends_with(topic));
        let (name, txn) = writers.find(|(_, txn)| self.parts[txn].open().1.iter().any(changes))?;
        Some((name.clone(), txn))
    }

    /// Whether an existing lock conflicts with any of the locks in `claims`. If a write is blocked
    /// by read locks alone, the key is added to `contended_keys`, and new read locks on it are
    /// rejected for a while. Overlapping readers could otherwise starve the writer.
    fn meet_locks(&mut self, claims: &[Claim], now: u64) -> bool {
        let is_locked = claims.iter().any(|claim| self.meets_lock(claim));
        if !is_locked && self.contended_keys.is_empty() {
            return false;
        }
        for claim in claims {
            let Claim::Write(name) = claim else { continue };
            if !is_locked {
                self.contended_keys.remove(&cut(name).to_vec());
            } else if self.locks.writer(name).is_none()
                && self.locks.holders(name).next().is_some()
                && !self.caps.is_reached(
                    Cap::Reservations,
                    self.contended_keys.len(),
                    RESERVATIONS_MAX,
                )
            {
                self.contended_keys.insert(cut(name).to_vec(), now.saturating_add(CONTENDED_TIME));
            }
        }
        is_locked
    }

    /// Whether an existing lock conflicts with the requested one. Counts the conflict if so.
    fn meets_lock(&mut self, claim: &Claim) -> bool {
        let Some((name, txn)) = self.locks.against(claim) else { return false };
        self.turn_away(txn, name.clone());
        true
    }

    /// Whether taking this lock would block a write or a scan that holds a reservation.
    fn is_reserved(&self, claim: &Claim) -> bool {
        let mut against_readers = [&*self.reserved_keys, &*self.contended_keys].into_iter();
        match claim {
            Claim::Read(name) => against_readers.any(|keys| keys.contains_key(cut(name))),
            Claim::Write(name) => {
                let (partition, _) = key::split_name(name).unwrap_or_default();
                self.reserved_keys.contains_key(cut(name))
                    || self.reserved_partitions.contains_key(partition)
            }
            Claim::Range(Span { from, to }) => {
                let from = cut(from).to_vec();
                against_readers.any(|keys| keys.range::<Name, _>(&from..to).next().is_some())
            }
        }
    }
}

/// Returns the lock names of everything that a plain write may change: keys, or the end of a topic.
fn written_by(command: &Command<&[u8]>) -> Vec<Name> {
    match command {
        Command::Put { partition, key, .. }
        | Command::Delete { partition, key }
        | Command::CompareAndSet { partition, key, .. }
        | Command::PutLiving { partition, key, .. } => Vec::from([key::name(partition, key)]),
        Command::Batch { partition, changes } => {
            changes.iter().map(|change| key::name(partition, change.key)).collect()
        }
        Command::Key { partition, command } => {
            command.writes().map(|(key, ..)| key::name(partition, key)).collect()
        }
        Command::Topic { topic, .. } => Vec::from([topic::end_lock(topic)]),
        Command::Job { topic, command, .. } if command.appends() => {
            Vec::from([topic::end_lock(topic)])
        }
        Command::Skip
        | Command::Job { .. }
        | Command::Semaphore(_)
        | Command::Transaction(_)
        | Command::Proc { .. }
        | Command::Backup { .. } => Vec::new(),
    }
}

/// Iterates over the keys that get an expiry or keep their existing expiry, each with its
/// partition.
fn expiries<'a>(ops: &[Op<&'a [u8]>]) -> impl Iterator<Item = (&'a [u8], &'a [u8], Expiry)> {
    ops.iter().filter_map(|op| {
        let (Op::PutWith { partition, key, expiry, .. }
        | Op::Expire { partition, key, expiry, .. }) = *op
        else {
            return None;
        };
        Some((partition, key, expiry))
    })
}

/// Truncates a key's lock name to the prefix that its reservation uses.
fn cut(name: &[u8]) -> &[u8] {
    name.get(..RESERVED_BYTES).unwrap_or(name)
}

// These limits are frozen: replicas with different values would accept different steps.

/// The time in nanoseconds for which new read locks on a key in `contended_keys` are rejected. It
/// is longer than a caller's backoff.
const CONTENDED_TIME: u64 = 250_000_000;
/// The maximum number of prepared participants in a group. The same limit applies to decisions.
const OPEN_MAX: usize = 65_536;
/// A group rejects a `Prepare` while the total size of its prepared participants is at least this
/// number of bytes.
const PARTS_BYTES_MAX: usize = 64 << 20;
/// The maximum number of reserved keys in a group. The same limit applies to reserved partitions.
const RESERVATIONS_MAX: usize = 4096;
