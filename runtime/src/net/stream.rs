//! A connection's bytes, and who is at its other end.

use std::net::IpAddr;

use ring_core::event::Event;
use ring_core::registry::genesis::Genesis;
use ring_core::wire::Message;
use tokio_rustls::TlsStream;

use super::socket::Socket;
use crate::security::{Fault, Metered, NoticeSource, Proof, Right, Role, Subject};

/// A connection, secured or not.
pub(crate) enum Stream {
    Plain(Socket),
    Tls(Box<TlsStream<Metered<Socket>>>),
}

/// The other end.
pub(crate) struct Peer {
    /// As it was dialled, or from where it came.
    pub(crate) address: String,
    pub(crate) ip: Option<IpAddr>,
    pub(crate) dialled: bool,
    /// Its certificate; none if there is no TLS.
    pub(crate) proof: Option<Proof>,
    /// The right in the certificate that this node has shown to it.
    pub(crate) own_right: Right,
    /// There is no room for it if it is a client.
    pub(crate) must_be_member: bool,
}

impl Peer {
    pub(crate) fn new(socket: &Socket, address: String, dialled: bool) -> Self {
        Self {
            address,
            ip: socket.peer_ip(),
            dialled,
            proof: None,
            own_right: Right::Admin,
            must_be_member: false,
        }
    }

    /// What the application is told of a fault of its.
    pub(crate) fn fault(&self, what: &'static str) -> Event {
        Event::PeerFault { member: None, address: Some(self.address.clone()), what }
    }

    /// By what it is known in what is said of it.
    pub(crate) fn source(&self) -> NoticeSource {
        match self.dialled {
            true => NoticeSource::At(self.address.clone()),
            false => NoticeSource::From(self.ip),
        }
    }

    /// Whether it may say this: an introduction must be of whom the certificate names.
    pub(crate) fn check_identity(
        &self,
        message: &Message,
        known: Option<&Genesis>,
    ) -> Result<(), Fault> {
        let Some(Proof { subject, .. }) = &self.proof else {
            return Ok(());
        };
        let (who, reported) = if let Message::Hello(hello) = message {
            (&hello.who, None)
        } else if let Message::Welcome(welcome) = message {
            (&welcome.who, welcome.genesis.as_ref())
        } else {
            return Ok(());
        };
        subject.fits(who, self.dialled)?;
        // A member's own list is core's, which checks id and name; a client has only this.
        let genesis = known.or(reported);
        let other = genesis
            .and_then(|genesis| genesis.members.iter().find(|founder| founder.id == who.member))
            .filter(|founder| founder.name != who.name);
        match other {
            None => Ok(()),
            Some(founder) => Err(Fault::OtherName {
                certificate: subject.clone(),
                claim: Subject {
                    cluster: who.cluster_name.clone(),
                    role: Role::Member,
                    name: founder.name.clone(),
                },
            }),
        }
    }

    /// Whether the first bytes are TLS, to a node that has no keys: the beginning of a handshake if
    /// it was accepted, an alert as the answer to what was sent if it was dialled (RFC 8446, 5.1:
    /// content type, version 3.x, length). No frame begins like that: it would be longer than any.
    pub(crate) fn speaks_tls_to_plain(&self, bytes: &[u8]) -> bool {
        let is_tls = if self.dialled {
            matches!(bytes, [21, 3, 1..=4, 0, 2, ..])
        } else {
            matches!(bytes, [22, 3, 1..=4, ..])
        };
        self.proof.is_none() && is_tls
    }
}
