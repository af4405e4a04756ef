//! This member's replicas together: their timers, their heartbeats, and their share of memory.
//!
//! [`Replicas::step`] runs one replica, and returns its `Effects`. The caller passes them on at
//! once, to [`Replicas::record`] first, and hands the empty value back to [`Replicas::recycle`].
//!
//! | file | what it does |
//! |---|---|
//! | `compaction.rs` | compacts the Raft logs after a sync of the store |
//! | `heartbeats.rs` | batches the heartbeats of all groups for one member |
//! | `rounds.rs` | batches the proposals of all leaders on this member |
//! | `transfer.rs` | throttles outgoing snapshots |
//! | `rate_limit.rs` | limits a rate of bytes |

mod compaction;
mod heartbeats;
mod rate_limit;
mod rounds;
#[cfg(test)]
mod tests;
mod transfer;

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::mem;
use core::ops::Deref;

pub(super) use self::compaction::LogCompaction;
use self::heartbeats::Heartbeats;
use self::rounds::Rounds;
use self::transfer::Transfers;
use super::group_set::GroupSet;
use super::peers::Peers;
use super::replica::Group;
use super::wal::{Wal, log_memory_max};
use crate::caps::{Cap, Caps};
use crate::config::{Config, Limits};
use crate::event::Halt;
use crate::format;
use crate::group_map::GroupMap;
use crate::ids::{Epoch, GroupId, LogIndex, LogSeq, MemberId, ReplicaId, Term, len_u64};
use crate::io::Output;
use crate::ordered::{OrdMap, OrdSet};
use crate::outstanding::Outstanding;
use crate::raft::message::{Membership, Message as RaftMessage};
use crate::raft::{Durable, Effects, Raft, Settings};
use crate::registry::genesis::Layout;
use crate::rng::Rng;
use crate::shard::task::StoreTask;
use crate::store::StoreState;
use crate::time::Instant;
use crate::wal::Recovered;
use crate::wal::record::GroupCheckpoint;
use crate::wire::message::Message;

/// The replicas, by group.
///
/// Invariants, checked by [`Replicas::check`]:
/// 1. The invariants of every replica hold (see [`Raft`]).
/// 2. `deadlines` has exactly the deadline of each replica.
/// 3. The totals of bytes are the sums of what each replica last counted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Replicas {
    groups: GroupMap<Group>,
    /// The state of each group in the store at startup.
    stored: OrdMap<GroupId, StoreState>,
    /// Groups whose state the store has yet to delete.
    dropping: OrdSet<GroupId>,
    deadlines: OrdSet<(Instant, GroupId)>,
    /// When each shard that this member leads next needs an entry for its queues.
    job_timers: OrdMap<GroupId, Instant>,
    /// The groups that have work at the end of this turn.
    dirty: GroupSet,
    /// The groups that have done such work in this turn.
    touched: GroupSet,
    /// Bytes of entries in memory, and of pending proposals, over all groups.
    memory_bytes: usize,
    proposal_bytes: usize,
    heartbeats: Heartbeats,
    rounds: Rounds,
    transfers: Transfers,
    /// Whether the store can keep entries for replicas that are behind.
    has_spools: bool,
    spare: Spare,
    caps: Caps,
}

impl Deref for Replicas {
    type Target = GroupMap<Group>;

    fn deref(&self) -> &GroupMap<Group> {
        &self.groups
    }
}

/// Creating and dropping replicas.
impl Replicas {
    pub(super) fn new(stored: &[StoreState], limits: &Limits) -> Self {
        Self {
            groups: GroupMap::new(),
            stored: stored.iter().map(|state| (state.group, state.clone())).collect(),
            dropping: OrdSet::new(),
            deadlines: OrdSet::new(),
            job_timers: OrdMap::new(),
            dirty: GroupSet::default(),
            touched: GroupSet::default(),
            memory_bytes: 0,
            proposal_bytes: 0,
            heartbeats: Heartbeats::default(),
            rounds: Rounds::default(),
            transfers: Transfers::new(limits.transfer_bytes),
            has_spools: false,
            spare: Spare::default(),
            caps: Caps::default(),
        }
    }

    pub(super) fn set_caps(&mut self, caps: &Caps) {
        self.transfers.set_caps(caps);
        self.caps = caps.clone();
    }

    pub(super) fn enable_spools(&mut self) {
        self.has_spools = true;
    }

    pub(super) fn has_spools(&self) -> bool {
        self.has_spools
    }

