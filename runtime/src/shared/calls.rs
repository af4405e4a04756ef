//! Calls in flight: each ends once, with an answer, at its deadline, or with the node.

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ring_core::call::{Action, Call, Failure, Reply, SemaphoreAction, TopicAction};
use ring_core::config::Limits;
use ring_core::error::Refused;
use ring_core::ids::{RequestId, len_u64};
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::{ProcOp, TopicOutcome};
use ring_core::shard::topic::id::ClaimToken;
use ring_core::time::Instant;
use tokio::sync::oneshot;

use super::inbox::{Inbox, Item};
use crate::error::operation::Operation;
use crate::error::{Error, SemaphoreError};
use crate::sys::clock::Clock;
use crate::sys::coop::on_any_executor;
use crate::sys::locks::Mutex;
use crate::sys::mailbox::Closed;

/// The calls of one node on partitions, and the way of new ones to core.
pub(crate) struct Calls {
    inbox: Arc<Inbox>,
    clock: Clock,
    /// Most calls at once, also those that nobody waits for.
    calls_max: usize,
    /// Most bytes of keys and values in them.
    bytes_max: usize,
    table: Mutex<Table>,
    /// Whether a call was made with which the node may hold something that others wait for.
    holds: AtomicBool,
    /// Counts the turns that have answered calls. Written under the lock of `table`.
    rounds: AtomicU64,
}

/// A call's end.
pub(crate) type Answer = Result<Reply, Error>;

/// Told how a call ended. It runs on the thread that runs core, and must not hold that up. No lock
/// is held but core's seat, on which only core's own thread blocks.
pub(crate) type Completion = Box<dyn FnOnce(RequestId, Answer) + Send>;

#[derive(Default)]
struct Table {
    waiting: HashMap<RequestId, Waiting>,
    /// In all that wait.
    bytes: usize,
    /// How many of them are of a common kind that is answered after one round trip.
    quick: usize,
    last: RequestId,
    /// Ended since the start: with an answer, and with an error.
    answered: u64,
    failed: u64,
    /// Set when no more calls are taken.
    ended: Option<Error>,
}

struct Waiting {
    /// None: nobody waits any more, but core still works on it, and its place stays taken.
    answer: Option<Completion>,
    operation: Operation,
    write: bool,
    /// What ends the call inside core when it is abandoned.
    cancel: Option<fn(RequestId) -> Action>,
    quick: bool,
    bytes: usize,
    /// When to give up if core's thread does not answer.
    guard: Instant,
}

/// The other calls that are under way when one begins.
#[derive(Clone, Copy)]
enum Concurrency {
    None,
    Some,
    /// An answer will soon cause a turn, even if the new call's task is not polled again.
    Quick,
}

/// Numbers about calls on partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct CallCounts {
    /// Under way...
    pub open: u64,
    /// ... and the bytes of keys and values in them.
    pub open_bytes: u64,
    /// Answered.
    pub answered: u64,
    /// Ended with an error: refused, late, or of unknown outcome.
    pub failed: u64,
}

impl Calls {
    pub(crate) fn new(inbox: Arc<Inbox>, clock: Clock, limits: &Limits) -> Self {
        let (calls_max, bytes_max) = (limits.calls, limits.calls_bytes);
        Self {
            inbox,
            clock,
            calls_max,
            bytes_max,
            table: Mutex::default(),
            holds: AtomicBool::new(false),
            rounds: AtomicU64::new(0),
        }
    }

    /// Begins a call. Its answer comes to the receiver; to drop that forgets the answer, not the
    /// call.
    pub(crate) fn call(
        &self,
        partition: &str,
        action: Action,
        deadline: Duration,
    ) -> Result<oneshot::Receiver<Answer>, Error> {
        let (done, receiver) = completion();
        self.begin(partition, action, deadline, done)?;
        Ok(receiver)
    }

    /// Makes a call and waits for its answer.
    pub(crate) async fn ask(
        &self,
        partition: &str,
        action: Action,
        deadline: Duration,
    ) -> Result<Reply, Error> {
        let (done, mut answer) = completion();
        let rounds = self.rounds.load(Ordering::Relaxed);
        let deferred = match self.enter(partition, action, deadline, done)? {
            // The callers that one turn has answered call again together.
            (_, item, Concurrency::Quick) => self.inbox.put_deferred(item, 0).ok(),
            (_, item, concurrency) => {
                self.hand_over(item, concurrency);
                None
            }
        };
        // A task that blocks on this future is not woken by the yield in `Deferred::turn`. It
        // relies on the turn that answers the other call, and is woken by its own answer. If that
        // turn may be over, `deferred` is dropped, which wakes core's thread.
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
        on_any_executor(answer).await.unwrap_or(Err(Refused::Halted.into()))
    }

