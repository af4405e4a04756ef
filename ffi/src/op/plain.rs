//! Operations that are one call to core.

use std::sync::Arc;

use libring::raw::{Action, SemaphoreAction};

use super::topic::Ending;
use super::{retried, semaphore};
use crate::error::Fault;
use crate::node::Handle;
use crate::node::operations::Ticket;

pub(super) fn begin(
    handle: &Arc<Handle>,
    ticket: Ticket,
    partition: &str,
    action: Action,
) -> Result<u64, Fault> {
    if retried::is_retried(&action, &Ending::Plain) {
        return retried::begin(handle, ticket, partition, action, Ending::Plain);
    }
    if let Action::Semaphore(SemaphoreAction::Renew { holder, .. }) = &action {
        let holder = holder.clone();
        return handle.start_call(ticket, partition, action, |handle, ticket, reply| {
            semaphore::held(handle, ticket, holder, reply)
        });
    }
    handle.start_call(ticket, partition, action, Handle::event_of)
}
