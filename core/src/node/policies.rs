//! Runs the policies `space`, `health`, `repair` and `catch_up`, and carries out their decisions.

use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::catch_up::{SpoolRoom, Window};
use super::health::LIVE_TIME;
use super::peers::Members;
use super::reads::Reads;
use super::repair::{self, Sources};
use super::{Node, RepairObstacle, Unready, space};
use crate::disk::{DiskLevel, DiskSpace};
use crate::event::Halt;
use crate::format;
use crate::ids::{GroupId, LogIndex, MemberId, ReadId, SessionId, len_u64};
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::raft::{Raft, Soundness, SpoolTask};
use crate::shard::task::StoreTask;
use crate::time::{Instant, Now};
use crate::wire::message::Message;

/// Space.
impl Node {
    /// Reports the size of this member's disk. Measure it after the WAL batches of the last
    /// [`Input::Stored`](crate::io::Input::Stored) were written: whenever the WAL is synced, and
    /// about once a second otherwise. A member without a report assumes that it has room.
    pub fn set_disk_space(&mut self, disk: DiskSpace) {
        self.space.on_measured(disk, &self.wal);
    }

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
        let clocks = Now { instant: now, wall_ms: self.wall_ms };
        let version = self.cluster.version_for(id);
        let mut index = LogIndex(0);
        self.with_group(now, id, |group, fx| {
            let ordinary = group.allowance.replace(allowance);
            group.tick(clocks, version, fx);
            group.allowance = ordinary;
            index = group.raft.log().last_index();
        });
        self.space.on_granted(now, (id, index), &self.config.timers);
    }

    pub(super) fn disk_tick(&mut self, now: Instant) {
        self.wal.repeat_partial_compaction(|| self.space.has_room_for_copies(&self.replicas));
        self.peers.expire_disk_reports(now);
        self.space.forget_dropped(&self.replicas);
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

    /// Names the disk that will make a caller's write to a led group time out, if there is one.
    pub(super) fn send_disk_notice(&mut self, caller: MemberId, id: GroupId) {
        let members = self.members();
        if !members.are_disks_normal()
            && members.decodes(caller, format::HEALTH_REPORTS)
            && let Some(full) = space::exhausted_disk(members, &self.replicas[&id])
        {
            let session = SessionId(0);
            self.send(caller, Message::DiskFull { group: id, session, seqs: Vec::new(), full });
        }
    }

    fn report_disk(&mut self, now: Instant) {
        self.space.on_reported(now, &self.config.timers);
        self.peers.connected_members().into_iter().for_each(|member| self.send_disk(member));
    }

    fn send_disk(&mut self, to: MemberId) {
        if let Some((disk, level)) =
            self.space.own().filter(|_| self.peers.decodes(to, format::DISK_MESSAGES))
        {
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
    /// Reports that files of the data directory were removed or replaced. Until it stops, the
    /// member then counts as full, and compacts nothing.
    pub fn note_lost_directory(&mut self, now: Instant) {
        self.health.on_directory_lost(now);
        self.space.refuse_data();
    }

    /// Checks whether this member should keep running.
    ///
    /// # Errors
    /// [`Unready::Stalled`] if its disk has stalled for a minute, and no shard needs it.
    pub fn check_liveness(&self, now: Instant) -> Result<(), Unready> {
        self.check_stall(now, LIVE_TIME)
    }

    pub(super) fn check_stall(&self, now: Instant, limit: Duration) -> Result<(), Unready> {
        match self.health.fails_check(now, limit, &self.config.timers) {
            true => Err(Unready::Stalled),
            false => Ok(()),
        }
    }

    /// Reports this member's defects to a peer that has just connected.
    pub(super) fn introduce_defects(&mut self, to: MemberId) {
        let own = self.peers.own_health();
        if !own.defects.is_empty() && self.peers.decodes(to, format::HEALTH_REPORTS) {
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
                if self.peers.decodes(member, format::HEALTH_REPORTS) {
                    self.peers.send(member, Message::Health(report.clone()), &mut self.outputs.0);
                }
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
    /// Gives up this member's replica of a group, so that it is refilled from another. The store
    /// must implement [`Store::set_holes`](crate::store::Store::set_holes).
    ///
    /// # Errors
    /// No other replica could refill it now. Nothing changed.
    pub fn refill_replica(&mut self, now: Instant, group: GroupId) -> Result<(), RepairObstacle> {
        self.sources(now).check(group, false)?;
        if self.repairs.note_damaged(group) {
            self.outputs.0.push(Output::Store(StoreTask::MarkDamaged { group }));
        }
        Ok(())
    }

    /// The groups whose replicas were refilled since the last call.
    pub fn take_refills(&mut self) -> Vec<GroupId> {
        self.repairs.take_refills()
    }

    /// Restores an item of [`View::diverged`](super::View::diverged) after a restart.
    pub fn note_diverged(&mut self, group: GroupId) {
        self.repairs.set_diverged(group, self.replicas.contains_key(&group));
    }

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

    /// The caller of a sole voter could only time out, whereas a halt names the cause.
    pub(super) fn on_read_failed(&mut self, now: Instant, read: ReadId, problem: String) {
        let group = self.reads.group_of(read).and_then(|id| self.replicas.get(&id));
        match group.is_some_and(|group| group.raft.is_sole_voter()) {
            true => self.halt(Halt::Store { problem }),
            false => self.with_reads(now, |reads, cx| reads.on_unreadable(cx, read)),
        }
    }

    pub(super) fn repair_tick(&mut self, now: Instant) {
        let delayed = now + self.config.timers.election_max * repair::CAMPAIGN_DELAY;
        for id in self.repairs.damaged().collect::<Vec<GroupId>>() {
            self.with_group(now, id, |group, fx| {
                if group.raft.leader().is_some() && !group.raft.is_leader() {
                    group.raft.delay_campaigns(delayed);
                    group.raft.on_beat_due(now, fx);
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
    /// Lets this member keep entries in its store for replicas that are behind, so that they catch
    /// up whatever the size of their shard. Call it only if the store is on disk, and implements
    /// [`Store::approximate_bytes`](crate::store::Store::approximate_bytes).
    pub fn enable_spools(&mut self) {
        self.has_spools = true;
    }

    pub(super) fn spool_room(&self) -> SpoolRoom {
        SpoolRoom {
            is_enabled: self.has_spools && !self.health.has_lost_directory(),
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
            has_backpressure: self.peers.is_linked(peer)
                && self.peers.decodes(peer, format::SNAPSHOT_PROBES),
            flight_bytes: spooled.map(|(id, _)| self.replicas[id].raft.flight_bytes(peer)).sum(),
            bytes_max: space::proposal_bytes_max(self.members()),
        };
        for (id, pace) in window.share(now, catch_ups, &self.config) {
            self.with_group(now, id, |group, fx| group.raft.set_pace(peer, pace, fx));
        }
    }
}
