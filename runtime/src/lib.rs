//! An embeddable clustering library: SWIM membership, a hash ring, Raft-replicated key-value
//! partitions, two-phase-commit transactions, semaphores with fencing tokens, and topics.
//!
//! A program that opens a [`Node`] is a cluster member. There is no server or coordinator to
//! install. A single member is its own majority, so every feature works on disk without a network.
//! Three members form a cluster that survives the loss of any one of them, with the same API.
//!
//! ```
//! use libring::{Data, Node, Options, Range};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // In memory, for this example; by default the data is in the directory `ring-data`.
//! let options = Options { data: Data::Memory, ..Options::default() };
//! let node = Node::open(options).await?;
//!
//! let fruit = node.partition("fruit");
//! fruit.put("apple", "red").await?;
//! fruit.put("plum", "blue").await?;
//!
//! let apple = fruit.get("apple").await?.expect("just written");
//! assert_eq!(apple.value, "red");
//!
//! let mut scan = fruit.scan(Range::prefix("p"));
//! while let Some(item) = scan.next().await? {
//!     println!("{:?} = {:?}", item.key, item.value);
//! }
//! # drop(scan);
//! node.close().await?;
//! # Ok(())
//! # }
//! ```
//!
//! For a cluster of three, set `members` to the same three names and addresses on every member, and
//! give each its own name and data directory. A program that only makes calls is a client: set
//! `client: true` and `join`.
//!
//! # Guarantees
//!
//! - Calls on a [`Partition`] are linearizable unless documented otherwise. With [`Data::Dir`], an
//!   acknowledged write survives a power loss on any minority of the members. If all members lose
//!   power, the write is available again once they restart.
//! - Every call ends within its deadline. After an error, [`Error::is_outcome_unknown`] reports
//!   whether the call may have taken effect or certainly did not.
//! - Memory use is bounded for calls in flight, incoming messages and send queues. At a limit, a
//!   call is rejected with [`Refused::Full`], a peer's socket is no longer read, or its connection
//!   is closed.
//! - A member that cannot keep these guarantees (its disk failed, or its data directory was rolled
//!   back) halts. It stops writing, fails every call, and reports the cause through
//!   [`Node::halted`].
//!
//! # Threads
//!
//! A node has its own threads, so calls may come from any executor. The core thread runs the
//! protocols, one thread writes the WAL, one runs the store, two flush and merge the store's
//! tables, and a few serve sockets. All of them end with the node.
//!
//! A node logs through `tracing`, to the global subscriber or to its own ([`Options::logger`]).
//!
//! # Limits
//!
//! - Without [`Options::keys`] or [`Options::secret`], connections are neither encrypted nor
//!   authenticated, and nodes listen only on loopback addresses unless [`Options::insecure`] is
//!   set.
//! - An open scan pins a snapshot of the store. The snapshot's disk space is not reclaimed until
//!   the scan ends.
//!
//! # Source
//!
//! A module imports only from its own layer and from lower ones.
//!
//! | layer | module | contents |
//! |---|---|---|
//! | 0 | `sys` | clocks, locks, mailboxes, panics, file descriptors, simulated hosts |
//! | 0 | [`security`] | mutual TLS, keys, sealed datagrams |
//! | 1 | `error` | error types, and the remedies in their messages |
//! | 2 | `logger` | the destination of a node's log output |
//! | 2 | `options` | configuration, addresses, custom transports, checks before a start |
//! | 2 | `data_dir` | the data directory and its marker files |
//! | 3 | `net` | sockets, send queues, UDP |
//! | 4 | `shared` | state shared by a node's threads: inbox, calls in flight, events |
//! | 5 | `wal` | the write-ahead log (WAL): its thread and files |
//! | 5 | `store` | the store, an LSM tree, and its threads |
//! | 6 | `node` | [`Node`], its threads and connections, and the engine that runs core |
//! | 6 | `partition` | key-value partitions, scans and watches |
//! | 6 | `semaphore` | semaphores, locks and elections |
//! | 6 | `transaction` | transactions |
//! | 6 | `topic` | topics, procs, processors and job queues |
//! | 6 | `request` | requests, handlers and streams |
//! | 6 | `ring` | the hash ring: key ownership and its changes |
//! | 7 | [`backup`] | backup, restore and recovery |
//! | 7 | `json` | JSON in values, records, requests and jobs, with the feature of this name |
//! | 7 | `status_json` | the JSON of statuses that the C library and the command share |
//! | 7 | `simulation` | applications on simulated hosts, with the feature of this name |
//! | 7 | `bench` | internals exposed to the library's own benchmarks |

pub mod backup;
#[cfg(feature = "__bench")]
#[doc(hidden)]
pub mod bench;
mod data_dir;
mod error;
#[cfg(feature = "json")]
mod json;
mod logger;
mod net;
mod node;
mod options;
mod partition;
mod request;
mod ring;
pub mod security;
mod semaphore;
mod shared;
#[cfg(feature = "simulation")]
pub mod simulation;
#[cfg(feature = "json")]
#[doc(hidden)]
pub mod status_json;
mod store;
mod sys;
mod topic;
mod transaction;
mod wal;

