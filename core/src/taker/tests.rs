use alloc::format;
use alloc::string::String;
use alloc::vec;

use super::*;
use crate::call::{Claimed, TopicAction};
use crate::extensions::Extensions;
use crate::shard::topic::command::{TopicError, TopicOutcome};
use crate::shard::topic::id::{ClaimId, ClaimToken, LogId};
use crate::shard::topic::job::command::JobCommand;
use crate::shard::topic::job::query::{JobAnswer, JobDetails};
use crate::shard::topic::query::{Idle, Log, TopicAnswer, TopicQuery};

/// A taker, and queues that respond at once. The queue `a` has the jobs "a1", "a2" and so on.
struct Fixture {
    taker: Taker,
    format: u8,
    now: Instant,
    queues: Vec<Model>,
    /// The calls that have no result: long polls, and those on a queue that is down.
    open: Vec<(u64, usize, TopicAction)>,
    calls: usize,
    rounds: usize,
    last_take: u64,
    ended: Vec<Result<String, TakeError>>,
}

#[derive(Default)]
struct Model {
    /// The waiting jobs, by urgency and number.
    waiting: OrdSet<(Reverse<i8>, u64)>,
    priorities: Vec<i8>,
    returns: usize,
    is_down: bool,
    is_missing: bool,
    /// The priority that it reports in place of that of its next job.
    lent: Option<i8>,
}

impl Fixture {
    /// Each queue has jobs of these priorities.
    fn new(format: u8, queues: &[&[i8]]) -> Self {
        let names: Vec<_> =
            (0..queues.len()).map(|at| (format!("{at}").into(), "p".into())).collect();
        let mut fixture = Self {
            taker: Taker::new(&names).unwrap(),
            format,
            now: Instant(1),
            queues: queues.iter().map(|_| Model::default()).collect(),
            open: Vec::new(),
            calls: 0,
            rounds: 0,
            last_take: 0,
            ended: Vec::new(),
        };
        queues.iter().enumerate().for_each(|(at, priorities)| fixture.add(at, priorities));
        fixture
    }

    fn add(&mut self, at: usize, priorities: &[i8]) {
        let queue = &mut self.queues[at];
        for &priority in priorities {
            queue.priorities.push(priority);
            queue.waiting.insert((Reverse(priority), queue.priorities.len() as u64));
        }
        self.run();
    }

    fn begin(&mut self, count: usize, wait: Duration) {
        self.last_take += 1;
        let (id, format) = (self.last_take, self.format);
        self.taker
            .take(self.now, TakeRequest { id, count, wait, timeout: TIMEOUT, format })
            .unwrap();
        self.run();
    }

    /// A take that must end at once.
    fn take(&mut self, count: usize) -> String {
        self.begin(count, Duration::ZERO);
        self.ended.pop().expect("the take has ended").unwrap()
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(due) = self.taker.deadline().filter(|&due| due <= end) {
            self.now = due;
            self.taker.on_timer(due);
            self.run();
        }
        self.now = end;
    }

    fn run(&mut self) {
        loop {
            while let Some(step) = self.taker.next_step() {
                self.perform(step);
            }
            let mut open = self.open.clone().into_iter().enumerate();
            let next = open.find_map(|(index, (id, at, action))| {
                Some((index, id, self.queues[at].respond(action)?))
            });
            let Some((index, id, reply)) = next else { return };
            self.open.remove(index);
            self.taker.on_reply(self.now, id, Ok(reply));
        }
    }

    fn perform(&mut self, step: TakerStep) {
        match step {
            TakerStep::Call { id, topic, action: Action::Topic(action), .. } => {
                self.calls += 1;
                self.rounds +=
                    usize::from(matches!(action, TopicAction::ClaimWith { ahead: 0, .. }));
                self.open.push((id, str::from_utf8(&topic).unwrap().parse().unwrap(), action));
            }
            TakerStep::End { result, .. } => {
                let name = |(at, job): &(usize, Box<Delivery>)| {
                    format!("{}{}", (b'a' + *at as u8) as char, job.claimed.token.id.number)
                };
                let names = |jobs: Vec<_>| jobs.iter().map(name).collect::<Vec<_>>().join(" ");
                self.ended.push(result.map(names));
            }
            other => panic!("{other:?}"),
        }
    }
}

