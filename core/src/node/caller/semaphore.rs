//! Translates calls on semaphores, locks, elections and ephemeral keys into shard commands, and
//! their outcomes into replies.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::calls::within;
use super::{Caller, Context, Purpose};
use crate::call::{Failure, Reply, SemaphoreAction};
use crate::error::Refused;
use crate::event::Event;
use crate::extensions::Extensions;
use crate::ids::{GroupId, RequestId};
use crate::io::Output;
use crate::semaphore::{AcquireRequest, CallPurpose, Step, Undo};
use crate::shard::command::{Command, Query};
use crate::shard::semaphore::command::{
    HOLDER_BYTES_MAX, HOLDER_VALUE_MAX, LEASE_MAX, LEASE_MIN, PLACE, SemaphoreCommand,
    SemaphoreOutcome, SemaphoreQuery, Want,
};
use crate::time::{Instant, nanos};

impl Caller {
    /// Routes a call on a semaphore, a lock or an election.
    pub(super) fn route_semaphore(
        &mut self,
        cx: &mut Context<'_>,
        (request, deadline, group): (RequestId, Instant, GroupId),
        name: Bytes,
        action: SemaphoreAction,
    ) {
        let now = cx.now;
        let ask = |caller: &mut Self, group, query, linearizable| {
            let query = Query::Semaphore(query);
            caller.router.query(now, request, deadline, group, query, linearizable);
        };
        let write = |caller: &mut Self, command| {
            caller.router.write(now, request, deadline, group, &Command::Semaphore(command));
        };
        match action {
            SemaphoreAction::Create { permits } => {
                write(self, SemaphoreCommand::Create { name, permits });
            }
            SemaphoreAction::Destroy => write(self, SemaphoreCommand::Destroy { name }),
            SemaphoreAction::Resize { permits, create } => {
                let extensions = Extensions::default();
                write(self, SemaphoreCommand::Resize { name, permits, create, extensions });
            }
            SemaphoreAction::Read => ask(self, group, SemaphoreQuery::Read { name }, true),
            SemaphoreAction::Leader { known } => {
                ask(self, group, SemaphoreQuery::Leader { name, known }, true);
            }
            SemaphoreAction::Busiest { shard } => ask(self, shard, SemaphoreQuery::Busiest, true),
            SemaphoreAction::InUse { shard, from } => {
                ask(self, shard, SemaphoreQuery::InUse { from }, true);
            }
            SemaphoreAction::Acquire { holder, want, lease, wait, keep, value } => {
                let undo = Undo::Withdraw(cx.rng.next());
                let is_provisional = lease > PLACE && !wait.is_zero();
                let lease = nanos(lease);
                let acquire_request = AcquireRequest {
                    name,
                    holder,
                    want,
                    lease,
                    value,
                    wait,
                    keep,
                    undo,
                    is_provisional,
                };
                self.leases.acquire(now, Some(request), deadline, group, acquire_request);
            }
            SemaphoreAction::Renew { holder, token, lease } => {
                let what = (name, holder, token, nanos(lease));
                self.leases.renew(now, request, deadline, group, what);
            }
            SemaphoreAction::Cancel(acquire) => {
                if self.early.remove(acquire) {
                    let result = Err(Failure::Interrupted);
                    cx.reply(acquire, result);
                }
                self.leases.cancel(now, acquire);
                let result = Ok(Reply::Semaphore(SemaphoreOutcome::Released));
                cx.reply(request, result);
            }
            SemaphoreAction::ReleaseAll => self.leases.release_all(now, request, deadline),
            SemaphoreAction::Release { holder, token } => {
                self.leases.release(now, request, deadline, group, (name, holder, token));
            }
        }
    }

