//! `ring topic work`: runs a command for each record of a proc (durable consumer). The worker
//! *claims* each record, which reserves the record for a limited time.
//!
//! The worker does not use [`libring::Processor`], because that type cancels a handler by dropping
//! it and fails the claim at once. A child process takes time to stop, and must have exited before
//! its record is released.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Args;
use libring::{Action, Backoff, Claim, Diagnostics, Error, Node, Proc, ProcOp};
use libring::{TopicAction, TopicError};
use ring_core::shard::topic::headers::ERROR_BYTES_MAX;
use serde_json::Map;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::options::{ProcFlags, Timeout, parse_timeout};
use super::procs::refused;
use super::record::put_headers;
use crate::child::countdown::Reserve;
use crate::child::job::{Ended, Job};
use crate::exit::{Code, Stop, explain, is_transient, say};
use crate::process::{Signals, raise_descriptor_limit};
use crate::text;

/// `ring topic work`.
#[derive(Debug, Args)]
pub(super) struct Work {
    /// The topic
    topic: String,
    /// The proc; created if it does not exist
    proc: String,
    /// Maximum number of commands at a time; more than 1 needs a shared proc [default: 16 for a
    /// shared proc]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=4096))]
    concurrency: Option<u16>,
    /// Time after which a command is stopped and its attempt fails, or "never"
    #[arg(long, value_name = "TIME", value_parser = parse_timeout, default_value = "1h")]
    max_run_time: Timeout,
    /// Exit when the proc has no unfinished record; scheduled records do not count
    #[arg(long)]
    until_done: bool,
    #[command(flatten)]
    options: ProcFlags,
    /// The command, with its arguments. It gets the body on stdin, and RING_RECORD_ID, RING_TOPIC,
    /// RING_PROC, RING_ATTEMPTS, RING_CLAIM, RING_HEADERS and `RING_HEADER_<NAME>` in its
    /// environment. Exit code 0 acks the record
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// The state that the loops of a worker share.
struct Worker {
    node: Node,
    proc: Proc,
    command: Vec<OsString>,
    max_run_time: Duration,
    /// The duration of each claim extension. It is the proc's reclaim timeout, as read when the
    /// worker started.
    period: Duration,
    has_backoff: bool,
    phase: watch::Sender<Phase>,
    /// Whether the worker has already reported that the proc is disabled.
    is_disabled: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    /// No more records are claimed.
    Draining,
    /// The running commands are being stopped.
    Aborting,
}

/// How an attempt ends.
enum Verdict {
    Ack,
    Fail { reason: String, stderr: Vec<u8> },
    Release,
}

/// Runs the worker until a signal arrives or an error ends it.
pub(super) async fn run(node: &Node, args: &Work) -> Result<(), Stop> {
    raise_descriptor_limit();
    let (worker, concurrency) = Worker::prepare(node, args).await?;
    let (worker, mut signals, mut loops) = (Arc::new(worker), Signals::new()?, JoinSet::new());
    for _ in 0..concurrency {
        loops.spawn(Arc::clone(&worker).serve());
    }
    if args.until_done {
        loops.spawn(Arc::clone(&worker).until_done());
    }
    let signalled = async {
        signals.stop().await;
        worker.enter(Phase::Draining);
        say("stopping after the commands that are running; a second signal aborts them");
        signals.stop_again().await;
        worker.enter(Phase::Aborting);
        pending().await
    };
    let ended = async {
        let mut result = Ok(());
        while let Some(ended) = loops.join_next().await {
            worker.enter(Phase::Draining);
            result = result.and(ended.expect("a loop neither panics nor is aborted"));
        }
        result
    };
    let result = tokio::select! {
        result = ended => result,
        never = signalled => never,
    };
    // Closing the node releases the claims that were granted to the cancelled calls.
    drop(node.clone().close().await);
    let is_aborted = *worker.phase.borrow() == Phase::Aborting;
    if is_aborted { result.and(Err(Stop::Silent(Code::Cancelled))) } else { result }
}

/// Fails if the proc belongs to another topic. Lookup errors are ignored here, because creating the
/// proc reports any lasting problem.
async fn check_name(node: &Node, args: &Work) -> Result<(), Stop> {
    let Ok(found) = node.find_proc(&args.proc).await else { return Ok(()) };
    let (name, owner, topic) = (&args.proc, found.topic().name(), args.topic.as_str());
    if owner == topic || found.inspect().await.is_err() {
        return Ok(());
    }
    let text = format!(
        "the proc \"{name}\" belongs to the topic \"{owner}\", not to \"{topic}\": \
         correct the topic, or choose another name"
    );
    Err(Stop::new(Code::Refused, text))
}

impl Worker {
    /// Creates or configures the proc. Returns the worker and its concurrency.
    async fn prepare(node: &Node, args: &Work) -> Result<(Self, u16), Stop> {
        let topic = node.topic(&args.topic);
        let proc = topic.existing_proc(&args.proc);
        let failed = |error| refused("work on proc", args.proc.as_bytes(), &error);
        let is_shared = match proc.status().await {
            Err(Error::Topic(TopicError::NoProc)) => {
                check_name(node, args).await?;
                args.options.shared
            }
            found => found.map_err(failed)?.is_shared,
        };
        let concurrency = args.concurrency.unwrap_or(if is_shared { 16 } else { 1 });
        if concurrency > 1 && !is_shared {
            let text = "--concurrency above 1 needs a shared proc: create one with --shared";
            return Err(Stop::new(Code::Usage, text));
        }
        if args.until_done && matches!(topic.info().await, Err(Error::Topic(TopicError::NoTopic))) {
            say(&format!("the topic \"{}\" does not exist: check its name", args.topic));
        }
        args.options.apply(&topic, &args.proc).await.map_err(failed)?;
        let status = proc.status().await.map_err(failed)?;
        let worker = Self {
            node: node.clone(),
            proc,
            command: args.command.clone(),
            max_run_time: args.max_run_time.0.map_or(Duration::MAX, Duration::from_nanos),
            period: status.info.rules.reclaim_timeout.map_or(PERIOD, Duration::from_nanos),
            has_backoff: is_shared || status.backoff != Backoff::default(),
            phase: watch::Sender::new(Phase::Working),
            is_disabled: AtomicBool::new(false),
        };
        Ok((worker, concurrency))
    }