impl Model {
    fn respond(&mut self, action: TopicAction) -> Option<Reply> {
        let answer = |answer| Some(Reply::TopicAnswer(Box::new(answer)));
        let next = self.waiting.first().map(|(priority, _)| priority.0);
        let idle = next.is_none().then_some(Idle::Nothing);
        match action {
            _ if self.is_down => None,
            TopicAction::Job { command: JobCommand::Configure { .. }, .. } => {
                self.is_missing = false;
                Some(Reply::Topic(TopicOutcome::Done))
            }
            _ if self.is_missing => Some(NO_PROC),
            TopicAction::Job { command, .. } => {
                let numbers = 1..=self.priorities.len() as u64;
                let is_it =
                    |&number: &u64| command == JobCommand::defer(ClaimId { proc: 1, number }, 0);
                let number = numbers.into_iter().find(is_it).unwrap();
                assert!(
                    self.waiting.insert((Reverse(self.priorities[number as usize - 1]), number))
                );
                self.returns += 1;
                Some(Reply::Topic(TopicOutcome::Done))
            }
            TopicAction::Ask { query: TopicQuery::Poll { known, .. }, .. } => {
                answer(TopicAnswer::Shared(idle)).filter(|_| known.is_none() || known != idle)
            }
            TopicAction::Ask { .. } => {
                answer(TopicAnswer::Job(next_at(next.map(|own| self.lent.unwrap_or(own))).into()))
            }
            TopicAction::ClaimWith { .. } => {
                let job = self.waiting.pop_first();
                Some(job.map_or(Reply::Unclaimed, |(priority, number)| claim(priority.0, number)))
            }
            other => panic!("{other:?}"),
        }
    }
}

fn next_at(priority: Option<i8>) -> JobAnswer {
    JobAnswer::Next { priority, extensions: Extensions::default() }
}

fn claim(priority: i8, number: u64) -> Reply {
    let token = ClaimToken { topic: "t".into(), name: "p".into(), id: ClaimId { proc: 1, number } };
    let logs = vec![Log { id: LogId { ms: 0, seq: number }, body: Bytes::new() }];
    Reply::Delivered(Box::new(Delivery {
        claimed: Claimed { token, logs, reclaims: 0, until: None },
        headers: Vec::new(),
        has_backoff: true,
        runs_alone: false,
        was_delivered: false,
        timeout: None,
        job: Some(Box::new(JobDetails { priority, ..JobDetails::default() })),
        relations: None,
    }))
}

const NO_PROC: Reply = Reply::Topic(TopicOutcome::Refused(TopicError::NoProc));
const TIMEOUT: Duration = Duration::from_secs(10);
const LONG: Duration = Duration::from_secs(60);
const NEW: u8 = format::TAKING;
const OLD: u8 = format::TAKING - 1;

#[test]
fn queues_of_equal_priority_take_turns_within_and_between_takes() {
    for format in [OLD, NEW] {
        let mut it = Fixture::new(format, &[&[0; 5], &[0; 2], &[0; 5]]);
        assert_eq!([it.take(1), it.take(1), it.take(2)], ["a1", "b1", "c1 a2"]);
        assert_eq!([it.take(5), it.take(9), it.take(1)], ["b2 c2 a3 c3 a4", "c4 a5 c5", ""]);
        assert!(it.queues.iter().all(|queue| queue.returns == 0));
    }
}

#[test]
fn the_most_urgent_jobs_of_all_queues_come_first() {
    let mut it = Fixture::new(NEW, &[&[-1, -1, 5], &[2, 2], &[5, 2]]);
    assert_eq!([it.take(3), it.take(3), it.take(9)], ["a3 c1 c2", "b1 b2 a1", "a2"]);
}

