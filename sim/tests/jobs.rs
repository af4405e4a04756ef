//! Queues under the oracle of `sim::jobs`: random trials, and the sequences that break the obvious
//! designs.

mod cluster;
mod families;
mod leftovers;
mod lists;
mod places;
mod rates;
mod space;

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::GivenOptions;
use ring_core::caps::{Cap, Caps};
use ring_core::format::REWINDS_SCHEDULES;
use ring_core::ids::{GroupId, SessionId};
use ring_core::rng::Rng;
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::topic::command::{
    Due, Ending, ProcOp, ProcStep, TopicCommand, TopicError, TopicOp, TopicOutcome,
};
use ring_core::shard::topic::id::{ClaimId, LogId, Offset};
use ring_core::shard::topic::job::command::{JobCommand, JobFailure, JobTarget, NewJob};
use ring_core::shard::topic::job::cron::{CronSpec, Recurrence};
use ring_core::shard::topic::job::options::{KeySettings, QueueSettings, Rate};
use ring_core::shard::topic::job::query::{JobAnswer, JobQuery, JobState};
use ring_core::shard::transaction::command::{Op, TransactionCommand, TransactionOutcome, TxnId};
use sim::jobs::{CALENDARS, PROCS, Shard, TOPIC, Trial, on_proc, trial};

#[test]
fn every_trial_passes() {
    for seed in crate::common::seeds::seeds(8) {
        assert_eq!(trial(seed).map(drop), Ok(()), "replay with: jobs --seed {seed} --trials 1");
    }
}

#[test]
fn a_job_does_not_wait_behind_the_backlog_of_another_key() {
    let mut queue = Queue::with_budget(1);
    queue.add(&["a"; 40]);
    let [b] = queue.add(&["b"]);

    assert_eq!(queue.take(2)[1].1, b);
}

/// A proc delivers no new record while its retries in memory are at their limit.
#[test]
fn the_retries_of_one_key_stop_no_other_job() {
    let mut queue = Queue::with(|cap| (cap == Cap::ProcRecords).then_some(5));
    queue.configure(per_key(100));
    queue.add(&["a"; 20]);
    for (claim, _) in queue.take(20) {
        queue.finish(claim, JobFailure::Retry(None));
    }

    let others = queue.add(&["b", ""]);
    assert_eq!(sorted(queue.take(5)), others);
}

#[test]
fn a_started_job_keeps_its_key_and_inherits_the_priority_of_an_urgent_one() {
    for ending in [Ending::Fail { delay: Some(SECOND) }, Ending::Return] {
        let mut queue = Queue::new();
        let [first, second] = queue.add(&["a", "a"]);
        let (claim, _) = queue.take_one();
        queue.0.end(QUEUE, claim, ending).unwrap();
        let [other, urgent] = queue.add_with([job("b", 1, None), job("a", 2, None)]);
        queue.pass(1);

        assert_eq!(queue.drain(), [first, urgent, other, second]);
    }
}

#[test]
fn a_key_goes_on_when_its_started_job_is_removed_or_dies_or_is_restored() {
    let mut queue = Queue::new();
    let [removed, _, restored, last] = queue.add(&["a"; 4]);
    let (claim, _) = queue.take_one();
    queue.finish(claim, JobFailure::Retry(None));
    assert_eq!(queue.take(1), []);
    assert_eq!(queue.run(JobCommand::Remove(removed)), TopicOutcome::Changed(true));

    queue.configure(QueueSettings::new().attempts(1));
    let (_, dead) = queue.take_one();
    queue.pass(10);
    assert_eq!(queue.state(dead), Some(JobState::Dead));

    let (claim, _) = queue.take_one();
    queue.0.restore(true).unwrap();
    let refused = Outcome::Transaction(TransactionOutcome::Refused(TopicError::Fenced));
    assert_eq!(queue.0.end(QUEUE, claim, Ending::Ack), Ok(Some(refused)));
    assert_eq!(queue.drain(), [restored, last]);
}

