//! Keeps a member whose WAL [may have lost its end](crate::wal::check_end) from outvoting the
//! replicas that have the lost writes.
//!
//! 1. While the member is in *doubt*, so is each replica from its start or creation.
//!    `raft/doubt.rs` has the rules for such a replica.
//! 2. On each tick the member sends a *roll call* to all members, which report their replicas. Once
//!    enough of a group's voters have, the replica gets its floor.
//! 3. The lost end may also have held a table, and the creation of a replica. The member therefore
//!    reads the registry, and creates its replicas before its doubt ends.
//! 4. The doubt ends when all replicas have reached their floors, durably.
//! 5. An operator can *accept the loss*: the floor then comes from the connected voters alone.
//!
//! | file | what it does |
//! |---|---|
//! | `roll.rs` | decides which reports suffice for one group |

mod roll;

use alloc::boxed::Box;
use alloc::vec::Vec;

use self::roll::Roll;
pub(super) use self::roll::Verdict;
use super::peers::Peers;
use super::replicas::Replicas;
use super::wal::Wal;
use crate::config::Timers;
use crate::extensions::Extensions;
use crate::format;
use crate::ids::{Boot, GroupId, LogSeq, MemberId};
use crate::io::Output;
use crate::ordered::OrdMap;
use crate::raft::Raft;
use crate::time::Instant;
use crate::wire::message::Message;
use crate::wire::roll_call::{ReplicaReport, RollCall, RollCallResponse};

/// A member's doubt about its WAL.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Doubt {
    boot: Boot,
    /// The number of the last roll call.
    number: u64,
    /// From this time on, roll calls are *late*: see `roll.rs`.
    late_at: Instant,
    first_late: Option<u64>,
    rolls: OrdMap<GroupId, Roll>,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// The table may be older than one that the WAL has lost.
    TableUnknown,
    ReadingTable,
    TableCurrent,
    /// The doubt ends once this batch is durable.
    Ending(LogSeq),
}

impl Doubt {
    pub(super) fn new(now: Instant, boot: Boot, timers: &Timers) -> Self {
        Self {
            boot,
            number: 0,
            late_at: now + timers.election_max * LATE_TIMEOUTS,
            first_late: None,
            rolls: OrdMap::new(),
            stage: Stage::TableUnknown,
        }
    }

    /// Rule 1: whether a new replica is in doubt.
    pub(super) fn covers_new_replicas(&self) -> bool {
        !matches!(self.stage, Stage::Ending(_))
    }

    /// Rule 2.
    pub(super) fn send_roll_call(
        &mut self,
        now: Instant,
        replicas: &Replicas,
        peers: &mut Peers,
        out: &mut Vec<Output>,
    ) {
        self.number += 1;
        if now >= self.late_at {
            self.first_late.get_or_insert(self.number);
        }
        let groups: Vec<GroupId> = in_doubt(replicas).map(|(id, _)| id).collect();
        if groups.is_empty() {
            return;
        }
        let extensions = Extensions::default();
        let call = RollCall { boot: self.boot, number: self.number, groups, extensions };
        for member in peers.connected_members() {
            if peers.decodes(member, format::ROLL_CALLS) {
                peers.send(member, Message::RollCall(Box::new(call.clone())), out);
            }
        }
    }

