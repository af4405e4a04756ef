//! Semaphores, locks and elections: parses their operations and converts their results to events.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use libring::diagnostics::{Holder, Kind, SemaphoreInfo};
use libring::errors::SemaphoreError;
use libring::raw::{
    Action, Reply, RequestId, SemaphoreAction, SemaphoreAnswer, SemaphoreOutcome, Want,
};
use libring::{Error, Token};
use ring_core::reader::LeaderReader;
use serde_json::{Value, json};

use super::scan::Paging;
use super::{Command, nanos};
use crate::error::Fault;
use crate::header::types::{
    RING_BY_HAND, RING_EV_DONE, RING_EXCLUSIVE, RING_LEAD, RING_OP_ACQUIRE, RING_OP_CREATE,
    RING_OP_DESTROY, RING_OP_HOLDERS, RING_OP_OBSERVE, RING_OP_RELEASE, RING_OP_RENEW, RING_SHARED,
    RING_TRY, ring_op_t,
};
use crate::node::Handle;
use crate::node::event::failed;
use crate::node::pending::{Entry, OpKind};
use crate::queue::Event;
use crate::queue::ageing::Time;
use crate::queue::sink::Sink;
use crate::sys::raw;

/// The host program's request to acquire a lease.
#[derive(Debug)]
pub(crate) struct Hold {
    /// The holder's name. If it is empty, the library generates one.
    pub(crate) holder: Bytes,
    pub(crate) want: Want,
    pub(crate) lease: Duration,
    /// How long to wait for other holders; `None` uses the operation's timeout.
    pub(crate) wait: Option<Duration>,
    pub(crate) keep: bool,
    pub(crate) value: Bytes,
}

impl Hold {
    /// Returns the `Action` and its timeout. The holder must already have a name.
    pub(crate) fn action(
        self,
        timeout: Option<Duration>,
        deadline: Duration,
    ) -> (Action, Duration) {
        let Self { holder, want, lease, wait, keep, value } = self;
        let time_limit = if want == Want::Lead { A_YEAR } else { deadline };
        let wait = wait.or(timeout).unwrap_or(time_limit);
        let action = SemaphoreAction::Acquire { holder, want, lease, wait, keep, value };
        (Action::Semaphore(action), wait.max(deadline).max(timeout.unwrap_or_default()))
    }
}

/// Reads an operation on a semaphore, a lock or an election.
///
/// # Safety
/// Every view in `op` meets the requirements of [`raw::bytes`].
pub(crate) unsafe fn read(op: &ring_op_t) -> Result<Command, Fault> {
    // SAFETY: the caller guarantees that both views are readable.
    let (holder, value) = unsafe { (raw::bytes(op.key, "key")?, raw::bytes(op.value, "value")?) };
    let (holder, value) = (Bytes::copy_from_slice(holder), Bytes::copy_from_slice(value));
    let lease = nanos(op.lease_ns).unwrap_or(LEASE);
    let permits = || {
        let permits = u32::try_from(op.limit);
        permits.map_err(|_| Fault::invalid(format!("limit: {} permits are too many", op.limit)))
    };
    let action = match op.op {
        RING_OP_ACQUIRE => {
            let want = match op.more_flags & (RING_EXCLUSIVE | RING_SHARED | RING_LEAD) {
                0 => Want::Permit { create: Some(permits()?).filter(|&permits| permits > 0) },
                RING_EXCLUSIVE => Want::Exclusive,
                RING_SHARED => Want::Shared,
                RING_LEAD => Want::Lead,
                _ => {
                    let text = "set at most one of RING_EXCLUSIVE, RING_SHARED and RING_LEAD";
                    return Err(Fault::invalid(text));
                }
            };
            let wait = (op.more_flags & RING_TRY != 0).then_some(Duration::ZERO);
            let keep = op.more_flags & RING_BY_HAND == 0;
            return Ok(Command::Hold(Box::new(Hold { holder, want, lease, wait, keep, value })));
        }
        RING_OP_RENEW => SemaphoreAction::Renew { holder, token: Token(op.expect), lease },
        RING_OP_RELEASE => {
            let token = Some(Token(op.expect)).filter(|token| token.0 != 0);
            SemaphoreAction::Release { holder, token }
        }
        RING_OP_CREATE => SemaphoreAction::Create { permits: permits()? },
        RING_OP_DESTROY => SemaphoreAction::Destroy,
        RING_OP_OBSERVE => return Ok(Command::Pages(Paging::Election(LeaderReader::default()))),
        RING_OP_HOLDERS if op.partition.len == 0 => return Ok(Command::Contended),
        RING_OP_HOLDERS => SemaphoreAction::Read,
        unknown => return Err(Fault::invalid(format!("unknown op {unknown}"))),
    };
    Ok(Command::Call(Action::Semaphore(action)))
}

