//! An embeddable clustering library: SWIM membership, a hash ring, Raft-replicated key-value
//! partitions, two-phase-commit transactions, semaphores with fencing tokens, topics and job
//! queues.
//!
//! A program that opens a [`Node`] is a cluster member. There is no server or coordinator to
//! install. A single member is its own majority, so every feature works on disk without a network.
//! Three members form a cluster that survives the loss of any one of them, with the same API.
//!
//! ```
//! use libring::{Data, Node, Options};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // In memory, for this example; by default the data is in the directory `ring-data`.
//!     let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await?;
//!     node.partition("fruit").put("apple", "red").await?;
//!     Ok(node.close().await?)
//! }
//! ```
//!
//! For a cluster of three, set `members` to the same three names and addresses on every member, and
//! give each its own name and data directory. A program that only makes calls is a client: set
//! `client: true` and `join`. Several processes of one machine can [share](Options::shared) a
//! member.
//!
//! If your program uses rustls, read [Adding the crate](#adding-the-crate) first.
//!
//! # A tour
//!
//! A node runs six state machines, and job queues on top of the last one.
//!
//! ## Membership
//!
//! Members detect each other's failures with SWIM. [`Node::members`] lists them, and [`Events`]
//! reports the changes.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
//! # let node = libring::Node::open(options).await?;
//! for member in node.members() {
//!     println!("{} at {} is {:?}", member.name, member.address, member.state);
//! }
//! # assert_eq!(node.members().len(), 1);
//! # Ok(node.close().await?) }
//! ```
//!
//! ## The hash ring
//!
//! The ring assigns each key to a live member, its owner. A [`Request`] runs a handler there, and a
//! [`Track`] reports when a key moves. Members can disagree about an owner during a failure, so use
//! a lock for mutual exclusion.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
//! # let node = libring::Node::open(options).await?;
//! use libring::{Incoming, Request};
//!
//! node.handle("shout", |request: Incoming| async move {
//!     Ok(request.body().to_ascii_uppercase())
//! })?;
//! let response = node.request("room-7", Request::new("shout").body("hello")).await?;
//! assert_eq!(response.body, "HELLO");
//! # Ok(node.close().await?) }
//! ```
//!
//! ## Keys and values
//!
//! A [`Partition`] is an ordered map that Raft replicates. A [`Scan`] reads a range of its keys,
//! and a [`Watch`] follows their changes.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
//! # let node = libring::Node::open(options).await?;
//! let fruit = node.partition("fruit");
//! let mut watch = fruit.watch(libring::Range::prefix("p")).await?;
//! fruit.put("plum", "blue").await?;
//!
//! assert_eq!(fruit.get("plum").await?.expect("just written").value, "blue");
//! assert_eq!(watch.next().await?.key, "plum");
//! # Ok(node.close().await?) }
//! ```
//!
//! ## Transactions
//!
//! A [`Transaction`] changes any partitions, topics and queues atomically, with two-phase commit.
//! [`Node::transact`] runs its closure again if a read has become stale.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
//! # let node = libring::Node::open(options).await?;
//! node.partition("open").put("17", "plums").await?;
//! node.transact(async |t| {
//!     if let Some(order) = t.get("open", "17").await? {
//!         t.delete("open", "17");
//!         t.put("shipped", "17", order);
//!     }
//!     Ok::<_, libring::Error>(())
//! })
//! .await?;
//! assert!(node.partition("shipped").get("17").await?.is_some());
//! # Ok(node.close().await?) }
//! ```
//!
//! ## Semaphores, locks and elections
//!
//! A [`Semaphore`], a [`Lock`] and an [`Election`] each grant a [`Lease`] with a fencing token. The
//! node renews the lease until it is released or dropped.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
//! # let node = libring::Node::open(options).await?;
//! let lock = node.lock("backup");
//! let lease = lock.exclusive().await?;
//! assert!(lock.try_exclusive().await?.is_none());
//! lease.release().await?;
//! # Ok(node.close().await?) }
//! ```
//!
//! ## Topics
//!
//! A [`Topic`] is a replicated sequence of records. [`Records`] reads or follows it, a [`Proc`]
//! stores a consumer's progress, and a [`Processor`] turns its records into those of other topics,
//! exactly once.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
//! # let node = libring::Node::open(options).await?;
//! let clicks = node.topic("clicks");
//! clicks.commit("/home").await?;
//!
//! let mut tail = clicks.tail(libring::Offset::All).await?;
//! assert_eq!(tail.next().await?.expect("a tail has no end").body, "/home");
//! # Ok(node.close().await?) }
//! ```
//!
//! ## Job queues
//!
//! A [`Queue`] delivers each job to a [`Worker`] on any node, with retries, delays, priorities,
//! rate limits and [schedules](Schedule).
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
//! # let node = libring::Node::open(options).await?;
//! use libring::{Job, WorkerOptions};
//!
//! let mails = node.queue::<String>("mails");
//! mails.add("Welcome, Ada".into()).await?;
//!
//! let send = |job: Job<String>| async move {
//!     println!("sending {}", job.data);
//!     Ok(())
//! };
//! let worker = mails.work(WorkerOptions::new(), send).await?;
//! mails.wait_until_done(std::time::Duration::from_secs(60)).await?;
//! worker.stop().await;
//! # Ok(node.close().await?) }
//! ```
//!
//! # Adding the crate
//!
//! | feature | adds |
//! |---|---|
//! | `json` | JSON for values, records, requests and jobs |
//! | `simulation` | the module `simulation`, which tests a program in virtual time, under faults |
//! | `fork-safe` | locks that let a child of `fork()` open a node while its parent has one |
//!
//! **rustls.** libring enables the provider `aws_lc_rs` of rustls 0.23. If your program or another
//! dependency enables `ring`, rustls has no default provider, and `ClientConfig::builder()` and
//! `ServerConfig::builder()` panic. Install either provider at the start of `main`. libring neither
//! uses nor sets this default.
//!
//! ```
//! let provider = rustls::crypto::aws_lc_rs::default_provider(); // or `crypto::ring`
//! provider.install_default().expect("no provider is installed yet");
//! ```
//!
//! **Profiles.** Cargo builds libring with your program's profiles. Set `opt-level = 2` under
//! `[profile.dev.package."*"]`, especially for simulations.
//!
//! # Guarantees
//!
//! - Calls on a [`Partition`] are linearizable unless documented otherwise. With [`Data::Dir`], an
//!   acknowledged write survives a power loss on any minority of the members. If all members lose
//!   power, the write is available again once they restart.
//! - A call ends within its deadline. By default a campaign in an election and the opening of a
//!   member have none, and watches, observers, tails and workers wait through any outage. Backups
//!   and restores have no overall deadline.
//! - After an error, [`Error::is_outcome_unknown`] reports whether the call may have taken effect
//!   or certainly did not. [`Error::kind`] gives the class of the error.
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
//!   authenticated, and members listen only on loopback addresses and admit only their own user and
//!   root, unless [`Options::insecure`] is set. On macOS they admit every user.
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
//! | 0 | `key` | the arguments that calls accept as a key |
//! | 1 | `error` | error types, and the remedies in their messages |
//! | 2 | `logger` | the destination of a node's log output |
//! | 2 | `options` | configuration, URLs, addresses, custom transports, checks before a start |
//! | 2 | `data_dir` | the data directory and its marker files |
//! | 3 | `net` | sockets, send queues, UDP |
//! | 4 | `state` | state shared by a node's threads: inbox, calls in flight, events |
//! | 5 | `wal` | the write-ahead log (WAL): its thread and files |
//! | 5 | `store` | the store, an LSM tree, and its threads |
//! | 6 | `node` | [`Node`], its threads and connections, and the engine that runs core |
//! | 6 | `partition` | key-value partitions, scans, watches and mirrors |
//! | 6 | `semaphore` | semaphores, locks and elections |
//! | 6 | `transaction` | transactions |
//! | 6 | `topic` | topics, procs, processors and job queues |
//! | 6 | `request` | requests, handlers and streams |
//! | 6 | `ring` | the hash ring: key ownership and its changes |
//! | 6 | `verdict`, `survey` | a cluster's health: the call, and its queries and diagnosis |
//! | 6 | `text` | numbers, names and lists as messages show them |
//! | 7 | [`backup`] | backup, restore and recovery |
//! | 7 | `json` | JSON in values, records, requests and jobs, with the feature of this name |
//! | 7 | `sans_io` | the store and the files of the C library's sans-IO member |
//! | 7 | `status_json` | the JSON of statuses that the C library and the command share |
//! | 7 | `simulation` | applications on simulated hosts, with the feature of this name |
//! | 7 | [`diagnostics`], [`errors`], [`raw`], [`transport`] | re-exports only |
//! | 7 | `bench` | internals exposed to the library's own benchmarks |
#![warn(clippy::disallowed_types)]

