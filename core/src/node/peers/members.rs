//! What the members report about their disks and their health, and the view that the policies have
//! of them.

use alloc::string::String;
use core::mem;

use super::Peers;
use crate::config::Timers;
use crate::disk::{DiskLevel, DiskSpace};
use crate::ids::{GroupId, MemberId};
use crate::ordered::OrdMap;
use crate::raft::message::{Membership, Replica};
use crate::time::Instant;
use crate::wire::health::{Defect, HealthReport, Sickness};

/// A read-only view of the members, this one included: whether each is connected, its disk, its
/// sickness and the defects of its replicas. A member that reports nothing counts as sound.
#[derive(Clone, Copy)]
pub(in crate::node) struct Members<'a> {
    peers: &'a Peers,
    own_disk: Option<(DiskSpace, DiskLevel)>,
}

impl<'a> Members<'a> {
    pub(in crate::node) fn new(peers: &'a Peers, own_disk: Option<(DiskSpace, DiskLevel)>) -> Self {
        Self { peers, own_disk }
    }

    pub(in crate::node) fn me(self) -> MemberId {
        self.peers.me
    }

    /// Whether this member knows no other.
    pub(in crate::node) fn is_alone(self) -> bool {
        self.peers.members.len() <= 1
    }

    pub(in crate::node) fn name_of(self, member: MemberId) -> Option<&'a String> {
        self.peers.name_of(member)
    }

    /// See [`Peers::is_linked`].
    pub(in crate::node) fn is_linked(self, peer: MemberId) -> bool {
        self.peers.is_linked(peer)
    }

    /// See [`Peers::is_reached`].
    pub(in crate::node) fn is_reached(self, member: MemberId) -> bool {
        self.peers.is_reached(member)
    }

    /// The disk of a member that has reported one and is connected.
    pub(in crate::node) fn disk_of(self, member: MemberId) -> Option<(DiskSpace, DiskLevel)> {
        if member == self.me() {
            return self.own_disk;
        }
        let report = self.peers.reports.disks.get(&member).filter(|_| self.is_linked(member))?;
        Some((report.disk, report.level))
    }

    /// The reported disks of all other members, whether or not they are still connected.
    pub(in crate::node) fn other_disks(self) -> impl Iterator<Item = (DiskSpace, DiskLevel)> {
        self.peers.reports.disks.values().map(|report| (report.disk, report.level))
    }

    pub(in crate::node) fn own_level(self) -> DiskLevel {
        self.own_disk.map_or(DiskLevel::Normal, |(_, level)| level)
    }

    /// The level of a member's disk, or `None` if the member is not connected.
    pub(in crate::node) fn level_of(self, member: MemberId) -> Option<DiskLevel> {
        let is_connected = self.is_reached(member);
        is_connected.then(|| self.disk_of(member).map_or(DiskLevel::Normal, |(_, level)| level))
    }

    pub(in crate::node) fn are_disks_normal(self) -> bool {
        self.own_level() == DiskLevel::Normal
            && self.other_disks().all(|(_, level)| level == DiskLevel::Normal)
    }

    /// Whether a majority of the voters is connected, and at a better level than `level`.
    pub(in crate::node) fn has_majority_below(self, voters: &Membership, level: DiskLevel) -> bool {
        has_majority(voters, |voter| self.level_of(voter.member).is_some_and(|its| its < level))
    }

    /// The voters that have a better level than this member, and would keep the leadership.
    pub(in crate::node) fn voters_with_room(
        self,
        id: GroupId,
        membership: &Membership,
    ) -> impl Iterator<Item = (DiskLevel, Replica)> {
        membership.voters.iter().filter_map(move |voter| {
            let level = self.level_of(voter.member).filter(|&level| level < self.own_level())?;
            (!self.is_damaged_on(voter.member, id)).then_some((level, *voter))
        })
    }

    /// A member's last report of its health.
    pub(in crate::node) fn health_of(self, member: MemberId) -> Option<&'a HealthReport> {
        let reports = &self.peers.reports;
        if member == self.me() {
            return Some(&reports.own_health);
        }
        reports.health.get(&member).map(|(report, _)| report)
    }

    pub(in crate::node) fn sickness_of(self, member: MemberId) -> Option<Sickness> {
        self.health_of(member)?.sickness
    }

    pub(in crate::node) fn defect_of(self, member: MemberId, id: GroupId) -> Option<Defect> {
        let defects = &self.health_of(member)?.defects;
        defects.iter().find(|(group, _)| *group == id).map(|&(_, defect)| defect)
    }

    /// Whether a member's replica has lost its state.
    pub(in crate::node) fn is_damaged_on(self, member: MemberId, id: GroupId) -> bool {
        self.defect_of(member, id) == Some(Defect::Damaged)
    }

    pub(in crate::node) fn is_readable_on(self, member: MemberId, id: GroupId) -> bool {
        self.defect_of(member, id).is_none_or(|defect| defect == Defect::Diverged)
    }

    /// The other voters that are connected, and whose replicas have no defect.
    pub(in crate::node) fn sound_voters(
        self,
        id: GroupId,
        membership: &Membership,
    ) -> impl Iterator<Item = MemberId> {
        let voters = membership.voters.iter().map(|voter| voter.member);
        voters.filter(move |&it| self.is_linked(it) && self.defect_of(it, id).is_none())
    }
}

