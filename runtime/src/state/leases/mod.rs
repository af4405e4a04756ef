//! The leases that this node holds (permits, locks and leaderships), shared among its threads.
//!
//! A holder compares its lease's expiry time in the `table` with the clock instead of waiting for
//! an event, so a process that was paused sees immediately that its lease has expired.

pub(crate) mod holders;
#[cfg_attr(not(feature = "__sans-io"), expect(unreachable_pub, reason = "exported by `sans_io`"))]
pub(crate) mod table;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply};
use ring_core::ids::{RequestId, Token};
use ring_core::ordered::OrdMap;
use ring_core::time::Instant;
use rustc_hash::FxHashMap;
use tokio::sync::SetOnce;

use self::table::LeaseTable;
use crate::error::Error;
use crate::sys::clock::Clock;
use crate::sys::locks::Mutex;

pub(crate) struct Leases {
    clock: Clock,
    table: Mutex<LeaseTable>,
    /// Whether the table awaits any reply. Otherwise replies do not take its lock.
    has_calls: AtomicBool,
    /// The signals of the Rust handles.
    signals: Mutex<FxHashMap<LeaseId, LossSignal>>,
}

/// Identifies a lease.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LeaseId {
    pub(crate) token: Token,
    pub(crate) name: Arc<str>,
    pub(crate) holder: Bytes,
}

/// Set when a lease is lost. A release is no loss, so it does not cancel the work under a lease.
pub(crate) type LossSignal = Arc<SetOnce<()>>;

impl Leases {
    pub(super) fn new(clock: Clock) -> Self {
        let has_calls = AtomicBool::new(false);
        Self { clock, table: Mutex::default(), has_calls, signals: Mutex::default() }
    }

    pub(super) fn on_call(&self, request: RequestId, name: &str, action: &Action) {
        if matches!(action, Action::Semaphore(_) | Action::Transaction(_)) {
            self.change(|table| table.on_call(request, name, action));
        }
    }

    pub(crate) fn on_reply(&self, request: RequestId, reply: &mut Result<Reply, Error>) {
        if self.has_calls.load(Ordering::Acquire) {
            self.change(|table| table.on_reply(self.clock.instant(), request, reply));
        }
    }

    pub(crate) fn on_renewed(&self, name: &[u8], holder: &[u8], token: Token, until: Instant) {
        self.table.lock().on_renewed(name, holder, token, until);
    }

    pub(crate) fn lose(&self, lease: &LeaseId) {
        self.table.lock().on_lost(lease.name.as_bytes(), &lease.holder, lease.token);
        self.unwatch(lease).into_iter().for_each(raise);
    }

    /// Marks all leases as lost, because the node no longer renews them.
    pub(crate) fn lose_all(&self) {
        self.table.lock().end_all();
        // The order of a hash map differs between platforms, where a seed must replay equally.
        let signals: OrdMap<LeaseId, LossSignal> = self.signals.lock().drain().collect();
        signals.into_values().for_each(raise);
    }

    /// Returns the signal of a lease that was just granted. It may have been lost in the same turn.
    pub(crate) fn watch(&self, lease: &LeaseId) -> LossSignal {
        let signal = LossSignal::default();
        self.signals.lock().insert(lease.clone(), Arc::clone(&signal));
        if self.left(lease.name.as_bytes(), &lease.holder, lease.token).is_zero() {
            self.lose(lease);
        }
        signal
    }

    pub(crate) fn unwatch(&self, lease: &LeaseId) -> Option<LossSignal> {
        self.signals.lock().remove(lease)
    }

    pub(crate) fn left(&self, name: &[u8], holder: &[u8], token: Token) -> Duration {
        self.table.lock().left(self.clock.instant(), name, holder, Some(token))
    }

    pub(crate) fn latest_of(&self, holder: &[u8]) -> Option<(String, Token, Duration)> {
        self.table.lock().latest_of(self.clock.instant(), holder)
    }

    fn change(&self, change: impl FnOnce(&mut LeaseTable)) {
        let mut table = self.table.lock();
        change(&mut table);
        self.has_calls.store(table.has_calls(), Ordering::Release);
    }
}

/// No lock may be held, because a waker may run arbitrary code.
fn raise(signal: LossSignal) {
    let _: Result<(), _> = signal.set(());
}
