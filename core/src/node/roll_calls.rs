//! Runs a member's doubt about its WAL, and carries out its verdicts.

use alloc::string::String;
use alloc::vec::Vec;

use super::Node;
use super::caller::Caller;
use super::doubt::{self, Verdict};
use crate::ids::{GroupId, MemberId};
use crate::io::Output;
use crate::ordered::Order as _;
use crate::raft::Loss;
use crate::time::Instant;
use crate::wire::roll_call::{RollCall, RollCallResponse};

impl Node {
    /// Lets this member's replicas continue without the absent members that they wait for, although
    /// only those may have some acknowledged writes. Returns their groups, sorted.
    pub fn accept_loss(&mut self, now: Instant, caller: MemberId) -> Vec<GroupId> {
        if self.halted || self.wal.is_starting() {
            return Vec::new();
        }
        let doubt = self.doubt.as_ref();
        let verdicts = doubt.map_or_default(|it| it.accept_loss(&self.replicas, &self.peers));
        let mut groups: Vec<GroupId> = verdicts.iter().map(|(id, _)| *id).collect();
        self.bound_doubts(now, verdicts);
        for (&id, group) in self.replicas.iter_mut() {
            if group.raft.forget_absent_commit(|member| self.peers.is_linked(member)) {
                groups.push(id);
            }
        }
        groups.order();
        groups.dedup();
        if !groups.is_empty() {
            let what = String::from("accept the loss of the writes that only absent members have");
            let arrival = (self.clock.wall_ms, &self.peers, &mut self.outputs.0);
            self.admin_calls.note(arrival, caller, (now.0, 0), what);
        }
        groups
    }

    pub(super) fn doubt_tick(&mut self, now: Instant) {
        let Some(doubt) = &mut self.doubt else { return };
        if doubt.review(&mut self.replicas, &self.wal) {
            self.doubt = None;
            return self.outputs.0.push(Output::DoubtEnded);
        }
        doubt.send_roll_call(now, &self.replicas, &mut self.peers, &mut self.outputs.0);
        for (id, awaited) in doubt.waits(&self.replicas, &self.peers) {
            for holder in awaited {
                self.losses.note(now, id, Loss::Waits { holder });
            }
        }
        let verdicts = doubt.verdicts(&self.replicas, &self.peers);
        if self.cluster.is_bootstrapped() && doubt.begin_table_read() {
            self.with_caller(now, Caller::read_table_for_doubt);
        }
        self.bound_doubts(now, verdicts);
    }

    pub(super) fn on_roll_call(&mut self, from: MemberId, call: &RollCall) {
        self.send(from, doubt::respond(call, &self.replicas));
    }

    pub(super) fn on_roll_call_response(&mut self, from: MemberId, response: RollCallResponse) {
        let Some(doubt) = &mut self.doubt else { return };
        if let Err(what) = doubt.on_response(from, response, &self.replicas) {
            self.peer_fault(Some(from), what);
        }
    }

    fn bound_doubts(&mut self, now: Instant, verdicts: Vec<(GroupId, Verdict)>) {
        for (id, Verdict { term, floor }) in verdicts {
            self.with_group(now, id, |group, fx| group.raft.bound_doubt(now, term, floor, fx));
        }
    }
}
