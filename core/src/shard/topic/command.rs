//! What changes topics and procs, as it stands in the log and on the wire. Frozen with version 4 of
//! entries; variants are only added, at the end. Times are nanoseconds of shard time.

use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::id::{ClaimId, LogId, Offset};
use crate::bounded;

/// A plain write to one topic. It waits while a prepared part has locked the topic's end.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "B: Deserialize<'de>"))]
pub enum TopicCommand<B> {
    /// Adds logs. Answered with `Appended`.
    Commit {
        /// One at least.
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        bodies: Vec<B>,
    },
    /// Removes logs once. Answered with `Collected`.
    Collect(Excess),
    /// Sets the rule by which the shard removes logs, or takes it away. Answered with `Done`.
    Retain(Option<Retention>),
}

/// Which logs go: those that pass any of these limits, unless a proc still needs them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Excess {
    /// Logs that are at least this old.
    pub age: Option<u64>,
    /// The oldest logs, until the bodies of the others have this many bytes at most.
    pub bytes: Option<u64>,
    /// All but so many of the newest logs.
    pub count: Option<u64>,
}

/// A topic's standing rule for the removal of logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Retention {
    /// Which logs go.
    pub excess: Excess,
    /// How long such a log may stay.
    pub interval: u64,
}

/// An operation of a transaction on a topic. An application may use `Append` and [`ProcOp::Ack`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicOp<B> {
    /// Adds logs.
    Append {
        /// Their time; none: that of the entry. The coordinator sets it, so that all shards agree.
        ms: Option<u64>,
        /// One at least.
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        bodies: Vec<B>,
    },
    /// Changes nothing, and needs the topic's end to be free of prepared logs.
    ReadEnd,
    /// Changes a proc of the topic.
    Proc {
        /// The proc.
        name: B,
        /// The change.
        op: ProcOp<B>,
    },
    /// Lets the name of a proc lead to the topic. It goes to the name's shard.
    Register(B),
    /// Undoes that.
    Unregister(B),
}

/// A change of a proc. All but `Create` need the proc to exist.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProcOp<B> {
    /// Makes the proc. One that exists keeps its place in the topic.
    Create {
        /// Where it begins.
        offset: Offset,
        /// How it treats its claims.
        rules: ProcRules<B>,
        /// Whether a proc that exists takes these rules.
        updates: bool,
    },
    /// Removes the proc, and its claim.
    Destroy,
    /// No more logs are handed out. The open claim can still be acked.
    Disable,
    /// Logs are handed out again, and failures are forgotten.
    Resume,
    /// Renews the lease of a subscription.
    Keep,
    /// Takes what was offered. It needs an active proc whose next claim has this id.
    Claim {
        /// As the offer said.
        id: ClaimId,
        /// How many logs.
        count: u32,
        /// Drawn by the caller, for `Return`.
        holder: u64,
        /// As the offer said: the holder counts on it.
        timeout: Option<u64>,
    },
    /// Claims one log and acks it at once. The same transaction adds it to the dead-letter topic.
    Bury(ClaimId),
    /// The claim's logs are done. It needs the claim to be open.
    Ack(ClaimId),
    /// The claim has failed, and its logs are handed out again. It needs the claim to be open.
    Reclaim(ClaimId),
    /// As `Reclaim`, for logs that nobody has tried: it counts as no failure.
    Return {
        /// The claim.
        id: ClaimId,
        /// Set by a caller that does not know whether the claim is its own.
        holder: Option<u64>,
    },
}

/// How a proc treats its claims.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcRules<B> {
    /// After how many failed claims in a row `on_max_reclaims` applies. One at least.
    pub max_reclaims: u32,
    /// When a claim fails by itself; none: never.
    pub reclaim_timeout: Option<u64>,
    /// What happens to logs that always fail.
    pub on_max_reclaims: OnMaxReclaims<B>,
}

/// What happens to logs that always fail.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OnMaxReclaims<B> {
    /// The proc is disabled until somebody resumes it.
    Disable,
    /// They are handed out again, without end.
    Continue,
    /// The log moves to this topic. To find it, the logs of a failed claim come one by one.
    DeadLetter(B),
}

/// What became of a plain write to a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicOutcome {
    /// The id of the first log. The others follow it.
    Appended(LogId),
    /// How many logs were removed.
    Collected(u64),
    /// The rule is set.
    Done,
    /// Nothing changed.
    Refused(TopicError),
}

/// Why a topic or a proc says no. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicError {
    /// No log was ever committed to the topic.
    NoTopic,
    /// There is no such proc, or the subscription's lease has ended.
    NoProc,
    /// A proc of another topic has the name.
    NameTaken,
    /// The proc is disabled.
    Disabled,
    /// The claim has ended.
    Fenced,
    /// The claim was acked before. A proc remembers that until a later claim has failed and 64
    /// more were given. Then it says `Fenced`.
    Acked,
    /// The proc has never given this claim.
    NoClaim,
    /// The shard has as many topics or procs as it may.
    Full,
    /// Logs were removed before a reader got to them.
    Collected,
}

impl<B> Default for ProcRules<B> {
    fn default() -> Self {
        let reclaim_timeout = Some(10_000_000_000);
        Self { max_reclaims: 10, reclaim_timeout, on_max_reclaims: OnMaxReclaims::Disable }
    }
}

impl fmt::Display for TopicError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoTopic => "there is no such topic: it begins with its first log",
            Self::NoProc => "there is no such proc: it was destroyed, has ended, or was never made",
            Self::NameTaken => {
                "a proc of another topic has this name: choose another, or destroy that proc"
            }
            Self::Disabled => "the proc is disabled: resume it",
            Self::Fenced => "the claim has ended, and this call changed nothing: claim again",
            Self::Acked => "the claim was acked before, and this call changed nothing",
            Self::NoClaim => "the proc has given no such claim: pass the token of a claim",
            Self::Full => "the shard has 65,536 topics or procs: use fewer",
            Self::Collected => {
                "logs were removed before they were read: read with a proc, which keeps them"
            }
        })
    }
}

impl core::error::Error for TopicError {}

/// Most logs in one commit, one claim and one page.
pub const LOGS_MAX: usize = 65_536;
/// Most `Append`s in one transaction: its outcome has an id for each.
pub const APPENDS_MAX: usize = 256;
/// The shortest time-out of a claim, and the shortest interval of a retention.
pub const PERIOD_MIN: u64 = 100_000_000;
/// How long a subscription lasts without `Keep`.
pub const SUBSCRIPTION_LEASE: u64 = 60_000_000_000;
