//! Binds the id of a connected client to the name in its certificate.
//!
//! A client chooses its own id, and a new connection with that id replaces the older one in core.
//! Without the binding, any client could use another client's id to keep that client disconnected
//! until its leases expire.
//!
//! A certificate with a higher permission may take over a bound id. Otherwise a read-only client
//! that connects first, for example after the member has restarted, could lock out a client with
//! write permission.
//!
//! The certificate of a client behind a gateway is known only to that gateway. Each `Hello` of a
//! client is therefore stamped with a [`Credential`], by which core applies the same rules.

use std::sync::atomic::Ordering;

use ring_core::ids::{ConnId, MemberId};
use ring_core::ordered::OrdMap;
use ring_core::rights::Credential;
use ring_core::wire::Message;
use ring_core::wire::tunnel::Tunneled;

use super::Shared;
use crate::net::stream::Peer;
use crate::security::Proof;
use crate::sys::locks::Mutex;

/// The credential of each client connection.
#[derive(Debug, Default)]
pub(crate) struct ClientIds(Mutex<OrdMap<(MemberId, ConnId), Credential>>);

/// Binds the client id of one connection until this value is dropped.
pub(crate) struct Binding<'a> {
    shared: &'a Shared,
    conn: ConnId,
    id: Option<MemberId>,
}

impl<'a> Binding<'a> {
    pub(crate) fn new(shared: &'a Shared, conn: ConnId) -> Self {
        Self { shared, conn, id: None }
    }

    /// Binds the id in a client's `Hello`. Reports a fault and returns false if another client has
    /// the id.
    pub(crate) fn admits(&mut self, peer: &Peer, message: &Message) -> bool {
        let (Message::Hello(hello), Some(proof)) = (message, &peer.proof) else { return true };
        let id = hello.who.member;
        if !id.is_client() || self.bind(id, credential(proof)) {
            return true;
        }
        self.shared.counters.refused.fetch_add(1, Ordering::Relaxed);
        let what = "uses the id of another client";
        if let Some(before) = self.shared.events.notice(peer.source(), what) {
            tracing::warn!(peer = peer.address, before, %id, "refused: {} {what}", proof.subject);
            self.shared.events.report(peer.fault(what));
        }
        false
    }

    /// Writes the client's credential into a `Hello` that it sends to this member or into a tunnel.
    /// Call this after [`Binding::admits`].
    pub(crate) fn stamp(&self, peer: &Peer, message: &mut Message) {
        if let Message::Hello(hello) | Message::Tunnel { item: Tunneled::Open { hello, .. }, .. } =
            message
            && let (Some(_), Some(proof)) = (self.id, &peer.proof)
        {
            hello.who.birth = credential(proof).0;
        }
    }

    fn bind(&mut self, id: MemberId, credential: Credential) -> bool {
        if let Some(bound) = self.id {
            return bound == id;
        }
        let mut ids = self.shared.access.client_ids.0.lock();
        let mut others = ids.range((id, ConnId(0))..=(id, ConnId(u64::MAX)));
        if others.any(|(_, &holder)| !credential.may_replace(holder)) {
            return false;
        }
        ids.insert((id, self.conn), credential);
        self.id = Some(id);
        true
    }
}

fn credential(proof: &Proof) -> Credential {
    Credential::new(&proof.subject.to_string(), proof.right)
}

impl Drop for Binding<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.shared.access.client_ids.0.lock().remove(&(id, self.conn));
        }
    }
}
