//! The life cycle of a node's operations. It knows nothing about the node or about features: a
//! feature supplies only the function that begins its work, and a way to cancel that.
//!
//! Invariants:
//! 1. An accepted operation ends with exactly one completion event (DONE), and a refused one has
//!    none. Only the thread that takes its [`Ticket`] can end it.
//! 2. No event of an operation follows its DONE.
//! 3. Work is cancelled only after it has begun. An earlier cancellation waits for that.
//! 4. Every operation that a close must cancel is cancelled, even if it is registered later.
//!
//! No lock is held while an event is announced, or while a feature's code runs.
//!
//! | file | contents |
//! |---|---|
//! | `admission.rs` | the count of what is in flight, and the flag of a close |
//! | `ticket.rs` | the duty to end one operation |
//! | `policy.rs` | an operation's limit, and what an interruption does to it |
//! | `table.rs` | the registered operations |

mod admission;
mod policy;
mod table;
mod ticket;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use libring::raw::Operation;
use libring::{Error, Refused};
use ring_core::ids::len_u64;

pub(crate) use self::admission::InFlight;
use self::admission::{Admission, Kind};
pub(crate) use self::policy::{AtClose, Cancel, Cancelled, Effect, Limit, Policy};
use self::table::{Entry, Stage, Table};
pub(crate) use self::ticket::Ticket;
use super::ids::Ids;
use crate::error::Fault;
use crate::queue::target::Target;
use crate::queue::{Event, Queue};
use crate::sys::sync::lock;

/// The operations of one node. Plain calls to core are only counted.
pub(crate) struct Operations {
    admission: Arc<Admission>,
    ids: Ids,
    table: Mutex<Table>,
    requests_max: usize,
    lasting_max: usize,
}

impl Operations {
    pub(crate) fn new(requests_max: usize, tracks_max: usize) -> Self {
        Self {
            admission: Arc::default(),
            ids: Ids::default(),
            table: Mutex::default(),
            requests_max,
            lasting_max: LASTING_MAX.max(tracks_max),
        }
    }

    pub(crate) fn ids(&self) -> &Ids {
        &self.ids
    }

    /// Admits an operation, unless the node is closing.
    pub(crate) fn admit(
        &self,
        tag: u64,
        timeout: Option<Duration>,
        operation: Operation,
        target: Target,
    ) -> Result<Ticket, Fault> {
        let in_flight = self.admission.enter(Kind::Ticket)?;
        Ok(Ticket { tag, id: 0, timeout, streams: 0, target, operation, _in_flight: in_flight })
    }

    /// Admits work that has no ticket. A close waits for it until its timeout.
    pub(crate) fn admit_guest(&self) -> Result<InFlight, Fault> {
        self.admission.enter(Kind::Guest)
    }

