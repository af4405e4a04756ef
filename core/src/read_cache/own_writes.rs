//! Counts a reader's own writes in flight by the hashes of their keys, without a lock.

use alloc::boxed::Box;
use core::iter::repeat_with;
use core::sync::atomic::{AtomicU32, Ordering};

use crate::call::WrittenKeys;
use crate::key_hash::KeyHash;

pub(super) struct OwnWrites(Box<[AtomicU32]>);

impl OwnWrites {
    pub(super) fn new() -> Self {
        Self(repeat_with(AtomicU32::default).take(COUNTS).collect())
    }

    pub(super) fn add(&self, keys: &WrittenKeys) {
        for key in keys.iter() {
            self.count(key).fetch_add(1, Ordering::AcqRel);
        }
    }

    pub(super) fn remove(&self, keys: &WrittenKeys) {
        for key in keys.iter() {
            self.count(key).fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Whether a write of this key may be in flight.
    pub(super) fn has(&self, key: KeyHash) -> bool {
        self.count(key).load(Ordering::Acquire) > 0
    }

    fn count(&self, key: KeyHash) -> &AtomicU32 {
        &self.0[key.counter() % COUNTS]
    }
}

const COUNTS: usize = 4096;