    /// Claims and processes one record at a time.
    async fn serve(self: Arc<Self>) -> Result<(), Stop> {
        loop {
            let claimed = tokio::select! {
                biased;
                () = self.reached(Phase::Draining) => return Ok(()),
                claimed = self.claim() => claimed,
            };
            match claimed {
                Ok(Some(claim)) => self.process(&claim).await?,
                Ok(None) => {}
                Err(error) if is_transient(&error) => sleep(Diagnostics::RETRY_PAUSE).await,
                Err(error) => return Err(self.failed(&error)),
            }
        }
    }

    /// Returns when the proc has no unfinished record. Fails if the proc is disabled while records
    /// remain.
    async fn until_done(self: Arc<Self>) -> Result<(), Stop> {
        let done = self.retry(|| async {
            self.node.wait_for_procs(&[self.proc.name()], LONG_WAIT).await?;
            let info = self.proc.inspect().await?;
            if info.is_disabled && info.lag > 0 { Err(TopicError::Disabled.into()) } else { Ok(()) }
        });
        tokio::select! {
            biased;
            () = self.reached(Phase::Draining) => Ok(()),
            done = done => done.map_err(|error| self.failed(&error)),
        }
    }

    async fn claim(&self) -> Result<Option<Claim>, Error> {
        let claimed = match self.proc.claim(1, LONG_WAIT).await {
            Err(Error::Topic(TopicError::Disabled)) => {
                if !self.is_disabled.swap(true, Ordering::Relaxed) {
                    say(&libring::explain_disabled(self.proc.topic().name(), self.proc.name()));
                }
                self.node.available(std::slice::from_ref(&self.proc), 1, LONG_WAIT).await?
            }
            claimed => claimed?,
        };
        if claimed.is_some() {
            self.is_disabled.store(false, Ordering::Relaxed);
        }
        Ok(claimed)
    }

