//! One library that makes a program a member of a cluster.
//!
//! A program that opens a [`Node`] is a member: no server to install, no coordinator. Alone it is
//! its own majority, and everything works, on disk, without a network. With two more it is a
//! cluster that survives the loss of any one of them, and no call changes.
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
//! Three members are the same with `members` set to the same three names and addresses on all of
//! them, each with its own name and directory. A program that only wants to call is a client:
//! `client: true` and `join`.
//!
//! # Promises
//!
//! - Calls on a [`Partition`] are linearizable unless they say otherwise. An acknowledged write
//!   survives power loss of any minority and, after restart, of all members (with [`Data::Dir`]).
//! - Every call ends within its deadline. After an error the caller knows whether the call
//!   certainly did not happen or may have: [`Error::is_outcome_unknown`].
//! - Memory is bounded: calls in flight, messages from peers, queues to peers. Past a limit a call
//!   is refused with [`Refused::Full`], a peer waits in its socket, or its connection is closed.
//! - A member that cannot keep its promises (its disk failed, its directory was rolled back) halts:
//!   it writes nothing more, answers every call, and says why: [`Node::halted`].
//!
//! # Threads
//!
//! A node has its own threads, so that calls may come from any executor: one decides (the core
//! thread), one writes the log, one works on the store and one helps it, and few serve sockets. All
//! of them end with the node.
//!
//! A node logs by `tracing`: to the subscriber of the process, or to its own ([`Options::logger`]).
//!
//! # Limits
//!
//! - Without [`Options::keys`] or [`Options::secret`] connections are neither encrypted nor
//!   authenticated, and nodes listen on loopback addresses only, unless [`Options::insecure`] is
//!   set.
//! - The store holds open scans' snapshots; what they see is not reclaimed before they end.
//!
//! # Source
//!
//! The modules in reading order: each builds on those above it. From `request` on they name each
//! other. The inbox carries values of `net`, `request` and `ring`, which have files of their own.
//!
//! | module | what it is |
//! |---|---|
//! | `scarce`, `descriptors` | file descriptors: waiting for one, and who gets the last |
//! | `advice`, `error`, `proc_warnings` | what can go wrong, and the way out |
//! | `operation`, `rejections` | the name of a call for messages; connections that were rejected |
//! | `coop` | awaiting tokio's channels on any executor |
//! | `address`, `transport`, [`security`], `options` | what a node is told at its start |
//! | `clock`, `locks`, `logger`, `mailbox`, `own`, `panics` | what its threads are made of |
//! | `directory`, `closed`, `forgotten` | the data directory, and two notes that stand in it |
//! | `checks` | what is checked before a start |
//! | `held` | what a node holds of semaphores, locks and elections |
//! | `inbox` | what reaches core, and which thread runs core when |
//! | `calls` | calls in flight |
//! | `events` | events, and what the node shows because of them |
//! | `shared` | what all threads of a node share |
//! | `log`, `store` | the threads that write, and their files |
//! | `net`, `listening` | connections and datagrams, and where a member listens |
//! | `metrics` | numbers about a node, also over HTTP |
//! | `compaction` | bytes on disk, and compaction on request |
//! | `request` | requests, their handlers and streams |
//! | `engine`, `starting`, `threads` | core at work, and how a node's threads start and stop |
//! | `node`, `view`, `submit` | the node: its handle, what it sees, what bindings call |
//! | `diagnostics` | the cause of a failed call, and whether a stream retries it |
//! | `replication` | the number of replicas |
//! | `partition`, `scan`, `watch` | replicated maps |
//! | `semaphore` | semaphores, locks and elections |
//! | `transaction` | changes that happen together |
//! | `topic` | topics, procs and processors |
//! | [`backup`] | backups, restores and recovery |
//! | `ring` | who owns a key, and word of when that changes |
//! | `bench` | parts for the library's own benchmarks |

