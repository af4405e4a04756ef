//! Tests of the model checker: the quick configurations pass, and an invalid state is detected.

use sim::explore::{Bounds, Start, Times, configurations, explore};

/// Within the quick bounds, no order of events violates an invariant.
#[test]
fn quick_bounds_are_sound() {
    for configuration in configurations().into_iter().filter(|each| each.quick) {
        let report = explore(&configuration.bounds, usize::MAX, &mut |_, _, _| {});
        assert!(report.complete && report.broken.is_none(), "{}: {report}", configuration.name);
        if configuration.bounds.times.damages > 0 {
            assert!(report.refills > 0 && report.handovers > 0, "{report}");
        }
    }
}

/// The same bounds always give the same states.
#[test]
fn searches_repeat() {
    let bounds = &configurations()[0].bounds;
    let [one, other] = [1, 2].map(|_| explore(bounds, 20_000, &mut |_, _, _| {}));
    assert_eq!((one.states, one.transitions), (other.states, other.transitions));
}

/// The search detects an impossible initial state: two logs share an entry with the same index and
/// term, but differ before that entry.
#[test]
fn logs_that_cannot_be_are_noticed() {
    let log = |data: &[u64]| Start { term: 2, log: data.to_vec() };
    let bounds = Bounds {
        start: vec![log(&[1, 2]), log(&[2, 2]), log(&[])],
        term: 3,
        in_flight: 2,
        unstored: 2,
        append_entries: 1024,
        timeout: std::time::Duration::ZERO,
        times: Times { timeouts: 1, ..Times::CALM },
    };
    let report = explore(&bounds, usize::MAX, &mut |_, _, _| {});
    let broken = report.broken.expect("the logs do not match");
    assert!(broken.what.starts_with("MATCH"), "{}", broken.what);
    assert!(!broken.steps.is_empty());
}
