//! The validity of a node's leases, derived from its calls, replies and events. It performs no I/O,
//! so ordinary nodes and sans-IO members share it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hashbrown::hash_map::EntryRef;
use hashbrown::{Equivalent, HashMap};
use ring_core::call::{Action, Reply, SemaphoreAction, TransactionAction};
use ring_core::ids::{RequestId, Token};
use ring_core::ordered::OrdSet;
use ring_core::shard::semaphore::command::SemaphoreOutcome;
use ring_core::shard::transaction::command::Op;
use ring_core::time::Instant;
use rustc_hash::FxBuildHasher;
use smallvec::SmallVec;

use crate::error::Error;

/// The leases of one node. Tokens count per shard, so a lease is identified by its name, its holder
/// and its token. Its validity may be understated, but is never overstated:
///
/// 1. A lease is invalid while a call that may release it is in flight, because the next holder may
///    get the permit before the reply arrives.
/// 2. A reply does not revive a lease that has ended while its call was in flight.
/// 3. A lease that has ended leaves no entry, and the room of many such leases is freed.
#[derive(Debug, Default)]
pub struct LeaseTable {
    slots: Map<Key, Slot>,
    /// The slots in which each call in flight is listed.
    calls: Map<RequestId, Few<Key>>,
    /// The name of each holder's latest grant, while that slot exists.
    latest: Map<Bytes, Arc<[u8]>>,
    /// The number of slots at which expired leases are next removed.
    sweep_at: usize,
}

/// The hash is fast and has no seed. Names that collide would slow only this node's own calls.
type Map<K, V> = HashMap<K, V, FxBuildHasher>;
/// A list that seldom has more than one item.
type Few<T> = SmallVec<T, 1>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    holder: Bytes,
    name: Arc<[u8]>,
}

/// Finds a [`Key`] without a copy. The fields of both hash as `[u8]`, in the same order.
#[derive(Hash)]
struct KeyRef<'a> {
    holder: &'a [u8],
    name: &'a [u8],
}

/// One holder's lease on one name, and its calls in flight.
#[derive(Debug, Default)]
struct Slot {
    lease: Option<Lease>,
    grants: Few<Grant>,
    releases: Few<Release>,
}

#[derive(Debug)]
struct Lease {
    token: Token,
    until: Instant,
    /// The first acquires that returned the lease. It ends once all of them are cancelled. Without
    /// any, it comes from another process, and core does not report its expiry.
    acquires: Few<RequestId>,
}

/// An acquire or a renewal.
#[derive(Debug)]
struct Grant {
    request: RequestId,
    /// The token, if this is a renewal.
    renews: Option<Token>,
    /// The tokens that have ended since the call began. `None` stands for all.
    ended: OrdSet<Option<Token>>,
}

#[derive(Debug)]
struct Release {
    request: RequestId,
    /// `None` releases whichever lease the holder has.
    token: Option<Token>,
    /// Whether this is a step of a transaction. Core keeps renewing the lease if that fails.
    is_step: bool,
}

impl LeaseTable {
    /// Notes a call, before core can act on it.
    pub fn on_call(&mut self, request: RequestId, name: &str, action: &Action) {
        if let Action::Semaphore(action) = action {
            self.on_semaphore_call(request, name.as_bytes(), action);
        } else if let Action::Transaction(TransactionAction::Commit { ops }) = action {
            for op in ops {
                let Op::Release { name, holder, token } = op else { continue };
                let release = Release { request, token: Some(*token), is_step: true };
                self.list(request, name, holder, |slot| slot.releases.push(release));
            }
        }
    }

    /// Notes a reply, before its caller sees it. If the reply grants a lease that has ended, it is
    /// changed to leave no time.
    pub fn on_reply(&mut self, now: Instant, request: RequestId, reply: &mut Result<Reply, Error>) {
        for Key { holder, name } in &self.calls.remove(&request).unwrap_or_default() {
            if let Ok(Reply::Held { .. }) = reply {
                self.latest.insert(holder.clone(), Arc::clone(name));
            }
            self.change(name, holder, |slot| {
                slot.on_grant_reply(request, reply);
                slot.on_release_reply(request, reply);
            });
        }
        if self.slots.len() >= self.sweep_at {
            self.change_all(|slot| {
                slot.lease.take_if(|lease| lease.acquires.is_empty() && lease.until <= now);
            });
            self.sweep_at = 2 * self.slots.len();
        }
        if self.slots.capacity() > SPARE_SLOTS + 8 * self.slots.len() {
            self.slots.shrink_to_fit();
            self.calls.shrink_to_fit();
            self.latest.shrink_to_fit();
        }
    }

