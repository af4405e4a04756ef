//! The effects that wait for the host, and the digest of all effects so far.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use bytes::Bytes;
use libring::sans_io::FileEffect;
use ring_core::time::Instant;

use crate::header::sans_io::{RING_FX_DELETE, RING_FX_EVENT, RING_FX_SYNC, RING_FX_WRITE};
use crate::queue::Event;
use crate::queue::ageing::Time;

#[derive(Default)]
pub(super) struct Effects {
    queue: VecDeque<Effect>,
    pub(super) digest: Fnv,
    /// The token of the last RING_FX_SYNC that the host has taken.
    pub(super) last_sync: u64,
}

/// An action for the host to carry out.
#[derive(Default)]
pub(crate) struct Effect {
    pub(crate) kind: u32,
    pub(crate) peer: u64,
    pub(crate) token: u64,
    pub(crate) data: Bytes,
    pub(crate) event: Option<Event>,
    /// The operation that the event belongs to. The event's own id may be 0, or that of a request.
    pub(crate) op: Option<u64>,
    /// The event's relative time, and the moment from which it counts.
    pub(super) time: Option<(Time, Instant)>,
}

impl Effects {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn push(&mut self, effect: Effect) {
        let Effect { kind, peer, token, data, .. } = &effect;
        (kind, peer, token, crc32fast::hash(data)).hash(&mut self.digest);
        if let Some(Event { tag, id, kind, status, a, b, data, .. }) = &effect.event {
            (tag, id, kind, status, a, b, crc32fast::hash(data)).hash(&mut self.digest);
        }
        self.queue.push_back(effect);
    }

    pub(super) fn pop(&mut self, now: Instant) -> Option<Effect> {
        let mut effect = self.queue.pop_front()?;
        if let Some((event, (time, since))) = effect.event.as_mut().zip(effect.time) {
            time.pass(event, now.since(since));
        }
        if effect.kind == RING_FX_SYNC {
            self.last_sync = effect.token;
        }
        Some(effect)
    }

    pub(super) fn withdraw_file_effects(&mut self) {
        self.queue.retain(|it| !matches!(it.kind, RING_FX_WRITE | RING_FX_SYNC | RING_FX_DELETE));
    }
}

impl Effect {
    pub(super) fn of_event(op: Option<u64>, event: Event) -> Self {
        Self { kind: RING_FX_EVENT, event: Some(event), op, ..Self::default() }
    }

    pub(super) fn of_file(effect: FileEffect) -> Self {
        let on = |kind, peer| Self { kind, peer, ..Self::default() };
        match effect {
            FileEffect::Write { file, offset, data } => {
                Self { token: offset, data: data.into(), ..on(RING_FX_WRITE, file) }
            }
            FileEffect::Sync { file, token } => {
                Self { token, ..on(RING_FX_SYNC, file.unwrap_or(0)) }
            }
            FileEffect::Delete { file } => on(RING_FX_DELETE, file),
        }
    }
}

/// 64-bit FNV-1a, which gives the same hash on every platform.
#[derive(Clone)]
pub(super) struct Fnv(u64);

impl Default for Fnv {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hasher for Fnv {
    #[inline(never)] // It would be unrolled for every field of core's state.
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
