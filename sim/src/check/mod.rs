//! Checkers of histories, one file per property. Each takes a whole [`History`] and returns a
//! [`Verdict`]. No checker reports a false violation or passes a history that it could not check.

use std::fmt;

use crate::check::history::{History, Operation};

mod answers;
mod durable;
pub mod history;
mod linearizable;
mod lists;
mod local;
mod outcomes;
mod second;
mod session;

pub use answers::Answers;
pub use durable::Durable;
pub use linearizable::{Committed, Linearizable};
pub use lists::{Access, Lists};
pub use local::LocalReads;
pub use outcomes::{Outcomes, Tally};
pub use second::SecondOpinion;
pub use session::Sessions;

/// A property of histories.
pub trait Checker {
    /// Its name in reports.
    fn name(&self) -> &'static str;

    /// Checks a whole run.
    fn check(&self, history: &History) -> Verdict;
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The property holds.
    Ok,
    /// The property is broken, without doubt.
    Violation(Violation),
    /// Inconclusive: the check exceeded its budget, or the history is incomplete. This never counts
    /// as a pass.
    Unknown {
        /// The part that was not checked, and the reason.
        why: String,
    },
}

impl Verdict {
    /// True when the property holds.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        matches!(self, Self::Ok)
    }

    /// True when the property is broken.
    #[must_use]
    pub fn is_violation(&self) -> bool {
        matches!(self, Self::Violation(_))
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok => f.write_str("ok"),
            Self::Violation(violation) => write!(f, "VIOLATION: {violation}"),
            Self::Unknown { why } => write!(f, "unknown: {why}"),
        }
    }
}

/// A broken property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// A description in one sentence.
    pub what: String,
    /// The event indexes at which the operations involved were invoked, in increasing order. The
    /// checker reports as few as it can.
    pub events: Vec<u64>,
    /// The operations involved, one per line.
    pub text: String,
}

impl Violation {
    fn new<'a, 'h: 'a>(
        what: String,
        involved: impl IntoIterator<Item = &'a Operation<'h>>,
    ) -> Self {
        let mut involved: Vec<&Operation<'_>> = involved.into_iter().collect();
        involved.sort_by_key(|operation| operation.invoked);
        involved.dedup_by_key(|operation| operation.invoked);
        let lines: Vec<String> = involved.iter().map(|o| format!("  {o}")).collect();
        Self { what, events: involved.iter().map(|o| o.invoked).collect(), text: lines.join("\n") }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n{}", self.what, self.text)
    }
}

/// Every checker of the workload `kv`. `bounds` limits the unknown outcomes and requires successes.
#[must_use]
pub fn all(bounds: Outcomes, linearizable: Linearizable) -> Vec<Box<dyn Checker>> {
    vec![
        Box::new(Answers),
        Box::new(linearizable),
        Box::new(SecondOpinion::default()),
        Box::new(Sessions),
        Box::new(LocalReads),
        Box::new(Durable),
        Box::new(bounds),
    ]
}

#[cfg(test)]
mod testing;

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::testing::random::{self, Shape};
    use super::{Linearizable, Outcomes, all};

    /// Every checker reaches a verdict on full-length histories generated from a model, and none
    /// reports a false violation.
    #[test]
    fn good_runs_pass_every_checker() {
        for seed in 0..10 {
            let history = random::history(seed, Shape::full());
            for checker in all(Outcomes::default(), Linearizable::default()) {
                let begin = Instant::now();
                let verdict = checker.check(&history);
                eprintln!("{}: {:?}", checker.name(), begin.elapsed());
                assert!(verdict.is_ok(), "seed {seed}, {}: {verdict}", checker.name());
            }
        }
    }
}
