//! `Queue` through the whole runtime: the life of a job, and the calls on a whole queue.

mod cancellation;
mod children;
mod dropping;
mod handlers;
mod idle;
mod input;
mod keys;
mod procs;
mod restore;
mod results;
mod schedules;
mod taking;

use std::future::pending;
use std::time::Duration;

use libring::JobState::{self, Completed, Dead, Delayed, Retrying, Running, Waiting};
use libring::errors::TopicError;
use libring::simulation::{Sim, Simulation};
use libring::{
    Error, Headers, Job, JobCursor, JobError, JobFilter, JobInfo, JobOptions, LogId, Node, Queue,
    QueueSettings, Transaction, Worker, WorkerOptions,
};
use ring_core::ring::shard_of;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::common::hosts::{client, seconds, small};
use crate::common::{one, until};

type Texts = Queue<String>;

/// A worker whose attempts the test receives and ends.
struct Manual {
    worker: Worker,
    attempts: mpsc::UnboundedReceiver<Attempt>,
}

struct Attempt {
    job: Job<String>,
    result: oneshot::Sender<Result<(), JobError>>,
}

impl Manual {
    async fn start(queue: &Texts) -> Self {
        Self::with(queue, WorkerOptions::new().on_error(|_, _| ())).await
    }

    async fn with(queue: &Texts, options: WorkerOptions) -> Self {
        let (sender, attempts) = mpsc::unbounded_channel();
        let handler = move |job| {
            let (result, received) = oneshot::channel();
            drop(sender.send(Attempt { job, result }));
            async move {
                let Ok(result) = received.await else { return pending().await };
                result
            }
        };
        Self { worker: queue.work(options, handler).await.unwrap(), attempts }
    }

    async fn next(&mut self) -> Attempt {
        timeout(seconds(100), self.attempts.recv()).await.expect("a job starts").unwrap()
    }

    /// Receives the next attempt, which must have this payload.
    async fn expect(&mut self, data: &str) -> Attempt {
        let attempt = self.next().await;
        assert_eq!(attempt.job.data, data);
        attempt
    }

    async fn expect_none_for(&mut self, time: Duration) {
        let attempt = timeout(time, self.attempts.recv()).await;
        assert_eq!(attempt.ok().flatten().map(|attempt| attempt.job), None);
    }
}

impl Attempt {
    fn complete(self) -> Job<String> {
        self.result.send(Ok(())).unwrap();
        self.job
    }

    fn fail(self, error: JobError) {
        self.result.send(Err(error)).unwrap();
    }
}

fn simulation() -> Simulation {
    Simulation::new().tick(millis(10))
}

/// Runs a test in virtual time, on the missing queue `mail` of a cluster of one.
fn with_queue(test: impl AsyncFn(&Sim, &Node, Texts)) {
    simulation().run(async |sim| {
        let node = one(2).await;
        test(&sim, &node, node.queue("mail")).await;
    });
}

/// Like `with_queue`, for a queue that keeps its completed jobs.
fn with_keeping_queue(test: impl AsyncFn(&Sim, &Node, Texts)) {
    with_queue(async |sim, node, queue| {
        queue.configure(QueueSettings::new().keep_completed(DAY)).await.unwrap();
        test(sim, node, queue).await;
    });
}

/// Options that collect what a worker reports to `on_error`.
fn collecting_errors() -> (WorkerOptions, mpsc::UnboundedReceiver<String>) {
    let (sender, errors) = mpsc::unbounded_channel();
    (WorkerOptions::new().on_error(move |_, error| drop(sender.send(error.into()))), errors)
}

/// Acks a job in a transaction that writes to every shard.
async fn charge(node: &Node, job: &Job<String>) -> Result<(), Error> {
    let transaction = node.transaction();
    (0..8).for_each(|number| transaction.put(&format!("charges-{number}"), job.data.clone(), "1"));
    transaction.ack(&job.token);
    transaction.commit().await
}

async fn ended(queue: &Texts, id: LogId) -> JobInfo<String> {
    queue.wait(id, seconds(100)).await.unwrap().expect("the job is kept")
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Error>, reason: &str) {
    let error = result.unwrap_err();
    assert!(matches!(error, Error::Refused(_)) && error.to_string().contains(reason), "{error}");
}

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn keyed(key: &'static str) -> JobOptions {
    JobOptions::new().key(key)
}

