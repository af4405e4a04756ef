//! The places and the marks of jobs that are returned, delayed or postponed.

use super::*;
use crate::format;
use crate::shard::Growth;
use crate::shard::topic::job::command::{JobCommand, JobFailure, NewJob};
use crate::shard::topic::job::options::{KeySettings, QueueSettings};
use crate::shard::topic::job::query::{JobAnswer, JobQuery};

/// A claim, the `seq` of its job, and whether that is marked as delivered.
type Taken = (ClaimId, u64, bool);

impl Bench {
    fn with_jobs(version: u8, jobs: Vec<NewJob<Bytes>>) -> Self {
        let mut bench = Self { version, ..Self::new() };
        let settings = QueueSettings::new().per_key(KeySettings::new().concurrency(9)).into();
        bench.run_job(JobCommand::Configure { settings, paused: None, creates: true });
        bench.add_jobs(jobs);
        bench
    }

    fn run_job(&mut self, command: JobCommand<Bytes>) {
        let outcome = self.one(on_queue(command));
        let is_refused = matches!(outcome, Outcome::Topic(TopicOutcome::Refused(_)));
        assert!(matches!(outcome, Outcome::Topic(_)) && !is_refused, "{outcome:?}");
    }

    fn add_jobs(&mut self, jobs: Vec<NewJob<Bytes>>) {
        self.run_job(JobCommand::Add { jobs, dedupe: None });
    }

    fn take_jobs(&mut self, claims: u32) -> Vec<Taken> {
        let Grant { first, claims, .. } = self.grant(claims, 1);
        let mut taken = Vec::new();
        for number in first.number..first.number + u64::from(claims) {
            let first = ClaimId { number, ..first };
            let answer = self.ask(TopicQuery::Granted { name: bytes("p"), first, claims: 1 });
            let TopicAnswer::Job(mut answer) = answer else { panic!("{answer:?}") };
            let is_marked = answer.take_marks() == [number];
            answer.take_relations();
            let (claims, _) = TopicAnswer::Job(answer).into_granted();
            taken.push((first, claims[0].page.logs[0].id.seq, is_marked));
        }
        taken
    }

    fn take_seqs(&mut self, claims: u32) -> Vec<u64> {
        self.take_jobs(claims).into_iter().map(|(_, seq, _)| seq).collect()
    }

    fn take_job(&mut self) -> Taken {
        self.take_jobs(1)[0]
    }

    fn withdraw(&mut self, claim: ClaimId) {
        self.run_job(JobCommand::defer(claim, 0));
    }

    fn finish(&mut self, id: ClaimId, failure: JobFailure) {
        self.run_job(JobCommand::Finish { id, failure, error: Bytes::new() });
    }

    fn next_priority(&mut self) -> Option<i8> {
        let answer = self.ask(TopicQuery::Job { name: bytes("p"), query: JobQuery::next() });
        let TopicAnswer::Job(answer) = answer else { panic!("{answer:?}") };
        let JobAnswer::Next { priority, .. } = *answer else { panic!("{answer:?}") };
        priority
    }
}

#[test]
fn next_reports_the_priority_of_the_next_grant() {
    let jobs = vec![new_job("", -2), new_job("", 0), new_job("k", 3), delayed(5, 10)];
    let mut bench = Bench::with_jobs(format::TAKING, jobs);

    for priority in [3, 0, -2] {
        assert_eq!(bench.next_priority(), Some(priority));
        bench.take_job();
    }
    assert_eq!(bench.next_priority(), None);

    bench.wall_ms += 10;
    bench.tick(1);
    assert_eq!(bench.next_priority(), Some(5));
    bench.change(ProcOp::Disable).unwrap();
    assert_eq!(bench.next_priority(), None);
}

#[test]
fn unreceived_jobs_leave_the_order_as_it_was() {
    let mixed = ["a", "", "b", "a", "", "c", "", "b"].map(|key| new_job(key, 0)).to_vec();
    for jobs in each_kind().into_iter().chain([mixed]) {
        let expected = Bench::with_jobs(format::TAKING, jobs.clone()).take_seqs(8);
        for order in [&[0][..], &[0, 1, 2, 3, 4], &[4, 3, 2, 1, 0], &[2, 4, 0, 3, 1]] {
            let mut bench = Bench::with_jobs(format::TAKING, jobs.clone());
            let taken = bench.take_jobs(order.len().try_into().unwrap());

            order.iter().for_each(|&at: &usize| bench.withdraw(taken[at].0));

            let again = bench.take_jobs(8);
            assert!(again.iter().all(|(.., is_marked)| !is_marked));
            assert_eq!(Vec::from_iter(again.iter().map(|it| it.1)), expected, "{order:?}");
        }
    }
}

