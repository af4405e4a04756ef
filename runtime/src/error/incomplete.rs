//! The error of a call of several steps that fails after a step has taken effect.

use std::fmt;

use ring_core::call::Failure;

use super::Error;

/// What a call of several steps had done when it failed. See [`Error::Incomplete`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Incomplete {
    /// The number of keys, records or procs that the call has changed. The failed step may have
    /// changed more.
    pub done: u64,
    /// The error of the failed step.
    pub cause: Error,
    /// What `done` counts, such as "keys deleted".
    unit: &'static str,
}

impl Error {
    /// The error of a whole call whose earlier steps have changed `done` items.
    pub(crate) fn after(self, done: u64, unit: &'static str) -> Self {
        match done {
            0 => self,
            _ => Self::Incomplete(Box::new(Incomplete { done, cause: self, unit })),
        }
    }
}

impl Incomplete {
    /// The message, given a description of the cause that states no outcome.
    pub(crate) fn describe(&self, cause: &str) -> String {
        format!("{cause}; the call took effect in part ({}: {})", self.unit, self.done)
    }
}

impl fmt::Display for Incomplete {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Error::Failed(failure) = &self.cause else {
            return f.write_str(&self.describe(&self.cause.to_string()));
        };
        f.write_str(&self.describe(&without_outcome(failure)))
    }
}

/// A failure's own message states its outcome, which holds only for one step.
fn without_outcome(failure: &Failure) -> String {
    match failure {
        Failure::Deadline => "timed out".into(),
        Failure::OutcomeUnknown => "no answer".into(),
        Failure::Locked => "a transaction keeps a key locked: see `ring status`".into(),
        Failure::Closed { .. } => "the node closed".into(),
        Failure::DiskFull(full) => full.to_string(),
        Failure::DirectoryLost(lost) => lost.to_string(),
        Failure::Interrupted | Failure::Older | Failure::Malformed => failure.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_after_a_step_never_claims_that_the_call_had_no_effect() {
        let closed = |maybe| Failure::Closed { maybe };
        let failures = [
            Failure::Deadline,
            Failure::OutcomeUnknown,
            Failure::Locked,
            closed(false),
            closed(true),
        ];
        for failure in failures {
            let cause = Error::Failed(failure);
            assert_eq!(cause.clone().after(0, "keys deleted"), cause);
            let error = cause.after(7, "keys deleted");
            let text = error.to_string();
            assert!(error.is_outcome_unknown(), "{text}");
            assert_eq!(text.matches("effect").count(), 1, "{text}");
            assert!(text.ends_with("took effect in part (keys deleted: 7)"), "{text}");
        }
    }
}