#[test]
fn jobs_that_postpone_themselves_do_not_starve_a_later_job() {
    let mut queue = Queue::new();
    queue.add(&[""; 8]);
    for (claim, _) in queue.take(8) {
        queue.finish(claim, JobFailure::Postponed(SECOND));
    }
    let [later] = queue.add(&[""]);
    queue.pass(1);

    assert!(sorted(queue.take(2)).contains(&later));
}

#[test]
fn a_rate_outlives_the_last_job_of_its_key() {
    let mut queue = Queue::new();
    queue
        .configure(QueueSettings::new().per_key(KeySettings::new().rate(Rate::new(1, seconds(5)))));
    queue.add(&["a"]);
    queue.drain();

    let next = queue.add(&["a"]);
    queue.pass(4);
    assert_eq!(queue.drain(), []);
    queue.pass(1);
    assert_eq!(queue.drain(), next);
}

#[test]
fn a_changed_limit_applies_to_keys_that_are_blocked_or_ready() {
    let mut queue = Queue::with_budget(1);
    queue.add(&["a", "b", "c", "a", "b", "c", "a", "b", "c"]);
    assert_eq!(queue.take(9).len(), 3);

    queue.configure(per_key(3));
    queue.pass(0);
    assert_eq!(queue.take(3).len(), 3);

    queue.configure(per_key(2));
    assert_eq!(queue.take(3), []);
}

#[test]
fn keys_alternate_with_other_jobs_at_each_priority() {
    let mut queue = Queue::new();
    queue.configure(per_key(9));
    let low = queue.add_with(["a", "", "a", ""].map(|key| job(key, -1, None)));

    let mut started = Vec::new();
    for _ in low {
        queue.add_with([job("b", 1, None)]);
        started.push(queue.take(2)[1].1);
    }
    assert_eq!(started, low);
}

#[test]
fn an_obsolete_timer_starts_nothing() {
    let mut queue = Queue::new();
    let [id] = queue.add(&[""]);
    let (claim, _) = queue.take_one();
    queue.finish(claim, JobFailure::Retry(Some(2 * SECOND)));
    queue.run(JobCommand::Retry(id));
    let (claim, _) = queue.take_one();
    queue.finish(claim, JobFailure::Retry(Some(5 * SECOND)));

    queue.pass(4);
    assert_eq!(queue.state(id), Some(JobState::Retrying));
    queue.pass(1);
    assert_eq!(queue.drain(), [id]);
}

#[test]
fn the_row_of_a_removed_delay_stays_until_its_time() {
    let mut queue = Queue::new();
    let [far] = queue.add_with([job("", 0, Some(1000))]);
    queue.run(JobCommand::Remove(far));
    queue.pass(1);
    assert_eq!(queue.0.shard.job_rows(), Ok(2), "one on each replica");

    queue.pass(999);
    assert_eq!(queue.0.shard.job_rows(), Ok(0));
}

#[test]
fn a_new_queue_never_sees_the_rows_of_a_destroyed_one() {
    let mut queue = Queue::with(|cap| (cap == Cap::GarbageKeys).then_some(1));
    queue.add(&["a"; 30]);
    queue.0.shard.catch_up().unwrap();
    queue.0.change(QUEUE, ProcOp::Destroy).unwrap();
    queue.0.run(&Command::Topic { topic: TOPIC, command: TopicCommand::Delete }).unwrap();

    let new = queue.add(&["a", "a"]);
    assert_eq!(queue.drain(), new);
    queue.0.shard.catch_up().unwrap();
}

