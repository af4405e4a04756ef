//! Group commit across shards: under load, all leaders on a member create their entries together,
//! in *rounds*.
//!
//! Commands from many clients arrive one or two at a time. Creating a separate entry for each
//! command would cost a socket write and a response per follower, and part of a WAL sync on every
//! replica. A round therefore admits a few commands as they arrive, and later commands wait until
//! the round's first entry is committed. The waiting commands then form the next round, with one
//! entry per group, one socket write per follower and one WAL batch.
//!
//! This member's follower replicas also wait for the end of the round before they hand committed
//! entries to the store. The store then runs once per round for all groups.
//!
//! A round delays a command by at most [`WAIT_MAX`]. So a group without a majority, or with a high
//! network latency, cannot hold up other commands for long.

use core::mem;
use core::time::Duration;

use crate::ids::{GroupId, LogIndex};
use crate::node::group_set::GroupSet;
use crate::time::Instant;

/// The number of commands that fill a round. With fewer concurrent callers, no command waits.
const COMMANDS: usize = 4;
/// An entry of at least this size never waits for a round.
const ENTRY_BYTES: usize = 32 << 10;
const WAIT_MAX: Duration = Duration::from_millis(5);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Rounds {
    running: Option<Round>,
    /// Whether the running round is full. Computed at the start of a turn (a batch of inputs), so
    /// that all commands of one turn are treated alike.
    is_full: bool,
    /// Groups that wait for the next round.
    waiting: GroupSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Round {
    first: (GroupId, LogIndex),
    commands: usize,
    until: Instant,
}

impl Rounds {
    /// Ends the running round if the round has timed out, or if `is_awaited` returns false for the
    /// round's first entry. Returns the groups that may now proceed.
    pub(super) fn begin_turn(
        &mut self,
        now: Instant,
        is_awaited: impl FnOnce((GroupId, LogIndex)) -> bool,
    ) -> GroupSet {
        self.running = self.running.filter(|round| now < round.until && is_awaited(round.first));
        self.is_full = self.running.is_some_and(|round| round.commands >= COMMANDS);
        if self.is_full { GroupSet::default() } else { mem::take(&mut self.waiting) }
    }

    /// Whether a group may create this entry now, given its number of commands and bytes.
    pub(super) fn admit(
        &mut self,
        now: Instant,
        entry: (GroupId, LogIndex),
        (commands, bytes): (usize, usize),
    ) -> bool {
        if commands == 0 {
            return true;
        }
        if bytes < ENTRY_BYTES && self.holds(entry.0) {
            return false;
        }
        let new = Round { first: entry, commands: 0, until: now + WAIT_MAX };
        self.running.get_or_insert(new).commands += commands;
        true
    }

    /// Whether the round is full. If so, registers `group` to be resumed when the round ends.
    pub(super) fn holds(&mut self, group: GroupId) -> bool {
        if self.is_full {
            self.waiting.insert(group);
        }
        self.is_full
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.running.filter(|_| !self.waiting.is_empty()).map(|round| round.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant(7);
    const FIRST: (GroupId, LogIndex) = (GroupId(1), LogIndex(5));
    const OTHER: (GroupId, LogIndex) = (GroupId(2), LogIndex(9));

    /// Builds a full round, with the group of `OTHER` waiting for its end.
    fn full() -> Rounds {
        let mut rounds = Rounds::default();
        for _ in 0..COMMANDS {
            rounds.begin_turn(NOW, |_| true);
            assert!(rounds.admit(NOW, FIRST, (1, 100)));
        }
        assert!(rounds.admit(NOW, OTHER, (1, 100)), "in the same turn");
        assert_eq!(rounds.deadline(), None);
        rounds.begin_turn(NOW, |_| true);
        assert!(!rounds.admit(NOW, OTHER, (1, 100)));
        rounds
    }

    #[test]
    fn commands_behind_a_full_round_go_when_its_first_entry_commits() {
        let mut rounds = full();
        assert!(rounds.begin_turn(NOW, |entry| entry == FIRST).is_empty());
        assert!(rounds.begin_turn(NOW, |entry| entry != FIRST).iter().eq([OTHER.0]));
        assert!(rounds.admit(NOW, OTHER, (1, 100)));
    }

    #[test]
    fn an_entry_that_never_commits_holds_others_until_the_deadline() {
        let mut rounds = full();
        assert_eq!(rounds.deadline(), Some(NOW + WAIT_MAX));
        assert!(rounds.begin_turn(NOW + WAIT_MAX, |_| true).iter().eq([OTHER.0]));
        assert_eq!(rounds.deadline(), None);
    }

    #[test]
    fn a_follower_waits_only_for_a_full_round() {
        let follower = GroupId(3);
        assert!(!Rounds::default().holds(follower));
        let mut rounds = full();
        assert!(rounds.holds(follower));
        assert!(rounds.begin_turn(NOW, |_| false).iter().eq([OTHER.0, follower]));
        assert!(!rounds.holds(follower));
    }

    #[test]
    fn a_large_entry_does_not_wait() {
        assert!(full().admit(NOW, OTHER, (1, ENTRY_BYTES)));
    }
}