    /// As `call`, for an answer that is told to `answer`, exactly once. After an error it is never
    /// told.
    pub(crate) fn begin(
        &self,
        partition: &str,
        action: Action,
        deadline: Duration,
        answer: Completion,
    ) -> Result<RequestId, Error> {
        let (request, item, concurrency) = self.enter(partition, action, deadline, answer)?;
        self.hand_over(item, concurrency);
        Ok(request)
    }

    /// A call that is alone has none to share a turn with. Others wait for core's thread, and
    /// share its turns.
    fn hand_over(&self, item: Item, concurrency: Concurrency) {
        // When the node has just ended its last act is to answer all calls, this one too.
        let _: Result<(), Closed> = match concurrency {
            Concurrency::None => self.inbox.put_here(item, 0),
            Concurrency::Some | Concurrency::Quick => self.inbox.put(item, 0),
        };
    }

    /// Gives a call its place in the table.
    fn enter(
        &self,
        partition: &str,
        action: Action,
        deadline: Duration,
        answer: Completion,
    ) -> Result<(RequestId, Item, Concurrency), Error> {
        if action.may_hold() {
            self.holds.store(true, Ordering::Relaxed);
        }
        let deadline = self.clock.instant() + deadline;
        let (write, mut bytes) = (action.is_write(), action.weight());
        let cancel = cancel_of(&action);
        let quick = matches!(
            &action,
            Action::Put { .. } | Action::Get { .. } | Action::Topic(TopicAction::Write(_))
        );
        let times = if action.frees() { 2 } else { 1 };
        if bytes > self.bytes_max {
            bytes = 0; // Core refuses it and says which part of it is too long.
        }
        let operation = Operation::of(partition, &action);
        let mut table = self.table.lock();
        if let Some(error) = &table.ended {
            return Err(error.clone());
        }
        if table.waiting.len() >= self.calls_max * times {
            let limit = len_u64(self.calls_max);
            return Err(Refused::Full { what: "the table of calls", limit }.into());
        }
        if table.bytes + bytes > self.bytes_max * times {
            let limit = len_u64(self.bytes_max);
            return Err(Refused::Full { what: "the room for calls' bytes", limit }.into());
        }
        table.last = table.last.next();
        table.bytes += bytes;
        let request = table.last;
        let guard = deadline + GUARD;
        let answer = Some(answer);
        let concurrency = match (table.waiting.len(), table.quick) {
            (0, _) => Concurrency::None,
            (_, 0) => Concurrency::Some,
            _ => Concurrency::Quick,
        };
        table.quick += usize::from(quick);
        table
            .waiting
            .insert(request, Waiting { answer, operation, write, cancel, quick, bytes, guard });
        drop(table);
        let call = Call { deadline, partition: partition.to_owned(), action };
        Ok((request, Item::Call { request, call }, concurrency))
    }

    /// Whether the node may hold something that others wait for.
    pub(crate) fn may_hold(&self) -> bool {
        self.holds.load(Ordering::Relaxed)
    }

    /// Gives back everything that the node holds, so that nobody has to wait for its leases to end.
    /// Blocks for a moment, longer where no majority can be reached.
    pub(crate) fn release_all(&self) {
        if !self.may_hold() {
            return;
        }
        let (done, given) = mpsc::channel::<()>();
        for action in
            [Action::Semaphore(SemaphoreAction::ReleaseAll), Action::Topic(TopicAction::Close)]
        {
            let done = done.clone();
            drop(self.begin("", action, RELEASE_TIMEOUT, Box::new(move |_, _| drop(done))));
        }
        drop(done);
        // The channel closes when both have ended.
        let _: Result<(), mpsc::RecvTimeoutError> = given.recv_timeout(RELEASE_TIMEOUT * 2);
    }

    /// Nobody waits for a call any more: ends it for its caller, not for core. None: it has ended.
    /// Its completion is handed back, with whether the call is a write.
    pub(crate) fn abandon(&self, request: RequestId) -> Option<(Completion, bool)> {
        let mut table = self.table.lock();
        let waiting = table.waiting.get_mut(&request)?;
        let (answer, write, cancel) = (waiting.answer.take()?, waiting.write, waiting.cancel);
        drop(table);
        if let Some(cancel) = cancel {
            drop(self.begin("", cancel(request), DETACHED_TIMEOUT, Box::new(|_, _| ())));
        }
        Some((answer, write))
    }

    /// An answer has reached nobody: a claim in it is given back.
    pub(crate) fn on_unheard(&self, answer: &Answer) {
        if let Ok(Reply::Claimed(Some(claimed))) = answer {
            self.return_claim(&claimed.token);
        }
    }

    pub(crate) fn return_claim(&self, token: &ClaimToken) {
        let op = ProcOp::Return { id: token.id, holder: None };
        self.submit_detached(
            &show_name(&token.topic),
            TopicAction::Proc { name: token.name.clone(), op },
        );
    }

    /// A call for which nobody waits. What it ends would also end by its time-out.
    pub(crate) fn submit_detached(&self, topic: &str, action: TopicAction) {
        drop(self.begin(topic, Action::Topic(action), DETACHED_TIMEOUT, Box::new(|_, _| ())));
    }

