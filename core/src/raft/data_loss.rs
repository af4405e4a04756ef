//! Data-loss rules: how a replica copes when a member's disk has lost acknowledged writes.
//!
//! A member can restart without writes that it has acknowledged: its disk may not honour fsync, its
//! data directory may be restored from a copy, or the tail of its WAL may be lost. Raft assumes
//! that this never happens (dissertation, 3.8). Without these rules a leader could stall, count
//! acknowledgements of lost entries, or serve entries that the other replicas have lost.
//!
//! 1. **An acknowledgement is valid only for the connection on which it arrived.** When the
//!    connection closes, the peer may have crashed and may restart with fewer entries. The leader
//!    probes the peer's log again ([`Raft::on_peer_lost`]) and counts none of the peer's entries
//!    until the peer responds. Earlier acknowledgements are used only to detect a loss.
//! 2. **A replica that has lost entries stops responding to a leader that still counts them.**
//!    Leaders of earlier releases do not implement rule 1. Without responses those leaders step
//!    down, and the next leader probes again. The replica resumes responding after a timeout. These
//!    older leaders require a second precaution. A follower takes the commit index from a heartbeat
//!    only if the follower's own entry at that index is of the current term. The follower therefore
//!    cannot commit a stale entry.
//! 3. **A log that ends before a known commit index gets no vote**, and a replica with such a log
//!    does not campaign. If no acknowledged write was lost, such a candidate could not win anyway.
//! 4. **After an unclean shutdown a replica leaves the election to the others.** For one election
//!    timeout it neither votes nor campaigns. For three more timeouts it votes only for the most
//!    up-to-date candidate log seen since startup. When it campaigns, it skips the terms that it
//!    may have used before the restart. A replica without other voters is exempt.
//! 5. **Terms are also compared below the replica's own commit index.** If the leader has a
//!    different term for such an entry, the group has lost entries that this replica has committed.
//!    This replica may hold the only copy, so it is quarantined and takes no further part.
//!
//!    The quarantine survives a restart: the node restores it at startup ([`Raft::rest`]).
//!
//! These rules need no sign of the loss. With one, those of `doubt.rs` apply too.
//!
//! Limits: without a sign, a write held only by the leader and the damaged replica is lost if the
//! leader does not return in time. Rule 5 detects nothing if the differing entries are compacted.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use super::message::{Entry, Replica};
use super::{Effects, Mode, Raft, State};
use crate::ids::{GroupId, LogIndex, MemberId, ReplicaId, Term};
use crate::time::Instant;

/// A detected loss of acknowledged writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Loss {
    /// A follower acknowledged its log up to `had`, but after a restart the log ends or diverges at
    /// `has`.
    End {
        /// The member that hosts the follower.
        member: MemberId,
        /// The last index that the follower had acknowledged.
        had: LogIndex,
        /// The last index at which the follower's log may agree with the leader's.
        has: LogIndex,
    },
    /// No leader can be elected until a member returns, because no other may have all committed
    /// entries.
    Waits {
        /// That member.
        holder: MemberId,
    },
    /// The group's log conflicts with entries that this replica has committed.
    Forgotten {
        /// This replica.
        replica: ReplicaId,
        /// The first index at which this replica found a conflict.
        first: LogIndex,
        /// This replica's commit index.
        last: LogIndex,
    },
}

/// A replica's state for the data-loss rules. It is not persisted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct DataLossState {
    /// Rule 3: a committed index above this replica's commit index, and the leader that reported
    /// it.
    ahead: Option<(LogIndex, Replica)>,
    /// Rule 2: the highest commit index in a heartbeat of the current term. The leader assumes that
    /// this replica has stored its log up to this index.
    claimed: LogIndex,
    /// Rule 2: the replica does not respond to the leader before this time.
    silent_until: Instant,
    /// Rule 4: the replica neither votes nor campaigns before this time.
    quiet_until: Instant,
    /// Rule 4: before this time, a candidate whose log is behind `shown` gets no vote.
    restricts_votes_until: Instant,
    /// Rule 4: the last entry of the most up-to-date candidate log seen since startup.
    shown: (Term, LogIndex),
    /// Rule 4: the lowest term in which this replica may campaign.
    first_term: Term,
    /// Rule 5: whether this replica is quarantined.
    is_quarantined: bool,
}

/// The number of terms that rule 4 skips. The rule assumes that the votes in a lost WAL tail span
/// fewer terms than this.
const TERMS_LOST_MAX: u64 = 16;

impl DataLossState {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            ahead: None,
            claimed: LogIndex(0),
            silent_until: now,
            quiet_until: now,
            restricts_votes_until: now,
            shown: (Term(0), LogIndex(0)),
            first_term: Term(0),
            is_quarantined: false,
        }
    }

    /// Resets rule 2 on a term change: the next leader does not share the old leader's assumptions
    /// about this replica's log.
    pub(super) fn on_term(&mut self, now: Instant) {
        self.claimed = LogIndex(0);
        self.silent_until = now;
    }
}

