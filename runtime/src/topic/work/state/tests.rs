//! The rules of the worker loop. Times are in milliseconds, and a claim times out after 900 ms.

mod bridge;
mod job;
mod random;

use std::sync::mpsc;

use ring_core::shard::topic::command::TopicError;
use ring_core::shard::topic::id::ClaimId;

use super::*;

const SHARED: Plan = Plan {
    slots: 1,
    is_shared: true,
    max_run_time: Some(Duration::from_secs(3600)),
    outlasts_cancellation: false,
    is_bridge: false,
    is_taken: false,
    timeout: Duration::from_secs(10),
};
const SERIAL: Plan = Plan { is_shared: false, max_run_time: None, ..SHARED };
const CLAIM_TIME: Duration = Duration::from_millis(900);
const TIMEOUT: Result<(), Error> = Err(Error::Failed(Failure::OutcomeUnknown));
const NOTHING: [&str; 0] = [];

/// Passes inputs to a loop, and returns its effects as text.
struct Fixture {
    state: State<()>,
    now: Instant,
    /// Receives the text of the callback that was called last.
    called: (mpsc::Sender<String>, mpsc::Receiver<String>),
}

impl Fixture {
    fn new(plan: Plan) -> Self {
        let mut this =
            Self { state: State::new(plan, 1), now: Instant(0), called: mpsc::channel() };
        assert_eq!(this.step(State::on_timer), ["claim"]);
        this
    }

    /// A loop whose run 1 has begun.
    fn running(plan: Plan) -> Self {
        let mut this = Self::new(plan);
        let claims = vec!["claim"; (plan.slots - 1).min(4)];
        assert_eq!(this.grant(false), [vec!["offer 1"], claims].concat());
        assert!(this.begin(1));
        this
    }

    fn grant(&mut self, runs_alone: bool) -> Vec<String> {
        let terms = Terms { runs_alone, ..terms(self.state.last_id + 1, self.now) };
        self.step(|state, now| state.on_claimed(now, 0, Ok(Some((terms, ())))))
    }

    fn grant_nothing(&mut self) -> Vec<String> {
        self.step(|state, now| state.on_claimed(now, 0, Ok(None)))
    }

    fn begin(&mut self, id: u64) -> bool {
        let called = self.called.0.clone();
        let on_cancel = move |cause| called.send(format!("cancel {id}: {cause:?}")).unwrap();
        self.state.begin(self.now, RunId(id), Box::new(on_cancel))
    }

    fn finish(&mut self, id: u64, outcome: Outcome) -> Vec<String> {
        let called = self.called.0.clone();
        let report = move |report| called.send(format!("report {id}: {report:?}")).unwrap();
        self.step(|state, now| state.finish(now, RunId(id), outcome, Box::new(report)))
    }

    fn succeed(&mut self, id: u64) -> Vec<String> {
        self.finish(id, Outcome::Succeeded(vec!["output".into()]))
    }

    fn extended(&mut self, id: u64, result: Result<(), Error>) -> Vec<String> {
        self.step(|state, now| state.on_extended(now, RunId(id), result.map(|()| now + CLAIM_TIME)))
    }

    fn ended(&mut self, id: u64, result: Result<(), Error>) -> Vec<String> {
        self.step(|state, now| state.on_ended(now, RunId(id), result))
    }

    /// Advances the clock to the next deadline, which must be `ms`.
    #[track_caller]
    fn wake_at(&mut self, ms: u64) -> Vec<String> {
        self.now = Instant(0) + Duration::from_millis(ms);
        assert_eq!(self.state.deadline(), Some(self.now));
        self.step(State::on_timer)
    }

    /// Advances the clock to `ms`, and grants all extensions. Returns the other effects.
    fn run_until(&mut self, ms: u64) -> Vec<String> {
        let end = Instant(0) + Duration::from_millis(ms);
        let mut effects = Vec::new();
        while let Some(due) = self.state.deadline().filter(|&due| due <= end) {
            self.now = due;
            for effect in self.step(State::on_timer) {
                match effect.strip_prefix("extend ") {
                    Some(id) => effects.extend(self.extended(id.parse().unwrap(), Ok(()))),
                    None => effects.push(effect),
                }
            }
        }
        self.now = end;
        effects
    }

