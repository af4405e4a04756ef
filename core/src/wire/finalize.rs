//! The messages that finalize an upgrade. `node/caller/finalize.rs` describes the protocol.

use serde::{Deserialize, Serialize};

use crate::extensions::{Extensions, Field};
use crate::format;
use crate::ids::MemberId;

/// Asks the registry's leader whether the cluster can switch to a format, or to switch.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FinalizeRequest {
    /// The caller's id for this request.
    pub call: u64,
    /// The requested format.
    pub format: u8,
    /// The tagged fields: [`Self::COMMITS`].
    pub extensions: Extensions,
}

impl FinalizeRequest {
    /// Whether the leader should switch. By default it only checks.
    pub const COMMITS: Field<bool> = Field::new(1, format::FINALIZATION);

    /// Creates a request.
    #[must_use]
    pub fn new(call: u64, format: u8, commits: bool) -> Self {
        Self { call, format, extensions: Extensions::default().with(&Self::COMMITS, &commits) }
    }

    /// The format that a node must support to understand this request.
    pub(crate) fn since(&self) -> u8 {
        self.extensions.since(&[Self::COMMITS.tag])
    }
}

/// The response of the registry's leader to a [`FinalizeRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FinalizeResponse {
    /// As in the request.
    pub call: u64,
    /// What prevents the switch now, if anything.
    pub obstacle: Option<Obstacle>,
    /// The tagged fields: none yet.
    pub extensions: Extensions,
}

/// What prevents a switch to a newer format. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Obstacle {
    /// The member's release lacks the format.
    Older(MemberId),
    /// The registry's leader has no link to the member, so its release is unknown.
    Unreachable(MemberId),
    /// A member is joining or leaving, or replicas are moving.
    Changing,
}

impl Obstacle {
    /// The member that is in the way, if it is a single one.
    #[must_use]
    pub fn member(self) -> Option<MemberId> {
        match self {
            Self::Older(member) | Self::Unreachable(member) => Some(member),
            Self::Changing => None,
        }
    }
}