/// Whether the voters that count form a majority, in both halves of a joint membership.
pub(in crate::node) fn has_majority(
    membership: &Membership,
    counts: impl Fn(&Replica) -> bool,
) -> bool {
    membership.has_quorum(|id| membership.all_voters().any(|it| it.id == id && counts(it)))
}

/// The reports that have not expired. A member repeats its report once in each election timeout,
/// for as long as it has something to report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Reports {
    /// A large disk is reported only while it is tight.
    disks: OrdMap<MemberId, DiskReport>,
    /// Each with the time at which it expires.
    health: OrdMap<MemberId, (HealthReport, Instant)>,
    own_health: HealthReport,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct DiskReport {
    disk: DiskSpace,
    level: DiskLevel,
    expires: Instant,
}

impl Peers {
    pub(in crate::node) fn on_disk_report(
        &mut self,
        now: Instant,
        from: MemberId,
        (disk, level): (DiskSpace, DiskLevel),
        timers: &Timers,
    ) {
        let expires = now + timers.election_max * REPORT_TIMEOUTS;
        self.reports.disks.insert(from, DiskReport { disk, level, expires });
    }

    pub(in crate::node) fn on_health_report(
        &mut self,
        now: Instant,
        from: MemberId,
        report: HealthReport,
        timers: &Timers,
    ) {
        self.reports.health.insert(from, (report, now + timers.election_max * REPORT_TIMEOUTS));
    }

    /// The health that this member has last reported.
    pub(in crate::node) fn own_health(&self) -> &HealthReport {
        &self.reports.own_health
    }

    pub(in crate::node) fn set_own_health(&mut self, report: HealthReport) {
        self.reports.own_health = report;
    }

    pub(in crate::node) fn expire_disk_reports(&mut self, now: Instant) {
        self.reports.disks.retain(|_, report| now < report.expires);
    }

    /// The defects of an absent member remain, because its data does not heal while it is away.
    pub(in crate::node) fn expire_health_reports(&mut self, now: Instant) {
        self.reports.health.retain(|&peer, (report, expires)| {
            if now < *expires {
                return true;
            }
            *report =
                HealthReport { defects: mem::take(&mut report.defects), ..Default::default() };
            let is_absent = self.members.contains_key(&peer) && self.links.conn_of(peer).is_none();
            is_absent && !report.defects.is_empty()
        });
    }
}

/// The lifetime of a report, in election timeouts. It outlasts a few lost repetitions.
const REPORT_TIMEOUTS: u32 = 4;