#[test]
fn no_job_outlives_its_queue_although_another_queue_keeps_the_topic() {
    let mut queue = Queue::new();
    let [_, removed, _] = queue.add(&["", "a", "a"]);
    let create = JobCommand::Configure { settings: Box::default(), paused: None, creates: true };
    queue.0.job(PROCS[1], create.clone()).unwrap();
    queue.run(JobCommand::Remove(removed));
    assert_eq!(queue.drain().len(), 2);

    queue.0.change(QUEUE, ProcOp::Destroy).unwrap();
    queue.0.restore(true).unwrap();
    assert_eq!(queue.0.take(PROCS[1], 9, 1).unwrap().len(), 2, "one of each key");
    queue.0.change(PROCS[1], ProcOp::Destroy).unwrap();
    let new = queue.add(&["a"]);
    assert_eq!(queue.drain(), new);

    queue.0.job(PROCS[1], create).unwrap();
    assert_eq!(sorted(queue.0.take(PROCS[1], 9, 1).unwrap()), new);
}

#[test]
fn a_job_that_is_already_due_keeps_its_place_also_after_a_seek() {
    let mut queue = Queue::new();
    let mut past = job("a", 0, None);
    past.due = Some(Due::At(5));
    let ids = queue.add_with([job("a", 0, Some(0)), past, job("a", 0, None)]);
    assert_eq!(queue.drain(), ids);

    let ids = queue.add_with([job("a", 0, Some(1)), job("a", 0, None)]);
    queue.pass(2);
    assert!(queue.seek(Offset::All));
    assert_eq!(queue.drain(), ids);
}

#[test]
fn a_long_retry_delay_ends_by_the_clock_that_reaches_it_first() {
    let delay = 600 * SECOND;
    for failure in
        [JobFailure::Postponed(delay), JobFailure::Retry(Some(delay)), JobFailure::Retry(None)]
    {
        let mut queue = Queue::new();
        queue.configure(QueueSettings::new().backoff(seconds(600), seconds(600)).jitter(0.0));
        let [id] = queue.add(&["a"]);
        let (claim, _) = queue.take_one();
        queue.finish(claim, failure);
        queue.0.shard.wall_ms += 599_000; // Shard time stands still during an outage.
        assert_eq!(queue.take(1), []);
        queue.pass(2);

        let (claim, _) = queue.take_one();
        queue.finish(claim, failure);
        queue.0.shard.wall_ms -= 3_600_000;
        queue.pass(600);
        assert_eq!(queue.drain(), [id]);
    }
}

#[test]
fn a_call_on_a_job_waits_for_the_transaction_that_adds_or_acks_it() {
    let mut queue = Queue::new();
    let [running, waiting] = queue.add(&[""; 2]);
    let (id, _) = queue.take_one();
    let add = TopicOp::Add { ms: None, name: QUEUE.into(), jobs: vec![job("", 0, Some(9))] };
    let ack = on_proc(QUEUE, ProcOp::End { id, ending: Ending::Ack });
    let ops = vec![Op::Topic { topic: TOPIC, op: add }, ack];
    let txn = TxnId { group: GroupId(2), session: SessionId(1), number: 1 };
    let prepare = TransactionCommand::Prepare { txn, patience: SECOND, ops };
    queue.0.run(&Command::Transaction(prepare)).unwrap();

    let added = waiting.plus(1);
    let calls = [JobCommand::Retry(added), JobCommand::Remove(added), JobCommand::Remove(running)];
    assert_eq!(calls.clone().map(|call| queue.0.job(QUEUE, call).unwrap()), [None; 3]);
    assert_eq!(queue.run(JobCommand::Remove(waiting)), TopicOutcome::Changed(true));

    queue.0.run(&Command::Transaction(TransactionCommand::Resolve { txn, commits: true })).unwrap();
    assert_eq!(calls.map(|call| queue.run(call)), [true, true, false].map(TopicOutcome::Changed));
}

#[test]
fn a_retrying_job_survives_a_seek_to_the_start() {
    let mut queue = Queue::new();
    let id = queue.add(&[""]);
    let (claim, _) = queue.take_one();
    queue.0.end(QUEUE, claim, Ending::Fail { delay: Some(7200 * SECOND) }).unwrap();
    queue.pass(3600);

    queue.0.change(QUEUE, ProcOp::Seek(Offset::All)).unwrap();
    assert_eq!(queue.drain(), id);
}

