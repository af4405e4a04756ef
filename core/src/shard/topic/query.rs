//! Questions about topics and procs, and their answers, as they stand on the wire. Frozen with
//! version 4; variants are only added, at the end.

use alloc::vec::Vec;
use core::ops::{Bound, Range};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::command::{LOGS_MAX, ProcRules, Retention, TopicError};
use super::id::{ClaimId, LogId, Offset, Position};
use crate::bounded;

/// A question about the topic that [`Query::Topic`](crate::shard::command::Query::Topic) names.
///
/// One that waits is answered by the apply that decides it, or with `Again` after some seconds.
/// It does not wait for transactions, so it may miss what one has committed a moment ago.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicQuery {
    /// One page of a range. Answered with `Logs`.
    Range {
        /// The older end.
        from: Bound<Position>,
        /// The newer end.
        to: Bound<Position>,
        /// The newest first.
        reverse: bool,
        /// Most logs on the page. A replica may answer fewer.
        limit: u32,
    },
    /// Waits for the log `from`, also on a topic that is not born. Answered with `Logs`.
    Tail {
        /// Its `seq`.
        from: u64,
        /// Most logs on the page.
        limit: u32,
    },
    /// Answered with `Topic`.
    Info,
    /// The next logs of a proc. Answered with `Offer` or `Idle`.
    Next {
        /// The proc.
        name: Bytes,
        /// Most logs wanted.
        count: u32,
        /// The answer waits for as long as it would be this.
        known: Option<Idle>,
    },
    /// Answered with `Proc`.
    Proc {
        /// The proc.
        name: Bytes,
        /// Whether the answer waits until [`ProcInfo::is_done`].
        waits: bool,
    },
    /// Asked with the name of a proc in place of a topic. Answered with `Found`.
    Find,
    /// The shard's topics that follow the one named, which may be empty. Answered with `Topics`.
    Topics,
    /// The shard's procs that follow this one of the topic named. Answered with `Procs`.
    Procs {
        /// Empty: from the topic's first proc on.
        after: Bytes,
    },
}

/// What was found about a topic or a proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicAnswer {
    /// Part of a range.
    Logs {
        /// In the order asked for.
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        logs: Vec<Log>,
        /// The `seq`s of the range that are still to be read.
        rest: Range<u64>,
    },
    /// Numbers about a topic.
    Topic(TopicInfo),
    /// Logs that can be claimed.
    Offer(Offer),
    /// Why there are none.
    Idle(Idle),
    /// The state of a proc.
    Proc(ProcInfo),
    /// The topic of a proc.
    Found(Bytes),
    /// Up to [`LISTED_MAX`] topics.
    Topics(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<TopicInfo>),
    /// Up to [`LISTED_MAX`] procs. Those of one topic stand together.
    Procs(#[serde(deserialize_with = "bounded::list::<LISTED_MAX, _, _>")] Vec<ProcInfo>),
    /// Nothing has happened for some seconds.
    Again,
    /// There is no such topic or proc.
    Refused(TopicError),
}

/// One entry of a topic.
#[doc(alias = "Record")]
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Log {
    /// Its place.
    pub id: LogId,
    /// What was committed.
    pub body: Bytes,
}

/// The next logs of a proc. Of all callers that were offered them, the first to claim gets them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Offer {
    /// The id that the claim will have.
    pub id: ClaimId,
    /// One at least.
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    pub logs: Vec<Log>,
    /// How many claims in a row have failed.
    pub reclaims: u32,
    /// Nanoseconds for which the claim will last.
    pub timeout: Option<u64>,
    /// Set if the log has failed too often, and is to be moved to this topic.
    pub dead_letter: Option<Bytes>,
}

/// Why a proc offers nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Idle {
    /// All logs are acked, or a claim is open.
    Nothing,
    /// It is disabled.
    Disabled,
}

/// Numbers about a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicInfo {
    /// The topic.
    pub topic: Bytes,
    /// How many logs it keeps: the newest ones.
    pub length: u64,
    /// Bytes of their bodies.
    pub bytes: u64,
    /// The last log that was committed, kept or not.
    pub last: LogId,
    /// The rule by which logs are removed.
    pub retention: Option<Retention>,
}

/// The state of a proc.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcInfo {
    /// Its topic.
    pub topic: Bytes,
    /// Its name. That of a subscription begins with `~`.
    pub name: Bytes,
    /// Where it began.
    pub offset: Offset,
    /// How it treats its claims.
    pub rules: ProcRules<Bytes>,
    /// Whether it hands out nothing.
    pub is_disabled: bool,
    /// The `seq` of the first log that is not acked.
    pub next: u64,
    /// How many logs are not acked.
    pub lag: u64,
    /// The open claim, and how many logs it has from `next` on.
    pub claim: Option<(ClaimId, u32)>,
    /// How many claims in a row have failed.
    pub reclaims: u32,
    /// When it was made, in milliseconds since 1970.
    pub created_ms: u64,
    /// When logs were last claimed.
    pub claimed_ms: Option<u64>,
    /// When logs were last acked.
    pub acked_ms: Option<u64>,
}

impl TopicQuery {
    /// Whether its answer may carry records.
    pub(crate) fn reads_logs(&self) -> bool {
        matches!(self, Self::Range { .. } | Self::Tail { .. } | Self::Next { .. })
    }

    /// Whether its answer may wait for what is yet to happen.
    #[must_use]
    pub fn may_wait(&self) -> bool {
        matches!(
            self,
            Self::Tail { .. } | Self::Next { known: Some(_), .. } | Self::Proc { waits: true, .. }
        )
    }

    /// The proc that it names, or nothing.
    #[must_use]
    pub fn proc(&self) -> &[u8] {
        match self {
            Self::Next { name, .. } | Self::Proc { name, .. } | Self::Procs { after: name } => name,
            Self::Range { .. } | Self::Tail { .. } | Self::Info | Self::Find | Self::Topics => &[],
        }
    }
}

impl ProcInfo {
    /// Whether it has acked the last log of its topic, or is disabled.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.lag == 0 || self.is_disabled
    }
}

/// Most topics or procs in one answer.
pub const LISTED_MAX: usize = 256;
