//! The commands of topics and procs, as encoded in the Raft log and on the wire. Frozen since entry
//! version 4; add variants only at the end. Times are nanoseconds of shard time.
//!
//! A caller claims a proc's next records, processes them, and acks the claim. The records of a
//! failed claim are delivered again.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::{fmt, iter};

use serde::{Deserialize, Serialize};

use super::id::{ClaimId, LogId, Offset, ScheduleId, needs_version_6};
use super::job::command::{JOBS_MAX, NewJob, jobs_since};
use super::options::GivenOptions;
use crate::bounded;
use crate::format;

/// A write to one topic outside a transaction. The write waits while a prepared transaction holds
/// the lock on the topic's end. Every prepared append takes that lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "B: Deserialize<'de>"))]
pub enum TopicCommand<B> {
    /// Appends records. Answered with `Appended`.
    Commit {
        /// The record bodies; at least one.
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        bodies: Vec<B>,
    },
    /// Removes excess records now, without changing the retention policy. Answered with
    /// `Collected`.
    Collect(Excess),
    /// Sets or clears the retention policy. Answered with `Done`.
    Retain(Option<Retention>),
    /// Appends or schedules records that may have headers. Answered with `Published`. Since version
    /// 6.
    Publish {
        /// The records.
        records: Publish<B>,
        /// If an earlier `Publish` had this deduplication key and the key's window is still open,
        /// no records are added.
        dedupe: Option<Dedupe<B>>,
    },
    /// Removes a scheduled record. Answered with `Cancelled`. Since version 6.
    Cancel(ScheduleId),
    /// Removes the topic's records, schedule, deduplication keys and retention policy. It is
    /// refused while the topic has procs. Answered with `Done`. Since version 6.
    Delete,
    /// Sets a retention policy that removes only finished records: it removes nothing while the
    /// topic has no named proc. Answered with `Done`. Since version 7.
    RetainFinished(Retention),
    /// As `Cancel`, and also frees the deduplication key with which the record was published. Since
    /// version 7.
    CancelAndFree(ScheduleId),
}

/// Records for one topic, with their headers and their due time.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound(deserialize = "B: Deserialize<'de>"))]
pub struct Publish<B> {
    /// The record bodies; at least one.
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    pub bodies: Vec<B>,
    /// The [encoded](super::headers::Headers::encoded) headers of each record. The list may be
    /// empty if no record has headers.
    #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
    pub headers: Vec<B>,
    /// If set, the records are scheduled, and are appended when they are due.
    pub due: Option<Due>,
}

/// When a scheduled record is appended, by the wall clock of the shard's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Due {
    /// This number of milliseconds after the record is published; at most [`DELAY_MS_MAX`].
    After(u64),
    /// At this time, in milliseconds since 1970. A record with a time in the past is due at once.
    At(u64),
}

/// The deduplication key of a `Publish`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Dedupe<B> {
    /// The key: 1 to [`DEDUPE_KEY_BYTES_MAX`] bytes.
    pub key: B,
    /// How long the topic remembers the key; at most [`DEDUPE_WINDOW_MAX`].
    pub window: u64,
}

/// The result of a `Publish`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Receipt {
    /// The id of the first record. The other records have consecutive ids. If the records were
    /// scheduled, convert this id into a [`ScheduleId`].
    pub first: LogId,
    /// The number of records.
    pub count: u32,
    /// Whether the records were scheduled.
    pub is_scheduled: bool,
    /// Whether nothing was added, because an earlier `Publish` had the same deduplication key. The
    /// other fields then describe that `Publish`.
    pub is_duplicate: bool,
}

