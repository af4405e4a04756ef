//! What only nodes do for queues: they count workers, and spare full disks.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{
    Action, ClaimRequest, Delivery, Failure, GivenOptions, Reply, Source, TopicAction,
};
use ring_core::ids::GroupId;
use ring_core::shard::topic::command::{ProcOp, TopicCommand, TopicError, TopicOutcome};
use ring_core::shard::topic::id::LogId;
use ring_core::shard::topic::job::attempt::{Attempt, Cause};
use ring_core::shard::topic::job::command::{
    JobCommand, JobFailure, JobTarget, NewJob, default_proc,
};
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery, JobState};
use ring_core::shard::topic::job::view::JobView;
use ring_core::shard::topic::query::{TopicAnswer, TopicQuery};
use sim::cluster::{Cluster, secs};
use sim::jobs::job_rows;
use sim::plan::Plan;
use sim::world::call::{Ask, Ended, Pending};
use sim::world::net::nanos;

use super::families::{family, keeping};

/// A change is counted at once, and a crashed node's workers for 30 s after its last list.
#[madsim::test]
async fn workers_are_counted_until_they_stop_close_or_expire() {
    let mut queue = Queue::start(|_| {}).await;
    queue.0.run(secs(15)).await;
    assert_eq!(queue.workers(1).await, Some(0));

    for node in [1, 2, 2, 3, CLIENT] {
        queue.query(node, JobQuery::WorkerStarted).await;
    }
    assert_eq!(queue.workers(2).await, Some(5));
    queue.query(2, JobQuery::WorkerStopped).await;
    assert_eq!(queue.workers(3).await, Some(4));
    queue.call(3, TopicAction::Close).await.unwrap();
    assert_eq!(queue.workers(CLIENT).await, Some(3));

    queue.0.crash(CLIENT);
    queue.0.run(secs(28)).await;
    assert_eq!(queue.workers(1).await, Some(3));
    queue.0.run(secs(4)).await;
    assert_eq!(queue.workers(1).await, Some(2));
}

/// A new leader reports no count for 15 s, and then the whole count.
#[madsim::test]
async fn a_new_leader_waits_for_the_lists_of_workers() {
    let mut queue = Queue::start(|_| {}).await;
    for node in 1..=CLIENT {
        queue.query(node, JobQuery::WorkerStarted).await;
    }
    let leader = queue.0.sim().oracle(|oracle| oracle.leader(SHARD));
    queue.0.crash(queue.0.leader(SHARD).unwrap());
    queue.0.until(secs(20), |sim| sim.oracle(|oracle| oracle.leader(SHARD)) != leader).await;

    queue.0.run(secs(14)).await;
    assert_eq!(queue.workers(CLIENT).await, None);
    queue.0.run(secs(1)).await;
    assert_eq!(queue.workers(CLIENT).await, Some(3));
}

/// A full disk refuses jobs and progress first, then results, and still lets a family end.
#[madsim::test]
async fn a_family_ends_on_full_disks() {
    let mut queue = Queue::start(|plan| plan.disk_bytes = Some(6 << 20)).await;
    let parent = queue.add(family("r", 4)).await;
    let mut runs = Vec::new();
    for _ in 0..3 {
        runs.push(attempt(&queue.take(1).await));
    }

    queue.leave_free(80).await;
    for command in [family("s", 1), runs[0].clone().report(Some("half".into()), None)] {
        assert!(matches!(queue.write(command).await, Err(Failure::DiskFull(_))));
    }
    assert_eq!(queue.write(runs[0].clone().complete("one".into())).await, DONE);
    assert_eq!(queue.write(fail(&runs[1])).await, DONE);
    assert_eq!(queue.view(parent.plus(1)).await.result.unwrap(), "one");
    let dead = queue.view(parent.plus(2)).await;
    assert!(dead.failures.is_empty() && dead.record.details.last_error.is_some(), "{dead:?}");

    queue.leave_free(40).await;
    let staging = runs[2].clone().report(None, Some("three".into()));
    for command in [staging, runs[2].clone().complete("three".into())] {
        assert!(matches!(queue.write(command).await, Err(Failure::DiskFull(_))));
    }
    let extend = TopicAction::Extend { name: proc(), id: runs[2].id, time: secs(10) };
    assert_eq!(queue.call(1, extend).await, DONE);
    assert_eq!(queue.write(JobCommand::Cancel(JobTarget::Id(parent.plus(4)))).await, CHANGED);
    assert_eq!(queue.change(1, ProcOp::Ack(runs[2].id)).await, Ok(Reply::Committed));
    assert_eq!(queue.view(parent).await.record.state, JobState::Waiting);

    queue.leave_free(15).await;
    let refused = queue.write(JobCommand::Cancel(JobTarget::Id(parent))).await;
    assert!(matches!(refused, Err(Failure::DiskFull(_))), "{refused:?}");
    assert_eq!(queue.write(JobCommand::RemoveRef("r".into())).await, CHANGED);
}