/// The completion event (DONE) of a write to a semaphore, a lock or an election.
pub(crate) fn done(event: Event, outcome: &SemaphoreOutcome) -> Event {
    let error = match *outcome {
        SemaphoreOutcome::Created | SemaphoreOutcome::Released | SemaphoreOutcome::Destroyed => {
            return event;
        }
        SemaphoreOutcome::Exists { permits } => {
            let exists = Error::from(SemaphoreError::Exists { permits });
            let failed = failed(event.tag, event.id, &exists.into());
            return Event { a: permits.into(), ..failed };
        }
        SemaphoreOutcome::Taken => SemaphoreError::Taken,
        SemaphoreOutcome::NotFound => SemaphoreError::NotFound,
        SemaphoreOutcome::OtherKind(kind) => SemaphoreError::OtherKind(kind),
        SemaphoreOutcome::Upgrade => SemaphoreError::Upgrade,
        SemaphoreOutcome::Fenced => SemaphoreError::Fenced,
        SemaphoreOutcome::NotHeld => SemaphoreError::NotHeld,
        SemaphoreOutcome::Full => SemaphoreError::Full,
        SemaphoreOutcome::Held { .. }
        | SemaphoreOutcome::Queued { .. }
        | SemaphoreOutcome::Kept { .. } => {
            return failed(
                event.tag,
                event.id,
                &Fault::panicked("core returned an internal outcome"),
            );
        }
    };
    failed(event.tag, event.id, &Error::from(error).into())
}

/// The DONE of a query.
pub(crate) fn found(event: Event, answer: &SemaphoreAnswer) -> Event {
    let SemaphoreAnswer::Info(info) = answer else {
        return failed(event.tag, event.id, &Fault::panicked("an answer of the wrong kind"));
    };
    let Some(info) = info else {
        return failed(event.tag, event.id, &Error::from(SemaphoreError::NotFound).into());
    };
    let (a, b) = (info.active.into(), info.waiting.into());
    Event { a, b, data: json_of(info).to_string().into(), ..event }
}

/// An acquire in flight.
#[derive(Default)]
pub(crate) struct Waiting {
    request: OnceLock<RequestId>,
    is_cancelled: AtomicBool,
}

impl Handle {
    /// Joins the queue of a semaphore, a lock or an election.
    pub(crate) fn begin_hold(
        self: &Arc<Self>,
        (tag, name, timeout): (u64, &str, Option<Duration>),
        mut hold: Hold,
        sink: Sink,
    ) -> Result<u64, Fault> {
        if hold.holder.is_empty() {
            hold.holder = self.node.new_holder();
        }
        let (waiting, holder) = (Arc::new(Waiting::default()), hold.holder.clone());
        let (action, time_limit) = hold.action(timeout, self.deadline);
        let id = self.pending.new_op(0);
        let op_kind = OpKind::Hold(Arc::clone(&waiting));
        self.pending.add_op(id, Entry { tag, sink, op_kind });
        let this = Arc::clone(self);
        let callback = move |_, answer| this.on_turn((tag, id), holder, answer);
        let request =
            self.node.submit(name, action, Some(time_limit), callback).map_err(|error| {
                drop(self.pending.take_op(id)); // the error is returned, so no DONE follows
                self.fault(error)
            })?;
        waiting.request.get_or_init(|| request);
        if waiting.is_cancelled.fetch_or(false, Ordering::SeqCst) {
            self.abandon(&waiting); // cancelled before the request id was stored
        }
        if self.closing.load(Ordering::SeqCst) {
            self.cancel_pending(id); // a concurrent close may have missed this operation
        }
        Ok(id)
    }

