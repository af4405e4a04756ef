//! Adds a job with a ref. A queue cannot check refs while it is indexing, so the call may have to
//! be repeated. Its first attempt starts on the host's thread, to keep the order of submission.

use std::sync::Arc;
use std::time::Duration;

use libring::simulation::embedding::{now, sleep};
use libring::{Diagnostics, Error, Failure, Reply};

use crate::error::Fault;
use crate::node::Handle;
use crate::node::pending::{Entry, OpKind};
use crate::op::topic::Call;
use crate::queue::sink::Sink;

impl Handle {
    pub(crate) fn begin_named_job(
        self: &Arc<Self>,
        (tag, timeout): (u64, Duration),
        call: Call,
        sink: Sink,
    ) -> Result<u64, Fault> {
        let id = self.pending.new_op(0);
        self.pending.add_op(id, Entry { tag, sink, op_kind: OpKind::Task { changes: true } });
        match self.add_named_job(id, call, timeout) {
            // A concurrent stop may have emitted the DONE already.
            Err(fault) if self.pending.take_op(id).is_some() => Err(fault),
            Ok(()) | Err(_) => Ok(id),
        }
    }

    fn add_named_job(self: &Arc<Self>, id: u64, call: Call, left: Duration) -> Result<(), Fault> {
        let this = Arc::clone(self);
        let topic = call.topic.clone();
        let action = call.action.clone();
        let began_at = now();
        let on_reply = move |_, reply: Result<Reply, Error>| {
            let left = left.saturating_sub(now() - began_at + PAUSE);
            if matches!(reply, Err(Error::Failed(Failure::Locked))) && left > PAUSE {
                this.repeat_named_job(id, call, left);
            } else if let Some(Entry { tag, sink, .. }) = this.pending.take_op(id) {
                let event = call.ending.event(reply, |reply| this.event_of(tag, id, reply));
                this.emit_end(&sink, event);
            }
        };
        self.submit_action(&topic, action, Some(left), on_reply).map(drop)
    }

    fn repeat_named_job(self: &Arc<Self>, id: u64, call: Call, left: Duration) {
        let this = Arc::clone(self);
        self.spawn(async move {
            sleep(PAUSE).await;
            if this.pending.has_op(id)
                && let Err(fault) = this.add_named_job(id, call, left)
            {
                this.end_op(id, Err(fault));
            }
        });
    }
}

const PAUSE: Duration = Diagnostics::RETRY_PAUSE;
