//! A call of a client to a node, and how it ended.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ring_core::call::{Action, Failure, Reply};
use ring_core::error::Refused;
use ring_core::ids::RequestId;

use crate::lock;
use crate::world::timeline::CallRecorder;

/// A client's call to a node. The timeout runs on the node's clock from the moment the node accepts
/// the call.
#[derive(Clone, Debug)]
pub struct Ask {
    /// How long the node may take.
    pub timeout: Duration,
    /// The partition.
    pub partition: String,
    /// The operation on the partition.
    pub action: Action,
}

/// How a call ended.
#[derive(Clone, Debug, PartialEq)]
pub enum Ended {
    /// The node answered.
    Answered(Result<Reply, Failure>),
    /// The node refused the call, so it had no effect.
    Refused(Refused),
    /// The node died. The call can have taken effect only if the node had accepted it.
    Lost {
        /// Whether the node had accepted the call.
        taken: bool,
    },
}

impl Ended {
    /// True when a write has certainly not happened and never will.
    #[must_use]
    pub fn certainly_not(&self) -> bool {
        match self {
            Self::Answered(Ok(_)) => false,
            Self::Answered(Err(failure)) => match failure {
                Failure::Deadline
                | Failure::Older
                | Failure::Locked
                | Failure::Malformed
                | Failure::DiskFull(_)
                | Failure::DirectoryLost(_)
                | Failure::Closed { maybe: false } => true,
                Failure::OutcomeUnknown
                | Failure::Interrupted
                | Failure::Closed { maybe: true } => false,
            },
            Self::Refused(_) => true,
            Self::Lost { taken } => !taken,
        }
    }
}

/// The node's end of a call. If it is dropped without an answer, the call ends as `Ended::Lost`.
#[derive(Debug)]
pub(crate) struct ReplySender {
    slot: Arc<Mutex<Slot>>,
}

/// The client's end of a call.
#[derive(Debug)]
pub struct Pending {
    slot: Arc<Mutex<Slot>>,
}

#[derive(Debug, Default)]
struct Slot {
    /// Set when the node accepts the call.
    request: Option<RequestId>,
    ended: Option<Ended>,
    waker: Option<Waker>,
    recorder: Option<CallRecorder>,
}

/// Both ends of a new call.
pub(crate) fn call(recorder: Option<CallRecorder>) -> (ReplySender, Pending) {
    let slot = Arc::new(Mutex::new(Slot { recorder, ..Slot::default() }));
    let promise = ReplySender { slot: Arc::clone(&slot) };
    (promise, Pending { slot })
}

impl ReplySender {
    /// Records that the node has accepted the call under this id.
    pub(crate) fn taken(&self, request: RequestId) {
        lock(&self.slot).request = Some(request);
    }

    pub(crate) fn end(self, ended: Ended) {
        lock(&self.slot).ended = Some(ended);
    }
}

impl Drop for ReplySender {
    fn drop(&mut self) {
        let slot = &mut *lock(&self.slot);
        let ended = slot.ended.get_or_insert(Ended::Lost { taken: slot.request.is_some() });
        if let Some(recorder) = &slot.recorder {
            recorder.on_ended(ended);
        }
        if let Some(waker) = slot.waker.take() {
            waker.wake();
        }
    }
}

impl Pending {
    /// The node's id for the call, while the call is in progress there.
    pub(crate) fn request(&self) -> Option<RequestId> {
        let slot = lock(&self.slot);
        slot.request.filter(|_| slot.ended.is_none())
    }

    pub(crate) fn has_ended(&self) -> bool {
        lock(&self.slot).ended.is_some()
    }

    /// Takes the result without waiting, if the call has ended.
    pub(crate) fn take(&mut self) -> Option<Ended> {
        match Pin::new(self).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(ended) => Some(ended),
            Poll::Pending => None,
        }
    }
}

impl Future for Pending {
    type Output = Ended;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Ended> {
        let slot = &mut *lock(&self.slot);
        match slot.ended.take() {
            Some(ended) => {
                if let Some(recorder) = &slot.recorder {
                    recorder.on_received();
                }
                Poll::Ready(ended)
            }
            None => {
                slot.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(pending: &mut Pending) -> Poll<Ended> {
        Pin::new(pending).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn an_answer_arrives() {
        let (promise, mut pending) = call(None);
        assert_eq!(poll(&mut pending), Poll::Pending);
        promise.end(Ended::Refused(Refused::Halted));
        assert_eq!(poll(&mut pending), Poll::Ready(Ended::Refused(Refused::Halted)));
    }

    #[test]
    fn a_dropped_call_is_lost_and_knows_whether_it_was_taken() {
        let (promise, mut pending) = call(None);
        promise.taken(RequestId(1));
        drop(promise);
        assert_eq!(poll(&mut pending), Poll::Ready(Ended::Lost { taken: true }));
        let (promise, mut pending) = call(None);
        drop(promise);
        let Poll::Ready(ended) = poll(&mut pending) else {
            panic!("the call must have ended");
        };
        assert!(ended.certainly_not());
    }
}
