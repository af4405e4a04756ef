//! Calls that may take several attempts. The first starts on the host's thread, to keep the order
//! of submission.

use std::sync::Arc;
use std::time::Duration;

use libring::Error;
use libring::raw::{Action, Reply, SemaphoreAction};
use libring::sans_io::{Retry, RetryStep};
use libring::simulation::embedding::{now, sleep};

use crate::error::Fault;
use crate::node::Handle;
use crate::node::pending::{Entry, OpKind};
use crate::op::topic::Ending;
use crate::queue::sink::Sink;

struct Retried {
    id: u64,
    partition: String,
    ending: Ending,
    retry: Retry,
    left: Duration,
}

/// Whether a rule of [`Retry`] can apply to a call. Other calls avoid its copy of their action.
pub(crate) fn is_retried(action: &Action, ending: &Ending) -> bool {
    matches!(ending, Ending::NamedJob)
        || matches!(action, Action::Semaphore(SemaphoreAction::Create { .. }))
}

impl Handle {
    pub(crate) fn begin_retried(
        self: &Arc<Self>,
        (tag, partition, timeout): (u64, &str, Option<Duration>),
        action: Action,
        ending: Ending,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let id = self.pending.new_op(0);
        self.pending.add_op(id, Entry { tag, sink, op_kind: OpKind::Task { changes: true } });
        let left = timeout.unwrap_or(self.deadline);
        let retry = Retry::new(&action);
        match self.attempt(Retried { id, partition: partition.into(), ending, retry, left }, action)
        {
            // A concurrent stop may have emitted the DONE already.
            Err(fault) if self.pending.take_op(id).is_some() => Err(fault),
            Ok(()) | Err(_) => Ok(id),
        }
    }

    fn attempt(self: &Arc<Self>, mut call: Retried, action: Action) -> Result<(), Fault> {
        let this = Arc::clone(self);
        let partition = call.partition.clone();
        let timeout = call.left;
        let began_at = now();
        let on_reply = move |_, reply: Result<Reply, Error>| {
            call.left = call.left.saturating_sub(now() - began_at);
            match call.retry.on_reply(reply, call.left) {
                RetryStep::Call(action, pause) => this.attempt_after(pause, call, action),
                RetryStep::Done(reply) => {
                    let Some(Entry { tag, sink, .. }) = this.pending.take_op(call.id) else {
                        return;
                    };
                    let event =
                        call.ending.event(reply, |reply| this.event_of(tag, call.id, reply));
                    this.emit_end(&sink, event);
                }
            }
        };
        self.submit_action(&partition, action, Some(timeout), on_reply).map(drop)
    }

    fn attempt_after(self: &Arc<Self>, pause: Duration, mut call: Retried, action: Action) {
        let this = Arc::clone(self);
        let id = call.id;
        call.left = call.left.saturating_sub(pause);
        self.spawn(async move {
            sleep(pause).await;
            if this.pending.has_op(id)
                && let Err(fault) = this.attempt(call, action)
            {
                this.end_op(id, Err(fault));
            }
        });
    }
}
