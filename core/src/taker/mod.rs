//! Chooses which jobs of several queues a program takes. It is a state machine without I/O, above
//! the calls of a node.
//!
//! A *take* asks for up to a number of jobs, and waits for the first. The taker knows of each queue
//! whether it has a job, and that job's priority. An idle queue has a long poll, and is not
//! examined until that ends. A *round* claims jobs from the most urgent of the other queues. Rounds
//! follow each other until the takes have enough, or no queue has more.
//!
//! Invariants:
//! 1. A job that is claimed reaches one take, or is returned without counting as an attempt or a
//!    delivery. No further job of its queue is claimed until the return has ended.
//! 2. A take gets its jobs by priority. The jobs of one priority alternate between the queues, and
//!    those of one queue keep the order in which it has granted them.
//! 3. A take gets no job that is less urgent than one which an available queue is known to have.
//! 4. A queue that does not respond delays the others by at most `AWAIT_TIME`, and only once.
//! 5. A take ends without a job only if each queue was empty at some moment during it.
//!
//! | file | contents |
//! |---|---|
//! | `mod.rs` | the takes, and the choice among queues |
//! | `queue.rs` | what is known of one queue, and the calls on it |
//!
//! # Limits
//! Before [`format::TAKING`], a queue cannot be asked for its priority, and a returned job may lose
//! its place. The priority of the last job then stands for a second, and invariant 3 does not hold.

mod queue;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::mem;
use core::time::Duration;

use bytes::Bytes;

use self::queue::{Purpose, Queue, Supply};
use crate::call::{Action, Delivery, Failure, Reply};
use crate::error::Refused;
use crate::format;
use crate::ordered::{OrdMap, OrdSet, Order};
use crate::time::Instant;

/// The takes of one list of queues.
///
/// A driver performs every step that [`Taker::next_step`] returns, in order, and reports the result
/// of each call. It calls [`Taker::on_timer`] at [`Taker::deadline`].
#[derive(Debug)]
pub struct Taker {
    queues: Vec<Queue>,
    /// The queues that may have a job, or whose state is unknown.
    active: OrdSet<usize>,
    /// The queues whose calls the next choice waits for, each with the end of that wait.
    awaited: OrdSet<(Instant, usize)>,
    /// The queues that pause after a failure.
    paused: OrdSet<(Instant, usize)>,
    calls: OrdMap<u64, (usize, Purpose)>,
    last_call: u64,
    /// Numbers the claims, so that queues take turns.
    last_turn: u64,
    /// Whether queues report their priority.
    has_ranks: bool,
    /// In the order of their arrival.
    takes: VecDeque<Take>,
    gathered: Vec<Gathered>,
    /// When the takes stop waiting for further jobs, once they have one.
    gathers_until: Option<Instant>,
    /// When the choice of the next round began. What was fresh then stays so, or slow reads of
    /// several queues would outdate each other for ever.
    choosing_since: Option<Instant>,
    /// Ends the next take that has no job.
    error: Option<TakeError>,
    steps: VecDeque<TakerStep>,
    /// The time of the last input.
    now: Instant,
}

/// What a program asks for.
#[derive(Clone, Copy, Debug)]
pub struct TakeRequest {
    /// The number with which the take ends.
    pub id: u64,
    /// The maximum number of jobs.
    pub count: usize,
    /// How long to wait for the first job.
    pub wait: Duration,
    /// How long after that to wait for a queue that does not respond.
    pub timeout: Duration,
    /// The cluster's format.
    pub format: u8,
}

/// Work for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TakerStep {
    /// Submit a call, and report its result with [`Taker::on_reply`].
    Call {
        /// The number of the call.
        id: u64,
        /// The topic of the call.
        topic: Bytes,
        /// The call.
        action: Action,
        /// How long a replica may hold the call. Add it to the call's timeout.
        wait: Duration,
    },
    /// End a take. The driver now owns the claims.
    End {
        /// The take.
        take: u64,
        /// Its jobs, each with the index of its queue.
        result: Result<Vec<(usize, Box<Delivery>)>, TakeError>,
    },
}

/// Why a take has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TakeError {
    /// A queue has refused a call with this reply, for example because it was destroyed.
    Refused(Box<Reply>),
    /// A call has failed for good, or until the take's timeout.
    Failed(Failure),
}

#[derive(Debug)]
struct Take {
    id: u64,
    count: usize,
    waits_until: Instant,
    deadline: Instant,
    /// Calls with a greater number began during the take.
    last_call: u64,
}

/// A claimed job that no take has yet.
#[derive(Debug)]
struct Gathered {
    queue: usize,
    priority: i8,
    /// The priority by which its queue was chosen. A key lends its most urgent job's priority to
    /// the job that blocks it.
    rank: i8,
    turn: u64,
    delivery: Box<Delivery>,
}

