//! Calls in flight. Each ends exactly once: with a result, at its deadline, or when the node stops.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ring_core::call::{
    Action, Call, Failure, KeyAction, KeyRead, Reply, SemaphoreAction, TopicAction,
    TransactionAction, WrittenKeys,
};
use ring_core::config::Limits;
use ring_core::error::Refused;
use ring_core::ids::{RequestId, len_u64};
use ring_core::ordered::Order as _;
use ring_core::shard::command::show_name;
use ring_core::shard::kv::command::KeyCommand;
use ring_core::shard::kv::query::Ttl;
use ring_core::shard::topic::command::{ProcOp, TopicError, TopicOutcome};
use ring_core::shard::topic::id::ClaimToken;
use ring_core::shard::topic::job::query::JobQuery;
use ring_core::shard::topic::query::TopicQuery;
use ring_core::time::Instant;
use rustc_hash::FxHashMap;
use tokio::sync::{Notify, oneshot};

use super::inbox::{Inbox, Item};
use super::leases::Leases;
use super::observer::{Observed, Observer};
use super::read_cache::Cache;
use super::tally::{CallTotals, Tally};
use crate::error::operation::Operation;
use crate::error::{Error, SemaphoreError, early_time};
use crate::sys::clock::Clock;
use crate::sys::coop::on_any_executor;
use crate::sys::locks::Mutex;
use crate::sys::mailbox::Closed;
use crate::sys::time::disconnected;

/// One node's table of calls in flight, and the submission of new calls to core.
pub(crate) struct Calls {
    inbox: Arc<Inbox>,
    clock: Clock,
    /// The maximum number of calls in flight, including abandoned ones.
    calls_max: usize,
    /// The maximum total size of the keys and values of the calls in flight, in bytes.
    bytes_max: usize,
    table: Mutex<Table>,
    /// Calls are counted under the lock of `table`.
    tally: Arc<Tally>,
    /// The number of request ids that were given out.
    requests: AtomicU64,
    pub(crate) cache: Option<Arc<Cache>>,
    pub(crate) leases: Leases,
    /// Whether any call may have acquired a lease or a claim.
    holds: AtomicBool,
    /// The number of turns in which a call completed. This counter is written under the lock of
    /// `table`.
    rounds: AtomicU64,
    /// Wakes the watchdog when the first call or request begins.
    pub(crate) began: Arc<Notify>,
    /// Set on a simulated host.
    pub(crate) observer: Option<Arc<Observer>>,
}

/// The result of a call.
pub(crate) type Answer = Result<Reply, Error>;

/// A callback for the result of a call. It runs on the thread that runs core, and must not block.
/// That thread holds only the core lock. Only the core thread ever blocks on the core lock; other
/// threads try to take it without waiting.
pub(crate) type Completion = Box<dyn FnOnce(RequestId, Answer) + Send>;

#[derive(Default)]
struct Table {
    waiting: FxHashMap<RequestId, Waiting>,
    /// The total size of the waiting calls.
    bytes: usize,
    /// The number of waiting *quick* calls. A quick call is one of the common kinds of call that
    /// complete in one round trip.
    quick: usize,
    /// When a call was last refused because its claim had ended.
    fenced_at: Option<Instant>,
    /// The error for new calls, set once the node accepts no more.
    ended: Option<Error>,
    /// See [`Calls::refuse_all_but_backups`].
    superseded: Option<Error>,
}

struct Waiting {
    /// `None` if the caller abandoned the call. An abandoned call counts towards the limits until
    /// core ends it.
    answer: Option<Completion>,
    operation: Operation,
    write: bool,
    /// Builds the action that cancels the call in core if it is abandoned.
    cancel: Option<fn(RequestId) -> Action>,
    quick: bool,
    bytes: usize,
    /// When the call began. `None` unless the call [is timed](is_timed).
    began: Option<Instant>,
    /// The fallback deadline, in case the core thread does not end the call.
    guard: Instant,
    origin: Origin,
    /// Whether the call [is a lookup](is_lookup).
    is_lookup: bool,
    /// Whether the call waits for a job, so that its deadline is an ordinary end.
    awaits_job: bool,
    /// Set on a simulated host, while the program waits for the call.
    observed: Option<Box<Observed>>,
    /// The keys that do not hit in the read cache until the call ends.
    written: WrittenKeys,
}

