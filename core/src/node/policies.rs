//! Runs the policies, and carries out their decisions.

use alloc::vec::Vec;
use core::time::Duration;

use super::catch_up::{SpoolRoom, Window};
use super::comparison::{Comparisons, Outcome};
use super::handover::{Causes, Condition, Lead, Offer, Reason};
use super::peers::Members;
use super::reads::Reads;
use super::repair::{self, Sources};
use super::{Node, Unready, space};
use crate::disk::DiskLevel;
use crate::ids::{GroupId, LogIndex, MemberId, ReplicaId, Term, len_u64};
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::raft::{Raft, Soundness, SpoolTask};
use crate::shard::task::StoreTask;
use crate::time::Instant;
use crate::wire::comparison::ComparisonMessage;
use crate::wire::message::{Fitness, Message};

/// Space.
impl Node {
    pub(super) fn members(&self) -> Members<'_> {
        self.space.members(&self.peers)
    }

    /// Compacts the WAL as early as the disk requires, and reports a new level. Runs in each turn.
    pub(super) fn drive_disk(&mut self, now: Instant) {
        let Some(turn) = self.space.on_turn(&self.wal) else { return };
        self.compact_wal(turn.compaction_bytes_min);
        if turn.has_new_level {
            self.report_disk(now);
        }
    }

    /// Gives the next shard that waits for room an entry with an allowance. Runs in each turn.
    pub(super) fn drive_allowances(&mut self, now: Instant) {
        let members = self.space.members(&self.peers);
        let Some((id, allowance)) =
            self.space.next_grant(now, (members, &self.wal, &self.replicas))
        else {
            return;
        };
        let clocks = self.entry_clocks(now, id);
        let version = self.cluster.entry_version();
        let mut index = LogIndex(0);
        self.with_group(now, id, |group, fx| {
            if let Some(clocks) = clocks {
                group.grant(clocks, version, allowance, fx);
            }
            index = group.raft.log().last_index();
        });
        self.space.on_granted(now, (id, index), &self.config.timers);
    }

    /// Drives the shards that get the room which other entries have held for their rewrites.
    pub(super) fn resume_rewrites(&mut self) {
        for id in self.space.resume_rewrites(&self.replicas, &self.wal) {
            self.replicas.mark_dirty(id);
        }
    }

    pub(super) fn disk_tick(&mut self, now: Instant) {
        self.wal.repeat_partial_compaction(|| self.space.has_room_for_copies(&self.replicas));
        self.peers.expire_disk_reports(now);
        self.space.forget_dropped(&self.replicas);
        self.resume_rewrites();
        if self.space.is_report_due(now) {
            self.report_disk(now);
        }
        let offers_snapshots = self.space.take_snapshot_turn(now, &self.config.timers);
        let are_normal = self.members().are_disks_normal();
        let is_affected =
            |raft: &Raft| raft.is_leader() && (!are_normal || raft.withholds_entries());
        let led = self.replicas.iter().filter(|(_, group)| is_affected(&group.raft));
        for id in led.map(|(&id, _)| id).collect::<Vec<GroupId>>() {
            self.set_flows(now, id, offers_snapshots);
            self.offer_for_space(now, id);
        }
        if self.space.level() == DiskLevel::Exhausted {
            for (&id, group) in self.replicas.iter_mut() {
                if group.raft.abandon_snapshot() {
                    self.outputs.0.push(Output::Store(StoreTask::DiscardSnapshot { group: id }));
                }
            }
        }
    }

    /// Reports this member's disk to a peer that has just connected.
    pub(super) fn introduce_disk(&mut self, to: MemberId) {
        if self.space.is_reported() && !to.is_client() {
            self.send_disk(to);
        }
    }

    fn report_disk(&mut self, now: Instant) {
        self.space.on_reported(now, &self.config.timers);
        self.peers.connected_members().into_iter().for_each(|member| self.send_disk(member));
    }

    fn send_disk(&mut self, to: MemberId) {
        if let Some((disk, level)) = self.space.own() {
            self.send(to, Message::Disk { disk, level });
        }
    }

    fn set_flows(&mut self, now: Instant, id: GroupId, offers_snapshots: bool) {
        let flows = space::flows(self.members(), id, self.replicas[&id].raft.membership());
        self.with_group(now, id, |group, fx| {
            for (replica, flow) in flows {
                group.raft.set_flow(replica, flow, fx);
                if offers_snapshots {
                    group.raft.offer_snapshot(replica, fx);
                }
            }
        });
    }
}

