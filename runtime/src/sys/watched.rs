//! A value whose changes tasks can await. It replaces `tokio::sync::watch`, which wakes its tasks
//! in a random order.

#![cfg_attr(
    not(feature = "simulation"),
    expect(unreachable_pub, reason = "exported by `simulation`")
)]

use std::ops::Deref;

use tokio::sync::Notify;

use super::locks::Mutex;

/// A shared value. Waiting tasks are woken in the order in which they began to wait.
#[derive(Debug, Default)]
pub struct Watched<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> Watched<T> {
    /// Wraps a value.
    pub fn new(value: T) -> Self {
        Self { value: Mutex::new(value), changed: Notify::new() }
    }

    /// Locks the value for reading.
    pub fn borrow(&self) -> impl Deref<Target = T> {
        self.value.lock()
    }

    /// Replaces the value.
    pub fn set(&self, value: T) {
        self.set_if(value, |_, _| true);
    }

    /// Replaces the value if `allows` holds for the old and the new one.
    pub fn set_if(&self, mut value: T, allows: impl FnOnce(&T, &T) -> bool) {
        let mut current = self.value.lock();
        if allows(&current, &value) {
            std::mem::swap(&mut *current, &mut value);
            drop(current); // A waker may run arbitrary code.
            self.changed.notify_waiters();
        }
    }

    /// Waits until `check` returns a result for the value.
    pub async fn until<R>(&self, mut check: impl FnMut(&T) -> Option<R>) -> R {
        until(&self.changed, || check(&self.value.lock())).await
    }
}

/// Waits until `check` returns a result. Each change of what it reads must be followed by
/// `changed.notify_waiters()`.
pub(crate) async fn until<R>(changed: &Notify, mut check: impl FnMut() -> Option<R>) -> R {
    loop {
        // Register before the check, so that a change in between is not missed.
        let notified = changed.notified();
        if let Some(result) = check() {
            return result;
        }
        notified.await;
    }
}