#[test]
fn a_plain_job_before_a_delayed_one_is_granted() {
    let mut queue = Queue::new();
    let plain = queue.add(&[""]);
    queue.add_with([job("", 0, Some(86_400))]);

    assert_eq!(queue.drain(), plain);
}

#[test]
fn a_dead_job_does_not_hold_the_log() {
    let mut queue = Queue::new();
    let [dead, _, last] = queue.add(&[""; 3]);
    let (claim, _) = queue.take_one();
    queue.finish(claim, JobFailure::Permanent);
    queue.drain();
    queue.pass(61);
    assert_eq!(queue.0.shard.leader.first_retained(), Some(last.seq + 1));

    queue.pass(29 * 86_400);
    queue.run(JobCommand::Retry(dead));
    assert!(queue.seek(Offset::All));
    assert_eq!(queue.drain(), [dead]);
}

#[test]
fn a_slower_clock_and_a_new_expression_do_not_repeat_an_occurrence() {
    let mut queue = Queue::scheduled();
    queue.pass(9);
    assert_eq!(queue.lead(0), 1);

    queue.0.shard.wall_ms -= 3000;
    queue.schedule("09");
    assert_eq!(queue.lead(0), 1);
    queue.pass(4);
    assert_eq!(queue.lead(0), 1);
}

#[test]
fn setting_a_schedule_at_its_occurrence_neither_loses_nor_doubles_it() {
    let mut queue = Queue::scheduled();
    queue.pass(9);
    let steps = queue.0.schedule_steps(CALENDARS[0], false);

    queue.schedule("9");
    for (_, step) in [steps.clone(), steps].concat() {
        queue.run(step);
        queue.schedule("9");
    }
    assert_eq!(queue.lead(0), 1);
}

#[test]
fn other_zone_rules_do_not_repeat_an_occurrence() {
    let mut queue = Queue::scheduled();
    queue.lead(1);
    queue.pass(6);
    assert_eq!(queue.lead(1), 1);

    queue.lead(0);
    queue.pass(22);
    assert_eq!(queue.lead(0), 1);
    queue.pass(1);
    assert_eq!(queue.lead(0), 2);
}

#[test]
fn a_clock_that_was_a_year_ahead_stops_no_schedule() {
    let mut queue = Queue::scheduled();
    let wall_ms = queue.0.shard.wall_ms;
    queue.0.shard.wall_ms += 365 * 86_400_000;
    assert_eq!(queue.lead(0), 1);

    queue.0.shard.wall_ms = wall_ms;
    queue.lead(0);
    queue.pass(9);
    assert_eq!(queue.lead(0), 2);
}

#[test]
fn a_schedule_of_format_7_repeats_nothing_after_a_clock_error_and_an_upgrade() {
    let mut queue = Queue::new();
    queue.0.shard.version = REWINDS_SCHEDULES - 1;
    queue.schedule("9");
    for day in 0..10 {
        assert_eq!(queue.lead(0), day);
        queue.pass(20);
    }

    queue.0.shard.wall_ms -= 200_000;
    for day in 0..10 {
        queue.0.shard.version += u8::from(day == 2);
        assert_eq!(queue.lead(0), 9);
        queue.pass(20);
    }
    assert_eq!(queue.lead(0), 10);
}

/// The oracle checks that no occurrence fires twice.
#[test]
fn clock_errors_under_changing_rules_and_zones_repeat_no_occurrence() {
    for seed in 0..20 {
        let mut rng = Rng::new(seed);
        let mut queue = Queue::scheduled();
        let start_ms = queue.0.shard.wall_ms;
        for _ in 0..200 {
            match rng.below(40) {
                0 => queue.schedule("9"),
                1 => queue.schedule("12"),
                2..8 => queue.0.shard.wall_ms = start_ms + rng.below(1_000_000),
                _ => queue.pass(rng.below(15)),
            }
            queue.lead(usize::from(rng.below(2) == 0));
        }
    }
}