/// The receiver of a call's result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Program,
    /// A worker loop or a mirror, which handles refusals and repeats its calls by itself.
    WorkLoop,
    /// A query about the cluster's health. Its timeout is a finding, so it is neither logged nor
    /// counted as a failure. It is admitted while an outage has filled the table with other calls.
    Monitor,
}

/// Describes which other calls are in flight when a call starts.
#[derive(Clone, Copy)]
struct Concurrency {
    others: usize,
    /// A quick call is in flight. Its response will soon cause a turn, even if the new call's task
    /// is not polled again.
    has_quick: bool,
}

/// Counters of calls on partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct CallCounts {
    /// Calls in flight.
    pub open: u64,
    /// The total size of the keys and values of the calls in flight, in bytes.
    pub open_bytes: u64,
    /// Calls that received a response.
    pub answered: u64,
    /// Those of them that the read cache has answered.
    pub cache_hits: u64,
    /// Calls that failed: rejected, timed out, or with an unknown outcome.
    pub failed: u64,
}

impl Calls {
    pub(crate) fn new(
        inbox: Arc<Inbox>,
        clock: Clock,
        limits: &Limits,
        observer: Option<Arc<Observer>>,
        cache: Option<Arc<Cache>>,
        tally: Arc<Tally>,
    ) -> Self {
        let (calls_max, bytes_max) = (limits.calls, limits.calls_bytes);
        Self {
            inbox,
            leases: Leases::new(clock.clone()),
            clock,
            calls_max,
            bytes_max,
            table: Mutex::default(),
            tally,
            requests: AtomicU64::new(0),
            cache,
            holds: AtomicBool::new(false),
            rounds: AtomicU64::new(0),
            began: Arc::default(),
            observer,
        }
    }

    /// Starts a call and returns the receiver for its result. Dropping the receiver does not cancel
    /// the call.
    pub(crate) fn call(
        &self,
        partition: &str,
        action: Action,
        deadline: Duration,
    ) -> Result<oneshot::Receiver<Answer>, Error> {
        self.call_for(Origin::Program, partition, action, deadline)
    }

    /// Like `call`, for any origin.
    pub(crate) fn call_for(
        &self,
        origin: Origin,
        partition: &str,
        action: Action,
        deadline: Duration,
    ) -> Result<oneshot::Receiver<Answer>, Error> {
        let (done, receiver) = completion();
        self.begin_for(origin, partition, action, deadline, done)?;
        Ok(receiver)
    }

    /// Makes a call and waits for its result.
    pub(crate) async fn ask(
        &self,
        partition: &str,
        action: Action,
        deadline: Duration,
    ) -> Result<Reply, Error> {
        if let Some(reply) = self.cached(partition, &action) {
            return Ok(reply);
        }
        let (clock, (sender, mut answer)) = (self.clock.clone(), oneshot::channel());
        let done: Completion = Box::new(move |_, result| {
            let has_time = matches!(result, Ok(Reply::Local { .. } | Reply::Ttl(_)));
            drop(sender.send((result, has_time.then(|| clock.instant()))));
        });
        let rounds = self.rounds.load(Ordering::Relaxed);
        let deferred = match self.enter(Origin::Program, partition, action, deadline, done)? {
            // Callers whose calls completed in the same turn tend to call again together. Defer the
            // next turn, so that it processes their new calls as a batch.
            (_, item, Concurrency { has_quick: true, .. }) => self.inbox.put_deferred(item, 0).ok(),
            (_, item, concurrency) => {
                self.hand_over(item, concurrency);
                None
            }
        };
        // Under `block_on`, a task is not woken after the yield in `Deferred::turn`, so it never
        // runs its deferred turn. It relies on another quick call that is in flight: the turn that
        // completes that call also processes this one. If that turn may already have run, drop
        // `deferred`, which wakes the core thread.
        let deferred = deferred.filter(|_| self.rounds.load(Ordering::Relaxed) == rounds);
        let mut is_deferred = deferred.is_some();
        let mut turn = pin!(async {
            if let Some(deferred) = deferred {
                deferred.turn().await;
            }
        });
        let answer = poll_fn(|cx| {
            is_deferred = is_deferred && turn.as_mut().poll(cx).is_pending();
            Pin::new(&mut answer).poll(cx)
        });
        let (result, at) = on_any_executor(answer).await.map_err(|_| Refused::Halted)?;
        // The caller's task may run long after the result has arrived.
        match (result, at.map(|at| self.clock.instant().since(at))) {
            (Ok(Reply::Local { found, age }), Some(waited)) => {
                Ok(Reply::Local { found, age: age.map(|age| age.saturating_add(waited)) })
            }
            (Ok(Reply::Ttl(Some(mut lifetime))), Some(waited)) => {
                if let Ttl::Left(left) = &mut lifetime.ttl {
                    *left = left.saturating_sub(waited);
                }
                Ok(Reply::Ttl(Some(lifetime)))
            }
            (result, _) => result,
        }
    }