    /// Notes an automatic renewal.
    pub fn on_renewed(&mut self, name: &[u8], holder: &[u8], token: Token, until: Instant) {
        let slot = self.slots.get_mut(&KeyRef { holder, name });
        if let Some(lease) = slot.and_then(|it| it.lease.as_mut()).filter(|it| it.token == token) {
            lease.until = lease.until.max(until);
        }
    }

    /// Notes that a lease has expired or was lost.
    pub fn on_lost(&mut self, name: &[u8], holder: &[u8], token: Token) {
        self.change(name, holder, |slot| slot.withdraw(token));
    }

    /// Ends all leases, including those that calls in flight will return.
    pub fn end_all(&mut self) {
        self.change_all(|slot| slot.end(None, |_| true));
    }

    /// The remaining validity of a holder's lease, or zero. Without a token, any lease matches.
    #[must_use]
    pub fn left(&self, now: Instant, name: &[u8], holder: &[u8], token: Option<Token>) -> Duration {
        let lease = self.slots.get(&KeyRef { holder, name }).and_then(|slot| slot.valid(now));
        let lease = lease.filter(|lease| covers(token, lease.token));
        lease.map_or(Duration::ZERO, |lease| lease.until.since(now))
    }

    /// The name, the token and the remaining validity of the lease that a holder's latest acquire
    /// or renewal returned, while that lease is valid.
    #[must_use]
    pub fn latest_of(&self, now: Instant, holder: &[u8]) -> Option<(String, Token, Duration)> {
        let name = self.latest.get(holder)?;
        let lease = self.slots.get(&KeyRef { holder, name })?.valid(now)?;
        Some((String::from_utf8_lossy(name).into_owned(), lease.token, lease.until.since(now)))
    }

    pub(super) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    fn on_semaphore_call(&mut self, request: RequestId, name: &[u8], action: &SemaphoreAction) {
        let grant = |renews| Grant { request, renews, ended: OrdSet::new() };
        match action {
            SemaphoreAction::Acquire { holder, .. } => {
                self.list(request, name, holder, |slot| slot.grants.push(grant(None)));
            }
            SemaphoreAction::Renew { holder, token, .. } => {
                self.list(request, name, holder, |slot| slot.grants.push(grant(Some(*token))));
            }
            &SemaphoreAction::Release { ref holder, token } => {
                self.list(request, name, holder, |slot| {
                    slot.grants.iter_mut().for_each(|grant| grant.note_end(token));
                    slot.releases.push(Release { request, token, is_step: false });
                });
            }
            SemaphoreAction::Cancel(acquire) => {
                let cancel = |slot: &mut Slot| slot.cancel(*acquire);
                match self.calls.get(acquire).and_then(|keys| keys.first()).cloned() {
                    Some(Key { holder, name }) => self.change(&name, &holder, cancel),
                    None => self.change_all(cancel),
                }
            }
            SemaphoreAction::ReleaseAll => self.end_all(),
            SemaphoreAction::Create { .. }
            | SemaphoreAction::Destroy
            | SemaphoreAction::Resize { .. }
            | SemaphoreAction::Read
            | SemaphoreAction::Leader { .. }
            | SemaphoreAction::Busiest { .. }
            | SemaphoreAction::InUse { .. } => {}
        }
    }

    /// Lists a slot for a call, and lets `add` list the call there. A transaction may do so twice.
    fn list(
        &mut self,
        request: RequestId,
        name: &[u8],
        holder: &Bytes,
        add: impl FnOnce(&mut Slot),
    ) {
        let keys = self.calls.entry(request).or_default();
        if let Some((key, slot)) = self.slots.get_key_value_mut(&KeyRef { holder, name }) {
            keys.push(key.clone());
            add(slot);
        } else {
            let key = Key { holder: holder.clone(), name: name.into() };
            keys.push(key.clone());
            add(self.slots.entry(key).or_default());
        }
    }

    fn change(&mut self, name: &[u8], holder: &[u8], change: impl FnOnce(&mut Slot)) {
        let key = KeyRef { holder, name };
        let EntryRef::Occupied(mut slot) = self.slots.entry_ref(&key) else { return };
        change(slot.get_mut());
        if slot.get().is_empty() {
            forget_latest(&mut self.latest, slot.key());
            slot.remove();
        }
    }

    fn change_all(&mut self, change: impl Fn(&mut Slot)) {
        self.slots.values_mut().for_each(change);
        for (key, _) in self.slots.extract_if(|_, slot| slot.is_empty()) {
            forget_latest(&mut self.latest, &key);
        }
    }
}

