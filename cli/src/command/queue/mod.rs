//! `ring queue`: adds, inspects and runs the jobs of a queue.
//!
//! The library reads a missing queue as an empty one. The command reports it instead, because the
//! name is probably mistyped.

mod add;
pub(crate) mod celery;
mod configure;
pub(crate) mod job;
mod schedule;
pub(crate) mod show;

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, Subcommand};
use libring::diagnostics::QueueStatus;
use libring::{Bytes, Error, JobFilter, JobInfo, JobState, LogId, Node, WorkerOptions};
use ring_cli_bulk::escape::json_text;
use ring_cli_bulk::task::Task;
use serde_json::{Value, json};

use self::celery::{CeleryQueue, TaskSearch};
use self::job::OneJob;
use crate::command::topic::options::{Timeout, parse_timeout};
use crate::command::topic::work::{self, Kind};
use crate::connect::connect;
use crate::exit::{Code, Stop, warn};
use crate::flags::lenient::Leniency;
use crate::flags::time::parse_ttl;
use crate::flags::{Common, DEADLINE};
use crate::{output, text};

/// `ring queue`.
#[derive(Debug, Args)]
pub(crate) struct Queue {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show all queues with the number of jobs in each state
    List,
    /// Show the counts and the options of a queue
    Status(Name),
    /// Create a queue, or change the given options of a queue or of one key
    Configure(configure::Configure),
    /// Add jobs and print their ids
    Add(add::Add),
    /// Run a command for each job
    Work(Work),
    /// Print jobs, one on each line
    Jobs(Jobs),
    /// Show one job, with its progress, result and failures
    Job(OneJob),
    /// Print the id, the outcome and the result of each child of a job
    Children(OneJob),
    /// Wait until a job has ended, and print its result
    Wait(job::Wait),
    /// Cancel a job and its unfinished children, even if they are running
    Cancel(OneJob),
    /// Make a delayed or retrying job due now, or restart a dead job
    #[command(override_usage = "ring queue retry [OPTIONS] <QUEUE> <ID|--ref <REF>|--dead>")]
    #[command(mut_arg("id", |id| id.required_unless_present("dead")))]
    Retry {
        #[command(flatten)]
        job: OneJob,
        /// Restart all dead jobs that were not cancelled
        #[arg(long, conflicts_with_all = ["id", "reference"])]
        dead: bool,
    },
    /// Remove a job that is not running
    Remove(OneJob),
    /// Show the keys that have unfinished jobs, limits of their own, or a pause
    Keys(Name),
    /// Start no more jobs; running jobs finish, and jobs can still be added
    Pause(Scope),
    /// End a pause
    Resume(Scope),
    /// Remove the limits and the pause of one key
    Reset {
        #[command(flatten)]
        name: Name,
        /// The key
        #[arg(long)]
        key: OsString,
    },
    /// Remove all jobs, and cancel those that are running; options and schedules stay
    Clear(Name),
    /// Remove a queue with its jobs, options and schedules
    Destroy(Name),
    /// Create or replace a schedule, which adds a job at each occurrence
    Schedule(schedule::Schedule),
    /// Remove a schedule; the jobs that it has added stay
    Unschedule {
        #[command(flatten)]
        name: Name,
        /// The schedule's name
        schedule: String,
    },
    /// Show the schedules of a queue
    Schedules(Name),
}

/// Identifies a queue.
#[derive(Debug, Args)]
pub(crate) struct Name {
    /// The queue
    pub(crate) queue: String,
    /// The queue's shared proc, to adopt an existing one or to add a second one to the topic
    /// [default: queue:QUEUE]
    #[arg(long)]
    pub(crate) proc: Option<String>,
}

#[derive(Debug, Args)]
struct Scope {
    #[command(flatten)]
    name: Name,
    /// Only the jobs of this key
    #[arg(long)]
    key: Option<OsString>,
}

#[derive(Debug, Args)]
struct Jobs {
    #[command(flatten)]
    scope: Scope,
    /// Only the jobs in this state: delayed, waiting, running, retrying, dead or completed
    #[arg(long)]
    state: Option<JobState>,
    /// Only the jobs of the Celery task, group, chain or chord whose result has this id
    #[arg(long, value_name = "ID")]
    task: Option<String>,
    /// Begin with the job that ended last. Needs --state dead or completed
    #[arg(long)]
    newest_first: bool,
    /// Stop after N jobs
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
}

