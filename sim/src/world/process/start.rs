//! The start of a process: it reads the durable state, and builds its node as the plan requires.

use std::sync::Arc;
use std::time::Duration;

use madsim::net::Endpoint;
use ring_core::config::Timers;
use ring_core::event::Halt;
use ring_core::node::StartError;
use ring_core::rng::Rng;
use ring_core::shard::Worker;
use ring_core::wal::segment_name;
use ring_core::{Node, Outbox, Restored};

use super::{Process, Scratch, finalize, lifecycle, repair, stalls, tracks};
use crate::coverage::CoveragePoint;
use crate::jobs::CALENDARS;
use crate::lock;
use crate::rng::substream;
use crate::world::clock::Nanos;
use crate::world::due::Due;
use crate::world::host::SimWorld;
use crate::world::reads::StoreReads;
use crate::world::requests::Traffic;
use crate::world::store::SimStore;
use crate::world::wal::{check_unsure_end, judge_end, recover_disk, settle_disk};
use crate::world::{Sim, member_id, net};

/// Reads the durable state. Returns `None` if the data directory is unusable; the machine's state
/// has the reason.
pub(super) async fn boot(
    sim: &Arc<Sim>,
    me: usize,
    rng: &mut Rng,
) -> Option<(Restored, Option<Worker<SimStore>>)> {
    let machine = &sim.machines[me];
    let reading = rng.duration(Duration::from_millis(1), Duration::from_millis(40));
    sim.time.sleep(reading).await;
    if machine.config.client {
        return Some((Restored::default(), None));
    }
    let found = recover_disk(&lock(&machine.disk));
    let log = match found {
        Ok(log) => log,
        Err(error) => {
            let excused = machine.state().lost || lock(&machine.disk).faults().reads_fail;
            if !excused {
                let problem = format!("{}: {error}", member_id(me));
                sim.oracle(|oracle| oracle.fail("RECOVER", problem));
            }
            give_up(sim, me, error);
            return None;
        }
    };
    let checked = check_unsure_end(&lock(&machine.disk), &log);
    if let Err(problem) = checked {
        sim.oracle(|oracle| oracle.fail("RECOVER", format!("{}: {problem}", member_id(me))));
    }
    sim.time.sleep(reading).await;
    if let Err(error) = settle_disk(&mut lock(&machine.disk), rng) {
        give_up(sim, me, error.to_string());
        return None;
    }
    match Worker::new(machine.store.open(), &machine.config.limits) {
        Ok((mut worker, store)) => {
            worker.set_caps(&sim.caps());
            let judged = judge_end(sim, me, &log, &store);
            let is_in_doubt = judged.map_err(|lost| give_up(sim, me, lost)).ok()?;
            let torn = log.tail.last.is_some_and(|last| {
                let len = lock(&machine.disk).len(&segment_name(last));
                len.is_some_and(|len| len > log.tail.last_len)
            });
            sim.tracker(|tracker| tracker.on_boot(me, &log, &store, torn));
            if store.iter().any(|state| state.is_damaged) {
                sim.tracker(|tracker| tracker.reach(CoveragePoint::StartedDamaged));
            }
            sim.oracle(|oracle| oracle.on_boot(me, &log, &store));
            sim.note(me, format!("starts: boot {} seen, next {}", log.boot, log.tail.next_seq));
            let forgotten = machine.state().forgotten;
            let marker = lock(&machine.state).shutdown_marker.take();
            let closed = marker
                .is_some_and(|end| (end.last, end.last_len) == (log.tail.last, log.tail.last_len));
            if closed {
                sim.tracker(|tracker| tracker.reach(CoveragePoint::CleanStart));
            }
            Some((Restored { log, store, forgotten, closed, is_in_doubt }, Some(worker)))
        }
        Err(error) => {
            give_up(sim, me, error.to_string());
            None
        }
    }
}