impl Raft {
    /// Rule 4: restricts voting and campaigning after an unclean shutdown.
    #[doc(alias = "suspect_own_data_loss")]
    pub fn doubt_own_log(&mut self, now: Instant) {
        let is_alone = self.membership().has_quorum(|id| id == self.id);
        if is_alone || self.log.last_index() == LogIndex(0) {
            return;
        }
        let timeout = self.settings.election_max;
        self.data_loss.quiet_until = now + timeout;
        self.data_loss.restricts_votes_until = now + timeout * 4;
        self.data_loss.first_term = Term(self.term.0 + TERMS_LOST_MAX);
        self.deadline =
            self.data_loss.quiet_until + self.rng.duration(timeout / 4, timeout * 3 / 4);
    }

    /// Rule 1: handles the loss of the connection to `member`. A snapshot transfer in progress
    /// resumes where it was interrupted.
    pub fn on_peer_lost(&mut self, member: MemberId) {
        let next = self.log.last_index().next();
        let State::Leader(leader) = &mut self.state else { return };
        for progress in leader.progress.values_mut().filter(|p| p.replica.member == member) {
            // A leadership transfer blocks proposals. Cancel it: the peer has probably stopped.
            leader.transfer.take_if(|transfer| transfer.to == progress.replica.id);
            progress.confirmed = progress.confirmed.max(progress.matched);
            progress.matched = LogIndex(0);
            if let Some(catch_up) = &mut progress.catch_up {
                catch_up.window.reset();
                catch_up.has_probes = false; // Until the next pace finds the link up.
            }
            if let Mode::Snapshot(sending) = &mut progress.mode {
                sending.is_interrupted = true;
            } else {
                progress.next = next;
                progress.mode = Mode::Probe { sent: true };
            }
        }
    }

    /// Rule 1: probes the log of `member` as soon as that member has connected.
    pub fn on_peer_linked(&mut self, member: MemberId) {
        let (cut, last) = (self.log.cut_index(), self.log.last_index());
        for progress in self.followers_mut().filter(|p| p.replica.member == member) {
            if let Mode::Probe { sent } = &mut progress.mode {
                *sent = false;
                // Only the replica's response shows whether it needs a snapshot.
                if progress.next <= cut {
                    progress.next = last.next();
                }
            }
        }
    }

    /// Whether this replica is quarantined because the group has lost entries committed here (rule
    /// 5).
    #[must_use]
    pub fn is_quarantined(&self) -> bool {
        self.data_loss.is_quarantined
    }

    /// Notes a commit index reported by a leader.
    pub(super) fn note_leader_commit(&mut self, leader: Replica, commit: LogIndex) {
        let known = self.data_loss.ahead.map_or(LogIndex(0), |(index, _)| index);
        if commit > known {
            self.data_loss.ahead = Some((commit, leader));
        }
        self.forget_ahead();
    }

    /// Clears `ahead` once the local commit index has reached the index in `ahead`.
    pub(super) fn forget_ahead(&mut self) {
        self.data_loss.ahead = self.data_loss.ahead.filter(|&(index, _)| index > self.commit);
    }

    /// Ends rule 3 if this replica has no leader, and the one that reported the commit index is
    /// absent. Returns whether that rule kept it from campaigning.
    pub(crate) fn forget_absent_commit(&mut self, is_present: impl Fn(MemberId) -> bool) -> bool {
        let waits = self.leader.is_none() && self.lacks_committed(self.log.last_index());
        self.data_loss.ahead.take_if(|(_, leader)| waits && !is_present(leader.member)).is_some()
    }

    /// Rule 3: whether a log that ends at `last_index` lacks entries known to be committed.
    fn lacks_committed(&self, last_index: LogIndex) -> bool {
        last_index < self.data_loss.ahead.map_or(self.commit, |(index, _)| index)
    }

    /// Whether rules 3 and 4, and a doubt, allow granting a vote or pre-vote.
    pub(super) fn may_elect(&mut self, now: Instant, last: (Term, LogIndex)) -> bool {
        self.data_loss.shown = match now < self.data_loss.restricts_votes_until {
            true => self.data_loss.shown.max(last),
            false => (Term(0), LogIndex(0)),
        };
        now >= self.data_loss.quiet_until
            && last >= self.data_loss.shown
            && !self.lacks_committed(last.1)
            && self.doubt.admits(last)
    }

