//! Compares the stalls that a member reports with the faults of its disk (check STALL). T is the
//! longest election timeout, and the two *parts* of a disk are the WAL and the store.
//!
//! 1. If a part hangs with work to do, the member reports a stall of that part soon after 2 T. A
//!    stall of the WAL takes precedence. This holds once the first WAL batch of the process is
//!    durable: until then it sends nothing, and counts as down.
//! 2. A member reports a stall of a part only if that part has had work and completed none for 2 T,
//!    until at most three heartbeats ago. So the report also ends.
//!
//! A pause of the process does not count against its disk. The two rules measure time differently,
//! each in favour of the member: a pause counts as no time for the first, and as one heartbeat for
//! the second.

use std::cmp::Reverse;
use std::time::Duration;

use ring_core::Input;
use ring_core::config::Timers;
use ring_core::node::Sickness;
use ring_core::time::Instant;

use super::Process;
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::world::due::Due;
use crate::world::machine::Hang;
use crate::world::member_id;

/// The waits of one process for its disk.
#[derive(Default)]
pub(super) struct StallWatch {
    last_turn: Option<Instant>,
    has_started: bool,
    wal: Part,
    store: Part,
    /// The sickness at the end of the last turn.
    reported: Option<Sickness>,
}

#[derive(Default)]
struct Part {
    /// For how long an injected hang has blocked work (rule 1).
    hung: Option<Duration>,
    /// For how long it has had work and completed none, for whatever reason (rule 2).
    silent: Option<Duration>,
    /// The time since its silence was last long enough for a stall.
    since_cause: Option<Duration>,
}

impl Process {
    /// Runs at the end of each turn, once the disk has received the turn's work.
    pub(super) fn check_stalls(&mut self) {
        let world = &self.world;
        let machine = &world.sim.machines[world.me];
        let hang = lock(&machine.state).hang.filter(|_| self.stalls.has_started);
        // A run without tasks only polls a sync, for which the node does not wait.
        let has_tasks = || {
            let mut dues = world.due.iter().map(|Reverse(timed)| &timed.due);
            !world.tasks.is_empty()
                || dues.any(|due| matches!(due, Due::StoreRun(tasks) if !tasks.is_empty()))
        };
        let is_wal_hung = matches!(hang, Some(Hang::Wal | Hang::Both)) && world.log.is_busy();
        let is_store_hung = matches!(hang, Some(Hang::Store | Hang::Both)) && has_tasks();
        self.stalls.wal.end_turn(world.log.is_busy(), is_wal_hung);
        self.stalls.store.end_turn(world.store_busy, is_store_hung);

        let sickness = self.node.view().sickness();
        let before = std::mem::replace(&mut self.stalls.reported, sickness);
        if before.is_some_and(Sickness::is_slowness) && is_stall(sickness) {
            world.sim.tracker(|tracker| tracker.reach(CoveragePoint::SlowDiskStalled));
        }
        if let Some(problem) = self.stalls.problem(&machine.config.timers) {
            let problem = format!("{} reports {sickness:?}, but {problem}", member_id(world.me));
            world.sim.oracle(|oracle| oracle.fail("STALL", problem));
        }
    }
}

impl StallWatch {
    pub(super) fn begin_turn(&mut self, now: Instant, timers: &Timers, inputs: &[Input]) {
        let gap = self.last_turn.replace(now).map_or(Duration::ZERO, |last| now.since(last));
        let has_stored = inputs.iter().any(|input| matches!(input, Input::Stored { .. }));
        self.has_started |= has_stored;
        self.wal.begin_turn(gap, timers, has_stored);
        self.store.begin_turn(gap, timers, inputs.iter().any(|it| matches!(it, Input::Store(_))));
    }

    fn problem(&self, timers: &Timers) -> Option<String> {
        // The member notices work, progress and the stall itself only at its ticks.
        let deadline = timers.election_max * 9 / 4 + timers.heartbeat * 4;
        let is_wal_stalled = self.reported == Some(Sickness::WalStalled);
        let parts = [
            ("WAL", &self.wal, is_wal_stalled),
            ("store", &self.store, self.reported == Some(Sickness::StoreStalled)),
        ];
        parts.into_iter().find_map(|(name, part, is_reported)| {
            if is_reported && part.since_cause.is_none_or(|age| age > timers.heartbeat * 3) {
                return Some(format!("its {name} has been silent only for {:?}", part.silent));
            }
            let hung = part.hung.filter(|hung| *hung > deadline)?;
            (!is_reported && !is_wal_stalled).then(|| format!("its {name} has hung for {hung:?}"))
        })
    }
}

impl Part {
    fn begin_turn(&mut self, gap: Duration, timers: &Timers, has_completed: bool) {
        let time = gap.min(timers.heartbeat);
        // A running member has a turn for each tick, so a much longer gap is a pause.
        if gap <= timers.heartbeat * 9 / 8 {
            self.hung = self.hung.map(|hung| hung + time);
        }
        self.silent = self.silent.map(|silent| silent + time);
        self.since_cause = match self.silent >= Some(timers.election_max * 2) {
            true => Some(Duration::ZERO),
            false => self.since_cause.map(|age| age + time),
        };
        if has_completed {
            (self.hung, self.silent) = (None, None);
        }
    }

    fn end_turn(&mut self, has_work: bool, is_hung: bool) {
        self.silent = has_work.then(|| self.silent.unwrap_or_default());
        self.hung = is_hung.then(|| self.hung.unwrap_or_default());
    }
}

fn is_stall(sickness: Option<Sickness>) -> bool {
    matches!(sickness, Some(Sickness::WalStalled | Sickness::StoreStalled))
}
