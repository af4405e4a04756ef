//! The state shared by the threads of one node.
//!
//! | module | contents |
//! |---|---|
//! | `inbox` | core's input queue, and the core lock |
//! | `desk` | the WAL and the store, as jobs that two threads can do |
//! | `calls` | calls in flight |
//! | `loans` | on a client: the calls whose thread reads their replies |
//! | `read_cache` | the results of reads that need no message |
//! | `observer` | on a simulated host: the timeline of the calls, and lost responses |
//! | `events` | events, and the node state derived from them |
//! | `obstacles` | why a node is not up yet |
//! | `health` | the phase, readiness and liveness |
//! | `shutdown` | how the node stops |
//! | `last_turn` | copies of core's state |
//! | `access` | the TLS keys, the node's permission, and its peers' certificates |
//! | `host_status` | on the client of a shared member: that member and its host |
//! | `clients` | on a shared member: its clients, and which of them lack the secret |
//! | `leases` | the permits, locks and leaderships that this node holds |
//! | `takers` | what the node knows of the queues from which the program takes jobs |
//! | `request_command`, `stream_state` | commands to core about requests; buffers of streams |
//! | `tracks` | tracked keys of the hash ring |
//! | `resolved` | results of host name lookups |
//! | `client_ids`, `rejections` | client ids bound to certificates; recent rejected connections |
//! | `other_cluster` | the last contact with another cluster of the same name |
//! | `meters` | latency histograms and throughput counters |
//! | `tally`, `ledger` | the measurements of its own calls; their sum over a member's processes |
//! | `disk`, `replaced` | the data directory; its last replacement |
//! | `store_control` | the store's size and full compaction |
//! | `shard_sizes` | queries to the store thread for the size of each replica |

mod access;
pub(crate) mod calls;
pub(crate) mod client_ids;
pub(crate) mod clients;
pub(crate) mod desk;
pub(crate) mod disk;
pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod host_status;
pub(crate) mod inbox;
pub(crate) mod last_turn;
pub(crate) mod leases;
pub(crate) mod ledger;
mod loans;
pub(crate) mod meters;
pub(crate) mod observer;
mod obstacles;
pub(crate) mod other_cluster;
pub(crate) mod read_cache;
pub(crate) mod rejections;
pub(crate) mod replaced;
pub(crate) mod request_command;
pub(crate) mod resolved;
mod shard_sizes;
pub(crate) mod shutdown;
pub(crate) mod store_control;
pub(crate) mod stream_state;
pub(crate) mod takers;
pub(crate) mod tally;
pub(crate) mod tracks;

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ring_core::call::Failure;
use ring_core::error::Refused;
use ring_core::event::Halt;
use ring_core::ids::{GroupId, MemberId};
use ring_core::shard::task::StoreTask;

use self::access::Access;
use self::calls::Calls;
use self::clients::Clients;
use self::desk::Desks;
use self::disk::Disk;
use self::events::Publisher;
use self::health::Health;
use self::host_status::HostStatus;
use self::inbox::Inbox;
use self::last_turn::LastTurn;
use self::leases::holders::Holders;
use self::ledger::Ledger;
use self::meters::Meters;
use self::observer::{IS_DISABLED, Observer};
use self::read_cache::Cache;
use self::rejections::Rejections;
use self::shard_sizes::ShardSizes;
use self::shutdown::Shutdown;
use self::store_control::StoreControl;
use self::takers::Takers;
use self::tally::Tally;
use crate::error::Error;
use crate::logger::Logger;
use crate::net::counters::Counters;
use crate::net::udp::Datagrams;
use crate::options::Options;
use crate::security::Notices;
use crate::sys::clock::Clock;
use crate::sys::mailbox::Mailbox;
use crate::sys::shared_table::TableWriter;
use crate::sys::world::{self, lane::Lane};

/// The state shared by the threads of one node. It is built once the node has bound its sockets and
/// recovered its data. No field is assigned later: each part synchronizes its own changes.
pub(crate) struct Shared {
    pub(crate) options: Options,
    pub(crate) logger: Logger,
    pub(crate) clock: Clock,
    pub(crate) me: MemberId,
    /// A random number that identifies this run of the node.
    pub(crate) start: u32,
    /// The address that the node has advertised since it was opened. Empty if there is none.
    pub(crate) advertised: String,
    pub(crate) metrics_address: Option<SocketAddr>,
    /// `None` if this node does not gossip.
    pub(crate) datagrams: Option<Arc<Datagrams>>,
    /// `None` unless the node has a data directory on a real disk.
    pub(crate) disk: Option<Disk>,
    /// Set if this node is the client of a shared member.
    pub(crate) host: Option<HostStatus>,
    /// Set if this node is a shared member on a real machine.
    pub(crate) clients: Option<Clients>,
    /// The node's lane, on a simulated host.
    pub(crate) lane: Option<Arc<Lane>>,
    /// The table of the read cache, on a real member.
    pub(crate) table: Option<TableWriter>,
    pub(crate) tally: Arc<Tally>,
    /// Set on a member that collects the metrics of the processes that share it.
    pub(crate) ledger: Option<Arc<Ledger>>,

    pub(crate) inbox: Arc<Inbox>,
    pub(crate) desks: Desks,
    pub(crate) calls: Calls,
    pub(crate) holders: Holders,
    pub(crate) takers: Takers,
    pub(crate) events: Publisher,
    pub(crate) health: Arc<Health>,
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) last_turn: LastTurn,
    pub(crate) access: Access,
    /// Whether this client has found on a shared member's socket that it lacks the secret.
    pub(crate) lacks_secret: AtomicBool,
    pub(crate) rejections: Rejections,
    pub(crate) counters: Counters,
    pub(crate) meters: Meters,
    pub(crate) shard_sizes: ShardSizes,
    pub(crate) log_limits: LogLimits,
}