async fn add(queue: &Texts, data: &str, options: JobOptions) -> LogId {
    queue.add_with(data.into(), options).await.unwrap()
}

/// Waits until a job is in a state.
async fn reaches(queue: &Texts, id: LogId, state: JobState) -> JobInfo<String> {
    let get = async || queue.get(id).await.unwrap().filter(|job| job.state == state);
    crate::common::poll(&format!("job {id} is {state}"), seconds(30), get).await
}

/// The states that have jobs, with their counts.
async fn counts(queue: &Texts) -> Vec<(JobState, u64)> {
    let counts = queue.status().await.unwrap().unwrap().counts;
    JobState::ALL.into_iter().map(|it| (it, counts.of(it))).filter(|it| it.1 > 0).collect()
}

async fn drained(queue: &Texts) {
    until("the queue is empty", seconds(30), async || counts(queue).await.is_empty()).await;
}

async fn listed(queue: &Texts, filter: JobFilter) -> Vec<String> {
    let (mut jobs, mut all) = (queue.jobs(filter), Vec::new());
    while let Some(job) = jobs.next().await.unwrap() {
        all.push(job.data().unwrap());
    }
    all
}

#[test]
fn a_queue_is_done_when_no_job_is_due_or_unfinished() {
    with_queue(async |_, _, queue| {
        let is_done = async || match queue.wait_until_done(seconds(1)).await {
            Ok(()) => true,
            Err(Error::Failed(libring::Failure::Deadline)) => false,
            Err(error) => panic!("{error}"),
        };
        assert!(is_done().await, "the queue does not exist");
        add(&queue, "later", JobOptions::new().delay(seconds(3600))).await;
        assert!(is_done().await);

        for _ in 0..20 {
            let id = add(&queue, "due", JobOptions::new().delay(Duration::ZERO)).await;
            assert!(!is_done().await);
            assert!(queue.remove(id).await.unwrap());
        }

        queue.add("now".into()).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let attempt = worker.expect("now").await;
        assert!(!is_done().await);
        attempt.complete();
        assert!(is_done().await);

        worker.worker.stop().await;
        queue.add("stuck".into()).await.unwrap();
        queue.proc().disable().await.unwrap();
        assert_eq!(queue.wait_until_done(seconds(1)).await, Err(TopicError::Disabled.into()));
    });
}

#[test]
fn a_job_keeps_its_id_and_its_options_from_add_to_completion() {
    with_queue(async |_, _, queue| {
        let headers = Headers::new([("traceparent", "00-17")]).unwrap();
        let plain = queue.add("plain".into()).await.unwrap();
        let urgent = add(&queue, "urgent", keyed("ada").priority(3).headers(headers.clone())).await;
        let info = queue.get(urgent).await.unwrap().unwrap();
        assert_eq!((info.id, info.state, info.attempts, info.priority), (urgent, Waiting, 0, 3));
        assert_eq!((info.key, &info.headers), (Some("ada".into()), &headers));

        let mut worker = Manual::start(&queue).await;
        let (first, second) = (worker.expect("urgent").await, worker.expect("plain").await);
        assert_eq!(counts(&queue).await, [(Running, 2)]);
        assert_eq!(queue.get(plain).await.unwrap().unwrap().state, Running);
        let (first, second) = (first.complete(), second.complete());
        assert_eq!((first.id, first.attempt, first.priority), (urgent, 1, 3));
        assert_eq!((first.key, first.headers), (Some("ada".into()), headers));
        assert_eq!((second.id, second.key, second.last_error), (plain, None, None));

        drained(&queue).await;
        assert_eq!((queue.get(plain).await, queue.get(urgent).await), (Ok(None), Ok(None)));
        assert_eq!(queue.status().await.unwrap().unwrap().totals.completed, 2);
        assert_eq!(queue.keys().await, Ok(Vec::new()));
        let is_empty = async || queue.proc().topic().range(..).collect().await.unwrap().is_empty();
        until("finished jobs have left the log", seconds(5), is_empty).await;
    });
}

