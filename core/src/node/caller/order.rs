//! Program order: a read of single keys starts only when this node's earlier writes of those keys
//! have ended. It does not wait for later writes, so they cannot starve it.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Caller, Context};
use crate::call::{Action, Call, Failure, KeyAction, KeyRead, WrittenKeys};
use crate::ids::RequestId;
use crate::io::Output;
use crate::key_hash::KeyHash;
use crate::ordered::{OrdMap, OrdSet};
use crate::time::Instant;

/// The position of a call among this node's calls.
type Place = u64;

/// The writes in flight, and the reads that wait for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct ProgramOrder {
    is_kept: bool,
    last: Place,
    writes: OrdMap<RequestId, (Place, WrittenKeys)>,
    by_key: OrdSet<(KeyHash, Place)>,
    /// Each read waits for one write at a time. The key is that write's place, and its own.
    reads: OrdMap<(Place, Place), (RequestId, Call)>,
    deadlines: OrdSet<(Instant, (Place, Place))>,
}

impl ProgramOrder {
    pub(super) fn keep(&mut self) {
        self.is_kept = true;
    }

    pub(super) fn held_reads(&self) -> usize {
        self.reads.len()
    }

    pub(super) fn open_writes(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(deadline, _)| deadline)
    }

    /// Notes a new call, and returns it unless it must wait.
    pub(super) fn admit(&mut self, request: RequestId, call: Call) -> Option<Call> {
        if !self.is_kept {
            return Some(call);
        }
        self.last += 1;
        let written = WrittenKeys::of(call.partition.as_bytes(), &call.action);
        if written.is_empty() {
            return self.hold(self.last, request, call);
        }
        for key in written.iter() {
            self.by_key.insert((key, self.last));
        }
        self.writes.insert(request, (self.last, written));
        Some(call)
    }

    /// Returns a call unless it is a read that must wait.
    fn hold(&mut self, place: Place, request: RequestId, call: Call) -> Option<Call> {
        let Some(write) = self.last_write_before(place, &call) else { return Some(call) };
        self.deadlines.insert((call.deadline, (write, place)));
        self.reads.insert((write, place), (request, call));
        None
    }

    fn last_write_before(&self, place: Place, call: &Call) -> Option<Place> {
        if self.writes.is_empty() {
            return None;
        }
        let keys = read_keys(&call.action).filter(|keys| !keys.is_empty())?;
        let partition = KeyHash::of_partition(call.partition.as_bytes());
        let hashes = keys.iter().map(|key| partition.with_key(key)).chain([partition]);
        let last = |hash| self.by_key.range((hash, 0)..(hash, place)).next_back();
        hashes.filter_map(last).map(|&(_, write)| write).max()
    }

    /// Notes the replies among a turn's outputs, and returns the reads that may start now.
    fn on_replies(&mut self, outputs: &[Output]) -> Vec<(RequestId, Call)> {
        let mut ended = Vec::new();
        for output in outputs {
            if let Output::Reply { request, .. } = output
                && let Some((place, written)) = self.writes.remove(request)
            {
                for key in written.iter() {
                    self.by_key.remove(&(key, place));
                }
                ended.extend((!self.reads.is_empty()).then_some(place));
            }
        }
        let mut free = Vec::new();
        for write in ended {
            let waiting = self.reads.extract_if((write, 0)..=(write, Place::MAX), |_, _| true);
            for (places, (request, call)) in waiting.collect::<Vec<_>>() {
                self.deadlines.remove(&(call.deadline, places));
                free.extend(self.hold(places.1, request, call).map(|call| (request, call)));
            }
        }
        free
    }

    /// Fails the waiting reads whose deadlines are at most `until`.
    pub(super) fn fail(&mut self, until: Instant, failure: &Failure, out: &mut Vec<Output>) {
        while self.deadline().is_some_and(|deadline| deadline <= until) {
            let (_, places) = self.deadlines.pop_first().expect("there is a deadline");
            let (request, _) = self.reads.remove(&places).expect("each deadline has a read");
            out.push(Output::Reply { request, result: Err(failure.clone()) });
        }
    }
}

fn read_keys(action: &Action) -> Option<&[Bytes]> {
    if let Action::Key(KeyAction::GetExpiring { keys }) = action {
        return Some(keys);
    }
    KeyRead::of(action).map(|read| read.keys())
}

impl Caller {
    pub(in crate::node) fn keep_program_order(&mut self) {
        self.order.keep();
    }

    pub(in crate::node) fn has_held_reads(&self) -> bool {
        self.order.held_reads() > 0
    }

    pub(in crate::node) fn has_ordered_writes(&self) -> bool {
        self.order.open_writes() > 0
    }

    /// Starts the reads whose writes have ended in this turn, and returns whether there were any.
    /// It must see every reply before the turn's outputs leave.
    pub(in crate::node) fn start_held_reads(&mut self, cx: &mut Context<'_>) -> bool {
        let free = self.order.on_replies(cx.out);
        let has_started = !free.is_empty();
        for (request, call) in free {
            self.start(cx, request, call);
        }
        has_started
    }
}

#[cfg(test)]
mod tests;
