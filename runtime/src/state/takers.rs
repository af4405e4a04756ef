//! Drives core's takers: one for each list of queues from which the program takes jobs. A taker
//! lasts while a take waits or a job is held, and for a moment after that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Delivery, Failure, Reply, TopicAction};
use ring_core::error::Refused;
use ring_core::ids::len_u64;
use ring_core::ordered::OrdMap;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::TopicOutcome;
use ring_core::shard::topic::job::query::JobQuery;
use ring_core::shard::topic::query::TopicQuery;
use ring_core::taker::{TakeError, TakeRequest, Taker, TakerStep};
use ring_core::time::Instant;
use tokio::sync::Notify;

use super::Shared;
use super::calls::{Origin, wrong};
use crate::error::Error;
use crate::sys::locks::Mutex;
use crate::sys::time::timeout;

/// The takers of a node. Its lock precedes that of a taker.
#[derive(Default)]
pub(crate) struct Takers(Mutex<OrdMap<QueueList, Arc<Taking>>>);

/// The topic and the proc of each queue.
pub(crate) type QueueList = Vec<(Bytes, Bytes)>;

/// Receives the end of a take, on any thread. It owns the claims from then on.
pub(crate) type Waiter =
    Box<dyn FnOnce(&Arc<Taking>, Result<Vec<(usize, Box<Delivery>)>, Error>) + Send>;

/// One taker.
pub(crate) struct Taking {
    shared: Arc<Shared>,
    queues: QueueList,
    inner: Mutex<Inner>,
    /// Wakes the timer task.
    timer: Notify,
}

struct Inner {
    taker: Taker,
    last_id: u64,
    waiters: OrdMap<u64, Waiter>,
    /// For each group of held jobs, the function that releases them.
    holders: OrdMap<u64, Option<Box<dyn FnOnce() + Send>>>,
    /// The latest error that core has no `Failure` for. The taker knows it as `Malformed`.
    cause: Option<Error>,
    /// When a take or a group of held jobs last ended.
    used_at: Instant,
    /// Whether a thread is performing steps. Other threads then leave theirs to it.
    is_performing: bool,
    /// When the timer task wakes by itself.
    wakes_at: Instant,
    is_ended: bool,
}

/// A take that waits. Dropping it cancels the take.
pub(crate) struct Take {
    taking: Arc<Taking>,
    id: u64,
}

/// Keeps a taker while jobs of it are held.
pub(crate) struct Holder {
    taking: Arc<Taking>,
    id: u64,
}

/// The timer task of a taker. Dropping it ends the taker, as when the node's threads stop.
pub(crate) struct Timer(Arc<Taking>);

impl Takers {
    /// Begins a take. If that has created a taker, the caller must run its timer.
    pub(crate) fn take(
        shared: &Arc<Shared>,
        queues: QueueList,
        (count, wait, timeout): (usize, Duration, Duration),
        waiter: Waiter,
    ) -> Result<(Take, Option<Timer>), Refused> {
        let mut all = shared.takers.0.lock();
        let known = all.get(&queues).cloned();
        let is_new = known.is_none();
        if is_new && all.len() >= TAKERS_MAX {
            let what = "the table of lists of queues to take from";
            return Err(Refused::Full { what, limit: len_u64(TAKERS_MAX) });
        }
        let taking = known.map_or_else(|| Taking::new(shared, queues), Ok)?;
        let mut inner = taking.inner.lock();
        let (id, format) = (inner.new_id(), shared.last_turn.format());
        inner.taker.take(taking.now(), TakeRequest { id, count, wait, timeout, format })?;
        inner.waiters.insert(id, waiter);
        if is_new {
            all.insert(taking.queues.clone(), Arc::clone(&taking));
        }
        drop((inner, all));
        if is_new {
            taking.notify_node(&JobQuery::WorkerStarted);
        }
        taking.step(|_, _| ());
        let timer = is_new.then(|| Timer(Arc::clone(&taking)));
        Ok((Take { taking, id }, timer))
    }

    /// Releases all held jobs, because the node is closing.
    pub(crate) fn release_all(&self) {
        let all: Vec<Arc<Taking>> = self.0.lock().values().cloned().collect();
        for taking in all {
            let releases: Vec<_> =
                taking.inner.lock().holders.values_mut().filter_map(Option::take).collect();
            releases.into_iter().for_each(|release| release());
        }
    }
}

impl Taking {
    fn new(shared: &Arc<Shared>, queues: QueueList) -> Result<Arc<Self>, Refused> {
        let now = shared.clock.instant();
        let inner = Mutex::new(Inner {
            taker: Taker::new(&queues)?,
            last_id: 0,
            waiters: OrdMap::new(),
            holders: OrdMap::new(),
            cause: None,
            used_at: now,
            is_performing: false,
            wakes_at: now,
            is_ended: false,
        });
        Ok(Arc::new(Self { shared: Arc::clone(shared), queues, inner, timer: Notify::new() }))
    }

