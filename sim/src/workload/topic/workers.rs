//! The workers of shared procs.
//!
//! | topic | work |
//! |---|---|
//! | `jobs` | many workers process each record, and commit its output to `done.v1` |
//! | `held` | one node claims records and releases them; the claims never time out |
//! | `idle` | in the healthy cluster, one worker checks that a blocked call wakes when it should |

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{
    Action, ClaimRequest, Claimed, GivenOptions, Reply, Source, TopicAction as Call,
};
use ring_core::shard::semaphore::command::countable;
use ring_core::shard::topic::command::{
    Due, OnMaxReclaims, ProcOp, ProcRules, Publish, TopicCommand, TopicOutcome,
};
use ring_core::shard::topic::id::{ClaimToken, Offset};
use ring_core::shard::topic::options::Backoff;

use super::procs::claim_in;
use super::{Scene, TopicUser};
use crate::lock;
use crate::workload::pick;
use crate::world::Sim;
use crate::world::call::Ended;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

impl TopicUser {
    /// Processes jobs until `until`, several at a time through one node.
    pub(crate) async fn run_jobs(mut self, until: Nanos) {
        while self.sim.now() < until {
            self.roam();
            let (count, ahead) =
                (pick(&mut self.rng, &[1, 1, 1, 3]), pick(&mut self.rng, &[0, 0, 2]));
            let runs = (0..=self.rng.below(3)).map(|_| self.fork().run_job(count, ahead));
            for run in runs.map(madsim::task::spawn).collect::<Vec<_>>() {
                run.await.expect("a client that panics ends the run");
            }
            let rest = self.rng.below(self.scene.burst_every.min(1_000_000_000));
            self.sim.time.sleep(Duration::from_nanos(rest)).await;
        }
    }

    /// Claims and releases records through the last machine until `until`. The claims never time
    /// out, so the node must release any claim that it fails to deliver to a caller. Each process
    /// uses a separate proc, because the claims of a dead process stay open.
    pub(crate) async fn hold_and_return(mut self, until: Nanos) {
        self.home = self.sim.machines.len() - 1;
        while self.sim.now() < until {
            let lacks_records =
                self.sim.oracle(|oracle| oracle.log_at(&self.scene.held, HELD_RECORDS).is_none());
            // The last machine may be a spare that never joins.
            if lacks_records && self.sim.machines[self.home].inbox.is_up() {
                let bodies = (0..=HELD_RECORDS).map(|_| self.number().to_string().into()).collect();
                self.call(&self.scene.held, Call::Write(TopicCommand::Commit { bodies })).await;
            }
            if let Some(source) = self.scene.held_source(&self.sim) {
                let given = patient(OnMaxReclaims::Continue);
                let ahead = pick(&mut self.rng, &[0, 0, 0, 1]);
                let request = claim_request(vec![source], 1, Duration::from_millis(300));
                if let Some(claimed) = self.try_claim(with(request, vec![given], ahead)).await {
                    let op = ProcOp::Return { id: claimed.token.id, holder: None };
                    self.end_claim(&claimed.token, op).await;
                }
            }
            let rest = self.rng.duration(Duration::ZERO, Duration::from_millis(900));
            self.sim.time.sleep(rest).await;
        }
    }

    /// Requests claims in an otherwise idle cluster, so that each call has to wait. The oracle's
    /// WAKE check requires that each of these events wakes the waiting call: a scheduled record
    /// becomes due, a retry becomes due, and an ack brings the proc below `max_pending`.
    pub(crate) async fn await_events(mut self) -> Option<()> {
        self.roam_members();
        let source = source(&self.scene.idle, format!("idle{}", self.scene.first_value));
        let given = GivenOptions { max_pending: Some(1), ..patient(OnMaxReclaims::Continue) };
        let claim = with(claim_request(vec![source], 1, Duration::from_secs(3)), vec![given], 0);
        let (topic, delay) = (self.scene.idle.clone(), Duration::from_millis(300));

        self.publish_plainly(&topic, Some(Due::After(300))).await;
        let ClaimToken { name, id, .. } = claim_in(self.call(&topic, claim.clone()).await)?.token;

        self.call(&topic, Call::Fail { name, id, delay: Some(delay), error: None }).await;
        let first = claim_in(self.call(&topic, claim.clone()).await)?;

        self.publish_plainly(&topic, None).await;
        let second = self.begin(&topic, Action::Topic(claim));
        self.sim.time.sleep(delay).await;
        self.ack(&first).await;
        let second = claim_in(self.end(second).await)?;
        self.ack(&second).await;
        Some(())
    }

    /// Creates the proc on `jobs` if it does not exist, and cancels all scheduled jobs.
    pub(super) async fn close_schedule(&mut self) {
        self.roam_members();
        let (Source { topic, name, .. }, options) = self.scene.jobs.clone();
        let op = ProcOp::Configure { options: Box::new(options), creates: true };
        self.call(&topic, Call::Proc { name, op }).await;
        for id in self.sim.oracle(|oracle| oracle.schedule_of(&topic)) {
            self.call(&topic, Call::Write(TopicCommand::Cancel(id))).await;
        }
    }

