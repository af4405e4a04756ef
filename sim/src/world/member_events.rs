//! Checks a node's events about other members, as a program sees them (check EVENT).
//!
//! 1. Each event is a change: no member joins twice, recovers without a suspicion, or fails twice.
//! 2. After each turn, a program that has followed the events knows the state of every peer.

use ring_core::event::{MemberChange, Peer};
use ring_core::ids::MemberId;
use ring_core::membership::State;
use ring_core::ordered::OrdMap;

/// The state of each member, according to the events of one process.
#[derive(Debug, Default)]
pub(crate) struct MemberEvents(OrdMap<MemberId, State>);

impl MemberEvents {
    pub(crate) fn on_event(
        &mut self,
        member: MemberId,
        change: MemberChange,
    ) -> Result<(), String> {
        let before = self.0.get(&member).copied();
        let after = match (change, before) {
            (MemberChange::Joined, None | Some(State::Dead | State::Left))
            | (MemberChange::Recovered, Some(State::Suspect)) => State::Alive,
            (MemberChange::Suspect, Some(State::Alive)) => State::Suspect,
            (MemberChange::Updated, Some(state)) if state.is_present() => state,
            (MemberChange::Failed, _) if before != Some(State::Dead) => State::Dead,
            (MemberChange::Left, _) if before != Some(State::Left) => State::Left,
            _ => return Err(format!("{change:?} is reported for {member}, which was {before:?}")),
        };
        self.0.insert(member, after);
        Ok(())
    }

    pub(crate) fn on_turn<'a>(
        &mut self,
        peers: impl Iterator<Item = &'a Peer>,
    ) -> Result<(), String> {
        let known: OrdMap<MemberId, State> = peers.map(|peer| (peer.id, peer.state)).collect();
        // The node forgets a member that the registry has removed.
        self.0.retain(|member, state| *state != State::Left || known.contains_key(member));
        if self.0 != known {
            return Err(format!("the events give {:?}, but the peers are {known:?}", self.0));
        }
        Ok(())
    }
}
