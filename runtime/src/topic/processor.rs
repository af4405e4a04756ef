//! Processors: loops that *claim* a topic's records (take them exclusively), run a handler on them,
//! and commit the handler's output together with the ack.
//!
//! The loops run on the node's own threads, and each run of a handler is a separate task. A handler
//! that panics or hangs therefore cannot keep its claim open.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{AHEAD_RUN_TIME, Failure, GivenOptions};
use ring_core::error::Refused;
use ring_core::shard::topic::command::{PERIOD_MIN, TopicError};
use ring_core::shard::topic::id::is_topic;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::proc::{Claimer, LONG_WAIT};
use super::{Claim, Proc, ProcOptions, ProcSettings};
use crate::error::Error;
use crate::node::Node;
use crate::request::HandlerError;

/// The inputs, outputs and limits of a serial processor. [`ProcessorSettings`] has all options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessorOptions {
    /// The input topics. With one topic, the proc (durable consumer) has the processor's name. With
    /// several topics, each topic has a proc named `{name}__{topic}`. If that proc does not exist,
    /// but the topic has a proc with the other of these two names, the processor uses the existing
    /// proc.
    pub from: Vec<String>,
    /// The output topics. Each receives all of the output.
    pub to: Vec<String>,
    /// The maximum number of records per run of the handler. Default: 1.
    pub count: u32,
    /// The maximum number of concurrent runs on this node. Each proc has at most one run at a time.
    /// Default: no further limit.
    pub concurrency: usize,
    /// The options of the procs. For existing procs, see [`ProcOptions`].
    pub proc: ProcOptions,
}

/// The options of a serial or a shared processor, for [`Node::processor_with`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct ProcessorSettings {
    from: Vec<String>,
    to: Vec<String>,
    count: u32,
    concurrency: Option<usize>,
    max_run_time: Option<Duration>,
    proc: ProcSettings,
}

/// A processor running on this node. Dropping it stops it without waiting. Its procs remain.
#[derive(Debug)]
#[must_use = "a processor stops when it is dropped"]
pub struct Processor {
    procs: Vec<Proc>,
    stop: watch::Sender<bool>,
    /// Receives the error that ended each loop. The channel closes when the last loop ends.
    ended: mpsc::UnboundedReceiver<Error>,
}

type Run = Pin<Box<dyn Future<Output = Result<Vec<Bytes>, HandlerError>> + Send>>;

/// The state shared by the loops of one processor.
struct Work {
    node: Node,
    options: ProcessorSettings,
    /// The reclaim timeout of each input topic's proc when the processor started.
    timeouts: BTreeMap<Bytes, Duration>,
    /// Whether the latest run of the handler was short enough for the node to prefetch claims.
    is_quick: AtomicBool,
    handler: Arc<dyn Fn(Claim) -> Run + Send + Sync>,
    executor: Handle,
    stop: watch::Sender<bool>,
    ended: mpsc::UnboundedSender<Error>,
}

impl Node {
    /// Starts a processor that runs `handler` on the records of the input topics. The bodies that
    /// the handler returns are committed atomically with the ack, so each record produces its
    /// output exactly once. Any number of nodes may run the same processor.
    ///
    /// After an error, a panic or a claim timeout, the records are redelivered, and a handler that
    /// is still running is cancelled by dropping its future. The handler's other side effects may
    /// therefore happen twice. The handler runs on the same executor as request handlers, and must
    /// not block.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for invalid options, and the errors of [`Proc::create`].
    pub async fn processor<F>(
        &self,
        name: &str,
        options: ProcessorOptions,
        handler: impl Fn(Claim) -> F + Send + Sync + 'static,
    ) -> Result<Processor, Error>
    where
        F: Future<Output = Result<Vec<Bytes>, HandlerError>> + Send + 'static,
    {
        self.processor_with(name, options.into(), handler).await
    }