mod address;
mod advice;
pub mod backup;
#[cfg(feature = "__bench")]
#[doc(hidden)]
pub mod bench;
mod calls;
mod checks;
mod clock;
mod closed;
mod compaction;
mod coop;
mod descriptors;
mod diagnostics;
mod directory;
mod engine;
mod error;
mod events;
mod forgotten;
mod held;
mod inbox;
mod listening;
mod locks;
mod log;
mod logger;
mod mailbox;
mod metrics;
mod net;
mod node;
mod operation;
mod options;
mod own;
mod panics;
mod partition;
mod proc_warnings;
mod rejections;
mod replication;
mod request;
mod ring;
mod scan;
mod scarce;
pub mod security;
mod semaphore;
mod shared;
mod starting;
mod store;
mod submit;
mod threads;
mod topic;
mod transaction;
mod transport;
mod view;
mod watch;

pub use address::{AddressError, parse_address};
pub use bytes::Bytes;
pub use calls::CallCounts;
pub use compaction::{Compaction, DiskUsage};
pub use descriptors::raise_descriptor_limit;
pub use diagnostics::Diagnostics;
pub use error::{Error, OpenError, ScanError, SemaphoreError, explain};
pub use events::Events;
pub use listening::Listening;
#[doc(hidden)]
pub use logger::is_hidden;
pub use metrics::Metrics;
pub use net::{Connections, DatagramCounts};
pub use node::Node;
pub use operation::Operation;
pub use options::{Data, Options};
pub use partition::{Compared, Info, Local, Partition, Value};
pub use proc_warnings::{explain_disabled, explain_ignored_offset};
pub use request::{
    Call, Canceller, HandleError, HandlerError, Incoming, Request, Response, StreamReader,
    StreamWriter,
};
pub use ring::{Track, Tracked};
pub use ring_core::config::{ConfigError, Detector, Limits, Timers};
pub use ring_core::directory::{Assignment, ChangeRefused, Registered, Standing, Table};
pub use ring_core::genesis::Founder;
pub use ring_core::ids::{
    Boot, ClusterId, CursorId, GroupId, LogIndex, MemberId, ReplicaId, RequestId, Revision, Term,
    Token,
};
pub use ring_core::io::{
    Action, ClaimWish, Claimed, Conflict, Consistency, Event, Failure, GivenOptions, Halt, KeyLife,
    MemberChange, Peer, Refused, Reply, SemaphoreAction, Source, TopicAction, TransactionAction,
};
pub use ring_core::membership::{Counters as GossipCounts, State as MemberState};
pub use ring_core::raft::Loss;
pub use ring_core::raft::message::Replica;
pub use ring_core::request::{
    Broken, Failure as RequestFailure, Large, RequestName, STREAM_WINDOW, Waited, Way,
};
pub use ring_core::ring::{Placement, RingEvent, SLOTS, TrackError, slot_of};
pub use ring_core::shard::command::{Change, Changed, Expect};
pub use ring_core::shard::semaphore::command::{
    Holder, Kind, SemaphoreAnswer, SemaphoreInfo, SemaphoreOutcome, Want,
};
pub use ring_core::shard::topic::ProcCounts;
pub use ring_core::shard::topic::command::{
    Excess, OnMaxReclaims, ProcOp, ProcRules, Retention, TopicCommand, TopicError, TopicOp,
    TopicOutcome,
};
pub use ring_core::shard::topic::id::{ClaimId, ClaimToken, LogId, Offset, Position};
pub use ring_core::shard::topic::query::{Log, ProcInfo, TopicAnswer, TopicInfo, TopicQuery};
pub use ring_core::shard::transaction::TransactionCounts;
pub use ring_core::shard::transaction::command::{InDoubt, LockedKey, Op, OpenTransactions, TxnId};
pub use ring_core::wire::message::{GroupStatus, MemberStatus, Refusal, Role};
pub use scan::{Item, Range, Scan};
pub use security::{Denied, Keys, KeysError, Right, Secret};
pub use semaphore::{Election, Holding, Leader, Lease, Lock, Observer, Semaphore};
pub use store::{DirectoryProblem, DirectoryReport, TableReport, inspect_directory};
pub use topic::{
    Appends, Claim, Logs, Proc, ProcOptions, Processor, ProcessorOptions, Prune, Subscription,
    Topic,
};
pub use tracing::Dispatch;
pub use transaction::Transaction;
pub use transport::{Acceptor, Connection, Pending, Transport};
pub use view::{Member, View};
pub use watch::{Watch, WatchError};
