//! The users of the machine that a member without keys admits: its own, and root.
//!
//! A link between members works in both directions, so a member checks the connections that it
//! dials too. A client does not, because an `insecure` member of any user may serve it.
//!
//! # Limits
//!
//! - Where the system cannot tell who owns a connection, every user is admitted.
//! - Datagrams are not checked. Each must carry the cluster's random id, which a refused peer does
//!   not learn. Another user who takes the UDP port of a stopped member does.
//! - A Unix socket is protected by its permissions, and a custom transport by itself.

use std::io;

use super::socket::Socket;
use crate::options::Options;
use crate::sys::platform::{self, Owner};

/// The decision about the other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Admitted,
    /// The peer runs as the user with this id.
    OtherUser(u32),
    /// The peer has closed its socket, or has none on this machine.
    NoUser,
}

impl Admission {
    /// # Errors
    /// The connection was reset, or the lookup has failed transiently.
    pub(crate) fn of(socket: &Socket, dialled: bool, options: &Options) -> io::Result<Self> {
        let Socket::Tcp(socket) = socket else { return Ok(Self::Admitted) };
        if options.client || options.insecure || options.keys.is_some() {
            return Ok(Self::Admitted);
        }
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
            Owner::User(_) | Owner::Unknown => Self::Admitted,
            Owner::Nobody => Self::NoUser,
        }
    }
}

const ROOT: u32 = 0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_admits_its_own_user_and_root_or_all_if_the_owner_is_unknown() {
        for owner in [Owner::User(1000), Owner::User(ROOT), Owner::Unknown] {
            assert_eq!(Admission::of_owner(owner, 1000), Admission::Admitted);
        }
        for own_user in [1000, ROOT] {
            assert_eq!(Admission::of_owner(Owner::User(33), own_user), Admission::OtherUser(33));
            assert_eq!(Admission::of_owner(Owner::Nobody, own_user), Admission::NoUser);
        }
    }
}
