//! Processors: handlers that claim logs by themselves, and commit their output with the ack.
//!
//! The loops run on the node's own threads, and each run of a handler is a task of its own. So a
//! handler that panics or hangs cannot keep its claim from being ended.

use std::collections::BTreeSet;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Failure;
use ring_core::error::Refused;
use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::id::is_topic;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::proc::LONG_WAIT;
use super::{Claim, Proc, ProcOptions};
use crate::error::Error;
use crate::node::Node;
use crate::request::HandlerError;

/// What a processor reads and writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessorOptions {
    /// The topics that it reads. With one its proc has the processor's name. With several each has
    /// a proc `{name}__{topic}`. A topic that has the other of these two procs goes on with it.
    pub from: Vec<String>,
    /// The topics that get its output, each all of it.
    pub to: Vec<String>,
    /// Most logs in one run of the handler. Default: 1.
    pub count: u32,
    /// Most runs at once on this node. A proc has one at a time. Default: no other limit.
    pub concurrency: usize,
    /// The options of its procs. For procs that exist see [`ProcOptions`].
    pub proc: ProcOptions,
}

/// A handler at work on this node. To drop it is to stop it, without waiting. Its procs stay.
#[derive(Debug)]
#[must_use = "a processor stops when it is dropped"]
pub struct Processor {
    procs: Vec<Proc>,
    stop: watch::Sender<bool>,
    /// Why loops have ended by themselves. It closes with the last loop.
    ended: mpsc::UnboundedReceiver<Error>,
}

type Run = Pin<Box<dyn Future<Output = Result<Vec<Bytes>, HandlerError>> + Send>>;

/// What the loops of one processor share.
struct Work {
    node: Node,
    options: ProcessorOptions,
    handler: Arc<dyn Fn(Claim) -> Run + Send + Sync>,
    executor: Handle,
    stop: watch::Sender<bool>,
    ended: mpsc::UnboundedSender<Error>,
}

