//! What a taker knows of one queue, and its calls on it.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use bytes::Bytes;

use super::{AWAIT_TIME, Gathered, TakeError, Taker, TakerStep};
use crate::call::{
    Action, ClaimRequest, Delivery, Failure, GivenOptions, Reply, Source, TopicAction,
};
use crate::shard::command::WATCH_WAIT;
use crate::shard::topic::command::{TopicError, TopicOutcome};
use crate::shard::topic::id::ClaimId;
use crate::shard::topic::job::command::JobCommand;
use crate::shard::topic::job::query::{JobAnswer, JobQuery};
use crate::shard::topic::query::{Idle, TopicAnswer, TopicQuery};
use crate::time::Instant;

#[derive(Debug)]
pub(super) struct Queue {
    topic: Bytes,
    name: Bytes,
    pub(super) supply: Supply,
    /// The number of the latest call that has found the queue empty.
    pub(super) empty_at_call: u64,
    /// The number of its latest claim.
    pub(super) turn: u64,
    /// The numbers of the claims of its round that have no result yet.
    turns: VecDeque<u64>,
    /// The maximum number of claims in a round. A claim that finds no job is a wasted call, so this
    /// follows what the queue has granted.
    batch: usize,
    /// Whether a job has arrived while a take waited. It is probably the only one.
    is_woken: bool,
    /// The priority that the latest look has found, until the next claim.
    found: Option<i8>,
    /// The number of calls in flight, apart from the long poll.
    calls: usize,
    /// The number of returns in flight, and those to repeat after the pause.
    returning: usize,
    unreturned: Vec<ClaimId>,
    /// Whether a job of its round was returned, which the later ones must not overtake.
    is_round_returned: bool,
    is_watched: bool,
    is_paused: bool,
    awaited_until: Option<Instant>,
    /// Whether its last response was late or a failure. No choice waits for a look at it then.
    is_slow: bool,
    /// Whether it is created if it is missing. Otherwise it was destroyed, which a take reports.
    may_create: bool,
    /// The refusal of a disk, while the queue's calls fail with one.
    pub(super) refusal: Option<Failure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Supply {
    Unknown,
    /// It had no job to grant, and has a long poll.
    Idle(Idle),
    /// It may have a job, with the priority that was known at that time.
    Jobs(Option<(i8, Instant)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Look,
    Watch(Idle),
    Create,
    /// `later` claims of the same round follow, which the node may request together with this one.
    Claim {
        later: u32,
    },
    Return(ClaimId),
}

impl Queue {
    pub(super) fn new((topic, name): (Bytes, Bytes)) -> Self {
        Self {
            topic,
            name,
            supply: Supply::Unknown,
            empty_at_call: 0,
            turn: 0,
            turns: VecDeque::new(),
            batch: BATCH_MIN,
            is_woken: false,
            found: None,
            calls: 0,
            returning: 0,
            unreturned: Vec::new(),
            is_round_returned: false,
            is_watched: false,
            is_paused: false,
            awaited_until: None,
            is_slow: false,
            may_create: true,
            refusal: None,
        }
    }

    pub(super) fn is_available(&self) -> bool {
        self.calls == 0 && !self.is_paused
    }

    pub(super) fn has_claims(&self) -> bool {
        !self.turns.is_empty() || self.returning > 0 || !self.unreturned.is_empty()
    }

    pub(super) fn priority(&self) -> Option<i8> {
        self.priority_within(Instant(0), Duration::MAX)
    }

    /// The priority of its next job, unless that knowledge is older than `time`.
    pub(super) fn priority_within(&self, now: Instant, time: Duration) -> Option<i8> {
        let Supply::Jobs(Some((priority, at))) = self.supply else { return None };
        (now.since(at) < time).then_some(priority)
    }

    /// Gives it one claim of the next round. Returns whether it may have another.
    pub(super) fn add_turn(&mut self, turn: u64) -> bool {
        self.turn = turn;
        self.turns.push_back(turn);
        !self.is_woken && self.turns.len() < self.batch
    }

    pub(super) fn on_overdue(&mut self) {
        self.awaited_until = None;
        self.is_slow = true;
    }

    fn action(&self, purpose: Purpose, has_ranks: bool) -> TopicAction {
        let name = self.name.clone();
        let ask = |query| TopicAction::Ask { query, shard: None };
        match purpose {
            Purpose::Look if has_ranks => ask(TopicQuery::Job { name, query: JobQuery::next() }),
            Purpose::Look => ask(TopicQuery::Poll { name, count: 1, known: None }),
            Purpose::Watch(idle) => ask(TopicQuery::Poll { name, count: 1, known: Some(idle) }),
            Purpose::Create => {
                let settings = Box::default();
                let command = JobCommand::Configure { settings, paused: None, creates: true };
                TopicAction::Job { name, command }
            }
            Purpose::Claim { later } => {
                let procs = vec![Source { topic: self.topic.clone(), name, create: None }];
                let wait = Duration::ZERO;
                let request = ClaimRequest { procs, count: 1, wait, skips_disabled: true };
                TopicAction::ClaimWith {
                    wish: request,
                    given: vec![GivenOptions::default()],
                    ahead: later,
                }
            }
            Purpose::Return(id) => TopicAction::Job { name, command: JobCommand::defer(id, 0) },
        }
    }
}

impl Taker {
    pub(super) fn call(&mut self, now: Instant, at: usize, purpose: Purpose) {
        let queue = &mut self.queues[at];
        let action = Action::Topic(queue.action(purpose, self.has_ranks));
        let is_watch = matches!(purpose, Purpose::Watch(_));
        let wait = if is_watch { WATCH_WAIT } else { Duration::ZERO };
        self.last_call += 1;
        let (id, topic) = (self.last_call, queue.topic.clone());
        self.calls.insert(id, (at, purpose));
        self.steps.push_back(TakerStep::Call { id, topic, action, wait });
        if is_watch {
            queue.is_watched = true;
            return;
        }
        queue.calls += 1;
        if let Purpose::Return(_) = purpose {
            queue.returning += 1;
            queue.is_round_returned = true;
        }
        if queue.awaited_until.is_none() && (!queue.is_slow || !queue.turns.is_empty()) {
            self.await_until(at, Some(now + AWAIT_TIME));
        }
    }

    /// Makes a claim for each turn of a queue.
    pub(super) fn claim(&mut self, now: Instant, at: usize) {
        let queue = &mut self.queues[at];
        let claims = queue.turns.len();
        if claims == queue.batch {
            queue.batch *= BATCH_GROWTH;
        }
        for later in (0..u32::try_from(claims).expect("a round is bounded")).rev() {
            self.call(now, at, Purpose::Claim { later });
        }
    }

    /// Ends the pause of a queue.
    pub(super) fn resume(&mut self, now: Instant, at: usize) {
        self.queues[at].is_paused = false;
        for id in mem::take(&mut self.queues[at].unreturned) {
            self.call(now, at, Purpose::Return(id));
        }
    }

    pub(super) fn on_result(
        &mut self,
        now: Instant,
        (at, call): (usize, u64),
        purpose: Purpose,
        result: Result<Reply, Failure>,
    ) {
        let queue = &mut self.queues[at];
        match purpose {
            Purpose::Watch(_) => queue.is_watched = false,
            Purpose::Return(_) => {
                (queue.calls, queue.returning) = (queue.calls - 1, queue.returning - 1)
            }
            Purpose::Look | Purpose::Create | Purpose::Claim { .. } => queue.calls -= 1,
        }
        if queue.calls == 0 {
            self.await_until(at, None);
        }
        match result {
            Ok(reply) => {
                self.queues[at].is_slow = false;
                self.on_response(now, (at, call), purpose, reply);
            }
            Err(failure) => self.on_failure(now, at, purpose, failure),
        }
        let queue = &mut self.queues[at];
        if queue.calls == 0 {
            queue.turns.clear();
            if mem::take(&mut queue.is_round_returned) {
                self.forget_supply(at);
            }
        }
        let queue = &self.queues[at];
        if let Supply::Idle(idle) = queue.supply
            && !queue.is_watched
        {
            self.call(now, at, Purpose::Watch(idle));
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "any other reply is a refusal")]
    fn on_response(
        &mut self,
        now: Instant,
        (at, call): (usize, u64),
        purpose: Purpose,
        reply: Reply,
    ) {
        let queue = &mut self.queues[at];
        match reply {
            // A refusal means that the claim has ended otherwise.
            _ if matches!(purpose, Purpose::Return(_)) => {}
            Reply::Delivered(delivery) => self.on_claimed(now, at, delivery),
            Reply::Unclaimed => self.on_empty((at, call), Idle::Nothing),
            Reply::TopicAnswer(answer) => self.on_answer(now, (at, call), purpose, *answer),
            Reply::Topic(TopicOutcome::Refused(TopicError::NoProc | TopicError::NoTopic))
                if purpose == Purpose::Look && queue.may_create =>
            {
                self.call(now, at, Purpose::Create);
            }
            Reply::Topic(outcome)
                if purpose == Purpose::Create && !matches!(outcome, TopicOutcome::Refused(_)) =>
            {
                queue.may_create = false;
            }
            reply => self.on_error(at, TakeError::Refused(Box::new(reply))),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "only a shared proc can be a queue")]
    fn on_answer(
        &mut self,
        now: Instant,
        (at, call): (usize, u64),
        purpose: Purpose,
        answer: TopicAnswer,
    ) {
        let is_idle = matches!(self.queues[at].supply, Supply::Idle(_));
        match answer {
            TopicAnswer::Again => {}
            // A look or a round has found more since the long poll began.
            TopicAnswer::Shared(_) if purpose != Purpose::Look && !is_idle => {}
            TopicAnswer::Shared(Some(idle)) => self.on_empty((at, call), idle),
            TopicAnswer::Shared(None) => {
                self.queues[at].is_woken = purpose != Purpose::Look && !self.takes.is_empty();
                self.set_supply(at, Supply::Jobs(None));
            }
            TopicAnswer::Job(answer) if let JobAnswer::Next { priority, .. } = *answer => {
                match priority {
                    Some(priority) => {
                        self.queues[at].found = Some(priority);
                        self.set_supply(at, Supply::Jobs(Some((priority, now))));
                    }
                    None => self.on_empty((at, call), Idle::Nothing),
                }
            }
            _ => {
                let refusal = Reply::Topic(TopicOutcome::Refused(TopicError::WrongKind));
                self.on_error(at, TakeError::Refused(Box::new(refusal)));
            }
        }
    }

    fn on_claimed(&mut self, now: Instant, at: usize, delivery: Box<Delivery>) {
        let queue = &mut self.queues[at];
        let priority = delivery.job.as_ref().map_or(0, |job| job.priority);
        let turn = queue.turns.pop_front().expect("each claim has a turn");
        if queue.is_round_returned {
            return self.call(now, at, Purpose::Return(delivery.claimed.token.id));
        }
        let rank = queue.found.take().map_or(priority, |found| found.max(priority));
        self.gathered.push(Gathered { queue: at, priority, rank, turn, delivery });
        queue.refusal = None;
        // The other claims of the round were granted with this one, and follow at once.
        let awaited_until = queue.awaited_until.max(Some(now + FOLLOW_TIME));
        let awaited_until = awaited_until.filter(|_| queue.calls > 0);
        if mem::take(&mut queue.is_woken) {
            // A look costs less than a claim that finds nothing, which is a write.
            self.gathers_until = Some(now);
            self.set_supply(at, Supply::Unknown);
        } else {
            self.gathers_until.get_or_insert(now + AWAIT_TIME);
            self.set_supply(at, Supply::Jobs(Some((priority, now))));
        }
        self.await_until(at, awaited_until);
    }

    fn on_empty(&mut self, (at, call): (usize, u64), idle: Idle) {
        let queue = &mut self.queues[at];
        queue.empty_at_call = queue.empty_at_call.max(call);
        (queue.batch, queue.is_woken) = (BATCH_MIN, false);
        (queue.found, queue.refusal) = (None, None);
        self.set_supply(at, Supply::Idle(idle));
    }

    fn on_failure(&mut self, now: Instant, at: usize, purpose: Purpose, failure: Failure) {
        let pause = match failure {
            Failure::Deadline | Failure::OutcomeUnknown | Failure::Locked => RETRY_PAUSE,
            Failure::Older => {
                self.has_ranks = false;
                RETRY_PAUSE
            }
            Failure::DiskFull(_) | Failure::DirectoryLost(_) => {
                self.queues[at].refusal = Some(failure);
                DISK_FULL_PAUSE
            }
            Failure::Interrupted | Failure::Malformed | Failure::Closed { .. } => {
                return self.on_error(at, TakeError::Failed(failure));
            }
        };
        let queue = &mut self.queues[at];
        if let Purpose::Return(id) = purpose {
            queue.unreturned.push(id);
        }
        if !mem::replace(&mut queue.is_paused, true) {
            self.paused.insert((now + pause, at));
        }
        queue.is_slow = true;
        self.forget_supply(at);
    }

    /// Fails one take. The next one looks at the queue again, and creates it if it is missing.
    fn on_error(&mut self, at: usize, error: TakeError) {
        if self.queues[at].calls == 0 {
            self.error.get_or_insert(error);
            self.queues[at].may_create = true;
        }
        self.forget_supply(at);
    }

    fn forget_supply(&mut self, at: usize) {
        (self.queues[at].supply, self.queues[at].is_woken) = (Supply::Unknown, false);
        self.active.insert(at);
    }

    /// Notes what a response has shown, and so that the queue exists.
    fn set_supply(&mut self, at: usize, supply: Supply) {
        (self.queues[at].supply, self.queues[at].may_create) = (supply, false);
        if let Supply::Idle(_) = supply {
            self.active.remove(&at);
        } else {
            self.active.insert(at);
        }
    }

    fn await_until(&mut self, at: usize, until: Option<Instant>) {
        if let Some(before) = mem::replace(&mut self.queues[at].awaited_until, until) {
            self.awaited.remove(&(before, at));
        }
        self.awaited.extend(until.map(|until| (until, at)));
    }
}

/// The number of claims with which a queue starts, and the factor by which a full round raises it.
const BATCH_MIN: usize = 16;
const BATCH_GROWTH: usize = 4;
/// How long a choice waits for the next claim of a round that is late.
const FOLLOW_TIME: Duration = Duration::from_millis(20);
/// The pause before a queue is called again after a transient failure.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// The same after `DiskFull`. Each refusal writes an entry to the full disks.
const DISK_FULL_PAUSE: Duration = Duration::from_secs(1);
