//! The causes inside [`Error`](crate::Error) and [`OpenError`](crate::OpenError), and the errors of
//! single calls.
//!
//! Most programs only pass an error on, or test its [`kind`](crate::Error::kind). These types are
//! for a `match` on the details of one cause.

pub use ring_core::config::ConfigError;
pub use ring_core::disk::{DirectoryLost, DiskFull};
pub use ring_core::registry::ChangeRefused;
pub use ring_core::remedy::Remedy;
pub use ring_core::request::{Broken, Failure as RequestFailure, Large, Waited};
pub use ring_core::ring::TrackError;
pub use ring_core::shard::kv::command::KeyError;
pub use ring_core::shard::topic::command::TopicError;
pub use ring_core::store::{StoreError, StoreErrorKind};
pub use ring_core::wire::message::Refusal;

pub use crate::error::SemaphoreError;
pub use crate::error::failed_open::FailedOpen;
pub use crate::error::finalize::FinalizeError;
pub use crate::error::handle::HandleError;
pub use crate::error::incomplete::Incomplete;
pub use crate::error::input::InvalidInput;
pub use crate::error::obstacle::ReplacementObstacle;
pub use crate::error::open::UnreachableCause;
pub use crate::options::address::AddressError;