    fn step(&mut self, input: impl FnOnce(&mut State<()>, Instant)) -> Vec<String> {
        input(&mut self.state, self.now);
        let effects = std::iter::from_fn(|| self.state.next_effect());
        let texts = effects.map(|effect| match effect {
            Effect::Claim { waits, .. } => String::from(if waits { "claim" } else { "probe" }),
            Effect::CancelClaimCalls { keeps: 0 } => "cancel claim calls".into(),
            Effect::CancelClaimCalls { keeps } => format!("keep {keeps} of the claim calls"),
            Effect::Defer { id, delay, .. } => format!("defer {} by {delay:?}", id.0),
            Effect::Offer { id, .. } => format!("offer {}", id.0),
            Effect::Extend { id, .. } => format!("extend {}", id.0),
            Effect::Progress { id, value, .. } => format!("progress {}: {value:?}", id.0),
            Effect::Ack { id, .. } => format!("ack {}", id.0),
            Effect::Fail { id, error, .. } => format!("fail {}: {error}", id.0),
            Effect::Release { id, .. } => format!("release {}", id.0),
            Effect::ReleaseUnawaited(token) => format!("release {} too", token.id.number),
            Effect::WarnOfStall(_) => "warn of a stall".into(),
            Effect::WarnOfAbandoned(_) => "warn of a handler".into(),
            Effect::End(error) => format!("end: {error:?}"),
            Effect::Cancel(callback, cause) => {
                callback(cause);
                self.called.1.recv().unwrap()
            }
            Effect::Report(callback, report) => {
                callback(report);
                self.called.1.try_recv().unwrap_or_default()
            }
        });
        texts.filter(|text| !text.is_empty()).collect()
    }
}

fn terms(number: u64, now: Instant) -> Terms {
    let id = ClaimId { proc: 1, number };
    Terms {
        token: ClaimToken { topic: "jobs".into(), name: "work".into(), id },
        until: Some(Arc::new((now + CLAIM_TIME).0.into())),
        timeout: Some(CLAIM_TIME),
        failures: 0,
        has_backoff: true,
        runs_alone: false,
        job: None,
        follows_stall: false,
    }
}

#[test]
fn a_blocked_host_costs_no_attempt_and_gets_no_more_claims() {
    for plan in [SHARED, SERIAL] {
        let mut it = Fixture::new(plan);
        assert_eq!(it.grant(false), ["offer 1"]);
        assert_eq!(it.wake_at(300), ["release 1"]);
        assert_eq!(it.ended(1, Ok(())), NOTHING);
        assert_eq!(it.wake_at(900), ["warn of a stall"]);
        assert_eq!(it.state.deadline(), None);

        assert!(!it.begin(1));
        assert_eq!(it.step(|state, now| state.on_dropped(now, RunId(1))), ["claim"]);
    }
}

#[test]
fn a_host_that_is_always_late_still_gets_runs() {
    for plan in [SHARED, SERIAL] {
        let mut it = Fixture::new(plan);
        assert_eq!(it.grant(false), ["offer 1"]);
        assert_eq!(it.wake_at(300), ["release 1"]);
        assert_eq!(it.ended(1, Ok(())), NOTHING);
        let lag = Duration::from_millis(500);
        it.now = Instant(0) + lag;
        assert_eq!(it.step(|state, now| state.on_dropped(now, RunId(1))), ["claim"]);

        assert_eq!(it.grant(false), ["offer 2"]);
        it.now = it.now + lag;
        it.step(State::on_timer);
        assert!(it.begin(2));
    }
}

#[test]
fn a_claim_is_extended_without_its_host_and_a_failed_extension_is_repeated() {
    let mut it = Fixture::running(SHARED);
    assert_eq!(it.wake_at(300), ["extend 1"]);
    assert_eq!(it.extended(1, TIMEOUT), NOTHING);
    assert_eq!(it.wake_at(320), ["extend 1"]);
    assert_eq!(it.extended(1, Ok(())), NOTHING);
    assert_eq!(it.wake_at(620), ["extend 1"]);
    assert_eq!(it.succeed(1), ["ack 1", "claim"]);
}

#[test]
fn a_claim_that_a_full_disk_has_refused_is_repeated_after_a_second() {
    let mut it = Fixture::new(SHARED);
    // `DiskFull` has no public constructor.
    let full = postcard::from_bytes(&[0, 0, 0]).expect("an empty name and two numbers");
    let error = Failure::DiskFull(full).into();
    assert_eq!(it.step(|state, now| state.on_claimed(now, 0, Err(error))), NOTHING);
    assert_eq!(it.wake_at(1000), ["claim"]);
}