    /// Runs the command for a claim, and ends the claim.
    async fn process(&self, claim: &Claim) -> Result<(), Stop> {
        let (verdict, result) = match self.attempt(claim).await {
            Ok(verdict) => (verdict, Ok(())),
            Err(stop) => {
                self.enter(Phase::Draining);
                (Verdict::Release, Err(stop))
            }
        };
        let id = claim.logs[0].id;
        let ended = match verdict {
            Verdict::Ack => self.retry(|| claim.ack()).await,
            Verdict::Release => self.release(claim).await,
            Verdict::Fail { reason, stderr } => {
                say(&format!("record {id} failed: {reason}"));
                if !self.has_backoff {
                    // Without a pause, a brief fault would exhaust `max_reclaims` at once.
                    let pause = PAUSE_FIRST * (1 << claim.reclaims.min(DOUBLINGS_MAX));
                    sleep(pause.min(claim.left().unwrap_or(pause))).await;
                }
                let error = error_text(&reason, &stderr);
                match self.retry(|| claim.reclaim_with(None, Some(&error))).await {
                    Err(Error::Topic(_)) => Ok(()), // The claim has already ended.
                    failed => failed,
                }
            }
        };
        if let Err(error) = ended {
            say(&format!("record {id} may be delivered again: {}", explain(&error)));
        }
        result
    }

    async fn attempt(&self, claim: &Claim) -> Result<Verdict, Stop> {
        // If the claim arrived late and has little time left, extend it before the command starts.
        if claim.left().is_some_and(|left| left < self.period / 2) {
            match claim.extend(self.period).await {
                Ok(()) => {}
                Err(error) if is_transient(&error) => return Ok(Verdict::Release),
                Err(Error::Topic(_)) => return Ok(Verdict::Release),
                Err(error) => return Err(self.failed(&error)),
            }
        }
        let job = Job {
            command: &self.command,
            variables: self.variables(claim),
            stdin: &claim.logs[0].body,
            reserve: Reserve::new(self.period, None).expect("the default grace period fits"),
            kept_bytes: ERROR_BYTES_MAX,
        };
        let is_acked = AtomicBool::new(false);
        let left = || claim.left().filter(|_| !is_acked.load(Ordering::Relaxed)).unwrap_or(NEVER);
        let mut reason = Some(String::from("the claim could not be extended in time"));
        let stop = async {
            reason = tokio::select! {
                () = self.reached(Phase::Aborting) => None,
                () = sleep(self.max_run_time) => {
                    Some(format!("it took longer than --max-run-time ({:?})", self.max_run_time))
                }
                error = self.keep_open(claim, &is_acked) => {
                    Some(format!("the claim is lost: {error}"))
                }
            };
        };
        let Ended { code, stderr } = job.run(left, stop).await?;
        Ok(match (code, reason) {
            (Some(0), _) => Verdict::Ack,
            (Some(code), _) => Verdict::Fail { reason: format!("exit code {code}"), stderr },
            (None, Some(reason)) => {
                Verdict::Fail { reason: format!("the command was stopped: {reason}"), stderr }
            }
            (None, None) => Verdict::Release,
        })
    }

    /// Extends a claim repeatedly, and returns only if the shard reports that the claim is lost. If
    /// extensions keep failing for another reason, the guard (the helper process that runs the
    /// command) stops the command before the claim times out.
    async fn keep_open(&self, claim: &Claim, is_acked: &AtomicBool) -> TopicError {
        loop {
            let spare = claim.left().unwrap_or(NEVER).saturating_sub(self.period / 3 * 2);
            sleep(spare.clamp(PAUSE_FIRST, CHECK_INTERVAL)).await;
            match claim.extend(self.period).await {
                Err(Error::Topic(TopicError::Acked)) => {
                    is_acked.store(true, Ordering::Relaxed); // The command itself has acked.
                    return pending().await;
                }
                Err(Error::Topic(error)) => return error,
                Ok(()) | Err(_) => {}
            }
        }
    }