#[test]
fn reads_and_removals_do_not_create_a_queue() {
    with_queue(async |_, node, queue| {
        let id = LogId::default();
        assert_eq!(queue.get(id).await, Ok(None));
        assert_eq!((queue.retry(id).await, queue.remove(id).await), (Ok(false), Ok(false)));
        assert_eq!((queue.retry_dead().await, queue.keys().await), (Ok(0), Ok(Vec::new())));
        assert!(listed(&queue, JobFilter::new()).await.is_empty());
        assert_eq!(queue.schedules().await, Ok(Vec::new()));
        assert_eq!((queue.unschedule("x").await, queue.destroy().await), (Ok(false), Ok(false)));
        assert_eq!((queue.resume().await, queue.clear().await), (Ok(()), Ok(())));
        let key = queue.key("ada");
        assert_eq!((key.resume().await, key.reset().await), (Ok(()), Ok(())));
        assert!(queue.add_many([]).await.unwrap().ids.is_empty());

        assert_eq!((queue.status().await, node.queues().await), (Ok(None), Ok(Vec::new())));
        assert_eq!(node.topic_statuses().await, Ok(Vec::new()));
    });
}

#[test]
fn configure_changes_only_the_given_options_and_a_worker_changes_none() {
    with_queue(async |_, node, queue| {
        queue.configure(QueueSettings::new()).await.unwrap();
        let mut expected = queue.status().await.unwrap().unwrap().options;
        assert_eq!((expected.attempts, expected.jitter), (Some(10), 200));
        assert_eq!(expected.backoff, (seconds(1), seconds(600)));
        assert_eq!((expected.stall_timeout, expected.max_running), (seconds(10), 10_000));
        assert_eq!((expected.rate, expected.per_key.concurrency), (None, 1));
        assert_eq!((expected.keep_dead, expected.keep_completed), (DAY * 30, Duration::ZERO));

        queue.configure(QueueSettings::new().attempts(None).jitter(0.5)).await.unwrap();
        queue.configure(QueueSettings::new().max_running(7)).await.unwrap();
        Manual::start(&queue).await.worker.stop().await;
        (expected.attempts, expected.jitter, expected.max_running) = (None, 500, 7);
        assert_eq!(queue.status().await.unwrap().unwrap().options, expected);

        for name in ["z", "a", "b"] {
            node.queue::<String>(name).pause().await.unwrap();
        }
        let names: Vec<_> = node.queues().await.unwrap().into_iter().map(|it| it.name).collect();
        assert_eq!(names, ["a", "b", "mail", "z"]);
    });
}

#[test]
fn each_kind_of_error_has_its_delay_and_its_count_of_attempts() {
    with_queue(async |sim, _, queue| {
        let settings = QueueSettings::new().attempts(4).backoff(seconds(1), seconds(60));
        queue.configure(settings.jitter(0.0)).await.unwrap();
        let id = queue.add("a".into()).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let mut attempt = worker.next().await;
        let converted = JobError::from(std::io::Error::other("converted"));
        for (error, delay, attempts, text) in [
            (JobError::new("first"), 1, 1, "first"),
            (JobError::postpone(seconds(7)), 7, 1, "first"),
            (converted, 2, 2, "converted"),
            (JobError::retry_after(seconds(3), "busy"), 3, 3, "busy"),
        ] {
            let (failed_at, due) = (sim.now(), sim.wall_clock() + seconds(delay));
            attempt.fail(error);
            let info = reaches(&queue, id, Retrying).await;
            assert_eq!((info.attempts, info.last_error.as_deref()), (attempts, Some(text)));
            assert!((due - millis(10)..due + millis(100)).contains(&info.due_at.unwrap()));
            attempt = worker.next().await;
            let waited = sim.now() - failed_at;
            assert!((seconds(delay)..seconds(delay) + millis(500)).contains(&waited), "{waited:?}");
            assert_eq!((attempt.job.id, attempt.job.attempt), (id, attempts + 1));
            assert_eq!(attempt.job.last_error.as_deref(), Some(text));
        }
        attempt.fail(JobError::new("€".repeat(400)));
        let info = reaches(&queue, id, Dead).await;
        assert_eq!((info.attempts, info.last_error), (4, Some("€".repeat(341))));

        let id = queue.add("b".into()).await.unwrap();
        worker.expect("b").await.fail(JobError::permanent("gone"));
        let info = reaches(&queue, id, Dead).await;
        assert_eq!((info.attempts, info.last_error.as_deref()), (1, Some("gone")));
        let totals = queue.status().await.unwrap().unwrap().totals;
        assert_eq!((totals.completed, totals.failed, totals.dead), (0, 5, 2));
    });
}