    /// Executes the pending steps of the leases. Returns true if there were any.
    pub(super) fn drive_leases(&mut self, cx: &mut Context<'_>) -> bool {
        let now = cx.now;
        self.leases.drive(now);
        let steps = self.leases.take_steps();
        let is_busy = !steps.is_empty();
        for step in steps {
            match step {
                Step::Write { group, command, deadline, what } => {
                    let request = self.own.begin(Purpose::Lease(what));
                    self.router.write(now, request, deadline, group, &command);
                }
                Step::Await { group, token, deadline, what } => {
                    let request = self.own.begin(Purpose::Lease(what));
                    let query = Query::Semaphore(SemaphoreQuery::Await { token });
                    self.router.query(now, request, deadline, group, query, false);
                }
                Step::Put { request, group, write, token, deadline } => {
                    self.write_with_lease(cx, (request, deadline, group), write, token);
                }
                Step::Reply { request, result } => {
                    cx.reply(request, result);
                }
                Step::Renewed { name, holder, token, until } => {
                    let name = String::from_utf8_lossy(&name).into_owned();
                    cx.event(Event::LeaseRenewed { name, holder, token, until });
                }
                Step::Lost { name, holder, token } => {
                    let name = String::from_utf8_lossy(&name).into_owned();
                    cx.event(Event::LeaseLost { name, holder, token });
                }
            }
        }
        is_busy
    }

    /// Fails all pending lease calls after a halt. The node's leases are left to expire.
    pub(super) fn close_leases(&mut self, out: &mut Vec<Output>) {
        for (request, result) in self.router.take_own() {
            if let Some(Purpose::Lease(
                CallPurpose::Renew { request, .. } | CallPurpose::Release(request),
            )) = self.own.end(request)
            {
                out.push(Output::Reply { request, result });
            }
        }
        self.leases.close();
        for step in self.leases.take_steps() {
            if let Step::Reply { request, result } = step {
                out.push(Output::Reply { request, result });
            } else if let Step::Put { request, .. } = step {
                let result = Err(Failure::Closed { maybe: false });
                out.push(Output::Reply { request, result });
            }
        }
    }
}

/// The maximum length of a position in a listing: the longest name, plus one byte that places the
/// position after that name.
const POSITION_BYTES_MAX: usize = 256;

/// Validates a semaphore call.
pub(super) fn check(action: &SemaphoreAction) -> Result<(), Refused> {
    let is_holder = |holder: &Bytes| match holder.len() {
        0 => Err(Refused::Invalid { what: "an empty holder name" }),
        len => within("holder's name", len, HOLDER_BYTES_MAX).map(|_| ()),
    };
    match action {
        SemaphoreAction::Create { permits: 0 }
        | SemaphoreAction::Resize { permits: 0, .. }
        | SemaphoreAction::Resize { create: Some(0), .. }
        | SemaphoreAction::Acquire { want: Want::Permit { create: Some(0) }, .. } => {
            Err(Refused::Invalid { what: "a semaphore without permits: give it at least one" })
        }
        SemaphoreAction::Acquire { want: Want::Life, .. } => {
            Err(Refused::Invalid { what: "acquiring the ephemeral-key lease: use put_while_up" })
        }
        SemaphoreAction::Acquire { holder, lease, value, .. } => {
            is_holder(holder)?;
            within("holder's value", value.len(), HOLDER_VALUE_MAX)?;
            check_lease(*lease)
        }
        SemaphoreAction::Renew { holder, token: _, lease } => {
            is_holder(holder)?;
            check_lease(*lease)
        }
        SemaphoreAction::Release { holder, token: _ } => is_holder(holder),
        SemaphoreAction::InUse { from, .. } => {
            within("start of a listing", from.len(), POSITION_BYTES_MAX).map(|_| ())
        }
        SemaphoreAction::Create { .. }
        | SemaphoreAction::Read
        | SemaphoreAction::ReleaseAll
        | SemaphoreAction::Cancel(_)
        | SemaphoreAction::Destroy
        | SemaphoreAction::Resize { .. }
        | SemaphoreAction::Leader { .. }
        | SemaphoreAction::Busiest { .. } => Ok(()),
    }
}

fn check_lease(lease: Duration) -> Result<(), Refused> {
    match (LEASE_MIN..=LEASE_MAX).contains(&lease) {
        true => Ok(()),
        false => Err(Refused::Invalid {
            what: "a lease may last from 100 ms to 24 hours; it can be renewed indefinitely",
        }),
    }
}
