//! More trials of job queues than the quick suite runs.

#[test]
fn every_trial_passes() {
    for seed in 100..200 {
        assert_eq!(sim::jobs::trial(seed), Ok(()), "replay with: jobs --seed {seed} --trials 1");
    }
}