#[derive(Debug, Args)]
#[command(mut_arg("lenient", |arg| arg.help("Also consume a queue of Celery's tasks")))]
struct Work {
    #[command(flatten)]
    name: Name,
    /// Maximum number of commands at a time [default: 16]
    #[arg(long, value_name = "N")]
    concurrency: Option<usize>,
    /// Time after which a command is stopped and its attempt fails, or "never" [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    max_run_time: Option<Timeout>,
    /// Delay of a job whose command exits with code 75
    #[arg(long, value_name = "TIME", value_parser = parse_ttl, default_value = "1m")]
    postpone: Duration,
    /// Exit when no job is waiting, running or retrying
    #[arg(long)]
    until_done: bool,
    #[command(flatten)]
    leniency: Leniency,
    /// The command, with its arguments. It gets the payload on stdin, and RING_QUEUE, RING_JOB_ID,
    /// RING_JOB_KEY, RING_JOB_ATTEMPT and RING_JOB_SCHEDULE in its environment. Exit code 0
    /// completes the job, 65 makes it dead, 75 postpones it, and any other is a failed attempt.
    /// It may write to the files that RING_JOB_PROGRESS_FILE and RING_JOB_RESULT_FILE name
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Runs a subcommand of `ring queue`.
pub(crate) async fn run(common: &Common, args: &Queue) -> Result<(), Stop> {
    // Report usage errors before connecting.
    if let Verb::Add(add) = &args.verb {
        add.check()?;
    } else if let Verb::Jobs(jobs) = &args.verb {
        jobs.check()?;
    } else if let Verb::Schedule(schedule) = &args.verb {
        schedule.check()?;
    } else if let Verb::Work(work) = &args.verb {
        work.check()?;
    }
    output::report::show_topic_warnings();
    let (node, json) = (&connect(common, common.timeout_or(DEADLINE)).await?, common.json);
    let done = match &args.verb {
        Verb::List => return list(node, json).await,
        Verb::Status(name) => {
            let status = name.status(node).await?;
            let shard = node.topic(&String::from_utf8_lossy(&status.name)).shard();
            let mut value = show::json_of_queue(&status);
            value["shard"] = shard.0.into();
            return output::emit(json, || show::status(&status, shard), || value);
        }
        Verb::Add(add) => return add.run(node, json).await,
        Verb::Work(work) => return work.run(node, common).await,
        Verb::Jobs(jobs) => return jobs.print(node, json).await,
        Verb::Job(job) => return job.print(node, json).await,
        Verb::Children(job) => return job.print_children(node, json).await,
        Verb::Wait(wait) => return wait.run(node, common).await,
        Verb::Keys(name) => {
            let keys = name.existing(node).await?.keys().await.map_err(name.failed("keys of"))?;
            let value = || json!({ "keys": keys.iter().map(show::json_of_key).collect::<Value>() });
            return output::emit(json, || show::keys(&keys), value);
        }
        Verb::Schedules(name) => return schedule::list(node, name, json).await,
        Verb::Retry { job, dead } => {
            let count = match dead {
                true => job.name.retry_dead(node).await,
                false => job.retry(node).await.map(|()| 1),
            }?;
            return output::emit(
                json,
                || format!("retried {count}"),
                || json!({ "retried": count }),
            );
        }
        Verb::Configure(configure) => configure.run(node).await.map(|()| "configured"),
        Verb::Cancel(job) => job.cancel(node).await.map(|consequence| {
            consequence.iter().for_each(|text| warn(text));
            "cancelled"
        }),
        Verb::Remove(job) => job.remove(node).await.map(|()| "removed"),
        Verb::Pause(scope) => scope.pause(node).await.map(|()| "paused"),
        Verb::Resume(scope) => scope.resume(node).await.map(|()| "resumed"),
        Verb::Reset { name, key } => {
            let key = name.existing(node).await?.key(bytes_of(key));
            key.reset().await.map(|()| "reset").map_err(name.failed("reset of a key of"))
        }
        Verb::Clear(name) => {
            let queue = name.existing(node).await?;
            queue.clear().await.map(|()| "cleared").map_err(name.failed("clear of"))
        }
        Verb::Destroy(name) => {
            let existed = name.handle(node).destroy().await.map_err(name.failed("destroy of"))?;
            existed.then_some("destroyed").ok_or_else(|| name.missing())
        }
        Verb::Schedule(schedule) => schedule.run(node, json).await.map(|()| "scheduled"),
        Verb::Unschedule { name, schedule } => {
            schedule::remove(node, name, schedule).await.map(|()| "unscheduled")
        }
    }?;
    output::emit(json, || String::from(done), || json!({ done: true }))
}

async fn list(node: &Node, json: bool) -> Result<(), Stop> {
    let all = node.queues().await.map_err(|e| Stop::call("list of queues", &e))?;
    let value = || json!({ "queues": all.iter().map(show::json_of_queue).collect::<Value>() });
    output::emit(json, || show::queues(&all), value)
}

impl Name {
    pub(crate) fn handle(&self, node: &Node) -> libring::Queue {
        self.proc.iter().fold(node.queue(&self.queue), |queue, proc| queue.with_proc(proc))
    }

