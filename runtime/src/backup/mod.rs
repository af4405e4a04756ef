//! Backup, restore and disaster recovery.
//!
//! | call | purpose |
//! |---|---|
//! | [`Node::backup`](crate::Node::backup) | copies a running cluster |
//! | [`check`], [`list`] | verify a backup and describe its contents |
//! | [`restore()`] | bootstraps a cluster from a backup |
//! | [`restore_with_shards`] | does the same with a different number of shards |
//! | [`recover()`] | bootstraps a cluster from surviving data directories |
//! | [`Partition::restore`](crate::Partition::restore) | restores one partition |
//! | [`Partition::restore_merging`](crate::Partition::restore_merging) | adds its absent keys |
//!
//! Each call runs on its own thread, so any executor may await it. A [`Control`] reports a call's
//! progress and can cancel the call. Dropping the call's future also cancels the call.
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
mod merge;
mod pace;
mod partition;
mod read;
mod recover;
mod remains;
mod restore;
mod take;
mod target;

pub use control::{Control, Progress};
pub use error::BackupError;
pub use merge::Merged;
pub use partition::PartitionRestore;
pub use read::{Listing, Size, Source, check, list};
pub use recover::{Missing, Recovered, RecoveredShard, recover};
pub use restore::{NewMember, restore, restore_with_shards};
pub use ring_core::backup::{Contents, FileError, Header, Loss, LossKind, Summary, TakeError};
pub use target::Target;
