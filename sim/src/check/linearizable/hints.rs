//! A second attempt to check a history whose search has exceeded its budget.
//!
//! The cost of the search grows with the number of writes whose outcome is unknown. Each value is
//! written once, so the committed Raft entries show whether such a write took effect, and at which
//! revision. With these *hints*, the search only has to verify one order. A wrong hint cannot hide
//! a violation: an order that is legal with the hints is also legal for the recorded history.

use super::{Linearizable, Verdict};
use crate::check::history::{Done, Key, Op, Operation, Outcome, Value};

/// Looks up the revision at which a key was set to a value; `None` if it never was.
pub type Committed<'a> = &'a dyn Fn(&Key, &Value) -> Option<u64>;

impl Linearizable {
    /// Checks the operations of one partition, with unknown outcomes filled in from the hints.
    pub(super) fn check_with_hints(
        &self,
        operations: &[Operation<'_>],
        committed: Committed<'_>,
    ) -> Verdict {
        let hints: Vec<Option<Option<Done>>> =
            operations.iter().map(|operation| hint(operation, committed)).collect();
        let resolved = operations.iter().zip(&hints).map(|(operation, hint)| match hint {
            None => *operation,
            Some(None) => Operation { outcome: Outcome::Fail, ..*operation },
            // The write may have taken effect at any time after its invocation.
            Some(Some(done)) => {
                Operation { outcome: Outcome::Ok(done), completed: None, ..*operation }
            }
        });
        self.check_operations(&resolved.collect::<Vec<_>>())
    }
}

/// The hint for a write with an unknown outcome: `Some(Some(response))` if it took effect,
/// `Some(None)` if it did not, and `None` if there is no hint.
fn hint(operation: &Operation<'_>, committed: Committed<'_>) -> Option<Option<Done>> {
    if operation.outcome != Outcome::Info {
        return None;
    }
    let written = |revision| Done::Written { revision: Some(revision) };
    match operation.op {
        Op::Put { key, value } => Some(committed(key, value).map(written)),
        Op::Batch { changes } => {
            let mut sets = changes.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
            sets.next_back().map(|(key, value)| committed(key, value).map(written))
        }
        Op::Cas { key, new, .. } | Op::CasRev { key, new, .. } => {
            let swapped = |revision| Done::Compared { swapped: true, revision: Some(revision) };
            Some(committed(key, new.as_ref()?).map(swapped))
        }
        Op::Get { .. } | Op::Delete { .. } | Op::Scan { .. } | Op::Other { .. } => None,
    }
}