    pub(crate) fn celery(&self) -> Option<CeleryQueue<'_>> {
        CeleryQueue::new(self.queue.as_bytes(), self.proc.as_deref().map(str::as_bytes))
    }

    /// The task in a job of one of Celery's queues.
    pub(crate) fn task_of(&self, job: &JobInfo) -> Option<Task> {
        let task = self.celery().and_then(|_| Task::parse(&job.payload))?;
        // The transport copies the ETA of protocol 1 from the body, which may not be JSON.
        let copied = job.headers.get("eta").map(|eta| String::from_utf8_lossy(eta).into_owned());
        Some(Task { eta: task.eta.or(copied), ..task })
    }

    /// Fails if the queue does not exist.
    pub(crate) async fn existing(&self, node: &Node) -> Result<libring::Queue, Stop> {
        self.status(node).await.map(|_| self.handle(node))
    }

    pub(crate) async fn status(&self, node: &Node) -> Result<QueueStatus, Stop> {
        let status = self.handle(node).status().await.map_err(self.failed("status of"))?;
        status.ok_or_else(|| self.missing())
    }

    pub(crate) async fn retry_dead(&self, node: &Node) -> Result<u64, Stop> {
        self.existing(node).await?.retry_dead().await.map_err(self.failed("retry in"))
    }

    pub(crate) fn failed(&self, call: &str) -> impl Fn(Error) -> Stop {
        move |error| Stop::call(&format!("{call} {}", self.describe()), &error)
    }

    fn missing(&self) -> Stop {
        Stop::new(Code::No, format!("no {}: `ring queue list` shows all queues", self.describe()))
    }

    fn describe(&self) -> String {
        let queue = output::show(self.queue.as_bytes());
        match &self.proc {
            Some(proc) => {
                format!("queue \"{queue}\" with proc \"{}\"", output::show(proc.as_bytes()))
            }
            None => format!("queue \"{queue}\""),
        }
    }
}

impl Scope {
    async fn pause(&self, node: &Node) -> Result<(), Stop> {
        let (queue, failed) = (self.name.handle(node), self.name.failed("pause of"));
        let is_new = queue.status().await.map_err(&failed)?.is_none();
        match &self.key {
            Some(key) => queue.key(bytes_of(key)).pause().await,
            None => queue.pause().await,
        }
        .map_err(failed)?;
        if is_new {
            warn(&format!("warning: the {} did not exist, and was created", self.name.describe()));
        }
        Ok(())
    }

    async fn resume(&self, node: &Node) -> Result<(), Stop> {
        let queue = self.name.existing(node).await?;
        match &self.key {
            Some(key) => queue.key(bytes_of(key)).resume().await,
            None => queue.resume().await,
        }
        .map_err(self.name.failed("resume of"))
    }
}

impl Jobs {
    fn check(&self) -> Result<(), Stop> {
        if self.newest_first && !matches!(self.state, Some(JobState::Dead | JobState::Completed)) {
            let text = "--newest-first needs --state dead or --state completed";
            return Err(Stop::new(Code::Usage, text));
        }
        if self.task.is_some() && self.scope.name.celery().is_none() {
            let text = "--task needs a queue of Celery, whose name begins with \"celery.\"";
            return Err(Stop::new(Code::Usage, text));
        }
        Ok(())
    }