#[test]
fn an_excessive_delay_neither_fails_a_postponed_job_nor_loses_an_error() {
    with_queue(async |_, _, queue| {
        let mut worker = Manual::start(&queue).await;
        for (error, attempts, text) in [
            (JobError::postpone(Duration::MAX), 0, None),
            (JobError::retry_after(DAY * 5000, "busy"), 1, Some("busy")),
        ] {
            let id = queue.add("a".into()).await.unwrap();
            worker.next().await.fail(error);
            let info = reaches(&queue, id, Retrying).await;
            assert_eq!((info.attempts, info.last_error.as_deref()), (attempts, text));
        }
    });
}

#[test]
fn a_panic_and_a_long_run_are_failed_attempts_that_on_error_receives() {
    with_queue(async |_, _, queue| {
        queue.configure(QueueSettings::new().attempts(1)).await.unwrap();
        let (sender, mut errors) = mpsc::unbounded_channel();
        let report = move |id, error: &str| sender.send((id, error.to_owned())).unwrap();
        let options = WorkerOptions::new().max_run_time(seconds(2)).on_error(report);
        let handler = |job: Job<String>| async move {
            assert!(job.data != "panic", "out of paper");
            pending().await
        };
        let _worker = queue.work(options, handler).await.unwrap();
        for (data, part) in [("panic", "out of paper"), ("hang", "max_run_time")] {
            let id = queue.add(data.into()).await.unwrap();
            let stored = reaches(&queue, id, Dead).await.last_error.unwrap();
            assert!(stored.contains(part), "{stored}");
            assert_eq!(errors.recv().await, Some((id, stored)));
        }
        assert!(errors.is_empty());
    });
}

#[test]
fn a_stop_costs_no_attempt_and_a_crash_costs_one() {
    simulation().run(async |sim| {
        let join = sim.cluster_with(1, &small());
        let queue: Texts = client(&join).await.queue("mail");
        queue.configure(QueueSettings::new().stall_timeout(seconds(2))).await.unwrap();
        let id = add(&queue, "a", keyed("ada")).await;
        let mut stopped = Manual::start(&queue).await;
        let _attempt = stopped.next().await;
        stopped.worker.stop_within(seconds(1)).await;
        assert_eq!(reaches(&queue, id, Waiting).await.attempts, 0);

        let mut crashed = Manual::start(&sim.on("a", client(&join)).await.queue("mail")).await;
        let _attempt = crashed.next().await;
        let mut worker = Manual::start(&queue).await;
        worker.expect_none_for(seconds(6)).await;
        sim.crash("a");
        let job = worker.next().await.complete();
        assert_eq!((job.id, job.attempt), (id, 2));
        assert!(job.last_error.unwrap().contains("timed out"));
    });
}

#[test]
fn a_delayed_job_starts_when_it_is_due_or_retried() {
    with_queue(async |sim, _, queue| {
        let (mut worker, begun) = (Manual::start(&queue).await, sim.now());
        let at = sim.wall_clock() + seconds(2);
        let far = add(&queue, "far", JobOptions::new().delay(DAY)).await;
        add(&queue, "delay", JobOptions::new().delay(seconds(4))).await;
        let id = add(&queue, "at", JobOptions::new().at(at)).await;
        let due_at = reaches(&queue, id, Delayed).await.due_at.unwrap();
        assert!((at - millis(1)..=at + millis(1)).contains(&due_at));
        add(&queue, "past", JobOptions::new().at(at - DAY)).await;
        for (data, due) in [("past", 0), ("at", 2), ("delay", 4)] {
            worker.expect(data).await.complete();
            let time = sim.now() - begun + millis(1);
            assert!((seconds(due)..seconds(due) + millis(500)).contains(&time), "{data} {time:?}");
        }
        assert_eq!(queue.retry(far).await, Ok(true));
        assert_eq!(worker.next().await.complete().id, far);
    });
}