    /// Like [`Node::processor`], with all options. A shared processor is a pool of workers for a
    /// job queue.
    ///
    /// ```
    /// # use libring::{Claim, Error, Node, ProcessorSettings};
    /// # async fn work(node: &Node) -> Result<(), Error> {
    /// let settings = ProcessorSettings::new(&["emails"]).shared().concurrency(64);
    /// let workers = node.processor_with("mail", settings, |job: Claim| async move {
    ///     println!("sending {:?}", job.logs[0].body);
    ///     Ok(Vec::new())
    /// });
    /// workers.await?.stop().await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Node::processor`].
    pub async fn processor_with<F>(
        &self,
        name: &str,
        options: ProcessorSettings,
        handler: impl Fn(Claim) -> F + Send + Sync + 'static,
    ) -> Result<Processor, Error>
    where
        F: Future<Output = Result<Vec<Bytes>, HandlerError>> + Send + 'static,
    {
        options.check()?;
        let (mut procs, mut timeouts) = (Vec::new(), BTreeMap::new());
        for topic in &options.from {
            let long = format!("{name}__{topic}");
            let (usual, other) =
                if options.from.len() > 1 { (&*long, name) } else { (name, &*long) };
            let known = self.topic(topic).procs().await?;
            let find = |name: &str| known.iter().find(|proc| proc.name == name);
            let name = if find(other).is_some() && find(usual).is_none() { other } else { usual };
            let proc = self.topic(topic).proc_with(name, options.proc.clone());
            let prepared = proc.prepare(find(name)).await;
            if matches!(prepared, Err(Error::Topic(TopicError::NameTaken))) {
                self.explain_name_taken(topic, name).await;
            }
            let timeout = prepared?;
            timeouts.extend(timeout.map(|timeout| (topic.clone().into(), timeout)));
            procs.push(self.topic(topic).existing_proc(name));
        }
        let lists = match options.slots() {
            slots if options.is_shared() || slots < procs.len() => vec![procs.clone(); slots],
            _ => procs.iter().map(|proc| vec![proc.clone()]).collect(),
        };
        let (stop, (end, ended)) = (watch::Sender::new(false), mpsc::unbounded_channel());
        let work = Arc::new(Work {
            node: self.clone(),
            options,
            timeouts,
            is_quick: AtomicBool::new(false),
            handler: Arc::new(move |claim| Box::pin(handler(claim))),
            executor: self.inner.executor().ok_or(Failure::Closed { maybe: false })?,
            stop: stop.clone(),
            ended: end,
        });
        for list in lists {
            self.spawn(Arc::clone(&work).serve(list));
        }
        Ok(Processor { procs, stop, ended })
    }

    /// Logs which of the two causes of [`TopicError::NameTaken`] applies.
    async fn explain_name_taken(&self, topic: &str, name: &str) {
        let Ok(found) = self.find_proc(name).await else { return };
        let owner = found.topic().name();
        let text = if owner == topic {
            format!("the proc {name:?} is shared: use ProcessorSettings::shared")
        } else {
            format!("the proc {name:?} belongs to the topic {owner:?}, not to {topic:?}")
        };
        self.warn_of_proc(&text);
    }
}

impl ProcessorOptions {
    /// Returns the default options for these input and output topics.
    #[must_use]
    pub fn new(from: &[&str], to: &[&str]) -> Self {
        let [from, to] = [from, to].map(|names| names.iter().map(|&name| name.into()).collect());
        Self { from, to, count: 1, concurrency: usize::MAX, proc: ProcOptions::default() }
    }
}

impl From<ProcessorOptions> for ProcessorSettings {
    fn from(ProcessorOptions { from, to, count, concurrency, proc }: ProcessorOptions) -> Self {
        let concurrency = Some(concurrency).filter(|&most| most < usize::MAX);
        Self { from, to, count, concurrency, max_run_time: None, proc: proc.into() }
    }
}

impl ProcessorSettings {
    /// Returns the default options for these input topics. [`ProcessorOptions::from`] describes the
    /// names of their procs.
    ///
    /// [`ProcessorOptions::from`]: ProcessorOptions#structfield.from
    pub fn new(from: &[&str]) -> Self {
        ProcessorOptions::new(from, &[]).into()
    }

    /// Sets the output topics. Each receives all of the output.
    pub fn to(self, topics: &[&str]) -> Self {
        Self { to: topics.iter().map(|&name| name.into()).collect(), ..self }
    }