/// The parts of [`Shared`] that exist from the beginning of a start.
pub(crate) struct Base {
    pub(crate) options: Options,
    pub(crate) logger: Logger,
    pub(crate) clock: Clock,
    pub(crate) inbox: Arc<Inbox>,
    /// The store thread's mailbox.
    pub(crate) tasks: Arc<Mailbox<StoreTask>>,
    pub(crate) health: Arc<Health>,
    pub(crate) shutdown: Arc<Shutdown>,
    start: u32,
}

/// The parts of [`Shared`] that result from binding and recovery.
#[derive(Default)]
pub(crate) struct Setup {
    pub(crate) me: MemberId,
    pub(crate) advertised: String,
    pub(crate) metrics_address: Option<SocketAddr>,
    pub(crate) datagrams: Option<Arc<Datagrams>>,
    pub(crate) disk: Option<Disk>,
    pub(crate) host: Option<HostStatus>,
    pub(crate) clients: Option<Clients>,
    pub(crate) lane: Option<Arc<Lane>>,
    pub(crate) table: Option<TableWriter>,
    pub(crate) tally: Arc<Tally>,
    pub(crate) ledger: Option<Arc<Ledger>>,
}

/// The rate limits of repeated log output.
#[derive(Default)]
pub(crate) struct LogLimits {
    /// For failed calls: at level `warn`, and at level `debug`.
    pub(crate) call_warnings: Notices,
    pub(crate) call_details: Notices,
}

impl Base {
    pub(crate) fn new(options: Options) -> Self {
        let (clock, inbox) = (Clock::start(), Arc::new(Inbox::new()));
        // Without randomness, holder names could collide with those of another run of the node.
        let start = match world::current() {
            Some(process) => u32::try_from(process.random() >> 32).expect("32 bits remain"),
            None => getrandom::u32().unwrap_or_else(|_| std::process::id()),
        };
        Self {
            logger: Logger::new(options.logger.clone()),
            tasks: Arc::new(Mailbox::new()),
            health: Arc::new(Health::new(clock.clone(), options.timers.election_max)),
            shutdown: Arc::new(Shutdown::new(Arc::clone(&inbox))),
            options,
            clock,
            inbox,
            start,
        }
    }
}

impl Shared {
    pub(crate) fn new(base: Base, setup: Setup) -> Self {
        let Base { options, logger, clock, inbox, tasks, health, shutdown, start } = base;
        let Setup {
            me,
            advertised,
            metrics_address,
            datagrams,
            disk,
            host,
            clients,
            lane,
            table,
            tally,
            ledger,
        } = setup;
        let observed = lane.clone().filter(|_| !IS_DISABLED.load(Ordering::Relaxed));
        let observer = observed.map(|lane| Observer::new(lane, clock.clone()));
        // On a simulated host every read is a call, which takes time and appears on the timeline.
        let cache = Cache::new(&options.limits, clock.clone(), Arc::clone(&tally));
        let cache = cache.filter(|_| lane.is_none());
        if let (Some(cache), Some(table)) = (&cache, &table) {
            cache.attach(table.reader(), None);
        }
        Self {
            calls: Calls::new(
                Arc::clone(&inbox),
                clock.clone(),
                &options.limits,
                observer,
                cache,
                Arc::clone(&tally),
            ),
            desks: Desks::default(),
            holders: Holders::new(&options.name, start),
            takers: Takers::default(),
            events: Publisher::new(Arc::clone(&health)),
            last_turn: LastTurn::new(),
            access: Access::new(options.keys.clone(), datagrams.clone(), clock.clone()),
            lacks_secret: AtomicBool::new(false),
            rejections: Rejections::new(options.timers.redial_max),
            counters: Counters::default(),
            meters: Meters::default(),
            shard_sizes: ShardSizes::new(tasks),
            log_limits: LogLimits::default(),
            options,
            logger,
            clock,
            me,
            start,
            advertised,
            metrics_address,
            datagrams,
            disk,
            host,
            clients,
            lane,
            table,
            tally,
            ledger,
            inbox,
            health,
            shutdown,
        }
    }

    /// The state of a node without threads, sockets or files.
    #[cfg(test)]
    pub(crate) fn detached(options: Options) -> Self {
        Self::new(Base::new(options), Setup::default())
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = GroupId> + use<> {
        self.events.genesis().expect("a node that is up knows its cluster").groups()
    }

    /// A handle to the store in the data directory.
    pub(crate) fn store(&self) -> Option<&dyn StoreControl> {
        self.disk.as_ref().map(|disk| &*disk.store)
    }

    /// A random number. On a simulated host it is drawn from the seed.
    pub(crate) fn random(&self) -> u64 {
        self.lane.as_ref().map_or_else(|| RandomState::new().hash_one(()), |it| it.process.random())
    }

    /// Notifies all waiting callers and listeners that the node has stopped.
    pub(crate) fn ended(&self, halt: Option<Halt>) {
        let later: Error = match &halt {
            Some(_) => Refused::Halted.into(),
            None => Failure::Closed { maybe: false }.into(),
        };
        // A member in memory is wiped by each restart, which a scenario may intend.
        if let (Some(lane), Some(halt)) = (self.lane.as_ref(), halt.as_ref())
            && !matches!(halt, Halt::Wiped | Halt::OtherCluster { .. } | Halt::WrongCluster { .. })
        {
            lane.process.fail(format!("the node {:?} has halted: {halt}", self.options.name));
        }
        self.events.end(halt);
        self.calls.end(later);
        self.calls.leases.lose_all();
        self.events.close();
        self.inbox.clear();
    }
}

#[cfg(test)]
mod tests;
