//! The steps of a new connection before core learns of it: the TLS handshake, or the check of the
//! peer's user.

use std::io;
use std::sync::atomic::Ordering;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::directory::Mode;
use super::{LINGER, LINGER_BYTES, Net, UNREACHED_MAX, drain};
use crate::net::socket::Socket;
use crate::net::stream::{Peer, Stream};
use crate::security::Fault;
use crate::sys::time::timeout;

impl Net {
    /// Describes the peer of a socket that has not been read yet.
    pub(super) fn peer_on(&self, socket: &mut Socket, address: String, dialled: bool) -> Peer {
        let mut peer = Peer::new(socket, address, dialled);
        peer.is_remote = self.shared.clients.is_some() && socket.is_remote();
        if let (Socket::Unix(socket), true) = (socket, self.shared.options.client) {
            peer.passed = Some(socket.expect_file());
        }
        peer
    }

    pub(super) async fn secure_dialled(
        &self,
        mut socket: Socket,
        address: &str,
    ) -> Option<(Stream, Peer)> {
        let peer = self.peer_on(&mut socket, address.into(), true);
        self.secure(socket, peer).await
    }

    /// Runs the TLS handshake if this node has keys, and otherwise checks the peer's user. Returns
    /// `None` after reporting a failure.
    pub(super) async fn secure(
        &self,
        mut socket: Socket,
        mut peer: Peer,
    ) -> Option<(Stream, Peer)> {
        if let Err(error) = socket.set_low_latency() {
            tracing::debug!(address = peer.address, %error, "cannot set TCP options");
        }
        let mode = tokio::select! {
            biased;
            () = self.shared.events.is_over() => return None,
            mode = timeout(self.dial_time, self.negotiate(&mut socket, &mut peer)) => mode,
        };
        let Ok(Ok(mode)) = mode else {
            tracing::debug!(peer = peer.address, "closed before its first message");
            return None;
        };
        let Some(keys) = self.shared.access.keys().filter(|_| !matches!(mode, Mode::Plain)) else {
            let is_admitted = self.admits_user(&mut socket, &peer).await;
            return is_admitted.then_some((Stream::Plain(socket), peer));
        };
        let dialled = peer.dialled;
        let securing =
            async { if dialled { keys.dial(socket).await } else { keys.accept(socket).await } };
        let secured = tokio::select! {
            biased;
            () = self.shared.events.is_over() => return None,
            secured = timeout(self.dial_time, securing) => secured,
        };
        let failed = match secured {
            // A revocation list may have arrived since the handshake began.
            Ok(Ok(secured)) if self.shared.access.revokes(&secured.proof) => {
                self.shared.unsecured(&Fault::Revoked, &peer);
                return None;
            }
            Ok(Ok(secured)) => {
                self.note_secured(&peer);
                (peer.proof, peer.own_right) = (Some(secured.proof), keys.right());
                return Some((Stream::Tls(Box::new(secured.stream)), peer));
            }
            Err(_) => {
                self.on_handshake_failed(&Fault::TooSlow, &peer);
                return None;
            }
            Ok(Err(failed)) => failed,
        };
        if let (Mode::TlsFirst(dir), Some(fault)) = (&mode, &failed.fault)
            && let Some(mut socket) = self.fall_back(dir, fault).await
        {
            let peer = self.peer_on(&mut socket, peer.address.clone(), true);
            return Some((Stream::Plain(socket), peer));
        }
        match &failed.fault {
            // The peer closed without sending a byte, as a health probe or port check does.
            Some(Fault::Cut) if !dialled && !failed.has_received => {
                tracing::debug!(peer = peer.address, "closed before its first message");
            }
            Some(fault) => self.on_handshake_failed(fault, &peer),
            None => tracing::debug!(peer = peer.address, error = %failed.error, "connection lost"),
        }
        if let Some(mut socket) = failed.socket {
            // Closing with unread bytes would reset the connection and discard the TLS alert.
            let _: io::Result<()> = socket.shutdown().await;
            let _ = timeout(LINGER, drain(&mut socket.take(LINGER_BYTES))).await;
        }
        None
    }

    fn note_secured(&self, peer: &Peer) {
        let mut secured = self.secured.lock();
        if secured.len() >= UNREACHED_MAX {
            secured.pop_first();
        }
        secured.insert(peer.source());
    }

    /// Reports a failed TLS handshake. A peer that falls silent may lack keys, unless it has
    /// completed a handshake before: then it is down.
    fn on_handshake_failed(&self, fault: &Fault, peer: &Peer) {
        let is_silent = matches!(fault, Fault::Cut | Fault::TooSlow);
        if !is_silent || !self.secured.lock().contains(&peer.source()) {
            return self.shared.unsecured(fault, peer);
        }
        self.shared.counters.unsecured.fetch_add(1, Ordering::Relaxed);
        if peer.dialled {
            self.note_unreached(peer.address.clone(), "no answer in the handshake".to_owned());
        } else {
            tracing::debug!(peer = peer.address, "connection lost in the handshake");
        }
    }
}