    /// Sets the maximum number of records per run of the handler. Default: 1.
    pub fn count(self, count: u32) -> Self {
        Self { count, ..self }
    }

    /// Makes the procs [shared](ProcSettings::shared).
    pub fn shared(self) -> Self {
        Self { proc: self.proc.shared(), ..self }
    }

    /// Sets the maximum number of concurrent runs on this node. For shared procs it is 16 by
    /// default, and at most 4,096. A serial proc has at most one run at a time.
    pub fn concurrency(self, runs: usize) -> Self {
        Self { concurrency: Some(runs), ..self }
    }

    /// Sets the maximum duration of one run of the handler. Until this time has elapsed, the
    /// processor keeps extending the claim. It then cancels the handler and fails the claim.
    /// [`Duration::MAX`] means no limit. The default for shared procs is 1 h. The claims of serial
    /// procs are not extended by default. Extending a claim needs version 6 of the cluster's data
    /// format.
    pub fn max_run_time(self, time: Duration) -> Self {
        Self { max_run_time: Some(time), ..self }
    }

    /// Sets the options of the procs. This does not undo [`ProcessorSettings::shared`].
    pub fn proc(self, ProcSettings(given): ProcSettings) -> Self {
        let given = GivenOptions { shared: given.shared.or(self.proc.0.shared), ..given };
        Self { proc: given.into(), ..self }
    }

    fn is_shared(&self) -> bool {
        self.proc.0.shared == Some(true)
    }

    fn slots(&self) -> usize {
        self.concurrency.unwrap_or(if self.is_shared() { CONCURRENCY_DEFAULT } else { usize::MAX })
    }

    fn check(&self) -> Result<(), Refused> {
        let what = if self.from.is_empty() {
            "a processor without a topic to read from"
        } else if self.count == 0 || self.slots() == 0 {
            "a processor with a count or a concurrency of 0"
        } else if self.is_shared() && self.slots() > CONCURRENCY_MAX {
            "a shared processor with a concurrency above 4,096"
        } else if self.max_run_time == Some(Duration::ZERO) {
            "a processor with a max_run_time of 0"
        } else if !self.from.iter().chain(&self.to).all(|topic| is_topic(topic.as_bytes())) {
            "a topic of a processor: use letters, digits and _-.:, perhaps after {partition}"
        } else if [&self.from, &self.to]
            .iter()
            .any(|all| BTreeSet::from_iter(*all).len() < all.len())
        {
            "a processor that names a topic twice"
        } else {
            return Ok(());
        };
        Err(Refused::Invalid { what })
    }
}

impl Processor {
    /// The processor's procs, in the order of `from`.
    #[must_use]
    pub fn procs(&self) -> &[Proc] {
        &self.procs
    }

    /// Stops claiming records and waits for the runs in progress and their acks.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.ended.recv().await.is_some() {}
    }

    /// Resolves if the processor stops by itself, because one of its procs was destroyed or the
    /// node has stopped.
    pub async fn ended(&mut self) -> Error {
        self.ended.recv().await.unwrap_or(Failure::Closed { maybe: false }.into())
    }
}

impl Drop for Processor {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

impl Work {
    async fn serve(self: Arc<Self>, procs: Vec<Proc>) {
        // For a shared proc, a task in `ending` acks or fails the previous claim while the loop
        // runs the handler on the next claim.
        let (mut stop, mut ending) = (self.stop.subscribe(), JoinSet::new());
        loop {
            let claimed = tokio::select! {
                biased;
                _ = stop.wait_for(|&stops| stops) => break,
                claimed = self.claim(&procs) => claimed,
            };
            match claimed {
                Ok(Some(claim)) if claim.left() == Some(Duration::ZERO) => {
                    self.node.give_back(&claim.token);
                }
                Ok(Some(claim)) => self.process(claim, &mut ending).await,
                Ok(None) => {}
                Err(error) if may_pass(&error) => sleep(PAUSE_FIRST).await,
                Err(error) => {
                    // All loops may fail for the same reason, so only the first one logs it.
                    if !self.stop.send_replace(true) {
                        tracing::warn!(proc = procs[0].name(), %error, "a processor stops");
                    }
                    drop(self.ended.send(error));
                }
            }
        }
        ending.join_next().await;
    }

