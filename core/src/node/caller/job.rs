//! Validates the calls on queues, and makes those for schedules and lists of workers.

use alloc::boxed::Box;

use bytes::Bytes;

use super::calls::within;
use super::topic::check_due;
use super::{Caller, Context, Purpose};
use crate::config::Limits;
use crate::error::Refused;
use crate::event::Event;
use crate::node::workers;
use crate::shard::command::Query;
use crate::shard::topic::headers::Headers;
use crate::shard::topic::job::command::{JobCommand, NewJob, problem_of_jobs, problem_of_names};
use crate::shard::topic::job::query::JobQuery;
use crate::shard::topic::query::TopicQuery;
use crate::topic::scheduler::Step;
use crate::transaction::coordinator::STEP_TIME;

impl Caller {
    /// Executes the pending steps of schedules. Returns true if there were any.
    pub(super) fn drive_schedules(&mut self, cx: &mut Context<'_>) -> bool {
        let now = cx.now;
        let (steps, deadline) = (self.scheduler.take_steps(), now + STEP_TIME);
        let is_busy = !steps.is_empty();
        for step in steps {
            match step {
                Step::Read(what, query) => {
                    let request = self.own.begin(Purpose::Schedule(what));
                    self.router.query(now, request, deadline, what.0, query, true);
                }
                Step::Write(what, command) => {
                    let request = self.own.begin(Purpose::Schedule(what));
                    self.router.write(now, request, deadline, what.0, &command);
                }
                Step::Stalled { queue, name, problem } => {
                    cx.event(Event::ScheduleStalled { queue, name, problem });
                }
            }
        }
        is_busy
    }

    /// Runs on each tick, and whenever a list may have become due.
    pub(super) fn send_worker_lists(&mut self, cx: &mut Context<'_>) {
        let now = cx.now;
        for (group, list) in self.workers.take_due(now) {
            let query = TopicQuery::Job { name: Bytes::new(), query: JobQuery::Workers(list) };
            let query = Query::Topic { topic: Bytes::new(), query: Box::new(query) };
            let request = self.own.begin(Purpose::Workers(group));
            self.router.query(now, request, now + workers::INTERVAL, group, query, true);
        }
    }
}

pub(super) fn check(
    names: (&[u8], &[u8]),
    command: &JobCommand<Bytes>,
    limits: &Limits,
) -> Result<(), Refused> {
    if let JobCommand::Add { jobs, .. } = command {
        check_added(names, jobs, limits)?;
    }
    let is_own = command.is_cron_step();
    let own = is_own.then_some("a command of a schedule that is reserved for internal use");
    refuse(problem_of_names(names.0, names.1).or(own).or(command.problem()))
}

pub(super) fn check_added(
    (topic, proc): (&[u8], &[u8]),
    jobs: &[NewJob<Bytes>],
    limits: &Limits,
) -> Result<(), Refused> {
    for job in jobs {
        within("job's payload", job.body.len(), limits.value_bytes)?;
        Headers::from_encoded(job.headers.clone()).check()?;
        check_due(job.due)?;
    }
    within("addition of jobs", jobs.iter().map(NewJob::weight).sum(), limits.batch_bytes)?;
    refuse(problem_of_names(topic, proc).or(problem_of_jobs(jobs)))
}

pub(super) fn check_query((topic, proc): (&[u8], &[u8]), query: &JobQuery) -> Result<(), Refused> {
    refuse(problem_of_names(topic, proc).or(query.problem()))
}

fn refuse(problem: Option<&'static str>) -> Result<(), Refused> {
    problem.map_or(Ok(()), |what| Err(Refused::Invalid { what }))
}