impl Taker {
    /// Takes from these queues, each given as its topic and its proc.
    ///
    /// # Errors
    /// The list is empty or too long, or has a queue twice.
    pub fn new(queues: &[(Bytes, Bytes)]) -> Result<Self, Refused> {
        if !(1..=QUEUES_MAX).contains(&queues.len()) {
            return Err(Refused::Invalid { what: "a take from no queue, or from over 1,024" });
        }
        if queues.iter().collect::<OrdSet<_>>().len() < queues.len() {
            return Err(Refused::Invalid { what: "a take that names a queue twice" });
        }
        Ok(Self {
            queues: queues.iter().cloned().map(Queue::new).collect(),
            active: (0..queues.len()).collect(),
            awaited: OrdSet::new(),
            paused: OrdSet::new(),
            calls: OrdMap::new(),
            last_call: 0,
            last_turn: 0,
            has_ranks: false,
            takes: VecDeque::new(),
            gathered: Vec::new(),
            gathers_until: None,
            choosing_since: None,
            error: None,
            steps: VecDeque::new(),
            now: Instant(0),
        })
    }

    /// Begins a take.
    ///
    /// # Errors
    /// Its count is out of range, or too many takes wait.
    pub fn take(&mut self, now: Instant, request: TakeRequest) -> Result<(), Refused> {
        let TakeRequest { id, count, wait, timeout, format } = request;
        if !(1..=COUNT_MAX).contains(&count) {
            return Err(Refused::Invalid { what: "a take of no job, or of over 4,096" });
        }
        if self.takes.len() >= TAKES_MAX {
            let limit = crate::ids::len_u64(TAKES_MAX);
            return Err(Refused::Full { what: "the list of waiting takes", limit });
        }
        self.has_ranks = format >= format::TAKING;
        let waits_until = now + wait;
        let (deadline, last_call) = (waits_until + timeout, self.last_call);
        self.takes.push_back(Take { id, count, waits_until, deadline, last_call });
        self.advance(now);
        Ok(())
    }

    /// Ends a take without a step. Returns false if it has ended with one.
    pub fn cancel(&mut self, now: Instant, take: u64) -> bool {
        let Some(at) = self.takes.iter().position(|it| it.id == take) else { return false };
        self.takes.remove(at);
        self.advance(now);
        true
    }

    /// Handles the result of a call.
    pub fn on_reply(&mut self, now: Instant, call: u64, result: Result<Reply, Failure>) {
        let Some((at, purpose)) = self.calls.remove(&call) else { return };
        self.on_result(now, (at, call), purpose, result);
        self.advance(now);
    }

    /// Acts on the deadlines that have passed.
    pub fn on_timer(&mut self, now: Instant) {
        self.advance(now);
    }

