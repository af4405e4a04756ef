//! The messages with which a leader compares the replicas of its group. Since version 9.

use serde::{Deserialize, Serialize};

use crate::extensions::Extensions;
use crate::ids::{GroupId, LogIndex};
use crate::shard::HashProgress;

/// A step of the comparison that the `Item::Verify` at an index has begun.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ComparisonMessage {
    pub(crate) group: GroupId,
    pub(crate) index: LogIndex,
    /// The sender's way of hashing. A receiver with another ignores the message.
    pub(crate) hash_version: u8,
    pub(crate) step: ComparisonStep,
    /// Later fields.
    pub extensions: Extensions,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum ComparisonStep {
    /// Asks a replica to hash further rows.
    Request,
    /// The response. A replica also sends it when it applies the entry.
    Progress(HashProgress),
    /// Ends the comparison, with the result for the receiver if there is one.
    End { is_diverged: Option<bool> },
}
