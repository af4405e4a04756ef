//! What a run leaves behind: its digest, its first failure, and its timeline.

use std::collections::VecDeque;

use ring_core::ids::{GroupId, Term, len_u64};

use super::HostId;
use super::lane::Lane;

/// The record of a run. Times are virtual milliseconds.
#[derive(Default)]
pub(crate) struct Record {
    /// A hash of the time and host of each turn, packet, fault and note.
    pub(crate) digest: u64,
    /// The first values of the digest, which show where two runs begin to differ.
    pub(crate) trail: Vec<Step>,
    pub(crate) failure: Option<Failure>,
    /// `None` unless the run records a timeline.
    pub(crate) timeline: Option<Timeline>,
}

/// The digest after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) at: u64,
    pub(crate) host: HostId,
    digest: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) at: u64,
    pub(crate) host: HostId,
    pub(crate) text: String,
}

/// The content of the timeline page.
#[derive(Default)]
pub(crate) struct Timeline {
    pub(crate) faults: Vec<(u64, String)>,
    /// Faults and leaderships that have ended.
    pub(crate) spans: Vec<Item>,
    pub(crate) open: Vec<(Cause, Item)>,
    /// The latest notes and failed calls.
    pub(crate) marks: VecDeque<Item>,
}

/// A bar of the timeline page.
pub(crate) struct Item {
    pub(crate) host: HostId,
    pub(crate) from: u64,
    pub(crate) to: Option<u64>,
    /// The page's CSS class.
    pub(crate) kind: &'static str,
    pub(crate) text: String,
    pub(crate) leads: Option<(GroupId, Term)>,
}

/// What an open span stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Down(HostId),
    Pause(HostId),
    Partition(u64),
    Leadership { lane: u64, group: GroupId },
}

impl Record {
    /// Adds an event to the digest.
    pub(crate) fn mix(&mut self, at: u64, host: HostId, detail: u64) {
        for word in [at, len_u64(host), detail] {
            self.digest = (self.digest.rotate_left(23) ^ word).wrapping_mul(MULTIPLIER);
        }
        if self.trail.len() < TRAIL_MAX {
            self.trail.push(Step { at, host, digest: self.digest });
        }
    }

    pub(crate) fn mix_bytes(&mut self, at: u64, host: HostId, bytes: &[u8]) {
        self.mix(at, host, crc32fast::hash(bytes).into());
    }

    pub(crate) fn fail(&mut self, at: u64, host: HostId, text: String) {
        self.failure.get_or_insert(Failure { at, host, text });
    }

    pub(crate) fn fault(&mut self, at: u64, host: HostId, text: String) {
        self.mix_bytes(at, host, text.as_bytes());
        if let Some(timeline) = &mut self.timeline {
            timeline.faults.push((at, text));
        }
    }

    /// Adds a moment to the timeline.
    pub(crate) fn mark(&mut self, at: u64, host: HostId, kind: &'static str, text: &str) {
        let Some(Timeline { marks, .. }) = &mut self.timeline else { return };
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        let text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        marks.push_back(Item { to: Some(at), ..Item::new(host, at, kind, text) });
    }

    /// Begins a span. It lasts until `item.to`, or until [`Record::end`] selects its cause.
    pub(crate) fn begin(&mut self, cause: Cause, item: Item) {
        if let Some(timeline) = &mut self.timeline {
            timeline.open.push((cause, item));
        }
    }

    pub(crate) fn end(&mut self, at: u64, ends: impl Fn(Cause) -> bool) {
        let Some(Timeline { open, spans, .. }) = &mut self.timeline else { return };
        for (_, item) in open.extract_if(.., |(cause, _)| ends(*cause)) {
            spans.push(Item { to: Some(item.to.map_or(at, |to| to.min(at))), ..item });
        }
    }

    pub(super) fn end_leaderships(&mut self, at: u64, of: u64) {
        self.end(at, |cause| matches!(cause, Cause::Leadership { lane, .. } if lane == of));
    }
}

impl Item {
    pub(crate) fn new(host: HostId, from: u64, kind: &'static str, text: String) -> Self {
        Self { host, from, to: None, kind, text, leads: None }
    }
}

impl Lane {
    /// Records that this lane's node leads a group in a term, or with `None` that it does not.
    pub(crate) fn record_leadership(&self, group: GroupId, term: Option<Term>) {
        let mut state = self.process.world.lock();
        let (now, cause) = (state.now, Cause::Leadership { lane: self.id, group });
        state.record.end(now, |open| open == cause);
        if let Some(term) = term.filter(|_| state.has_lane(self.id)) {
            let item = Item::new(self.process.host, now, "leader", format!("leads {group}"));
            state.record.begin(cause, Item { leads: Some((group, term)), ..item });
        }
    }

    /// Adds a failure that this lane's node has reported to the timeline.
    pub(crate) fn record_failure(&self, text: &str) {
        let mut state = self.process.world.lock();
        if state.has_lane(self.id) {
            let now = state.now;
            state.record.mark(now, self.process.host, "failed", text);
        }
    }
}

/// An odd constant with evenly spread bits: 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// The trail takes at most 48 MiB.
pub(crate) const TRAIL_MAX: usize = 1 << 21;
const MARKS_MAX: usize = 100_000;
const TEXT_BYTES_MAX: usize = 400;
