//! The file descriptor limit, and the reserves below it.
//!
//! Each connection and each open file of the WAL and the store needs a descriptor. A member without
//! a free descriptor can neither write its data nor reach other members, so the highest descriptor
//! numbers are reserved:
//!
//! | descriptor numbers, lowest first | available to |
//! |---|---|
//! | below the reserve | clients, members and files |
//! | the reserve | members and files |
//! | the top of the reserve | files of the WAL and the store |
//!
//! The operating system assigns the lowest free number. If a connection receives a number that is
//! reserved for another use, the connection is closed immediately. The reserves therefore work
//! regardless of the process's other open files. No counting is needed, and a change of the limit
//! takes effect immediately.

use std::io;

use ring_core::ids::{len_u64, len_usize};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the process's soft limit on file descriptors to the hard limit.
///
/// `ring serve` does this at startup. A program that embeds a member should do the same, unless it
/// uses `select`, which fails for descriptors from 1024 up.
///
/// # Errors
/// The operating system rejects the change. The limit is unchanged.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return Ok(());
    }
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    // Some systems report no hard limit but reject an unlimited soft limit.
    let most = current.max(Some(OPEN_MAX));
    raise(maximum).or_else(|_| raise(most)).map_err(io::Error::from)
}

/// What a given descriptor number may be used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    All,
    Members,
    /// Files only, no connections.
    Files,
}

/// How a process's file descriptors are divided among their uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shares {
    /// The descriptor limit, if any.
    pub(crate) limit: Option<u64>,
    /// How many tables a store may keep open.
    tables: u64,
    /// The number of descriptors reserved for connections to members.
    members: u64,
    /// How many sorted runs a store may accumulate for one merge. The merge opens all of them.
    runs: u64,
}

impl Shares {
    /// The shares at the current limit.
    pub(crate) fn now() -> Self {
        Self::of(getrlimit(Resource::Nofile).current)
    }

    fn of(limit: Option<u64>) -> Self {
        let few = limit.unwrap_or(u64::MAX);
        let runs = if few < PLENTY { 0 } else { len_u64(POSTPONED_MAX) };
        Self { limit, tables: (few / 8).min(256), members: (few / 16).clamp(8, 512), runs }
    }

    /// How many tables a store may keep open. Other tables are opened on demand.
    pub(crate) fn tables(self) -> usize {
        len_usize(self.tables)
    }

    /// The number of descriptors reserved for connections to members.
    pub(crate) fn members(self) -> usize {
        len_usize(self.members)
    }

    /// How many sorted runs a store may accumulate for one merge.
    pub(crate) fn postponed_runs(self) -> usize {
        len_usize(self.runs)
    }

    /// Returns the permitted use of this descriptor number.
    pub(crate) fn room(self, descriptor: u64) -> Room {
        let left = self.limit.map_or(u64::MAX, |limit| limit.saturating_sub(descriptor));
        if left <= self.runs + LAST {
            Room::Files
        } else if left <= self.runs + self.tables + BESIDE_TABLES + self.members {
            Room::Members
        } else {
            Room::All
        }
    }

    /// A warning if the limit is too low for a member.
    pub(crate) fn too_few(self) -> Option<String> {
        let limit = self.limit.filter(|limit| *limit < LEAST)?;
        Some(format!(
            "this process may have only {limit} files and connections open, but a member needs \
             {LEAST}: raise the limit (`ulimit -n`)"
        ))
    }
}

/// The minimum descriptor limit for a member.
const LEAST: u64 = 80;
/// The minimum descriptor limit at which a store may postpone merges.
const PLENTY: u64 = 4096;
/// The maximum number of sorted runs that wait for a postponed merge.
pub(crate) const POSTPONED_MAX: usize = 64;
/// A member's open files other than cached tables: the WAL, and the files of flushes and merges.
const BESIDE_TABLES: u64 = 16;
/// The number of descriptors reserved for files.
const LAST: u64 = 24;
/// The maximum that macOS allows when it reports no hard limit.
const OPEN_MAX: u64 = 10_240;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_descriptors_are_for_files_and_before_them_for_members() {
        let few = Shares::of(Some(80));
        assert_eq!((few.room(45), few.room(46)), (Room::All, Room::Members));
        assert_eq!((few.room(55), few.room(56)), (Room::Members, Room::Files));
        assert_eq!(few.room(79), Room::Files);
        let usual = Shares::of(Some(1024));
        assert_eq!((usual.room(815), usual.room(816)), (Room::All, Room::Members));
        assert_eq!((usual.room(999), usual.room(1000)), (Room::Members, Room::Files));
        assert_eq!(Shares::of(None).room(1 << 30), Room::All);
    }

    #[test]
    fn merges_are_postponed_only_with_descriptors_that_are_kept_for_them() {
        assert_eq!(Shares::of(Some(4095)).postponed_runs(), 0);
        let plenty = Shares::of(Some(4096));
        assert_eq!(plenty.postponed_runs(), 64);
        assert_eq!((plenty.room(4007), plenty.room(4008)), (Room::Members, Room::Files));
    }

    /// Most descriptors are unreserved, and a limit that is too low causes a warning.
    #[test]
    fn less_than_half_is_reserved() {
        for limit in [0, 1, 20, 79, 80, 256, 1024, 4096, 1 << 20, u64::MAX] {
            let shares = Shares::of(Some(limit));
            let middle = shares.room(limit / 2);
            assert!(limit < LEAST || middle == Room::All, "{limit}: {middle:?}");
            assert_eq!(shares.too_few().is_some(), limit < LEAST, "{limit}");
        }
        assert_eq!(Shares::of(None).tables(), 256);
    }
}
