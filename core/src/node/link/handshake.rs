//! The decision on a peer's handshake message: its version, the connection limits and its identity.

use alloc::boxed::Box;
use alloc::string::String;

use super::{HandshakeState, Links, Stage};
use crate::config::{ADMIN_CLIENT, ADMIN_CLIENTS_MAX, TEXT_MAX};
use crate::ids::{Boot, ConnId, MemberId};
use crate::rights::Credential;
use crate::wire::message::{Hello, Identity, Message, Refusal, VERSION_MAX, Welcome};

/// The outcome of a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Handshake {
    /// The peer is admitted.
    Accepted(Box<Accepted>),
    /// One side has refused the other.
    Refused { peer: Option<MemberId>, reason: Refusal },
    /// This side has refused a peer whose release is too old.
    TooOld { peer: MemberId, name: String, reason: Refusal },
}

/// An admitted peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Accepted {
    pub(crate) peer: Identity,
    /// The peer's start counter, if it is new and must be persisted first.
    pub(crate) new_boot: Option<Boot>,
    /// The peer's `Welcome`, if this node dialled.
    pub(crate) welcome: Option<Welcome>,
}

impl Links {
    /// Handles a handshake message. Returns `None` if the connection is not in its handshake.
    pub(crate) fn on_handshake(
        &mut self,
        conn: ConnId,
        message: &Message,
        admission: &HandshakeState<'_>,
    ) -> Option<Handshake> {
        let state = self.conns.get(&conn)?;
        let Stage::Handshake { .. } = state.stage else { return None };
        let accepted = state.target.is_none();
        let (peer, versions, welcome) = if let Message::Hello(hello) = message
            && accepted
        {
            (&hello.who, (hello.version_min, hello.version_max), None)
        } else if let Message::Welcome(welcome) = message
            && !accepted
        {
            (&welcome.who, (welcome.version, welcome.version), Some((**welcome).clone()))
        } else if let Message::Refuse(reason) = message
            && !accepted
        {
            let peer = state.target.and_then(|number| self.targets.get(&number)?.peer());
            return Some(Handshake::Refused { peer, reason: reason.clone() });
        } else {
            // No other message is allowed before the handshake is over.
            return Some(Handshake::Refused { peer: None, reason: Refusal::Stranger });
        };
        // A member must support the cluster's Raft entry format, because otherwise it could not
        // decode the entries that the other members write.
        let is_client = peer.member.is_client() || admission.me.member.is_client();
        let min = self.version_min.max(if is_client { 0 } else { admission.version });
        let name = || peer.name.chars().take(TEXT_MAX).collect();
        let reason = Refusal::Version { min, max: VERSION_MAX };
        if versions.1 < min {
            return Some(Handshake::TooOld { peer: peer.member, name: name(), reason });
        }
        if versions.0 > VERSION_MAX {
            return Some(Handshake::Refused { peer: Some(peer.member), reason });
        }
        let is_full = accepted && !conn.is_tunnel() && self.is_full_for(peer, admission);
        if let Err(reason) = admission.check(peer, is_full) {
            return Some(Handshake::Refused { peer: Some(peer.member), reason });
        }
        if peer.member.is_client() {
            let credential = Credential(peer.birth);
            let holder = self.conn_of(peer.member).map(|link| self.conns[&link].credential);
            if holder.is_some_and(|holder| !credential.may_replace(holder)) {
                let reason = Refusal::Certificate;
                return Some(Handshake::Refused { peer: Some(peer.member), reason });
            }
            self.conns.get_mut(&conn)?.credential = credential;
            self.conns.get_mut(&conn)?.client_name = Some(name());
        }
        let seen = admission.boots.get(&peer.member).copied().unwrap_or_default();
        let founded = admission.members.get(&peer.member).is_some_and(|(_, birth)| birth.is_some());
        let is_kept = founded || admission.is_held(peer.member);
        let new_boot = (is_kept && peer.boot != seen).then_some(peer.boot);
        Some(Handshake::Accepted(Box::new(Accepted { peer: peer.clone(), new_boot, welcome })))
    }

    /// Whether the connection limit for this kind of peer has been reached. An existing connection
    /// to the same peer does not count, because the new one replaces it.
    fn is_full_for(&self, peer: &Identity, admission: &HandshakeState<'_>) -> bool {
        let member = peer.member;
        if member.is_client() {
            let reserve = if peer.name == ADMIN_CLIENT { ADMIN_CLIENTS_MAX } else { 0 };
            return self.clients >= self.clients_max.saturating_add(reserve);
        }
        let unregistered = self.conns.values().filter(|conn| match conn.stage {
            Stage::Pending { peer, .. } | Stage::Up(peer) => {
                peer != member && admission.is_unregistered(peer)
            }
            Stage::Handshake { .. } => false,
        });
        admission.is_unregistered(member) && unregistered.count() >= self.unregistered_max
    }
}

/// The highest version that both sides support, for the `Welcome`.
pub(crate) fn common_version(hello: &Hello) -> u16 {
    hello.version_max.min(VERSION_MAX)
}