    /// Like `call`, but passes the result to `answer`, exactly once. If this returns an error,
    /// `answer` is never called.
    pub(crate) fn begin(
        &self,
        partition: &str,
        action: Action,
        deadline: Duration,
        answer: Completion,
    ) -> Result<RequestId, Error> {
        self.begin_for(Origin::Program, partition, action, deadline, answer)
    }

    /// Like `begin`, for any origin.
    pub(crate) fn begin_for(
        &self,
        origin: Origin,
        partition: &str,
        action: Action,
        deadline: Duration,
        answer: Completion,
    ) -> Result<RequestId, Error> {
        if let Some(reply) = self.cached(partition, &action) {
            let request = self.new_request();
            answer(request, Ok(reply));
            return Ok(request);
        }
        let (request, item, concurrency) =
            self.enter(origin, partition, action, deadline, answer)?;
        self.hand_over(item, concurrency);
        Ok(request)
    }

    /// The reply to a read that hits in the read cache.
    fn cached(&self, partition: &str, action: &Action) -> Option<Reply> {
        self.cache.as_ref()?.lookup(partition.as_bytes(), &KeyRead::of(action)?)
    }

    /// Makes a read that has missed fill the read cache. That may change its action.
    fn filling(&self, partition: &str, action: &mut Action, answer: Completion) -> Completion {
        let Some(cache) = &self.cache else { return answer };
        let Some(miss) = cache.begin_read(partition, action) else { return answer };
        let cache = Arc::clone(cache);
        Box::new(move |request, result| {
            answer(request, result.map(|reply| cache.end_read(miss, reply)));
        })
    }

    fn new_request(&self) -> RequestId {
        RequestId(self.requests.fetch_add(1, Ordering::Relaxed) + 1)
    }

    fn hand_over(&self, item: Item, concurrency: Concurrency) {
        // If the node has just stopped, its shutdown fails all calls, including this call.
        let _: Result<(), Closed> = self.inbox.put_call(item, concurrency.others);
    }

    /// Adds a call to the table.
    fn enter(
        &self,
        origin: Origin,
        partition: &str,
        mut action: Action,
        deadline: Duration,
        answer: Completion,
    ) -> Result<(RequestId, Item, Concurrency), Error> {
        if action.may_hold() {
            self.holds.store(true, Ordering::Relaxed);
        }
        let now = self.clock.instant();
        let (deadline, began) = (now + deadline, is_timed(&action).then_some(now));
        let (write, mut bytes) = (action.is_write(), action.weight());
        let cancel = cancel_of(&action);
        let quick = matches!(
            &action,
            Action::Put { .. }
                | Action::Get { .. }
                | Action::Topic(TopicAction::Write(_))
                | Action::Key(KeyAction::Write(
                    KeyCommand::Put { .. } | KeyCommand::Increment { .. }
                ))
        );
        if bytes > self.bytes_max {
            bytes = 0; // Core will reject the call and name the part that is too long.
        }
        let operation = Operation::of(partition, &action);
        let observer = self.observer.as_ref().filter(|_| origin == Origin::Program);
        let observed = observer.and_then(|observer| observer.on_call(partition, &action));
        let answer = Some(self.filling(partition, &mut action, answer));
        let mut table = self.table.lock();
        early_time::check(&action)
            .and_then(|()| self.admit(&table, origin, &action, bytes))
            .inspect_err(|error| observed.iter().for_each(|observed| observed.fail(error)))?;
        table.bytes += bytes;
        let request = self.new_request();
        let written = self.cache.as_ref().map(|cache| cache.begin_write(partition, &action));
        let guard = deadline + GUARD;
        let concurrency = Concurrency { others: table.waiting.len(), has_quick: table.quick > 0 };
        table.quick += usize::from(quick);
        let waiting = Waiting {
            answer,
            operation,
            write,
            cancel,
            quick,
            bytes,
            began,
            guard,
            origin,
            is_lookup: is_lookup(&action),
            awaits_job: awaits_job(&action),
            observed,
            written: written.unwrap_or_default(),
        };
        table.waiting.insert(request, waiting);
        self.publish_open(&table);
        drop(table);
        if concurrency.others == 0 {
            self.began.notify_one();
        }
        self.leases.on_call(request, partition, &action);
        let call = Call { deadline, partition: partition.to_owned(), action };
        Ok((request, Item::Call { request, call }, concurrency))
    }

