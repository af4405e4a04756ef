//! Backups, and restoring a cluster from a backup or from data directories. See
//! `docs/internals/backups.md`.
//!
//! | file | what it is |
//! |---|---|
//! | `file` | the file format: [`Reader`] checks a backup and yields its [`Piece`]s |
//! | `take` | [`Taker`]: the calls that take a backup |
//! | `salvage` | [`Salvage`]: the newest state of a shard in the directories of lost members |
//! | `rescue` | [`Rescue`]: the same, or else what remains of a damaged replica |
//! | `restore` | [`found()`]: turns restored pieces into the only member of a new cluster |

mod file;
mod rescue;
mod restore;
mod salvage;
mod take;

pub use file::{FileError, Header, Reader, Summary};
pub use rescue::Rescue;
pub use restore::{Founded, NewCluster, found};
pub use salvage::{Remains, Salvage};
pub use take::{Asked, TakeError, Taker};

pub use crate::shard::backup::{
    Contents, DamagedView, Found, Loss, LossKind, Piece, Resharder, Settled,
};
