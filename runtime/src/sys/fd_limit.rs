//! File descriptors: how many this process may have open, and who gets the last of them.
//!
//! Each connection takes a descriptor, and so does each open file of log and store. A member that
//! has none left can neither write its data nor reach other members. So the last ones are kept:
//!
//! | numbers, from the lowest | who may have them |
//! |---|---|
//! | up to the reserve | everybody |
//! | the reserve | members, and the files |
//! | the last of it | log and store alone |
//!
//! The system gives the lowest number that is free. A connection whose number is not for it is closed
//! at once, so what is kept is always there for its owners, whatever else the process has open.
//! Nothing is counted, and a limit that changes counts from then on.

use std::io;

use ring_core::ids::{len_u64, len_usize};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Lets this process have as many files and connections open as its system allows it: raises the
/// soft limit of file descriptors to the hard one. `ring serve` does this when it starts; a program
/// with members of its own should do so, too, unless it uses `select`, which fails for descriptors
/// from 1024 on.
///
/// # Errors
/// The system refuses. The limit is as it was.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current == maximum {
        return Ok(());
    }
    let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
    // Some systems say that there is no hard limit, and refuse to be taken at their word.
    let most = current.max(Some(OPEN_MAX));
    raise(maximum).or_else(|_| raise(most)).map_err(io::Error::from)
}

/// For whom there is room when a connection has got its descriptor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    All,
    Members,
    /// For no connection.
    Files,
}

/// How the descriptors of a process are shared out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Shares {
    /// How many there are; none: there is no limit.
    pub(crate) limit: Option<u64>,
    /// How many tables a store may keep open.
    tables: u64,
    /// How many members may be connected beyond what everybody may take.
    members: u64,
    /// How many sorted runs a store may gather for one merge, which opens them all.
    runs: u64,
}

impl Shares {
    /// At the present limit.
    pub(crate) fn now() -> Self {
        Self::of(getrlimit(Resource::Nofile).current)
    }

    fn of(limit: Option<u64>) -> Self {
        let few = limit.unwrap_or(u64::MAX);
        let runs = if few < PLENTY { 0 } else { len_u64(POSTPONED_MAX) };
        Self { limit, tables: (few / 8).min(256), members: (few / 16).clamp(8, 512), runs }
    }

    /// How many tables a store may keep open; more are opened when they are read.
    pub(crate) fn tables(self) -> usize {
        len_usize(self.tables)
    }

    /// How many members may be connected beyond what everybody may take.
    pub(crate) fn members(self) -> usize {
        len_usize(self.members)
    }

    /// How many sorted runs a store may gather for one merge.
    pub(crate) fn postponed_runs(self) -> usize {
        len_usize(self.runs)
    }

    /// For whom there is room at this descriptor.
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

    /// What to say if a member has so few that it will not work for long.
    pub(crate) fn too_few(self) -> Option<String> {
        let limit = self.limit.filter(|limit| *limit < LEAST)?;
        Some(format!(
            "this process may have {limit} files and connections open, and a member needs {LEAST}: \
             raise the limit (`ulimit -n`)"
        ))
    }
}

/// A member works from so many descriptors on.
const LEAST: u64 = 80;
/// From so many descriptors on, a store may postpone merges.
const PLENTY: u64 = 4096;
/// Most sorted runs that wait for a postponed merge.
pub(crate) const POSTPONED_MAX: usize = 64;
/// Files of a member that are no tables: its log, and what is written or merged.
const BESIDE_TABLES: u64 = 16;
/// So many are for files alone.
const LAST: u64 = 24;
/// What macOS allows where it names no limit.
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

    /// Most of a process's descriptors are for whoever wants them, and a member is told when it has too few.
    #[test]
    fn what_is_kept_is_less_than_half() {
        for limit in [0, 1, 20, 79, 80, 256, 1024, 4096, 1 << 20, u64::MAX] {
            let shares = Shares::of(Some(limit));
            let middle = shares.room(limit / 2);
            assert!(limit < LEAST || middle == Room::All, "{limit}: {middle:?}");
            assert_eq!(shares.too_few().is_some(), limit < LEAST, "{limit}");
        }
        assert_eq!(Shares::of(None).tables(), 256);
    }
}
