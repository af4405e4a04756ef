//! Batches the heartbeats of all groups, so that a turn sends one message of them to each member.

use alloc::vec::Vec;

use crate::ids::{GroupId, MemberId};
use crate::io::Output;
use crate::node::peers::Peers;
use crate::ordered::OrdMap;
use crate::raft::message::{Beat, BeatAnswer, Body, Message as RaftMessage};
use crate::wire::message::{BeatOf, Message};

/// The heartbeats and the responses of this turn, by receiver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Heartbeats {
    heartbeats: OrdMap<MemberId, Vec<BeatOf<Beat>>>,
    responses: OrdMap<MemberId, Vec<BeatOf<BeatAnswer>>>,
}

impl Heartbeats {
    /// Queues a message if it is a heartbeat or a response to one, and returns whether it is.
    pub(super) fn take(&mut self, to: MemberId, message: &RaftMessage) -> bool {
        let (group, from, replica, term) = (message.group, message.from, message.to, message.term);
        if let Body::Beat(beat) = message.body {
            let beat = BeatOf { group, from, to: replica, term, beat };
            self.heartbeats.entry(to).or_default().push(beat);
        } else if let Body::BeatAnswer(beat) = message.body {
            let beat = BeatOf { group, from, to: replica, term, beat };
            self.responses.entry(to).or_default().push(beat);
        } else {
            return false;
        }
        true
    }

    pub(super) fn send(&mut self, peers: &mut Peers, out: &mut Vec<Output>) {
        while let Some((to, heartbeats)) = self.heartbeats.pop_first() {
            peers.send(to, Message::Beats(heartbeats), out);
        }
        while let Some((to, responses)) = self.responses.pop_first() {
            peers.send(to, Message::BeatAnswers(responses), out);
        }
    }

    /// Drops the heartbeats to a member, but not the responses.
    pub(super) fn forget_member(&mut self, member: MemberId) {
        self.heartbeats.remove(&member);
    }

    pub(super) fn forget_group(&mut self, id: GroupId) {
        for heartbeats in self.heartbeats.values_mut() {
            heartbeats.retain(|beat| beat.group != id);
        }
        for responses in self.responses.values_mut() {
            responses.retain(|response| response.group != id);
        }
    }
}