#[test]
fn plain_jobs_touch_no_row_even_beside_delayed_ones() {
    let mut queue = Queue::new();
    queue.add_with([job("a", 0, Some(1000))]);

    queue.add(&[""]);
    assert_eq!(queue.0.shard.touched(), 0);
    let (claim, _) = queue.take_one();
    assert_eq!(queue.0.shard.touched(), 0);
    queue.0.end(QUEUE, claim, Ending::Ack).unwrap();
    assert_eq!(queue.0.shard.touched(), 0);
}

/// The oracle models only queues, so this test drives the shard itself.
#[test]
fn a_shared_proc_of_version_6_is_adopted_with_its_claims_and_retries() {
    let mut shard = Shard::new(&Caps::default());
    let name = Bytes::from_static(b"old");
    let transact = |op| {
        let ops = vec![on_proc("old", op)];
        Command::Transaction(TransactionCommand::Transact { ops })
    };
    let job = |command| Command::Job { topic: TOPIC, name: name.clone(), command };
    shard.version = 6;
    let options = GivenOptions { shared: Some(true), ..Default::default() }.into();
    shard.apply(Some(&transact(ProcOp::Configure { options, creates: true }))).unwrap();
    let bodies = vec![Bytes::new(); 7];
    shard
        .apply(Some(&Command::Topic { topic: TOPIC, command: TopicCommand::Commit { bodies } }))
        .unwrap();
    let step = ProcStep::Take { holder: 0, claims: 2, count: 3 };
    let taken = shard.apply(Some(&Command::Proc { topic: TOPIC, name: name.clone(), step }));
    let Ok(Some(Outcome::Topic(TopicOutcome::Granted(grant)))) = taken else { panic!("{taken:?}") };
    let ending = Ending::Fail { delay: None };
    shard.apply(Some(&transact(ProcOp::End { id: grant.first, ending }))).unwrap();

    shard.version = 7;
    let id = |seq| LogId { ms: 1_800_000_000_000, seq };
    let outcomes = [1, 4].map(|seq| shard.apply(Some(&job(JobCommand::Remove(id(seq))))).unwrap());
    let expected = [TopicOutcome::Changed(true), TopicOutcome::Refused(TopicError::Running)];
    assert_eq!(outcomes, expected.map(|outcome| Some(Outcome::Topic(outcome))));
    let jobs = shard.leader.list("old", None, None).unwrap();
    let running: Vec<_> =
        jobs.iter().map(|job| (job.id.seq, job.state == JobState::Running)).collect();
    assert_eq!(running, [(0, false), (2, false), (3, true), (4, true), (5, true), (6, false)]);
}

/// The default queue of a trial.
struct Queue(Trial);

impl Queue {
    fn new() -> Self {
        Self::with(|_| None)
    }

    fn with_budget(rows: u32) -> Self {
        Self::with(|cap| (cap == Cap::ScheduledRecords).then_some(rows))
    }

    fn with(cap: impl Fn(Cap) -> Option<u32>) -> Self {
        Self(Trial::new(0, &Caps::lowered_for_simulation(cap)))
    }

    /// A queue at the start of a day, with a schedule for its ninth second.
    fn scheduled() -> Self {
        let mut queue = Self::new();
        queue.schedule("9");
        assert_eq!(queue.lead(0), 0);
        queue
    }

    fn run(&mut self, command: JobCommand<Bytes>) -> TopicOutcome {
        self.0.job(QUEUE, command).expect("every check passes").expect("nothing is locked")
    }

    fn configure(&mut self, settings: QueueSettings) {
        self.run(JobCommand::Configure { settings: settings.into(), paused: None, creates: true });
    }