/// A command that grants, releases or extends claims of a proc. It runs outside a transaction, and
/// does not wait for prepared transactions that ack claims. Since version 6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProcStep {
    /// Grants claims of a shared proc. Records that are due for redelivery come first, then new
    /// records. Answered with `Granted`.
    Take {
        /// A random id that the caller generates for this step, for use in `Release`.
        holder: u64,
        /// The maximum number of claims: 1 to [`CLAIMS_MAX`].
        claims: u32,
        /// The maximum number of records in each claim.
        count: u32,
    },
    /// Releases the open claims that one `Take` granted. This does not count as a failed attempt.
    /// Answered with `Done`.
    Release {
        /// The `holder` of the `Take`.
        holder: u64,
        /// The lowest claim number to release. Claims with a lower number stay open.
        from: u64,
    },
    /// Delays the timeout of an open claim to at least `time` from now. Answered with `Done`.
    Extend {
        /// The claim, of a serial or a shared proc.
        id: ClaimId,
        /// The time for which the claim stays open.
        time: u64,
    },
}

/// The claims that a `Take` granted. They have consecutive numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grant {
    /// The first claim.
    pub first: ClaimId,
    /// The number of claims, which may be 0.
    pub claims: u32,
    /// The timeout of the claims.
    pub timeout: u64,
}

/// How a claim ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Ending {
    /// The records were processed.
    Ack,
    /// The attempt failed, and the records are delivered again.
    Fail {
        /// The delay before the next delivery; `None` uses the proc's backoff.
        delay: Option<u64>,
    },
    /// The records are delivered again at once. This does not count as a failed attempt.
    Return,
    /// The records are not delivered again, but the claim does not count as acked. The same
    /// transaction appends the records to the dead-letter topic.
    Bury,
}

/// The limits that determine which records are removed. A record that exceeds any of them is
/// removed, unless a proc still needs it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Excess {
    /// Removes records of at least this age.
    pub age: Option<u64>,
    /// Removes the oldest records until the total size of the remaining bodies is at most this
    /// number of bytes.
    pub bytes: Option<u64>,
    /// Keeps only this number of the newest records.
    pub count: Option<u64>,
}

/// The retention policy of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Retention {
    /// The records to remove.
    pub excess: Excess,
    /// How long an excess record may remain before it is removed.
    pub interval: u64,
}

/// An operation of a transaction on a topic. An application may use `Append` and [`ProcOp::Ack`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicOp<B> {
    /// Appends records.
    Append {
        /// The records' timestamp; `None` uses the entry's wall clock. The coordinator sets the
        /// timestamp, so that all shards agree.
        ms: Option<u64>,
        /// The record bodies; at least one.
        #[serde(deserialize_with = "bounded::list::<LOGS_MAX, _, _>")]
        bodies: Vec<B>,
    },
    /// Changes nothing. It takes a read lock on the topic's end, so it conflicts with a prepared
    /// append.
    ReadEnd,
    /// Changes a proc of the topic.
    Proc {
        /// The name of the proc.
        name: B,
        /// The change.
        op: ProcOp<B>,
    },
    /// Maps the name of a proc to the topic. This operation runs in the shard that the proc's name
    /// hashes to.
    Register(B),
    /// Removes the mapping that `Register` added.
    Unregister(B),
    /// Like `Append`, but the records may have headers or a due time. Since version 6.
    Publish {
        /// As in `Append`. A delay counts from this time.
        ms: Option<u64>,
        /// The first record's sequence number among the topic's scheduled records. The shard sets
        /// it.
        number: u64,
        /// The records.
        records: Publish<B>,
    },
    /// Adds jobs to a queue, which is created if necessary. Since version 7.
    Add {
        /// As in `Append`. A delay counts from this time.
        ms: Option<u64>,
        /// The name of the queue's proc.
        name: B,
        /// The jobs; at least one.
        #[serde(deserialize_with = "bounded::list::<JOBS_MAX, _, _>")]
        jobs: Vec<NewJob<B>>,
    },
}