#[test]
fn a_job_keeps_its_place_through_several_returns() {
    for jobs in each_kind() {
        let mut bench = Bench::with_jobs(format::TAKING, jobs);
        let taken = bench.take_jobs(3);
        bench.withdraw(taken[0].0);
        let (again, ..) = bench.take_job();

        bench.end(taken[2].0, Ending::Return).unwrap();
        bench.end(again, Ending::Return).unwrap();
        bench.withdraw(taken[1].0);

        assert_eq!(bench.take_seqs(4), [0, 1, 2, 3]);
    }
}

#[test]
fn an_unreceived_job_does_not_hold_its_key_against_an_urgent_one() {
    let mut bench = Bench::with_jobs(format::TAKING, vec![new_job("k", 0)]);
    let settings = KeySettings::new().concurrency(1);
    bench.run_job(JobCommand::SetKey { key: bytes("k"), settings, paused: None });
    let (claim, ..) = bench.take_job();

    bench.withdraw(claim);
    bench.add_jobs(vec![new_job("k", 1)]);

    assert_eq!(bench.take_seqs(2), [1]);
}

#[test]
fn a_job_that_is_deferred_with_a_delay_costs_its_key_no_turn() {
    let jobs = ["a", "b", "a", "b"].map(|key| new_job(key, 0));
    let mut bench = Bench::with_jobs(format::RETURNS_KEEP_PLACES, jobs.into());
    let taken = bench.take_jobs(2);

    bench.run_job(JobCommand::defer(taken[0].0, SECOND));

    assert_eq!(bench.take_seqs(3), [2, 3]);
}

#[test]
fn only_a_received_job_is_marked_and_it_stays_so() {
    let endings: [fn(&mut Bench, ClaimId); 2] = [
        |bench, claim| bench.end(claim, Ending::Return).unwrap(),
        |bench, claim| bench.finish(claim, JobFailure::Postponed(0)),
    ];
    for version in [format::PREVIOUS, format::MARKS_DELIVERIES] {
        for (job, end) in each_kind().iter().flat_map(|jobs| endings.map(|end| (&jobs[0], end))) {
            let mut bench = Bench::with_jobs(version, vec![job.clone()]);
            bench.take_job();
            bench.step(ProcStep::Release { holder: HOLDER, from: 0 });
            let (claim, _, is_marked) = bench.take_job();
            assert!(!is_marked);

            end(&mut bench, claim);
            let (claim, _, is_marked) = bench.take_job();
            assert_eq!(is_marked, version == format::MARKS_DELIVERIES);

            bench.withdraw(claim);
            assert_eq!(bench.take_job().2, is_marked);
        }
    }
}

#[test]
fn a_retried_dead_job_is_marked_and_a_seek_forgets_that() {
    let mut bench = Bench::with_jobs(format::MARKS_DELIVERIES, vec![new_job("", 0)]);
    let (claim, ..) = bench.take_job();
    bench.finish(claim, JobFailure::Permanent);

    bench.run_job(JobCommand::Retry(id(100, 0)));
    assert!(bench.take_job().2);

    bench.change(ProcOp::Seek(Offset::All)).unwrap();
    assert!(!bench.take_job().2);
}

#[test]
fn a_due_job_without_a_key_starts_in_the_order_of_its_addition() {
    for priority in [0, 2] {
        let now = new_job("", priority);
        let jobs = [30, 20, 10].into_iter().flat_map(|ms| [now.clone(), delayed(priority, ms)]);
        let mut bench = Bench::with_jobs(format::DELAYS_KEEP_PLACES, jobs.collect());
        bench.add_jobs(vec![now; 2]);

        bench.wall_ms += 30;

        assert_eq!(bench.take_seqs(8), [0, 1, 2, 3, 4, 5, 6, 7]);
    }
}

