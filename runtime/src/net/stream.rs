//! A connection's byte stream and its peer.

use std::net::IpAddr;

use ring_core::event::Event;
use ring_core::registry::genesis::Genesis;
use ring_core::wire::Message;
use tokio_rustls::TlsStream;

use super::socket::Socket;
use super::unix::Passed;
use crate::security::{Fault, Metered, NoticeSource, Proof, Right, Role, Subject};
use crate::sys::fork::Exclusive;

/// A connection, secured or not.
pub(crate) enum Stream {
    Plain(Socket),
    Tls(Box<TlsStream<Metered<Socket>>>),
}

/// The remote end of a connection.
pub(crate) struct Peer {
    /// The dialled address, or the source of an accepted connection.
    pub(crate) address: String,
    pub(crate) ip: Option<IpAddr>,
    pub(crate) dialled: bool,
    /// The peer's certificate, or `None` without TLS.
    pub(crate) proof: Option<Proof>,
    /// The permission in the certificate that this node presented.
    pub(crate) own_right: Right,
    /// Whether the connection uses a file descriptor that is reserved for members. If so, the peer
    /// is rejected if it is a client.
    pub(crate) must_be_member: bool,
    /// Whether an accepted peer is on another machine. Only a shared member determines it.
    pub(crate) is_remote: bool,
    /// Whether the peer has announced a secret to a member that has none.
    pub(crate) has_unused_secret: bool,
    /// Set if the peer may pass the table of the read cache.
    pub(crate) passed: Option<Passed>,
    /// Keeps the socket from forked children.
    _exclusive: Option<Exclusive>,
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
            is_remote: false,
            has_unused_secret: false,
            passed: None,
            _exclusive: socket.make_exclusive(),
        }
    }

    /// The event that reports a fault of this peer.
    pub(crate) fn fault(&self, what: &'static str) -> Event {
        Event::PeerFault { member: None, address: Some(self.address.clone()), what }
    }

    /// The key for rate-limiting log output about this peer.
    pub(crate) fn source(&self) -> NoticeSource {
        match self.dialled {
            true => NoticeSource::At(self.address.clone()),
            false => NoticeSource::From(self.ip),
        }
    }

    /// Checks that the identity in a handshake message matches the peer's certificate.
    pub(crate) fn check_identity(
        &self,
        message: &Message,
        known: Option<&Genesis>,
    ) -> Result<(), Fault> {
        let Some(Proof { subject, .. }) = &self.proof else {
            return Ok(());
        };
        let (identity, reported) = if let Message::Hello(hello) = message {
            (&hello.who, None)
        } else if let Message::Welcome(welcome) = message {
            (&welcome.who, welcome.genesis.as_ref())
        } else {
            return Ok(());
        };
        subject.fits(identity, self.dialled)?;
        // Core refuses the member of another cluster, whose id has another meaning.
        let is_other = |own: &&Genesis| identity.cluster.is_some_and(|its| its != own.cluster);
        if known.filter(is_other).is_some() {
            return Ok(());
        }
        // Check that the peer's id matches its name in the cluster's initial member list.
        // `ring_core` makes the same check, but only on members.
        let genesis = known.or(reported);
        let other = genesis
            .and_then(|genesis| {
                genesis.members.iter().find(|founder| founder.id == identity.member)
            })
            .filter(|founder| founder.name != identity.name);
        match other {
            None => Ok(()),
            Some(founder) => Err(Fault::OtherName {
                certificate: subject.clone(),
                claim: Subject {
                    cluster: identity.cluster_name.clone(),
                    role: Role::Member,
                    name: founder.name.clone(),
                },
            }),
        }
    }

    /// Whether the peer has started a TLS exchange, although this node has no TLS keys.
    ///
    /// A TLS peer starts with a handshake record on an accepted connection, or with an alert on a
    /// dialled one (RFC 8446, section 5.1: content type, version 3.x, length). No valid frame
    /// starts this way, because the frame's length would exceed the maximum.
    pub(crate) fn speaks_tls_to_plain(&self, bytes: &[u8]) -> bool {
        let is_tls = if self.dialled {
            matches!(bytes, [21, 3, 1..=4, 0, 2, ..])
        } else {
            is_tls_hello(bytes)
        };
        self.proof.is_none() && is_tls
    }
}

/// Whether the first bytes of an accepted connection begin a TLS handshake.
pub(crate) fn is_tls_hello(bytes: &[u8]) -> bool {
    matches!(bytes, [22, 3, 1..=4, ..])
}
