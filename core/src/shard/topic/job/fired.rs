//! The occurrences that a schedule has fired. With them, a schedule can go back to the present
//! after a clock error, and still repeat no occurrence. Since entry version 8.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::cron::Moment;

/// Spans that cover every fired occurrence, ordered by their start. A schedule needs a further span
/// only when it leaves out some time: after an outage, a step of the clock, or a new rule.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Fired(Vec<Span>);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Span {
    first: Moment,
    last: Moment,
}

impl Fired {
    /// Covers all time up to `last`.
    pub(super) fn until(last: Moment) -> Self {
        Self([Span { first: Moment::at(0), last }].into())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_sound(&self) -> bool {
        self.0.len() <= SPANS_MAX
    }

    /// Records the occurrence `due` of a schedule whose last handled time was `after`.
    pub(super) fn insert(&mut self, after: Moment, due: Moment) {
        let is_of_rule = after.ms < due.ms;
        if let Some(span) = self.0.iter_mut().find(|span| is_of_rule && span.last.ms == after.ms) {
            span.last = due;
            return;
        }
        let due = if is_of_rule { due } else { Moment::at(due.ms) };
        let place = self.0.partition_point(|span| span.first < due);
        self.0.insert(place, Span { first: due, last: due });
        if self.0.len() > SPANS_MAX {
            // The time between merged spans counts as fired, so merge far from the present.
            let kept = if place > SPANS_MAX / 2 { 0 } else { SPANS_MAX - 1 };
            let merged = self.0.remove(kept + 1);
            self.0[kept].last = self.0[kept].last.max(merged.last);
        }
    }

    /// If an occurrence counts as fired, returns the end of its span.
    pub(super) fn end_of(&self, due: Moment) -> Option<Moment> {
        let covers = |span: &&Span| is_in_order(span.first, due) && is_in_order(due, span.last);
        self.0.iter().filter(covers).map(|span| span.last).max()
    }

    /// A new rule may have another zone, in which the same local time is another occurrence.
    pub(super) fn forget_offsets(&mut self) {
        for span in &mut self.0 {
            span.first.offset = None;
            span.last.offset = None;
        }
    }
}

/// Whether `a` is not after `b`, in UTC or in local time: members may have different zone rules.
fn is_in_order(a: Moment, b: Moment) -> bool {
    let local = |it: Moment| Some(it.ms.saturating_add_signed(i64::from(it.offset?) * 1000));
    a.ms <= b.ms || local(a).zip(local(b)).is_some_and(|(a, b)| a <= b)
}

/// Frozen: spans are stored, and `is_sound` rejects a schedule with more.
const SPANS_MAX: usize = 8;