#[test]
fn a_serial_claim_is_not_extended_by_default() {
    let mut it = Fixture::running(SERIAL);
    let failure = "fail 1: the handler took longer than reclaim_timeout";
    assert_eq!(it.wake_at(900), ["cancel 1: TimedOut", failure]);
}

#[test]
fn a_lost_claim_cancels_its_handler_and_ignores_its_outcome() {
    let mut it = Fixture::running(SHARED);
    assert_eq!(it.wake_at(300), ["extend 1"]);
    assert_eq!(it.extended(1, Err(TopicError::Fenced.into())), ["cancel 1: Lost(Topic(Fenced))"]);
    assert_eq!(it.succeed(1), ["report 1: Ignored", "claim"]);
}

#[test]
fn a_handler_that_has_acked_its_claim_runs_on() {
    let mut it = Fixture::running(SHARED);
    assert_eq!(it.wake_at(300), ["extend 1"]);
    assert_eq!(it.extended(1, Err(TopicError::Acked.into())), NOTHING);
    assert_eq!(it.state.deadline(), SHARED.max_run_time.map(|limit| Instant(0) + limit));
    let effects = it.succeed(1);
    assert_eq!(effects[..2], ["report 1: OutputDiscarded", "cancel claim calls"]);
    assert!(
        matches!(&effects[2..], [end] if end.contains("acked its claim itself")),
        "{effects:?}"
    );
}

#[test]
fn a_cancelled_handler_keeps_its_slot_for_a_minute() {
    let mut it =
        Fixture::running(Plan { max_run_time: Some(Duration::from_millis(100)), ..SHARED });
    let failure = "fail 1: the handler took longer than max_run_time (100ms)";
    assert_eq!(it.wake_at(100), ["cancel 1: TooLong(100ms)", failure]);
    assert_eq!(it.ended(1, Ok(())), NOTHING);
    assert_eq!(it.wake_at(60_100), ["warn of a handler", "claim"]);
}

#[test]
fn a_claim_can_outlast_the_cancellation_of_its_handler() {
    let max_run_time = Some(Duration::from_millis(100));
    let mut it = Fixture::running(Plan { max_run_time, outlasts_cancellation: true, ..SHARED });
    assert_eq!(it.wake_at(100), ["cancel 1: TooLong(100ms)"]);
    assert_eq!(it.wake_at(300), ["extend 1"]);
    let failed = Outcome::Failed { error: "killed".into(), delay: None };
    assert_eq!(it.finish(1, failed), ["fail 1: killed", "claim"]);
}

#[test]
fn a_claim_outlasts_a_cancellation_for_only_a_minute() {
    let max_run_time = Some(Duration::from_millis(100));
    let mut it = Fixture::running(Plan { max_run_time, outlasts_cancellation: true, ..SHARED });
    assert_eq!(it.wake_at(100), ["cancel 1: TooLong(100ms)"]);
    assert_eq!(it.wake_at(300), ["extend 1"]);
    let failure = "fail 1: the handler took longer than max_run_time (100ms)";
    assert_eq!(it.wake_at(60_100), ["warn of a handler", failure, "claim"]);
}

#[test]
fn an_ack_with_an_unknown_outcome_is_repeated() {
    let mut it = Fixture::running(SERIAL);
    assert_eq!(it.succeed(1), ["ack 1"]);
    assert_eq!(it.ended(1, TIMEOUT), NOTHING);
    assert_eq!(it.wake_at(20), ["ack 1"]);
    assert_eq!(it.ended(1, Err(TopicError::Acked.into())), ["report 1: Done", "claim"]);
}

#[test]
fn a_slow_ack_costs_no_attempt() {
    let mut it = Fixture::running(SERIAL);
    assert_eq!(it.succeed(1), ["ack 1"]);
    assert_eq!(it.wake_at(450), ["extend 1"]);
    assert_eq!(it.extended(1, Ok(())), NOTHING);
    assert_eq!(it.wake_at(675), ["release 1 too"]);
    let fenced = Err(TopicError::Fenced.into());
    assert_eq!(it.ended(1, fenced), ["report 1: NotAcked(Topic(Fenced))", "claim"]);
}

