//! Access control after the handshake: which messages and datagrams a certificate permits, and for
//! how long.

use std::future::pending;

use ring_core::rights::Right;
use ring_core::shard::command::ItemOutcome;
use ring_core::wire::Message;

use crate::net::link::{End, Link, Overflow};
use crate::net::stream::Peer;
use crate::security::datagram::{NotIntroduced, SENDERS_MAX};
use crate::security::{Fault, Keys, Proof};
use crate::state::Shared;

impl Shared {
    /// Returns whether the peer's certificate permits a message. A forbidden message is dropped.
    ///
    /// A correct client checks its own permission before each call, so a forbidden message is
    /// reported as a peer fault. A forbidden write is only logged, because the write may have
    /// started before the client's permission was lowered.
    pub(super) fn admits(&self, link: &Link, peer: &Peer, message: &Message) -> bool {
        let Some(proof) = peer.proof.as_ref().filter(|proof| proof.right < Right::Admin) else {
            return true;
        };
        let Err(denied) = proof.right.check(Right::of_message(message)) else { return true };
        if let &Message::Propose { group, session, ref commands, .. } = message.inner()
            && link.is_welcome()
        {
            // A client retries a command until it gets a response. `Expired` ends its session, and
            // so stops the retries.
            let outcomes = commands.iter().map(|&(seq, _)| (seq, ItemOutcome::Expired)).collect();
            let mut response = Message::Proposed { group, session, outcomes };
            if let Message::Tunnel { channel, .. } = message {
                response = response.through(*channel);
            }
            // An overflow needs no handling here: it closes the connection.
            let _: Result<(), Overflow> = link.send(response);
        }
        let is_write = matches!(message.inner(), Message::Open { .. } | Message::Propose { .. });
        let what = if is_write {
            "sent a write that its certificate does not allow"
        } else {
            "sent a message that its certificate does not allow"
        };
        if let Some(before) = self.events.notice(peer.source(), what) {
            let (subject, has, needs) = (&proof.subject, denied.has, denied.needs);
            tracing::warn!(peer = peer.address, before, %has, %needs, "dropped: {subject} {what}");
            if !is_write {
                self.events.report(peer.fault(what));
            }
        }
        false
    }

    /// Whether the current revocation list revokes a certificate.
    pub(super) fn revokes(&self, proof: &Proof) -> bool {
        self.keys.as_ref().is_some_and(|keys| keys.borrow().revokes(proof))
    }

    /// Waits until a reload of the keys requires the connection to end, because the peer's
    /// certificate is revoked or this node's permission has changed.
    pub(super) async fn outdated(&self, peer: &Peer) -> End {
        let (Some(keys), Some(proof)) = (&self.keys, &peer.proof) else { return pending().await };
        let ends = |keys: &Keys| keys.revokes(proof) || keys.right() != peer.own_right;
        let is_revoked = keys.until(|keys| ends(keys).then(|| keys.revokes(proof))).await;
        if is_revoked { End::Unsecured(Fault::revoked()) } else { End::Dropped }
    }

    /// Accepts datagrams from a member with a certificate, once this node has admitted the member
    /// on this link. Returns the reason if the datagram layer rejects the member.
    pub(crate) fn introduce(&self, link: &Link) -> Option<NotIntroduced> {
        let (datagrams, (identity, proof)) = (self.datagrams.get()?, &**link.proven.get()?);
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
        self.set_right(keys.right());
        if let Some(in_use) = &self.keys {
            in_use.set(keys.clone());
        }
        let (Some(datagrams), Some(seals)) = (self.datagrams.get(), keys.datagram()) else {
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
}

/// The maximum number of certificates remembered per member.
const PROOFS_MAX: usize = 4;
