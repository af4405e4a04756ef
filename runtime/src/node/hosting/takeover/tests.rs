use super::*;

const MS: Duration = Duration::from_millis(1);

fn opening(now: Instant, has_peers: bool) -> Takeover {
    Takeover::new(now, Settings { hash: 7, has_peers, timeout: 10_000 * MS }, None)
}

/// A process that is open, and linked to another host.
fn open(now: Instant) -> Takeover {
    let mut takeover = opening(now, true);
    takeover.set_linked(now, true);
    takeover.on_held(now, HostState::Up);
    assert!(takeover.ends_open(now, true));
    takeover
}

fn failed(process: &str, settings: u32, failures: u32) -> HostFile {
    let (process, state) = (process.into(), HostState::Failed);
    HostFile { process, state, settings, failures, ..HostFile::default() }
}

#[test]
fn the_lock_is_tried_at_once_when_the_link_ends_and_then_less_often() {
    let start = Instant::now();
    let mut takeover = open(start);
    assert_eq!(takeover.next_check(), start + LINKED_INTERVAL);

    takeover.set_linked(start + MS, false);
    let checks = std::iter::repeat_with(|| {
        let now = takeover.next_check();
        takeover.on_held(now, HostState::Up);
        (now - start).as_millis()
    });
    assert_eq!(checks.take(8).collect::<Vec<_>>(), [1, 6, 16, 36, 76, 156, 256, 356]);
}

#[test]
fn pauses_double_up_to_a_limit_and_begin_anew_after_a_quiet_time() {
    let mut now = Instant::now();
    let mut takeover = open(now);
    for (failures, ms) in (1..).zip([250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]) {
        let pause = ms * MS;
        assert_eq!(
            takeover.on_failed(now, "a", Cause::Storage),
            AfterFailure::Report { failures, pause }
        );
        takeover.set_linked(now, false);
        now += pause;
        assert_eq!(takeover.next_check(), now, "the end of the link must not end the pause");
    }
    let after = takeover.on_failed(now + FAILURES_TTL, "a", Cause::Configuration);
    assert_eq!(after, AfterFailure::Report { failures: 1, pause: PAUSE_MIN });
}

#[test]
fn a_new_link_ends_a_pause() {
    let now = Instant::now();
    let mut takeover = open(now);
    takeover.set_linked(now, false);
    assert!(!takeover.on_locked(now, Some(&failed("a", 7, 9))));
    assert_eq!(takeover.next_check(), now + PAUSE_MAX);

    takeover.set_linked(now + MS, true);
    takeover.set_linked(now + 2 * MS, false);
    assert_eq!(takeover.next_check(), now + 2 * MS);
}

#[test]
fn many_processes_make_one_attempt_for_each_pause() {
    let start = Instant::now();
    let mut processes: Vec<Takeover> = (0..64).map(|_| open(start)).collect();
    processes.iter_mut().for_each(|process| process.set_linked(start, false));
    let (mut file, mut attempts) = (None, Vec::new());
    while attempts.len() < 5 {
        let all = processes.iter_mut().enumerate();
        let (number, process) = all.min_by_key(|(_, process)| process.next_check()).unwrap();
        let (now, name) = (process.next_check(), number.to_string());
        if process.on_locked(now, file.as_ref()) {
            let AfterFailure::Report { failures, .. } =
                process.on_failed(now, &name, Cause::Storage)
            else {
                panic!("the process is open");
            };
            file = Some(failed(&name, 7, failures));
            attempts.push((now - start).as_millis());
        }
    }
    assert_eq!(attempts, [0, 250, 750, 1750, 3750]);
}

#[test]
fn a_failure_of_other_settings_or_from_before_the_open_delays_nothing() {
    let now = Instant::now();
    assert!(open(now).on_locked(now, Some(&failed("a", 8, 9))));

    let (file, settings) = (failed("a", 7, 9), opening(now, true).settings);
    assert!(Takeover::new(now, settings, Some(&file)).on_locked(now, Some(&file)));
}

#[test]
fn a_wrong_configuration_fails_the_open_and_damage_only_without_peers() {
    let now = Instant::now();
    for (has_peers, cause) in
        [(true, Cause::Configuration), (false, Cause::Configuration), (false, Cause::Storage)]
    {
        assert_eq!(opening(now, has_peers).on_failed(now, "a", cause), AfterFailure::FailOpen);
    }
    assert!(opening(now, false).on_locked(now, Some(&failed("b", 7, 1))), "it needs the cause");

    let mut takeover = opening(now, true);
    assert!(matches!(takeover.on_failed(now, "a", Cause::Storage), AfterFailure::Report { .. }));
    assert!(!takeover.ends_open(now, false));
    assert!(takeover.ends_open(now, true), "other machines serve it");
}

#[test]
fn a_port_fails_the_open_only_if_it_stays_in_use() {
    let now = Instant::now();
    let mut takeover = opening(now, true);
    for _ in 1..PORT_ATTEMPTS {
        assert_eq!(takeover.on_failed(now, "a", Cause::Port), AfterFailure::RetryQuietly);
        assert!(!takeover.ends_open(now, true));
    }
    assert_eq!(takeover.on_failed(now, "a", Cause::Port), AfterFailure::FailOpen);
}

#[test]
fn an_open_waits_for_the_options_of_a_starting_host_but_not_for_long() {
    let now = Instant::now();
    let mut takeover = opening(now, true);
    takeover.set_linked(now, true);
    takeover.on_held(now, HostState::Starting);
    assert!(!takeover.ends_open(now, true));
    assert!(!takeover.ends_open(now + GRACE - MS, true));
    assert!(takeover.ends_open(now + GRACE, true));
    assert!(!takeover.is_opening() && !takeover.ends_open(now + GRACE, true));
}

#[test]
fn a_silent_host_is_reported_once_and_fails_an_open_without_peers() {
    let start = Instant::now();
    let results = |has_peers, state| {
        let mut takeover = opening(start, has_peers);
        [0, 4999, 5000, 9999, 10_000].map(|ms| takeover.on_held(start + ms * MS, state))
    };
    let (wait, warn) = (Held::Wait, Held::Warn);
    assert_eq!(results(false, HostState::Up), [wait, wait, warn, wait, Held::FailOpen]);
    assert_eq!(results(true, HostState::Up), [wait, wait, warn, wait, wait]);
    assert_eq!(results(false, HostState::Starting), [wait, wait, warn, wait, wait]);
    assert_eq!(results(true, HostState::Waiting), [wait; 5]);

    let mut takeover = opening(start, false);
    takeover.on_held(start, HostState::Starting);
    assert_eq!(takeover.on_held(start + 60_000 * MS, HostState::Up), wait, "a long recovery");
}

#[test]
fn a_process_that_may_not_host_outlasts_a_takeover_but_does_not_open_without_a_host() {
    let start = Instant::now();
    let mut takeover = opening(start, false);
    assert!(!takeover.on_unhosted(start));
    takeover.on_held(start + 900 * MS, HostState::Starting);
    assert!(!takeover.on_unhosted(start + UNHOSTED_MAX));
    assert!(takeover.on_unhosted(start + 2 * UNHOSTED_MAX));

    let mut takeover = open(start);
    assert!(!takeover.on_unhosted(start) && !takeover.on_unhosted(start + 60 * UNHOSTED_MAX));
}
