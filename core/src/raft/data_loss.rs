//! What a replica does because a member's disk may hold less than the member confirmed.
//!
//! A disk that lies about a sync, a copy of a directory that is put back, a lost end of the log: the member then
//! starts again without promises that others rely on. Raft takes such promises for granted (dissertation, 3.8), and
//! without these rules a leader would wait for ever, commit with words that are void, or serve data that the rest
//! has forgotten.
//!
//! 1. **A confirmation counts for the connection on which it came.** When that ends, its other side may have ended,
//!    too, and may come back with less. The leader asks anew what it holds ([`Raft::on_peer_lost`]), and counts it
//!    for nothing until then. What it confirmed before serves only to tell a loss.
//! 2. **A replica is silent towards a leader that counts it for entries that it lacks.** Released leaders do not know
//!    rule 1. Without an answer they step down, and the next leader asks anew. The silence ends by itself. For the
//!    same reason a beat commits only an entry of its own term, which no older entry can be taken for.
//! 3. **No vote for a log that ends before what is known to be committed**, and no candidacy with one. Where no
//!    promise was lost such a candidate could not win anyway.
//! 4. **After an end that was not clean the others elect.** For one election time-out the replica neither votes nor
//!    stands, and for three more it votes only for logs that are not behind one that has asked since. It stands in a
//!    term in which no earlier start of it can have stood. A replica without other voters is exempt.
//! 5. **Terms are compared below the own commit index, too.** If they differ, the group has forgotten what was
//!    committed here. This replica then takes part in nothing: it may hold the only copy.
//!
//!    It does so after a restart, too: the node is given back what it told ([`Raft::rest`]).
//!
//! Limits: a write that only the leader and the torn replica held is lost if the leader never comes back, and nobody
//! can tell. Rule 5 sees nothing where the entries that differ are cut off the log.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::message::{Entry, Replica};
use super::{Effects, Mode, Raft, State};
use crate::ids::{GroupId, LogIndex, MemberId, ReplicaId, Term};
use crate::time::Instant;

/// A promise that somebody has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Loss {
    /// A follower confirmed its log up to `had`, and after its restart it ends at `has`, or differs from there on.
    End {
        /// Where the replica lives.
        member: MemberId,
        /// The last index that it had confirmed.
        had: LogIndex,
        /// The last index at which its log may agree with the leader's.
        has: LogIndex,
    },
    /// Nobody can be elected here before this member, which led last, is back: committed entries are only there.
    Waits {
        /// The member that said last what is committed.
        holder: MemberId,
    },
    /// The group has other entries where this replica has committed ones.
    Forgotten {
        /// This replica.
        replica: ReplicaId,
        /// The first index that differs, as far as this replica could see.
        first: LogIndex,
        /// The last index that is committed here.
        last: LogIndex,
    },
}

/// What a replica remembers for these rules. Nothing of it is durable.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct DataLossState {
    /// Rule 3: an index beyond the own commit index that is committed, and the leader that said so.
    ahead: Option<(LogIndex, Replica)>,
    /// Rule 2: the greatest index that beats of the present term take for durable here...
    claimed: LogIndex,
    /// ... and until when the leader gets no word.
    silent_until: Instant,
    /// Rule 4: until then the others elect...
    quiet_until: Instant,
    /// ... until then no log behind `shown` gets a vote...
    choosy_until: Instant,
    /// ... which is the last entry of the best log that has asked since the start...
    shown: (Term, LogIndex),
    /// ... and this replica stands in no term before this one.
    first_term: Term,
    /// Rule 5: the group has forgotten what was committed here.
    is_cast_off: bool,
}

/// A replica that lost the end of its log may have stood in this many terms that it does not know of.
const TERMS_LOST_MAX: u64 = 16;

impl DataLossState {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            ahead: None,
            claimed: LogIndex(0),
            silent_until: now,
            quiet_until: now,
            choosy_until: now,
            shown: (Term(0), LogIndex(0)),
            first_term: Term(0),
            is_cast_off: false,
        }
    }

    /// The term has changed: what its leader claimed does not count for the next one.
    pub(super) fn on_term(&mut self, now: Instant) {
        self.claimed = LogIndex(0);
        self.silent_until = now;
    }
}