    /// Whether rules 3 and 4, and a doubt, allow this replica to campaign.
    pub(super) fn may_campaign(&self, now: Instant, fx: &mut Effects) -> bool {
        if self.lacks_committed(self.log.last_index())
            && let Some((_, leader)) = self.data_loss.ahead
        {
            fx.losses.push(Loss::Waits { holder: leader.member });
            return false;
        }
        now >= self.data_loss.quiet_until && !self.is_in_doubt()
    }

    /// Rule 4: the time before which this replica neither votes nor campaigns.
    pub(crate) fn quiet_until(&self) -> Instant {
        self.data_loss.quiet_until
    }

    /// Rule 4: the term in which this replica would campaign.
    pub(super) fn campaign_term(&self) -> Term {
        self.term.next().max(self.data_loss.first_term)
    }

    /// Rule 2: whether responses to the current leader are withheld.
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        now < self.data_loss.silent_until
    }

    /// Rule 2: handles a heartbeat's claim that this replica has all entries up to `claimed`.
    pub(super) fn on_claim(&mut self, now: Instant, claimed: LogIndex) {
        if claimed > self.log.last_index() {
            self.fall_silent(now);
        } else {
            self.data_loss.claimed = self.data_loss.claimed.max(claimed);
        }
    }

    /// Rule 2: handles an append whose preceding entry this replica lacks.
    pub(super) fn on_missing(&mut self, now: Instant, prev_index: LogIndex) {
        if prev_index <= self.data_loss.claimed {
            self.fall_silent(now);
        }
    }

    /// Starts withholding responses. Clears `claimed`, so that the same heartbeat's commit index
    /// does not prolong the silence.
    fn fall_silent(&mut self, now: Instant) {
        self.data_loss.claimed = LogIndex(0);
        self.data_loss.silent_until = now + self.settings.election_max * 2;
    }

    /// Rule 5: returns true if a leader's entries conflict with entries committed here, and then
    /// quarantines this replica permanently.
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
        self.quarantine(Loss::Forgotten { replica, first: index, last }, fx);
        true
    }

    /// Rule 5: quarantines this replica, and reports `why` as the reason.
    pub fn quarantine(&mut self, why: Loss, fx: &mut Effects) {
        self.data_loss.is_quarantined = true;
        self.state = State::Follower;
        self.leader = None;
        self.last_contact = None;
        self.receiving = None;
        fx.leader_changed = true;
        fx.losses.push(why);
    }

    /// Whether rule 4 no longer applies: either it was never in force, or its timeouts have passed
    /// and a leader is known. An acknowledgement lost in an earlier run then no longer matters. If
    /// the member stops while rule 4 applies, the next startup must apply rule 4 again.
    #[must_use]
    pub fn is_sure(&self, now: Instant) -> bool {
        let is_led = self.leader.is_some() || self.is_leader();
        self.data_loss.first_term == Term(0)
            || (is_led && now >= self.data_loss.restricts_votes_until)
    }
}

impl Loss {
    /// Describes the loss in the shards `groups`, and its remedy, for an operator. `name` is the
    /// name of [`Loss::member`].
    #[must_use]
    pub fn explain(&self, name: &str, groups: &[GroupId]) -> String {
        let shards = shards(groups);
        match self {
            Self::End { had, has, .. } => format!(
                "{name} has lost acknowledged entries in {shards} (it had acknowledged entry {}, \
                 but now has entries only up to {}): it is being brought up to date; check its \
                 disk",
                had.0, has.0
            ),
            Self::Waits { .. } => format!(
                "{shards}: no leader without {name}, since it alone may have the last writes: \
                 start {name}; if it is permanently lost, `ring accept-loss` continues without \
                 these writes"
            ),
            Self::Forgotten { first, last, .. } => format!(
                "{shards}: the other members have lost committed entries {} to {}; only this \
                 member has them, and it no longer serves that shard: keep a copy of its data \
                 directory if you need the entries, and replace the member with a new one on an \
                 empty directory, with `join` in place of any `members`",
                first.0, last.0
            ),
        }
    }

    /// The member that has lost entries or that the group waits for.
    #[must_use]
    pub fn member(&self) -> Option<MemberId> {
        match self {
            Self::End { member, .. } => Some(*member),
            Self::Waits { holder } => Some(*holder),
            Self::Forgotten { .. } => None,
        }
    }
}

/// Formats a list of shards, for example `shard 7` or `2 shards (3, registry)`.
fn shards(groups: &[GroupId]) -> String {
    const SHOWN: usize = 8;
    let name = |group: &GroupId| match *group {
        GroupId::DIRECTORY => String::from("registry"),
        group => group.0.to_string(),
    };
    let names: Vec<String> = groups.iter().take(SHOWN).map(name).collect();
    let more = if groups.len() > SHOWN { ", ..." } else { "" };
    match groups {
        [_] => format!("shard {}", names.join("")),
        _ => format!("{} shards ({}{more})", groups.len(), names.join(", ")),
    }
}
