//! A node's TLS keys, its own permission, and the certificates that its peers have shown.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ring_core::ids::MemberId;
use ring_core::ordered::OrdMap;

use super::client_ids::ClientIds;
use crate::error::Error;
use crate::net::link::{End, Link};
use crate::net::stream::Peer;
use crate::net::udp::Datagrams;
use crate::security::datagram::{NotIntroduced, SENDERS_MAX};
use crate::security::{Fault, Keys, Proof, Right};
use crate::sys::clock::Clock;
use crate::sys::locks::Mutex;
use crate::sys::watched::Watched;

pub(crate) struct Access {
    /// The keys in use. The options hold the keys as they were at startup.
    keys: Option<Watched<Keys>>,
    /// The keys' permission as an index into [`Right::ALL`], cached because each call reads it.
    right: AtomicUsize,
    /// The distinct certificates from each member's recent handshakes, oldest first.
    introduced: Mutex<OrdMap<MemberId, Vec<Proof>>>,
    pub(super) client_ids: ClientIds,
    datagrams: Option<Arc<Datagrams>>,
    clock: Clock,
}

impl Access {
    pub(super) fn new(keys: Option<Keys>, datagrams: Option<Arc<Datagrams>>, clock: Clock) -> Self {
        Self {
            right: index_of(keys.as_ref().map_or(Right::Admin, Keys::right)).into(),
            keys: keys.map(Watched::new),
            introduced: Mutex::default(),
            client_ids: ClientIds::default(),
            datagrams,
            clock,
        }
    }

    pub(crate) fn keys(&self) -> Option<Keys> {
        self.keys.as_ref().map(|keys| keys.borrow().clone())
    }

    /// Rejects a call that this node's certificate does not permit. Members would drop the messages
    /// of such a call.
    pub(crate) fn check_right(&self, needs: Right) -> Result<(), Error> {
        Right::ALL[self.right.load(Ordering::Relaxed)].check(needs).map_err(Error::Denied)
    }

    /// Whether the current revocation list revokes a certificate.
    pub(crate) fn revokes(&self, proof: &Proof) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.borrow().revokes(proof))
    }

    /// Waits until a reload of the keys requires the connection to end, because the peer's
    /// certificate is revoked or this node's permission has changed.
    pub(crate) async fn outdated(&self, peer: &Peer) -> End {
        let (Some(keys), Some(proof)) = (&self.keys, &peer.proof) else { return pending().await };
        let ends = |keys: &Keys| keys.revokes(proof) || keys.right() != peer.own_right;
        let is_revoked = keys.until(|keys| ends(keys).then(|| keys.revokes(proof))).await;
        if is_revoked { End::Unsecured(Fault::Revoked) } else { End::Dropped }
    }

    /// Accepts datagrams from a member with a certificate, once this node has admitted the member
    /// on this link. Returns the reason if the datagram layer rejects the member.
    pub(crate) fn introduce(&self, link: &Link) -> Option<NotIntroduced> {
        let (datagrams, (identity, proof)) = (self.datagrams.as_ref()?, &**link.proven.get()?);
        let mut introduced = self.introduced.lock();
        // A revocation list may have arrived since the handshake.
        if self.revokes(proof) {
            return None;
        }
        if introduced.len() >= SENDERS_MAX && !introduced.contains_key(&identity.member) {
            introduced.pop_first();
        }
        let proofs = introduced.entry(identity.member).or_default();
        proofs.retain(|known| known != proof);
        if proofs.len() >= PROOFS_MAX {
            proofs.remove(0);
        }
        proofs.push(proof.clone());
        datagrams.introduce(self.clock.instant(), identity)
    }

    /// Replaces the keys that connections and datagrams use.
    pub(crate) fn set_keys(&self, keys: &Keys) {
        self.right.store(index_of(keys.right()), Ordering::Relaxed);
        if let Some(in_use) = &self.keys {
            in_use.set(keys.clone());
        }
        let (Some(datagrams), Some(seals)) = (self.datagrams.as_ref(), keys.datagram()) else {
            return;
        };
        datagrams.set_keys(seals);
        // Reject the datagrams of revoked members. Otherwise gossip would keep such a member alive
        // as an owner on the hash ring, although no node can connect to it.
        self.introduced.lock().retain(|&member, proofs| {
            proofs.retain(|proof| !keys.revokes(proof));
            if proofs.is_empty() {
                datagrams.forget(member);
            }
            !proofs.is_empty()
        });
    }

    #[cfg(test)]
    pub(crate) fn introduced(&self) -> Vec<MemberId> {
        self.introduced.lock().keys().copied().collect()
    }
}

fn index_of(right: Right) -> usize {
    Right::ALL.partition_point(|less| *less < right)
}

/// The maximum number of certificates remembered per member.
const PROOFS_MAX: usize = 4;