    fn add<const N: usize>(&mut self, keys: &[&'static str; N]) -> [LogId; N] {
        self.add_with(keys.map(|key| job(key, 0, None)))
    }

    fn add_with<const N: usize>(&mut self, jobs: [NewJob<Bytes>; N]) -> [LogId; N] {
        let outcome = self.run(JobCommand::Add { jobs: jobs.into(), dedupe: None });
        let TopicOutcome::Published(receipt) = outcome else { panic!("{outcome:?}") };
        std::array::from_fn(|place| {
            receipt.first.plus(place.try_into().expect("every check passes"))
        })
    }

    fn take(&mut self, claims: u32) -> Vec<(ClaimId, LogId)> {
        self.0.take(QUEUE, claims, 1).expect("every check passes")
    }

    fn take_one(&mut self) -> (ClaimId, LogId) {
        self.take(1).pop().expect("a job can start")
    }

    fn finish(&mut self, id: ClaimId, failure: JobFailure) {
        assert_eq!(
            self.run(JobCommand::Finish { id, failure, error: "no".into() }),
            TopicOutcome::Done
        );
    }

    /// Completes one job after another, for as long as any can start.
    fn drain(&mut self) -> Vec<LogId> {
        let complete = || {
            let (claim, id) = self.take(1).pop()?;
            self.0.end(QUEUE, claim, Ending::Ack).expect("every check passes");
            Some(id)
        };
        std::iter::from_fn(complete).collect()
    }

    /// Returns false if the seek is refused because it would lose a job.
    fn seek(&mut self, offset: Offset) -> bool {
        let refused = Outcome::Transaction(TransactionOutcome::Refused(TopicError::Collected));
        self.0.change(QUEUE, ProcOp::Seek(offset)).expect("every check passes") != Some(refused)
    }

    fn pause_key(&mut self, key: &'static str, is_paused: bool) {
        let paused = Some(is_paused);
        self.run(JobCommand::SetKey { key: key.into(), settings: KeySettings::new(), paused });
    }

    fn pass(&mut self, time: u64) {
        self.0.shard.pass(seconds(time));
        self.0.settle().expect("every check passes");
    }

    fn state(&mut self, id: LogId) -> Option<JobState> {
        let answer = self.0.shard.leader.job_query(QUEUE, JobQuery::Inspect(JobTarget::Id(id)))?;
        let JobAnswer::Views { jobs, .. } = answer else { return None };
        jobs.first().map(|job| job.record.state)
    }

    fn schedule(&mut self, second: &str) {
        let mut spec =
            CronSpec::new(Recurrence::Cron { expression: second.into(), time_zone: String::new() });
        spec.overlap = true;
        self.run(JobCommand::SetCron {
            name: "daily".into(),
            spec: spec.into(),
            body: Bytes::new(),
        });
    }

    /// Lets a member audit the schedule, and returns the number of jobs that it has added so far.
    fn lead(&mut self, member: usize) -> u64 {
        self.0.run_schedules(CALENDARS[member], true).expect("every check passes");
        self.0.shard.leader.schedule(QUEUE, &"daily".into()).expect("it was set").added
    }
}

/// An empty key stands for none.
fn job(key: &'static str, priority: i8, delay_seconds: Option<u64>) -> NewJob<Bytes> {
    let mut job = NewJob::default();
    (job.key, job.priority) = ((!key.is_empty()).then(|| key.into()), priority);
    job.due = delay_seconds.map(|delay| Due::After(delay * 1000));
    job
}

fn per_key(concurrency: u32) -> QueueSettings {
    QueueSettings::new().per_key(KeySettings::new().concurrency(concurrency))
}

fn sorted(claims: Vec<(ClaimId, LogId)>) -> Vec<LogId> {
    let mut ids: Vec<LogId> = claims.into_iter().map(|(_, id)| id).collect();
    ids.sort();
    ids
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

const QUEUE: &str = PROCS[0];
const SECOND: u64 = 1_000_000_000;