#[test]
fn lists_counts_retry_and_remove_cover_every_state() {
    with_queue(async |_, _, queue| {
        queue.configure(QueueSettings::new().keep_completed(DAY)).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let mut ids = vec![add(&queue, "completed", keyed("ada")).await];
        worker.next().await.complete();
        ids.push(add(&queue, "dead", JobOptions::new()).await);
        worker.next().await.fail(JobError::permanent("gone"));
        ids.push(add(&queue, "retrying", JobOptions::new()).await);
        worker.next().await.fail(JobError::retry_after(DAY, "busy"));
        ids.push(add(&queue, "running", keyed("ada")).await);
        let running = worker.next().await;
        ids.push(add(&queue, "waiting", keyed("ada")).await);
        ids.push(add(&queue, "delayed", keyed("bob").delay(DAY)).await);

        assert_eq!(counts(&queue).await, JobState::ALL.map(|state| (state, 1)));
        for state in JobState::ALL {
            assert_eq!(listed(&queue, JobFilter::new().state(state)).await, [state.name()]);
        }
        let all = ["completed", "dead", "retrying", "running", "waiting", "delayed"];
        assert_eq!(listed(&queue, JobFilter::new()).await, all);
        let ada = JobFilter::new().key("ada");
        assert_eq!(listed(&queue, ada.clone()).await, ["completed", "running", "waiting"]);
        assert_eq!(listed(&queue, ada.state(Waiting)).await, ["waiting"]);

        for id in [ids[0], ids[3], ids[4]] {
            assert_eq!(queue.retry(id).await, Ok(false));
        }
        assert_eq!(queue.remove(ids.remove(3)).await, Err(Error::Topic(TopicError::Running)));
        for id in ids {
            assert_eq!((queue.remove(id).await, queue.remove(id).await), (Ok(true), Ok(false)));
            assert_eq!((queue.get(id).await, queue.retry(id).await), (Ok(None), Ok(false)));
        }
        assert_eq!(counts(&queue).await, [(Running, 1)]);
        running.complete();
        worker.expect_none_for(seconds(2)).await;
        assert_eq!(counts(&queue).await, [(Completed, 1)]);
    });
}

#[test]
fn pages_and_retry_dead_cover_each_job_once() {
    with_queue(async |_, _, queue| {
        let mut all: Vec<String> = (0..300).map(|number| number.to_string()).collect();
        let options = |data: &String| match data.ends_with('7') {
            true => JobOptions::new().key(data.clone()),
            false => JobOptions::new(),
        };
        let jobs = all.iter().map(|data| (data.clone(), options(data)));
        let ids = queue.add_many(jobs).await.unwrap().ids;
        for place in [299, 150, 0] {
            assert_eq!(queue.remove(ids[place]).await, Ok(true));
            all.remove(place);
        }
        assert_eq!(listed(&queue, JobFilter::new().state(Waiting)).await, all);
        let page = queue.job_page(&JobFilter::new(), JobCursor::default(), 2).await.unwrap();
        let cursor = page.next.unwrap().to_string().parse().unwrap();
        let page = queue.job_page(&JobFilter::new(), cursor, 2).await.unwrap();
        assert_eq!(page.jobs.iter().map(|job| job.id).collect::<Vec<_>>(), ids[3..5]);
        let page = queue.key_page("", 29).await.unwrap();
        let last = queue.key_page(page.next.unwrap(), 29).await.unwrap();
        assert_eq!((page.keys.len(), &last.keys[0].key[..], last.next), (29, &b"97"[..], None));

        // The jobs die again while `retry_dead` runs.
        let die = |job: Job<String>| async move { Err(JobError::permanent(job.attempt)) };
        let _worker = queue.work(WorkerOptions::new().on_error(|_, _| ()), die).await.unwrap();
        let are_dead = async || counts(&queue).await == [(Dead, 297)];
        until("all jobs are dead", seconds(30), are_dead).await;
        assert_eq!(queue.retry_dead().await, Ok(297));
        until("all jobs are dead again", seconds(30), are_dead).await;
        assert_eq!(queue.status().await.unwrap().unwrap().totals.dead, 2 * 297);
        assert_eq!(queue.get(ids[1]).await.unwrap().unwrap().last_error.as_deref(), Some("1"));
    });
}

