//! Lets a transaction that acks a job publish the job's result. The commit finds the result by the
//! claim's token, on any node of the process, and first *stages* it in the queue.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Failure, Reply, TopicAction};
use ring_core::ids::{ClusterId, RequestId};
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::{ProcOp, TopicOp, TopicOutcome};
use ring_core::shard::topic::id::ClaimToken;
use ring_core::shard::transaction::command::Op;
use ring_core::time::Instant;

use super::reporter::{attempt_of, check_result};
use crate::error::Error;
use crate::node::Node;
use crate::state::Shared;
use crate::state::calls::Completion;
use crate::sys::clock::Clock;
use crate::sys::locks::Mutex;
use crate::topic::accepted;

/// The result of a run. Transactions can find it until it is dropped.
pub(crate) struct JobResult {
    pub(super) value: Bytes,
    key: Key,
    /// The node that runs the handler, and when the handler began by that node's clock.
    worker: String,
    clock: Clock,
    began_at: Instant,
    /// Whether the queue has the value, so that any ack of the claim publishes it.
    is_staged: AtomicBool,
}

/// Tokens are unique only within a cluster, and simulations with one seed have equal clusters.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    token: ClaimToken,
    cluster: ClusterId,
    /// The address of the simulation, the host, and the host's life.
    simulated_process: Option<(usize, usize, u32)>,
}

/// The results of one process. A child of `fork()` may inherit a locked table, so it adds its own.
struct Table {
    process: u32,
    results: Mutex<HashMap<Key, Weak<JobResult>>>,
    of_child: OnceLock<Box<Table>>,
}

static TABLE: OnceLock<Box<Table>> = OnceLock::new();

impl Node {
    /// Stages the result of a job whose worker runs in another process, so that the next ack of its
    /// claim publishes it. `elapsed` is the handler's run time so far. Used by bindings.
    ///
    /// # Errors
    /// The result exceeds 64 KiB, the claim has ended, or the call has failed.
    #[doc(hidden)]
    pub async fn stage_result(
        &self,
        token: &ClaimToken,
        result: Bytes,
        elapsed: Duration,
    ) -> Result<(), Error> {
        check_result(&result)?;
        let Shared { calls, options, .. } = &*self.inner.shared;
        let action = staging(token, &options.name, elapsed, result);
        accepted(calls.ask(&show_name(&token.topic), action, options.deadline).await?).map(drop)
    }

    /// The results that must be staged before these operations commit.
    pub(crate) fn unstaged_results(&self, ops: &[Op<Bytes>]) -> Vec<Arc<JobResult>> {
        let results = ops.iter().filter(|_| TABLE.get().is_some()).filter_map(|op| {
            let Op::Topic { topic, op: TopicOp::Proc { name, op: ProcOp::Ack(id) } } = op else {
                return None;
            };
            let key =
                Key::new(self, ClaimToken { topic: topic.clone(), name: name.clone(), id: *id });
            Table::current().results.lock().get(&key)?.upgrade()
        });
        results.filter(|result| !result.is_staged()).collect()
    }
}

/// Stages results one after the other, and then commits. As [`Node::submit`] otherwise; the call
/// has the id of its first step, and can be abandoned only during that step.
pub(crate) fn stage_and_commit(
    shared: &Arc<Shared>,
    mut results: Vec<Arc<JobResult>>,
    commit: Action,
    deadline: Duration,
    done: Completion,
) -> Result<RequestId, Error> {
    let Some(result) = results.pop() else { return shared.calls.begin("", commit, deadline, done) };
    let end = shared.clock.instant() + deadline;
    let topic = show_name(&result.key.token.topic);
    let elapsed = result.clock.instant().since(result.began_at);
    let action = staging(&result.key.token, &result.worker, elapsed, result.value.clone());
    let node = Arc::clone(shared);
    let on_staged = move |request, reply: Result<Reply, Error>| {
        match reply {
            Ok(Reply::Topic(TopicOutcome::Done)) => result.is_staged.store(true, Ordering::Relaxed),
            // Whatever has become of this step, the transaction has not committed.
            Err(Error::Failed(Failure::OutcomeUnknown)) => {
                return done(request, Err(Failure::Deadline.into()));
            }
            refusal => return done(request, refusal),
        }
        // A call that is refused at once drops its callback, so both paths share this one.
        let done = Arc::new(Mutex::new(Some(done)));
        let finish = move |_, reply| {
            let done = done.lock().take();
            if let Some(done) = done {
                done(request, reply);
            }
        };
        let left = end.since(node.clock.instant());
        if let Err(error) = stage_and_commit(&node, results, commit, left, Box::new(finish.clone()))
        {
            finish(request, Err(error));
        }
    };
    shared.calls.begin(&topic, action, deadline, Box::new(on_staged))
}

fn staging(token: &ClaimToken, worker: &str, elapsed: Duration, result: Bytes) -> Action {
    let command = attempt_of(token, worker, elapsed).report(None, Some(result));
    Action::Topic(TopicAction::Job { name: token.name.clone(), command })
}

impl JobResult {
    pub(super) fn new(
        node: &Node,
        token: ClaimToken,
        began_at: Instant,
        value: Bytes,
    ) -> Arc<Self> {
        let shared = &node.inner.shared;
        let result = Arc::new(Self {
            value,
            key: Key::new(node, token),
            worker: shared.options.name.clone(),
            clock: shared.clock.clone(),
            began_at,
            is_staged: AtomicBool::new(false),
        });
        Table::current().results.lock().insert(result.key.clone(), Arc::downgrade(&result));
        result
    }

    pub(super) fn is_staged(&self) -> bool {
        self.is_staged.load(Ordering::Relaxed)
    }
}

impl Drop for JobResult {
    fn drop(&mut self) {
        let mut results = Table::current().results.lock();
        results.remove(&self.key);
        // The table is never dropped, and valgrind would report its buckets as possibly lost.
        if results.is_empty() {
            results.shrink_to_fit();
        }
    }
}

impl Key {
    fn new(node: &Node, token: ClaimToken) -> Self {
        let process = node.inner.shared.lane.as_ref().map(|lane| &lane.process);
        let simulated_process = process.map(|it| (Arc::as_ptr(&it.world).addr(), it.host, it.life));
        Self { token, cluster: node.cluster_id(), simulated_process }
    }
}

impl Table {
    fn current() -> &'static Self {
        let process = std::process::id();
        let new =
            || Box::new(Self { process, results: Mutex::default(), of_child: OnceLock::new() });
        let mut table = TABLE.get_or_init(new);
        while table.process != process {
            table = table.of_child.get_or_init(new);
        }
        table
    }
}
