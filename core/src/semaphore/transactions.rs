//! Tracks the leases that a transaction will release. They are renewed until the transaction ends,
//! because it may still abort.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Leases, Stage};
use crate::call::{Failure, Reply};
use crate::ids::{GroupId, RequestId, Token};

impl Leases {
    /// Notes that a transaction contains the release of a lease.
    pub(crate) fn on_transaction_begun(
        &mut self,
        request: RequestId,
        group: GroupId,
        (name, holder, token): (&Bytes, &Bytes, Token),
    ) {
        let Some(&id) = self.tokens.get(&(group, token)) else { return };
        let lease = &self.all[&id];
        let is_held = matches!(lease.stage, Stage::Held(..));
        if is_held && lease.acquire_request.name == name && lease.acquire_request.holder == holder {
            self.transacted.insert((request, id));
        }
    }

    /// If the transaction committed, removes the leases that it released. If its outcome is
    /// unknown, reports those leases as lost.
    pub(crate) fn on_transaction_ended(
        &mut self,
        request: RequestId,
        result: &Result<Reply, Failure>,
    ) {
        let its = self.transacted.extract_if((request, 0)..=(request, u64::MAX), |_| true);
        for (_, id) in its.collect::<Vec<_>>() {
            if result.as_ref().is_ok_and(Reply::is_committed) {
                self.remove(id);
            } else if *result == Err(Failure::OutcomeUnknown) {
                self.lose(id);
            }
        }
    }
}