    /// Whether the store found the state of a group damaged at startup.
    pub(super) fn is_stored_damaged(&self, id: GroupId) -> bool {
        self.stored.get(&id).is_some_and(|state| state.is_damaged)
    }

    /// Adds a replica, and returns its first effects.
    ///
    /// # Errors
    /// The store has less than the Raft log has compacted.
    pub(super) fn add(
        &mut self,
        now: Instant,
        NewReplica { group: id, replica, durable, rng, is_preferred }: NewReplica,
        (config, layout): (&Config, &Layout<'_>),
        out: &mut Vec<Output>,
    ) -> Result<Effects, Halt> {
        let store = match self.stored.get(&id) {
            Some(state) if state.is_damaged => {
                let empty = empty_state(id, durable.membership.clone());
                StoreState { index: durable.cut_index, term: durable.cut_term, ..empty }
            }
            Some(state) => state.clone(),
            None => {
                let membership = layout.membership(id);
                let task = StoreTask::Create { group: id, membership: membership.clone() };
                out.push(Output::Store(task));
                empty_state(id, membership)
            }
        };
        if store.index < durable.cut_index {
            return Err(Halt::Contradiction {
                what: format!(
                    "the Raft log of {id} is compacted up to {}, but the store holds only {}: the \
                     store was lost or rolled back",
                    durable.cut_index, store.index
                ),
            });
        }
        let mut fx = Effects::default();
        let settings = settings_of(config);
        let mut raft = Raft::new((id, replica), settings, durable, &store, rng, now, &mut fx);
        if is_preferred {
            raft.campaign_early(now);
        }
        let group = Group::new(raft, LogSeq(0), &store);
        self.deadlines.insert((group.raft.deadline(), id));
        self.groups.insert(id, group);
        self.dirty.insert(id);
        Ok(fx)
    }

    /// After a restart, deletes the leftover state of replicas that were dropped before it.
    pub(super) fn drop_orphans(&mut self, out: &mut Vec<Output>) {
        for (group, _) in self.stored.extract_if(.., |id, _| !self.groups.contains_key(id)) {
            self.dropping.insert(group);
            out.push(Output::Store(StoreTask::Drop { group }));
        }
    }

    /// Removes a replica with all that it has queued, and returns it. The store deletes its state
    /// once the WAL has recorded the drop.
    pub(super) fn remove(
        &mut self,
        id: GroupId,
        wal: &mut Wal,
        out: &mut Vec<Output>,
    ) -> Option<Group> {
        let group = self.groups.remove(&id)?;
        self.deadlines.remove(&(group.raft.deadline(), id));
        self.memory_bytes -= group.counted().entries;
        self.proposal_bytes -= group.counted().proposals;
        self.dirty.remove(id);
        self.heartbeats.forget_group(id);
        self.stored.remove(&id);
        self.dropping.insert(id);
        wal.forget_group(id);
        // Also discard the replica's messages that did not wait for the WAL, because they would be
        // sent after the WAL batch that records the drop.
        out.retain(|output| {
            !matches!(output, Output::Send { message: Message::Raft(raft), .. } if raft.group == id)
        });
        Some(group)
    }

    /// Whether the store has yet to delete the state of a dropped replica of this group.
    pub(super) fn is_dropping(&self, id: GroupId) -> bool {
        self.dropping.contains(&id)
    }

    pub(super) fn is_dropping_any(&self) -> bool {
        !self.dropping.is_empty()
    }

    pub(super) fn on_dropped(&mut self, id: GroupId) {
        self.dropping.remove(&id);
    }

    /// The durable state of each replica, without its entries.
    pub(super) fn checkpoints(&self) -> Vec<GroupCheckpoint> {
        let groups = self.groups.iter().map(|(&id, group)| {
            let log = group.raft.log();
            GroupCheckpoint {
                group: id,
                replica: group.raft.id(),
                term: group.raft.term(),
                vote: group.raft.vote(),
                commit: group.raft.commit(),
                cut_index: log.cut_index(),
                cut_term: log.cut_term(),
                membership: log.cut_membership().clone(),
                last_index: log.last_index(),
            }
        });
        groups.collect()
    }

    /// Whether this member has a replica, or the state of a dropped one.
    pub(super) fn holds_data(&self) -> bool {
        !self.groups.is_empty() || !self.dropping.is_empty()
    }
}

/// Steps and their effects.
impl Replicas {
    /// Runs one step of a replica, if this member has one.
    pub(super) fn step(
        &mut self,
        id: GroupId,
        step: impl FnOnce(&mut Group, &mut Effects),
    ) -> Option<Box<Effects>> {
        let group = self.groups.get_mut(&id)?;
        let mut fx = self.spare.0.take().unwrap_or_default();
        let before = group.raft.deadline();
        step(group, &mut fx);
        let after = group.raft.deadline();
        if before != after {
            self.deadlines.remove(&(before, id));
            self.deadlines.insert((after, id));
        }
        self.dirty.insert(id);
        Some(fx)
    }

