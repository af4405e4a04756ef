//! Checks that each response fits its request. The response must be of the right kind. A scan page
//! must respect the requested range, order and limit. It must not repeat a key, or hold a key that
//! is newer than the snapshot. Other checkers verify the values.

use super::{Checker, Verdict, Violation};
use crate::check::history::{Done, History, Key, Op, Outcome, Value};

/// The checker that matches responses with their requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Answers;

impl Checker for Answers {
    fn name(&self) -> &'static str {
        "answers"
    }

    fn check(&self, history: &History) -> Verdict {
        for operation in history.operations() {
            if let Outcome::Ok(done) = operation.outcome
                && let Some(problem) = mismatch(operation.op, done)
            {
                return Verdict::Violation(Violation::new(problem, [&operation]));
            }
        }
        Verdict::Ok
    }
}

/// The reason why `done` cannot be a response to `op`, if there is one.
fn mismatch(op: &Op, done: &Done) -> Option<String> {
    let fits = match (op, done) {
        (Op::Scan { from, to, limit, reverse, .. }, Done::Page { items, more, revision }) => {
            let is_inside = |key: &Key| {
                key.partition() == from.partition()
                    && key >= from
                    && to.as_ref().is_none_or(|to| key < to)
            };
            return odd_page(items, (*limit, *reverse, *more), *revision, is_inside);
        }
        (Op::Put { .. }, Done::Written { .. }) => true,
        (Op::Batch { .. }, Done::Written { .. }) => true,
        (Op::Delete { .. }, Done::Deleted { .. }) => true,
        (Op::Cas { .. } | Op::CasRev { .. }, Done::Compared { .. }) => true,
        (Op::Get { .. }, Done::Value(_)) => true,
        // Other workloads have their own checkers.
        (Op::Other { .. }, _) => true,
        _ => false,
    };
    (!fits).then(|| String::from("the response does not match the request"))
}

fn odd_page(
    items: &[(Key, Value, Option<u64>)],
    (limit, reverse, more): (u64, bool, bool),
    revision: Option<u64>,
    is_inside: impl Fn(&Key) -> bool,
) -> Option<String> {
    if ring_core::ids::len_u64(items.len()) > limit {
        return Some(format!("the page has {} items, but the limit is {limit}", items.len()));
    }
    if more && items.is_empty() {
        return Some(String::from("the page is empty, but reports more items"));
    }
    if let Some((key, _, _)) = items.iter().find(|(key, _, _)| !is_inside(key)) {
        return Some(format!("{key} is not in the range"));
    }
    let is_ordered = |pair: &[(Key, Value, Option<u64>)]| match reverse {
        true => pair[0].0 > pair[1].0,
        false => pair[0].0 < pair[1].0,
    };
    if let Some(pair) = items.windows(2).find(|pair| !is_ordered(pair)) {
        return Some(format!("keys are out of order: {} precedes {}", pair[0].0, pair[1].0));
    }
    let newer = items.iter().find(|(_, _, own)| own.zip(revision).is_some_and(|(a, b)| a > b));
    newer.map(|(key, _, _)| format!("{key} is newer than the snapshot"))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, batch, cas, del, get, get_local, key, page, put, scan};
    use super::*;

    fn verdict(op: Op, done: Done) -> Verdict {
        let mut script = Script::new();
        script.ok(0, op, done);
        Answers.check(&script.history())
    }

    fn range(to: &str, limit: u64, reverse: bool) -> Op {
        let (from, to) = (key("a"), (!to.is_empty()).then(|| key(to)));
        Op::Scan { from, to, limit, reverse, local: true }
    }

    #[test]
    fn matching_responses_pass() {
        let written = Done::Written { revision: Some(1) };
        let compared = Done::Compared { swapped: false, revision: Some(0) };
        let right = [
            (put("a", 1), written.clone()),
            (batch(&[("a", 1)]), written),
            (cas("a", None, Some(1)), compared),
            (del("a"), Done::Deleted { existed: Some(true), revision: None }),
            (get("a"), Done::Value(None)),
            (get_local("a"), Done::Value(None)),
            (scan(), page(&[("a", 1, 1), ("b", 2, 2)], 2)),
            (range("c", 2, true), page(&[("b", 2, 2), ("a", 1, 1)], 2)),
        ];
        for (op, done) in right {
            assert!(verdict(op.clone(), done.clone()).is_ok(), "{op} -> {done}");
        }
    }

    #[test]
    fn an_answer_to_something_else_is_found() {
        let written = Done::Written { revision: Some(1) };
        let compared = Done::Compared { swapped: true, revision: Some(1) };
        let wrong = [
            (cas("a", None, Some(1)), written.clone()),
            (put("a", 1), compared),
            (del("a"), written.clone()),
            (get("a"), page(&[], 1)),
            (scan(), Done::Value(None)),
            (get_local("a"), written),
            (put("a", 1), Done::Other(serde_json::Value::Null)),
        ];
        for (op, done) in wrong {
            assert!(verdict(op.clone(), done.clone()).is_violation(), "{op} -> {done}");
        }
    }

    /// A page is rejected if its keys are out of range, too many, out of order, duplicated or newer
    /// than the snapshot, or if the page is empty but reports that more items follow.
    #[test]
    fn odd_pages_are_found() {
        let empty = Done::Page { items: Vec::new(), more: true, revision: Some(1) };
        let wrong = [
            (range("b", 9, false), page(&[("a", 1, 1), ("b", 2, 2)], 2)),
            (range("", 9, false), page(&[("A", 1, 1)], 2)),
            (range("", 1, false), page(&[("a", 1, 1), ("b", 2, 2)], 2)),
            (range("", 9, false), page(&[("b", 2, 2), ("a", 1, 1)], 2)),
            (range("", 9, true), page(&[("a", 1, 1), ("b", 2, 2)], 2)),
            (range("", 9, false), page(&[("a", 1, 1), ("a", 1, 1)], 2)),
            (range("", 9, false), page(&[("a", 1, 3)], 2)),
            (range("", 9, false), empty),
        ];
        for (op, done) in wrong {
            assert!(verdict(op.clone(), done.clone()).is_violation(), "{op} -> {done}");
        }
    }
}