/// Health.
impl Node {
    pub(super) fn check_stall(&self, now: Instant, limit: Duration) -> Result<(), Unready> {
        match self.health.fails_check(now, limit, &self.config.timers) {
            true => Err(Unready::Stalled),
            false => Ok(()),
        }
    }

    /// Reports this member's defects to a peer that has just connected.
    pub(super) fn introduce_defects(&mut self, to: MemberId) {
        let own = self.peers.own_health();
        if !own.defects.is_empty() {
            self.send(to, Message::Health(own.clone()));
        }
    }

    pub(super) fn health_tick(&mut self, now: Instant) {
        self.handover.on_tick();
        self.peers.expire_health_reports(now);
        let timers = &self.config.timers;
        let own = (self.repairs.defects().into_iter().collect(), self.peers.own_health());
        if let Some(report) = self.health.on_tick(now, own, timers, &mut self.outputs.0) {
            for member in self.peers.connected_members() {
                self.peers.send(member, Message::Health(report.clone()), &mut self.outputs.0);
            }
            self.peers.set_own_health(report);
        }
        for raft in self.replicas.values_mut().map(|group| &mut group.raft) {
            if let Some(until) = self.health.campaign_delay(now, raft.leader().is_some(), timers) {
                raft.delay_campaigns(until);
            }
        }
        self.health.note_spared(now, self.space.members(&self.peers), &self.replicas, timers);
        if self.health.is_out_of_service() {
            self.with_reads(now, Reads::redirect_all);
        }
        self.offer_for_health(now);
    }
}

/// Repairs.
impl Node {
    pub(super) fn sources(&self, now: Instant) -> Sources<'_> {
        let (format, headroom) = (self.cluster.version(), self.space.headroom(&self.wal));
        Sources { now, members: self.members(), replicas: &self.replicas, format, headroom }
    }

    /// Sends the callers of a replica that has lost its state to the other replicas.
    pub(super) fn on_damaged(&mut self, now: Instant, id: GroupId) {
        self.with_reads(now, |reads, cx| reads.on_damaged(cx, id));
        let Some(group) = self.replicas.get_mut(&id) else { return };
        group.raft.delay_campaigns(now + self.config.timers.election_max * repair::CAMPAIGN_DELAY);
        for member in group.drop_waiters() {
            self.send(member, Message::NotLeader { group: id, hint: None });
        }
        self.repairs.note_damaged(id);
        self.with_group(now, id, |group, fx| group.on_damaged(fx));
        self.replicas.set_job_timer(id);
    }

    /// Takes a replica out of service because its rows differ, or returns it to service.
    pub(super) fn set_diverged(&mut self, id: GroupId, is_diverged: bool) {
        let Some(group) = self.replicas.get_mut(&id) else { return };
        group.is_diverged = is_diverged;
        self.repairs.set_diverged(id, is_diverged);
    }

    /// Sends the callers of a replica whose rows differ to the other replicas.
    fn on_diverged(&mut self, now: Instant, id: GroupId) {
        self.set_diverged(id, true);
        self.solitude.interrupt();
        self.with_reads(now, |reads, cx| reads.on_diverged(cx, id));
        let Some(group) = self.replicas.get_mut(&id) else { return };
        group.forget_reads();
        // The outcomes of their commands would come from these rows too.
        for member in group.drop_waiters() {
            self.send(member, Message::NotLeader { group: id, hint: None });
        }
        self.replicas.mark_dirty(id);
    }

    pub(super) fn repair_tick(&mut self, now: Instant) {
        let delayed = now + self.config.timers.election_max * repair::CAMPAIGN_DELAY;
        for id in self.repairs.diverged() {
            let raft = self.replicas.get_mut(&id).map(|group| &mut group.raft);
            if let Some(raft) = raft.filter(|it| it.leader().is_some() && !it.is_leader()) {
                raft.delay_campaigns(delayed);
            }
        }
        for id in self.repairs.damaged().collect::<Vec<GroupId>>() {
            let may_request = self.repairs.may_request_refill(id, &self.sources(now));
            self.with_group(now, id, |group, fx| {
                if group.raft.leader().is_some() && !group.raft.is_leader() {
                    group.raft.delay_campaigns(delayed);
                    if may_request {
                        group.raft.on_beat_due(now, fx);
                    }
                }
            });
        }
        let (members, replicas) = (self.space.members(&self.peers), &self.replicas);
        let (format, headroom) = (self.cluster.version(), self.space.headroom(&self.wal));
        let sources = Sources { now, members, replicas, format, headroom };
        let is_out_of_service = self.health.is_out_of_service();
        for groups in self.repairs.take_due(&sources, is_out_of_service, &self.config.timers) {
            self.outputs.0.push(Output::Store(StoreTask::Contain { groups }));
        }
        for (id, soundness) in self.repairs.assess(members, replicas) {
            if soundness == Soundness::Suspect {
                self.offer_for_repair(id);
            }
            self.replicas.get_mut(&id).expect("it was assessed").raft.set_soundness(soundness);
        }
    }
}