    async fn claim(&self, procs: &[Proc]) -> Result<Option<Claim>, Error> {
        let is_ahead = self.options.is_shared() && self.is_quick.load(Ordering::Relaxed);
        let ahead = if is_ahead { self.options.slots().try_into().unwrap_or(0) } else { 0 };
        self.node
            .claim(procs, self.options.count, LONG_WAIT, Claimer::Any { ahead })?
            .answer()
            .await
    }

    async fn process(self: &Arc<Self>, claim: Claim, ending: &mut JoinSet<()>) {
        let started = Instant::now();
        let Some(output) = self.run(&claim).await else {
            // The application's runtime has shut down. This does not count as a failed claim.
            self.node.give_back(&claim.token);
            self.stop.send_replace(true);
            return;
        };
        if !self.options.is_shared() {
            return Arc::clone(self).end(claim, output).await;
        }
        self.is_quick.store(started.elapsed() < AHEAD_RUN_TIME, Ordering::Relaxed);
        // Keep this claim open until the previous claim has been acked or failed.
        tokio::select! {
            biased;
            _ = ending.join_next() => {}
            _ = self.keep_open(&claim) => drop(ending.join_next().await),
        }
        ending.spawn(Arc::clone(self).end(claim, output));
    }

    /// Runs the handler. Returns `None` if its executor has shut down.
    async fn run(&self, claim: &Claim) -> Option<Result<Vec<Bytes>, String>> {
        let (handler, given) = (Arc::clone(&self.handler), claim.clone());
        let mut task = JoinSet::new(); // Aborts its task when dropped.
        task.spawn_on(async move { handler(given).await }, &self.executor);
        let joined = tokio::select! {
            biased;
            joined = task.join_next() => joined?,
            problem = self.time_out(claim) => return Some(Err(problem)),
        };
        match joined {
            Ok(output) => Some(output.map_err(|error| error.text)),
            Err(ended) if ended.is_cancelled() => None,
            Err(panic) => Some(Err(panic.to_string())),
        }
    }

    /// Waits until the handler must be cancelled, and returns the reason.
    async fn time_out(&self, claim: &Claim) -> String {
        let default = self.options.is_shared().then_some(RUN_TIME_DEFAULT);
        let Some(limit) = self.options.max_run_time.or(default) else {
            // The handler may extend the claim itself.
            while claim.left() != Some(Duration::ZERO) {
                sleep(claim.left().unwrap_or(Duration::MAX)).await;
            }
            return "the handler took longer than reclaim_timeout".into();
        };
        let lost = timeout(limit, self.keep_open(claim)).await;
        lost.unwrap_or_else(|_| format!("the handler took longer than max_run_time ({limit:?})"))
    }

    /// Extends a claim whenever a third of its timeout has passed. Returns only if the claim is
    /// lost. The result is the reason for the loss.
    async fn keep_open(&self, claim: &Claim) -> String {
        let Some(first) = claim.left() else { return pending().await };
        let time = self.timeouts.get(&claim.token.topic).map_or(first, |&time| time.max(first));
        let time = time.max(Duration::from_nanos(PERIOD_MIN));
        let left = || claim.left().unwrap_or_default();
        loop {
            sleep(left().saturating_sub(time / 3 * 2)).await;
            let extended = timeout(left(), claim.extend(time)).await;
            match extended.unwrap_or(Err(Failure::Deadline.into())) {
                Ok(()) => {}
                // The handler has acked the claim itself.
                Err(Error::Topic(TopicError::Acked)) => return pending().await,
                Err(error) => {
                    let is_lost = matches!(error, Error::Topic(_));
                    if !is_lost {
                        sleep(PAUSE_FIRST.min(left())).await;
                    }
                    if is_lost || left().is_zero() {
                        return format!("the claim could not be extended: {error}");
                    }
                }
            }
        }
    }

