//! Finds the mutants that a test detects.
//!
//! A test runs with many mutants switched on at once, and the set is halved only if it fails. A
//! mutant counts as detected only if the test fails with it alone. One mutant may hide another, so
//! a score can be too low, but not too high.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use crate::programs::Program;
use crate::{Error, parallel, switch};

/// What the tests of one program have shown about a mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It has changed no decision in any test.
    Unreached,
    Survived,
    /// The test, and the check if there is one.
    Detected(String),
}

/// A test's run without mutants.
struct Baseline<'a> {
    test: &'a str,
    time: Duration,
    differing: Vec<usize>,
}

/// Runs all tests of a program, the cheapest first. Returns the fate of each mutant.
pub(super) fn run(program: &Program, names: &[&str]) -> Result<Vec<Fate>, Error> {
    let mut baselines = parallel::map(&program.tests, |test| {
        let run = program.control(test)?;
        Ok((run.time, switch::differing(&run.output)))
    })?
    .into_iter()
    .zip(&program.tests)
    .map(|((time, differing), test)| Baseline { test, time, differing })
    .collect::<Vec<_>>();
    baselines.sort_by_key(|baseline| baseline.time);

    let mut fates = vec![Fate::Unreached; names.len()];
    for mutant in baselines.iter().flat_map(|baseline| &baseline.differing) {
        fates[*mutant] = Fate::Survived;
    }
    for (name, _) in names.iter().zip(&fates).filter(|(_, fate)| **fate == Fate::Unreached) {
        eprintln!("{name} changes no decision");
    }
    let fates = Mutex::new(fates);
    parallel::map(&baselines, |baseline| try_test(program, baseline, names, &fates))?;
    Ok(lock(&fates).clone())
}

fn try_test(
    program: &Program,
    baseline: &Baseline<'_>,
    names: &[&str],
    fates: &Mutex<Vec<Fate>>,
) -> Result<(), Error> {
    let Baseline { test, time, differing } = baseline;
    let is_alive = |mutant: &usize| lock(fates)[*mutant] == Fate::Survived;
    let alive: Vec<usize> = differing.iter().copied().filter(is_alive).collect();
    bisect(&alive, false, &|mutants| {
        let on: Vec<&str> = mutants.iter().map(|mutant| names[*mutant]).collect();
        let run = program.run(test, &on, None, *time * SLOWDOWN_MAX + CPU_MIN)?;
        if let ([mutant], false) = (mutants, run.has_passed) {
            let check = run.checks().next();
            let by = check.map_or(String::from(*test), |check| format!("{test} ({check})"));
            eprintln!("{} is detected by {by}", names[*mutant]);
            lock(fates)[*mutant] = Fate::Detected(by);
        }
        Ok(!run.has_passed)
    })?;
    Ok(())
}

/// Halves a set that fails, until each culprit has failed alone. Returns whether the set fails.
fn bisect(
    mutants: &[usize],
    is_known_to_fail: bool,
    fails: &dyn Fn(&[usize]) -> Result<bool, Error>,
) -> Result<bool, Error> {
    match mutants {
        [] => Ok(false),
        [_] => fails(mutants),
        _ if is_known_to_fail || fails(mutants)? => {
            let (first, second) = mutants.split_at(mutants.len() / 2);
            let has_first_failed = bisect(first, false, fails)?;
            bisect(second, !has_first_failed, fails)?;
            Ok(true)
        }
        _ => Ok(false),
    }
}

fn lock(fates: &Mutex<Vec<Fate>>) -> MutexGuard<'_, Vec<Fate>> {
    fates.lock().expect("no thread panics under this lock")
}

/// A test's limit of CPU time is this multiple of its usual duration, plus [`CPU_MIN`]. A test may
/// have two threads.
const SLOWDOWN_MAX: u32 = 6;
const CPU_MIN: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    /// The mutants among 0 to 15 that fail alone, and the number of runs.
    fn search(fails: impl Fn(&[usize]) -> bool) -> (Vec<usize>, usize) {
        let runs = RefCell::new(Vec::new());
        let all: Vec<usize> = (0..16).collect();
        bisect(&all, false, &|set| {
            runs.borrow_mut().push(set.to_vec());
            Ok(fails(set))
        })
        .unwrap();
        let runs = runs.into_inner();
        let alone = runs.iter().filter(|set| set.len() == 1 && fails(set));
        (alone.flatten().copied().collect(), runs.len())
    }

    #[test]
    fn survivors_share_one_run() {
        assert_eq!(search(|_| false), (vec![], 1));
    }

    #[test]
    fn every_culprit_fails_alone() {
        assert_eq!(search(|set| set.contains(&15)), (vec![15], 6));
        assert_eq!(search(|set| set.iter().any(|it| it % 5 == 0)).0, [0, 5, 10, 15]);
    }

    #[test]
    fn mutants_that_fail_only_together_are_not_detected() {
        assert_eq!(search(|set| set.contains(&3) && set.contains(&12)).0, [0; 0]);
    }
}