    /// Sometimes extends a claim. Then either fails the claim or passes it to `handle`.
    pub(super) async fn run(&mut self, mut claimed: Claimed) {
        if self.rng.chance(1, 4) {
            self.extend(&mut claimed).await;
        }
        match self.rng.chance(1, 6) {
            true => self.fail_claim(&claimed.token).await,
            false => self.handle(&claimed).await,
        }
    }

    /// Claims and runs one job. Some jobs always fail.
    async fn run_job(mut self, count: u32, ahead: u32) {
        let (mut source, given) = self.scene.jobs.clone();
        let wait = Duration::from_millis(2_500);
        let action = if self.rng.chance(1, 6) {
            // Do not create the proc, because without options it would be serial.
            source.create = None;
            without_options(claim_request(vec![source], count, wait))
        } else {
            with(claim_request(vec![source], count, wait), vec![given], ahead)
        };
        let Some(claimed) = self.try_claim(action).await else { return };
        match claimed.logs.iter().any(|log| log.id.seq % 8 == 3) {
            // Let the claim time out. After the last attempt, a later request for a claim must move
            // the record to the dead-letter topic.
            true if self.rng.chance(1, 3) => {}
            true => self.fail_claim(&claimed.token).await,
            false => self.run(*claimed).await,
        }
    }

    /// Extends a claim. On success, sleeps for a random part of the extension.
    pub(super) async fn extend(&mut self, claimed: &mut Claimed) {
        let ClaimToken { topic, name, id } = claimed.token.clone();
        let time = Duration::from_millis(pick(&mut self.rng, &[100, 700, 1_500]));
        let clock = lock(&self.sim.machines[self.home].clock).clone();
        let until = clock.now(self.sim.now()).instant + countable(nanos(time));
        let ended = self.call(&topic, Call::Extend { name, id, time }).await;
        if ended != Ended::Answered(Ok(Reply::Topic(TopicOutcome::Done))) {
            return;
        }
        self.sim.oracle(|oracle| oracle.on_extended(&claimed.token, clock.true_time(until)));
        claimed.until = claimed.until.map(|before| before.max(until));
        self.sim.time.sleep(self.rng.duration(Duration::ZERO, time)).await;
    }

    pub(super) async fn fail_claim(&mut self, token: &ClaimToken) {
        let ClaimToken { topic, name, id } = token.clone();
        let delay = pick(&mut self.rng, &[None, None, None, Some(0), Some(200), Some(900)]);
        let error = self.rng.chance(1, 2).then(|| format!("claim {} failed", id.number));
        let delay = delay.map(Duration::from_millis);
        self.call(&topic, Call::Fail { name, id, delay, error }).await;
    }

    pub(super) async fn publish_plainly(&self, topic: &Bytes, due: Option<Due>) {
        let records =
            Publish { bodies: vec![self.number().to_string().into()], headers: Vec::new(), due };
        self.call(topic, Call::Write(TopicCommand::Publish { records, dedupe: None })).await;
    }
}

impl Scene {
    /// The proc on `held` for the last machine's current process. `None` if no process runs there.
    pub(crate) fn held_source(&self, sim: &Sim) -> Option<Source> {
        let inbox = &sim.machines.last()?.inbox;
        let name = format!("held{}.{}", self.first_value, inbox.starts());
        inbox.is_up().then(|| source(&self.held, name))
    }
}

/// The options of the shared proc on `jobs`.
pub(super) fn job_options(
    timeout: Duration,
    max_pending: u32,
    dead_letters: Bytes,
) -> GivenOptions {
    GivenOptions {
        max_reclaims: Some(2),
        reclaim_timeout: Some(Some(nanos(timeout))),
        max_pending: Some(max_pending),
        backoff: Some(Backoff { min: 150_000_000, max: 250_000_000 }),
        ..patient(OnMaxReclaims::DeadLetter(dead_letters))
    }
}

/// A proc that is created by the first request for a claim. It starts at the topic's first record.
pub(super) fn source(topic: &Bytes, name: String) -> Source {
    let create = Some((Offset::All, ProcRules::default()));
    Source { topic: topic.clone(), name: name.into(), create }
}

pub(super) fn claim_request(procs: Vec<Source>, count: u32, wait: Duration) -> ClaimRequest {
    ClaimRequest { procs, count, wait, skips_disabled: false }
}

pub(super) fn without_options(request: ClaimRequest) -> Call {
    let given = vec![GivenOptions::default(); request.procs.len()];
    with(request, given, 0)
}

pub(super) fn with(request: ClaimRequest, given: Vec<GivenOptions>, ahead: u32) -> Call {
    Call::ClaimWith { wish: request, given, ahead }
}

/// The options of a shared proc whose claims outlast the run.
fn patient(on_max_reclaims: OnMaxReclaims<Bytes>) -> GivenOptions {
    GivenOptions {
        shared: Some(true),
        reclaim_timeout: Some(Some(nanos(Duration::from_secs(3_600)))),
        on_max_reclaims: Some(on_max_reclaims),
        ..GivenOptions::default()
    }
}

/// The topic `held` is filled up to this `seq`, so that its procs always have records to claim.
const HELD_RECORDS: u64 = 4;
