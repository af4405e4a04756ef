//! Clients that take jobs from several queues through core's taker. Each *episode* has new queues,
//! so that `oracle/takes.rs` knows all of their jobs.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Delivery, Failure, Reply, Source, TopicAction};
use ring_core::format;
use ring_core::shard::topic::command::{ProcOp, TopicOutcome};
use ring_core::shard::topic::id::ClaimToken;
use ring_core::shard::topic::job::command::{JobCommand, default_proc};
use ring_core::taker::{TakeRequest, Taker, TakerStep};
use ring_core::time::Instant;

use super::{JobUser, outcome_of, plain};
use crate::lock;
use crate::oracle::takes::Takes;
use crate::workload::pick;
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// One taker on one node. Its clock is the true time.
struct Episode {
    user: JobUser,
    queues: Vec<Source>,
    taker: Taker,
    checks: Arc<Mutex<Takes>>,
    format: u8,
    calls: Vec<Call>,
    last_take: u64,
    /// Whether the node has died.
    is_lost: bool,
}

struct Call {
    id: u64,
    queue: usize,
    /// When it began; `None` for a long poll.
    began: Option<Nanos>,
    /// The oracle's number for a claim.
    claim: Option<u64>,
    pending: Pending,
}

/// What ends a wait for the taker.
enum Outcome {
    Jobs(Vec<(usize, Box<Delivery>)>),
    Failed,
    /// The time has passed.
    Nothing,
}

impl JobUser {
    /// Runs episodes until `until`.
    pub(crate) async fn take_from_queues(mut self, until: Nanos) {
        while self.next_action(until).await.is_some() {
            self.run_episode(until).await;
        }
    }

    async fn run_episode(&mut self, until: Nanos) {
        let queues: Vec<Source> = (0..2 + self.rng.below(3)).map(|_| self.new_queue()).collect();
        let priorities = pick(&mut self.rng, &[&[0][..], &[3], &[0, 0, 5, -1]]);
        let has_rival = self.rng.chance(1, 4);
        let is_calm = self.rng.chance(1, 2);
        let checks = Arc::new(Mutex::new(Takes::default()));
        lock(&checks).is_disturbed = !is_calm;
        for queue in 0..queues.len() {
            let count = pick(&mut self.rng, &[0, 2, 9, 14]);
            self.add_to((&queues, queue), (priorities, count), &checks).await;
        }
        let mut others = Vec::new();
        if has_rival {
            let mut user = self.fork();
            user.roam();
            let rival = Episode::new(user, &queues, Arc::default());
            others.push(madsim::task::spawn(rival.run(until, false)));
        }
        if !is_calm {
            let later = self.fork().add_later(queues.clone(), priorities, Arc::clone(&checks));
            others.push(madsim::task::spawn(later));
        }
        let episode = Episode::new(self.fork(), &queues, checks);
        lock(&episode.checks).is_alone = !has_rival && episode.format >= format::TAKING;
        episode.run(until, is_calm).await;
        for other in others {
            other.await.expect("a client that panics ends the run");
        }
    }

    fn new_queue(&mut self) -> Source {
        let partition = pick(&mut self.rng, &self.scene.partitions);
        let name = String::from_utf8_lossy(&self.unique(0)).into_owned();
        let topic = Bytes::from(format!("{{{partition}}}queue.{name}"));
        Source { name: default_proc(&topic).into(), topic, create: None }
    }

    async fn add_to(
        &mut self,
        (queues, queue): (&[Source], usize),
        (priorities, count): (&[i8], usize),
        checks: &Mutex<Takes>,
    ) {
        let mut jobs: Vec<_> = (0..count).map(|_| plain(self.unique(0))).collect();
        jobs.iter_mut().for_each(|job| job.priority = pick(&mut self.rng, priorities));
        if jobs.is_empty() {
            return;
        }
        let add = JobCommand::Add { jobs: jobs.clone(), dedupe: None };
        let ended = self.write(&queues[queue], add).await;
        let mut checks = lock(checks);
        if outcome_of(&ended).is_some_and(|it| !matches!(it, TopicOutcome::Refused(_))) {
            jobs.into_iter().for_each(|job| checks.on_added(queue, job.body, job.priority));
        } else {
            checks.is_disturbed = true; // the jobs may arrive at any time
        }
    }

