//! The calls that a node makes for itself, and what each is for.

use crate::ids::{GroupId, RequestId};
use crate::ordered::OrdMap;
use crate::semaphore::CallPurpose;
use crate::topic::{consumer, scheduler};
use crate::transaction::{coordinator, resolver};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct OwnCalls {
    next: u64,
    pending: OrdMap<RequestId, Purpose>,
}

impl OwnCalls {
    pub(super) fn new(first: u64) -> Self {
        Self { next: first, pending: OrdMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.pending.len()
    }

    /// Allocates the id of an internal call.
    pub(super) fn begin(&mut self, purpose: Purpose) -> RequestId {
        let request = RequestId::internal(self.next);
        self.next += 1;
        self.pending.insert(request, purpose);
        request
    }

    /// Notes that the node, too, needs the result of an application's call.
    pub(super) fn note(&mut self, request: RequestId, purpose: Purpose) {
        self.pending.insert(request, purpose);
    }

    pub(super) fn end(&mut self, request: RequestId) -> Option<Purpose> {
        self.pending.remove(&request)
    }

    pub(super) fn any(&self, matches: impl Fn(&Purpose) -> bool) -> bool {
        self.pending.values().any(matches)
    }

    /// Discards the replies to the registry controller's pending calls.
    pub(super) fn forget_controller(&mut self) {
        self.pending.retain(|_, it| !matches!(it, Purpose::ReadTable | Purpose::WriteTable));
    }
}

/// The purpose of an internal call.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Purpose {
    /// The registry controller reads its table.
    ReadTable,
    /// The registry controller writes a table.
    WriteTable,
    /// A member in doubt about its WAL reads the table.
    ReadForDoubt,
    /// A read of the registry on behalf of this application call, which reads or sets the
    /// replication factor.
    Replication(RequestId),
    /// An operation on a lease.
    Lease(CallPurpose),
    /// A step of a transaction of this node.
    Transaction(coordinator::CallPurpose),
    /// A transaction task that a local replica has requested, such as delivering a commit to the
    /// other participants.
    Resolver(resolver::CallPurpose),
    /// A query or a transaction that serves a claim on topic records.
    Claim(consumer::CallPurpose),
    /// The renewal or the end of a subscription.
    Subscription,
    /// A query or a command for the schedules of a shard that this member leads.
    Schedule(scheduler::CallPurpose),
    /// The list of this node's workers for a shard.
    Workers(GroupId),
}
