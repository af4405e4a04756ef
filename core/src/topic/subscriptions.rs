//! The subscriptions that this node has made. It renews their leases, so that they end with it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use super::consumer::{ProcKey, refusal_in};
use crate::call::{Failure, Reply};
use crate::ids::RequestId;
use crate::shard::topic::command::{SUBSCRIPTION_LEASE, TopicError};
use crate::time::Instant;

/// All of them. They are renewed together, so that those of one shard share an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Subscriptions {
    /// With whether each is known to exist.
    all: BTreeMap<ProcKey, bool>,
    /// The transactions that make or renew one.
    asked: BTreeMap<RequestId, ProcKey>,
    due: Option<Instant>,
}

impl Subscriptions {
    /// A transaction begins that makes or renews one.
    pub(crate) fn on_begun(&mut self, now: Instant, request: RequestId, proc: ProcKey) {
        self.all.entry(proc.clone()).or_insert(false);
        self.asked.insert(request, proc);
        self.due.get_or_insert(now + RENEW_EVERY);
    }

    /// Any transaction of this node has ended.
    pub(crate) fn on_ended(&mut self, request: RequestId, result: &Result<Reply, Failure>) {
        let Some(proc) = self.asked.remove(&request) else { return };
        let Some(exists) = self.all.get_mut(&proc) else { return };
        *exists |= *result == Ok(Reply::Committed);
        if !*exists || refusal_in(result) == Some(TopicError::NoProc) {
            self.forget(&proc);
        }
    }

    pub(crate) fn forget(&mut self, proc: &ProcKey) {
        self.all.remove(proc);
        self.due = self.due.filter(|_| !self.all.is_empty());
    }

    /// Forgets all, and says which they were.
    pub(crate) fn take_all(&mut self) -> Vec<ProcKey> {
        core::mem::take(self).all.into_keys().collect()
    }

    /// Those that are to be renewed now.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<ProcKey> {
        let Some(due) = self.due.as_mut().filter(|due| **due <= now) else { return Vec::new() };
        *due = now + RENEW_EVERY;
        self.all.iter().filter(|&(_, &exists)| exists).map(|(proc, _)| proc.clone()).collect()
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due
    }
}

/// As long as the router tries a renewal, so that one is always under way during an outage.
const RENEW_EVERY: Duration = Duration::from_nanos(SUBSCRIPTION_LEASE / 6);