    /// Rejects a call if the node has stopped, or if a limit is reached.
    fn admit(
        &self,
        table: &Table,
        origin: Origin,
        action: &Action,
        bytes: usize,
    ) -> Result<(), Error> {
        let times = if action.frees() || origin == Origin::Monitor { 2 } else { 1 };
        if let Some(error) = &table.ended {
            return Err(error.clone());
        }
        if let Some(error) = table.superseded.as_ref().filter(|_| !serves_backup(action)) {
            self.tally.count_failed(1);
            return Err(error.clone());
        }
        if table.waiting.len() >= self.calls_max * times {
            let limit = len_u64(self.calls_max);
            return Err(Refused::Full { what: "the call table", limit }.into());
        }
        if table.bytes + bytes > self.bytes_max * times {
            let limit = len_u64(self.bytes_max);
            return Err(Refused::Full { what: "the call buffer", limit }.into());
        }
        Ok(())
    }

    /// Rejects future calls with `error`, because the member's data is outdated. A backup can still
    /// save that data.
    pub(crate) fn refuse_all_but_backups(&self, error: Error) {
        self.table.lock().superseded = Some(error);
        self.cache.iter().for_each(|cache| cache.detach_if(|_| true));
    }

    /// Whether the node may hold a lease or a claim.
    pub(crate) fn may_hold(&self) -> bool {
        self.holds.load(Ordering::Relaxed)
    }

    /// Releases all of the node's leases and claims, so that waiters need not wait for their
    /// expiry. Blocks briefly, or longer if no majority is reachable.
    pub(crate) async fn release_all(&self) {
        if !self.may_hold() {
            return;
        }
        let (done, mut given) = mpsc::channel::<()>();
        for action in
            [Action::Semaphore(SemaphoreAction::ReleaseAll), Action::Topic(TopicAction::Close)]
        {
            let done = done.clone();
            drop(self.begin("", action, RELEASE_TIMEOUT, Box::new(move |_, _| drop(done))));
        }
        drop(done);
        // The channel closes when both release calls have ended.
        disconnected(&mut given, RELEASE_TIMEOUT * 2).await;
    }

    /// Detaches the caller from a call that is still running in core. Returns the completion and
    /// whether the call is a write, or `None` if the call has ended.
    pub(crate) fn abandon(&self, request: RequestId) -> Option<(Completion, bool)> {
        let mut table = self.table.lock();
        let waiting = table.waiting.get_mut(&request)?;
        let (answer, write, cancel) = (waiting.answer.take()?, waiting.write, waiting.cancel);
        waiting.observed = None;
        drop(table);
        self.cancel(request, cancel);
        Some((answer, write))
    }

    /// Makes core release whatever a call has obtained or will obtain, since no caller will receive
    /// it.
    fn cancel(&self, request: RequestId, cancel: Option<fn(RequestId) -> Action>) {
        if let Some(cancel) = cancel {
            drop(self.begin("", cancel(request), DETACHED_TIMEOUT, Box::new(|_, _| ())));
        }
    }

    /// Handles a result that no caller received. If the result contains a claim, releases the
    /// claim.
    pub(crate) fn on_undelivered(&self, answer: &Answer) {
        if let Some(claimed) = answer.as_ref().ok().and_then(Reply::claimed) {
            let token = &claimed.token;
            self.submit_detached(&show_name(&token.topic), TopicAction::withdraw(token));
        }
    }

    pub(crate) fn return_claim(&self, token: &ClaimToken) {
        let op = ProcOp::Return { id: token.id, holder: None };
        self.submit_detached(
            &show_name(&token.topic),
            TopicAction::Proc { name: token.name.clone(), op },
        );
    }

    /// Makes a best-effort call and ignores its result. Use this only if a timeout in the shard
    /// would eventually have the same effect as the call.
    pub(crate) fn submit_detached(&self, topic: &str, action: TopicAction) {
        drop(self.begin(topic, Action::Topic(action), DETACHED_TIMEOUT, Box::new(|_, _| ())));
    }