pub use crate::error::incomplete::Incomplete;
pub use crate::error::input::InvalidInput;
pub use crate::partition::keys::expires_at;
pub use bytes::Bytes;
pub use error::operation::Operation;
pub use error::proc_warnings::{explain_disabled, explain_ignored_offset};
pub use error::{Error, OpenError, ScanError, SemaphoreError, explain};
#[cfg(feature = "json")]
pub use json::Json;
#[doc(hidden)]
pub use logger::is_hidden;
pub use net::listen::Listening;
pub use net::{Connections, DatagramCounts};
pub use node::Node;
pub use node::activity::Activity;
pub use node::compaction::{Compaction, DiskUsage};
pub use node::diagnostics::Diagnostics;
pub use node::metrics::Metrics;
pub use node::view::{Member, View};
pub use options::address::{AddressError, parse_address};
pub use options::file::NodeConfig;
#[doc(hidden)]
pub use options::preflight::{SHARDS_ADVISED, explain_many_shards};
pub use options::transport::{Acceptor, Connection, Pending, Transport};
#[doc(hidden)]
pub use options::units;
pub use options::{Data, Options};
pub use partition::scan::{Item, Range, Scan};
pub use partition::watch::{Watch, WatchError};
pub use partition::{Compared, Info, Local, Partition, Value};
pub use request::{
    Call, Canceller, HandleError, HandlerError, Incoming, Request, Response, StreamReader,
    StreamWriter,
};
pub use ring::{Track, Tracked};
#[doc(hidden)]
pub use ring_core::call::ClaimWish;
pub use ring_core::call::{
    AHEAD_RUN_TIME, Action, ClaimRequest, Claimed, Conflict, Consistency, Delivery, Failure,
    GivenOptions, KeyAction, KeyLife, Reply, SemaphoreAction, Source, TopicAction,
    TransactionAction,
};
pub use ring_core::config::{ConfigError, Detector, Limits, Timers};
pub use ring_core::disk::{DiskFull, DiskLevel, DiskSpace};
pub use ring_core::error::Refused;
pub use ring_core::event::{Event, Halt, MemberChange, Peer};
pub use ring_core::ids::{
    Boot, ClusterId, CursorId, GroupId, LogIndex, MemberId, ReplicaId, RequestId, Revision, Term,
    Token,
};
pub use ring_core::membership::{Counters as GossipCounts, State as MemberState};
pub use ring_core::node::Unready;
pub use ring_core::raft::Loss;
pub use ring_core::raft::message::Replica;
pub use ring_core::raft::message::Role;
pub use ring_core::registry::genesis::{Founder, Founder as InitialMember};
pub use ring_core::registry::{Assignment, ChangeRefused, Registered, Standing, Table, Zones};
pub use ring_core::request::{
    Broken, Failure as RequestFailure, Large, RequestName, STREAM_WINDOW, Waited, Way,
};
pub use ring_core::ring::{Placement, RingEvent, SLOTS, TrackError, slot_of};
pub use ring_core::shard::command::{Change, Changed, Expect};
pub use ring_core::shard::kv::command::{Expiry, KeyCommand, KeyError, Write};
pub use ring_core::shard::kv::query::Ttl;
pub use ring_core::shard::semaphore::command::{
    Holder, Kind, SemaphoreAnswer, SemaphoreInfo, SemaphoreOutcome, Want,
};
pub use ring_core::shard::topic::ProcCounts;
pub use ring_core::shard::topic::command::{
    DEDUPE_WINDOW_DEFAULT, Dedupe, Due, Excess, OnMaxReclaims, ProcOp, ProcRules, Publish, Receipt,
    Retention, TopicCommand, TopicError, TopicOp, TopicOutcome,
};
pub use ring_core::shard::topic::headers::Headers;
pub use ring_core::shard::topic::id::{ClaimId, ClaimToken, LogId, Offset, Position, ScheduleId};
pub use ring_core::shard::topic::job::cron::{CronSpec, Recurrence};
pub use ring_core::shard::topic::job::options::{
    KeyLimits, KeySettings, QueueOptions, QueueSettings, Rate,
};
pub use ring_core::shard::topic::job::query::{
    JobCounts, JobCursor, JobState, JobTotals, KeyStatus, QueueStatus, ScheduleStatus,
};
pub use ring_core::shard::topic::options::Backoff;
pub use ring_core::shard::topic::query::{
    LastFailure, Log, ProcInfo, ProcStatus, RecordPage, ScheduleInfo, Timeouts, TopicAnswer,
    TopicInfo, TopicQuery, TopicStatus,
};
pub use ring_core::shard::transaction::TransactionCounts;
pub use ring_core::shard::transaction::command::{InDoubt, LockedKey, Op, OpenTransactions, TxnId};
pub use ring_core::wire::message::{GroupStatus, MemberStatus, Refusal};
pub use security::{Denied, Keys, KeysError, Right, Right as Permission, Secret};
pub use semaphore::{Election, Holding, Leader, Lease, Lock, Observer, Semaphore};
pub use shared::calls::CallCounts;
pub use shared::events::Events;
pub use shared::meters::Histogram;
pub use store::{DirectoryProblem, DirectoryReport, TableReport, inspect_directory};
pub use sys::fd_limit::raise_descriptor_limit;
#[doc(hidden)]
pub use topic::job::calendar::BUNDLED_CALENDAR;
pub use topic::job::{
    Added, Job, JobError, JobFilter, JobInfo, JobOptions, JobPage, Jobs, KeyPage, Payload, Queue,
    QueueKey, Schedule, Worker, WorkerOptions,
};
pub use topic::{
    Appends, Claim, CommitOptions, Committed, Logs, Proc, ProcOptions, ProcSettings, Processor,
    ProcessorOptions, ProcessorSettings, Prune, Record, RecordId, Records, Subscription, Topic,
    WorstProcs, Written, work,
};
pub use tracing::Dispatch;
pub use transaction::Transaction;
