//! Several acquires of one holder on this node, which share one *row* (the shard's record of one
//! holder or waiter) and therefore one token.
//!
//! 1. The token index names one of their leases, so that the row is renewed until the last of the
//!    calls has ended. A granted lease takes precedence over a waiting one.
//! 2. Granted leases are merged into one. Each of their calls can still be cancelled, which undoes
//!    only that call.
//!
//! # Limits
//!
//! A merged call cannot be cancelled once more than [`CALLS_MAX`] calls share the lease. The shard
//! cannot withdraw such a call either.

use alloc::vec::Vec;

use super::{Lease, Leases, Stage, Undo};
use crate::call::Failure;
use crate::ids::{GroupId, RequestId, Token};
use crate::shard::semaphore::CALLS_MAX;
use crate::shard::semaphore::command::SemaphoreCommand;
use crate::time::Instant;

/// One of the calls that were granted a merged lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct MergedCall {
    pub(super) request: RequestId,
    /// The id under which the shard has recorded the call.
    id: u64,
    keep: bool,
}

impl Leases {
    /// Adds a lease to the token index. If both this lease and another one with the same token are
    /// granted, returns the other one, which must be merged into this one.
    pub(super) fn index_token(&mut self, id: u64, (group, token): (GroupId, Token)) -> Option<u64> {
        let is_held = |id: u64| matches!(self.all[&id].stage, Stage::Held(..));
        self.unindexed.remove(&(group, token, id));
        let other = self.tokens.insert((group, token), id).filter(|&other| other != id)?;
        match (is_held(other), is_held(id)) {
            (true, true) => return Some(other),
            (true, false) => {
                self.tokens.insert((group, token), other);
                self.unindexed.insert((group, token, id));
            }
            (false, _) => drop(self.unindexed.insert((group, token, other))),
        }
        None
    }

    /// Removes a lease from the token index. Another waiting lease with that token takes its place.
    pub(super) fn forget_token(&mut self, id: u64, (group, token): (GroupId, Token)) {
        self.unindexed.remove(&(group, token, id));
        if self.tokens.get(&(group, token)) != Some(&id) {
            return;
        }
        let others = (group, token, 0)..=(group, token, u64::MAX);
        match self.unindexed.extract_if(others, |_| true).next() {
            Some((_, _, next)) => self.tokens.insert((group, token), next),
            None => self.tokens.remove(&(group, token)),
        };
    }

    /// Cancels one call of a merged lease. The lease ends with its last call.
    pub(super) fn cancel_merged(&mut self, now: Instant, id: u64, place: usize) {
        let Lease { group, acquire_request, merged, .. } =
            self.all.get_mut(&id).expect("the lease exists");
        let call = merged.remove(place).id;
        acquire_request.keep = merged.iter().any(|call| call.keep);
        let (name, holder) = (acquire_request.name.clone(), acquire_request.holder.clone());
        let (group, is_last) = (*group, merged.is_empty());
        self.begin_undo(now, group, SemaphoreCommand::Withdraw { name, holder, call });
        match is_last {
            true => self.end(id, Err(Failure::Interrupted)),
            false => self.look_at(id, self.over_at(id)),
        }
    }
}

impl Lease {
    /// The calls of two leases that are about to be merged. The list is empty if any of the calls
    /// cannot be withdrawn.
    pub(super) fn calls_with(&self, other: &Self) -> Vec<MergedCall> {
        let both = self.calls().zip(other.calls()).map(|(own, others)| [own, others].concat());
        both.filter(|calls| calls.len() <= CALLS_MAX).unwrap_or_default()
    }

    fn calls(&self) -> Option<Vec<MergedCall>> {
        if !self.merged.is_empty() {
            return Some(self.merged.clone());
        }
        let Undo::Withdraw(id) = self.acquire_request.undo else { return None };
        Some(Vec::from([MergedCall { request: self.origin?, id, keep: self.acquire_request.keep }]))
    }
}