    /// Answers calls, and leaves `answers` empty. Returns the failures that are to be logged.
    pub(crate) fn answer(&self, answers: &mut Vec<(RequestId, Answer)>) -> Vec<(Operation, Error)> {
        let mut failures = Vec::new();
        if answers.is_empty() {
            return failures;
        }
        let mut table = self.table.lock();
        self.rounds.fetch_add(1, Ordering::Relaxed);
        let mut ready = Vec::with_capacity(answers.len());
        for (request, answer) in answers.drain(..) {
            if let Some(waiting) = table.waiting.remove(&request) {
                table.bytes -= waiting.bytes;
                table.quick -= usize::from(waiting.quick);
                match &answer {
                    Ok(_) => table.answered += 1,
                    Err(_) => table.failed += 1,
                }
                if let Some(error) = error_in(&answer).filter(|_| waiting.answer.is_some()) {
                    failures.push((waiting.operation, error));
                }
                ready.push((waiting.answer, request, answer));
            }
        }
        drop(table); // A waker may do anything.
        for (caller, request, answer) in ready {
            match caller {
                Some(caller) => caller(request, answer),
                None => self.on_unheard(&answer),
            }
        }
        failures
    }

    pub(crate) fn counts(&self) -> CallCounts {
        let table = self.table.lock();
        CallCounts {
            open: len_u64(table.waiting.len()),
            open_bytes: len_u64(table.bytes),
            answered: table.answered,
            failed: table.failed,
        }
    }

    /// Fails the calls that core's thread should have answered long ago: it must be stuck.
    pub(crate) fn fail_overdue(&self) {
        let now = self.clock.instant();
        let mut table = self.table.lock();
        let late: Vec<(RequestId, Waiting)> =
            table.waiting.extract_if(|_, waiting| waiting.guard < now).collect();
        table.failed += len_u64(late.len());
        for (_, waiting) in &late {
            table.bytes -= waiting.bytes;
            table.quick -= usize::from(waiting.quick);
        }
        drop(table);
        if !late.is_empty() {
            tracing::error!(calls = late.len(), "the core thread does not answer: calls given up");
        }
        for (request, Waiting { answer, write, .. }) in late {
            let failure = if write { Failure::OutcomeUnknown } else { Failure::Deadline };
            if let Some(answer) = answer {
                answer(request, Err(failure.into()));
            }
        }
    }

    /// Ends all calls, and every one to come with `later`.
    pub(crate) fn end(&self, later: Error) {
        let mut table = self.table.lock();
        table.ended.get_or_insert(later);
        (table.bytes, table.quick) = (0, 0);
        let waiting = std::mem::take(&mut table.waiting);
        drop(table);
        let mut waiting: Vec<(RequestId, Waiting)> = waiting.into_iter().collect();
        waiting.sort_unstable_by_key(|(request, _)| *request); // in the order in which they began
        for (request, Waiting { answer, write, .. }) in waiting {
            if let Some(answer) = answer {
                answer(request, Err(Failure::Closed { maybe: write }.into()));
            }
        }
    }
}

/// The error that an answer is to its caller, if that is logged.
fn error_in(answer: &Answer) -> Option<Error> {
    let error = match answer {
        Err(error) => error.clone(),
        Ok(Reply::Topic(TopicOutcome::Refused(error))) => Error::Topic(*error),
        Ok(Reply::Semaphore(outcome)) => Error::Semaphore(SemaphoreError::of(outcome)?),
        Ok(Reply::Conflict(conflict)) => Error::Conflict(conflict.clone()),
        Ok(_) => return None,
    };
    error.is_logged().then_some(error)
}

fn cancel_of(action: &Action) -> Option<fn(RequestId) -> Action> {
    if matches!(action, Action::Topic(action) if action.wish().is_some()) {
        Some(|request| Action::Topic(TopicAction::Cancel(request)))
    } else if let Action::Semaphore(SemaphoreAction::Acquire { .. }) = action {
        Some(|request| Action::Semaphore(SemaphoreAction::Cancel(request)))
    } else {
        None
    }
}

/// A completion that tells a receiver.
fn completion() -> (Completion, oneshot::Receiver<Answer>) {
    let (answer, receiver) = oneshot::channel();
    (Box::new(move |_, result| drop(answer.send(result))), receiver)
}

/// Each action has its own kind of reply. Another one is a defect of ours, or of the member that
/// was asked.
pub(crate) fn wrong<T>(reply: &Reply) -> Result<T, Error> {
    tracing::error!(?reply, "a call got a reply of the wrong kind");
    Err(Failure::Malformed.into())
}

/// How long a call is tried for which nobody waits.
const DETACHED_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a node that closes tries to give back what it holds.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long after a call's deadline core's thread is taken to be stuck.
const GUARD: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests;
