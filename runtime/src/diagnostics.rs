//! Reports on the state of a cluster, for monitoring and for tools.
//!
//! | subject | call | report |
//! |---|---|---|
//! | the whole cluster | [`verdict`](crate::Node::verdict) | [`Verdict`] |
//! | this node | [`metrics`](crate::Node::metrics) | [`Metrics`] |
//! | a member and its replicas | [`status`](crate::Node::status) | [`MemberStatus`] |
//! | latencies, throughput and sickness | [`activity`](crate::Node::activity) | [`Activity`] |
//! | each shard's size and calls | [`shard_loads`](crate::Node::shard_loads) | [`ShardLoad`] |
//! | a member's disk | [`disk_usage`](crate::Node::disk_usage) | [`DiskUsage`] |
//! | the placement of shards | [`registry`](crate::Node::registry) | [`Table`] |
//! | a partition | [`info`](crate::Partition::info) | [`Info`] |
//! | a semaphore | [`read`](crate::Semaphore::read) | [`SemaphoreInfo`] |
//! | a topic | [`status`](crate::Topic::status) | [`TopicStatus`] |
//! | a proc | [`status`](crate::Proc::status) | [`ProcStatus`] |
//! | a queue | [`status`](crate::Queue::status) | [`QueueStatus`] |
//! | a data directory | [`inspect_directory`] | [`DirectoryReport`] |

pub use ring_core::disk::{DiskLevel, DiskSpace};
pub use ring_core::ids::{Boot, GroupId, LogIndex, ReplicaId, Term};
pub use ring_core::membership::Counters as GossipCounts;
pub use ring_core::node::{Sickness, Transfer, TransferPhase};
pub use ring_core::raft::Loss;
pub use ring_core::raft::message::Replica;
pub use ring_core::raft::message::Role;
pub use ring_core::registry::genesis::Founder as InitialMember;
pub use ring_core::registry::{Assignment, Registered, Standing, Table, Zones};
pub use ring_core::shard::semaphore::command::{Holder, Kind, SemaphoreInfo};
pub use ring_core::shard::task::BudgetTotals;
pub use ring_core::shard::topic::ProcCounts;
pub use ring_core::shard::topic::command::{Excess, Retention};
pub use ring_core::shard::topic::job::cron::{CronSpec, Recurrence};
pub use ring_core::shard::topic::job::options::{KeyLimits, QueueOptions};
pub use ring_core::shard::topic::job::query::{
    JobCounts, JobTotals, KeyStatus, QueueStatus, ScheduleStatus,
};
pub use ring_core::shard::topic::options::Backoff;
pub use ring_core::shard::topic::query::{
    LastFailure, ProcInfo, ProcStatus, ScheduleInfo, Timeouts, TopicInfo, TopicStatus,
};
pub use ring_core::shard::transaction::TransactionCounts;
pub use ring_core::shard::transaction::command::{InDoubt, LockedKey, OpenTransactions, TxnId};
pub use ring_core::wire::message::{GroupStatus, MemberStatus};

pub use crate::error::refusal::{explain, explain_refused};
pub use crate::net::{Connections, DatagramCounts};
pub use crate::node::activity::Activity;
pub use crate::node::compaction::{Compaction, DiskUsage};
pub use crate::node::diagnostics::Diagnostics;
pub use crate::node::load::ShardLoad;
pub use crate::node::metrics::Metrics;
pub use crate::node::transfers::explain_transfer;
pub use crate::node::view::View;
pub use crate::partition::{Budget, Info};
pub use crate::state::calls::CallCounts;
pub use crate::state::meters::Histogram;
pub use crate::store::{DirectoryProblem, DirectoryReport, TableReport, inspect_directory};
pub use crate::verdict::{Level, Verdict};
