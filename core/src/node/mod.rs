//! One member: where the machines meet.
//!
//! | file | what it does |
//! |---|---|
//! | `group_set.rs` | a set of groups |
//! | `rate_limit.rs` | limits a rate of bytes |
//! | `link` | the state of connections, and the handshake |
//! | `replica` | one Raft replica, with the calls that wait for it |
//! | `mod.rs` | the node's state, inputs and next deadline |
//! | `start.rs` | builds a node from its configuration and durable state |
//! | `peers.rs` | admits and rejects peers; runs the bootstrap from a fixed list |
//! | `dispatch.rs` | routes each received message to its handler |
//! | `bootstrap.rs` | runs the bootstrap by peer discovery |
//! | `names.rs` | maps host names in `join` to members |
//! | `shards.rs` | the number of shards, and how the initial members agree on it |
//! | `membership.rs` | runs the failure detector, and emits member events |
//! | `ring.rs` | finds the owner of a key |
//! | `registry.rs` | runs the registry controller, and applies the registry's table |
//! | `replication.rs` | calls that read and set the number of replicas |
//! | `version.rs` | the newest entry version that all members support |
//! | `groups.rs` | drives the replicas: effects, snapshots, Raft log compaction |
//! | `data_loss.rs` | reports duplicate members and lost acknowledged writes |
//! | `transfer.rs` | throttles outgoing snapshots |
//! | `wal.rs` | compacts the WAL on request |
//! | `writes.rs` | the leader's side of writes |
//! | `rounds.rs` | batches the proposals of all leaders on this member |
//! | `reads.rs` | queries that this member has received and not yet answered |
//! | `stale_reads.rs` | reads from a local replica, and the bound on their staleness |
//! | `responses.rs` | outgoing responses, and repeated queries |
//! | `calls.rs` | checks the application's calls against limits, and finds their shards |
//! | `requests.rs` | requests to owners and leaders |
//! | `semaphore.rs` | calls on semaphores, locks, elections and ephemeral keys |
//! | `transaction.rs` | runs the steps of transactions |
//! | `topic.rs` | calls on topics and procs |
//! | `turn.rs` | ends a turn: timers, the WAL batch, outgoing messages |
//! | `view.rs` | read-only accessors |

mod bootstrap;
mod calls;
mod data_loss;
mod dispatch;
mod group_set;
mod groups;
mod link;
mod membership;
mod names;
mod peers;
mod rate_limit;
mod reads;
mod registry;
pub(crate) mod replica;
mod replication;
mod requests;
mod responses;
mod ring;
mod rounds;
mod semaphore;
mod shards;
mod stale_reads;
mod start;
#[cfg(test)]
mod tests;
mod topic;
mod transaction;
mod transfer;
mod turn;
mod version;
mod view;
mod wal;
mod writes;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use crate::bootstrap::discovery::Discovery;
use crate::bootstrap::fixed::Bootstrap;
use crate::config::Config;
use crate::event::{Event, Halt};
use crate::ids::{Boot, CursorId, GroupId, LogSeq, MemberId, ReadId, RequestId};
use crate::io::{Input, Output, Wakeup};
use crate::raft::message::{Beat, BeatAnswer};
use crate::registry::genesis::Genesis;
use crate::registry::{ChangeRefused, Director, Table};
use crate::request::Requests;
use crate::ring::RingView;
use crate::rng::Rng;
use crate::router::Router;
use crate::semaphore::{CallPurpose, Leases};
use crate::shard::task::StoreDone;
use crate::store::StoreState;
use crate::time::{Instant, Now};
use crate::topic::consumer::{self, Consumer};
use crate::topic::subscriptions::Subscriptions;
use crate::transaction::coordinator::{self, Coordinator};
use crate::transaction::resolver::{self, Resolver};
use crate::wal::Log;
use crate::wal::record::{Checkpoint, GroupCheckpoint, Record};
use crate::wire::message::{BeatOf, Message};
use bootstrap::DiscoveryState;
use data_loss::Losses;
use group_set::GroupSet;
use link::Links;
use membership::Alive;
use reads::{OpenScan, Reads};
use replica::Group;
use replication::Replicating;
use responses::Responses;
use rounds::Rounds;
use transfer::Transfers;
use version::Versions;

pub use ring::Awaited;
pub(crate) use stale_reads::Freshness;
pub use start::{Restored, StartError};
pub use view::View;

