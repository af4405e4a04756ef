//! The subcommands on one job, which is named by its id or by its ref.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use libring::{Bytes, Error, Failure, JobInfo, JobState, LogId, Node, Queue};

use super::{Name, bytes_of, celery, parse_id, show};
use crate::exit::{Code, Stop, warn};
use crate::flags::Common;
use crate::{output, text};

/// Identifies a job.
#[derive(Debug, Args)]
pub(crate) struct OneJob {
    #[command(flatten)]
    pub(super) name: Name,
    /// The id that `add` printed
    #[arg(value_parser = parse_id_argument, required_unless_present = "reference")]
    id: Option<LogId>,
    /// The job's ref, instead of its id
    #[arg(long = "ref", value_name = "REF", conflicts_with = "id")]
    reference: Option<OsString>,
}

/// `ring queue wait`.
#[derive(Debug, Args)]
#[command(after_help = "The exit code is 0 for a completed job, 9 for a dead one, 10 for a \
    cancelled one, and 1 for an unknown one. The wait is unlimited without --timeout, after which \
    the exit code is 3.")]
pub(super) struct Wait {
    #[command(flatten)]
    job: OneJob,
    /// Print exactly the result's bytes
    #[arg(long, conflicts_with = "json")]
    raw: bool,
}

impl OneJob {
    pub(crate) fn new(name: Name, id: LogId) -> Self {
        Self { name, id: Some(id), reference: None }
    }

    pub(super) async fn print(&self, node: &Node, json: bool) -> Result<(), Stop> {
        let job = self.read(&self.name.existing(node).await?).await?;
        let task = self.name.task_of(&job);
        let task = task.as_ref();
        output::emit(json, || show::job(&job, task), || show::json_of_whole_job(&job, task))
    }

    pub(super) async fn print_children(&self, node: &Node, json: bool) -> Result<(), Stop> {
        let queue = self.name.existing(node).await?;
        let id = self.read(&queue).await?.id;
        let mut next = Some(0);
        while let Some(from) = next {
            let page = queue.child_page(id, from).await.map_err(self.name.failed("read of"))?;
            let page = page.ok_or_else(|| self.missing())?;
            for child in &page.children {
                output::emit(json, || show::child_line(child), || show::json_of_child(child))?;
            }
            next = page.next;
        }
        Ok(())
    }

    /// Fails with the reason if the job cannot be retried.
    pub(crate) async fn retry(&self, node: &Node) -> Result<(), Stop> {
        let queue = self.name.existing(node).await?;
        if self.name.celery().is_some() {
            self.check_eta(&self.read(&queue).await?)?;
        }
        let retried = match self.id {
            Some(id) => queue.retry(id).await,
            None => queue.retry_by_ref(self.reference()).await,
        };
        if retried.map_err(self.name.failed("retry in"))? {
            return Ok(());
        }
        let job = self.read(&queue).await?;
        let reason = if job.is_cancelled {
            String::from("was cancelled, and never runs again: remove it, and add a new job")
        } else if job.children.is_some_and(|children| children.pending > 0) {
            String::from("waits for its children: `ring queue children` lists them")
        } else if let (JobState::Dead, Some(parent)) = (job.state, job.parent) {
            format!(
                "stays dead while its parent {parent} is waiting, running, retrying or cancelled"
            )
        } else {
            format!("is {}: only a delayed, retrying or dead job is retried", job.state)
        };
        Err(Stop::new(Code::No, format!("{} {reason}", self.describe())))
    }

    /// Making the job of a task due would not start it, because a worker checks the ETA too.
    fn check_eta(&self, job: &JobInfo) -> Result<(), Stop> {
        let is_early = matches!(job.state, JobState::Delayed | JobState::Retrying)
            && self.name.task_of(job).as_ref().is_some_and(celery::awaits_eta);
        match is_early {
            true => {
                let text =
                    format!("{} stays {}. {}", self.describe(), job.state, celery::AWAITS_ETA);
                Err(Stop::new(Code::No, text))
            }
            false => Ok(()),
        }
    }

    /// Fails if the job does not exist.
    pub(crate) async fn remove(&self, node: &Node) -> Result<(), Stop> {
        let queue = self.name.existing(node).await?;
        let removed = match self.id {
            Some(id) => queue.remove(id).await,
            None => queue.remove_by_ref(self.reference()).await,
        };
        let call = format!("removal of {} from", self.describe());
        if removed.map_err(self.name.failed(&call))? { Ok(()) } else { Err(self.missing()) }
    }