/// A change to a proc. Every variant except `Create` and `Configure` requires the proc to exist.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProcOp<B> {
    /// Creates the proc. An existing proc keeps its position in the topic.
    Create {
        /// The starting position.
        offset: Offset,
        /// The rules for the proc's claims.
        rules: ProcRules<B>,
        /// Whether an existing proc adopts these rules.
        updates: bool,
    },
    /// Removes the proc and its open claim.
    Destroy,
    /// Stops delivering records. The open claim can still be acked.
    Disable,
    /// Resumes delivery and resets the failure count.
    Resume,
    /// Renews the lease of a subscription.
    Keep,
    /// Claims the records that a query offered. The proc must be enabled, and `id` must be the id
    /// of its next claim.
    Claim {
        /// The id from the offer.
        id: ClaimId,
        /// The number of records.
        count: u32,
        /// A random id that the caller generates, for use in `Return`.
        holder: u64,
        /// The claim's timeout. It is copied from the offer, because the caller relies on the
        /// offered value even if the proc's rules have since changed.
        timeout: Option<u64>,
    },
    /// Claims the next record and acks it at once. The same transaction appends the record to the
    /// dead-letter topic.
    Bury(ClaimId),
    /// Marks the claim's records as processed. The claim must be open.
    Ack(ClaimId),
    /// Fails the claim, so that its records are delivered again. The claim must be open.
    Reclaim(ClaimId),
    /// As `Reclaim`, but for records whose processing never began. It does not count as a failure.
    Return {
        /// The claim.
        id: ClaimId,
        /// If set, the claim is returned only if it was created with this `holder`. A caller sets
        /// the field when it does not know whether its own `Claim` succeeded.
        holder: Option<u64>,
    },
    /// Sets the given options, and leaves the other options unchanged. Since version 6.
    Configure {
        /// The options.
        options: Box<GivenOptions>,
        /// Whether the proc is created if it does not exist.
        creates: bool,
    },
    /// Moves the proc to a position among the retained records. It ends all open claims, and drops
    /// all retries and failure counts. Since version 6.
    Seek(Offset),
    /// Ends an open claim of a serial or a shared proc. `Ack`, `Reclaim` and `Return` work only for
    /// serial procs. For a shared proc, a node converts `Ack` and `Return` to `End`. Since
    /// version 6.
    End {
        /// The claim.
        id: ClaimId,
        /// What happens to its records.
        ending: Ending,
    },
    /// Stores the error of the claim that the same transaction has just failed. A shared proc
    /// ignores it. Since version 7.
    StoreError(B),
}

/// The rules for a proc's claims.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ProcRules<B> {
    /// The number of consecutive failed claims after which `on_max_reclaims` applies. At least 1.
    pub max_reclaims: u32,
    /// The time after which an open claim fails; `None`: never.
    pub reclaim_timeout: Option<u64>,
    /// The policy for records that fail repeatedly.
    pub on_max_reclaims: OnMaxReclaims<B>,
}

/// The policy for records that fail repeatedly.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OnMaxReclaims<B> {
    /// The proc is disabled until it is resumed.
    Disable,
    /// The records are redelivered indefinitely.
    Continue,
    /// The failing record moves to this dead-letter topic. To identify that record, the records of
    /// a failed claim are redelivered one at a time.
    DeadLetter(B),
}

/// The result of a topic write outside a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicOutcome {
    /// The id of the first record. The others have consecutive ids.
    Appended(LogId),
    /// The number of records removed.
    Collected(u64),
    /// The retention policy was updated.
    Done,
    /// Nothing changed.
    Refused(TopicError),
    /// The result of a `Publish`.
    Published(Receipt),
    /// Whether the scheduled record was removed. If so, it is never appended.
    Cancelled(bool),
    /// The result of a `Take`.
    Granted(Grant),
    /// Whether a command of a queue found what it names, and changed it. Since version 7.
    Changed(bool),
}

