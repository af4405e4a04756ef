//! Operations that repeat calls until their work is done. Each runs a future of the Rust API on the
//! node's threads. The operation's timeout applies to each call, and a cancellation ends the loop.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libring::raw::Operation;
use libring::{Error, Failure, Range, Refused, Unready};
use ring_core::ids::len_u64;
use serde_json::Value;

use crate::error::Fault;
use crate::header::status::{RING_CLOSED, RING_TIMEOUT};
use crate::node::Handle;
use crate::queue::sink::Sink;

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

impl Loop {
    /// The operation's name for error messages.
    pub(crate) fn operation(&self, subject: &str) -> Operation {
        match self {
            Self::DeleteRange(..) => Operation::on("delete of a range in", subject),
            Self::Partitions { .. } => Operation::new("list of partitions"),
            Self::DeleteTopic => Operation::on("delete of topic", subject),
            Self::Replay { .. } => Operation::on("replay of topic", subject),
            Self::UntilReady => Operation::new("wait until the node is ready"),
        }
    }
}

impl Handle {
    /// Core repeats this call's requests. It also enforces the timeout, because only core knows the
    /// outcome and the obstacle.
    pub(crate) fn begin_finalize(
        self: &Arc<Self>,
        (tag, timeout): (u64, Option<Duration>),
        format: u8,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let this = Arc::clone(self);
        let work = |_| async move {
            let timeout = timeout.unwrap_or(this.deadline);
            this.node.finalize_upgrade_within(format, timeout).await.map(|_| (0, Bytes::new()))
        };
        self.begin_lasting_with(tag, sink, true, |_, error| Fault::from(error), work)
    }

    pub(crate) fn begin_loop(
        self: &Arc<Self>,
        (tag, subject, timeout): (u64, &str, Option<Duration>),
        work: Loop,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let node = self.node.allowing(timeout);
        let deadline = timeout.unwrap_or(self.deadline);
        let topic = node.topic(subject).with_deadline(deadline);
        match work {
            Loop::DeleteRange(from, to) => {
                let partition = node.partition(subject).with_deadline(deadline);
                let range = to.into_iter().fold(Range::all().from(from), Range::to);
                self.begin_lasting(tag, sink, true, |_| async move {
                    Ok((partition.delete_range(range).await?, Bytes::new()))
                })
            }
            Loop::Partitions { after, limit } => {
                let prefix = subject.to_owned();
                self.begin_counting((tag, timeout), sink, false, async move {
                    let names = node.partitions_page(&prefix, after.as_deref(), limit).await?;
                    Ok((len_u64(names.len()), Value::from(names).to_string().into()))
                })
            }
            Loop::DeleteTopic => self.begin_lasting(tag, sink, true, |_| async move {
                topic.force_delete().await.map(|()| (0, Bytes::new()))
            }),
            Loop::Replay { to, of } => self.begin_lasting(tag, sink, true, |_| async move {
                let moved = match of {
                    Some(proc) => topic.replay_of(&proc, to.as_deref()).await,
                    None => topic.replay(to.as_deref()).await,
                };
                Ok((moved?, Bytes::new()))
            }),
            Loop::UntilReady => {
                self.begin_lasting_with(tag, sink, false, Self::fault_of_wait, |_| async move {
                    let waited = match timeout {
                        Some(timeout) => node.wait_until_ready_within(timeout).await,
                        None => node.wait_until_ready().await,
                    };
                    waited.map(|()| (0, Bytes::new()))
                })
            }
        }
    }

    /// The failure of a wait for readiness that has ended with this reason.
    fn fault_of_wait(&self, reason: Unready) -> Fault {
        let deadline = Error::from(Failure::Deadline);
        match reason {
            Unready::Halted => self.fault(Refused::Halted.into()),
            Unready::Stopping | Unready::Left => Fault::new(RING_CLOSED, reason.to_string()),
            // The text of this error names the cluster that has replaced the node's.
            _ if !self.node.diagnostics().is_transient(&deadline) => self.fault(deadline),
            Unready::Starting
            | Unready::NoMajority { .. }
            | Unready::NoLeader { .. }
            | Unready::CatchingUp { .. }
            | Unready::Quarantined { .. }
            | Unready::Stalled => Fault::new(RING_TIMEOUT, format!("timed out: {reason}")),
        }
    }
}
