//! The leases that this node holds (permits, locks and leaderships), with their validity.
//!
//! Core records renewals and losses in this table. A holder compares its lease's expiry time with
//! the clock instead of waiting for an event, so a process that was paused sees immediately that
//! its lease has expired.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use ring_core::ids::Token;
use ring_core::time::Instant;
use tokio::sync::Notify;

use crate::sys::locks::Mutex;

/// All leases of a node, by holder.
#[derive(Debug, Default)]
pub(crate) struct Table {
    all: Mutex<HashMap<Bytes, Arc<Held>>>,
}

/// The state of one lease.
#[derive(Debug)]
pub(crate) struct Held {
    /// The semaphore, lock or election. It may be empty if the holder's name is used only once.
    name: String,
    pub(crate) token: Token,
    until: AtomicU64,
    is_lost: AtomicBool,
    /// The number of transactions in flight that will release this lease if they commit.
    offers: AtomicU64,
    /// Wakes the tasks that wait for the lease's loss.
    loss: Notify,
}

/// A guard that exists while a transaction in flight is releasing a lease. The lease counts as
/// invalid until the guard is dropped, because the next holder may get the permit before the
/// commit's response arrives.
#[derive(Debug)]
pub(crate) struct Offer {
    holder: Bytes,
    held: Arc<Held>,
}

impl Offer {
    /// Marks the lease as lost, because the commit's outcome is unknown.
    pub(crate) fn lose(&self) {
        self.held.lose();
    }
}

impl Drop for Offer {
    fn drop(&mut self) {
        self.held.offers.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Held {
    /// The end of the lease's validity. It is in the past if the lease is lost.
    pub(crate) fn until(&self) -> Instant {
        if self.is_lost.load(Ordering::SeqCst) || self.offers.load(Ordering::SeqCst) > 0 {
            return Instant(0);
        }
        Instant(self.until.load(Ordering::Acquire))
    }

    /// Resolves when the lease is lost.
    pub(crate) async fn lost(&self) {
        // Register before reading the flag, so that a loss in between is not missed.
        let loss = self.loss.notified();
        if !self.is_lost.load(Ordering::SeqCst) {
            loss.await;
        }
    }

    fn lose(&self) {
        self.is_lost.store(true, Ordering::SeqCst);
        self.loss.notify_waiters();
    }
}

impl Table {
    /// Adds a lease. Called as soon as core reports the grant, so that no later event for the lease
    /// is missed.
    pub(crate) fn add(
        &self,
        name: String,
        holder: Bytes,
        token: Token,
        until: Instant,
    ) -> Arc<Held> {
        let (until, is_lost) = (AtomicU64::new(until.0), AtomicBool::new(false));
        let held = Arc::new(Held {
            name,
            token,
            until,
            is_lost,
            offers: AtomicU64::new(0),
            loss: Notify::new(),
        });
        self.all.lock().insert(holder, Arc::clone(&held));
        held
    }

    pub(crate) fn remove(&self, holder: &Bytes) {
        self.all.lock().remove(holder);
    }

    /// Marks the start of a commit that releases the lease.
    pub(crate) fn offer(&self, holder: &Bytes, token: Token) -> Option<Offer> {
        let held = self.all.lock().get(holder).filter(|held| held.token == token).cloned()?;
        held.offers.fetch_add(1, Ordering::SeqCst);
        Some(Offer { holder: holder.clone(), held })
    }

    /// Ends a lease that a commit has released. This is not a loss, so work under the lease is not
    /// cancelled.
    pub(crate) fn end(&self, offer: &Offer) {
        let mut all = self.all.lock();
        if all.get(&offer.holder).is_some_and(|held| Arc::ptr_eq(held, &offer.held)) {
            all.remove(&offer.holder);
        }
        offer.held.until.store(0, Ordering::Release);
    }

    /// The end of the validity of a holder's lease.
    pub(crate) fn until(&self, holder: &[u8]) -> Option<Instant> {
        self.all.lock().get(holder).map(|held| held.until())
    }

    /// The name and the token of a holder's lease, while it is valid.
    pub(crate) fn valid(&self, holder: &[u8], now: Instant) -> Option<(String, Token)> {
        let all = self.all.lock();
        let held = all.get(holder).filter(|held| now < held.until())?;
        Some((held.name.clone(), held.token))
    }

    pub(crate) fn renew(&self, holder: &Bytes, token: Token, until: Instant) {
        if let Some(held) = self.all.lock().get(holder).filter(|held| held.token == token) {
            held.until.store(until.0, Ordering::Release);
        }
    }

    pub(crate) fn lose(&self, holder: &Bytes, token: Token) {
        let held = self.all.lock().get(holder).filter(|held| held.token == token).cloned();
        if let Some(held) = held {
            held.lose(); // without the lock: a waker may run arbitrary code
        }
    }

    /// Marks all leases as lost, because the node has stopped and no longer renews them.
    pub(crate) fn lose_all(&self) {
        let all: BTreeMap<Bytes, Arc<Held>> = self.all.lock().drain().collect();
        for held in all.into_values() {
            held.lose();
        }
    }
}
