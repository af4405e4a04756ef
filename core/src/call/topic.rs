//! What an application asks about topics and procs.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use crate::ids::{GroupId, RequestId};
use crate::shard::topic::command::{OnMaxReclaims, ProcOp, ProcRules, TopicCommand};
use crate::shard::topic::id::{ClaimToken, Offset};
use crate::shard::topic::query::{Log, ProcInfo, TopicQuery};
use crate::time::Instant;

/// What is asked of a topic: the call's partition is its name. A name that begins with
/// `{partition}` lives in the shard of that partition. Each may be answered with `Reply::Topic` and
/// a refusal. A commit over several topics, or with an ack, is a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicAction {
    /// Adds or removes logs. Answered with `Reply::Topic`. Those of one topic keep their order.
    Write(TopicCommand<Bytes>),
    /// A question. Answered with `Reply::TopicAnswer`.
    Ask {
        /// The question.
        query: TopicQuery,
        /// For lists: the shard, if it is not that of the topic.
        shard: Option<GroupId>,
    },
    /// Changes a proc. Answered with `Reply::Committed`. The node keeps a subscription that it has
    /// created until it destroys it.
    Proc {
        /// The proc.
        name: Bytes,
        /// Any but `Claim`, `Bury` and `Keep`.
        op: ProcOp<Bytes>,
    },
    /// Claims the next logs of one of some procs. Answered with `Reply::Claimed`. The call's
    /// partition is ignored.
    Claim(ClaimWish),
    /// Ends a `Claim` call with `Interrupted`, if it is under way. Answered with
    /// `Reply::Committed`. The call's partition is ignored.
    Cancel(RequestId),
    /// The node is about to close: ends its `Claim` calls and its subscriptions. Answered with
    /// `Reply::Committed` once the claims that no caller got are given back, or at the deadline.
    Close,
    /// As `Claim`, and the given options also apply to procs that exist. The node stores them
    /// before its first claim with them.
    ClaimWith {
        /// The claim.
        wish: ClaimWish,
        /// The options for each of its procs, in the same order.
        given: Vec<GivenOptions>,
    },
}

/// Which logs a caller wants to claim.
#[doc(alias = "ClaimRequest")]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClaimWish {
    /// The procs. Those that have logs take turns from call to call.
    pub procs: Vec<Source>,
    /// Most logs. It gets fewer if they have more bytes than a page of a scan.
    pub count: u32,
    /// How long it waits for logs, at most until the call's deadline; zero: not at all.
    pub wait: Duration,
    /// Whether a disabled proc counts as one without logs. Otherwise it refuses the call.
    pub skips_disabled: bool,
}

/// A proc to claim from.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Source {
    /// Its topic.
    pub topic: Bytes,
    /// Its name.
    pub name: Bytes,
    /// How it is made if it does not exist; none: it must.
    pub create: Option<(Offset, ProcRules<Bytes>)>,
}

/// The options of a proc that a caller has set. For each `None` the proc keeps what it has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct GivenOptions {
    /// Where it begins. This applies only to a new proc.
    pub offset: Option<Offset>,
    /// As in [`ProcRules`].
    pub max_reclaims: Option<u32>,
    /// As in [`ProcRules`].
    pub reclaim_timeout: Option<Option<u64>>,
    /// As in [`ProcRules`].
    pub on_max_reclaims: Option<OnMaxReclaims<Bytes>>,
}

/// Logs that the caller alone holds.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claimed {
    /// What ends the claim.
    pub token: ClaimToken,
    /// One at least, in order.
    pub logs: Vec<Log>,
    /// How many claims in a row have failed before this one.
    pub reclaims: u32,
    /// The claim does not time out before this; none: never.
    pub until: Option<Instant>,
}

impl GivenOptions {
    /// The options that differ from their defaults.
    #[must_use]
    pub fn non_default(offset: Offset, rules: ProcRules<Bytes>) -> Self {
        let default = ProcRules::default();
        Self {
            offset: Some(offset).filter(|it| *it != Offset::All),
            max_reclaims: Some(rules.max_reclaims).filter(|it| *it != default.max_reclaims),
            reclaim_timeout: Some(rules.reclaim_timeout)
                .filter(|it| *it != default.reclaim_timeout),
            on_max_reclaims: Some(rules.on_max_reclaims)
                .filter(|it| *it != default.on_max_reclaims),
        }
    }

    /// Whether no option is given.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// `rules`, with each given option in place of its own.
    #[must_use]
    pub fn over(&self, rules: &ProcRules<Bytes>) -> ProcRules<Bytes> {
        ProcRules {
            max_reclaims: self.max_reclaims.unwrap_or(rules.max_reclaims),
            reclaim_timeout: self.reclaim_timeout.unwrap_or(rules.reclaim_timeout),
            on_max_reclaims: self
                .on_max_reclaims
                .as_ref()
                .unwrap_or(&rules.on_max_reclaims)
                .clone(),
        }
    }

    /// The given offset, if the proc was created with another.
    #[must_use]
    pub fn ignored_offset(&self, proc: &ProcInfo) -> Option<Offset> {
        self.offset.filter(|offset| *offset != proc.offset)
    }
}

impl TopicAction {
    /// What it wants to claim, if it is a claim.
    #[must_use]
    pub fn wish(&self) -> Option<&ClaimWish> {
        if let Self::Claim(wish) | Self::ClaimWith { wish, .. } = self { Some(wish) } else { None }
    }

    /// Bytes of bodies in it, and of what holds them.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Write(TopicCommand::Commit { bodies }) => {
                bodies.iter().map(|body| body.len() + 1).sum()
            }
            Self::Claim(wish) => size_of_val(&*wish.procs),
            Self::ClaimWith { wish, given } => size_of_val(&*wish.procs) + size_of_val(&**given),
            Self::Write(_)
            | Self::Ask { .. }
            | Self::Proc { .. }
            | Self::Cancel(_)
            | Self::Close => 0,
        }
    }
}
