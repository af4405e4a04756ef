//! Finds the user who owns a TCP socket of this network namespace: through netlink, or else in
//! `/proc/net`. Sandboxes often forbid the first, and a kernel may lack its module `tcp_diag`.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;

use super::Owner;
use super::proc_net::ProcNet;
use super::sock_diag::SockDiag;
use super::socket_table::SocketTable;

/// The user at the other end of a TCP connection. `dialled` is whether this end has made it.
///
/// # Errors
/// A transient failure, such as a lack of descriptors.
pub(crate) fn peer_owner(local: SocketAddr, peer: SocketAddr, dialled: bool) -> io::Result<Owner> {
    look_up(&|table| owner_of_peer(table, local, peer, dialled))
}

/// The user of a listener of this process. The result shows how a peer of this user would look.
///
/// # Errors
/// As for [`peer_owner`].
pub(crate) fn listener_owner(local: SocketAddr) -> io::Result<Owner> {
    look_up(&|table| Ok(table.listener(local)?.map_or(Owner::Unknown, Owner::User)))
}

fn look_up(query: &dyn Fn(&dyn SocketTable) -> io::Result<Owner>) -> io::Result<Owner> {
    let owner = match SockDiag::open().and_then(|table| query(&table)) {
        Ok(Owner::Unknown) | Err(_) => query(&ProcNet)?,
        Ok(owner) => owner,
    };
    Ok(match owner {
        Owner::User(user) if may_be_unmapped(user)? => Owner::Unmapped,
        Owner::User(_) | Owner::Unmapped | Owner::Nobody | Owner::Unknown => owner,
    })
}

fn owner_of_peer(
    table: &dyn SocketTable,
    local: SocketAddr,
    peer: SocketAddr,
    dialled: bool,
) -> io::Result<Owner> {
    let mut found = table.connection(peer, local)?;
    if dialled && found.is_none() {
        // The peer may not have accepted the connection yet.
        found = table.listener(peer)?;
    }
    Ok(match found {
        Some(user) => Owner::User(user),
        None if table.connection(local, peer)?.is_some() => Owner::Nobody,
        // A reset removes both ends, but leaves the listener.
        None if table.listener(local)?.is_some() => Owner::Nobody,
        // A table that lacks this end says nothing about the other.
        None => Owner::Unknown,
    })
}

/// The kernel reports every user who has no id in this user namespace under one id, which a user
/// who is mapped may have too; see user_namespaces(7).
pub(crate) fn may_be_unmapped(user: u32) -> io::Result<bool> {
    let overflow = read_if_offered("/proc/sys/kernel/overflowuid")?;
    if user != overflow.and_then(|text| text.trim().parse().ok()).unwrap_or(OVERFLOW_USER) {
        return Ok(false);
    }
    Ok(match read_if_offered("/proc/self/uid_map")? {
        Some(map) => !maps_all_users(&map),
        // A kernel without user namespaces has no such file. Without `/proc`, nothing is known.
        None => {
            let process = Path::new("/proc/self");
            !process.exists() || process.join("uid_map").try_exists().unwrap_or(true)
        }
    })
}

/// Each line ends with the length of a range, and ranges do not overlap.
fn maps_all_users(map: &str) -> bool {
    let lengths =
        map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u32>().ok());
    lengths.fold(0, u32::saturating_add) == u32::MAX
}

fn read_if_offered(path: &str) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            Ok(None)
        }
        text => text.map(Some),
    }
}

/// The default of `kernel.overflowuid`.
const OVERFLOW_USER: u32 = 65534;

#[cfg(test)]
mod tests;