impl Node {
    /// Runs `handler` on the logs of some topics. The bodies that it answers are committed together
    /// with the ack, so each log has its output exactly once. Any nodes may run the same processor.
    ///
    /// After an error, a panic or the claim's time-out the logs are handed out again, and a handler
    /// that still runs is dropped where it waits. Its other effects may therefore happen twice. It
    /// runs where the handlers of requests do, and must not block.
    ///
    /// # Errors
    /// Those of [`Proc::create`]; [`Refused::Invalid`] for options that cannot work.
    pub async fn processor<F>(
        &self,
        name: &str,
        options: ProcessorOptions,
        handler: impl Fn(Claim) -> F + Send + Sync + 'static,
    ) -> Result<Processor, Error>
    where
        F: Future<Output = Result<Vec<Bytes>, HandlerError>> + Send + 'static,
    {
        options.check()?;
        let mut procs = Vec::new();
        for topic in &options.from {
            let long = format!("{name}__{topic}");
            let (usual, other) =
                if options.from.len() > 1 { (&*long, name) } else { (name, &*long) };
            let known = self.topic(topic).procs().await?;
            let find = |name: &str| known.iter().find(|proc| proc.name == name);
            let name = if find(other).is_some() && find(usual).is_none() { other } else { usual };
            self.topic(topic).proc(name, options.proc.clone()).prepare(find(name)).await?;
            procs.push(self.topic(topic).existing_proc(name));
        }
        let lists = match options.concurrency {
            few if few < procs.len() => vec![procs.clone(); few],
            _ => procs.iter().map(|proc| vec![proc.clone()]).collect(),
        };
        let (stop, (end, ended)) = (watch::Sender::new(false), mpsc::unbounded_channel());
        let work = Arc::new(Work {
            node: self.clone(),
            options,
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
}

impl ProcessorOptions {
    /// From these topics to those, with all defaults.
    #[must_use]
    pub fn new(from: &[&str], to: &[&str]) -> Self {
        let [from, to] = [from, to].map(|names| names.iter().map(|&name| name.into()).collect());
        Self { from, to, count: 1, concurrency: usize::MAX, proc: ProcOptions::default() }
    }

    fn check(&self) -> Result<(), Refused> {
        let what = if self.from.is_empty() {
            "a processor without a topic to read from"
        } else if self.count == 0 || self.concurrency == 0 {
            "a processor with a count or a concurrency of 0"
        } else if !self.from.iter().chain(&self.to).all(|topic| is_topic(topic.as_bytes())) {
            "a topic of a processor: use letters, digits, _ and -, perhaps after {partition}"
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
    /// Its procs, in the order of `from`.
    #[must_use]
    pub fn procs(&self) -> &[Proc] {
        &self.procs
    }

    /// Claims no more logs, and waits for the runs under way.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        while self.ended.recv().await.is_some() {}
    }

    /// Resolves when it stops by itself: one of its procs was destroyed, or the node has ended.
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
        let mut stop = self.stop.subscribe();
        loop {
            let claimed = tokio::select! {
                biased;
                _ = stop.wait_for(|&stops| stops) => return,
                claimed = self.node.available(&procs, self.options.count, LONG_WAIT) => claimed,
            };
            match claimed {
                Ok(Some(claim)) => self.process(claim).await,
                Ok(None) => {}
                Err(error) if may_pass(&error) => sleep(PAUSE_FIRST).await,
                Err(error) => {
                    tracing::warn!(proc = procs[0].name(), %error, "a processor stops");
                    self.stop.send_replace(true);
                    return drop(self.ended.send(error));
                }
            }
        }
    }

    async fn process(&self, claim: Claim) {
        if claim.left() == Some(Duration::ZERO) {
            return self.node.give_back(&claim.token);
        }
        let Err(problem) = self.run(&claim).await else { return };
        tracing::warn!(claim = %claim.token, log = %claim.logs[0].id, problem, "a processor failed");
        // The claim is kept through the pause, so that other nodes do not use up the tries at once.
        let pause = PAUSE_FIRST * (1 << claim.reclaims.min(DOUBLINGS_MAX));
        sleep(claim.left().map_or(pause, |left| left.min(pause))).await;
        // Whatever else it meets has ended the claim, or the node.
        drop(self.retry(|| claim.reclaim()).await);
    }

    /// Runs the handler and commits its output. An error says what went wrong.
    async fn run(&self, claim: &Claim) -> Result<(), String> {
        let (handler, given) = (Arc::clone(&self.handler), claim.clone());
        let mut task = JoinSet::new(); // It aborts its task when it is dropped.
        task.spawn_on(async move { handler(given).await }, &self.executor);
        let bodies = match timeout(claim.left().unwrap_or(Duration::MAX), task.join_next()).await {
            Ok(Some(Ok(output))) => output.map_err(|error| error.text)?,
            // The application's runtime has ended. That is no fault of the logs.
            Ok(Some(Err(ended))) if ended.is_cancelled() => {
                self.node.give_back(&claim.token);
                self.stop.send_replace(true);
                return Ok(());
            }
            Ok(Some(Err(panic))) => return Err(panic.to_string()),
            Ok(None) | Err(_) => return Err("the handler took longer than reclaim_timeout".into()),
        };
        let mut logs = Vec::new();
        for topic in &self.options.to {
            logs.extend(bodies.iter().map(|body| (topic.clone(), body.clone())));
        }
        let mut acked = pin!(self.retry(|| claim.ack_commit(logs.clone())));
        let time_limit = claim.left().map_or(Duration::MAX, |left| left / 4 * 3);
        let result = match timeout(time_limit, &mut acked).await {
            Ok(result) => result,
            Err(_) => {
                // Nor is an outage of the output's shard. The first of ack and return counts.
                self.node.give_back(&claim.token);
                acked.await
            }
        };
        match result {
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

    /// Repeats a call on a claim until it has a clear outcome, or the processor stops.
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

/// Whether an error comes of an outage or of load.
fn may_pass(error: &Error) -> bool {
    matches!(
        error,
        Error::Refused(Refused::Full { .. })
            | Error::Failed(Failure::Deadline | Failure::OutcomeUnknown | Failure::Locked)
    )
}

/// Whether an ack failed because of what the handler returned, and not because of an outage, the
/// end of the claim or the end of the node.
fn is_fault_of_output(error: &Error) -> bool {
    let has_ended = matches!(
        error,
        Error::Topic(TopicError::Fenced)
            | Error::Failed(Failure::Closed { .. })
            | Error::Refused(Refused::Halted)
    );
    !has_ended && !may_pass(error)
}

/// The pause after a first failure. It doubles with each, up to 2.56 s.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 7;
