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
use crate::node::operations::{Effect, Policy, Ticket};
use crate::op::topic::Ending;

struct Retried {
    handle: Arc<Handle>,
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

pub(super) fn begin(
    handle: &Arc<Handle>,
    ticket: Ticket,
    partition: &str,
    action: Action,
    ending: Ending,
) -> Result<u64, Fault> {
    let (left, retry) = (handle.timeout_of(&ticket), Retry::new(&action));
    handle.start(ticket, Policy::short(Effect::Write).unlimited(), |id| {
        let (handle, partition) = (Arc::clone(handle), partition.into());
        Retried { handle, id, partition, ending, retry, left }.attempt(action).map(Arc::new)
    })
}

impl Retried {
    fn attempt(mut self, action: Action) -> Result<(), Fault> {
        let handle = Arc::clone(&self.handle);
        let partition = self.partition.clone();
        let timeout = self.left;
        let began_at = now();
        let on_reply = move |_, reply: Result<Reply, Error>| {
            self.left = self.left.saturating_sub(now() - began_at);
            match self.retry.on_reply(reply, self.left) {
                RetryStep::Call(action, pause) => self.attempt_after(pause, action),
                RetryStep::Done(reply) => {
                    self.handle.end(self.id, |ticket| {
                        self.ending.event(reply, |reply| self.handle.event_of(ticket, reply))
                    });
                }
            }
        };
        handle.submit_action(&partition, action, Some(timeout), on_reply).map(drop)
    }

    fn attempt_after(mut self, pause: Duration, action: Action) {
        self.left = self.left.saturating_sub(pause);
        Arc::clone(&self.handle).spawn(async move {
            sleep(pause).await;
            let (handle, id) = (Arc::clone(&self.handle), self.id);
            if handle.operations.is_open(id)
                && let Err(fault) = self.attempt(action)
            {
                handle.operations.fail(id, &fault);
            }
        });
    }
}