/// Why an operation on a topic or a proc was refused. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TopicError {
    /// No record was appended to the topic since it was created or deleted.
    NoTopic,
    /// There is no such proc, or the subscription's lease has ended.
    NoProc,
    /// Either a proc of another topic has this name, or the proc is shared and the caller supports
    /// only serial procs. For a transaction: another job has the ref of one that it adds.
    NameTaken,
    /// The proc is disabled.
    Disabled,
    /// The claim has ended, or its job was cancelled.
    Fenced,
    /// The claim was already acked. The proc forgets the ack once a later claim has ended without
    /// an ack and 64 further claims have been issued. From then on, the error is `Fenced`.
    Acked,
    /// The proc never issued this claim.
    NoClaim,
    /// The shard has reached its limit of topics or procs.
    Full,
    /// Records were removed before the reader reached them. For a seek of a queue: the log no
    /// longer has the record of an unfinished job.
    Collected,
    /// The topic was deleted while the reader was following it.
    Deleted,
    /// The topic cannot be deleted, because it has procs or subscriptions.
    InUse,
    /// The request needs a shared proc but the proc is serial, or vice versa.
    WrongKind,
    /// The job cannot be removed, because it is running, or cancelled, because its claim has
    /// several records. Since version 7.
    Running,
    /// The queue cannot be created, because its topic has another shared proc. Since version 7.
    HasWorkers,
}

impl<B> Publish<B> {
    /// Whether an `Append` or a `Commit` can carry the same records.
    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.headers.is_empty() && self.due.is_none()
    }
}

impl<B: AsRef<[u8]>> Publish<B> {
    /// Iterates over the encoded headers and the body of each record.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let headers = self.headers.iter().map(B::as_ref).chain(iter::repeat(&[][..]));
        headers.zip(self.bodies.iter().map(B::as_ref))
    }

    /// The approximate size of the records in bytes.
    #[must_use]
    pub fn weight(&self) -> usize {
        self.bodies.iter().chain(&self.headers).map(|part| part.as_ref().len() + 1).sum()
    }
}

impl<B> TopicCommand<B> {
    /// Returns the entry version that introduced this command.
    #[must_use]
    pub fn since(&self) -> u8 {
        match self {
            Self::Commit { .. } | Self::Collect(_) | Self::Retain(_) => format::TOPICS,
            Self::Publish { .. } => format::PUBLISH,
            Self::Cancel(_) => format::SCHEDULED_RECORDS,
            Self::Delete => format::DELETES_TOPICS,
            Self::RetainFinished(_) => format::RETAINS_FINISHED,
            Self::CancelAndFree(_) => format::FREES_DEDUPE_KEYS,
        }
    }
}

impl<B> TopicOp<B> {
    /// The timestamp of the records, if the operation appends or schedules any.
    pub fn timestamp_mut(&mut self) -> Option<&mut Option<u64>> {
        match self {
            Self::Append { ms, .. } | Self::Publish { ms, .. } | Self::Add { ms, .. } => Some(ms),
            Self::ReadEnd | Self::Proc { .. } | Self::Register(_) | Self::Unregister(_) => None,
        }
    }
}

impl<B: AsRef<[u8]>> TopicOp<B> {
    /// Returns the entry version that introduced this operation.
    #[must_use]
    pub fn since(&self) -> u8 {
        match self {
            Self::Append { .. } | Self::ReadEnd | Self::Register(_) | Self::Unregister(_) => {
                format::TOPICS
            }
            Self::Proc { op, .. } => op.since(),
            Self::Publish { .. } => format::PUBLISH,
            Self::Add { jobs, .. } => jobs_since(jobs),
        }
    }
}

impl<B> ProcOp<B> {
    /// Whether the operation creates the proc if it does not exist.
    #[must_use]
    pub fn may_create(&self) -> bool {
        matches!(self, Self::Create { .. } | Self::Configure { creates: true, .. })
    }
}

impl<B: AsRef<[u8]>> ProcOp<B> {
    /// Returns the entry version that introduced this operation.
    #[must_use]
    pub fn since(&self) -> u8 {
        match self {
            Self::Create { rules, .. } => rules.on_max_reclaims.since(),
            Self::Destroy
            | Self::Disable
            | Self::Resume
            | Self::Keep
            | Self::Claim { .. }
            | Self::Bury(_)
            | Self::Ack(_)
            | Self::Reclaim(_)
            | Self::Return { .. } => format::TOPICS,
            Self::Configure { .. } | Self::Seek(_) | Self::End { .. } => format::PROC_CONTROL,
            Self::StoreError(_) => format::STORES_FAILURES,
        }
    }
}