/// One member of a cluster (or a client), as a state machine.
///
/// Invariants, checked by [`Node::check`]:
/// 1. Every group's own (see [`crate::raft::Raft`]), and those of links and calls.
/// 2. A promise is held under the last batch that has a record of its replica, and that batch is not stored.
/// 3. Only a founded node has groups; a client never has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    config: Config,
    me: MemberId,
    boot: Boot,
    /// What was drawn at the starts before this one.
    earlier: Vec<u32>,
    birth: u64,
    started: Instant,
    rng: Rng,
    /// Members by id: name and address.
    members: BTreeMap<MemberId, (String, String)>,
    /// The starts in which peers were let in last.
    boots: BTreeMap<MemberId, Boot>,
    /// The batch with which the last of them is durable that is to be.
    boots_at: LogSeq,
    /// Members that joined and are not registered any more: their starts stay known. At most [`FORMER_MAX`].
    former: BTreeSet<MemberId>,
    bootstrap: Bootstrap,
    /// The batch that makes the genesis durable.
    genesis_at: Option<LogSeq>,
    /// While this member looks for others to found a cluster with.
    discovery: Option<Discovery>,
    discovery_state: DiscoveryState,
    /// The number of shards until there is a genesis. Never 0.
    bootstrap_shards: u32,
    genesis: Option<Genesis>,
    log: Log,
    /// Nothing is said before this batch, which holds this start's counter, is durable.
    awake_at: Option<LogSeq>,
    links: Links,
    router: Router,
    groups: BTreeMap<GroupId, Group>,
    /// Where the store stood when this member was started.
    store: BTreeMap<GroupId, StoreState>,
    deadlines: BTreeSet<(Instant, GroupId)>,
    dirty: GroupSet,
    touched: GroupSet,
    spare: groups::Spare,
    rounds: Rounds,
    records: Vec<Record>,
    /// Promises that wait for their batch.
    held: BTreeMap<LogSeq, Vec<(MemberId, Message)>>,
    /// Groups that wait for a batch.
    unstored: BTreeMap<LogSeq, GroupSet>,
    /// Messages of this node to itself.
    local: VecDeque<Message>,
    heartbeats: BTreeMap<MemberId, Vec<BeatOf<Beat>>>,
    heartbeat_responses: BTreeMap<MemberId, Vec<BeatOf<BeatAnswer>>>,
    outputs: Pending,
    next_heartbeat: Instant,
    next_hand_over: Instant,
    reads: Reads,
    responses: Responses,
    next_read: ReadId,
    /// When the replicas ask how fresh they are.
    next_confirm: Instant,
    transfers: Transfers,
    /// Scans that the store may keep a snapshot for.
    cursors: BTreeMap<CursorId, OpenScan>,
    /// Batches that are not stored, with their bytes.
    unstored_batches: VecDeque<(LogSeq, u64)>,
    unstored_bytes: u64,
    persist: Persist,
    /// Bytes of proposals that wait, over all groups, as each counted them at its last turn.
    proposals_bytes: usize,
    peer_faults: u64,
    halted: bool,
    /// The newest directory that this node was told of.
    table: Option<Table>,
    controller: Director,
    replicating: Replicating,
    /// The director has something to do.
    registry_due: bool,
    own: OwnCalls,
    /// Members that are connected, as they called themselves.
    connected_peers: BTreeMap<MemberId, ConnectedPeer>,
    /// Groups whose state the store has yet to forget.
    dropping: BTreeSet<GroupId>,
    /// Those of them for which the log has yet to say so durably, and in which batch it does.
    drops: VecDeque<(LogSeq, GroupId)>,
    departure: Departure,
    /// Why the directory did not let this member go the last time that it asked.
    stays: Option<ChangeRefused>,
    /// The application was told that this member, which joined, is up.
    is_up: bool,
    /// It was told that a majority is connected.
    is_ready: bool,
    /// More or fewer members are connected or registered than when that was counted.
    ready_due: bool,
    requests: Requests,
    ring: RingView,
    /// Other members are alive, or may be, than those of the ring.
    ring_due: bool,
    alive: Alive,
    losses: Losses,
    leases: Leases,
    coordinator: Coordinator,
    resolver: Resolver,
    consumer: Consumer,
    subscriptions: Subscriptions,
    versions: Versions,
    /// The wall clock at the last turn. It only goes into entries.
    wall_ms: u64,
}

/// Calls that the node makes of itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct OwnCalls {
    next: u64,
    /// Those whose answers are waited for, and what for.
    asked: BTreeMap<RequestId, Purpose>,
}