/// Catch-ups.
impl Node {
    pub(super) fn spool_room(&self) -> SpoolRoom {
        SpoolRoom {
            is_enabled: self.replicas.has_spools() && !self.health.has_lost_directory(),
            headroom: self.space.headroom(&self.wal),
            spare: self.space.spare_bytes(&self.wal),
            spooled: self.replicas.spooled_bytes(),
            memory: len_u64(self.replicas.memory_bytes()),
            is_freeing_space: self.wal.is_freeing_space(),
        }
    }

    pub(super) fn run_spool_task(&mut self, group: GroupId, task: SpoolTask) {
        if let SpoolTask::Append(blocks) = &task {
            self.space.owe(len_u64(blocks.iter().flatten().map(|it| it.body.size()).sum()));
        }
        self.outputs.0.push(Output::Store(StoreTask::Spool { group, task }));
    }

    pub(super) fn catch_up_tick(&mut self, now: Instant) {
        let lagging = self.replicas.iter().filter(|(_, group)| group.raft.has_laggards());
        let lagging: Vec<GroupId> = lagging.map(|(&id, _)| id).collect();
        if lagging.is_empty() {
            return;
        }
        let room = self.spool_room();
        let absence_max = room.absence_max(&self.config.timers);
        let mut by_peer: OrdMap<MemberId, Vec<(GroupId, bool)>> = OrdMap::new();
        for id in lagging {
            let needs_slots = self.replicas.transfers().has_waiting();
            self.with_group(now, id, |group, fx| {
                if needs_slots {
                    group.raft.end_silent_snapshots(now, fx);
                }
                match room.may_keep() {
                    true => group.raft.trim_spool(now, absence_max, fx),
                    false => group.raft.drop_spool(fx),
                }
                for (member, is_spooled) in group.raft.catch_ups() {
                    by_peer.entry(member).or_default().push((id, is_spooled));
                }
            });
        }
        for (peer, catch_ups) in by_peer {
            self.share_window(now, peer, catch_ups);
        }
    }

    fn share_window(&mut self, now: Instant, peer: MemberId, catch_ups: Vec<(GroupId, bool)>) {
        let spooled = catch_ups.iter().filter(|(_, is_spooled)| *is_spooled);
        let window = Window {
            is_linked: self.peers.is_linked(peer),
            flight_bytes: spooled.map(|(id, _)| self.replicas[id].raft.flight_bytes(peer)).sum(),
            bytes_max: space::proposal_bytes_max(self.members()),
        };
        for (id, pace) in window.share(now, catch_ups, &self.config) {
            self.with_group(now, id, |group, _| group.raft.set_pace(peer, pace));
        }
    }
}

/// Comparisons.
impl Node {
    pub(super) fn on_comparison(
        &mut self,
        now: Instant,
        from: MemberId,
        message: ComparisonMessage,
    ) {
        let group = message.group;
        let can_hash =
            self.members().is_readable_on(self.me(), group) && !self.health.is_out_of_service();
        match self.with_comparisons(now, |it, cx| it.on_message(cx, from, message, can_hash)) {
            None => {}
            Some(Outcome::Advance) => self.advance_comparisons(now),
            Some(Outcome::Verdict { is_diverged: true }) => self.on_diverged(now, group),
            Some(Outcome::Verdict { is_diverged: false }) => self.set_diverged(group, false),
        }
    }

