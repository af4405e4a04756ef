//! Copies of core's state, which other threads read without waiting for core.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use ring_core::disk::DiskFull;
use ring_core::registry::Zones;
use ring_core::time::Instant;

use crate::sys::locks::Mutex;

/// What core knew at the end of its last turn.
pub(crate) struct LastTurn {
    format: AtomicU8,
    is_replaced: AtomicBool,
    has_lost_directory: AtomicBool,
    /// The disk that keeps this node's writes from ending.
    pub(crate) blocking_disk: Mutex<Option<DiskFull>>,
    /// A replica whose damage makes calls time out until a person acts, with the remedy.
    pub(crate) lasting_damage: Mutex<Option<String>>,
    /// The same for a client, whose inquiry writes it, with the time at which it becomes stale.
    pub(crate) reported_damage: Mutex<Option<(String, Instant)>>,
    /// A member that waits for an absent one, with the time at which that text becomes stale.
    pub(crate) doubt: Mutex<Option<(String, Instant)>>,
    pub(crate) zones: Mutex<Arc<Zones>>,
}

impl LastTurn {
    /// The format that a node reports before its first turn.
    pub(crate) const FIRST_FORMAT: u8 = 1;

    pub(super) fn new() -> Self {
        Self {
            format: AtomicU8::new(Self::FIRST_FORMAT),
            is_replaced: AtomicBool::new(false),
            has_lost_directory: AtomicBool::new(false),
            blocking_disk: Mutex::default(),
            lasting_damage: Mutex::default(),
            reported_damage: Mutex::default(),
            doubt: Mutex::default(),
            zones: Mutex::default(),
        }
    }

    pub(crate) fn set_cluster(&self, format: u8, is_replaced: bool) {
        self.format.store(format, Ordering::Relaxed);
        self.is_replaced.store(is_replaced, Ordering::Relaxed);
    }

    pub(crate) fn set_lost_directory(&self) {
        self.has_lost_directory.store(true, Ordering::Relaxed);
    }

    /// Whether files of this member were removed or replaced.
    pub(crate) fn has_lost_directory(&self) -> bool {
        self.has_lost_directory.load(Ordering::Relaxed)
    }

    /// The cluster's data format.
    pub(crate) fn format(&self) -> u8 {
        self.format.load(Ordering::Relaxed)
    }

    /// Whether another cluster has the members' addresses.
    pub(crate) fn is_replaced(&self) -> bool {
        self.is_replaced.load(Ordering::Relaxed)
    }
}