#[test]
fn a_due_job_joins_the_back_of_its_key() {
    let first = NewJob { key: Some(bytes("k")), ..delayed(0, 10) };
    let mut bench = Bench::with_jobs(format::DELAYS_KEEP_PLACES, vec![first, new_job("k", 0)]);

    bench.wall_ms += 10;

    assert_eq!(bench.take_seqs(2), [1, 0]);
}

#[test]
fn postponed_jobs_get_every_second_start() {
    for priority in [0, 2] {
        let mut bench =
            Bench::with_jobs(format::DELAYS_KEEP_PLACES, vec![new_job("", priority); 6]);
        for (claim, ..) in bench.take_jobs(2) {
            bench.finish(claim, JobFailure::Postponed(SECOND));
        }

        bench.tick(SECOND);

        assert_eq!(bench.take_seqs(6), [0, 2, 1, 3, 4, 5]);
    }
}

#[test]
fn an_empty_grant_gives_postponed_jobs_no_further_turn() {
    let mut bench = Bench::with_jobs(format::DELAYS_KEEP_PLACES, vec![new_job("", 0)]);
    for now in [0, SECOND] {
        bench.tick(now);
        let (claim, ..) = bench.take_job();
        bench.finish(claim, JobFailure::Postponed(SECOND));
    }

    assert_eq!(bench.take_seqs(1), []);
    bench.add_jobs(vec![new_job("", 0)]);
    bench.tick(2 * SECOND);

    assert_eq!(bench.take_seqs(2), [1, 0]);
}

#[test]
fn jobs_in_a_line_alternate_with_plain_jobs() {
    let jobs = [vec![delayed(0, 10); 3], vec![new_job("", 0); 3]].concat();
    let mut bench = Bench::with_jobs(format::PREVIOUS, jobs);

    bench.wall_ms += 10;

    assert_eq!(bench.take_seqs(6), [0, 3, 1, 4, 2, 5]);
}

#[test]
fn an_earlier_format_keeps_its_order() {
    let jobs = vec![delayed(2, 10), new_job("", 2), new_job("", 2), new_job("", 2)];
    let mut bench = Bench::with_jobs(format::PREVIOUS, jobs);
    for (claim, ..) in bench.take_jobs(2).into_iter().rev() {
        bench.withdraw(claim);
    }

    bench.wall_ms += 10;

    assert_eq!(bench.take_seqs(4), [2, 1, 3, 0]);
}

/// A full disk refuses only `Growth::Data`, and keeps room for the row that a claim may leave.
#[test]
fn draining_a_queue_adds_no_data() {
    let id = ClaimId { proc: 1 << 63 | 1, number: 1 };
    let settings = QueueSettings::new().into();
    let growth = |command: &Command<Bytes>| Growth::of(&crate::encoding::encode(command));

    assert_eq!(growth(&step("p", grant(1, 1))), Growth::Claims);
    for command in [
        step("p", ProcStep::Extend { id, time: SECOND }),
        step("p", ProcStep::Release { holder: HOLDER, from: 0 }),
        transact(vec![end(id, Ending::Ack)]),
        transact(vec![end(id, Ending::Return)]),
        on_queue(JobCommand::defer(id, 0)),
        on_queue(JobCommand::Configure { settings, paused: None, creates: false }),
    ] {
        assert_eq!(growth(&command), Growth::Bounded, "{command:?}");
    }
}

fn on_queue(command: JobCommand<Bytes>) -> Command<Bytes> {
    Command::Job { topic: bytes("t"), name: bytes("p"), command }
}

/// An empty key stands for none.
fn new_job(key: &str, priority: i8) -> NewJob<Bytes> {
    NewJob { key: (!key.is_empty()).then(|| bytes(key)), priority, ..NewJob::default() }
}

fn delayed(priority: i8, ms: u64) -> NewJob<Bytes> {
    NewJob { due: Some(Due::After(ms)), ..new_job("", priority) }
}

/// Eight plain jobs, eight with rows but without a key, and eight of one key.
fn each_kind() -> [Vec<NewJob<Bytes>>; 3] {
    [new_job("", 0), new_job("", 2), new_job("k", 0)].map(|job| vec![job; 8])
}
