//! `ring topic work`: runs a command for each record of a proc. `ring queue work` runs the same
//! worker.
//!
//! The library's worker loop claims the records and keeps the claims open. A command takes time to
//! stop, and must have exited before its record is released, so this file aborts that loop only
//! when no command runs.

pub(super) mod environment;
pub(crate) mod job_files;

use std::ffi::OsString;
use std::future::pending;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use libring::diagnostics::Diagnostics;
use libring::errors::TopicError;
use libring::raw::work::{Cancellation, Outcome, Prepared, Report, Run};
use libring::{Error, Node, Proc, ProcessorSettings};
use ring_core::shard::topic::headers::ERROR_BYTES_MAX;
use ring_core::shard::topic::job::attempt::STACK_BYTES_MAX;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::Signal;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::environment::Environment;
use self::job_files::JobFiles;
use super::options::{ProcFlags, Timeout, parse_timeout};
use super::procs::refused;
use crate::child::countdown::Reserve;
use crate::child::job::{Ended, Job};
use crate::exit::{Code, Stop, explain, is_transient, warn};
use crate::flags::Common;
use crate::process::{Signals, raise_descriptor_limit};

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

/// What a worker claims.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Records,
    /// The jobs of a queue. A command can postpone its job by this time.
    Jobs {
        postpone: Duration,
    },
}

/// The state that the runs of a worker share.
struct Worker {
    kind: Kind,
    proc: Proc,
    command: Vec<OsString>,
    environment: Environment,
    phase: watch::Sender<Phase>,
    /// Each run holds a receiver until the loop has its outcome.
    running: watch::Sender<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    /// No more records are claimed.
    Draining,
    /// Like `Draining`, after a stop signal.
    Signalled,
    /// The running commands are being stopped.
    Aborting,
}

pub(super) async fn run(node: &Node, common: &Common, args: &Work) -> Result<(), Stop> {
    let prepared = prepare(node, args).await?;
    run_prepared(node, common, prepared, Kind::Records, &args.command, args.until_done).await
}

/// Runs a worker until a signal arrives or an error ends it.
pub(crate) async fn run_prepared(
    node: &Node,
    common: &Common,
    prepared: Prepared,
    kind: Kind,
    command: &[OsString],
    until_done: bool,
) -> Result<(), Stop> {
    raise_descriptor_limit();
    let mut signals = Signals::new()?.with_hangup()?;
    let worker = Arc::new(Worker {
        kind,
        proc: prepared.procs()[0].clone(),
        command: command.to_vec(),
        environment: Environment::new(common),
        phase: watch::Sender::new(Phase::Working),
        running: watch::Sender::new(()),
    });
    let signalled = async {
        signals.stop().await;
        worker.enter(Phase::Signalled);
        warn("stopping after the commands that are running; a second signal aborts them");
        signals.stop_again().await;
        worker.enter(Phase::Aborting);
        pending().await
    };
    let result = tokio::select! {
        result = worker.serve(prepared.wait_for_cancelled_runs(), until_done) => result,
        never = signalled => never,
    };
    // Closing the node releases the claims that were granted to the cancelled calls.
    drop(node.clone().close().await);
    let is_aborted = *worker.phase.borrow() == Phase::Aborting;
    if is_aborted { result.and(Err(Stop::Silent(Code::Cancelled))) } else { result }
}

/// Creates or configures the proc.
async fn prepare(node: &Node, args: &Work) -> Result<Prepared, Stop> {
    let topic = node.topic(&args.topic);
    let failed = |error| refused("work on proc", args.proc.as_bytes(), &error);
    let is_shared = match topic.existing_proc(&args.proc).status().await {
        Err(Error::Topic(TopicError::NoProc)) => {
            check_name(node, args).await?;
            args.options.shared
        }
        found => found.map_err(failed)?.is_shared,
    };
    let limit = args.max_run_time.0.map_or(Duration::MAX, Duration::from_nanos);
    let mut settings = ProcessorSettings::new(&[&args.topic]).max_run_time(limit);
    if is_shared {
        settings = settings.shared();
        settings = args.concurrency.into_iter().fold(settings, |it, n| it.concurrency(n.into()));
    } else if args.concurrency > Some(1) {
        let text = "--concurrency above 1 needs a shared proc: create one with --shared";
        return Err(Stop::new(Code::Usage, text));
    }
    if args.until_done && matches!(topic.status().await, Err(Error::Topic(TopicError::NoTopic))) {
        warn(&format!("the topic \"{}\" does not exist: check its name", args.topic));
    }
    args.options.apply(&topic, &args.proc).await.map_err(failed)?;
    let prepared = node.prepare_work(&args.proc, settings).await;
    prepared.map_err(|failure| failed(failure.error))
}