    /// Completes calls and leaves `answers` empty. Returns the failures to log.
    pub(crate) fn answer(&self, answers: &mut Vec<(RequestId, Answer)>) -> Vec<(Operation, Error)> {
        let mut failures = Vec::new();
        if answers.is_empty() {
            return failures;
        }
        let now = self.clock.instant();
        let mut table = self.table.lock();
        self.rounds.fetch_add(1, Ordering::Relaxed);
        let mut ready = Vec::with_capacity(answers.len());
        for (request, mut answer) in answers.drain(..) {
            if let Some(waiting) = table.waiting.remove(&request) {
                self.on_ended(&mut table, &waiting, now);
                if let Some(observed) = &waiting.observed {
                    answer = observed.end(request, answer);
                }
                match &answer {
                    Ok(_) => self.tally.count_answered(),
                    Err(Error::Failed(Failure::Deadline)) if waiting.awaits_job => {}
                    Err(_) if waiting.origin == Origin::Monitor => {}
                    Err(_) => self.tally.count_failed(1),
                }
                if let Some(error) = error_in(&answer) {
                    if matches!(error, Error::Topic(TopicError::Fenced)) {
                        table.fenced_at = Some(now);
                    }
                    if waiting.logs(&error) {
                        failures.push((waiting.operation, error));
                    }
                }
                ready.push((waiting.answer, request, answer));
            } else {
                // The watchdog has failed this call.
                ready.push((None, request, answer));
            }
        }
        self.publish_open(&table);
        drop(table); // A waker may run arbitrary code.
        for (caller, request, answer) in ready {
            match caller {
                Some(caller) => caller(request, answer),
                None => self.on_undelivered(&answer),
            }
        }
        failures
    }

    pub(crate) fn totals(&self) -> CallTotals {
        let _consistent = self.table.lock();
        self.tally.calls()
    }

    pub(crate) fn fenced_at(&self) -> Option<Instant> {
        self.table.lock().fenced_at
    }

    /// Whether no call is in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.table.lock().waiting.is_empty()
    }

    /// Whether a call that waits for no other caller has been in flight since `time`.
    pub(crate) fn has_timed_call_before(&self, time: Instant) -> bool {
        self.table.lock().waiting.values().any(|call| call.began.is_some_and(|at| at < time))
    }

    /// Fails and cancels the calls that were overdue at the time `checked`. A call is overdue only
    /// if the core thread is stuck.
    pub(crate) fn fail_overdue(&self, checked: Instant) {
        let now = self.clock.instant();
        let mut table = self.table.lock();
        let mut late: Vec<(RequestId, Waiting)> =
            table.waiting.extract_if(|_, waiting| waiting.guard < checked).collect();
        late.order_by_key(|(request, _)| *request);
        self.tally.count_failed(len_u64(late.len()));
        for (_, waiting) in &late {
            self.on_ended(&mut table, waiting, now);
        }
        self.publish_open(&table);
        drop(table);
        if !late.is_empty() {
            tracing::error!(calls = late.len(), "the core thread does not answer: calls cancelled");
        }
        for (request, Waiting { answer, write, cancel, observed, .. }) in late {
            let failure = if write { Failure::OutcomeUnknown } else { Failure::Deadline };
            if let Some(answer) = answer {
                self.cancel(request, cancel);
                fail(request, answer, observed.as_deref(), failure);
            }
        }
    }

    /// Ends all calls in flight, and rejects future calls with the error `later`.
    pub(crate) fn end(&self, later: Error) {
        self.cache.iter().for_each(|cache| cache.detach_if(|_| true));
        let mut table = self.table.lock();
        table.ended.get_or_insert(later);
        (table.bytes, table.quick) = (0, 0);
        let waiting = std::mem::take(&mut table.waiting);
        self.publish_open(&table);
        drop(table);
        let mut waiting: Vec<(RequestId, Waiting)> = waiting.into_iter().collect();
        waiting.order_by_key(|(request, _)| *request); // in the order in which they began
        for (request, Waiting { answer, write, observed, .. }) in waiting {
            if let Some(answer) = answer {
                fail(request, answer, observed.as_deref(), Failure::Closed { maybe: write });
            }
        }
    }

    /// Accounts for a call that was removed from the table.
    fn on_ended(&self, table: &mut Table, call: &Waiting, now: Instant) {
        table.bytes -= call.bytes;
        table.quick -= usize::from(call.quick);
        self.cache.iter().for_each(|cache| cache.end_write(&call.written));
        if let Some(began) = call.began {
            self.tally.record_call(call.write, now.since(began));
        }
    }

    fn publish_open(&self, table: &Table) {
        self.tally.set_open_calls(table.waiting.len(), table.bytes);
    }
}

