//! Undoes failed or cancelled acquires, and releases all leases when the node closes.
//!
//! A holder may repeat its acquire, even from another process, so its *row* (the shard's record of
//! one holder or waiter) may belong to several calls. A release by name or by token is therefore
//! not a safe undo:
//!
//! 1. The holder acquires and receives its lease.
//! 2. The holder repeats the call, which times out. The node releases the row.
//! 3. Another holder gets the permit while the first holder still relies on its lease.
//!
//! The same happens if the failed call comes first and its release arrives late. [`Undo`] lists the
//! safe alternatives. An undo is sent in the same session as its acquire, so it cannot overtake the
//! acquire.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::{AcquireRequest, CallPurpose, Lease, Leases, Stage, Step};
use crate::call::{Failure, Reply};
use crate::ids::{GroupId, RequestId};
use crate::shard::command::Command;
use crate::shard::semaphore::command::{Acquire, SemaphoreCommand, SemaphoreOutcome};
use crate::time::Instant;

/// How the effect of an acquire is removed from the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Undo {
    /// The field is a random id for the call. The shard records it in the row, and removes the row
    /// once all such ids are withdrawn.
    Withdraw(u64),
    /// For the lease of ephemeral keys. Its holder's name belongs to this call alone, so a release
    /// by name is safe.
    Release,
}

impl AcquireRequest {
    /// The command that performs this acquire.
    pub(super) fn command(&self) -> SemaphoreCommand<Bytes> {
        let Self { name, holder, want, lease, value, wait, undo, .. } = self.clone();
        let acquire = Acquire { name, holder, want, lease, waits: !wait.is_zero(), value };
        match undo {
            Undo::Withdraw(call) if self.is_provisional => {
                SemaphoreCommand::AcquireProvisional { acquire, call }
            }
            Undo::Withdraw(call) => SemaphoreCommand::AcquireOnce { acquire, call },
            Undo::Release => SemaphoreCommand::Acquire(acquire),
        }
    }

    fn undo_command(&self) -> SemaphoreCommand<Bytes> {
        let (name, holder) = (self.name.clone(), self.holder.clone());
        match self.undo {
            Undo::Withdraw(call) => SemaphoreCommand::Withdraw { name, holder, call },
            Undo::Release => SemaphoreCommand::Release { name, holder, token: None },
        }
    }
}

impl Leases {
    /// Cancels an acquire, even if it has already returned.
    pub(crate) fn cancel(&mut self, now: Instant, acquire: RequestId) {
        let found = self.all.iter().find(|(_, lease)| lease.origin == Some(acquire));
        if let Some((&id, _)) = found {
            return self.abort(now, id, Err(Failure::Interrupted));
        }
        let place_in = |lease: &Lease| lease.merged.iter().position(|call| call.request == acquire);
        let merged = self.all.iter().find_map(|(&id, lease)| Some((id, place_in(lease)?)));
        if let Some((id, place)) = merged {
            self.cancel_merged(now, id, place);
        }
    }

    /// Fails the acquires whose deadline is after `limit`.
    pub(crate) fn time_out_beyond(&mut self, now: Instant, limit: Instant) {
        let long = self.all.iter().filter(|(_, it)| it.request.is_some() && it.deadline > limit);
        for id in long.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.abort(now, id, Err(Failure::Deadline));
        }
    }

    /// Handles the timeout of an acquire's wait.
    pub(super) fn time_out(&mut self, now: Instant, id: u64) {
        self.abort(now, id, Ok(Reply::Semaphore(SemaphoreOutcome::Taken)));
    }

    /// Ends an acquire without a lease, and removes any row that it may have created in the shard.
    pub(super) fn abort(&mut self, now: Instant, id: u64, result: Result<Reply, Failure>) {
        let lease = &self.all[&id];
        self.begin_undo(now, lease.group, lease.acquire_request.undo_command());
        self.end(id, result);
    }

    /// Withdraws the call of a lease that its holder let expire. A failed acquire under the same
    /// name may have extended the row, and this call's id would keep it there for up to a day.
    pub(super) fn withdraw_expired(&mut self, now: Instant, id: u64) {
        let lease = &self.all[&id];
        let AcquireRequest { keep, undo, .. } = lease.acquire_request;
        if let (false, Undo::Withdraw(_)) = (keep, undo) {
            self.begin_undo(now, lease.group, lease.acquire_request.undo_command());
        }
    }

    pub(super) fn begin_undo(
        &mut self,
        now: Instant,
        group: GroupId,
        command: SemaphoreCommand<Bytes>,
    ) {
        let id = self.next;
        self.next += 1;
        self.undoing.insert(id, (group, command));
        self.send_undo(now, id);
    }

    fn send_undo(&mut self, now: Instant, id: u64) {
        let (group, command) = self.undoing[&id].clone();
        let (command, what) = (Command::Semaphore(command), CallPurpose::Undo(id));
        self.steps.push(Step::Write { group, command, deadline: now + UNDO_TIMEOUT, what });
    }

    /// Handles the reply to an undo. An undo is retried for as long as the node runs, because the
    /// lease that it removes could otherwise last for up to a day.
    pub(super) fn on_undone(&mut self, now: Instant, id: u64, result: &Result<Reply, Failure>) {
        if !self.undoing.contains_key(&id) {
            return;
        }
        if matches!(result, Err(Failure::Deadline | Failure::OutcomeUnknown)) {
            return self.send_undo(now, id);
        }
        self.undoing.remove(&id);
        if self.undoing.is_empty() {
            self.end_release_all();
        }
    }

    /// Releases all leases that this node renews or waits for. Replies once the shards have
    /// responded to these releases and to all earlier undos, or at the deadline.
    pub(crate) fn release_all(&mut self, now: Instant, request: RequestId, deadline: Instant) {
        self.end_release_all();
        self.releasing = Some((request, deadline));
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            let Lease { group, acquire_request, stage, .. } = &self.all[&id];
            let closed = Failure::Closed { maybe: false };
            match *stage {
                // Do not release a lease that the application renews itself, because its holder may
                // continue in another process.
                Stage::Held(..) if !acquire_request.keep => {}
                Stage::Held(token, _) => {
                    let (name, holder) =
                        (acquire_request.name.clone(), acquire_request.holder.clone());
                    let release = SemaphoreCommand::Release { name, holder, token: Some(token) };
                    self.begin_undo(now, *group, release);
                    self.end(id, Err(closed));
                }
                Stage::Asking | Stage::Waiting(_) => self.abort(now, id, Err(closed)),
            }
        }
        if self.undoing.is_empty() {
            self.end_release_all();
        }
    }

    pub(super) fn end_release_all(&mut self) {
        if let Some((request, _)) = self.releasing.take() {
            let result = Ok(Reply::Semaphore(SemaphoreOutcome::Released));
            self.steps.push(Step::Reply { request, result });
        }
    }
}

/// The timeout of an undo. It is long, so that the undo stays ahead of later calls of the same
/// holder in the session.
const UNDO_TIMEOUT: Duration = Duration::from_secs(3600);
