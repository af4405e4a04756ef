//! The rules for the runs of a queue's jobs.

use super::*;

const FENCED: Result<(), Error> = Err(Error::Topic(TopicError::Fenced));
const LOCKED: Result<(), Error> = Err(Error::Failed(Failure::Locked));

fn disk_full() -> Result<(), Error> {
    let full = postcard::from_bytes(&[0, 0, 0]).expect("an empty name, and two sizes");
    Err(Failure::DiskFull(full).into())
}

impl Fixture {
    fn running_job(plan: Plan) -> Self {
        let mut this = Self::new(plan);
        assert_eq!(this.grant_job(false), ["offer 1"]);
        assert!(this.begin(1));
        this
    }

    fn grant_job(&mut self, follows_stall: bool) -> Vec<String> {
        let terms = Terms { job: Some(LogId::default()), follows_stall, ..terms(1, self.now) };
        self.step(|state, now| state.on_claimed(now, 0, Ok(Some((terms, ())))))
    }

    fn set_progress(&mut self, value: &'static str) {
        assert_eq!(
            self.step(|state, now| state.set_progress(now, RunId(1), value.into())),
            NOTHING
        );
    }

    fn reported(&mut self, result: Result<(), Error>) -> Vec<String> {
        self.step(|state, now| state.on_reported(now, RunId(1), result))
    }
}

#[test]
fn the_first_progress_is_reported_at_once_and_then_the_latest_once_a_second() {
    let mut it = Fixture::running_job(SHARED);
    it.set_progress("1");
    assert_eq!(it.wake_at(0), [r#"progress 1: Some(b"1")"#]);
    it.set_progress("2");
    it.set_progress("3");
    assert_eq!([it.reported(Ok(())), it.run_until(999)].concat(), NOTHING);
    assert_eq!(it.wake_at(1000), [r#"progress 1: Some(b"3")"#]);

    assert_eq!(it.reported(TIMEOUT), NOTHING);
    assert_eq!(it.run_until(2000), [r#"progress 1: Some(b"3")"#]);
    assert_eq!([it.reported(Ok(())), it.run_until(9000)].concat(), NOTHING);
}

#[test]
fn an_attempt_after_a_stall_is_reported_before_its_handler_begins() {
    let mut it = Fixture::new(SHARED);
    assert_eq!(it.grant_job(true), ["progress 1: None"]);
    assert_eq!(it.reported(Ok(())), ["offer 1"]);

    let mut cancelled = Fixture::new(SHARED);
    cancelled.grant_job(true);
    assert_eq!(cancelled.reported(FENCED), ["release 1", "claim"]);
}

#[test]
fn the_claim_of_a_cancelled_job_is_released_only_when_its_handler_has_ended() {
    let mut it = Fixture::running_job(SHARED);
    assert_eq!(it.wake_at(300), ["extend 1"]);
    it.state.on_job_cancelled(RunId(1));
    assert_eq!(it.extended(1, FENCED), ["cancel 1: JobCancelled"]);
    assert_eq!(it.run_until(800), NOTHING);
    assert_eq!(it.succeed(1), ["report 1: Ignored", "release 1", "claim"]);
}

#[test]
fn a_refused_completion_releases_the_claim() {
    let mut it = Fixture::running_job(SHARED);
    assert_eq!(it.succeed(1), ["ack 1"]);
    it.state.on_job_cancelled(RunId(1));
    assert_eq!(it.ended(1, FENCED), ["release 1", "claim"]);
    assert_eq!(it.ended(1, Ok(())), ["report 1: JobCancelled"]);
}

#[test]
fn a_completion_keeps_its_slot_and_its_claim_until_max_run_time() {
    let max_run_time = Some(Duration::from_secs(5));
    let mut it = Fixture::running_job(Plan { max_run_time, ..SHARED });
    assert_eq!(it.succeed(1), ["ack 1"]);
    assert_eq!(it.ended(1, disk_full()), NOTHING);
    assert_eq!(it.wake_at(450), ["extend 1"]);
    assert_eq!(it.extended(1, Ok(())), NOTHING);
    assert_eq!(it.run_until(5000), ["ack 1"]);

    assert_eq!(it.ended(1, Err(Failure::Deadline.into())), NOTHING, "an outage has no limit");
    assert_eq!(it.run_until(5020), ["ack 1"]);
    let failure = format!("fail 1: {}", disk_full().unwrap_err());
    assert_eq!(it.ended(1, disk_full()), [&failure, "claim"]);
}

#[test]
fn a_completion_that_waits_for_room_ends_with_its_queue() {
    let mut it = Fixture::running_job(SHARED);
    it.succeed(1);
    assert_eq!(it.wake_at(450), ["extend 1"]);
    assert_eq!(it.extended(1, Err(TopicError::NoProc.into())), NOTHING);
    assert_eq!(it.ended(1, disk_full()), ["report 1: Done", "claim"]);
}

#[test]
fn a_result_that_misses_a_prepared_ack_is_reported() {
    let mut it = Fixture::running_job(SHARED);
    it.succeed(1);
    it.ended(1, LOCKED);
    assert_eq!(it.wake_at(20), ["ack 1"]);
    assert_eq!(it.ended(1, Err(TopicError::Acked.into())), ["report 1: OutputDiscarded", "claim"]);
}
