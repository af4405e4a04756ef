use alloc::vec;

use super::*;
use crate::node::fixture::{Fixture, Is, genesis};

const NOW: Instant = Instant(100_000_000_000);
const TRUE_MS: u64 = 1_800_000_000_000;
const HOUR: i64 = 3_600_000;

/// The response of a peer with this error, which has spent these times on its way out and back.
fn response(error_ms: i64, (out_ms, back_ms): (u64, u64)) -> ClockResponse {
    let requested_at = NOW - Duration::from_millis(out_ms + back_ms);
    ClockResponse { requested_at, wall_ms: TRUE_MS.saturating_add_signed(error_ms) - back_ms }
}

fn slow(error_ms: i64, delays: (u64, u64)) -> Reading {
    Reading::of(response(error_ms, delays), NOW)
}

fn exact(error_ms: i64) -> Reading {
    slow(error_ms, (0, 0))
}

fn own(error_ms: i64) -> Now {
    Now { instant: NOW, wall_ms: TRUE_MS.saturating_add_signed(error_ms) }
}

/// The error that remains of this member's.
fn corrected(error_ms: i64, readings: &[Reading]) -> i64 {
    let median = Median::of(readings.to_vec()).unwrap();
    let clock = offset_of(own(error_ms));
    i64::try_from(median.replace(clock).unwrap_or(clock) - offset_of(own(0))).unwrap()
}

#[test]
fn one_wrong_clock_is_outvoted_in_a_cluster_of_any_size() {
    for (others, error) in (2..7).flat_map(|others| [(others, -HOUR), (others, HOUR)]) {
        let mut readings = vec![exact(0); others];
        assert_eq!(corrected(error, &readings), 0);
        readings[0] = exact(error);
        assert_eq!(corrected(0, &readings), 0);
    }
}

#[test]
fn of_two_clocks_the_earlier_wins() {
    assert_eq!(corrected(HOUR, &[exact(0)]), 0);
    assert_eq!(corrected(-HOUR, &[exact(0)]), -HOUR);
}

#[test]
fn a_clock_within_the_tolerance_is_kept() {
    for (error, expected) in [(500, 500), (501, 0), (-500, -500), (-501, 0)] {
        assert_eq!(corrected(error, &[exact(0); 2]), expected);
    }
}

#[test]
fn no_delay_corrects_a_correct_clock_or_leaves_a_wrong_one_ahead() {
    for delays in [(9_000, 0), (0, 9_000), (4_000, 5_000)] {
        for readings in [&[slow(0, delays)][..], &[slow(0, delays); 2]] {
            assert_eq!(corrected(0, readings), 0);
            assert!(corrected(HOUR, readings) <= 0);
        }
    }
}

#[test]
fn a_slow_response_blurs_no_prompt_reading() {
    let late = slow(0, (0, 9_000));
    assert_eq!(exact(0).updated(late), exact(0));
    assert_eq!(corrected(-HOUR, &[exact(0), late, exact(0)]), 0);
    assert_eq!(exact(HOUR).updated(late), exact(0), "the peer's clock has been set");
    assert_eq!(exact(0).updated(slow(7, (1, 1))), slow(7, (1, 1)));
}

#[test]
fn a_peer_without_readings_or_without_a_clock_agrees() {
    let clockless = Reading::of(ClockResponse { requested_at: NOW, wall_ms: 0 }, NOW);
    for agrees in [Reading::AGREES, clockless] {
        for error in [-HOUR, HOUR] {
            assert_eq!(corrected(0, &[agrees, exact(error)]), 0);
            assert_eq!(corrected(error, &[agrees]), error);
            assert_eq!(corrected(error, &[agrees, exact(0), exact(0), exact(0)]), 0);
        }
    }
}

/// Member 1 of three, which leads their shard.
struct Bench {
    fixture: Fixture,
    table: Table,
    clock: WallClock,
}

