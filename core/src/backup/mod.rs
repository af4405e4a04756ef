//! Backups, and restoring a cluster from a backup or from data directories. See
//! `docs/internals/backups.md`.
//!
//! | file | what it is |
//! |---|---|
//! | `file` | the file format: [`Reader`] checks a backup and yields its [`Piece`]s |
//! | `take` | [`Taker`]: the calls that take a backup |
//! | `salvage` | [`Salvage`]: the newest state of a shard in the directories of lost members |
//! | `restore` | [`found()`]: turns restored pieces into the only member of a new cluster |

mod file;
mod restore;
mod salvage;
mod take;

pub use file::{FileError, Header, Reader, Summary};
pub use restore::{Founded, NewCluster, found};
pub use salvage::{Remains, Salvage};
pub use take::{Asked, TakeError, Taker};

pub use crate::shard::backup::{Contents, Found, Piece, Resharder, Settled};