#[test]
fn kept_jobs_outlive_their_records_and_then_expire() {
    with_queue(async |_, node, queue| {
        let settings = QueueSettings::new().keep_dead(seconds(80)).keep_completed(seconds(75));
        queue.configure(settings).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        let delayed = add(&queue, "delayed", keyed("ada").delay(seconds(72))).await;
        let dead = queue.add("dead".into()).await.unwrap();
        worker.next().await.fail(JobError::permanent("gone"));
        let completed = queue.add("completed".into()).await.unwrap();
        worker.next().await.complete();

        sleep(seconds(70)).await;
        assert_eq!(node.topic("mail").range(..).collect().await, Ok(Vec::new()));
        for (id, state) in [(delayed, Delayed), (dead, Dead), (completed, Completed)] {
            assert_eq!(reaches(&queue, id, state).await.data().unwrap(), state.name());
        }
        let job = worker.expect("delayed").await.complete();
        assert_eq!((job.id, job.key), (delayed, Some("ada".into())));
        assert_eq!(queue.remove(reaches(&queue, delayed, Completed).await.id).await, Ok(true));
        drained(&queue).await;
    });
}

#[test]
fn a_pause_stops_only_new_starts() {
    with_queue(async |_, _, queue| {
        let mut worker = Manual::start(&queue).await;
        queue.add("before".into()).await.unwrap();
        let running = worker.next().await;
        queue.pause().await.unwrap();
        queue.add("plain".into()).await.unwrap();
        add(&queue, "urgent", JobOptions::new().priority(1)).await;
        running.complete();
        worker.expect_none_for(seconds(3)).await;
        let status = queue.status().await.unwrap().unwrap();
        assert_eq!((status.is_paused, status.waiting_since_ms), (true, None));
        assert_eq!(counts(&queue).await, [(Waiting, 2)]);

        queue.resume().await.unwrap();
        worker.expect("urgent").await.complete();
        worker.expect("plain").await.complete();
    });
}

#[test]
fn clear_removes_every_job_and_cancels_running_ones() {
    with_queue(async |_, _, queue| {
        queue.configure(QueueSettings::new().attempts(3)).await.unwrap();
        let mut worker = Manual::start(&queue).await;
        add(&queue, "dead", JobOptions::new()).await;
        worker.next().await.fail(JobError::permanent("gone"));
        add(&queue, "running", keyed("ada")).await;
        let mut running = worker.next().await;
        let waiting = add(&queue, "waiting", keyed("ada")).await;
        add(&queue, "delayed", JobOptions::new().delay(seconds(1))).await;

        queue.clear().await.unwrap();
        assert_eq!((counts(&queue).await, queue.get(waiting).await), (Vec::new(), Ok(None)));
        timeout(seconds(15), running.result.closed()).await.expect("the handler is dropped");
        add(&queue, "new", keyed("ada")).await;
        worker.expect("new").await.complete();
        worker.expect_none_for(seconds(2)).await;
        assert_eq!(queue.status().await.unwrap().unwrap().options.attempts, Some(3));
    });
}

#[test]
fn destroy_ends_the_workers_and_a_new_queue_inherits_nothing() {
    with_queue(async |_, node, queue| {
        queue.configure(QueueSettings::new().attempts(3)).await.unwrap();
        queue.key("bob").pause().await.unwrap();
        queue.schedule("daily", libring::Schedule::every(DAY), "x".into()).await.unwrap();
        let mut old = Manual::start(&queue).await;
        let id = add(&queue, "running", keyed("ada")).await;
        let _running = old.next().await;

        assert_eq!(queue.destroy().await, Ok(true));
        let ended = timeout(seconds(30), old.worker.ended()).await.expect("the worker ends");
        assert_eq!(ended, Error::Topic(TopicError::NoProc));
        assert_eq!((queue.status().await, node.topic_statuses().await), (Ok(None), Ok(Vec::new())));

        let mut worker = Manual::start(&queue).await;
        for key in ["ada", "bob"] {
            add(&queue, key, keyed(key)).await;
            assert_eq!(queue.get(id).await, Ok(None));
            worker.expect(key).await.complete();
        }
        let status = queue.status().await.unwrap().unwrap();
        assert_eq!((status.options.attempts, status.schedules), (Some(10), 0));
    });
}

#[test]
fn a_repeated_destroy_deletes_the_topic_unless_that_has_been_used_since() {
    with_queue(async |_, node, queue| {
        for is_reused in [false, true] {
            queue.add("old".into()).await.unwrap();
            queue.proc().destroy().await.unwrap();
            if is_reused {
                node.topic("mail").commit("record").await.unwrap();
            }
            assert_eq!(queue.destroy().await, Ok(false));
            assert_eq!(node.topic_statuses().await.unwrap().len(), usize::from(is_reused));
        }
    });
}