    async fn add_later(
        mut self,
        queues: Vec<Source>,
        priorities: &[i8],
        checks: Arc<Mutex<Takes>>,
    ) {
        for _ in 0..4 {
            self.sim.time.sleep(self.rng.duration(Duration::ZERO, WAIT)).await;
            let queue = pick(&mut self.rng, &Vec::from_iter(0..queues.len()));
            let count = pick(&mut self.rng, &[1, 1, 5]);
            self.add_to((&queues, queue), (priorities, count), &checks).await;
        }
    }

    async fn end_taken(mut self, queue: Source, job: Box<Delivery>, may_release: bool) {
        let token = &job.claimed.token;
        if may_release && self.rng.chance(1, 6) {
            self.sim.oracle(|oracle| oracle.on_job_held(token, 0));
            self.change(&queue, ProcOp::Return { id: token.id, holder: None }).await;
        } else {
            self.complete(&queue, &job).await;
        }
    }
}

impl Episode {
    fn new(user: JobUser, queues: &[Source], checks: Arc<Mutex<Takes>>) -> Self {
        let release = *lock(&user.sim.machines[user.home].format);
        let format = user.sim.oracle(|oracle| oracle.cluster_format()).min(release);
        let names: Vec<_> = queues.iter().map(|it| (it.topic.clone(), it.name.clone())).collect();
        let taker = Taker::new(&names).expect("the queues are distinct");
        Self {
            user,
            queues: queues.into(),
            taker,
            checks,
            format,
            calls: Vec::new(),
            last_take: 0,
            is_lost: false,
        }
    }

    async fn run(mut self, until: Nanos, is_calm: bool) {
        let mut ends = Vec::new();
        let count = pick(&mut self.user.rng, &[1, 2, 5, 40]);
        while let Some(jobs) = self.take(count, is_calm).await {
            for (queue, job) in jobs {
                let end = self.user.fork().end_taken(self.queues[queue].clone(), job, !is_calm);
                ends.push(madsim::task::spawn(end));
            }
            if self.user.sim.now() >= until {
                break;
            }
        }
        self.settle().await;
        for end in ends {
            end.await.expect("a client that panics ends the run");
        }
    }

    /// Returns `None` once the episode is over.
    async fn take(&mut self, count: usize, is_calm: bool) -> Option<Vec<(usize, Box<Delivery>)>> {
        self.last_take += 1;
        let (id, now) = (self.last_take, self.user.sim.now());
        let wait = if is_calm { Duration::ZERO } else { WAIT };
        let (timeout, format) = (self.user.timeout, self.format);
        lock(&self.checks).on_take_begun();
        let request = TakeRequest { id, count, wait, timeout, format };
        self.taker.take(Instant(now), request).expect("the take is valid");
        let cancels = !is_calm && self.user.rng.chance(1, 4);
        let cancels_after = self.user.rng.duration(Duration::ZERO, 3 * self.user.scene.round_trip);
        let limit = if cancels { cancels_after } else { wait + timeout + Duration::from_secs(1) };
        match self.drive(now + nanos(limit)).await? {
            Outcome::Jobs(jobs) => {
                self.require(lock(&self.checks).on_taken(count, &jobs));
                (!jobs.is_empty()).then_some(jobs)
            }
            Outcome::Nothing if cancels => {
                self.taker.cancel(Instant(self.user.sim.now()), id);
                Some(Vec::new())
            }
            Outcome::Nothing => self.fail("a take has outlasted its timeout"),
            Outcome::Failed if self.user.timeout == super::QUIET_TIMEOUT => {
                self.fail("a take fails in a healthy cluster")
            }
            Outcome::Failed => None,
        }
    }

    /// Lets the taker return its claims. A node that is cut off for longer counts as dead.
    async fn settle(&mut self) {
        self.taker.cancel(Instant(self.user.sim.now()), self.last_take);
        let end = self.user.sim.now() + nanos(SETTLE_TIME);
        while !self.is_lost && !self.taker.is_settled() && self.user.sim.now() < end {
            self.drive(self.user.sim.now() + nanos(WAIT)).await;
        }
        for call in self.calls.drain(..) {
            let Some(number) = call.claim else { continue };
            let (ended, sim) = (call.pending.await, &self.user.sim);
            let clock = lock(&sim.machines[self.user.home].clock).clone();
            sim.oracle(|oracle| oracle.on_job_received(number, &ended, &clock));
        }
    }

