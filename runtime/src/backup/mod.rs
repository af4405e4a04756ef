//! Backups, and new clusters from what an old one has left.
//!
//! | call | what it does |
//! |---|---|
//! | [`Node::backup`](crate::Node::backup) | copies a running cluster |
//! | [`check`], [`list`] | read a whole backup, and say what is in it |
//! | [`restore()`] | founds a cluster from a backup |
//! | [`restore_with_shards`] | the same with another number of shards |
//! | [`recover()`] | founds one from the directories of lost members |
//! | [`Partition::restore`](crate::Partition::restore) | brings one partition back |
//!
//! Each works on a thread of its own, so any executor may wait for it. A [`Control`] follows and
//! cancels it; dropping its future cancels it too.
//!
//! ```
//! use libring::backup::{self, Control, NewMember};
//! use libring::{Data, Node, Options};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let temporary = tempfile::tempdir()?;
//! # let (file, dir) = (temporary.path().join("monday.ring"), temporary.path().join("new"));
//! let old = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
//! old.partition("fruit").put("apple", "red").await?;
//! old.backup(&file, Control::default()).await?;
//!
//! backup::restore(&file, NewMember::at(&dir), Control::default()).await?;
//! let new = Node::open(Options { data: Data::Dir(dir), ..Options::default() }).await?;
//! assert_eq!(new.partition("fruit").get("apple").await?.expect("it was saved").value, "red");
//! # Ok(())
//! # }
//! ```

mod control;
mod error;
mod pace;
mod partition;
mod read;
mod recover;
mod restore;
mod take;
mod target;

pub use control::{Control, Progress};
pub use error::BackupError;
pub use partition::PartitionRestore;
pub use read::{Listing, Size, Source, check, list};
pub use recover::{Missing, Recovered, RecoveredShard, recover};
pub use restore::{NewMember, restore, restore_with_shards};
pub use ring_core::backup::{Contents, FileError, Header, Summary, TakeError};
pub use target::Target;