#[test]
fn a_job_that_is_less_urgent_than_that_of_another_queue_is_returned() {
    let mut it = Fixture::new(NEW, &[&[5, 0, 0, 0], &[3, 3, 3]]);
    assert_eq!(it.take(3), "a1 b1 b2");
    assert_eq!((it.queues[0].returns, it.take(9)), (2, "b3 a2 a3 a4".into()));
}

#[test]
fn an_urgent_job_behind_a_backlog_is_noticed() {
    for (format, time) in [(NEW, RANK_TIME), (OLD, GUESS_TIME)] {
        let mut it = Fixture::new(format, &[&[0; 9], &[3; 9]]);
        it.take(2);
        it.add(0, &[5]);
        assert!(it.take(1).starts_with('b'));
        it.pass(time);
        assert_eq!(it.take(1), "a10");
    }
}

#[test]
fn a_job_is_taken_at_the_priority_that_its_key_lends_it() {
    let mut it = Fixture::new(NEW, &[&[0], &[3]]);
    it.queues[0].lent = Some(5);
    assert_eq!([it.take(1), it.take(1)], ["a1", "b1"]);
}

#[test]
fn slow_reads_of_two_queues_do_not_outdate_each_other() {
    let mut it = Fixture::new(NEW, &[&[0], &[0]]);
    it.queues.iter_mut().for_each(|queue| queue.is_down = true);
    it.begin(1, LONG);
    for time in [Duration::from_millis(10), RANK_TIME] {
        it.pass(time);
        let (call, ..) = it.open.remove(0);
        let answer = TopicAnswer::Job(next_at(Some(0)).into());
        it.taker.on_reply(it.now, call, Ok(Reply::TopicAnswer(answer.into())));
        it.run();
    }
    assert!(matches!(it.open[..], [(_, 0, TopicAction::ClaimWith { .. })]), "{:?}", it.open);
}

#[test]
fn idle_queues_cost_no_call_for_a_job() {
    let calls_with = |idle: usize| {
        let mut queues: Vec<&[i8]> = vec![&[]; idle + 1];
        queues[0] = &[0; 101];
        let mut it = Fixture::new(NEW, &queues);
        it.take(1);
        let before = it.calls;
        assert!((0..100).all(|_| !it.take(1).is_empty()));
        it.calls - before
    };
    assert_eq!([calls_with(0), calls_with(200)], [100, 100]);
}

#[test]
fn a_waiting_take_claims_only_the_job_that_has_woken_it() {
    let mut it = Fixture::new(NEW, &[&[], &[]]);
    it.begin(100, LONG);
    let before = it.calls;
    it.add(1, &[0]);
    assert_eq!((it.ended.pop(), it.calls - before), (Some(Ok("b1".into())), 1));
}

#[test]
fn a_large_take_makes_few_rounds_and_few_claims_that_find_nothing() {
    let mut it = Fixture::new(NEW, &[&[0; 100]]);
    assert_eq!(it.take(COUNT_MAX).split(' ').count(), 100);
    assert!(it.rounds <= 3, "{}", it.rounds);
    assert!(it.calls < 400, "{}", it.calls);
}

#[test]
fn waiting_takes_share_a_round_in_the_order_of_their_arrival() {
    let mut it = Fixture::new(NEW, &[&[0; 4]]);
    it.queues[0].is_down = true;
    [2, 1, 5].into_iter().for_each(|count| it.begin(count, LONG));
    it.queues[0].is_down = false;
    it.run();
    assert_eq!(it.ended, ["a1 a2", "a3", "a4"].map(|jobs| Ok(jobs.into())));
}

#[test]
fn an_unavailable_queue_delays_the_others_once() {
    let mut it = Fixture::new(NEW, &[&[5], &[0; 2]]);
    it.queues[0].is_down = true;
    it.begin(1, Duration::ZERO);
    it.pass(AWAIT_TIME);
    assert_eq!(it.ended.pop(), Some(Ok("b1".into())));

    let (id, ..) = it.open.remove(0);
    it.taker.on_reply(it.now, id, Err(Failure::Deadline));
    it.pass(LONG);
    assert_eq!(it.take(1), "b2");

    it.begin(1, Duration::ZERO);
    it.pass(TIMEOUT);
    assert_eq!(it.ended.pop(), Some(Err(TakeError::Failed(Failure::Deadline))));

    it.queues[0].is_down = false;
    assert_eq!(it.take(1), "a1");
}

