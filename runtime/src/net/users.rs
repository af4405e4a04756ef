//! The users of the machine that a member without keys admits: its own, and root.
//!
//! A link between members works in both directions, so a member checks the connections that it
//! dials too. A client does not, because an `insecure` member of any user may serve it.
//!
//! # Limits
//!
//! - On a platform that cannot tell who owns a connection, such as macOS, every user is admitted.
//! - In a user namespace, the machine's root looks like any other user who is not mapped.
//! - Datagrams are not checked. Each must carry the cluster's random id, which a refused peer does
//!   not learn. Another user who takes the UDP port of a stopped member does.
//! - A Unix socket is protected by its permissions, and a custom transport by itself.

use std::io;
use std::os::unix::fs::MetadataExt;

use ring_core::ConfigError;
use tokio::net::TcpListener;

use super::socket::Socket;
use super::unix::Connection;
use crate::error::open::OpenError;
use crate::options::Options;
use crate::sys::platform::{self, Owner};

/// The decision about the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Admitted,
    /// The peer runs as the user with this id.
    OtherUser(u32),
    /// The system does not name the peer's user.
    Unidentified(Obscurity),
    /// The peer has closed its socket, or has none on this machine.
    NoUser,
}

/// Why the system does not name a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obscurity {
    Unmapped,
    NoTable,
}

impl Admission {
    /// # Errors
    /// The connection was reset, or the lookup has failed transiently.
    pub(crate) fn of(socket: &Socket, dialled: bool, options: &Options) -> io::Result<Self> {
        let Socket::Tcp(socket) = socket else { return Ok(Self::Admitted) };
        if !checks_users(options) {
            return Ok(Self::Admitted);
        }
        let socket = socket.socket();
        let (local, peer) = (socket.local_addr()?, socket.peer_addr()?);
        if dialled && !peer.ip().to_canonical().is_loopback() {
            return Ok(Self::Admitted);
        }
        let owner = platform::peer_owner(local, peer, dialled)?;
        // A reset removes both ends from the kernel's table, which looks like an unknown owner.
        socket.peer_addr()?;
        Ok(Self::of_owner(owner, rustix::process::geteuid().as_raw()))
    }

    fn of_owner(owner: Owner, own_user: u32) -> Self {
        match owner {
            Owner::User(user) if user != own_user && user != ROOT => Self::OtherUser(user),
            Owner::User(_) => Self::Admitted,
            Owner::Unmapped => Self::Unidentified(Obscurity::Unmapped),
            Owner::Unknown => Self::Unidentified(Obscurity::NoTable),
            Owner::Nobody => Self::NoUser,
        }
    }
}

impl Obscurity {
    /// Describes the peer, as the predicate of a sentence.
    pub(crate) fn of_peer(self) -> &'static str {
        match self {
            Self::Unmapped => "runs as a user outside this member's user namespace",
            Self::NoTable => "runs as a user whom neither netlink nor /proc/net/tcp names",
        }
    }
}

/// Whether a connection through a shared member's socket leads to root or to the directory's owner.
/// Both can read and change the data anyway. The directory's group is not enough, although it may
/// be able to replace the socket.
pub(crate) fn leads_to_owner(connection: &Connection) -> bool {
    let owner = connection.directory().and_then(|dir| dir.metadata().ok()).map(|dir| dir.uid());
    connection.peer_user().zip(owner).is_some_and(|(user, owner)| {
        [ROOT, owner].contains(&user) && platform::may_be_unmapped(user).is_ok_and(|may| !may)
    })
}

/// Whether the peer runs as root, or as the user of this process.
pub(crate) fn is_own_user(connection: &Connection) -> bool {
    let own = rustix::process::geteuid().as_raw();
    connection.peer_user().is_some_and(|user| [ROOT, own].contains(&user))
}

/// Fails if the member could not tell its own user from the others, and so would admit no one.
pub(super) fn check_listeners(
    listeners: &[TcpListener],
    address: &str,
    options: &Options,
) -> Result<(), OpenError> {
    if !checks_users(options) {
        return Ok(());
    }
    for listener in listeners {
        let owner = listener.local_addr().and_then(platform::listener_owner);
        let owner =
            owner.map_err(|source| OpenError::Listen { address: address.into(), source })?;
        let cause = match owner {
            Owner::User(_) => continue,
            Owner::Unmapped => {
                "its user has the id that the kernel also gives to all users outside a user namespace"
            }
            Owner::Unknown | Owner::Nobody => "neither netlink nor /proc/net/tcp is available",
        };
        let problem = format!(
            "this member cannot tell which user connects to {address}, because {cause}; give all \
             nodes a `secret` or keys, or set `insecure` to admit all users"
        );
        return Err(OpenError::Config(ConfigError { field: "listen", problem }));
    }
    Ok(())
}

fn checks_users(options: &Options) -> bool {
    platform::REPORTS_OWNERS && !options.client && !options.insecure && options.keys.is_none()
}

const ROOT: u32 = 0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_admits_only_its_own_user_and_root() {
        for owner in [Owner::User(1000), Owner::User(ROOT)] {
            assert_eq!(Admission::of_owner(owner, 1000), Admission::Admitted);
        }
        for own_user in [1000, ROOT, 65534] {
            let of = |owner| Admission::of_owner(owner, own_user);
            assert_eq!(of(Owner::User(33)), Admission::OtherUser(33));
            assert_eq!(of(Owner::Nobody), Admission::NoUser);
            assert_eq!(of(Owner::Unmapped), Admission::Unidentified(Obscurity::Unmapped));
            assert_eq!(of(Owner::Unknown), Admission::Unidentified(Obscurity::NoTable));
        }
    }
}
