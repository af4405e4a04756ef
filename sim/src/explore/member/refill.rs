//! Damage and snapshots in the search (invariant REFILL). A snapshot is one chunk, which the sender
//! reads at once, and the receiver installs in a later step.

use bytes::Bytes;
use ring_core::raft::Effects;
use ring_core::raft::message::Body;
use ring_core::store::StoreState;

use super::Member;

impl Member {
    /// Gives up the store's state. Returns false if the input is not possible.
    pub(super) fn damage(&mut self, compacts: bool, fx: &mut Effects) -> bool {
        let index = self.store().index;
        if self.is_damaged || (compacts && index == self.cut_index()) {
            return false;
        }
        if compacts {
            self.raft.cut(index, fx);
        }
        self.applied.drain(..self.applied.len() - 1);
        self.become_damaged(fx);
        true
    }

    pub(super) fn become_damaged(&mut self, fx: &mut Effects) {
        (self.is_damaged, self.may_request, self.may_hand_over) = (true, true, true);
        self.raft.on_damaged(fx);
    }

    /// Returns false unless the tick requests a refill or hands the leadership over.
    pub(super) fn tick(&mut self, fx: &mut Effects) -> bool {
        self.raft.on_beat_due(self.now, fx);
        let budget = if self.leads() { &mut self.may_hand_over } else { &mut self.may_request };
        let mut sent = fx.sends.iter().map(|(_, message)| &message.body);
        std::mem::take(budget)
            && sent.any(|body| matches!(body, Body::NeedSnapshot { .. } | Body::TimeoutNow))
    }

    pub(super) fn load_snapshots(&mut self, fx: &mut Effects) -> Result<(), String> {
        while let Some((id, chunk)) = fx.loads.pop() {
            if self.is_damaged {
                return Err(String::from("REFILL: a damaged replica reads a snapshot"));
            }
            let state = self.store().clone();
            let data = serde_json::to_vec(&(state.index, state.term)).expect("two numbers");
            self.raft.on_loaded(id, chunk, Bytes::from(data), true, &state, fx);
        }
        Ok(())
    }

    /// Installs the oldest received snapshot. A damaged store has no index to compare it with.
    pub(super) fn install(&mut self, fx: &mut Effects) -> Result<(), String> {
        let install = self.installs.pop_front().expect("the input needs a snapshot");
        let (index, term) = serde_json::from_slice(&install.1).expect("two numbers");
        if !self.is_damaged && index <= self.store().index {
            self.raft.on_install_refused(install.0);
            return Ok(());
        }
        let log = self.raft.log();
        let (cut, last) = (log.cut_index(), log.last_index());
        let is_continued = log.term_at(index) == Some(term);
        if index < cut {
            return Err(format!("REFILL: the state is at {index}, but the log begins after {cut}"));
        }
        let state = StoreState { index, term, ..self.store().clone() };
        self.raft.on_installed(&state, fx);
        (self.is_damaged, self.may_request, self.may_hand_over) = (false, false, false);
        self.applied = vec![state];
        if self.raft.is_damaged() || self.raft.handed() != index {
            return Err(format!("REFILL: the replica ignores its store's snapshot at {index}"));
        }
        if is_continued && self.raft.log().last_index() < last {
            return Err(format!("REFILL: a snapshot at {index} erases the entries up to {last}"));
        }
        Ok(())
    }
}