/// What a call that the node made of itself is for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Purpose {
    /// The director reads its table.
    ReadTable,
    /// It writes one.
    WriteTable,
    /// This call of the application reads the number of replicas.
    Replication(RequestId),
    /// Something about a lease.
    Lease(CallPurpose),
    /// A step of a transaction of this node.
    Transaction(coordinator::CallPurpose),
    /// A step that one of its replicas has asked for.
    Chore(resolver::CallPurpose),
    /// A step on the way to a claim.
    Claim(consumer::CallPurpose),
    /// The renewal or the end of a subscription.
    Subscription,
}

impl Purpose {
    fn is_for_controller(&self) -> bool {
        matches!(self, Self::ReadTable | Self::WriteTable)
    }
}

/// A member that is connected, as it called itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ConnectedPeer {
    name: String,
    birth: u64,
    /// Which of its starts speaks.
    boot: Boot,
    /// The protocol version of its last handshake.
    version: u16,
}

/// How far this member is on its way out of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Departure {
    /// It is one of the cluster's, or asks to be.
    Stays,
    /// It was told to go.
    Leaves {
        /// Also where members that are away must be given up for that.
        force: bool,
        /// Since when too many members are away for the directory to decide about it.
        unheard: Option<Instant>,
    },
    /// It holds nothing, and has said that it may be closed; it does not ask to be registered again.
    Left,
}

/// What this turn has produced so far.
#[derive(Clone, Debug, Default)]
struct Pending(Vec<Output>);

/// When the store is synced, so that the log can be cut.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
struct Persist {
    under_way: bool,
    /// The logs were cut in this turn.
    settling: bool,
    /// Bytes of the log's files after the last cut, with what was written once more for it: the next one waits for
    /// a segment more than that. (Counted before the cut, rewriting alone would ask for the next cut, without end.)
    log_bytes: u64,
    /// Bytes of entries in memory, over all groups.
    memory_bytes: usize,
    /// ... when it was last asked for.
    memory_mark: usize,
    compaction: wal::WalCompaction,
}

impl Node {
    /// The only way for the world to act on the node. Never fails, never blocks.
    pub fn handle(&mut self, now: Now, input: Input) {
        let now = now.instant;
        if self.halted {
            return;
        }
        match input {
            Input::Connected { conn, dial } => self.on_connected(now, conn, dial),
            Input::ConnectFailed { dial } => self.on_connect_failed(now, dial),
            Input::Message { conn, message } => self.on_message(now, conn, message),
            Input::Disconnected { conn } => self.on_disconnected(now, conn),
            Input::Sent { conn } => self.on_sent(now, conn),
            Input::Datagram { from, bytes } => self.on_datagram(now, from, &bytes),
            // What is due is done at the end of every turn.
            Input::Wakeup => {}
            Input::Stored { upto } => self.on_stored(now, upto),
            Input::LogFailed { problem } => self.halt(Halt::Log { problem }),
            Input::Store(done) => self.on_store_done(now, done),
        }
    }

    /// The next deadline and why; cheap.
    #[must_use]
    pub fn wakeup(&self) -> Option<Wakeup> {
        use crate::io::Timer;
        if self.halted {
            return None;
        }
        if self.awake_at.is_some() {
            let calls = [
                self.router.expires(),
                self.early_deadline(),
                self.coordinator.deadline(),
                self.consumer.deadline(),
                self.leases.deadline(),
            ];
            let call = calls.into_iter().flatten().min();
            let call = call.map(|at| (at, Timer::Call));
            let request = self.requests.expires().map(|at| (at, Timer::Request));
            let (at, timer) = [call, request].into_iter().flatten().min()?;
            return Some(Wakeup { at, timer });
        }
        let raft = self.deadlines.first().map(|&(at, group)| (at, Timer::Raft(group)));
        let beat = Some((self.next_heartbeat, Timer::Beat));
        let link = self.links.deadline().map(|at| (at, Timer::Link));
        let calls = [
            self.router.deadline(),
            self.rounds.deadline(),
            self.replicating.deadline(),
            self.early_deadline(),
            self.coordinator.deadline(),
            self.consumer.deadline(),
            self.resolver.deadline(),
            self.subscriptions.deadline(),
        ];
        let call = calls.into_iter().flatten().min();
        let call = call.map(|at| (at, Timer::Call));
        let lease = self.leases.deadline().map(|at| (at, Timer::Lease));
        let request = self.requests.deadline().map(|at| (at, Timer::Request));
        let alive = self.alive.deadline().map(|at| (at, Timer::Membership));
        let transfer = self.transfers.deadline().map(|at| (at, Timer::Transfer));
        let all = [raft, beat, link, call, request, alive, transfer, lease];
        let (at, timer) = all.into_iter().flatten().min()?;
        Some(Wakeup { at, timer })
    }