    /// Takes the records and the acknowledgements among a replica's effects. An acknowledgement
    /// waits until all records that this replica has written so far are durable.
    pub(super) fn record(
        &mut self,
        id: GroupId,
        fx: &mut Effects,
        (wal, peers): (&mut Wal, &mut Peers),
        out: &mut Vec<Output>,
    ) {
        let group = self.groups.get_mut(&id).expect("effects come from a group");
        if !fx.records.is_empty() {
            group.on_recorded(wal.append_for(id, &mut fx.records));
        }
        if !fx.promises.is_empty() {
            wal.hold_until_durable(group.last_record(), &mut fx.promises);
            self.send(&mut fx.promises, peers, out);
        }
    }

    /// Takes Raft messages and sends them. Heartbeats wait for the end of the turn.
    pub(super) fn send(
        &mut self,
        messages: &mut Vec<(MemberId, RaftMessage)>,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        for (to, message) in messages.drain(..) {
            if !self.heartbeats.take(to, &message) {
                peers.send(to, Message::Raft(message), out);
            }
        }
    }

    pub(super) fn send_heartbeats(&mut self, peers: &mut Peers, out: &mut Vec<Output>) {
        self.heartbeats.send(peers, out);
    }

    /// The queued heartbeats assume that the member has entries that it may lose in a restart.
    pub(super) fn on_link_lost(&mut self, member: MemberId) {
        self.heartbeats.forget_member(member);
    }

    /// Takes the reads and writes of snapshots among a replica's effects.
    pub(super) fn run_snapshots(&mut self, id: GroupId, fx: &mut Effects, out: &mut Vec<Output>) {
        for (snapshot, chunk) in fx.loads.drain(..) {
            self.transfers.want_chunk(id, snapshot, chunk);
        }
        for snapshot in fx.unloads.drain(..) {
            if self.transfers.end(snapshot) {
                out.push(Output::Store(StoreTask::CloseSnapshot { id: snapshot }));
            }
        }
        for install in fx.installs.drain(..) {
            out.push(Output::Store(StoreTask::Install {
                group: id,
                id: install.id,
                chunk: install.chunk,
                data: install.data,
                last: install.last,
            }));
        }
    }

    /// Keeps the allocations of empty effects for the next step.
    pub(super) fn recycle(&mut self, fx: Box<Effects>) {
        self.spare.0 = Some(fx);
    }

    /// A replica, for a change that has no effects and leaves its deadline alone.
    pub(super) fn get_mut(&mut self, id: &GroupId) -> Option<&mut Group> {
        self.groups.get_mut(id)
    }

    /// All replicas, as by [`Replicas::get_mut`].
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&GroupId, &mut Group)> {
        self.groups.iter_mut()
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Group> {
        self.groups.values_mut()
    }

    pub(super) fn ids(&self) -> Vec<GroupId> {
        self.groups.keys().copied().collect()
    }

    /// A replica that leads its group.
    pub(super) fn led(&self, id: GroupId) -> Option<&Group> {
        self.groups.get(&id).filter(|group| group.raft.is_leader())
    }
}

/// The work of a turn.
impl Replicas {
    pub(super) fn begin_turn(&mut self) {
        self.touched.clear();
    }

    /// The earliest Raft timer.
    pub(super) fn next_timer(&self) -> Option<(Instant, GroupId)> {
        self.deadlines.first().copied()
    }

    /// When a group next has to propose: at the end of a round, or for its queues.
    pub(super) fn proposal_deadline(&self) -> Option<Instant> {
        self.rounds.deadline().into_iter().chain(self.job_timers.values().copied()).min()
    }

    /// Runs when a group has applied entries.
    pub(super) fn set_job_timer(&mut self, id: GroupId) {
        match self.groups.get(&id).and_then(|group| group.jobs_due()) {
            Some(at) => self.job_timers.insert(id, at),
            None => self.job_timers.remove(&id),
        };
    }

