//! Holds the calls that cannot be routed yet: the cluster version does not support them, or the
//! number of shards is not known.
//!
//! A call waits only while waiting can help. It fails at once if a connected member is too old, or
//! if only a finalization could raise the version.

use alloc::vec::Vec;

use super::{Caller, Context};
use crate::call::{Call, Failure};
use crate::ids::{MemberId, RequestId};
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::time::Instant;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct EarlyCalls(OrdMap<RequestId, Call>);

impl EarlyCalls {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.values().map(|call| call.deadline).min()
    }

    pub(super) fn hold(&mut self, request: RequestId, call: Call) {
        self.0.insert(request, call);
    }

    /// Drops a call without a reply, and returns whether it was held.
    pub(super) fn remove(&mut self, request: RequestId) -> bool {
        self.0.remove(&request).is_some()
    }

    /// Lets a call time out at the end of this turn.
    pub(super) fn time_out(&mut self, now: Instant, request: RequestId) {
        if let Some(call) = self.0.get_mut(&request) {
            call.deadline = now;
        }
    }

    pub(super) fn fail(
        &mut self,
        failure: Failure,
        fails: impl Fn(&Call) -> bool,
        out: &mut Vec<Output>,
    ) {
        if self.0.is_empty() {
            return;
        }
        for (request, _) in self.0.extract_if(.., |_, call| fails(call)) {
            out.push(Output::Reply { request, result: Err(failure.clone()) });
        }
    }
}

impl Caller {
    /// Holds a call until the cluster version supports it, or fails it.
    pub(super) fn wait_for_version(
        &mut self,
        cx: &mut Context<'_>,
        request: RequestId,
        call: Call,
    ) {
        let is_too_old = |member: &MemberId| cx.peers.version_of(*member) < call.action.since();
        if cx.peers.connected_members().iter().any(is_too_old)
            || cx.cluster.awaits_finalization(cx.replicas)
        {
            cx.reply(request, Err(Failure::Older));
        } else {
            self.early.hold(request, call);
        }
    }

    /// Routes the waiting calls that the cluster version now supports, once the number of shards is
    /// known.
    pub(in crate::node) fn route_early(&mut self, cx: &mut Context<'_>) {
        if !cx.cluster.knows_shards() {
            return;
        }
        let version = cx.cluster.version();
        let known = self.early.0.extract_if(.., |_, call| call.action.since() <= version);
        for (request, call) in known.collect::<Vec<_>>() {
            self.route(cx, request, call);
        }
    }

    /// Runs when the cluster version has risen.
    pub(in crate::node) fn on_version(&mut self, cx: &mut Context<'_>) {
        self.route_early(cx);
        if cx.cluster.awaits_finalization(cx.replicas) {
            self.fail_calls_above(cx.cluster.version(), cx.out);
        }
    }

    /// Fails the waiting calls that need a greater version.
    pub(in crate::node) fn fail_calls_above(&mut self, version: u8, out: &mut Vec<Output>) {
        self.early.fail(Failure::Older, |call| call.action.since() > version, out);
    }
}