impl Raft {
    /// Rule 4: this replica is rebuilt after an end that was not clean.
    #[doc(alias = "suspect_own_data_loss")]
    pub fn doubt_own_log(&mut self, now: Instant) {
        let is_alone = self.membership().has_quorum(|id| id == self.id);
        if is_alone || self.log.last_index() == LogIndex(0) {
            return;
        }
        let patience = self.settings.election_max;
        self.data_loss.quiet_until = now + patience;
        self.data_loss.choosy_until = now + patience * 4;
        self.data_loss.first_term = Term(self.term.0 + TERMS_LOST_MAX);
        self.deadline =
            self.data_loss.quiet_until + self.rng.duration(patience / 4, patience * 3 / 4);
    }

    /// Rule 1: the connection to this member has ended. A snapshot on its way goes on where it broke off.
    pub fn on_peer_lost(&mut self, member: MemberId) {
        let next = self.log.last_index().next();
        let State::Leader(leader) = &mut self.state else { return };
        for progress in leader.progress.values_mut().filter(|p| p.replica.member == member) {
            progress.confirmed = progress.confirmed.max(progress.matched);
            progress.matched = LogIndex(0);
            if !matches!(progress.mode, Mode::Snapshot(_)) {
                progress.next = next;
                progress.mode = Mode::Probe { sent: true };
            }
        }
    }

    /// Rule 1: this member is connected: it is asked at once what it holds.
    pub fn on_peer_linked(&mut self, member: MemberId) {
        let State::Leader(leader) = &mut self.state else { return };
        for progress in leader.progress.values_mut().filter(|p| p.replica.member == member) {
            if let Mode::Probe { sent } = &mut progress.mode {
                *sent = false;
            }
        }
    }

    /// True when the group has forgotten what was committed here: see rule 5.
    #[must_use]
    pub fn is_cast_off(&self) -> bool {
        self.data_loss.is_cast_off
    }

    /// A leader says what is committed.
    pub(super) fn hear_commit(&mut self, leader: Replica, commit: LogIndex) {
        let known = self.data_loss.ahead.map_or(LogIndex(0), |(index, _)| index);
        if commit > known {
            self.data_loss.ahead = Some((commit, leader));
        }
        self.forget_ahead();
    }

    /// What is committed here needs no second memory.
    pub(super) fn forget_ahead(&mut self) {
        self.data_loss.ahead = self.data_loss.ahead.filter(|&(index, _)| index > self.commit);
    }

    /// Rule 3: whether a log that ends here lacks what is known to be committed.
    fn lacks_committed(&self, last_index: LogIndex) -> bool {
        last_index < self.data_loss.ahead.map_or(self.commit, |(index, _)| index)
    }

    /// Rules 3 and 4, for a vote or the promise of one.
    pub(super) fn may_elect(&mut self, now: Instant, last: (Term, LogIndex)) -> bool {
        self.data_loss.shown = match now < self.data_loss.choosy_until {
            true => self.data_loss.shown.max(last),
            false => (Term(0), LogIndex(0)),
        };
        now >= self.data_loss.quiet_until
            && last >= self.data_loss.shown
            && !self.lacks_committed(last.1)
    }

    /// Rules 3 and 4, for a candidacy.
    pub(super) fn may_stand(&self, now: Instant, fx: &mut Effects) -> bool {
        if self.lacks_committed(self.log.last_index())
            && let Some((_, leader)) = self.data_loss.ahead
        {
            fx.losses.push(Loss::Waits { holder: leader.member });
            return false;
        }
        now >= self.data_loss.quiet_until
    }

    /// Rule 4: until then the others elect.
    pub(super) fn quiet_until(&self) -> Instant {
        self.data_loss.quiet_until
    }

    /// Rule 4: the term in which this replica would stand.
    pub(super) fn term_to_stand(&self) -> Term {
        self.term.next().max(self.data_loss.first_term)
    }