/// Each may rewrite a whole family, so several in one entry could exhaust the reserve.
#[madsim::test]
async fn cancellations_take_turns_on_full_disks() {
    let mut queue = Queue::start(|plan| plan.disk_bytes = Some(6 << 20)).await;
    let mut parents = Vec::new();
    for reference in ["a", "b", "c", "d", "e", "f"] {
        parents.push(queue.add(family(reference, 2)).await);
    }
    queue.leave_free(80).await;
    let applied = |queue: &Queue| queue.0.sim().oracle(|oracle| oracle.applied(SHARD)).0;
    let before = applied(&queue);

    let cancel = |id| {
        let command = JobCommand::Cancel(JobTarget::Id(id));
        queue.begin(1, TopicAction::Job { name: proc(), command })
    };
    for call in parents.into_iter().map(cancel).collect::<Vec<_>>() {
        assert_eq!(call.await, Ended::Answered(CHANGED));
    }
    assert!(applied(&queue) >= before + 6);
}

/// A queue with a row in each table of format 8 is destroyed while a caller waits.
#[madsim::test]
async fn destroy_ends_waits_and_leaves_no_rows() {
    let mut queue = Queue::start(|_| {}).await;
    let parent = queue.add(family("r", 3)).await;
    let completed = attempt(&queue.take(1).await).complete("one".into());
    let failed = fail(&attempt(&queue.take(1).await));
    let staged = attempt(&queue.take(1).await).report(Some("half".into()), Some("three".into()));
    for command in [completed, failed, staged] {
        assert_eq!(queue.write(command).await, DONE);
    }
    assert_eq!(queue.view(parent.plus(2)).await.failures[0].stack, "stack");
    let wait = queue.begin(CLIENT, ask(JobQuery::Wait(JobTarget::Ref("r".into()))));
    queue.0.run(PROMPT).await;
    assert!(job_rows(&queue.0.sim().machines[0].store) > 0);

    queue.change(1, ProcOp::Destroy).await.unwrap();
    let destroyed_at = queue.0.sim().now();
    assert_eq!(wait.await, Ended::Answered(refused(TopicError::NoProc)));
    assert!(queue.0.sim().now() < destroyed_at + nanos(PROMPT));

    assert_eq!(queue.call(1, TopicAction::Write(TopicCommand::Delete)).await, DONE);
    queue.0.until(secs(10), |sim| sim.machines.iter().all(|it| job_rows(&it.store) == 0)).await;
}

/// A worker can start on a full disk, and drain it. Only a received job comes back as delivered.
#[madsim::test]
async fn a_full_disk_lets_jobs_be_taken_returned_and_acked() {
    let mut queue = Queue::start(|plan| plan.disk_bytes = Some(6 << 20)).await;
    let add = || JobCommand::Add { jobs: vec![NewJob::default(); 2], dedupe: None };
    let first = queue.add(add()).await;
    queue.leave_free(80).await;
    assert!(matches!(queue.write(add()).await, Err(Failure::DiskFull(_))));

    let settings = keeping().stall_timeout(STALL_TIMEOUT).into();
    let configure = JobCommand::Configure { settings, paused: None, creates: false };
    assert_eq!(queue.write(configure).await, DONE);

    for (is_received, was_delivered) in [(false, false), (true, false), (false, true)] {
        let delivery = queue.take(CLIENT).await;
        assert_eq!((delivery.claimed.logs[0].id, delivery.was_delivered), (first, was_delivered));
        let token = delivery.claimed.token;
        if is_received {
            let op = ProcOp::Return { id: token.id, holder: None };
            assert_eq!(queue.change(CLIENT, op).await, Ok(Reply::Committed));
        } else {
            assert_eq!(queue.call(CLIENT, TopicAction::withdraw(&token)).await, DONE);
        }
    }

    for was_delivered in [true, false] {
        let delivery = queue.take(CLIENT).await;
        assert_eq!(delivery.was_delivered, was_delivered);
        let id = delivery.claimed.token.id;
        let extend = TopicAction::Extend { name: proc(), id, time: STALL_TIMEOUT };
        assert_eq!(queue.call(CLIENT, extend).await, DONE);
        assert_eq!(queue.change(CLIENT, ProcOp::Ack(id)).await, Ok(Reply::Committed));
    }
}

/// The node returns the claims that it has read ahead once no call has come for them.
#[madsim::test]
async fn jobs_that_were_read_ahead_keep_their_places_and_are_not_marked() {
    let mut queue = Queue::start(|_| {}).await;
    let jobs = vec![NewJob::default(); 5];
    let first = queue.add(JobCommand::Add { jobs, dedupe: None }).await;

    queue.take_ahead(CLIENT, 3).await;
    queue.0.run(secs(1)).await;

    for place in 1..5 {
        let delivery = queue.take(1).await;
        let found = (delivery.claimed.logs[0].id, delivery.was_delivered);
        assert_eq!(found, (first.plus(place), false));
    }
}