/// Fails if the proc belongs to another topic. Lookup errors are ignored here, because creating the
/// proc reports any lasting problem.
async fn check_name(node: &Node, args: &Work) -> Result<(), Stop> {
    let Ok(found) = node.find_proc(&args.proc).await else { return Ok(()) };
    let (name, owner, topic) = (&args.proc, found.topic().name(), args.topic.as_str());
    if owner == topic || found.status().await.is_err() {
        return Ok(());
    }
    let text = format!(
        "the proc \"{name}\" belongs to the topic \"{owner}\", not to \"{topic}\": \
         correct the topic, or choose another name"
    );
    Err(Stop::new(Code::Refused, text))
}

impl Worker {
    /// Runs the loop to its end, and returns the first error.
    async fn serve(self: &Arc<Self>, prepared: Prepared, until_done: bool) -> Result<(), Stop> {
        let (offer, mut offers) = mpsc::unbounded_channel(); // bounded by the loop's concurrency
        let (end, mut ended) = oneshot::channel();
        let work = prepared.start(move |run| drop(offer.send(run)), |error| drop(end.send(error)));
        let (mut tasks, mut result, mut is_stopping) = (JoinSet::new(), Ok(()), false);
        if until_done {
            tasks.spawn(Arc::clone(self).until_done());
        }
        let mut aborted = pin!(async {
            self.reached(Phase::Aborting).await;
            self.running.closed().await;
            work.abort();
            pending().await
        });
        let error = loop {
            tokio::select! {
                biased;
                () = self.reached(Phase::Draining), if !is_stopping => {
                    is_stopping = true;
                    work.stop(None);
                }
                Some(task) = tasks.join_next() => {
                    result = result.and(task.expect("a task neither panics nor is aborted"));
                }
                Some(run) = offers.recv() => drop(tasks.spawn(Arc::clone(self).process(run))),
                error = &mut ended => break error.ok().flatten(),
                never = &mut aborted => break never,
            }
        };
        self.enter(Phase::Draining);
        let results = tasks.join_all().await.into_iter();
        results.fold(result, Result::and).and(error.map_or(Ok(()), |it| Err(self.failed(&it))))
    }

    /// Stops the worker when the proc has no unfinished record. Fails if the proc is disabled while
    /// records remain.
    async fn until_done(self: Arc<Self>) -> Result<(), Stop> {
        let done = async {
            loop {
                match self.proc.wait_until_done(LONG_WAIT).await {
                    Err(error) if is_transient(&error) => sleep(Diagnostics::RETRY_PAUSE).await,
                    result => return result.map_err(|error| self.failed(&error)),
                }
            }
        };
        let result = tokio::select! {
            biased;
            () = self.reached(Phase::Draining) => Ok(()),
            done = done => done,
        };
        self.enter(Phase::Draining);
        result
    }

    /// Runs the command for a claim, and ends the claim.
    async fn process(self: Arc<Self>, run: Run) -> Result<(), Stop> {
        let (running, (cancel, cancelled)) = (self.running.subscribe(), oneshot::channel());
        if *self.phase.borrow() != Phase::Working || !run.begin(|cause| drop(cancel.send(cause))) {
            return Ok(());
        }
        let id = run.delivery().claimed.logs[0].id;
        let ((outcome, mut notice), result) = match self.attempt(&run, cancelled).await {
            Ok(attempt) => (attempt, Ok(())),
            Err(stop) => {
                self.enter(Phase::Draining);
                ((Outcome::Released, None), Err(stop))
            }
        };
        let print = |notice: &str| warn(&format!("{} {id} {notice}", self.noun()));
        // A job's command may have failed because of a cancellation, which only the report shows.
        if let Some(notice) = notice.take_if(|_| matches!(self.kind, Kind::Records)) {
            print(&notice);
        }
        let (report, reported) = oneshot::channel();
        run.finish(outcome, |it| drop(report.send(it)));
        drop(running);
        match reported.await {
            Ok(Report::NotAcked(error) | Report::OutputRejected(error)) => {
                print(&format!("may be delivered again: {}", explain(&error)));
            }
            Ok(Report::OutputDiscarded) => {
                print("was acked without this result: write it before `ring txn` acks the job");
            }
            Ok(Report::JobCancelled) => print(WAS_CANCELLED),
            Ok(_) | Err(_) => notice.as_deref().into_iter().for_each(print),
        }
        result
    }