    pub(super) fn comparison_tick(&mut self, now: Instant) {
        self.comparisons.expire_pins(now, &mut self.outputs.0);
        self.with_comparisons(now, Comparisons::repeat_verdicts);
        self.advance_comparisons(now);
    }

    fn advance_comparisons(&mut self, now: Instant) {
        self.with_comparisons(now, Comparisons::advance);
        while let Some(next @ (id, _)) = self.comparisons.take_next() {
            let version = self.cluster.entry_version();
            let mut proposed = None;
            if let Some(clocks) = self.entry_clocks(now, id)
                && self.space.has_room_for_item(id, &self.replicas[&id], &self.wal)
            {
                self.with_group(now, id, |it, fx| {
                    proposed = it.propose_verify(clocks, version, fx)
                });
            }
            self.with_comparisons(now, |it, cx| it.begin(cx, next, proposed));
        }
    }
}

/// Leaderships: collects the policies' reasons, and carries out what `handover` decides.
impl Node {
    /// On a stopping member, starts the transfers that have become possible.
    pub(super) fn drive_resignation(&mut self, now: Instant) {
        if !self.handover.is_stopping() {
            return;
        }
        if !self.cluster.is_version_logged(&self.replicas) {
            return self.handover.end_resign_steps(now, true);
        }
        let mut is_awaited = false;
        for id in self.replicas.ids() {
            let group = self.replicas.get_mut(&id).expect("the group was listed above");
            // The replica may have been created after `resign`.
            group.raft.stop_campaigning();
            let (members, timers) = (self.space.members(&self.peers), &self.config.timers);
            let step = self.handover.resign_step(&Lead { now, id, group, members, timers });
            is_awaited |= step.is_awaited;
            for voter in step.offers {
                self.send_offer(id, voter);
            }
            if let Some(successor) = step.successor {
                self.transfer_leadership(now, id, successor);
            }
        }
        self.handover.end_resign_steps(now, is_awaited);
    }

    /// On a sick member, offers each group to one successor.
    pub(super) fn offer_for_health(&mut self, now: Instant) {
        let own = self.condition(now);
        if !self.handover.is_sick(now, own, &self.config.timers) {
            return;
        }
        for id in self.replicas.ids() {
            if let Some(successor) = self.handover.healthier_successor(&self.lead(now, id), own) {
                self.send_offer(id, successor);
            }
        }
    }

    /// Offers a group whose replica yields to all voters without a defect.
    pub(super) fn offer_for_repair(&mut self, id: GroupId) {
        let Some(group) = self.replicas.led(id) else { return };
        let sound = self.members().sound_voters(id, group.raft.membership());
        for voter in sound.collect::<Vec<MemberId>>() {
            self.send_offer(id, voter);
        }
    }

    /// Offers a group to a voter with more room, if this member's disk requires it.
    pub(super) fn offer_for_space(&mut self, now: Instant, id: GroupId) {
        let lead = self.lead(now, id);
        if self.space.must_hand_over(id, lead.group, lead.members, &self.wal)
            && let Some(successor) = lead.successor_with_room()
        {
            self.send_offer(id, successor.member);
        }
    }

    /// Offers each group to the member that the placement prefers.
    pub(super) fn offer_to_preferred(&mut self, now: Instant) {
        self.handover.begin_preferred();
        let first = self.cluster.initial_layout();
        let mut successors = Vec::new();
        for (&id, _) in self.replicas.iter().filter(|(_, group)| group.raft.is_leader()) {
            let preferred = self.cluster.preferred_leader(id, first.as_ref());
            let successor = preferred.and_then(|it| self.lead(now, id).preferred_successor(it));
            successors.extend(successor.map(|successor| (id, successor)));
        }
        for (id, successor) in successors {
            self.send_offer(id, successor.member);
        }
    }

    pub(super) fn on_offer_response(
        &mut self,
        now: Instant,
        from: MemberId,
        (id, term): (GroupId, Term),
        fitness: Fitness,
    ) {
        let group = self.replicas.get_mut(&id);
        let Some(group) = group.filter(|it| it.raft.is_leader() && it.raft.term() == term) else {
            return;
        };
        let Some(voter) = group.raft.membership().on_member(from) else { return };
        // A stopping leader may have chosen a voter that is behind.
        if matches!(fitness, Fitness::Unable | Fitness::Stopping) {
            group.raft.cancel_transfer(voter.id);
            self.replicas.mark_dirty(id);
        }
        let causes = self.causes(now, id);
        let (members, timers) = (self.space.members(&self.peers), &self.config.timers);
        let lead = Lead { now, id, group: &self.replicas[&id], members, timers };
        match self.handover.on_response(&lead, causes, (voter, fitness)) {
            Some(Reason::Sick | Reason::Yielding | Reason::Full) => {
                self.transfer_leadership(now, id, voter.id);
            }
            Some(Reason::Preferred) => self.transfer_to_preferred(now, id, voter.id),
            None => {}
        }
    }

