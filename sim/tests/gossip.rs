//! The failure detector meets its goals in a small cluster, and a detector that misses them is
//! reported.

use std::time::Duration;

use sim::gossip::{Options, Report, World, config, measure, trial};

fn small(seed: u64) -> Options {
    Options { crashes: 40, long: Duration::from_secs(1200), warm: 40, ..Options::new(20, seed) }
}

fn without_time(mut report: Report) -> String {
    report.processor = Duration::ZERO;
    format!("{report:?}")
}

/// With 5% loss and a stalling process, a cluster of 20 declares no healthy member dead. It also
/// meets the goals for traffic, time to first suspicion, time until all members learn of a death,
/// and recovery from a split.
#[test]
fn a_small_cluster_meets_the_aims() {
    let report = measure(&small(1));
    assert_eq!(report.misses(), [""; 0], "{report}");
    assert_eq!(report.crashes.len(), 40, "every crash was noticed by all");
    assert!(report.suspicions > 0, "datagram loss caused suspicions");
}

/// The same seed gives the same measurements.
#[test]
fn runs_repeat() {
    let options = Options { crashes: 3, long: Duration::from_secs(300), ..small(2) };
    assert_eq!(without_time(measure(&options)), without_time(measure(&options)));
}

/// A detector that leaves no time to refute a suspicion declares live members dead, and the report
/// shows it.
#[test]
fn a_hasty_detector_misses_the_aims() {
    let mut options = Options { crashes: 0, split: false, loss: 300, ..small(3) };
    options.config.suspicion_min = 1;
    options.config.suspicion_max = 1;
    let report = measure(&options);
    assert!(report.false_deaths > 0, "{report}");
    assert!(report.misses().iter().any(|miss| miss.contains("false deaths")), "{report}");
}

/// A process that pauses for longer than any suspicion timeout is declared dead, and returns when
/// it resumes.
#[test]
fn a_long_stop_is_a_death_and_the_process_comes_back() {
    let mut world = World::new(config(), 4);
    for place in 0..10 {
        world.start(place, &[0]);
    }
    assert!(world.settle(Duration::from_secs(60)).is_some());
    world.stop(3, Duration::from_secs(120));
    assert!(
        world.settle(Duration::from_secs(100)).is_some(),
        "the nine other members see each other"
    );
    assert!(
        (0..10).filter(|place| *place != 3).all(|place| world.machine(place).present_len() == 9)
    );

    world.run(Duration::from_secs(120));
    assert!(world.is_up(3));
    assert!(world.settle(Duration::from_secs(30)).is_some(), "all ten members see each other");
    assert_eq!(world.machine(3).present_len(), 10);
    world.check();
}

/// 25 of 30 members restart at once, repeatedly and with loss. Each new incarnation overrides the
/// gossip about the previous incarnation.
#[test]
fn mass_restarts_settle() {
    let mut world = World::new(config(), 5);
    for place in 0..30 {
        world.start(place, &[0, 1]);
    }
    assert!(world.settle(Duration::from_secs(60)).is_some());
    (world.loss, world.repeats) = (100, 100);
    for _ in 0..4 {
        for place in 0..25 {
            world.kill(place);
        }
        world.run(Duration::from_secs(2));
        for place in 0..25 {
            world.start(place, &[0, 1, 29]);
        }
        world.run(Duration::from_secs(3));
    }
    assert!(world.settle(Duration::from_secs(120)).is_some(), "all members see each other again");
    world.check();
}

#[test]
fn random_trials_pass_all_checks() {
    for seed in crate::common::seeds::seeds(20) {
        assert_eq!(trial(seed), Ok(()), "replay with: gossip --seed {seed} --trials 1");
    }
}
