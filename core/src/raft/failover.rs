//! An early election when the connection to the leader ends.
//!
//! The connections of a process end with it, long before its silence says anything. A leader that
//! is only slow keeps its connections, and so has the whole election time-out.
//!
//! 1. A follower whose connection to its leader ends has no leader, and grants pre-votes.
//! 2. It waits two *slots*, each a tenth of `election_min`: a leader that lives can connect again.
//! 3. Then the remaining voters stand in turn, one a slot, round after round for `election_max`.
//!    A voter may have to ask twice, because the others notice the loss later.
//! 4. Of two voters that ask at once, the later in turn withdraws. A split vote would cost a whole
//!    time-out.
//!
//! They stand through pre-vote (section 9.6), so a leader that a majority hears stays. The vote
//! itself waits for disks and keeps the whole time-out.
//!
//! No promise rests on the time between two leaders. A read asks a majority, and shard time goes
//! on from the last entry. The rules of `doubts.rs` hold here as in any election.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Effects, Raft, State};
use crate::ids::{MemberId, ReplicaId};
use crate::time::Instant;

/// An early election under way. It ends with the next leader or term.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Failover {
    /// The voters without the lost leader, in the order in which they stand.
    line: Vec<ReplicaId>,
    until: Instant,
}

impl Raft {
    /// Rules 1 and 2: the connection to this member has ended. Nothing happens unless it leads.
    pub fn on_leader_lost(&mut self, now: Instant, member: MemberId, fx: &mut Effects) {
        if self.is_leader() || self.leader.take_if(|leader| leader.member == member).is_none() {
            return;
        }
        self.heard = None;
        fx.leader_changed = true;
        let others = self.membership().all_voters().filter(|voter| voter.member != member);
        let mut line: Vec<ReplicaId> = others.map(|voter| voter.id).collect();
        line.sort_unstable();
        line.dedup();
        // The groups of one leader go to different members.
        let first = usize::try_from(self.group.0).unwrap_or(0) % line.len().max(1);
        line.rotate_left(first);
        let Some(place) = line.iter().position(|&id| id == self.id) else { return };
        self.deadline = self.deadline.min(now + self.slots(REDIAL_SLOTS + place));
        self.failover = Some(Failover { line, until: now + self.settings.election_max });
    }

    /// Rule 3: this replica's turn has come, and its next one is a round later.
    pub(super) fn schedule_next_turn(&mut self, now: Instant) {
        self.failover.take_if(|failover| now >= failover.until);
        if let Some(failover) = &self.failover {
            self.deadline = self.deadline.min(now + self.slots(failover.line.len()));
        }
    }

    /// Rule 4: this replica has granted a pre-vote to `rival`.
    pub(super) fn give_way(&mut self, rival: ReplicaId) {
        let Some(Failover { line, .. }) = &self.failover else { return };
        let is_earlier = line.iter().take_while(|&&id| id != self.id).any(|&id| id == rival);
        if is_earlier && matches!(self.state, State::PreCandidate { .. }) {
            self.state = State::Follower;
        }
    }

    fn slots(&self, count: usize) -> Duration {
        let slot = (self.settings.election_min / 10).max(Duration::from_millis(1));
        slot * u32::try_from(count).expect("a group has few voters")
    }
}

/// Slots before the first voter stands.
const REDIAL_SLOTS: usize = 2;
