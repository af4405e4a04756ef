//! Sessions whose next write has met a transaction's lock.
//!
//! Such a write is answered with a gap at its own number, and a router sends again at once what
//! follows a gap. So the leader holds that answer back until another try makes sense.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use crate::ids::{GroupId, MemberId, Seq, SessionId};
use crate::shard::command::ItemOutcome;
use crate::time::Instant;
use crate::wire::message::Message;

/// Those of one group, on its leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Blocked {
    all: BTreeMap<SessionId, Write>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Write {
    member: MemberId,
    seq: Seq,
    /// When it is answered even if no lock was freed.
    until: Instant,
}

impl Blocked {
    /// Whether a command stands behind a write that waits. It could only meet a gap.
    pub(super) fn is_behind(&self, session: SessionId, seq: Seq) -> bool {
        self.all.get(&session).is_some_and(|write| seq > write.seq)
    }

    /// Notes the outcome of a command. True when it is held back.
    pub(super) fn holds_back(
        &mut self,
        now: Instant,
        (member, session, seq): (MemberId, SessionId, Seq),
        outcome: &ItemOutcome,
    ) -> bool {
        if *outcome == (ItemOutcome::Gap { next: seq }) {
            self.all.insert(session, Write { member, seq, until: now + HOLD });
        }
        let Some(write) = self.all.get_mut(&session) else { return false };
        let is_gap = matches!(outcome, ItemOutcome::Gap { .. });
        if !is_gap && seq >= write.seq {
            write.until = now; // The write was given up, or has passed: the others may come.
        }
        is_gap
    }

    /// Answers the writes whose time has come, or all if a lock was `freed`.
    pub(crate) fn let_go(
        &mut self,
        now: Instant,
        group: GroupId,
        freed: bool,
        answers: &mut Vec<(MemberId, Message)>,
    ) {
        for (session, write) in self.all.extract_if(.., |_, write| freed || write.until <= now) {
            let outcomes = Vec::from([(write.seq, ItemOutcome::Gap { next: write.seq })]);
            answers.push((write.member, Message::Proposed { group, session, outcomes }));
        }
    }

    /// The nodes that wait for an answer.
    pub(super) fn into_members(self) -> impl Iterator<Item = MemberId> {
        self.all.into_values().map(|write| write.member)
    }
}

/// How long an answer is held back at most: less than a router waits before it asks elsewhere.
const HOLD: Duration = Duration::from_millis(300);