    /// Runs the taker until a take ends, or until `limit`. Returns `None` if the node has stopped.
    async fn drive(&mut self, limit: Nanos) -> Option<Outcome> {
        loop {
            while let Some(step) = self.taker.next_step() {
                match step {
                    TakerStep::Call { id, topic, action, wait } => {
                        self.call(id, &topic, action, wait)
                    }
                    TakerStep::End { result, .. } => {
                        let oldest = self.calls.iter().filter_map(|call| call.began).min();
                        let time = oldest.map_or(0, |began| self.user.sim.now() - began);
                        lock(&self.checks).on_call_time(false, time);
                        return Some(result.map_or(Outcome::Failed, Outcome::Jobs));
                    }
                }
            }
            let now = self.user.sim.now();
            self.require(lock(&self.checks).check_claims(now));
            if now >= limit {
                return Some(Outcome::Nothing);
            }
            let due = self.taker.deadline().map_or(limit, |due| due.0.min(limit));
            match self.next_result(due).await {
                Some((call, ended)) => self.on_ended(&call, ended)?,
                None => self.taker.on_timer(Instant(self.user.sim.now())),
            }
        }
    }

    fn call(&mut self, id: u64, topic: &Bytes, action: Action, wait: Duration) {
        let sim = &self.user.sim;
        let queue = self.queues.iter().position(|it| it.topic == topic).expect("it is listed");
        let mut claim = None;
        if let Action::Topic(TopicAction::ClaimWith { .. }) = action {
            claim = Some(sim.oracle(|oracle| oracle.on_job_requested(&self.queues[queue])));
        } else if let Action::Topic(TopicAction::Job { command, .. }) = &action {
            self.on_command(queue, command);
        }
        let partition = String::from_utf8_lossy(topic).into_owned();
        self.user.note(format!("{partition} {action:?}"));
        let ask = Ask { timeout: self.user.timeout + wait, partition, action };
        let pending = sim.machines[self.user.home].inbox.call(ask);
        let began = wait.is_zero().then(|| sim.now());
        self.calls.push(Call { id, queue, began, claim, pending });
    }

    /// Notes the return of a claim.
    fn on_command(&self, queue: usize, command: &JobCommand<Bytes>) {
        let mut checks = lock(&self.checks);
        let mut claims = checks.claims_of(queue).into_iter();
        let Some(id) = claims.find(|&id| *command == JobCommand::defer(id, 0)) else { return };
        checks.on_returned(queue, id);
        let Source { topic, name, .. } = self.queues[queue].clone();
        let token = ClaimToken { topic, name, id };
        self.user.sim.oracle(|oracle| oracle.on_job_held(&token, 0));
    }

    /// The oldest call that has ended, or `None` at `due`.
    async fn next_result(&mut self, due: Nanos) -> Option<(Call, Ended)> {
        let sim = &self.user.sim;
        let mut sleep = pin!(sim.time.sleep(Duration::from_nanos(due.saturating_sub(sim.now()))));
        poll_fn(|cx| {
            for at in 0..self.calls.len() {
                if let Poll::Ready(ended) = Pin::new(&mut self.calls[at].pending).poll(cx) {
                    return Poll::Ready(Some((self.calls.remove(at), ended)));
                }
            }
            sleep.as_mut().poll(cx).map(|()| None)
        })
        .await
    }

    fn on_ended(&mut self, call: &Call, ended: Ended) -> Option<()> {
        let (sim, now) = (&self.user.sim, self.user.sim.now());
        self.user.note(format!("{ended:?}"));
        if let Some(number) = call.claim {
            let clock = lock(&sim.machines[self.user.home].clock).clone();
            sim.oracle(|oracle| oracle.on_job_received(number, &ended, &clock));
        }
        let result = match ended {
            Ended::Lost { .. } => {
                self.is_lost = true;
                return None;
            }
            Ended::Refused(_) => Err(Failure::Deadline),
            Ended::Answered(result) => result,
        };
        let mut checks = lock(&self.checks);
        checks.on_call_time(result.is_err(), call.began.map_or(0, |began| now - began));
        if let Ok(Reply::Delivered(job)) = &result {
            checks.on_claimed(call.queue, job.claimed.token.id, now);
        }
        self.taker.on_reply(Instant(now), call.id, result);
        Some(())
    }

    fn require(&self, checked: Result<(), String>) {
        if let Err(problem) = checked {
            self.fail::<()>(&problem);
        }
    }

    fn fail<T>(&self, problem: &str) -> Option<T> {
        let problem = format!("from {:?}: {problem}", self.queues[0].topic);
        self.user.sim.oracle(|oracle| oracle.fail("TAKE", problem));
        None
    }
}

/// How long a take waits for jobs that are added later.
const WAIT: Duration = Duration::from_millis(600);
const SETTLE_TIME: Duration = Duration::from_secs(10);
