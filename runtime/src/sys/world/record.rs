//! What a run leaves behind: its hashes, its first calls, its first failure, and its timeline.

use ring_core::ids::len_u64;

use super::HostId;
use super::lane::Lane;
use super::timeline::{Band, Bar, Cause, ITEMS_MAX, Item, Timeline, clipped};

/// The record of a run. Times are virtual milliseconds.
#[derive(Default)]
pub(crate) struct Record {
    /// A hash of the time and host of each turn, packet, fault and note. The check of a replay
    /// compares this one, so that a program may store ids that differ between runs.
    pub(crate) schedule: u64,
    /// Like `schedule`, with the bytes of the packets that are not encrypted.
    pub(crate) digest: u64,
    /// The first values of `schedule`, which show where two runs begin to differ.
    pub(crate) trail: Vec<Step>,
    /// The first calls and notes, which show how two runs differ.
    pub(crate) calls: Vec<CallStart>,
    pub(crate) failure: Option<Failure>,
    /// `None` unless the run records a timeline.
    pub(crate) timeline: Option<Timeline>,
}

/// The hash of the schedule after an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) at: u64,
    pub(crate) host: HostId,
    schedule: u64,
}

/// A call that a program has begun.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CallStart {
    pub(crate) at: u64,
    pub(crate) host: HostId,
    /// A hash of the call's name, without its keys and values.
    pub(crate) operation: u32,
    pub(crate) text: String,
}

#[derive(Clone, Debug)]
pub(crate) struct Failure {
    /// Whether the run has reached its limit of virtual time.
    pub(crate) is_at_limit: bool,
    pub(crate) at: u64,
    pub(crate) host: HostId,
    pub(crate) text: String,
}

impl Record {
    /// Adds an event to both hashes.
    pub(crate) fn mix(&mut self, at: u64, host: HostId, detail: u64) {
        self.digest = mixed(self.digest, at, host, detail);
        self.schedule = mixed(self.schedule, at, host, detail);
        if self.trail.len() < TRAIL_MAX {
            self.trail.push(Step { at, host, schedule: self.schedule });
        }
    }

    /// Adds the bytes of a packet to the digest.
    pub(super) fn mix_contents(&mut self, at: u64, host: HostId, bytes: &[u8]) {
        self.digest = mixed(self.digest, at, host, crc32fast::hash(bytes).into());
    }

    pub(crate) fn fail(&mut self, at: u64, host: HostId, text: String) {
        self.failure.get_or_insert(Failure { at, host, text, is_at_limit: false });
    }

    pub(crate) fn fault(&mut self, at: u64, host: HostId, text: &str) {
        self.mark(Item::new(Band::Fault, host, at, "fault", text), text);
    }

    pub(crate) fn note(&mut self, at: u64, host: HostId, text: &str) {
        self.add_call(at, host, text, &format!("note {text:?}"));
        self.mark(Item::new(Band::Note, host, at, "note", text), text);
    }

    /// Begins a span. It lasts until `item.to`, or until [`Record::end`] selects its cause.
    pub(crate) fn begin(&mut self, cause: Cause, item: Item) {
        if let Some(timeline) = &mut self.timeline {
            timeline.begin(cause, item);
        }
    }

    pub(crate) fn end(&mut self, at: u64, ends: impl Fn(Cause) -> bool) {
        if let Some(timeline) = &mut self.timeline {
            timeline.end(at, ends);
        }
    }

    /// Adds a moment to the timeline, and its whole text to the hashes.
    fn mark(&mut self, item: Item, text: &str) {
        self.mix(item.from, item.host, crc32fast::hash(text.as_bytes()).into());
        if let Some(timeline) = &mut self.timeline {
            timeline.add_moment(item);
        }
    }

    fn add_call(&mut self, at: u64, host: HostId, operation: &str, text: &str) {
        if self.calls.len() < ITEMS_MAX {
            let operation = crc32fast::hash(operation.as_bytes());
            self.calls.push(CallStart { at, host, operation, text: clipped(text) });
        }
    }
}

impl Lane {
    /// Records that the program begins a call on this lane's node.
    pub(crate) fn record_call(&self, operation: &str, arguments: &str) -> Option<Bar> {
        let text = [operation, if arguments.is_empty() { "" } else { ": " }, arguments].concat();
        let mut state = self.process.world.lock();
        if state.has_lane(self.id) {
            let now = state.now;
            state.record.add_call(now, self.process.host, operation, &text);
        }
        drop(state);
        self.begin_bar(Band::Call, &text)
    }
}

fn mixed(mut hash: u64, at: u64, host: HostId, detail: u64) -> u64 {
    for word in [at, len_u64(host), detail] {
        hash = (hash.rotate_left(23) ^ word).wrapping_mul(MULTIPLIER);
    }
    hash
}

/// An odd constant with evenly spread bits: 2^64 divided by the golden ratio.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// The trail takes at most 48 MiB.
pub(crate) const TRAIL_MAX: usize = 1 << 21;
