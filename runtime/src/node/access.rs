//! Access control after the handshake: which messages a certificate permits.

use ring_core::rights::Right;
use ring_core::shard::command::ItemOutcome;
use ring_core::wire::Message;

use crate::net::link::{Link, Overflow};
use crate::net::stream::Peer;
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
}