    /// Prints the jobs, with one write for each page.
    async fn print(&self, node: &Node, json: bool) -> Result<(), Stop> {
        let Scope { name, key } = &self.scope;
        let (queue, counts) = (name.handle(node), name.status(node).await?.counts);
        let filter = self.state.into_iter().fold(JobFilter::new(), JobFilter::state);
        let filter = key.iter().map(bytes_of).fold(filter, JobFilter::key);
        let filter = if self.newest_first { filter.newest_first() } else { filter };
        let mut search = self.task.as_deref().map(TaskSearch::new);
        // Without this bound, a search would never end if senders add jobs faster than it reads.
        let examined_max = JobState::ALL.map(|it| counts.of(it)).iter().sum::<u64>() + LATER_MAX;
        let limit = self.limit.unwrap_or(u64::MAX);
        let (mut next, mut left) = (Some(Default::default()), limit);
        while let Some(from) = next.filter(|_| left > 0)
            && search.as_ref().is_none_or(|search| search.examined < examined_max)
        {
            let most = left.try_into().ok().filter(|_| search.is_none()).unwrap_or(u32::MAX);
            let page = queue.job_page(&filter, from, most).await.map_err(name.failed("jobs of"))?;
            let mut lines = String::new();
            for job in &page.jobs {
                if left > 0 && search.as_mut().is_none_or(|search| search.matches(job)) {
                    let task = name.task_of(job);
                    lines += &match json {
                        true => json_text(&show::json_of_job(job, task.as_ref())),
                        false => show::job_line(job, task.as_ref()),
                    };
                    lines.push('\n');
                    left -= 1;
                }
            }
            output::write(lines.as_bytes())?;
            next = page.next;
        }
        match search.filter(|_| left > 0) {
            Some(search) => self.conclude(&search, left < limit, next.is_none()),
            None => Ok(()),
        }
    }

    /// Reports what a search has not examined, and fails if it has found nothing.
    fn conclude(&self, search: &TaskSearch, has_found: bool, is_whole: bool) -> Result<(), Stop> {
        let TaskSearch { examined, opaque, .. } = search;
        if !is_whole {
            warn("warning: not all of the jobs that were added during the search were searched");
        }
        if *opaque > 0 {
            warn(&format!(
                "warning: the later tasks of chains and chords were not searched where a job's \
                 body is not JSON: in {opaque} of {examined}"
            ));
        }
        if has_found {
            return Ok(());
        }
        let queue = self.scope.name.describe();
        let text =
            format!("no job of this task in {queue} ({examined} searched). {}", celery::GONE);
        Err(Stop::new(Code::No, text))
    }
}

impl Work {
    fn check(&self) -> Result<(), Stop> {
        self.leniency.check(self.name.celery().map(|queue| {
            format!(
                "the {} holds Celery's tasks, which this would consume without running them: \
                 start a worker with `{}`",
                self.name.describe(),
                queue.worker_command()
            )
        }))
    }

    async fn run(&self, node: &Node, common: &Common) -> Result<(), Stop> {
        let (queue, failed) = (self.name.handle(node), self.name.failed("work on"));
        let options =
            self.concurrency.into_iter().fold(WorkerOptions::new(), WorkerOptions::concurrency);
        let limit =
            self.max_run_time.map(|limit| limit.0.map_or(Duration::MAX, Duration::from_nanos));
        let options = limit.into_iter().fold(options, WorkerOptions::max_run_time);
        if self.until_done && queue.status().await.map_err(&failed)?.is_none() {
            warn(&format!("the {} does not exist: check its name", self.name.describe()));
        }
        let prepared = queue.prepare_work(&options).await.map_err(failed)?;
        let kind = Kind::Jobs { postpone: self.postpone };
        work::run_prepared(node, common, prepared, kind, &self.command, self.until_done).await
    }
}

pub(crate) fn parse_id(text: &str) -> Result<LogId, &'static str> {
    let parts = text::trim(text).split_once('-');
    let id =
        parts.and_then(|(ms, seq)| Some(LogId { ms: ms.parse().ok()?, seq: seq.parse().ok()? }));
    id.ok_or("not the id of a job, like 1767225600000-7")
}

fn bytes_of(word: &OsString) -> Bytes {
    Bytes::copy_from_slice(word.as_encoded_bytes())
}

/// A search for a task examines this many jobs more than the queue had when the search began.
const LATER_MAX: u64 = 10_000;