impl Bench {
    fn new(error_ms: i64) -> Self {
        let (fixture, table) = (Fixture::leader([Is::Sound; 3]), Table::of_genesis(&genesis()));
        let mut bench = Self { fixture, table, clock: WallClock::new(own(error_ms)) };
        assert_eq!(bench.step(WallClock::drive), [request(NOW), request(NOW)]);
        bench
    }

    /// Returns the messages that a step sends.
    fn step(&mut self, step: impl FnOnce(&mut WallClock, &mut Context<'_>)) -> Vec<ClockMessage> {
        let (Fixture { replicas, peers, .. }, mut out) = (&mut self.fixture, Vec::new());
        step(
            &mut self.clock,
            &mut Context { table: Some(&self.table), replicas, peers, out: &mut out },
        );
        self.clock.correct();
        let message = |output| {
            let Output::Send { message: Message::Clock(message), .. } = output else { panic!() };
            message
        };
        out.into_iter().map(message).collect()
    }

    fn receive(&mut self, from: u64, message: &ClockMessage) -> Vec<ClockMessage> {
        self.step(|clock, cx| clock.on_message(cx, MemberId(from), message))
    }

    fn read(&mut self, from: u64, error_ms: i64) {
        let response = Some(response(error_ms, (0, 0)));
        assert_eq!(self.receive(from, &ClockMessage { response, ..Default::default() }), []);
    }

    /// The number of requests in a turn after this time, with a clock of this error.
    fn requests_after(&mut self, ms: u64, error_ms: i64) -> usize {
        let instant = NOW + Duration::from_millis(ms);
        self.clock.set(Now { instant, wall_ms: own(error_ms).wall_ms + ms });
        self.step(WallClock::drive).len()
    }
}

fn request(at: Instant) -> ClockMessage {
    ClockMessage { request: Some(at), ..ClockMessage::default() }
}

#[test]
fn a_leader_with_other_voters_waits_for_a_reading() {
    let mut bench = Bench::new(HOUR);
    assert!(!bench.clock.may_stamp(bench.fixture.group()));
    bench.read(2, 0);
    assert!(bench.clock.may_stamp(bench.fixture.group()));
    assert_eq!((bench.clock.wall_ms(), bench.clock.error_ms()), (TRUE_MS, Some(HOUR)));
}

#[test]
fn a_response_has_the_uncorrected_clock_and_requests_a_missing_reading_once() {
    let mut bench = Bench::new(HOUR);
    bench.read(2, 0);
    let response = Some(ClockResponse { requested_at: Instant(7), wall_ms: own(HOUR).wall_ms });
    let plain = ClockMessage { response, ..ClockMessage::default() };
    assert_eq!(bench.receive(2, &request(Instant(7))), core::slice::from_ref(&plain));
    assert_eq!(bench.receive(3, &request(Instant(7))), [ClockMessage { response, ..request(NOW) }]);

    let from_the_future = Some(ClockResponse { requested_at: Instant::NEVER, wall_ms: 1 });
    let both = ClockMessage { response: from_the_future, ..request(Instant(7)) };
    assert_eq!(bench.receive(3, &both), [plain]);
    assert_eq!(bench.clock.wall_ms(), TRUE_MS);
}

#[test]
fn requests_are_repeated_soon_without_a_reading_and_at_once_after_a_jump() {
    let mut bench = Bench::new(0);
    assert_eq!([bench.requests_after(99, 0), bench.requests_after(100, 0)], [0, 2]);
    [2, 3].into_iter().for_each(|peer| bench.read(peer, 0));
    assert_eq!([200, 1199, 1200].map(|ms| bench.requests_after(ms, 0)), [2, 0, 2]);
    assert_eq!([1201, 1202].map(|ms| bench.requests_after(ms, HOUR)), [2, 0]);
}

/// The peer drops the first request if its end of the link is not up yet.
#[test]
fn the_request_on_a_new_link_is_repeated_soon() {
    let mut bench = Bench::new(0);
    [2, 3].into_iter().for_each(|peer| bench.read(peer, 0));
    assert_eq!(bench.requests_after(100, 0), 2);
    assert_eq!(bench.step(|clock, cx| clock.on_linked(cx, MemberId(3))).len(), 1);
    assert_eq!([199, 200].map(|ms| bench.requests_after(ms, 0)), [0, 2]);
}

#[test]
fn a_reading_outlasts_its_link_but_not_the_replacement_of_its_member() {
    let mut bench = Bench::new(-HOUR);
    [2, 3].into_iter().for_each(|peer| bench.read(peer, 0));
    bench.fixture.peers.drop_conn(NOW, crate::ids::ConnId(3));
    bench.table.members[2].standing = Standing::Lost;
    assert_eq!(bench.requests_after(5_000, -HOUR), 1);
    assert_eq!(bench.clock.wall_ms(), TRUE_MS + 5_000);

    bench.table.members[2].name.push_str(" (lost)");
    bench.table.version += 1;
    bench.requests_after(5_001, -HOUR);
    assert_eq!(bench.clock.error_ms(), None);
}

#[test]
fn the_wrong_clock_of_a_member_that_is_down_has_no_vote() {
    let disconnect = |bench: &mut Bench| {
        bench.fixture.peers.drop_conn(NOW, crate::ids::ConnId(3));
        assert_eq!(bench.step(WallClock::update_median), []);
    };
    let mut bench = Bench::new(0);
    bench.read(2, 0);
    bench.read(3, HOUR);
    disconnect(&mut bench);
    bench.read(2, HOUR);
    assert_eq!(bench.clock.error_ms(), None, "a second clock has the same error");

    let mut bench = Bench::new(0);
    bench.read(3, -HOUR);
    assert_eq!(bench.clock.error_ms(), Some(HOUR));
    disconnect(&mut bench);
    assert_eq!(bench.clock.error_ms(), None, "it was the earlier of two");
}

#[test]
fn after_its_own_jump_a_leader_awaits_new_readings_for_a_limited_time() {
    for responds in [true, false] {
        let mut bench = Bench::new(0);
        [2, 3].into_iter().for_each(|peer| bench.read(peer, 0));
        assert_eq!(bench.requests_after(0, HOUR), 2);
        bench.read(2, 0);
        bench.requests_after(499, HOUR);
        assert!(!bench.clock.may_stamp(bench.fixture.group()));
        if responds {
            bench.read(3, 0);
        } else {
            bench.requests_after(500, HOUR);
        }
        assert!(bench.clock.may_stamp(bench.fixture.group()));
        assert_eq!(bench.clock.error_ms().map(|ms| ms / 1000), Some(HOUR / 1000));
    }
}

/// The witnesses may have read their clocks just before all clocks were set.
#[test]
fn responses_to_requests_from_before_a_jump_do_not_end_the_wait() {
    let mut bench = Bench::new(0);
    assert_eq!(bench.requests_after(1, HOUR), 2);
    [2, 3].into_iter().for_each(|peer| bench.read(peer, 0));
    assert!(!bench.clock.may_stamp(bench.fixture.group()));
}

#[test]
fn no_reading_overflows() {
    for (own_ms, other_ms) in [(0, u64::MAX), (u64::MAX, 1)] {
        let mut bench = Bench::new(0);
        let response = Some(ClockResponse { requested_at: NOW, wall_ms: other_ms });
        bench.clock.set(Now { instant: NOW, wall_ms: own_ms });
        for peer in [2, 3] {
            bench.receive(peer, &ClockMessage { response, ..ClockMessage::default() });
        }
        assert_eq!(bench.clock.wall_ms(), other_ms);
        assert_eq!(bench.clock.error_ms().map(i64::abs), Some(i64::MAX));
    }
}
