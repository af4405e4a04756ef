//! What this node holds: each permit, lock and leadership with the time until which it may be
//! relied on.
//!
//! Core says when one lasts on or is lost, on its own thread. Those who hold them look here, so
//! that a process that was stopped for a while sees by the clock alone that its time is over.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use ring_core::ids::Token;
use ring_core::time::Instant;
use tokio::sync::Notify;

use crate::sys::locks::Mutex;

/// All that a node holds, by holder.
#[derive(Debug, Default)]
pub(crate) struct Table {
    all: Mutex<HashMap<Bytes, Arc<Held>>>,
}

/// One of them.
#[derive(Debug)]
pub(crate) struct Held {
    pub(crate) token: Token,
    until: AtomicU64,
    is_lost: AtomicBool,
    /// Commits under way that give it back.
    offers: AtomicU64,
    /// Wakes those who wait for its loss.
    loss: Notify,
}

/// A lease that a commit under way gives back. It cannot be relied on until this is dropped: the
/// next holder may have it before the commit is answered.
#[derive(Debug)]
pub(crate) struct Offer {
    holder: Bytes,
    held: Arc<Held>,
}

impl Offer {
    /// The commit has an unknown outcome.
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
    /// Until when it may be relied on; in the past when it is lost.
    pub(crate) fn until(&self) -> Instant {
        if self.is_lost.load(Ordering::SeqCst) || self.offers.load(Ordering::SeqCst) > 0 {
            return Instant(0);
        }
        Instant(self.until.load(Ordering::Acquire))
    }

    /// Resolves when it is lost.
    pub(crate) async fn lost(&self) {
        // Made before the flag is read, so that it hears of a loss that comes in between.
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
    /// Something is held from now on. Called where core answers, so that nothing is missed that
    /// core says of it later.
    pub(crate) fn add(&self, holder: Bytes, token: Token, until: Instant) -> Arc<Held> {
        let (until, is_lost) = (AtomicU64::new(until.0), AtomicBool::new(false));
        let held = Arc::new(Held {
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

    /// A commit begins that gives it back.
    pub(crate) fn offer(&self, holder: &Bytes, token: Token) -> Option<Offer> {
        let held = self.all.lock().get(holder).filter(|held| held.token == token).cloned()?;
        held.offers.fetch_add(1, Ordering::SeqCst);
        Some(Offer { holder: holder.clone(), held })
    }

    /// The commit has given it back. That is no loss: what runs under it is not cancelled.
    pub(crate) fn end(&self, offer: &Offer) {
        let mut all = self.all.lock();
        if all.get(&offer.holder).is_some_and(|held| Arc::ptr_eq(held, &offer.held)) {
            all.remove(&offer.holder);
        }
        offer.held.until.store(0, Ordering::Release);
    }

    /// Until when a holder may rely on what it has.
    pub(crate) fn until(&self, holder: &[u8]) -> Option<Instant> {
        self.all.lock().get(holder).map(|held| held.until())
    }

    pub(crate) fn renew(&self, holder: &Bytes, token: Token, until: Instant) {
        if let Some(held) = self.all.lock().get(holder).filter(|held| held.token == token) {
            held.until.store(until.0, Ordering::Release);
        }
    }

    pub(crate) fn lose(&self, holder: &Bytes, token: Token) {
        let held = self.all.lock().get(holder).filter(|held| held.token == token).cloned();
        if let Some(held) = held {
            held.lose(); // without the lock: a waker may do anything
        }
    }

    /// The node has ended: nothing is renewed any more.
    pub(crate) fn lose_all(&self) {
        let all: Vec<Arc<Held>> = self.all.lock().drain().map(|(_, held)| held).collect();
        for held in all {
            held.lose();
        }
    }
}