    /// When [`Self::on_timer`] must next be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let queues = self.awaited.first().into_iter().chain(self.paused.first()).map(|&(at, _)| at);
        let takes = self.takes.iter().flat_map(|take| [take.waits_until, take.deadline]);
        queues.chain(takes.filter(|&at| at > self.now)).min()
    }

    /// The next piece of work.
    pub fn next_step(&mut self) -> Option<TakerStep> {
        self.steps.pop_front()
    }

    /// Whether the taker can be dropped: no take waits, and it has no claim.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.takes.is_empty() && self.steps.is_empty() && !self.queues.iter().any(Queue::has_claims)
    }

    fn advance(&mut self, now: Instant) {
        self.now = now;
        while let Some(&(until, at)) = self.paused.first()
            && until <= now
        {
            self.paused.pop_first();
            self.resume(now, at);
        }
        while let Some(&(until, at)) = self.awaited.first()
            && until <= now
        {
            self.awaited.pop_first();
            self.queues[at].on_overdue();
        }
        if self.takes.is_empty() {
            self.choosing_since = None;
            self.return_gathered(now, |_| true);
        }
        while self.awaited.is_empty() && !self.takes.is_empty() && self.choose(now) {}
        self.end_overdue_takes(now);
    }

    /// Makes the next choice, while no call is awaited. Returns whether a further one may follow.
    fn choose(&mut self, now: Instant) -> bool {
        let best = self.available().filter_map(|at| self.queues[at].priority()).max();
        if self.has_ranks {
            self.return_gathered(now, |job| Some(job.rank) < best);
        }
        if self.gathered.is_empty()
            && let Some(error) = self.error.take()
        {
            self.end_first(Err(error));
            return true;
        }
        let demand: usize = self.takes.iter().map(|take| take.count).sum();
        let missing = demand.min(COUNT_MAX).saturating_sub(self.gathered.len());
        if missing > 0 && self.gathers_until.is_none_or(|until| now < until) {
            self.look(now);
            if self.awaited.is_empty() {
                self.choosing_since = None;
                self.start_round(now, missing);
            }
        }
        if !self.awaited.is_empty() {
            return false;
        }
        if self.gathered.is_empty() {
            self.end_empty_takes(now);
            return false;
        }
        self.hand_out(now);
        true
    }

    /// The queues that may have a job, and can be asked for it now.
    fn available(&self) -> impl Iterator<Item = usize> {
        self.active.iter().copied().filter(|&at| self.queues[at].is_available())
    }

    /// Reads the state of the queues of which too little is known for a choice.
    fn look(&mut self, now: Instant) {
        let since = *self.choosing_since.get_or_insert(now);
        let is_contested = self.has_ranks && self.available().nth(1).is_some();
        let is_needed = |queue: &Queue| match queue.supply {
            Supply::Unknown => true,
            Supply::Jobs(_) => is_contested && queue.priority_within(since, RANK_TIME).is_none(),
            Supply::Idle(_) => false,
        };
        let needed: Vec<usize> =
            self.available().filter(|&at| is_needed(&self.queues[at])).collect();
        for at in needed {
            self.call(now, at, Purpose::Look);
        }
    }

    /// Divides up to `missing` claims among the most urgent queues, in turns.
    fn start_round(&mut self, now: Instant, missing: usize) {
        let lasts = if self.has_ranks { Duration::MAX } else { GUESS_TIME };
        let priority = |at: usize| self.queues[at].priority_within(now, lasts);
        let best = self.available().filter_map(priority).max();
        let is_urgent = |&at: &usize| priority(at).is_none_or(|its| Some(its) == best);
        let mut urgent: Vec<usize> = self.available().filter(is_urgent).collect();
        urgent.order_by_key(|&at| self.queues[at].turn);
        let mut turns: VecDeque<usize> = urgent.iter().copied().collect();
        for _ in 0..missing {
            let Some(at) = turns.pop_front() else { break };
            self.last_turn += 1;
            if self.queues[at].add_turn(self.last_turn) {
                turns.push_back(at);
            }
        }
        for at in urgent {
            self.claim(now, at);
        }
    }

    /// Passes the gathered jobs to the takes, in the order of their arrival.
    fn hand_out(&mut self, now: Instant) {
        self.gathered.order_by_key(|job| (Reverse(job.priority), job.turn));
        while let Some(take) = self.takes.front()
            && !self.gathered.is_empty()
        {
            let jobs = self.gathered.drain(..take.count.min(self.gathered.len()));
            let jobs = jobs.map(|job| (job.queue, job.delivery)).collect();
            self.end_first(Ok(jobs));
        }
        self.return_gathered(now, |_| true);
    }

    fn return_gathered(&mut self, now: Instant, matches: impl Fn(&Gathered) -> bool) {
        let returned: Vec<Gathered> = self.gathered.extract_if(.., |job| matches(job)).collect();
        for job in returned {
            self.call(now, job.queue, Purpose::Return(job.delivery.claimed.token.id));
        }
        if self.gathered.is_empty() {
            self.gathers_until = None;
        }
    }

    /// Ends the takes whose wait is over, or reads the queues that they have not seen empty.
    fn end_empty_takes(&mut self, now: Instant) {
        let is_over = |take: &Take| take.waits_until <= now;
        let Some(latest) = self.takes.iter().rfind(|take| is_over(take)).map(|it| it.last_call)
        else {
            return;
        };
        let seen = self.queues.iter().map(|queue| queue.empty_at_call).min().unwrap_or(0);
        self.end_takes(|take| is_over(take) && take.last_call < seen, &Ok(Vec::new()));
        for at in 0..self.queues.len() {
            if self.queues[at].empty_at_call <= latest && self.queues[at].is_available() {
                self.call(now, at, Purpose::Look);
            }
        }
    }

    fn end_overdue_takes(&mut self, now: Instant) {
        if self.gathered.is_empty() && self.takes.iter().any(|take| take.deadline <= now) {
            let failure = self.queues.iter().find_map(|queue| queue.refusal.clone());
            let error = TakeError::Failed(failure.unwrap_or(Failure::Deadline));
            self.end_takes(|take| take.deadline <= now, &Err(error));
        }
    }

    fn end_takes(
        &mut self,
        matches: impl Fn(&Take) -> bool,
        result: &Result<Vec<(usize, Box<Delivery>)>, TakeError>,
    ) {
        for take in mem::take(&mut self.takes) {
            if matches(&take) {
                self.steps.push_back(TakerStep::End { take: take.id, result: result.clone() });
            } else {
                self.takes.push_back(take);
            }
        }
    }

    fn end_first(&mut self, result: Result<Vec<(usize, Box<Delivery>)>, TakeError>) {
        let end = self.takes.pop_front().map(|take| TakerStep::End { take: take.id, result });
        self.steps.extend(end);
    }
}

/// The maximum number of queues of a take.
pub const QUEUES_MAX: usize = 1024;
/// The maximum number of jobs of a take, and of all claims of a round.
pub const COUNT_MAX: usize = 4096;
/// The maximum number of takes that wait for one list of queues.
const TAKES_MAX: usize = 4096;
/// How long a choice waits for a queue's response, and a take with a job for further ones.
const AWAIT_TIME: Duration = Duration::from_millis(250);
/// For how long a queue's priority is used without reading it again.
const RANK_TIME: Duration = Duration::from_millis(100);
/// The same, if it cannot be read. Afterwards the queue gets a turn, whatever its priority was.
const GUESS_TIME: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