    /// Completes an acquire, granted or failed. Never unwinds, because it runs on the node's
    /// thread.
    fn on_turn(&self, (tag, id): (u64, u64), holder: Bytes, answer: Result<Reply, Error>) {
        let Some(entry) = self.pending.take_op(id) else { return }; // cancelled; any grant is released
        let event = match answer {
            Ok(Reply::Held { token, until }) => self.held((tag, id), holder, token, until),
            answer => self.event_of(tag, id, answer),
        };
        self.emit_end(&entry.sink, event);
    }

    /// The DONE of an operation that has granted or renewed a lease.
    pub(crate) fn held(
        &self,
        (tag, id): (u64, u64),
        holder: Bytes,
        token: Token,
        until: ring_core::time::Instant,
    ) -> Event {
        let left = self.node.time_until(until);
        let (a, b, data) = (token.0, ring_core::time::nanos(left), holder);
        let mut event = Event { tag, id, kind: RING_EV_DONE, a, b, data, ..Event::default() };
        event.keep_current(Time::LeftInB);
        event
    }

    /// Cancels an acquire: removes the waiter, or releases the lease if it has been granted
    /// meanwhile.
    pub(crate) fn abandon(&self, waiting: &Waiting) {
        // This function and `begin_hold` both access the flag with a read-modify-write, so that at
        // least one of them sees the other's change.
        waiting.is_cancelled.swap(true, Ordering::SeqCst);
        let Some(&request) = waiting.request.get() else { return };
        let cancel = Action::Semaphore(SemaphoreAction::Cancel(request));
        // An error can be ignored: a node that has stopped has already withdrawn the acquire.
        let _: Result<_, Error> = self.node.submit("", cancel, None, |_, _| ());
    }

    /// Queries the semaphores with the most waiters.
    pub(crate) fn begin_contended(
        self: &Arc<Self>,
        about: (u64, Option<Duration>),
        sink: Sink,
    ) -> Result<u64, Fault> {
        let node = self.node.allowing(about.1);
        let asked = async move {
            let all = node.contended().await?;
            let all = Value::from(all.iter().map(json_of).collect::<Vec<_>>());
            Ok(all.to_string().into())
        };
        self.begin_task(about, sink, false, asked)
    }
}

fn json_of(info: &SemaphoreInfo) -> Value {
    let kind = match info.kind {
        Kind::Semaphore => "semaphore",
        Kind::Lock => "lock",
        Kind::Election => "election",
        Kind::Life => "node",
    };
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    let holder = |holder: &Holder| {
        let mut object = json!({
            "holder": text(&holder.holder),
            "token": holder.token.0,
            "left_ms": holder.left / 1_000_000,
            "value": text(&holder.value),
        });
        let exact = [("holder_hex", &holder.holder), ("value_hex", &holder.value)].into_iter();
        let exact = exact.filter(|(_, bytes)| str::from_utf8(bytes).is_err());
        if let Some(fields) = object.as_object_mut() {
            fields.extend(exact.map(|(key, bytes)| (key.into(), format!("{bytes:x}").into())));
        }
        object
    };
    json!({
        "name": info.name,
        "kind": kind,
        "permits": info.permits,
        "active": info.active,
        "waiting": info.waiting,
        "holders": info.holders.iter().map(holder).collect::<Vec<_>>(),
    })
}

/// The default duration of a lease.
const LEASE: Duration = Duration::from_secs(10);
/// How long a candidate campaigns if the host sets no timeout.
const A_YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
