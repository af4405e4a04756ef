//! Checks that one wrong wall clock decides nothing (check CLOCK). The reference model ends and
//! releases everything by the times in entries, and `ttl.rs` bounds real time by them. This check
//! compares those times with true time, in the plans in which all clocks but one are exact.
//!
//! A process is *informed* once two other members that store data have promptly responded to its
//! requests for their clocks.
//!
//! 1. The time in an entry of an informed leader is within a second of true time.
//! 2. No leader with other voters writes an entry that is far ahead, even before it is informed.
//! 3. An informed member reports the error of its clock within a second, and none if it is exact.

use std::time::Duration;

use ring_core::ids::{GroupId, LogIndex, MemberId, Term};
use ring_core::node::View;
use ring_core::ordered::{OrdMap, OrdSet};
use ring_core::raft::Raft;
use ring_core::raft::message::{EntryBody, Membership};
use ring_core::registry::Standing;
use ring_core::shard::command::Payload;
use ring_core::time::{Instant, Now};
use ring_core::wire::clock::ClockResponse;

use super::{Checked, violated};
use crate::coverage::{CoveragePoint, Reached};
use crate::world::clock::{Nanos, WALL_START_MS};

/// What each member knows of the others' clocks, and the entries that were checked.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    /// Whether all clocks but one are exact. Otherwise nothing is checked.
    applies: bool,
    processes: OrdMap<usize, Process>,
    checked: OrdMap<(GroupId, Term), LogIndex>,
    pub(super) reached: Reached,
}

#[derive(Debug, Default)]
struct Process {
    responders: OrdSet<MemberId>,
    /// Whether it was informed after its last turn.
    is_informed: bool,
}

impl Clocks {
    pub(crate) fn expect_one_wrong(&mut self, applies: bool) {
        self.applies = applies;
    }

    pub(crate) fn on_started(&mut self, machine: usize) {
        self.processes.remove(&machine);
    }

    pub(crate) fn on_response(
        &mut self,
        (machine, now): (usize, Instant),
        from: MemberId,
        response: ClockResponse,
    ) {
        if now.since(response.requested_at) < PROMPT {
            self.processes.entry(machine).or_default().responders.insert(from);
        }
    }

    /// Checks a member after a turn, in which its clocks showed `now` at the true time `at`.
    pub(crate) fn on_turn(
        &mut self,
        machine: usize,
        view: View<'_>,
        now: Now,
        at: Nanos,
    ) -> Checked {
        if !self.applies {
            return Ok(());
        }
        let process = self.processes.entry(machine).or_default();
        process.responders.retain(|&member| stores_data(view, member));
        let is_informed = process.responders.len() >= 2 && stores_data(view, view.me());
        let is_informed = std::mem::replace(&mut process.is_informed, is_informed) && is_informed;

        let error_of = |wall_ms: u64| i128::from(wall_ms) - i128::from(WALL_START_MS + at / MS);
        let (error, reported) = (error_of(now.wall_ms), view.clock_error_ms());
        let is_reported = match reported {
            None => error.abs() <= SECOND_MS,
            Some(reported) => error != 0 && (error - i128::from(reported)).abs() <= SECOND_MS,
        };
        for (id, group) in view.touched().filter(|(_, group)| group.raft().is_leader()) {
            let Membership { voters, outgoing, .. } = group.raft().membership();
            let has_others = voters.iter().chain(outgoing).any(|it| it.member != view.me());
            for (index, wall_ms) in self.new_entries(id, group.raft()) {
                let off = error_of(wall_ms);
                if (is_informed && off.abs() > SECOND_MS) || (has_others && off > FAR_MS) {
                    return violated("CLOCK", format!("{id} {index} is {off} ms off true time"));
                }
                let reached = &mut self.reached;
                reached.add_if(CoveragePoint::ClockAheadCorrected, is_informed && error > FAR_MS);
                reached.add_if(CoveragePoint::ClockBehindCorrected, is_informed && error < -FAR_MS);
            }
        }
        if is_informed && !is_reported {
            let member = view.me();
            return violated("CLOCK", format!("{member} is {error} ms off, but says {reported:?}"));
        }
        Ok(())
    }

    /// The wall times in the data entries that a leader has written since the last call.
    fn new_entries(&mut self, id: GroupId, raft: &Raft) -> Vec<(LogIndex, u64)> {
        let (log, term) = (raft.log(), raft.term());
        let checked = self.checked.insert((id, term), log.last_index()).unwrap_or_default();
        let indexes = (checked.0 + 1..=log.last_index().0).rev().map(LogIndex);
        let own = indexes.map_while(|index| log.entry(index).filter(|entry| entry.term == term));
        own.filter_map(|entry| {
            let EntryBody::Data(data) = &entry.body else { return None };
            Some((entry.index, Payload::decode(data)?.1))
        })
        .collect()
    }
}

fn stores_data(view: View<'_>, member: MemberId) -> bool {
    let registered = view.directory().and_then(|table| table.member(member));
    registered.is_some_and(|it| it.weight > 0 && it.standing != Standing::Lost)
}

const MS: Nanos = 1_000_000;
const SECOND_MS: i128 = 1000;
/// The round trip below which a response is prompt, less the rounding to milliseconds.
const PROMPT: Duration = Duration::from_millis(499);
/// No link survives a delay of this length, so even a slow response reveals such an error.
const FAR_MS: i128 = 30_000;