    /// Asserts the invariants of what the last turn touched.
    pub fn check(&self) {
        for id in self.touched.iter() {
            if let Some(group) = self.groups.get(&id) {
                group.check();
            }
        }
        self.links.check();
        self.router.check();
        self.alive.check();
        self.leases.check();
        self.requests.check();
        let stored = self.log.stored();
        assert!(self.held.keys().all(|&seq| seq > stored), "2: a held promise is not stored");
        assert!(self.groups.is_empty() || self.bootstrap.is_bootstrapped(), "3: founded");
    }

    fn halt(&mut self, reason: Halt) {
        if self.halted {
            return;
        }
        self.halted = true;
        self.router.close(&mut self.outputs.0);
        self.close_replication();
        self.close_leases();
        self.close_transactions();
        self.close_topics();
        self.requests.close();
        self.outputs.0.extend(self.requests.effects().map(Output::Request));
        self.held.clear();
        self.records.clear();
        self.outputs.0.push(Output::Halt(reason));
    }

    fn event(&mut self, event: Event) {
        self.outputs.0.push(Output::Event(event));
    }

    fn on_store_done(&mut self, now: Instant, done: StoreDone) {
        match done {
            StoreDone::Dropped { group } => self.on_dropped(now, group),
            // What the store did before it forgot a group concerns nobody any more.
            StoreDone::Applied { group, .. }
            | StoreDone::Staged { group, .. }
            | StoreDone::InstallRefused { group, .. }
                if self.dropping.contains(&group) => {}
            StoreDone::Installed { state, .. } if self.dropping.contains(&state.group) => {}
            StoreDone::Applied { group, index, outcomes, digest, stamp, news } => {
                self.on_applied(now, group, index, outcomes, (digest, stamp, news));
            }
            StoreDone::Read { read, answer } => self.on_read_done(now, read, answer),
            StoreDone::Deferred { read } => self.on_read_deferred(now, read),
            StoreDone::Cancelled { read } => self.on_read_cancelled(read),
            StoreDone::AwaitSent { peer } => self.await_sent(now, peer),
            StoreDone::Unfinished => self.on_store_unfinished(now),
            StoreDone::Locked { read } => self.on_read_locked(now, read),
            StoreDone::Persisted { groups } => self.on_persisted(now, &groups),
            StoreDone::Loaded { id, chunk, data, last, state } => {
                self.transfers.on_loaded(now, data.len());
                self.on_group_of_snapshot(now, id, |raft, fx| {
                    raft.on_loaded(id, chunk, data, last, &state, fx);
                });
            }
            StoreDone::Staged { group, id, next } => {
                self.with_group(now, group, |group, fx| group.raft.on_staged(id, next, fx));
            }
            StoreDone::Installed { state, id: _ } => self.on_installed(now, &state),
            StoreDone::InstallRefused { group, id, problem: _ } => {
                self.with_group(now, group, |group, _| group.raft.on_install_refused(id));
            }
            StoreDone::Failed { problem } => self.halt(Halt::Store { problem }),
        }
    }

    /// Everything durable but the entries; opens a segment.
    fn checkpoint(&self) -> Checkpoint {
        let groups = self.groups.iter().map(|(&id, group)| {
            let log = group.raft.log();
            GroupCheckpoint {
                group: id,
                replica: group.raft.id(),
                term: group.raft.term(),
                vote: group.raft.vote(),
                commit: group.raft.commit(),
                cut_index: log.cut_index(),
                cut_term: log.cut_term(),
                membership: log.cut_membership().clone(),
                last_index: log.last_index(),
            }
        });
        Checkpoint {
            birth: self.birth,
            genesis: match &self.discovery {
                Some(discovery) => discovery.written().cloned(),
                None => self.bootstrap.genesis().cloned(),
            },
            founded: self.bootstrap.is_bootstrapped(),
            boot: self.boot,
            earlier: self.earlier.clone(),
            peers: self.boots.iter().map(|(&member, &boot)| (member, boot)).collect(),
            table: self.table.clone().map(Box::new),
            groups: groups.collect(),
        }
    }
}

impl PartialEq for Pending {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl Eq for Pending {}

/// Outputs are drained at the end of each turn, between which nodes are compared; they add nothing to a hash.
impl core::hash::Hash for Pending {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.0.len().hash(state);
    }
}