    /// Starts a leadership transfer, unless one is in progress or `to` is no longer a voter.
    pub(super) fn transfer_leadership(&mut self, now: Instant, id: GroupId, to: ReplicaId) {
        self.handover.on_transfer(now, id, &self.config.timers);
        let (clocks, version) = (self.entry_clocks(now, id), self.cluster.entry_version());
        self.with_group(now, id, |group, fx| {
            // The successor's shard time continues from the last entry. Without a new entry, each
            // transfer would prolong all leases and TTLs by the age of the last one.
            if let Some(clocks) = clocks.filter(|_| group.news().due.is_some()) {
                group.tick(clocks, version, fx);
            }
            let _: Result<(), _> = group.raft.transfer(now, to, fx);
        });
    }

    /// Responds to the offers that have waited for the store.
    pub(super) fn drive_offers(&mut self, now: Instant) {
        let Some((offers, has_backlog)) = self.handover.take_offers(now, &self.replicas) else {
            return;
        };
        let is_behind =
            self.is_being_filled(now) || has_backlog || self.space.level() != DiskLevel::Normal;
        for offer @ Offer { group, leader, term } in offers {
            let own = (self.condition(now), is_behind || self.repairs.is_yielding(group));
            let fitness = self.handover.fitness(now, offer, own, (self.members(), &self.replicas));
            self.send(leader, Message::OfferResponse { group, term, fitness });
        }
    }

    /// Runs after a replica has handled a `TimeoutNow` of this term. If it has not campaigned, the
    /// leader learns why, and ends the transfer.
    pub(super) fn on_timeout_now(&mut self, from: MemberId, id: GroupId, term: Term) {
        if self.replicas.get(&id).is_some_and(|group| group.raft.term() <= term) {
            let fitness =
                if self.handover.is_stopping() { Fitness::Stopping } else { Fitness::Unable };
            self.send(from, Message::OfferResponse { group: id, term, fitness });
        }
    }

    fn send_offer(&mut self, id: GroupId, to: MemberId) {
        self.send(to, Message::Offer { group: id, term: self.replicas[&id].raft.term() });
    }

    fn transfer_to_preferred(&mut self, now: Instant, id: GroupId, to: ReplicaId) {
        if self.handover.admit_preferred(now, &self.replicas[&id].raft, self.replicas.len()) {
            self.transfer_leadership(now, id, to);
        }
    }

    fn lead(&self, now: Instant, id: GroupId) -> Lead<'_> {
        let (group, timers) = (&self.replicas[&id], &self.config.timers);
        Lead { now, id, group, members: self.members(), timers }
    }

    fn causes(&self, now: Instant, id: GroupId) -> Causes {
        let first = self.cluster.initial_layout();
        Causes {
            condition: self.condition(now),
            is_yielding: self.repairs.is_yielding(id),
            is_full: self.space.must_hand_over(id, &self.replicas[&id], self.members(), &self.wal),
            preferred: self.cluster.preferred_leader(id, first.as_ref()),
        }
    }

    fn condition(&self, now: Instant) -> Condition {
        Condition { sickness: self.peers.own_health().sickness, outage: self.health.outage(now) }
    }

    /// Whether a new replica of this member is still receiving its data. Requests a read index for
    /// each such replica, whose response shows when it has caught up.
    fn is_being_filled(&mut self, now: Instant) -> bool {
        let new = self.replicas.iter().filter(|(_, group)| {
            !group.raft.is_voter()
                && !group.raft.is_damaged()
                && group.raft.has_leader_contact(now)
                && group.freshness().known().is_none()
        });
        let new: Vec<GroupId> = new.map(|(&id, _)| id).collect();
        new.iter().for_each(|&id| self.confirm(now, id));
        !new.is_empty()
    }
}