impl Slot {
    fn valid(&self, now: Instant) -> Option<&Lease> {
        let lease = self.lease.as_ref().filter(|lease| now < lease.until);
        lease.filter(|lease| !self.releases.iter().any(|it| covers(it.token, lease.token)))
    }

    fn is_empty(&self) -> bool {
        self.lease.is_none() && self.grants.is_empty() && self.releases.is_empty()
    }

    fn on_grant_reply(&mut self, request: RequestId, reply: &mut Result<Reply, Error>) {
        let Some(place) = self.grants.iter().position(|it| it.request == request) else { return };
        let grant = self.grants.remove(place);
        match reply {
            Ok(Reply::Held { token, until }) if grant.has_ended(*token) => *until = Instant(0),
            Ok(Reply::Held { token, until }) => self.hold(&grant, *token, *until),
            Ok(Reply::Semaphore(SemaphoreOutcome::NotHeld | SemaphoreOutcome::Fenced)) => {
                grant.renews.into_iter().for_each(|token| self.withdraw(token));
            }
            Ok(_) | Err(_) => {}
        }
    }

    fn hold(&mut self, grant: &Grant, token: Token, until: Instant) {
        self.lease.take_if(|earlier| earlier.token < token);
        let lease = self.lease.get_or_insert(Lease { token, until, acquires: Few::new() });
        if lease.token == token {
            lease.until = lease.until.max(until);
            if grant.renews.is_none() && lease.acquires.len() < LISTED_MAX {
                lease.acquires.push(grant.request);
            }
        }
    }

    /// Only a transaction that is known to have failed leaves its leases valid.
    fn on_release_reply(&mut self, request: RequestId, reply: &Result<Reply, Error>) {
        let may_have_committed =
            reply.as_ref().map_or_else(Error::is_outcome_unknown, Reply::is_committed);
        while let Some(place) = self.releases.iter().position(|it| it.request == request) {
            let Release { token, is_step, .. } = self.releases.remove(place);
            if is_step && !may_have_committed {
                continue;
            }
            let released = token.or(self.lease.as_ref().map(|lease| lease.token));
            if let Some(token) =
                released.filter(|_| !reply.as_ref().is_err_and(Error::certainly_not))
            {
                self.end(Some(token), |_| true);
            }
            // A later acquire may return a new lease, or the same one if the release has failed.
            self.end(token, |grant| grant.renews.is_some());
        }
    }

    fn cancel(&mut self, acquire: RequestId) {
        self.grants.iter_mut().filter(|it| it.request == acquire).for_each(|it| it.note_end(None));
        let Some(Lease { token, acquires, .. }) = &mut self.lease else { return };
        if acquires[..] == [acquire] {
            let token = *token;
            return self.withdraw(token);
        }
        acquires.retain(|other| *other != acquire);
    }

    /// Ends a lease whose acquires core withdraws. Another acquire keeps the shard's row, but a
    /// renewal does not.
    fn withdraw(&mut self, token: Token) {
        self.end(Some(token), |grant| grant.renews.is_some());
    }

    fn end(&mut self, token: Option<Token>, is_affected: impl Fn(&Grant) -> bool) {
        self.lease.take_if(|lease| covers(token, lease.token));
        self.grants.iter_mut().filter(|it| is_affected(it)).for_each(|it| it.note_end(token));
    }
}

impl Grant {
    fn note_end(&mut self, token: Option<Token>) {
        self.ended.insert(token.filter(|_| self.ended.len() < LISTED_MAX));
    }

    fn has_ended(&self, token: Token) -> bool {
        self.ended.iter().any(|ended| covers(*ended, token))
    }
}

impl Equivalent<Key> for KeyRef<'_> {
    fn equivalent(&self, key: &Key) -> bool {
        *self.holder == *key.holder && *self.name == *key.name
    }
}

/// Removes a holder's latest name, if that is the name of this slot.
fn forget_latest(latest: &mut Map<Bytes, Arc<[u8]>>, slot: &Key) {
    if let EntryRef::Occupied(name) = latest.entry_ref(&slot.holder)
        && *name.get() == slot.name
    {
        name.remove();
    }
}

fn covers(pattern: Option<Token>, token: Token) -> bool {
    pattern.is_none_or(|pattern| pattern == token)
}

/// The maximum number of a lease's acquires, and of a call's ended tokens. Beyond it, validity may
/// be understated.
const LISTED_MAX: usize = 64;
/// The capacity that an empty table may keep.
const SPARE_SLOTS: usize = 1024;

#[cfg(test)]
mod tests;
