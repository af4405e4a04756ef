//! Operations that repeat calls until their work is done. Each runs a future of the Rust API on the
//! node's threads. The operation's timeout applies to each call, and a cancellation ends the loop.

use std::sync::Arc;

use bytes::Bytes;
use libring::{Error, Failure, Range, Refused, Unready};
use ring_core::ids::len_u64;
use serde_json::Value;

use crate::error::Fault;
use crate::header::status::{RING_CLOSED, RING_TIMEOUT};
use crate::node::operations::{Effect, Policy, Ticket};
use crate::node::{Handle, task};
use crate::queue::Event;

/// An operation that makes several calls. The `partition` field of `ring_op_t` holds the name of a
/// partition, the name of a topic, or a prefix of partition names.
#[derive(Debug)]
pub(crate) enum Loop {
    /// Removes the keys in a range, given as an inclusive start and an optional exclusive end.
    DeleteRange(Bytes, Option<Bytes>),
    Partitions {
        after: Option<String>,
        limit: usize,
    },
    /// Deletes a topic together with its procs.
    DeleteTopic,
    /// Moves dead letters to `to`, or else to their source topics.
    Replay {
        to: Option<String>,
        /// The proc whose letters are moved; `None` for all letters.
        of: Option<String>,
    },
    /// Checks the node's readiness until it is ready. The timeout applies to the whole wait.
    UntilReady,
}

pub(super) fn begin(
    handle: &Arc<Handle>,
    ticket: Ticket,
    subject: &str,
    work: Loop,
) -> Result<u64, Fault> {
    let (timeout, deadline) = (ticket.timeout, handle.timeout_of(&ticket));
    let node = handle.node.allowing(timeout);
    let topic = node.topic(subject).with_deadline(deadline);
    let writing = Policy::lasting(Effect::Write);
    match work {
        Loop::DeleteRange(from, to) => {
            let partition = node.partition(subject).with_deadline(deadline);
            let range = to.into_iter().fold(Range::all().from(from), Range::to);
            task::spawn(handle, ticket, writing, async move {
                Ok((partition.delete_range(range).await?, Bytes::new()))
            })
        }
        Loop::Partitions { after, limit } => {
            let prefix = subject.to_owned();
            task::spawn(handle, ticket, Policy::short(Effect::None), async move {
                let names = node.partitions_page(&prefix, after.as_deref(), limit).await?;
                Ok((len_u64(names.len()), Value::from(names).to_string().into()))
            })
        }
        Loop::DeleteTopic => task::spawn(handle, ticket, writing, async move {
            topic.force_delete().await.map(|()| (0, Bytes::new()))
        }),
        Loop::Replay { to, of } => task::spawn(handle, ticket, writing, async move {
            let moved = match of {
                Some(proc) => topic.replay_of(&proc, to.as_deref()).await,
                None => topic.replay(to.as_deref()).await,
            };
            Ok((moved?, Bytes::new()))
        }),
        Loop::UntilReady => {
            let wait = async move {
                match timeout {
                    Some(timeout) => node.wait_until_ready_within(timeout).await,
                    None => node.wait_until_ready().await,
                }
            };
            task::spawn_with(handle, ticket, Policy::lasting(Effect::None), |_| Ok(wait), waited)
        }
    }
}

/// The DONE of a wait for readiness.
fn waited(handle: &Arc<Handle>, ticket: &Ticket, result: Result<(), Unready>) -> Event {
    let Err(reason) = result else { return ticket.done() };
    let deadline = Error::from(Failure::Deadline);
    ticket.failed(&match reason {
        Unready::Halted => handle.fault(Refused::Halted.into()),
        Unready::Stopping | Unready::Left => Fault::new(RING_CLOSED, reason.to_string()),
        // The text of this error names the cluster that has replaced the node's.
        _ if !handle.node.diagnostics().is_transient(&deadline) => handle.fault(deadline),
        Unready::Starting
        | Unready::NoMajority { .. }
        | Unready::NoLeader { .. }
        | Unready::CatchingUp { .. }
        | Unready::Quarantined { .. }
        | Unready::Stalled => Fault::new(RING_TIMEOUT, format!("timed out: {reason}")),
    })
}