#[test]
fn a_stopping_loop_repeats_an_ack_only_for_the_timeout_of_a_call() {
    let mut it = Fixture::running(SERIAL);
    assert_eq!(it.step(|state, now| state.stop(now, None)), ["cancel claim calls"]);
    assert_eq!(it.succeed(1), ["ack 1"]);
    it.now = it.now + SERIAL.timeout;
    let report = "report 1: NotAcked(Failed(OutcomeUnknown))";
    assert_eq!(it.ended(1, TIMEOUT), ["release 1 too", report, "end: None"]);
}

#[test]
fn the_limit_of_a_stop_cancels_the_handlers_and_releases_their_claims() {
    let mut it = Fixture::running(SHARED);
    let limit = Some(Duration::from_millis(50));
    assert_eq!(it.step(|state, now| state.stop(now, limit)), ["cancel claim calls"]);
    assert_eq!(it.wake_at(50), ["cancel claim calls", "cancel 1: Aborted", "release 1"]);
    assert_eq!(it.ended(1, Ok(())), ["end: None"]);
}

#[test]
fn an_aborted_loop_waits_one_second_for_its_claims_to_end() {
    let mut it = Fixture::running(SERIAL);
    assert_eq!(it.succeed(1), ["ack 1"]);
    assert_eq!(it.step(|state, now| state.abort(now, None)), ["cancel claim calls"]);
    assert_eq!(it.wake_at(450), ["extend 1"]);
    let report = "report 1: NotAcked(Failed(OutcomeUnknown))";
    assert_eq!(it.wake_at(1000), ["release 1 too", report, "end: None"]);
    assert_eq!(it.state.deadline(), None);
}

#[test]
fn a_record_that_may_have_killed_its_worker_runs_alone() {
    let mut it = Fixture::running(Plan { slots: 4, ..SHARED });
    assert_eq!(it.grant(true), ["cancel claim calls"]);
    assert_eq!(it.grant(false), ["release 3"], "a claim call had completed already");
    assert_eq!([it.ended(3, Ok(())), it.grant_nothing()].concat(), NOTHING);
    assert_eq!(it.succeed(1), ["ack 1"]);
    assert_eq!(it.ended(1, Ok(())), ["report 1: Done"]);

    assert_eq!(it.wake_at(150), ["extend 2"]);
    assert_eq!(it.extended(2, Ok(())), ["offer 2"]);
    assert!(it.begin(2));
    assert_eq!(it.succeed(2), ["ack 2"]);
    assert_eq!(it.ended(2, Ok(())), ["report 2: Done", "probe"]);
    assert_eq!(it.grant_nothing(), ["claim"; 4]);
}

#[test]
fn a_suspect_that_cannot_be_deferred_is_released_and_waits_longer() {
    let mut it = Fixture::running(Plan { slots: 2, ..SHARED });
    assert_eq!(it.grant(true), ["cancel claim calls"]);
    it.run_until(9_999);
    assert_eq!(it.run_until(10_000), ["defer 2 by 5s", "claim"]);
    assert_eq!(it.ended(2, Err(Failure::Older.into())), ["release 2 too"]);

    assert_eq!(it.grant(true), ["cancel claim calls"]);
    it.run_until(29_999);
    assert_eq!(it.run_until(30_000), ["defer 3 by 10s", "claim"]);
}

#[test]
fn a_suspect_that_is_lost_while_it_waits_ends_the_isolation() {
    let mut it = Fixture::running(Plan { slots: 2, ..SHARED });
    assert_eq!(it.grant(true), ["cancel claim calls"]);
    assert_eq!(it.wake_at(300), ["extend 1", "extend 2"]);
    assert_eq!(it.extended(2, Err(TopicError::Fenced.into())), ["release 2"]);
    assert_eq!(it.ended(2, Ok(())), ["claim"]);
}

#[test]
fn a_loop_without_new_claims_returns_to_one_call() {
    let mut it = Fixture::running(Plan { slots: 64, ..SHARED });
    assert_eq!(it.run_until(6_000), ["keep 1 of the claim calls"]);
    for _ in 0..3 {
        assert_eq!(it.grant_nothing(), NOTHING);
    }
    assert_eq!(it.grant_nothing(), ["claim"]);
}