    /// Registers an operation, and calls `begin` with its id. The work that `begin` starts may end
    /// the operation at any time. Returns the id, or else a refusal, after which no DONE follows.
    pub(crate) fn start<W: Cancel + 'static>(
        &self,
        mut ticket: Ticket,
        policy: Policy,
        begin: impl FnOnce(u64) -> Result<Arc<W>, Fault>,
    ) -> Result<u64, Fault> {
        let id = self.ids.new_op(ticket.streams);
        ticket.id = id;
        self.register(ticket, policy)?;
        match begin(id) {
            Ok(work) => self.on_begun(id, work),
            // If the node has stopped meanwhile, the DONE has left, so the operation was accepted.
            Err(fault) if self.take(id).is_some() => return Err(fault),
            Err(_) => {}
        }
        Ok(id)
    }

    /// Removes an operation, which the caller must end. Returns `None` if it has ended.
    pub(crate) fn take(&self, id: u64) -> Option<Ticket> {
        let entry = lock(&self.table).remove(id)?;
        Some(entry.ticket)
    }

    /// Ends an operation whose work has stopped with the node. `explain` converts its error, which
    /// is `None` if it counts as cancelled.
    pub(crate) fn end_as_stopped(&self, id: u64, explain: impl FnOnce(Option<Error>) -> Fault) {
        let Some(Entry { ticket, policy, stage }) = lock(&self.table).remove(id) else { return };
        let own = if let Stage::Running(work) = stage { work.stopped(&ticket) } else { None };
        let done = own.unwrap_or_else(|| ticket.failed(&explain(policy.error_of_stop())));
        ticket.end(done);
    }

    /// Ends an operation with the event that `done` builds. Returns false if it has ended.
    pub(crate) fn end(&self, id: u64, done: impl FnOnce(&Ticket) -> Event) -> bool {
        let Some(ticket) = self.take(id) else { return false };
        let event = done(&ticket);
        ticket.end(event);
        true
    }

    pub(crate) fn fail(&self, id: u64, fault: &Fault) -> bool {
        self.end(id, |ticket| ticket.failed(fault))
    }

    pub(crate) fn is_open(&self, id: u64) -> bool {
        lock(&self.table).get(id).is_some()
    }

    /// Adds events with the operation's tag to its queue, unless the operation has ended.
    pub(crate) fn emit(&self, id: u64, mut events: Vec<Event>) {
        let mut table = lock(&self.table);
        let Some(Entry { ticket, .. }) = table.get(id) else { return };
        let Some(queue) = ticket.queue().cloned() else { return };
        events.iter_mut().for_each(|event| event.tag = ticket.tag);
        let added = queue.add(events);
        drop(table);
        queue.announce(added);
    }

    /// Cancels an operation. Returns false if it has ended, or will complete as usual.
    pub(crate) fn cancel(&self, id: u64) -> bool {
        let (work, policy) = match lock(&self.table).get(id) {
            None => return false,
            Some(Entry { stage: Stage::Beginning { is_cancelled }, .. }) => {
                *is_cancelled = true;
                return true;
            }
            Some(Entry { stage: Stage::Running(work), policy, .. }) => (Arc::clone(work), *policy),
        };
        match work.cancel() {
            Cancelled::Now if self.fail(id, &policy.fault_of_cancellation()) => {
                work.on_cancelled();
                true
            }
            Cancelled::ByWork => true,
            Cancelled::Now | Cancelled::TooLate => false,
        }
    }

    /// Cancels the operations that a close does not wait for.
    pub(crate) fn cancel_lasting(&self) {
        let lasting = lock(&self.table).ids(|policy| policy.at_close == AtClose::Cancel);
        for id in lasting {
            self.cancel(id);
        }
    }

    /// Cancels the operations that are pointless without their queue.
    pub(crate) fn on_queue_freed(&self, queue: &Queue) {
        let orphans = lock(&self.table).ids_of_queue(queue);
        for id in orphans {
            self.cancel(id);
        }
    }

    /// Refuses all later registrations, and returns the operations that have not ended.
    pub(crate) fn seal(&self) -> Vec<u64> {
        let mut table = lock(&self.table);
        table.is_sealed = true;
        table.ids(|_| true)
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.admission.is_closing()
    }

    /// Stops admitting. Returns false if that had happened before.
    pub(crate) fn begin_close(&self) -> bool {
        !self.admission.set_closing(true)
    }

    /// Undoes a [`Self::begin_close`] whose close could not start.
    pub(crate) fn reopen(&self) {
        self.admission.set_closing(false);
    }

    /// Waits until nothing is in flight on a closing node, or until `is_urgent` holds after a call
    /// of [`Self::wake`].
    pub(crate) async fn settled(&self, is_urgent: impl Fn() -> bool) {
        let is_busy = || self.admission.has(Kind::Ticket) || self.admission.has(Kind::Guest);
        self.admission.until(|| !is_busy() || is_urgent()).await;
    }

    /// Waits until every operation of a closing node is refused, or has its DONE queued.
    pub(crate) async fn ended(&self) {
        self.admission.until(|| !self.admission.has(Kind::Ticket)).await;
    }

    pub(crate) fn wake(&self) {
        self.admission.wake();
    }

    fn register(&self, ticket: Ticket, policy: Policy) -> Result<(), Fault> {
        let mut table = lock(&self.table);
        if table.is_sealed {
            return Err(Fault::closed());
        }
        if let Some(limit) = policy.limit {
            let (what, most) = match limit {
                Limit::Requests => ("the request table", self.requests_max),
                Limit::Lasting => ("the handler and track table", self.lasting_max),
            };
            if *table.count(limit) >= most {
                return Err(Error::from(Refused::Full { what, limit: len_u64(most) }).into());
            }
        }
        // A close sets its flag before it locks the table, so it finds this entry or is seen here.
        let is_cancelled = policy.at_close == AtClose::Cancel && self.is_closing();
        table.insert(Entry { ticket, policy, stage: Stage::Beginning { is_cancelled } });
        Ok(())
    }

    fn on_begun(&self, id: u64, work: Arc<dyn Cancel>) {
        let mut table = lock(&self.table);
        let Some(entry) = table.get(id) else { return drop((table, work)) };
        let before = std::mem::replace(&mut entry.stage, Stage::Running(work));
        drop(table);
        if matches!(before, Stage::Beginning { is_cancelled: true }) {
            self.cancel(id);
        }
    }
}

/// The maximum number of lasting operations, unless `limits.tracks` is higher.
const LASTING_MAX: usize = 1 << 16;

#[cfg(test)]
mod tests;