impl<B: AsRef<[u8]>> OnMaxReclaims<B> {
    /// Returns the lowest entry version that allows the name of the dead-letter topic.
    pub(crate) fn since(&self) -> u8 {
        if let Self::DeadLetter(topic) = self { name_since(topic.as_ref()) } else { format::TOPICS }
    }
}

/// Returns the lowest entry version that allows this topic name.
pub(crate) fn name_since(topic: &[u8]) -> u8 {
    if needs_version_6(topic) { format::PUNCTUATED_NAMES } else { format::TOPICS }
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
            Self::NoTopic => "there is no such topic: a topic is created by its first record",
            Self::NoProc => {
                "there is no such proc: it was destroyed, has ended, or was never created"
            }
            Self::NameTaken => {
                "the name is taken. For a job's ref: the job was added before, so get it by that \
                 ref. For a proc: a proc of another topic, or a shared proc, has this name: choose \
                 another name, destroy that proc, or set the option shared"
            }
            Self::Disabled => "the proc is disabled: resume it",
            Self::Fenced => {
                "the claim has ended, or its job was cancelled, and this call changed nothing: \
                 stop the work"
            }
            Self::Acked => "the claim was acked before, and this call changed nothing",
            Self::NoClaim => "the proc has issued no such claim: pass the token of a claim",
            Self::Full => "the shard has 65,536 topics, procs or schedules: use fewer",
            Self::Collected => {
                "records were removed before they were read: read with a proc, which prevents that, \
                 or give no start to begin at the oldest record that is kept. If a queue's seek \
                 would lose a long-lived job, finish or remove that job first"
            }
            Self::Deleted => "the topic was deleted: start a new tail to read its new records",
            Self::InUse => "the topic has procs or subscriptions: destroy them, or use force",
            Self::WrongKind => {
                "the options do not suit this proc: shared is fixed when a proc is created, only a \
                 shared proc has max_pending, and only a serial proc can have no reclaim timeout \
                 or be disabled by failures. Change the options, or destroy the proc"
            }
            Self::Running => "the job is running: remove it when its attempt has ended",
            Self::HasWorkers => {
                "the topic has another shared proc, so every job would run twice: name that proc \
                 in the option proc to adopt it, or name a new proc to run both"
            }
        })
    }
}

impl core::error::Error for TopicError {}

/// The maximum number of records in one append, claim or page.
pub const LOGS_MAX: usize = 65_536;
/// The maximum number of `Append`s in one transaction. The transaction's outcome carries one id per
/// `Append`.
pub const APPENDS_MAX: usize = 256;
/// The minimum claim timeout and the minimum retention interval, in nanoseconds.
pub const PERIOD_MIN: u64 = 100_000_000;
/// The time in nanoseconds after which a subscription expires unless `Keep` renews it.
pub const SUBSCRIPTION_LEASE: u64 = 60_000_000_000;
/// The maximum number of claims that one `Take` grants.
pub const CLAIMS_MAX: u32 = 256;
/// The maximum number of records in a claim of a shared proc.
pub const CLAIM_RECORDS_MAX: u32 = 4096;
/// The maximum delay of a scheduled record: ten years, in milliseconds.
pub const DELAY_MS_MAX: u64 = 10 * 365 * 24 * 3600 * 1000;
/// The maximum length of a deduplication key in bytes.
pub const DEDUPE_KEY_BYTES_MAX: usize = 255;
/// The default window of a deduplication key: 10 min, in nanoseconds.
pub const DEDUPE_WINDOW_DEFAULT: u64 = 600_000_000_000;
/// The maximum window of a deduplication key: 24 h, in nanoseconds.
pub const DEDUPE_WINDOW_MAX: u64 = 24 * 3600 * 1_000_000_000;