#[test]
fn a_status_shows_the_space_and_the_job_of_a_paused_key() {
    with_queue(async |_, node, queue| {
        queue.key("ada").pause().await.unwrap();
        let paused = add(&queue, "small", keyed("ada")).await;
        queue.add("x".repeat(1000)).await.unwrap();
        let status = async || queue.status().await.unwrap().unwrap();
        assert_eq!(status().await.bytes, Some(1005));

        let mut worker = Manual::start(&queue).await;
        worker.next().await.complete();
        until("the space is freed", seconds(130), async || status().await.bytes == Some(5)).await;
        assert_eq!(node.queues().await.unwrap()[0].oldest_job, Some(paused));
        queue.key("ada").resume().await.unwrap();
        worker.expect("small").await;
    });
}

#[test]
fn a_duplicate_adds_nothing_and_returns_the_first_ids() {
    with_queue(async |_, _, queue| {
        let once = || keyed("ada").delay(DAY).dedupe("order-17").dedupe_window(seconds(2));
        let jobs = || [("a".into(), once()), ("b".into(), JobOptions::new())];
        let first = queue.add_many(jobs()).await.unwrap();
        let second = queue.add_many(jobs()).await.unwrap();
        assert_eq!((first.is_duplicate, second.is_duplicate), (false, true));
        assert_eq!((&second.ids, add(&queue, "c", once()).await), (&first.ids, first.ids[0]));
        sleep(seconds(3)).await;
        add(&queue, "d", once()).await;
        assert_eq!(listed(&queue, JobFilter::new()).await, ["a", "b", "d"]);
    });
}

#[test]
fn a_transaction_adds_and_completes_jobs_in_one_or_two_shards() {
    with_queue(async |_, node, queue| {
        let home = shard_of(b"mail", 2);
        for is_local in [false, true] {
            let mut names = (0..).map(|number| format!("other{number}"));
            let name = names.find(|it| (shard_of(it.as_bytes(), 2) == home) == is_local).unwrap();
            let other: Texts = node.queue(&name);
            let refused = node.transaction();
            refused.add(&other, "refused".into()).unwrap();
            refused.add(&queue, "refused".into()).unwrap();
            refused.increment("stock", "apples", -1, 0..);
            assert!(refused.commit().await.is_err());
            assert_eq!(other.status().await, Ok(None));

            let transaction = node.transaction();
            transaction.add_with(&queue, "first".into(), keyed("ada")).unwrap();
            transaction.add_with(&other, "later".into(), JobOptions::new().delay(DAY)).unwrap();
            transaction.add_with(&queue, "second".into(), keyed("ada")).unwrap();
            let ids = transaction.commit_with_ids().await.unwrap();
            assert_eq!(reaches(&other, ids[1], Delayed).await.data().unwrap(), "later");

            let mut worker = Manual::start(&queue).await;
            for (data, id) in [("first", ids[0]), ("second", ids[2])] {
                let attempt = worker.expect(data).await;
                assert_eq!(attempt.job.id, id);
                let finish = async |transaction: &Transaction| {
                    transaction.ack(&attempt.job.token);
                    transaction.add(&other, data.into())
                };
                node.transact(finish).await.unwrap();
                assert!(node.transact(finish).await.is_err(), "a job completes once");
                attempt.complete();
            }
            worker.worker.stop().await;
            assert_eq!(counts(&queue).await, []);
            assert_eq!(listed(&other, JobFilter::new()).await, ["later", "first", "second"]);
        }
    });
}

#[test]
fn a_handler_that_has_acked_in_a_transaction_reports_no_error() {
    with_queue(async |_, node, queue| {
        let (sender, mut errors) = mpsc::unbounded_channel();
        let report = move |_, error: &str| sender.send(error.to_owned()).unwrap();
        let mut worker = Manual::with(&queue, WorkerOptions::new().on_error(report)).await;
        add(&queue, "a", keyed("ada")).await;
        let (attempt, transaction) = (worker.next().await, node.transaction());
        transaction.ack(&attempt.job.token);
        transaction.commit().await.unwrap();
        attempt.complete();
        worker.worker.stop().await;
        assert_eq!(errors.try_recv().ok(), None);
        assert_eq!(queue.status().await.unwrap().unwrap().totals.completed, 1);
    });
}

const DAY: Duration = seconds(86_400);