    fn variables(&self, claim: &Claim) -> BTreeMap<OsString, Option<String>> {
        // This worker may itself be the command of another worker. Unset the header variables that
        // it inherited, because they describe a different record.
        let inherited = env::vars_os().map(|(name, _)| (name, None));
        let mut all: BTreeMap<_, _> = inherited
            .filter(|(name, _)| name.as_encoded_bytes().starts_with(HEADER.as_bytes()))
            .collect();
        let (headers, mut exact) = (claim.headers(0), Map::new());
        for (name, value) in headers.iter() {
            let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_").to_uppercase();
            if let Some(value) = str::from_utf8(value).ok().filter(|it| !it.contains('\0')) {
                all.insert(format!("{HEADER}{name}").into(), Some(value.into()));
            }
        }
        put_headers(&mut exact, &headers);
        let own = [
            ("RING_TOPIC", self.proc.topic().name().into()),
            ("RING_PROC", self.proc.name().into()),
            ("RING_RECORD_ID", claim.logs[0].id.to_string()),
            ("RING_ATTEMPTS", claim.reclaims.to_string()),
            ("RING_CLAIM", claim.token.to_string()),
            ("RING_HEADERS", text::json_text(&exact.into())),
        ];
        all.extend(own.map(|(name, value)| (name.into(), Some(value))));
        all
    }

    /// Ends a claim without counting an attempt. Unlike [`Node::give_back`], it waits for the
    /// result, because the worker may be about to exit.
    async fn release(&self, claim: &Claim) -> Result<(), Error> {
        let op = ProcOp::Return { id: claim.token.id, holder: None };
        let action = Action::Topic(TopicAction::Proc { name: claim.token.name.clone(), op });
        let (done, answer) = oneshot::channel();
        let done = move |_, result| drop(done.send(result));
        self.node.submit(self.proc.topic().name(), action, None, done)?;
        answer.await.map_or(Ok(()), |result| result.map(drop))
    }

    /// Repeats a call until it has a definite outcome or the worker aborts.
    async fn retry<F>(&self, call: impl Fn() -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>>,
    {
        loop {
            match call().await {
                Err(error) if is_transient(&error) && *self.phase.borrow() != Phase::Aborting => {}
                result => return result,
            }
            sleep(Diagnostics::RETRY_PAUSE).await;
        }
    }

    fn enter(&self, phase: Phase) {
        self.phase.send_modify(|now| *now = phase.max(*now));
    }

    async fn reached(&self, phase: Phase) {
        drop(self.phase.subscribe().wait_for(|now| *now >= phase).await);
    }

    fn failed(&self, error: &Error) -> Stop {
        refused("work on proc", self.proc.name().as_bytes(), error)
    }
}

/// Builds the error text of a dead letter: the reason for the failure, followed by the end of
/// stderr. The start of stderr is dropped if the text would exceed `ERROR_BYTES_MAX`.
fn error_text(reason: &str, stderr: &[u8]) -> String {
    let stderr = String::from_utf8_lossy(stderr);
    let (stderr, room) = (stderr.trim(), ERROR_BYTES_MAX.saturating_sub(reason.len() + 2));
    match &stderr[stderr.ceil_char_boundary(stderr.len().saturating_sub(room))..] {
        "" => reason.into(),
        end => format!("{reason}: {end}"),
    }
}

const HEADER: &str = "RING_HEADER_";
/// The duration of one long poll.
const LONG_WAIT: Duration = Duration::from_secs(30);
/// The duration of each claim extension if the proc had no reclaim timeout when the worker started.
const PERIOD: Duration = Duration::from_secs(10);
/// The maximum pause between two extensions of a claim. Each extension also checks whether the
/// claim has been lost.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The value used as a claim's remaining time if the claim cannot time out.
const NEVER: Duration = Duration::from_secs(3650 * 86_400);
/// The pause after the first failure in a proc without a backoff. The pause doubles with each
/// further failure, up to 2.56 s.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 7;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_text_keeps_the_reason_and_the_end_of_stderr() {
        assert_eq!(error_text("exit code 1", b" \n"), "exit code 1");
        let text = error_text("exit code 1", &[&[0xff; 1000][..], b"the cause\n"].concat());
        assert!(text.starts_with("exit code 1: ") && text.ends_with("the cause"), "{text}");
        assert!(text.len() <= ERROR_BYTES_MAX);
    }
}