fn give_up(sim: &Sim, me: usize, problem: String) {
    sim.note(me, format!("cannot start: {problem}"));
    sim.timeline(|timeline| timeline.on_down(me, &format!("cannot start: {problem}")));
    sim.tracker(|tracker| tracker.reach(CoveragePoint::Unrecoverable));
    lock(&sim.machines[me].state).unrecoverable = Some(problem);
}

impl Process {
    pub(super) fn new(
        sim: &Arc<Sim>,
        me: usize,
        endpoint: Endpoint,
        restored: Restored,
        worker: Option<Worker<SimStore>>,
        mut rng: Rng,
    ) -> Result<Self, Halt> {
        let machine = &sim.machines[me];
        let now = lock(&machine.clock).now(sim.now());
        let (reads, is_clean) = (StoreReads::of(&restored.store), restored.closed);
        let format = *lock(&machine.format);
        let config = machine.config(me);
        sim.oracle(|oracle| oracle.on_process(me, (&config, &restored), now.instant));
        let mut node = match Node::new(config, restored, rng.next(), now) {
            Ok(node) => node,
            Err(StartError::Config(error)) => panic!("the plan generates valid limits: {error}"),
            Err(StartError::Halt(halt)) => return Err(halt),
        };
        node.set_caps(&sim.caps());
        node.place_with(crate::oracle::model::ring::placement_of);
        node.limit_format(format);
        if sim.releases.bootstraps_at_floor() {
            node.bootstrap_with_previous_format();
        }
        if sim.pace.caches_reads {
            node.keep_program_order();
            machine.cache.on_process_started();
        }
        if sim.pace.spools {
            node.enable_spools();
        }
        // A plan with slow redials also does without overlapping dials.
        if machine.config.timers.redial_max > Timers::default().redial_max {
            node.dial_one_at_a_time();
        }
        // Several initial members wait only in a plan with quick redials. The wait would otherwise
        // absorb the early faults, which are meant for the bootstrap.
        if (machine.config.members.len() > 1 || machine.config.expect > Some(1))
            && machine.config.timers.redial_max >= Timers::default().redial_max
        {
            node.expect_former_peers(false);
        }
        node.set_calendar(CALENDARS[me % CALENDARS.len()]);
        let votes_from = now.instant + machine.config.timers.election_max;
        sim.oracle(|oracle| oracle.on_process_started(me, node.view(), is_clean, votes_from));
        if me < sim.members {
            let id = node.view().me();
            sim.oracle(|oracle| {
                oracle.on_started(me, id);
                oracle.on_release(id, format);
                oracle.on_view_begun(me);
            });
            sim.tracker(|tracker| tracker.on_started(me, id));
        }
        let mut traffic = Traffic::new(rng.fork(substream::TRAFFIC), sim.pace.is_wide());
        let mut world = SimWorld::new(Arc::clone(sim), me, endpoint, rng);
        if sim.pace.requests > 0 {
            node.serve_requests();
            traffic.begin(sim.pace.requests);
        }
        if sim.pace.compactions > 0 {
            world.at(sim.now() + sim.pace.compactions, Due::CompactWal);
        }
        for (wait, request_task) in traffic.request_tasks() {
            world.at(sim.now() + net::nanos(wait), Due::RequestTask(request_task));
        }
        Ok(Self {
            node,
            worker,
            reads,
            world,
            traffic,
            outbox: Outbox::new(),
            wake_at: Nanos::MAX,
            armed: Nanos::MAX,
            requests: 0,
            leads_since: None,
            viewed: None,
            ring_checked: None,
            next_measurement: 0,
            next_survey: 0,
            lifecycle: lifecycle::Lifecycle::default(),
            formats: finalize::FormatWatch::default(),
            frozen: repair::Frozen::new(),
            tracks: tracks::Tracks::default(),
            stalls: stalls::StallWatch::default(),
            scratch: Scratch::default(),
        })
    }
}