#[test]
fn a_take_is_empty_only_after_it_has_read_each_queue() {
    let mut it = Fixture::new(NEW, &[&[], &[]]);
    assert_eq!(it.take(1), "");
    // The replica has woken another node's long poll.
    it.open.clear();
    it.add(1, &[0]);
    assert_eq!(it.take(1), "b1");
}

#[test]
fn the_claims_of_a_cancelled_take_are_returned_until_that_succeeds() {
    let mut it = Fixture::new(NEW, &[&[0; 3]]);
    assert_eq!(it.take(1), "a1");
    it.queues[0].is_down = true;
    it.begin(1, LONG);
    assert!(it.taker.cancel(it.now, it.last_take));

    let (claim_call, ..) = it.open.remove(0);
    it.queues[0].waiting.pop_first();
    it.taker.on_reply(it.now, claim_call, Ok(claim(0, 2)));
    it.run();
    let (return_call, ..) = it.open.remove(0);
    it.taker.on_reply(it.now, return_call, Err(Failure::Deadline));
    assert!(!it.taker.is_settled());

    it.queues[0].is_down = false;
    it.pass(LONG);
    assert!(it.taker.is_settled() && it.ended.is_empty());
    assert_eq!(it.take(9), "a2 a3");
}

#[test]
fn no_job_of_a_round_overtakes_one_that_was_returned() {
    let mut it = Fixture::new(NEW, &[&[0; 4]]);
    assert_eq!(it.take(1), "a1");
    it.queues[0].is_down = true;
    it.begin(2, LONG);
    it.taker.cancel(it.now, it.last_take);

    for number in [2, 3] {
        let (call, ..) = it.open.remove(0);
        it.queues[0].waiting.pop_first();
        it.taker.on_reply(it.now, call, Ok(claim(0, number)));
        it.begin(1, LONG);
        it.pass(AWAIT_TIME);
    }
    it.queues[0].is_down = false;
    it.run();
    assert_eq!(it.ended, ["a2", "a3"].map(|job| Ok(job.into())));
}

#[test]
fn a_returned_job_restores_the_priority_of_its_queue() {
    let mut it = Fixture::new(NEW, &[&[5, 5, 0, 0], &[3]]);
    assert_eq!(it.take(1), "a1");
    it.queues[0].is_down = true;
    it.begin(3, LONG);
    for (priority, number) in [(5, 2), (0, 3)] {
        let (call, ..) = it.open.remove(0);
        it.queues[0].waiting.pop_first();
        it.taker.on_reply(it.now, call, Ok(claim(priority, number)));
    }

    assert!(it.taker.cancel(it.now, it.last_take));
    it.queues[0].is_down = false;
    it.run();

    assert_eq!([it.take(1), it.take(1)], ["a2", "b1"]);
}

#[test]
fn a_missing_queue_is_created_and_a_destroyed_one_fails_one_take() {
    let mut it = Fixture::new(NEW, &[&[]]);
    it.queues[0].is_missing = true;
    assert_eq!((it.take(1), it.queues[0].is_missing), (String::new(), false));

    it.begin(1, LONG);
    it.queues[0].is_missing = true;
    it.run();
    assert_eq!(it.ended.pop(), Some(Err(TakeError::Refused(Box::new(NO_PROC)))));
    assert_eq!((it.take(1), it.queues[0].is_missing), (String::new(), false));
}

#[test]
fn lists_and_counts_are_checked() {
    let queue = || (Bytes::from("t"), Bytes::from("p"));
    assert!(Taker::new(&[]).is_err() && Taker::new(&[queue(), queue()]).is_err());
    let mut taker = Taker::new(&[queue()]).unwrap();
    for count in [0, COUNT_MAX + 1] {
        let request = TakeRequest { id: 1, count, wait: LONG, timeout: TIMEOUT, format: NEW };
        assert!(matches!(taker.take(Instant(0), request), Err(Refused::Invalid { .. })));
    }
}
