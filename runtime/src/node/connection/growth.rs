//! Keeps the first other member out until every process of a shared member has the secret.
//!
//! A process without it cannot host a member that has peers, and has no other member to turn to.
//! If it were the last one of its machine, all its calls would fail.
//!
//! # Limits
//!
//! Only connected processes count. One that is paused, or opens later, does not keep a member out.

use ring_core::ids::ConnId;
use ring_core::wire::Message;
use ring_core::wire::message::{Identity, Refusal};

use super::refuse;
use crate::net::link::{End, Link};
use crate::net::stream::Peer;
use crate::security::Fault;
use crate::state::Shared;
use crate::state::clients::{ClientKind, Clients};
use crate::sys::time::{self, sleep};

/// Checks the handshake of one connection of a shared member. A client stays listed until this
/// value is dropped.
pub(super) struct Reception<'a> {
    shared: &'a Shared,
    clients: &'a Clients,
    conn: ConnId,
}

impl<'a> Reception<'a> {
    /// Returns `None` unless the node is a shared member.
    pub(super) fn new(shared: &'a Shared, conn: ConnId) -> Option<Self> {
        Some(Self { shared, clients: shared.clients.as_ref()?, conn })
    }

    /// Returns the end of the connection if core must not receive the message.
    pub(super) async fn check(&self, link: &Link, peer: &Peer, message: &Message) -> Option<End> {
        if let Message::Welcome(welcome) = message {
            let is_complete = self.clients.incomplete_for(time::now()).is_zero();
            let is_ready = is_complete && !self.clients.has_unsecured();
            return (self.is_first_peer(&welcome.who) && !is_ready).then_some(End::Dropped);
        }
        let Message::Hello(hello) = message else { return None };
        if hello.who.member.is_client() {
            self.clients.add(self.conn, kind_of(peer), &hello.who.name);
            return None;
        }
        if self.shared.options.keys.is_some() && peer.proof.is_none() {
            return Some(End::Unsecured(Fault::NotTls));
        }
        if !self.is_first_peer(&hello.who) {
            return None;
        }
        sleep(self.clients.incomplete_for(time::now())).await;
        match self.clients.has_unsecured() {
            false => None,
            true if hello.version_max < SECRET_PENDING_SINCE => Some(End::Dropped),
            true => Some(refuse(link, Refusal::SecretPending).await),
        }
    }

    /// Whether this member has a secret and no peers, and the other would join it. Core must see
    /// the members of other clusters, because it may have to halt.
    fn is_first_peer(&self, other: &Identity) -> bool {
        let Shared { options, events, me, .. } = self.shared;
        let own = events.genesis().map(|genesis| genesis.cluster);
        let would_join = other.member != *me && other.cluster.is_none_or(|its| Some(its) == own);
        options.secret.is_some() && would_join && self.shared.has_peers() == Some(false)
    }
}

impl Drop for Reception<'_> {
    fn drop(&mut self) {
        self.clients.remove(self.conn);
    }
}

impl Shared {
    /// Whether another member is registered. `None` until this one has a cluster.
    pub(in crate::node) fn has_peers(&self) -> Option<bool> {
        let at_start = self.clients.as_ref().and_then(|clients| clients.had_peers);
        if at_start.is_some() && self.events.table().is_none() {
            return at_start;
        }
        let registered = self.registered();
        (!registered.is_empty()).then(|| registered.iter().any(|it| it.id != self.me))
    }
}

fn kind_of(peer: &Peer) -> ClientKind {
    if peer.is_remote {
        ClientKind::Remote
    } else if peer.proof.is_some() || peer.has_unused_secret {
        ClientKind::Secured
    } else {
        ClientKind::Unsecured
    }
}

/// The first version of the protocol that has [`Refusal::SecretPending`].
const SECRET_PENDING_SINCE: u16 = 12;