    /// Registers a group of held jobs. `hold` returns the function that releases them.
    pub(crate) fn hold<R: FnOnce() + Send + 'static>(
        self: &Arc<Self>,
        hold: impl FnOnce(Holder) -> R,
    ) {
        let mut inner = self.inner.lock();
        let id = inner.new_id();
        inner.holders.insert(id, None);
        drop(inner);
        let release = hold(Holder { taking: Arc::clone(self), id });
        if let Some(slot) = self.inner.lock().holders.get_mut(&id) {
            *slot = Some(Box::new(release));
        }
    }

    /// Passes an input to the taker, and performs its steps.
    fn step(self: &Arc<Self>, input: impl FnOnce(&mut Inner, Instant)) {
        let mut inner = self.inner.lock();
        if inner.is_ended {
            return;
        }
        input(&mut inner, self.now());
        if let Some(due) = inner.taker.deadline().filter(|&due| due < inner.wakes_at) {
            inner.wakes_at = due;
            self.timer.notify_one();
        }
        if std::mem::replace(&mut inner.is_performing, true) {
            return;
        }
        while let Some(step) = inner.taker.next_step() {
            drop(inner);
            self.perform(step);
            inner = self.inner.lock();
        }
        inner.is_performing = false;
    }

    fn perform(self: &Arc<Self>, step: TakerStep) {
        match step {
            TakerStep::Call { id, topic, action, wait } => {
                let this = Arc::clone(self);
                let done = Box::new(move |_, reply| this.on_reply(id, reply));
                let (calls, timeout) = (&self.shared.calls, self.shared.options.deadline + wait);
                let begun =
                    calls.begin_for(Origin::WorkLoop, &show_name(&topic), action, timeout, done);
                if let Err(error) = begun {
                    self.on_reply(id, Err(error));
                }
            }
            TakerStep::End { take, result } => {
                let mut inner = self.inner.lock();
                inner.used_at = self.now();
                let waiter = inner.waiters.remove(&take);
                let result = result.or_else(|error| inner.explain(error));
                drop(inner);
                if let Some(waiter) = waiter {
                    waiter(self, result);
                }
            }
        }
    }

    fn on_reply(self: &Arc<Self>, id: u64, reply: Result<Reply, Error>) {
        let is_replaced = reply.is_err() && self.shared.last_turn.is_replaced();
        self.step(|inner, now| {
            let reply = reply.map_err(|error| inner.failure_of(error, is_replaced));
            inner.taker.on_reply(now, id, reply);
        });
    }

    /// Makes the node count the taker among the workers of its queues, or no longer.
    fn notify_node(&self, notice: &JobQuery) {
        for (topic, name) in &self.queues {
            let query = TopicQuery::Job { name: name.clone(), query: notice.clone() };
            let action = TopicAction::Ask { query, shard: None };
            let (action, timeout) = (Action::Topic(action), self.shared.options.deadline);
            let (calls, done) = (&self.shared.calls, Box::new(|_, _| ()));
            drop(calls.begin_for(Origin::WorkLoop, &show_name(topic), action, timeout, done));
        }
    }

    /// Removes the taker from its node, if `is_over`. Returns whether it has ended.
    fn end_if(self: &Arc<Self>, is_over: impl FnOnce(&Inner) -> bool) -> bool {
        let mut all = self.shared.takers.0.lock();
        let mut inner = self.inner.lock();
        if inner.is_ended || !is_over(&inner) {
            return inner.is_ended;
        }
        inner.is_ended = true;
        all.remove(&self.queues);
        let waiters = std::mem::take(&mut inner.waiters);
        drop((inner, all));
        self.notify_node(&JobQuery::WorkerStopped);
        for waiter in waiters.into_values() {
            waiter(self, Err(Failure::Closed { maybe: false }.into()));
        }
        true
    }

    fn now(&self) -> Instant {
        self.shared.clock.instant()
    }
}

impl Inner {
    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// What the taker learns of an error. None is transient once another cluster has replaced the
    /// node's.
    fn failure_of(&mut self, error: Error, is_replaced: bool) -> Failure {
        let is_older = error == Failure::Older.into();
        if is_replaced || !(error.is_transient() || is_older) {
            self.cause = Some(error);
            return Failure::Malformed;
        }
        if let Error::Failed(failure) = error { failure } else { Failure::Deadline }
    }

    fn explain<T>(&self, error: TakeError) -> Result<T, Error> {
        match (error, &self.cause) {
            (TakeError::Failed(Failure::Malformed), Some(cause)) => Err(cause.clone()),
            (TakeError::Failed(failure), _) => Err(failure.into()),
            (TakeError::Refused(reply), _) => {
                let Reply::Topic(TopicOutcome::Refused(error)) = *reply else {
                    return wrong(&reply);
                };
                Err(error.into())
            }
        }
    }

    fn is_unused(&self, now: Instant) -> bool {
        now >= self.used_at + LINGER_TIME
            && (self.waiters.is_empty() && self.holders.is_empty())
            && self.taker.is_settled()
    }
}

impl Timer {
    pub(crate) async fn run(self) {
        let Self(taking) = &self;
        loop {
            let now = taking.now();
            if taking.end_if(|inner| inner.is_unused(now)) {
                return;
            }
            let due = {
                let mut inner = taking.inner.lock();
                let checks_at = Some(inner.used_at + LINGER_TIME).filter(|&at| at > now);
                let checks_at = checks_at.unwrap_or(now + LINGER_TIME);
                inner.wakes_at = inner.taker.deadline().map_or(checks_at, |at| at.min(checks_at));
                inner.wakes_at
            };
            if timeout(due.since(now), taking.timer.notified()).await.is_err() {
                taking.step(|inner, now| inner.taker.on_timer(now));
            }
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.0.end_if(|_| true);
    }
}

impl Drop for Take {
    fn drop(&mut self) {
        let mut cancelled = None;
        self.taking.step(|inner, now| {
            // If the taker has ended the take already, its waiter must still get the claims.
            if inner.taker.cancel(now, self.id) {
                cancelled = inner.waiters.remove(&self.id);
                inner.used_at = now;
            }
        });
        drop(cancelled); // with no lock held
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        let mut inner = self.taking.inner.lock();
        inner.used_at = self.taking.now();
        let release = inner.holders.remove(&self.id);
        drop(inner);
        drop(release);
    }
}

/// How long an unused taker keeps what it knows of its queues.
const LINGER_TIME: Duration = Duration::from_secs(3);
const TAKERS_MAX: usize = 4096;
