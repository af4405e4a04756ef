//! What a certificate allows after the handshake: which messages and datagrams, and for how long.

use std::future::pending;

use ring_core::rights::Right;
use ring_core::wire::Message;

use super::link::End;
use super::stream::Peer;
use crate::security::datagram::SENDERS_MAX;
use crate::security::{Fault, Keys};
use crate::shared::Shared;

impl Shared {
    /// Whether core may hear a message. Clients check their own calls, so one that exceeds its
    /// right is at fault: it is reported and gets no answer.
    pub(super) fn admits(&self, peer: &Peer, message: &Message) -> bool {
        let Some(proof) = peer.proof.as_ref().filter(|proof| proof.right < Right::Admin) else {
            return true;
        };
        let Err(denied) = proof.right.check(Right::of_message(message)) else { return true };
        let what = "sent what its certificate does not allow";
        if let Some(before) = self.events.notice(peer.whom(), what) {
            let (subject, has, needs) = (&proof.subject, denied.has, denied.needs);
            tracing::warn!(peer = peer.address, before, %has, %needs, "dropped: {subject} {what}");
            self.events.report(peer.fault(what));
        }
        false
    }

    /// Waits until new keys end a connection: the peer's certificate is revoked, or this node has
    /// another right than the peer knows.
    pub(super) async fn outdated(&self, peer: &Peer) -> End {
        let (Some(keys), Some(proof)) = (&self.keys, &peer.proof) else { return pending().await };
        let ends = |keys: &Keys| keys.revokes(proof) || keys.right() != peer.own_right;
        let is_revoked =
            keys.subscribe().wait_for(ends).await.is_ok_and(|keys| keys.revokes(proof));
        if is_revoked { End::Unsecured(Fault::revoked()) } else { End::Dropped }
    }

    /// A member that has proven who it is by its certificate is heard by datagram, too.
    pub(super) fn introduce(&self, peer: &Peer, message: &Message) {
        let who = if let Message::Hello(hello) = message {
            &hello.who
        } else if let Message::Welcome(welcome) = message {
            &welcome.who
        } else {
            return;
        };
        let (Some(datagrams), Some(keys), Some(proof)) =
            (self.datagrams.get(), &self.keys, &peer.proof)
        else {
            return;
        };
        let mut introduced = self.introduced.lock();
        // A list may have come since the handshake began.
        if who.member.is_client() || keys.borrow().revokes(proof) {
            return;
        }
        if introduced.len() >= SENDERS_MAX {
            introduced.pop_first();
        }
        introduced.insert(who.member, proof.clone());
        datagrams.introduce(self.clock.instant(), who);
    }

    /// Connections and datagrams use these keys from now on.
    pub(crate) fn set_keys(&self, keys: &Keys) {
        if let Some(in_use) = &self.keys {
            in_use.send_replace(keys.clone());
        }
        let (Some(datagrams), Some(seals)) = (self.datagrams.get(), keys.datagram()) else {
            return;
        };
        datagrams.set_keys(seals);
        // Gossip would keep a revoked member the owner of keys for which nobody can reach it.
        for (member, _) in self.introduced.lock().extract_if(.., |_, proof| keys.revokes(proof)) {
            datagrams.forget(member);
        }
    }
}
