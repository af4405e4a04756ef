//! Semaphores, locks and elections: parses their operations and converts their results to events.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::diagnostics::{Holder, Kind, SemaphoreInfo};
use libring::errors::SemaphoreError;
use libring::raw::{
    Action, Operation, Reply, RequestId, SemaphoreAction, SemaphoreAnswer, SemaphoreOutcome, Want,
};
use libring::{Error, Node, Token};
use ring_core::reader::LeaderReader;
use serde_json::{Value, json};

use super::input::{Input, Read};
use super::scan::Paging;
use super::{Command, nanos};
use crate::error::Fault;
use crate::header::args::RING_ARG_CREATE;
use crate::header::types::{RING_BY_HAND, RING_EXCLUSIVE, RING_LEAD, RING_SHARED, RING_TRY};
use crate::node::call::Withdrawal;
use crate::node::event::failed;
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::queue::Event;
use crate::queue::ageing::Time;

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

pub(super) fn acquire(input: &mut Input<'_>) -> Read {
    let want = match input.op().more_flags & (RING_EXCLUSIVE | RING_SHARED | RING_LEAD) {
        0 => Want::Permit { create: Some(permits(input)?).filter(|&permits| permits > 0) },
        RING_EXCLUSIVE => Want::Exclusive,
        RING_SHARED => Want::Shared,
        RING_LEAD => Want::Lead,
        _ => {
            let text = "set at most one of RING_EXCLUSIVE, RING_SHARED and RING_LEAD";
            return Err(Fault::invalid(text));
        }
    };
    input.operation = Some(Operation::acquire(input.partition, want));
    Ok(Command::Hold(Box::new(Hold {
        holder: input.key()?,
        want,
        lease: lease(input),
        wait: input.has_more(RING_TRY).then_some(Duration::ZERO),
        keep: !input.has_more(RING_BY_HAND),
        value: input.value()?,
    })))
}

pub(super) fn renew(input: &mut Input<'_>) -> Read {
    let token = Token(input.op().expect);
    call(SemaphoreAction::Renew { holder: input.key()?, token, lease: lease(input) })
}

pub(super) fn release(input: &mut Input<'_>) -> Read {
    let token = Some(Token(input.op().expect)).filter(|token| token.0 != 0);
    call(SemaphoreAction::Release { holder: input.key()?, token })
}

pub(super) fn create(input: &mut Input<'_>) -> Read {
    call(SemaphoreAction::Create { permits: permits(input)? })
}

pub(super) fn resize(input: &mut Input<'_>) -> Read {
    let create = input.args.number(RING_ARG_CREATE).map(|permits| {
        let problem = || format!("RING_ARG_CREATE: must be 1 to {}, not {permits}", u32::MAX);
        u32::try_from(permits).ok().filter(|&it| it > 0).ok_or_else(|| Fault::invalid(problem()))
    });
    call(SemaphoreAction::Resize { permits: permits(input)?, create: create.transpose()? })
}

pub(super) fn destroy(_: &mut Input<'_>) -> Read {
    call(SemaphoreAction::Destroy)
}

pub(super) fn holders(input: &mut Input<'_>) -> Read {
    if !input.partition.is_empty() {
        return call(SemaphoreAction::Read);
    }
    input.operation = Some(Operation::new("list of semaphores"));
    Ok(Command::Contended)
}

pub(super) fn observe(input: &mut Input<'_>) -> Read {
    Ok(Paging::Election(LeaderReader::default()).waiting_for_changes(input))
}

fn call(action: SemaphoreAction) -> Read {
    Ok(Command::Call(Action::Semaphore(action)))
}

fn lease(input: &Input<'_>) -> Duration {
    nanos(input.op().lease_ns).unwrap_or(LEASE)
}

fn permits(input: &Input<'_>) -> Result<u32, Fault> {
    let limit = input.op().limit;
    u32::try_from(limit).map_err(|_| Fault::invalid(format!("limit: {limit} permits are too many")))
}

/// The completion event (DONE) of a write to a semaphore, a lock or an election.
pub(crate) fn done(event: Event, outcome: &SemaphoreOutcome) -> Event {
    let error = match *outcome {
        SemaphoreOutcome::Created | SemaphoreOutcome::Released | SemaphoreOutcome::Destroyed => {
            return event;
        }
        SemaphoreOutcome::Resized { previous, .. } => return Event { a: previous.into(), ..event },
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

/// Joins the queue of a semaphore, a lock or an election.
pub(super) fn begin_hold(
    handle: &Arc<Handle>,
    ticket: Ticket,
    name: &str,
    mut hold: Hold,
) -> Result<u64, Fault> {
    if hold.holder.is_empty() {
        hold.holder = handle.node.new_holder();
    }
    let holder = hold.holder.clone();
    let (action, time_limit) = hold.action(ticket.timeout, handle.deadline);
    handle.start(ticket, Policy::lasting(Effect::None).unlimited(), |id| {
        let this = Arc::clone(handle);
        let on_turn = move |_, reply| {
            this.end(id, |ticket| held(&this, ticket, holder, reply));
        };
        let request = RequestId(handle.submit_action(name, action, Some(time_limit), on_turn)?);
        Ok(Arc::new(Withdrawal { handle: Arc::downgrade(handle), request, withdraw }))
    })
}

/// Removes a waiter, or releases its lease if that has been granted meanwhile.
fn withdraw(node: &Node, request: RequestId) {
    let cancel = Action::Semaphore(SemaphoreAction::Cancel(request));
    // An error can be ignored: a node that has stopped has already withdrawn the acquire.
    let _: Result<_, Error> = node.submit("", cancel, None, |_, _| ());
}

/// The DONE of an acquire or a renewal.
pub(super) fn held(
    handle: &Handle,
    ticket: &Ticket,
    holder: Bytes,
    reply: Result<Reply, Error>,
) -> Event {
    let Ok(Reply::Held { token, until }) = reply else { return handle.event_of(ticket, reply) };
    let left = ring_core::time::nanos(handle.node.time_until(until));
    let mut event = Event { a: token.0, b: left, data: holder, ..ticket.done() };
    event.keep_current(Time::LeftInB);
    event
}

/// Queries the semaphores with the most waiters.
pub(super) fn begin_contended(handle: &Arc<Handle>, ticket: Ticket) -> Result<u64, Fault> {
    let node = handle.node.allowing(ticket.timeout);
    task::spawn(handle, ticket, Policy::short(Effect::None), async move {
        let all: Value = node.contended().await?.iter().map(json_of).collect();
        Ok((0, all.to_string().into()))
    })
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