    /// Rule 2: whether the present leader gets no word.
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        now < self.data_loss.silent_until
    }

    /// Rule 2, for a beat: it claims that this replica has everything up to `claimed`.
    pub(super) fn on_claim(&mut self, now: Instant, claimed: LogIndex) {
        if claimed > self.log.last_index() {
            self.fall_silent(now);
        } else {
            self.data_loss.claimed = self.data_loss.claimed.max(claimed);
        }
    }

    /// Rule 2, for an append: its leader takes this replica for one that has what comes before, and it does not.
    pub(super) fn on_missing(&mut self, now: Instant, prev_index: LogIndex) {
        if prev_index <= self.data_loss.claimed {
            self.fall_silent(now);
        }
    }

    /// The cause is forgotten, so that the silence ends.
    fn fall_silent(&mut self, now: Instant) {
        self.data_loss.claimed = LogIndex(0);
        self.data_loss.silent_until = now + self.settings.election_max * 2;
    }

    /// Rule 5: true when a leader's entries contradict what is committed here. This replica then rests for good.
    pub(super) fn contradicts(
        &mut self,
        prev: (LogIndex, Term),
        entries: &[Entry],
        fx: &mut Effects,
    ) -> bool {
        let below = entries.iter().map(|entry| (entry.index, entry.term));
        let below = below.take_while(|(index, _)| *index <= self.commit);
        let differs = |&(index, term): &(LogIndex, Term)| {
            index <= self.commit && self.log.term_at(index).is_some_and(|own| own != term)
        };
        let found = core::iter::once(prev).chain(below).find(differs);
        found.is_some_and(|entry| self.cast_off_if(entry, fx))
    }

    /// As [`Raft::contradicts`], for one entry.
    pub(super) fn cast_off_if(
        &mut self,
        (index, term): (LogIndex, Term),
        fx: &mut Effects,
    ) -> bool {
        let own = self.log.term_at(index).filter(|_| index <= self.commit);
        if own.is_none_or(|own| own == term) {
            return false;
        }
        let (replica, last) = (self.id, self.commit);
        self.rest(Loss::Forgotten { replica, first: index, last }, fx);
        true
    }

    /// Rule 5: this replica takes part in nothing from now on, and says again why.
    #[doc(alias = "quarantine")]
    pub fn rest(&mut self, why: Loss, fx: &mut Effects) {
        self.data_loss.is_cast_off = true;
        self.state = State::Follower;
        self.leader = None;
        self.heard = None;
        self.receiving = None;
        fx.leader_changed = true;
        fx.losses.push(why);
    }

    /// Rule 4 is over: a leader counts on this replica in its term, so that no promise of an earlier start that was
    /// lost can matter. Until then its next start must doubt again.
    #[must_use]
    pub fn is_sure(&self, now: Instant) -> bool {
        let is_led = self.leader.is_some() || self.is_leader();
        self.data_loss.first_term == Term(0) || (is_led && now >= self.data_loss.choosy_until)
    }
}

impl Loss {
    /// What was lost in these shards and what to do, for people. `name` is that of [`Loss::member`].
    #[must_use]
    pub fn explain(&self, name: &str, groups: &[GroupId]) -> String {
        let shards = shards(groups);
        match self {
            Self::End { had, has, .. } => format!(
                "{name} has lost the end of its log in {shards} (it had confirmed entry {}, and has {}): it is \
                 brought up to date; check its disk",
                had.0, has.0
            ),
            Self::Waits { .. } => format!(
                "{shards}: no leader without {name}, since nobody here has the last writes: start {name}; if it is \
                 lost for good, restart the other members to go on without these writes"
            ),
            Self::Forgotten { first, last, .. } => format!(
                "{shards}: the other members have forgotten committed entries {} to {}; only this member has them, \
                 and it serves nothing of that shard any more: keep a copy of its data directory if they matter, and \
                 replace the member by a new one on an empty directory",
                first.0, last.0
            ),
        }
    }

    /// The member that it names: the one that lost something, or that is waited for.
    #[must_use]
    pub fn member(&self) -> Option<MemberId> {
        match self {
            Self::End { member, .. } => Some(*member),
            Self::Waits { holder } => Some(*holder),
            Self::Forgotten { .. } => None,
        }
    }
}

/// As in "shard 7" and "2 shards (3, directory)".
fn shards(groups: &[GroupId]) -> String {
    const SHOWN: usize = 8;
    let name = |group: &GroupId| match *group {
        GroupId::DIRECTORY => String::from("directory"),
        group => group.0.to_string(),
    };
    let names: Vec<String> = groups.iter().take(SHOWN).map(name).collect();
    let more = if groups.len() > SHOWN { ", ..." } else { "" };
    match groups {
        [_] => format!("shard {}", names.join("")),
        _ => format!("{} shards ({}{more})", groups.len(), names.join(", ")),
    }
}