    /// Takes a member's reports, unless they answer a call of another start.
    ///
    /// # Errors
    /// The peer's violation of the protocol.
    pub(super) fn on_response(
        &mut self,
        from: MemberId,
        response: RollCallResponse,
        replicas: &Replicas,
    ) -> Result<(), &'static str> {
        if response.boot != self.boot {
            return Ok(());
        }
        let is_valid = |report: &ReplicaReport| {
            Raft::is_in_range(report.term, report.last.1)
                && report.last.0 <= report.term
                && report.membership.is_sound()
        };
        if response.number > self.number || !response.replicas.iter().all(is_valid) {
            return Err("an invalid response to a roll call");
        }
        for report in response.replicas {
            if replicas.contains_key(&report.group) {
                let roll = self.rolls.entry(report.group).or_default();
                roll.note(from, report, response.number, self.number);
            }
        }
        Ok(())
    }

    /// The replicas in doubt for which the reports suffice.
    pub(super) fn verdicts(&self, replicas: &Replicas, peers: &Peers) -> Vec<(GroupId, Verdict)> {
        // A member of 0.8.0 cannot respond.
        let is_exempt =
            |member| peers.is_linked(member) && !peers.decodes(member, format::ROLL_CALLS);
        let verdict =
            |(id, raft)| Some((id, self.roll(id).judge(raft, self.first_late, is_exempt)?));
        in_doubt(replicas).filter_map(verdict).collect()
    }

    /// Rule 5: the verdicts for the replicas that would otherwise keep waiting.
    pub(super) fn accept_loss(
        &self,
        replicas: &Replicas,
        peers: &Peers,
    ) -> Vec<(GroupId, Verdict)> {
        let is_stuck = |&(id, raft): &(GroupId, &Raft)| {
            let is_late = self.first_late.is_some() && raft.leader().is_none();
            is_late || !self.awaited(id, raft, peers).is_empty()
        };
        let verdict = |(id, raft)| (id, self.roll(id).among(raft, |it| peers.is_linked(it)));
        in_doubt(replicas).filter(is_stuck).map(verdict).collect()
    }

    /// Each replica in doubt, with the absent members that it waits for.
    pub(super) fn waits(
        &self,
        replicas: &Replicas,
        peers: &Peers,
    ) -> Vec<(GroupId, Vec<MemberId>)> {
        in_doubt(replicas).map(|(id, raft)| (id, self.awaited(id, raft, peers))).collect()
    }

    /// Rule 3: whether to read the registry now.
    pub(super) fn begin_table_read(&mut self) -> bool {
        let is_due = self.stage == Stage::TableUnknown;
        if is_due {
            self.stage = Stage::ReadingTable;
        }
        is_due
    }

    pub(super) fn on_table_read(&mut self, has_succeeded: bool) {
        self.stage = if has_succeeded { Stage::TableCurrent } else { Stage::TableUnknown };
    }

    /// Rule 4. Returns true once the doubt has ended.
    pub(super) fn review(&mut self, replicas: &mut Replicas, wal: &Wal) -> bool {
        // A replica is created only after its predecessor's state is deleted.
        if self.stage == Stage::TableCurrent
            && !replicas.is_dropping_any()
            && in_doubt(replicas).next().is_none()
        {
            replicas.values_mut().for_each(|group| group.raft.end_doubt());
            self.stage = Stage::Ending(wal.last_seq());
        }
        matches!(self.stage, Stage::Ending(seq) if wal.stored() >= seq)
    }

    fn awaited(&self, id: GroupId, raft: &Raft, peers: &Peers) -> Vec<MemberId> {
        if raft.leader().is_some() {
            return Vec::new();
        }
        let asked = self.roll(id).asked(raft).into_iter().map(|replica| replica.member);
        asked.filter(|&member| !peers.is_reached(member)).collect()
    }

    fn roll(&self, id: GroupId) -> &Roll {
        static EMPTY: Roll = Roll::new();
        self.rolls.get(&id).unwrap_or(&EMPTY)
    }
}

/// The response to another member's roll call.
pub(super) fn respond(call: &RollCall, replicas: &Replicas) -> Message {
    let report = |&group: &GroupId| {
        let raft = &replicas.get(&group)?.raft;
        Some(ReplicaReport {
            group,
            replica: raft.id(),
            term: raft.term(),
            last: raft.last_entry(),
            membership: raft.membership().clone(),
            is_in_doubt: raft.is_in_doubt(),
        })
    };
    Message::RollCallResponse(Box::new(RollCallResponse {
        boot: call.boot,
        number: call.number,
        replicas: call.groups.iter().filter_map(report).collect(),
        extensions: Extensions::default(),
    }))
}

/// A quarantined replica takes no part in its group, so it would stay in doubt for ever.
fn in_doubt(replicas: &Replicas) -> impl Iterator<Item = (GroupId, &Raft)> {
    let all = replicas.iter().map(|(&id, group)| (id, &group.raft));
    all.filter(|(_, raft)| raft.is_in_doubt() && !raft.is_quarantined())
}

/// After this number of election timeouts, no candidacy and no connection of an earlier start is
/// left, so no peer still counts a vote or an acknowledgement that the WAL has lost.
const LATE_TIMEOUTS: u32 = 10;