pub mod backup;
#[cfg(feature = "__bench")]
#[doc(hidden)]
pub mod bench;
mod data_dir;
pub mod diagnostics;
mod error;
pub mod errors;
#[cfg(feature = "json")]
mod json;
mod key;
mod logger;
mod net;
mod node;
mod options;
mod partition;
pub mod raw;
mod request;
mod ring;
#[cfg(feature = "__sans-io")]
#[doc(hidden)]
pub mod sans_io;
pub mod security;
mod semaphore;
#[cfg(feature = "simulation")]
pub mod simulation;
mod state;
#[cfg(feature = "json")]
#[doc(hidden)]
pub mod status_json;
mod store;
#[doc(hidden)]
pub mod survey;
mod sys;
#[doc(hidden)]
pub mod text;
mod topic;
mod transaction;
pub mod transport;
mod verdict;
mod wal;

pub use crate::partition::keys::expires_at;
pub use bytes::Bytes;
pub use error::mirror::MirrorError;
pub use error::open::OpenError;
pub use error::reader::{ScanError, WatchError};
pub use error::{Error, Result};
#[cfg(feature = "json")]
pub use json::Json;
pub use key::IntoKey;
pub use node::Node;
pub use node::builder::NodeBuilder;
pub use node::view::Member;
pub use options::file::NodeConfig;
#[doc(hidden)]
pub use options::file::misplaced;
#[doc(hidden)]
pub use options::units;
#[doc(hidden)]
pub use options::url;
pub use options::{Data, Options};
pub use partition::mirror::{Mirror, MirrorItems, MirrorOptions};
pub use partition::scan::{Item, Range, Scan};
pub use partition::watch::Watch;
pub use partition::{Compared, Local, Partition, Value};
pub use request::{
    Call, Canceller, HandlerError, Incoming, Request, Response, StreamReader, StreamWriter,
};
pub use ring::{Track, Tracked};
pub use ring_core::call::{Conflict, Consistency, Failure};
pub use ring_core::config::{Detector, Limits, Timers};
pub use ring_core::error::{ErrorKind, Refused};
pub use ring_core::event::{Event, Halt, MemberChange, Peer};
pub use ring_core::ids::{ClusterId, MemberId, Revision, Token};
pub use ring_core::membership::State as MemberState;
pub use ring_core::node::Unready;
pub use ring_core::request::{RequestName, Way};
pub use ring_core::ring::{Placement, RingEvent, SLOTS, slot_of};
pub use ring_core::shard::command::{Change, Changed, Expect};
pub use ring_core::shard::kv::command::{Expiry, Write};
pub use ring_core::shard::kv::query::{Lifetime, Ttl};
pub use ring_core::shard::topic::command::OnMaxReclaims;
pub use ring_core::shard::topic::headers::Headers;
pub use ring_core::shard::topic::id::{ClaimToken, LogId, Offset, Position, ScheduleId};
pub use ring_core::shard::topic::job::options::{KeySettings, QueueSettings, Rate};
pub use ring_core::shard::topic::job::query::{JobCursor, JobState};
pub use ring_core::shard::topic::job::view::{Child, ChildCounts, ChildOutcome, ChildPage};
pub use ring_core::shard::topic::query::Log;
#[doc(inline)]
pub use security::{Keys, Right as Permission, Secret};
pub use semaphore::{Election, Holding, Leader, Lease, Lock, Observer, Semaphore};
pub use state::events::Events;
pub use sys::fd_limit::raise_descriptor_limit;
pub use sys::fork::close_inherited;
pub use topic::job::{
    Added, FailedAttempt, Job, JobError, JobFilter, JobInfo, JobOptions, JobPage, Jobs, KeyPage,
    Payload, Queue, QueueKey, Schedule, TakenJob, Worker, WorkerOptions,
};
pub use topic::work::JobReporter;
pub use topic::{
    Claim, CommitOptions, Committed, Logs, Proc, ProcOptions, ProcSettings, Processor,
    ProcessorSettings, Prune, Record, RecordId, Records, Subscription, Topic,
};
pub use tracing::Dispatch;
pub use transaction::Transaction;

// Items for the command and the C library.
#[doc(hidden)]
pub use data_dir::other_tools::{ignore_in_git, is_placeholder};
#[doc(hidden)]
pub use logger::is_hidden;
#[doc(hidden)]
pub use node::report;
#[doc(hidden)]
pub use options::preflight::{SHARDS_ADVISED, explain_many_shards};
#[doc(hidden)]
pub use topic::job::calendar::BUNDLED_CALENDAR;
