//! The socket in a shared member's directory, on which its owner and root need no secret. The
//! processes of a service can therefore gain or lose the secret one by one.
//!
//! A client finds the host's [`Protection`] in the file `HOST`. It reads that after it has
//! connected, so the file is not older than the host.
//!
//! | the client | a host without a secret | a host with one |
//! |---|---|---|
//! | without a secret | plaintext | plaintext; the member is its gateway to the others |
//! | with a secret | plaintext, after [`HAS_SECRET`] | TLS |
//!
//! Invariants:
//! 1. A node with a secret uses plaintext only on this socket, only between a client and a member,
//!    and only if the kernel names root or the directory's owner as the peer's user.
//! 2. A node with keys never uses plaintext, because their certificates carry permissions.
//! 3. A wrong secret fails an open. A shared node that is open continues without it.
//! 4. A client that lacks its host's secret dials no TCP address. No member would admit it there,
//!    and it could not tell a member from a stranger who responds instead. Without a secret, it
//!    therefore skips its own member's port if `HOST` shows a secret, or no running member.
//!
//! # Limits
//!
//! The thread of the sockets reads `HOST`, as it looks up the socket's path. Both are cached,
//! because the thread `ring-host` reads the file each second.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use tokio::io::AsyncWriteExt;

use super::Net;
use crate::data_dir::SOCKET;
use crate::data_dir::host_file::{HostFile, Protection};
use crate::net::socket::Socket;
use crate::net::stream::{Peer, is_tls_hello};
use crate::net::unix::Connection;
use crate::net::users::leads_to_owner;
use crate::options::Data;
use crate::options::address::unix_path;
use crate::security::Fault;
use crate::state::host_status::HostStatus;
use crate::state::inbox::Item;
use crate::sys::mailbox::Closed;

/// The result of the first step on a new connection.
pub(super) enum Mode {
    /// TLS if this node has keys or a secret, and otherwise plaintext.
    Usual,
    /// TLS, and if that fails perhaps plaintext on the socket of this directory.
    TlsFirst(PathBuf),
    Plain,
}

impl Net {
    /// Connects to `target`, through the socket if that is this machine's shared member.
    pub(super) async fn connect(&self, target: &str, earlier: usize) -> io::Result<Socket> {
        let (options, poller) = (&self.shared.options, self.poller.as_ref());
        if let Some(shortcut) = self.shared.host.as_ref().and_then(|host| host.shortcut(target)) {
            let connected = Socket::connect(shortcut, 0, options, poller).await;
            let needs_socket = || {
                let host = unix_path(shortcut).and_then(Path::parent).and_then(HostFile::read);
                self.protection() == Protection::Plain && host.is_some_and(|it| !it.serves_plain())
            };
            if connected.is_ok() || needs_socket() {
                return connected;
            }
        }
        if self.shared.lacks_secret.load(Ordering::Relaxed) && unix_path(target).is_none() {
            return Err(io::Error::other(NEEDS_SECRET));
        }
        Socket::connect(target, earlier, options, poller).await
    }

    /// Decides whether a new connection is exempt from TLS.
    pub(super) async fn negotiate(&self, socket: &mut Socket, peer: &mut Peer) -> io::Result<Mode> {
        let Socket::Unix(connection) = socket else { return Ok(Mode::Usual) };
        if self.protection() == Protection::Keys {
            Ok(Mode::Usual)
        } else if peer.dialled {
            self.negotiate_dialled(connection).await
        } else {
            self.negotiate_accepted(connection, peer).await
        }
    }

    /// Connects again without TLS, if the handshake has failed for a cause that the owner may
    /// ignore: the host is of a release that only closes the connection, or invariant 3 applies.
    pub(super) async fn fall_back(&self, dir: &Path, fault: &Fault) -> Option<Socket> {
        let is_open = self.shared.host.as_ref().is_some_and(HostStatus::is_decided);
        let expected = if *fault == Fault::Cut {
            None
        } else if *fault == Fault::Foreign && is_open {
            Some(Protection::Secret)
        } else {
            return None;
        };
        // The first check spares the host a connection. Another host may follow it.
        let is_expected = || {
            let host = HostFile::read(dir).unwrap_or_default();
            // A takeover with a secret would cut a member without one off from its peers.
            host.protection == expected && (expected.is_some() || !host.has_peers())
        };
        let path = is_expected().then(|| dir.join(SOCKET))?;
        let connection = Connection::open(&path, self.poller.as_ref()?).await.ok()?;
        if !leads_to_owner(&connection) || !is_expected() {
            return None;
        }
        if expected.is_some() {
            self.use_gateway();
        }
        Some(Socket::Unix(connection))
    }

    async fn negotiate_dialled(&self, connection: &mut Connection) -> io::Result<Mode> {
        let is_exempt = self.shared.options.client && leads_to_owner(connection);
        let Some(dir) = connection.directory().filter(|_| is_exempt) else {
            return Ok(Mode::Usual);
        };
        let host = HostFile::read(dir).unwrap_or_default();
        let protections = (self.protection(), host.protection);
        let lacks_secret = protections == (Protection::Plain, Some(Protection::Secret));
        // A host without the secret may only be starting, and stops once it finds the peers.
        if lacks_secret || !host.has_peers() {
            self.shared.lacks_secret.store(lacks_secret, Ordering::Relaxed);
        }
        match protections {
            (Protection::Plain, Some(Protection::Secret)) => {
                self.use_gateway();
                Ok(Mode::Plain)
            }
            (Protection::Secret, Some(Protection::Plain)) => {
                if host.has_peers() {
                    self.use_gateway();
                }
                connection.write_all(&HAS_SECRET).await?;
                Ok(Mode::Plain)
            }
            (Protection::Secret, Some(Protection::Secret) | None) => Ok(Mode::TlsFirst(dir.into())),
            (Protection::Plain | Protection::Secret | Protection::Keys, _) => Ok(Mode::Usual),
        }
    }

    async fn negotiate_accepted(
        &self,
        connection: &mut Connection,
        peer: &mut Peer,
    ) -> io::Result<Mode> {
        let data = &self.shared.options.data;
        let is_own = matches!(data, Data::Dir(own) if connection.directory() == Some(own));
        if !is_own || self.shared.clients.is_none() {
            return Ok(Mode::Usual);
        }
        let other = connection.strip_prefix(HAS_SECRET).await?;
        if other.is_none() && self.protection() == Protection::Secret {
            // The client would count as one that has the secret. It reads `HOST` again.
            return Err(io::Error::other("the client has read an outdated file HOST"));
        }
        peer.has_unused_secret = other.is_none();
        let is_tls = other.is_some_and(|bytes| is_tls_hello(&bytes));
        Ok(if !is_tls && leads_to_owner(connection) { Mode::Plain } else { Mode::Usual })
    }

    /// The other members would refuse this client, so it reaches them through tunnels.
    fn use_gateway(&self) {
        let visit = |node: &mut ring_core::Node, _| node.use_gateway();
        // The client may be closing.
        let _: Result<(), Closed> = self.shared.inbox.put(Item::Visit(Box::new(visit)), 0);
    }

    fn protection(&self) -> Protection {
        Protection::of(&self.shared.options)
    }
}

/// Announces that the client has a secret, so that `ring status` can name those that have none.
/// Neither a frame nor a TLS record begins with these bytes.
const HAS_SECRET: [u8; 4] = [0xff; 4];
const NEEDS_SECRET: &str = "without the secret, this process reaches only the member of its \
                            directory: start that one, or give this process the secret";