    /// Fails if the job does not exist, or has ended in another way. In a queue of Celery, returns
    /// what becomes of the task.
    pub(crate) async fn cancel(&self, node: &Node) -> Result<Option<String>, Stop> {
        let (queue, status) = (self.name.handle(node), self.name.status(node).await?);
        if self.name.celery().is_none() {
            return self.cancel_in(&queue).await.map(|()| None);
        }
        // The job of a worker that has lost its claim waits again, although the task may run.
        let may_be_held =
            |job: JobInfo| job.state == JobState::Running || job.attempts > 0 || job.is_cancelled;
        let was_held = may_be_held(self.read(&queue).await?);
        self.cancel_in(&queue).await?;
        let is_held = self.read(&queue).await.ok().is_none_or(|job| job.state == JobState::Running);
        Ok(Some(celery::after_cancellation(was_held || is_held, status.options.stall_timeout)))
    }

    async fn cancel_in(&self, queue: &Queue) -> Result<(), Stop> {
        let cancelled = match self.id {
            Some(id) => queue.cancel(id).await,
            None => queue.cancel_by_ref(self.reference()).await,
        };
        let job = self.describe();
        if cancelled.map_err(self.name.failed(&format!("cancellation of {job} in")))? {
            return Ok(());
        }
        let state = self.read(queue).await?.state;
        let mut text = format!("{job} is {state}: only an unfinished job is cancelled");
        if state == JobState::Completed && self.name.celery().is_some() {
            text = format!("{text}. {}", celery::COMPLETED);
        }
        Err(Stop::new(Code::No, text))
    }

    async fn read(&self, queue: &Queue) -> Result<JobInfo, Stop> {
        let job = match self.id {
            Some(id) => queue.get(id).await,
            None => queue.get_by_ref(self.reference()).await,
        };
        job.map_err(self.name.failed("read of"))?.ok_or_else(|| self.missing())
    }

    fn missing(&self) -> Stop {
        let reference = self.reference.as_ref().map(|it| it.to_string_lossy());
        let gone = "it has ended and is no longer kept, was removed, or belongs to another queue";
        let reason = match (reference, self.name.celery()) {
            (Some(_), Some(_)) => format!("the id of a task is not a ref; {FIND_TASK}"),
            (Some(reference), None) if text::trim(&reference) != reference => {
                String::from("the ref begins or ends with white space, which counts as part of it")
            }
            (None, Some(_)) => format!("{gone}. {}", celery::GONE),
            (_, None) => String::from(gone),
        };
        Stop::new(Code::No, format!("no {} in {}: {reason}", self.describe(), self.name.describe()))
    }

    fn describe(&self) -> String {
        match self.id {
            Some(id) => format!("job {id}"),
            None => format!("job with ref \"{}\"", output::show(&self.reference())),
        }
    }

    fn reference(&self) -> Bytes {
        self.reference.as_ref().map(bytes_of).expect("clap requires an id or a ref")
    }
}

impl Wait {
    pub(super) async fn run(&self, node: &Node, common: &Common) -> Result<(), Stop> {
        let job = self.ended(node, common.timeout_or(UNLIMITED)).await?;
        let task = self.job.name.task_of(&job);
        if let Some(note) = task.as_ref().and_then(|task| celery::note(&job, task)) {
            warn(note);
        }
        let printed = match &job.result {
            _ if common.json => output::json(&show::json_of_whole_job(&job, task.as_ref())),
            Some(result) if self.raw => output::write(result),
            Some(result) => output::line(output::show_value(result)),
            None => Ok(()),
        };
        // A closed stdout must not turn a dead job into the exit code 0.
        if job.is_cancelled {
            Err(Stop::new(Code::JobCancelled, format!("job {} was cancelled", job.id)))
        } else if job.state == JobState::Dead {
            let error = job.last_error.as_deref().unwrap_or("its error is unknown");
            Err(Stop::new(Code::JobDead, format!("job {} is dead: {error}", job.id)))
        } else {
            printed
        }
    }

    async fn ended(&self, node: &Node, within: Duration) -> Result<JobInfo, Stop> {
        let Self { job, .. } = self;
        let queue = job.name.handle(node);
        let ended = match job.id {
            Some(id) => queue.wait(id, within).await,
            None => queue.wait_by_ref(job.reference(), within).await,
        };
        match ended {
            Ok(Some(ended)) => Ok(ended),
            Ok(None) => job.name.status(node).await.and(Err(job.missing())),
            Err(error @ Error::Failed(Failure::Deadline))
                if node.diagnostics().is_transient(&error) =>
            {
                let text = format!(
                    "timed out waiting for {}: `ring queue job` shows its state",
                    job.describe()
                );
                Err(Stop::new(Code::Unreachable, text))
            }
            Err(error) => Err(job.name.failed("wait in")(error)),
        }
    }
}

fn parse_id_argument(text: &str) -> Result<LogId, String> {
    parse_id(text).map_err(|problem| format!("{problem}; for a ref, use --ref; {FIND_TASK}"))
}

const FIND_TASK: &str = "`ring queue jobs QUEUE --task ID` finds the jobs of a Celery task";
const UNLIMITED: Duration = Duration::from_secs(3650 * 86_400);
