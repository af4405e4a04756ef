//! Looks up TCP sockets in the files `tcp` and `tcp6` of `/proc/net`; see proc_net(5).
//!
//! # Limits
//!
//! A lookup reads all sockets of the network namespace. Where the files are missing or forbidden,
//! it finds none.

use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::net::{IpAddr, SocketAddr};

use super::socket_table::{SocketTable, TCP_LISTEN};

pub(super) struct ProcNet;

/// One line of a file. IPv4-mapped addresses are converted to IPv4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Row {
    local: SocketAddr,
    remote: SocketAddr,
    is_listener: bool,
    user: u32,
    /// 0 if no process has the socket.
    inode: u64,
}

impl SocketTable for ProcNet {
    fn connection(&self, local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
        let ends = (canonical(local), canonical(remote));
        let rows = rows(&|row| !row.is_listener && (row.local, row.remote) == ends)?;
        Ok(sole_user(rows.iter().filter(|row| row.inode != 0)))
    }

    fn listener(&self, local: SocketAddr) -> io::Result<Option<u32>> {
        let rows = rows(&|row| row.is_listener && row.local.port() == local.port())?;
        Ok(user_of_listener(&rows, local.ip().to_canonical()))
    }
}

/// The kernel prefers a listener at the address itself, and then the wildcard of its IP version.
/// The wildcard of IPv6 may also receive IPv4.
fn user_of_listener(listeners: &[Row], ip: IpAddr) -> Option<u32> {
    let rank = |row: &Row| match row.local.ip() {
        bound if bound == ip => Some(0),
        bound if !bound.is_unspecified() => None,
        bound if bound.is_ipv4() == ip.is_ipv4() => Some(1),
        bound => bound.is_ipv6().then_some(2),
    };
    let best = listeners.iter().filter_map(rank).min()?;
    sole_user(listeners.iter().filter(|row| rank(row) == Some(best)))
}

/// Sockets that are bound to different devices can have the same addresses. The files omit the
/// device, so such sockets have an owner only if it is the same for all.
fn sole_user<'a>(mut rows: impl Iterator<Item = &'a Row>) -> Option<u32> {
    let user = rows.next()?.user;
    rows.all(|row| row.user == user).then_some(user)
}

/// The selected rows of both files. A file is no snapshot: it can omit a socket if another one
/// closes between two reads. An empty result is therefore checked once more.
fn rows(is_selected: &dyn Fn(&Row) -> bool) -> io::Result<Vec<Row>> {
    let mut rows = Vec::new();
    for _ in 0..2 {
        for name in ["tcp", "tcp6"] {
            let Some(file) = open(name)? else { continue };
            for line in BufReader::new(file).lines() {
                rows.extend(Row::parse(&line?).filter(is_selected));
            }
        }
        if !rows.is_empty() {
            break;
        }
    }
    Ok(rows)
}

/// The first folder is that of this thread's namespace, and `ProcSubset=pid` of systemd leaves it.
fn open(name: &str) -> io::Result<Option<File>> {
    for folder in ["/proc/thread-self/net", "/proc/net"] {
        match File::open(format!("{folder}/{name}")) {
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {}
            file => return file.map(Some),
        }
    }
    Ok(None)
}

impl Row {
    /// Returns `None` for the heading.
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split_ascii_whitespace();
        Some(Self {
            local: parse_address(fields.nth(1)?)?,
            remote: parse_address(fields.next()?)?,
            is_listener: u8::from_str_radix(fields.next()?, 16).ok()? == TCP_LISTEN,
            user: fields.nth(3)?.parse().ok()?,
            inode: fields.nth(1)?.parse().ok()?,
        })
    }
}

/// The kernel prints each four bytes of an address as a number in the machine's byte order.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.split_once(':')?;
    let mut octets = Vec::new();
    for at in (0..ip.len()).step_by(8) {
        octets.extend(u32::from_str_radix(ip.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(octets) {
        Ok(octets) => IpAddr::from(octets),
        Err(octets) => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
    };
    Some(SocketAddr::new(ip.to_canonical(), u16::from_str_radix(port, 16).ok()?))
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(ip: &str, user: u32) -> Row {
        let local = SocketAddr::new(ip.parse().unwrap(), 4701);
        Row { local, remote: local, is_listener: true, user, inode: 1 }
    }

    #[test]
    fn the_listener_is_the_one_that_the_kernel_prefers() {
        let all = [listener("127.0.0.1", 1), listener("0.0.0.0", 2), listener("::", 3)];
        let user = |rows: &[Row], ip: &str| user_of_listener(rows, ip.parse().unwrap());
        assert_eq!(user(&all, "127.0.0.1"), Some(1));
        assert_eq!(user(&all, "127.0.0.2"), Some(2));
        assert_eq!(user(&all, "::1"), Some(3));
        assert_eq!(user(&all[2..], "127.0.0.1"), Some(3));
        assert_eq!(user(&all[..2], "::1"), None);
        assert_eq!(user(&all[..1], "127.0.0.2"), None);
    }

    #[test]
    fn an_address_of_two_users_has_no_owner() {
        let user = |users: [u32; 2]| {
            user_of_listener(&users.map(|user| listener("::1", user)), "::1".parse().unwrap())
        };
        assert_eq!([user([7, 7]), user([0, 7]), user([7, 0])], [Some(7), None, None]);
    }

    #[test]
    fn only_a_whole_line_is_a_row() {
        let line =
            "12: 00000000:125D 00000000:0000 0A 00000000:00000000 00:00000000 00000000 33 0 1";
        let row = Row::parse(line).unwrap();
        assert_eq!(row, Row { remote: row.remote, ..listener("0.0.0.0", 33) });
        for end in 0..line.len() {
            assert_eq!(Row::parse(&line[..end]), None, "{end}");
        }
        assert_eq!(Row::parse("sl local_address rem_address st tx_queue rx_queue tr"), None);
        assert_eq!(Row::parse(&line.replace("00000000:125D", "000000000000:125D")), None);
    }
}