    /// Returns the outcome, and what to print after the record's id.
    async fn attempt(
        &self,
        run: &Run,
        cancelled: oneshot::Receiver<Cancellation>,
    ) -> Result<(Outcome, Option<String>), Stop> {
        let files = match self.kind {
            Kind::Jobs { .. } => JobFiles::create(run.reporter()),
            Kind::Records => None,
        };
        let mut cause = None;
        let stop = async {
            cause = Some(tokio::select! {
                () = self.reached(Phase::Aborting) => Cancellation::Aborted,
                Ok(cause) = cancelled => cause,
            });
        };
        let Ended { code, stderr } = self.run_command(run, files.as_ref(), stop).await?;
        let (kind, reason) = match (code, cause) {
            (_, Some(Cancellation::JobCancelled)) => {
                return Ok((Outcome::Released, Some(WAS_CANCELLED.into())));
            }
            (Some(0), _) => match files.as_ref().map_or(Ok(()), JobFiles::set_result) {
                Ok(()) => return Ok((Outcome::Succeeded(Vec::new()), None)),
                Err(problem) => ("result", problem),
            },
            (Some(_), _) if is_stdout_closed() => {
                let id = run.delivery().claimed.logs[0].id;
                warn(&format!("stdout is closed: {} {id} is released", self.noun()));
                return Err(Stop::Unread);
            }
            (Some(code), _) if self.was_stopped_too(code).await => {
                return Ok((Outcome::Released, None));
            }
            (Some(code), _) => ("exit", format!("exit code {code}")),
            (None, Some(Cancellation::Aborted)) => return Ok((Outcome::Released, None)),
            (None, cause) => ("stopped", format!("the command was stopped: {}", describe(cause))),
        };
        let error = error_text(&reason, &stderr);
        let (outcome, verb) = match (self.kind, code) {
            (Kind::Jobs { postpone }, Some(EX_TEMPFAIL)) => {
                return Ok((Outcome::Postponed(postpone), None));
            }
            (Kind::Jobs { .. }, Some(EX_DATAERR)) => {
                (Outcome::FailedPermanently { error }, "failed permanently")
            }
            (Kind::Jobs { .. } | Kind::Records, _) => {
                (Outcome::Failed { error, delay: None }, "failed")
            }
        };
        run.describe_failure(kind, String::from_utf8_lossy(&stderr).trim());
        Ok((outcome, Some(format!("{verb}: {reason}"))))
    }

    async fn run_command(
        &self,
        run: &Run,
        files: Option<&JobFiles>,
        stop: impl Future<Output = ()>,
    ) -> Result<Ended, Stop> {
        let period = run.delivery().timeout.unwrap_or(PERIOD);
        let record = &run.delivery().claimed.logs[0];
        let job = Job {
            command: &self.command,
            variables: self.environment.of(run, self.kind, files),
            stdin: &record.body,
            reserve: Reserve::new(period, None).expect("the default grace period fits"),
            kept_bytes: STACK_BYTES_MAX,
        };
        let ended = job.run(|| run.left().map_or(NEVER, |it| it.min(NEVER)), stop);
        let Some(files) = files else { return ended.await };
        tokio::select! {
            ended = ended => ended,
            never = files.relay_progress(record.id) => match never {},
        }
    }

    /// Whether a command died of a stop signal that this process has received too. A supervisor may
    /// signal the command first.
    async fn was_stopped_too(&self, code: u8) -> bool {
        let codes = [Signal::HUP, Signal::INT, Signal::TERM].map(|signal| 128 + signal.as_raw());
        codes.contains(&code.into())
            && timeout(SIGNAL_DELAY, self.reached(Phase::Signalled)).await.is_ok()
    }

    fn enter(&self, phase: Phase) {
        self.phase.send_modify(|now| *now = phase.max(*now));
    }

    async fn reached(&self, phase: Phase) {
        drop(self.phase.subscribe().wait_for(|now| *now >= phase).await);
    }

    fn failed(&self, error: &Error) -> Stop {
        let queue = self.proc.topic().name();
        match (self.kind, error) {
            (Kind::Records, _) => refused("work on proc", self.proc.name().as_bytes(), error),
            (Kind::Jobs { .. }, Error::Topic(TopicError::NoProc)) => {
                Stop::new(Code::No, format!("the queue \"{queue}\" was destroyed"))
            }
            (Kind::Jobs { .. }, _) => refused("work on queue", queue.as_bytes(), error),
        }
    }

    fn noun(&self) -> &'static str {
        match self.kind {
            Kind::Records => "record",
            Kind::Jobs { .. } => "job",
        }
    }
}

/// Why a command was stopped. Without a cause, the guard has acted before the claim timed out.
fn describe(cause: Option<Cancellation>) -> String {
    match cause {
        None => String::from("the claim could not be extended in time"),
        Some(Cancellation::TooLong(limit)) => {
            format!("it took longer than --max-run-time ({limit:?})")
        }
        Some(Cancellation::Lost(Error::Topic(error))) => format!("the claim is lost: {error}"),
        Some(cause) => cause.to_string(),
    }
}

/// Whether the reader of stdout, which the commands inherit, is gone.
fn is_stdout_closed() -> bool {
    let stdout = io::stdout();
    let mut polled = [PollFd::new(&stdout, PollFlags::OUT)];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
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

const WAS_CANCELLED: &str = "was cancelled";
/// The exit codes of sysexits.h with which a command makes its job dead, and postpones it.
const EX_DATAERR: u8 = 65;
const EX_TEMPFAIL: u8 = 75;
/// The duration of one long poll.
const LONG_WAIT: Duration = Duration::from_secs(30);
/// The guard divides this time if claims have no timeout.
const PERIOD: Duration = Duration::from_secs(10);
/// The value used as a claim's remaining time if the claim cannot time out.
const NEVER: Duration = Duration::from_secs(3650 * 86_400);
/// The longest time between the signals of one stop of a service.
const SIGNAL_DELAY: Duration = Duration::from_millis(250);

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