    pub(super) fn on_job_timers(&mut self, now: Instant) {
        let due = self.job_timers.extract_if(.., |_, at| *at <= now).map(|(id, _)| id);
        due.filter(|id| self.groups.contains_key(id)).for_each(|id| self.dirty.insert(id));
    }

    /// Resumes the groups that have waited for a round, if it has ended.
    pub(super) fn drive_rounds(&mut self, now: Instant) {
        let leader = |id| self.groups.get(&id).filter(|group| group.raft.is_leader());
        let is_awaited = |(id, index)| leader(id).is_some_and(|group| group.raft.commit() < index);
        let freed = self.rounds.begin_turn(now, is_awaited);
        freed.iter().filter(|id| self.groups.contains_key(id)).for_each(|id| self.dirty.insert(id));
    }

    /// Notes that a group has work at the end of this turn.
    pub(super) fn mark_dirty(&mut self, id: GroupId) {
        self.dirty.insert(id);
    }

    pub(super) fn has_dirty(&self) -> bool {
        !self.dirty.is_empty()
    }

    pub(super) fn take_dirty(&mut self) -> GroupSet {
        mem::take(&mut self.dirty)
    }

    /// Whether a group may turn its staged commands into an entry now.
    pub(super) fn admit_proposal(&mut self, now: Instant, id: GroupId) -> bool {
        self.groups.get(&id).is_some_and(|group| {
            // Check `may_propose` first: a proposal that Raft refuses must not start a group-commit
            // round, which would delay the other groups needlessly.
            let entry = (id, group.raft.log().last_index().next());
            group.raft.may_propose().is_ok() && self.rounds.admit(now, entry, group.staged())
        })
    }

    /// Notes that a group has proposed and sent all that it can.
    pub(super) fn mark_driven(&mut self, id: GroupId) {
        self.dirty.remove(id);
        self.touched.insert(id);
    }

    /// The groups that were driven in the last turn.
    pub(super) fn touched(&self) -> impl Iterator<Item = (GroupId, &Group)> {
        self.touched.iter().filter_map(|id| Some((id, self.groups.get(&id)?)))
    }

    /// The groups that have run a step in this turn.
    pub(super) fn changed(&self) -> impl Iterator<Item = &Group> {
        self.touched.iter().chain(self.dirty.iter()).filter_map(|id| self.groups.get(&id))
    }

    /// Hands a group's committed entries up to `cleared` to the store.
    pub(super) fn apply_committed(
        &mut self,
        id: GroupId,
        (pace, cleared): (ApplyPace, LogIndex),
        limits: &Limits,
        out: &mut Vec<Output>,
    ) {
        let (tasks_max, bytes_max) = match pace {
            ApplyPace::Batches => (APPLYING_MAX, self.caps.get(Cap::ApplyBytes, APPLY_BYTES)),
            ApplyPace::OneEntry => (1, 1),
            ApplyPace::Paused => return,
        };
        let group = self.groups.get_mut(&id).expect("the caller has driven the group");
        let waits = group.may_apply_later(log_memory_max(limits)) && self.rounds.holds(id);
        while !waits && !self.caps.is_reached(Cap::ApplyTasks, group.applying(), tasks_max) {
            let Some((entries, answers)) = group.begin_applying(cleared, bytes_max) else { break };
            self.caps.note(Cap::ApplyBytes, group.raft.handed() < cleared);
            out.push(Output::Store(StoreTask::Apply { group: id, entries, answers }));
        }
    }

    /// Brings the totals of bytes up to date with a group that was driven.
    pub(super) fn count_bytes(&mut self, id: GroupId) {
        let group = self.groups.get_mut(&id).expect("the caller has driven the group");
        let (before, after) = (group.recount(), group.counted());
        self.memory_bytes = self.memory_bytes - before.entries + after.entries;
        self.proposal_bytes = self.proposal_bytes - before.proposals + after.proposals;
    }

    /// Bytes of entries in memory, as of each group's last turn.
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Bytes of pending proposals, as of each group's last turn.
    pub(super) fn proposal_bytes(&self) -> usize {
        self.proposal_bytes
    }

    /// Bytes of entries that the store has yet to apply.
    pub(super) fn unapplied_bytes(&self) -> u64 {
        len_u64(self.groups.values().map(|group| group.unapplied_bytes()).sum())
    }