/// A queue that keeps its ended jobs, in a cluster of three members and a client.
struct Queue(Cluster);

type Replied = Result<Reply, Failure>;

impl Queue {
    async fn start(change: impl FnOnce(&mut Plan)) -> Self {
        let cluster = crate::failovers::start(3, |plan| {
            plan.clients = 1;
            plan.clocks = vec![(0, 0); CLIENT];
            plan.workload.job_users = 1;
            change(plan);
        });
        let mut queue = Self(cluster.await);
        let settings = keeping().stall_timeout(STALL_TIMEOUT).into();
        let configure = JobCommand::Configure { settings, paused: None, creates: true };
        assert_eq!(queue.write(configure).await, DONE);
        queue
    }

    /// Lets another program fill each disk, up to this percentage of its reserve.
    async fn leave_free(&mut self, percent: u64) {
        for machine in &self.0.sim().machines[..3] {
            machine.state.lock().expect("nothing has panicked").shortage = Some(percent);
        }
        self.0.run(secs(3)).await;
    }

    async fn workers(&mut self, node: usize) -> Option<u32> {
        self.0.run(PROMPT).await;
        let answer = self.query(node, JobQuery::Measure).await.into_queues();
        let JobAnswer::Queues { queues, .. } = answer else { panic!("{answer:?}") };
        queues[0].workers
    }

    async fn view(&mut self, id: LogId) -> JobView {
        let answer = self.query(1, JobQuery::Inspect(JobTarget::Id(id))).await.into_views();
        let JobAnswer::Views { mut jobs, .. } = answer else { panic!("{answer:?}") };
        jobs.remove(0)
    }

    async fn add(&mut self, command: JobCommand<Bytes>) -> LogId {
        let reply = self.write(command).await;
        let Ok(Reply::Topic(TopicOutcome::Published(receipt))) = reply else { panic!("{reply:?}") };
        receipt.first
    }

    async fn take(&mut self, node: usize) -> Delivery {
        self.take_ahead(node, 0).await
    }

    async fn take_ahead(&mut self, node: usize, ahead: u32) -> Delivery {
        let procs = vec![Source { topic: TOPIC.into(), name: proc(), create: None }];
        let request = ClaimRequest { procs, count: 1, wait: secs(2), skips_disabled: false };
        let given = vec![GivenOptions::default()];
        let reply = self.call(node, TopicAction::ClaimWith { wish: request, given, ahead }).await;
        let Ok(Reply::Delivered(delivery)) = reply else { panic!("{reply:?}") };
        *delivery
    }

    async fn query(&mut self, node: usize, query: JobQuery) -> JobAnswer {
        let reply = self.call(node, ask(query)).await;
        let Ok(Reply::TopicAnswer(answer)) = reply else { panic!("{reply:?}") };
        let TopicAnswer::Job(answer) = *answer else { panic!("{answer:?}") };
        *answer
    }

    async fn write(&mut self, command: JobCommand<Bytes>) -> Replied {
        self.call(1, TopicAction::Job { name: proc(), command }).await
    }

    async fn change(&mut self, node: usize, op: ProcOp<Bytes>) -> Replied {
        self.call(node, TopicAction::Proc { name: proc(), op }).await
    }

    async fn call(&mut self, node: usize, action: TopicAction) -> Replied {
        let ended = self.begin(node, action).await;
        self.0.run(Duration::ZERO).await;
        let Ended::Answered(result) = ended else { panic!("{ended:?}") };
        result
    }

    fn begin(&self, node: usize, action: TopicAction) -> Pending {
        let ask = Ask { timeout: secs(10), partition: TOPIC.into(), action: Action::Topic(action) };
        self.0.sim().machines[node - 1].inbox.call(ask)
    }
}

fn ask(query: JobQuery) -> TopicAction {
    TopicAction::Ask { query: TopicQuery::Job { name: proc(), query }, shard: None }
}

fn attempt(delivery: &Delivery) -> Attempt<Bytes> {
    Attempt::new(delivery.claimed.token.id, "worker".into(), 0)
}

fn fail(attempt: &Attempt<Bytes>) -> JobCommand<Bytes> {
    let cause = Cause::new("Error".into(), "no".into(), "stack".into());
    attempt.clone().fail(JobFailure::Permanent, cause)
}

fn refused(error: TopicError) -> Replied {
    Ok(Reply::Topic(TopicOutcome::Refused(error)))
}

fn proc() -> Bytes {
    default_proc(TOPIC.as_bytes()).into()
}

const TOPIC: &str = "{p}queue";
const SHARD: GroupId = GroupId(1);
const CLIENT: usize = 4;
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than any call takes in this cluster.
const PROMPT: Duration = Duration::from_millis(200);
const DONE: Replied = Ok(Reply::Topic(TopicOutcome::Done));
const CHANGED: Replied = Ok(Reply::Topic(TopicOutcome::Changed(true)));