    /// Acks a claim and commits the handler's output. Fails the claim if the handler failed or its
    /// output is rejected.
    async fn end(self: Arc<Self>, claim: Claim, output: Result<Vec<Bytes>, String>) {
        let acked = match output {
            Ok(bodies) if bodies.is_empty() && claim.is_reclaimed.load(Ordering::Relaxed) => return,
            Ok(bodies) => self.ack(&claim, bodies).await,
            Err(problem) => Err(problem),
        };
        let Err(problem) = acked else { return };
        tracing::warn!(claim = %claim.token, log = %claim.logs[0].id, problem, "a processor failed");
        if !claim.has_backoff {
            // Pause before failing the claim, and keep it open meanwhile. Otherwise other nodes
            // would retry immediately and exhaust `max_reclaims`.
            let pause = PAUSE_FIRST * (1 << claim.reclaims.min(DOUBLINGS_MAX));
            sleep(claim.left().map_or(pause, |left| left.min(pause))).await;
        }
        // Any remaining error means that the claim has ended or the node has stopped.
        drop(self.retry(|| claim.reclaim_with(None, Some(&problem))).await);
    }

    /// Commits the handler's output with the ack. Returns an error only if the output itself caused
    /// the commit to fail.
    async fn ack(&self, claim: &Claim, bodies: Vec<Bytes>) -> Result<(), String> {
        let mut logs = Vec::new();
        for topic in &self.options.to {
            logs.extend(bodies.iter().map(|body| (topic.clone(), body.clone())));
        }
        let attempts = AtomicUsize::new(0);
        let mut acked = pin!(self.retry(|| {
            attempts.fetch_add(1, Ordering::Relaxed);
            claim.ack_commit(logs.clone())
        }));
        let time_limit = claim.left().map_or(Duration::MAX, |left| left / 4 * 3);
        let result = match timeout(time_limit, &mut acked).await {
            Ok(result) => result,
            Err(_) => {
                // Release the claim, so that an outage of the output's shard does not count as a
                // failed claim. The ack and the release now race, and only the first to commit
                // takes effect.
                self.node.give_back(&claim.token);
                acked.await
            }
        };
        // After a retry, the earlier attempt may have committed the output.
        let expects_ids = !logs.is_empty() && attempts.load(Ordering::Relaxed) == 1;
        match result {
            Ok(ids) if ids.is_empty() && expects_ids => {
                tracing::warn!(
                    claim = %claim.token,
                    "a handler's output is discarded, because its claim was already acked: \
                     append the output in the transaction that acks"
                );
                Ok(())
            }
            Ok(_) | Err(Error::Topic(TopicError::NoProc)) => Ok(()),
            Err(error) if !is_fault_of_output(&error) => {
                self.node.give_back(&claim.token);
                tracing::warn!(
                    claim = %claim.token,
                    %error,
                    "a handler succeeded, but its ack did not: the records may be delivered again"
                );
                Ok(())
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Retries a call on a claim until it has a definite outcome or the processor stops.
    async fn retry<T, F>(&self, call: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        loop {
            match call().await {
                Err(error) if may_pass(&error) && !*self.stop.borrow() => sleep(PAUSE_FIRST).await,
                result => return result,
            }
        }
    }
}

/// Whether an error is transient: caused by an outage or by load.
fn may_pass(error: &Error) -> bool {
    matches!(
        error,
        Error::Refused(Refused::Full { .. })
            | Error::Failed(Failure::Deadline | Failure::OutcomeUnknown | Failure::Locked)
    )
}

/// Whether an ack failed because of the handler's output. Other causes are an outage, the end of
/// the claim, and a stopped node.
fn is_fault_of_output(error: &Error) -> bool {
    let has_ended = matches!(
        error,
        Error::Topic(TopicError::Fenced)
            | Error::Failed(Failure::Closed { .. })
            | Error::Refused(Refused::Halted)
    );
    !has_ended && !may_pass(error)
}

/// The backoff after the first failure. It doubles with each failure, up to 2.56 s.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 7;
/// The default concurrency of a shared processor.
const CONCURRENCY_DEFAULT: usize = 16;
const CONCURRENCY_MAX: usize = 4096;
/// The default `max_run_time` of a shared processor.
const RUN_TIME_DEFAULT: Duration = Duration::from_secs(3600);
