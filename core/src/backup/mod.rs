//! Backups, and new clusters from what an old one has left. `docs/design/backups.md` describes
//! them.
//!
//! | file | what it is |
//! |---|---|
//! | `file` | the format: [`Reader`] checks a backup and hands out its [`Piece`]s |
//! | `take` | [`Taker`]: the calls that make a backup |
//! | `salvage` | [`Salvage`]: the newest state of a shard in the directories of lost members |
//! | `found` | [`found()`]: makes pieces in a store the only member of a new cluster |

mod file;
mod found;
mod salvage;
mod take;

pub use file::{FileError, Header, Reader, Summary};
pub use found::{Founded, NewCluster, found};
pub use salvage::{Remains, Salvage};
pub use take::{Asked, TakeError, Taker};

pub use crate::shard::backup::{Contents, Found, Piece, Resharder, Settled};