impl Waiting {
    /// Whether the call's error is logged. A refusal that the library expects and handles is not.
    fn logs(&self, error: &Error) -> bool {
        let is_expected = match self.origin {
            Origin::Monitor => true,
            Origin::Program if self.awaits_job && *error == Failure::Deadline.into() => true,
            Origin::Program => self.is_lookup && *error == TopicError::NoProc.into(),
            Origin::WorkLoop => matches!(error, Error::Topic(_)),
        };
        self.answer.is_some() && !is_expected && error.is_logged()
    }
}

/// Ends a call for which core has no result.
fn fail(request: RequestId, answer: Completion, observed: Option<&Observed>, failure: Failure) {
    let error = failure.into();
    observed.iter().for_each(|observed| observed.fail(&error));
    answer(request, Err(error));
}

/// Whether a missing proc or queue is an ordinary result of the call. The library makes such calls
/// before it creates one.
pub(super) fn is_lookup(action: &Action) -> bool {
    if let Action::Topic(TopicAction::Job { command, .. }) = action {
        return !command.appends();
    }
    let Action::Topic(TopicAction::Ask { query, .. }) = action else { return false };
    matches!(
        query,
        TopicQuery::Find
            | TopicQuery::Job { .. }
            | TopicQuery::Proc { .. }
            | TopicQuery::Inspect { .. }
    )
}

fn serves_backup(action: &Action) -> bool {
    matches!(
        action,
        Action::Backup { .. }
            | Action::Status { .. }
            | Action::Replication
            | Action::Transaction(TransactionAction::Open { .. })
    )
}

fn awaits_job(action: &Action) -> bool {
    let Action::Topic(TopicAction::Ask { query, .. }) = action else { return false };
    matches!(query, TopicQuery::Job { query: JobQuery::Wait(_), .. })
}

/// Whether a call counts towards the latency metrics. Calls that wait for other callers by design,
/// such as watches and lock acquisitions, do not count: their waits would hide the cluster's own
/// latency.
fn is_timed(action: &Action) -> bool {
    let is_on_keys = matches!(
        action,
        Action::Get { .. } | Action::Scan { .. } | Action::ScanNext { .. } | Action::Key(_)
    );
    is_on_keys || (action.is_write() && !matches!(action, Action::Backup { .. }))
}

/// Returns the error that the caller sees for this result.
pub(super) fn error_in(answer: &Answer) -> Option<Error> {
    let error = match answer {
        Err(error) => error.clone(),
        Ok(Reply::Topic(TopicOutcome::Refused(error))) => Error::Topic(*error),
        Ok(Reply::Semaphore(outcome)) => Error::Semaphore(SemaphoreError::of(outcome)?),
        Ok(Reply::Conflict(conflict)) => Error::Conflict(conflict.clone()),
        Ok(_) => return None,
    };
    Some(error)
}

fn cancel_of(action: &Action) -> Option<fn(RequestId) -> Action> {
    if matches!(action, Action::Topic(action) if action.claim_request().is_some()) {
        Some(|request| Action::Topic(TopicAction::Cancel(request)))
    } else if let Action::Semaphore(SemaphoreAction::Acquire { .. }) = action {
        Some(|request| Action::Semaphore(SemaphoreAction::Cancel(request)))
    } else {
        None
    }
}

/// A completion that sends the result to a receiver.
fn completion() -> (Completion, oneshot::Receiver<Answer>) {
    let (answer, receiver) = oneshot::channel();
    (Box::new(move |_, result| drop(answer.send(result))), receiver)
}

/// Fails a call whose reply is of the wrong kind, which is a bug in this node or the queried
/// member.
pub(crate) fn wrong<T>(reply: &Reply) -> Result<T, Error> {
    tracing::error!(?reply, "a call got a reply of the wrong kind");
    Err(Failure::Malformed.into())
}

/// The deadline of a best-effort call.
const DETACHED_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a closing node tries to release its leases and claims.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// A call is overdue if it is still open this long after its deadline.
const GUARD: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;
