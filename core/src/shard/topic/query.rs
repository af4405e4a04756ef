//! Queries about topics and procs and their responses, as encoded on the wire. Frozen since version
//! 4; add variants only at the end.

use alloc::vec::Vec;
use core::ops::{Bound, Range};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{LOGS_MAX, ProcRules, Retention, TopicError};
use super::id::{ClaimId, LogId, Offset, Position};
use crate::bounded;

/// A query about the topic that [`Query::Topic`](crate::shard::command::Query::Topic) names.
///
/// A long poll is answered when an applied entry satisfies it, or with `Again` after a few seconds.
/// It does not wait for prepared transactions, so it may miss a very recent commit.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicQuery {
    /// One page of a range. Answered with `Logs`.
    Range {
        /// The bound on the side of older records.
        from: Bound<Position>,
        /// The bound on the side of newer records.
        to: Bound<Position>,
        /// Whether to return the newest record first.
        reverse: bool,
        /// The maximum number of records on the page. A replica may return fewer.
        limit: u32,
    },
    /// Reads records starting at `from`. Waits until that record is appended, even if the topic
    /// does not exist yet. Answered with `Logs`.
    Tail {
        /// The `seq` of the first record to return.
        from: u64,
        /// The maximum number of records on the page.
        limit: u32,
    },
    /// The statistics of the topic. Answered with `Topic`.
    Info,
    /// The next records of a proc. Answered with `Offer` or `Idle`.
    Next {
        /// The name of the proc.
        name: Bytes,
        /// The maximum number of records.
        count: u32,
        /// If set, the query is a long poll, which waits for as long as the response would be
        /// `Idle` with this reason.
        known: Option<Idle>,
    },
    /// The state of a proc. Answered with `Proc`.
    Proc {
        /// The name of the proc.
        name: Bytes,
        /// Whether the query waits until [`ProcInfo::is_done`].
        waits: bool,
    },
    /// Finds the topic of a proc, whose name is passed in place of the topic. Answered with
    /// `Found`.
    Find,
    /// Lists the shard's topics whose names sort after the topic named in the query. An empty name
    /// starts at the first topic. Answered with `Topics`.
    Topics,
    /// Lists the shard's procs that follow the proc `after` of the named topic. Answered with
    /// `Procs`.
    Procs {
        /// The name of the last proc received; empty to start at the topic's first proc.
        after: Bytes,
    },
}

/// The response to a query about a topic or a proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicAnswer {
    /// One page of records.
    Logs {
        /// The records, in the requested order.
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        logs: Vec<Log>,
        /// The `seq`s of the range that are still to be read.
        rest: Range<u64>,
    },
    /// Statistics of a topic.
    Topic(TopicInfo),
    /// Records that can be claimed.
    Offer(Offer),
    /// Why no records can be claimed.
    Idle(Idle),
    /// The state of a proc.
    Proc(ProcInfo),
    /// The topic of a proc.
    Found(Bytes),
    /// Up to [`LISTED_MAX`] topics.
    Topics(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<TopicInfo>),
    /// Up to [`LISTED_MAX`] procs, grouped by topic.
    Procs(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<ProcInfo>),
    /// The long poll timed out.
    Again,
    /// There is no such topic or proc.
    Refused(TopicError),
}

/// One record of a topic.
#[doc(alias = "Record")]
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Log {
    /// The record's id.
    pub id: LogId,
    /// The record's payload.
    pub body: Bytes,
}

/// The next records of a proc. If several callers receive the offer, the first to claim it gets
/// them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Offer {
    /// The id that the claim will have.
    pub id: ClaimId,
    /// The records; at least one.
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    pub logs: Vec<Log>,
    /// The number of consecutive failed claims.
    pub reclaims: u32,
    /// The claim's timeout in nanoseconds.
    pub timeout: Option<u64>,
    /// Set if the record has failed too often and must move to this dead-letter topic.
    pub dead_letter: Option<Bytes>,
}

/// Why a proc offers nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Idle {
    /// All records are acked, or a claim is open.
    Nothing,
    /// The proc is disabled.
    Disabled,
}

/// Statistics of a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicInfo {
    /// The topic.
    pub topic: Bytes,
    /// The number of retained records, which are the newest ones.
    pub length: u64,
    /// The total size of their bodies in bytes.
    pub bytes: u64,
    /// The id of the last appended record, even if it was removed.
    pub last: LogId,
    /// The retention policy.
    pub retention: Option<Retention>,
}

/// The state of a proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcInfo {
    /// The topic that the proc consumes.
    pub topic: Bytes,
    /// The proc's name. A subscription's name begins with `~`.
    pub name: Bytes,
    /// The starting position.
    pub offset: Offset,
    /// The rules for the proc's claims.
    pub rules: ProcRules<Bytes>,
    /// Whether delivery is disabled.
    pub is_disabled: bool,
    /// The `seq` of the first record that is not acked.
    pub next: u64,
    /// The number of records that are not acked.
    pub lag: u64,
    /// The open claim and its number of records, which start at `next`.
    pub claim: Option<(ClaimId, u32)>,
    /// The number of consecutive failed claims.
    pub reclaims: u32,
    /// When the proc was created, in milliseconds since 1970.
    pub created_ms: u64,
    /// When records were last claimed, in milliseconds since 1970.
    pub claimed_ms: Option<u64>,
    /// When records were last acked, in milliseconds since 1970.
    pub acked_ms: Option<u64>,
}

impl TopicQuery {
    /// Whether the response may carry records.
    pub(crate) fn reads_logs(&self) -> bool {
        matches!(self, Self::Range { .. } | Self::Tail { .. } | Self::Next { .. })
    }

    /// Whether this is a long poll, whose response may wait for a future change.
    #[must_use]
    pub fn may_wait(&self) -> bool {
        matches!(
            self,
            Self::Tail { .. } | Self::Next { known: Some(_), .. } | Self::Proc { waits: true, .. }
        )
    }

    /// Returns the name of the queried proc, or an empty slice.
    #[must_use]
    pub fn proc(&self) -> &[u8] {
        match self {
            Self::Next { name, .. } | Self::Proc { name, .. } | Self::Procs { after: name } => name,
            Self::Range { .. } | Self::Tail { .. } | Self::Info | Self::Find | Self::Topics => &[],
        }
    }
}

impl ProcInfo {
    /// Whether the proc has acked the last record of its topic, or is disabled.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.lag == 0 || self.is_disabled
    }
}

/// The maximum number of topics or procs in one response.
pub const LISTED_MAX: usize = 256;