    /// Bytes of entries in the Raft logs of damaged replicas, which no compaction shortens.
    pub(super) fn damaged_log_bytes(&self) -> u64 {
        let damaged = self.groups.values().filter(|group| group.raft.is_damaged());
        len_u64(damaged.map(|group| group.bytes_after(group.raft.log().cut_index())).sum())
    }

    /// Bytes of entries that the store keeps for replicas that are behind.
    pub(super) fn spooled_bytes(&self) -> u64 {
        self.groups.values().map(|group| group.raft.spooled_bytes()).sum()
    }

    pub(super) fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    pub(super) fn transfers_mut(&mut self) -> &mut Transfers {
        &mut self.transfers
    }

    /// Requests the next chunk of a snapshot from the store, if one is due.
    pub(super) fn load_next_chunk(&mut self, now: Instant, limits: &Limits, out: &mut Vec<Output>) {
        let kept_max = len_u64(log_memory_max(limits) / 2);
        let is_pressing = |id| {
            self.groups.get(&id).is_some_and(|group| {
                let kept = len_u64(group.raft.log().bytes()) + group.raft.spooled_bytes();
                group.raft.sends_to_voter() || kept > kept_max
            })
        };
        if let Some((id, group, chunk)) = self.transfers.next_chunk(now, is_pressing) {
            out.push(Output::Store(StoreTask::Load { group, id, chunk }));
        }
    }

    /// Asserts the invariants, the first two only for the groups of the last turn.
    pub(super) fn check(&self) {
        for (id, group) in self.touched() {
            group.check();
            assert!(self.deadlines.contains(&(group.raft.deadline(), id)), "2: {id} has no timer");
        }
        assert_eq!(self.deadlines.len(), self.groups.len(), "2: one timer per group");
        let (mut in_memory, mut proposed) = (0, 0);
        for group in self.groups.values() {
            in_memory += group.counted().entries;
            proposed += group.counted().proposals;
        }
        assert_eq!(self.memory_bytes, in_memory, "3: bytes of entries");
        assert_eq!(self.proposal_bytes, proposed, "3: bytes of proposals");
        self.transfers.check();
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("bytes of proposals", self.proposal_bytes);
        all.add("replicas to drop", self.dropping.len());
        self.groups.values().for_each(|group| group.count_outstanding(all));
        self.transfers.count_outstanding(all);
    }
}

/// What a replica starts with.
pub(super) struct NewReplica {
    pub(super) group: GroupId,
    pub(super) replica: ReplicaId,
    pub(super) durable: Durable,
    pub(super) rng: Rng,
    /// Whether the placement prefers it as the leader, so that it campaigns first.
    pub(super) is_preferred: bool,
}

/// How a replica hands committed entries to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ApplyPace {
    Batches,
    OneEntry,
    Paused,
}

/// An empty `Effects` whose allocations are reused by the next step.
#[derive(Clone, Debug, Default)]
struct Spare(Option<Box<Effects>>);

impl PartialEq for Spare {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Spare {}

impl Hash for Spare {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// As [`Replicas::checkpoints`], for the replicas in the WAL before they are restored.
pub(super) fn recovered_checkpoints(recovered: &Recovered) -> Vec<GroupCheckpoint> {
    let groups = recovered.groups.iter().map(|(&group, log)| GroupCheckpoint {
        group,
        replica: log.replica,
        term: log.term,
        vote: log.vote,
        commit: log.commit,
        cut_index: log.cut_index,
        cut_term: log.cut_term,
        membership: log.membership.clone(),
        last_index: log.entries.last().map_or(log.cut_index, |entry| entry.index),
    });
    groups.collect()
}

fn settings_of(Config { timers, limits, .. }: &Config) -> Settings {
    Settings {
        election_min: timers.election_min,
        election_max: timers.election_max,
        append_bytes: limits.append_bytes,
        append_entries: limits.append_entries,
        appends_in_flight: limits.appends_in_flight,
        log_bytes_max: usize::try_from(limits.log_bytes).unwrap_or(usize::MAX),
    }
}

fn empty_state(group: GroupId, membership: Membership) -> StoreState {
    StoreState {
        group,
        index: LogIndex(0),
        term: Term(0),
        membership,
        stamp: 0,
        digest: 0,
        epoch: Epoch(0),
        version: format::BASE,
        has_prepared_rewrites: false,
        is_damaged: false,
    }
}

/// Maximum number of outstanding apply tasks per group.
const APPLYING_MAX: usize = 8;
/// Approximate bytes of entries in one apply task.
const APPLY_BYTES: usize = 1 << 20;
