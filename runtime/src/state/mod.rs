//! The state shared by the threads of one node.
//!
//! | module | contents |
//! |---|---|
//! | `inbox` | core's input queue, and the core lock |
//! | `calls` | calls in flight |
//! | `observer` | on a simulated host: the timeline of the calls, and lost responses |
//! | `events` | events, and the node state derived from them |
//! | `obstacles` | why a node is not up yet |
//! | `health` | readiness and liveness |
//! | `host_status` | on the client of a shared member: that member and its host |
//! | `leases` | the permits, locks and leaderships that this node holds |
//! | `request_command`, `stream_state` | commands to core about requests; buffers of streams |
//! | `tracks` | tracked keys of the hash ring |
//! | `resolved` | results of host name lookups |
//! | `client_ids`, `rejections` | client ids bound to certificates; recent rejected connections |
//! | `meters` | latency histograms and throughput counters |
//! | `replaced` | the last replacement in the data directory |
//! | `store_control` | the store's size and full compaction |
//! | `shard_sizes` | queries to the store thread for the size of each replica |

pub(crate) mod calls;
pub(crate) mod client_ids;
pub(crate) mod events;
mod health;
pub(crate) mod host_status;
pub(crate) mod inbox;
pub(crate) mod leases;
pub(crate) mod meters;
pub(crate) mod observer;
mod obstacles;
pub(crate) mod rejections;
pub(crate) mod replaced;
pub(crate) mod request_command;
pub(crate) mod resolved;
mod shard_sizes;
pub(crate) mod store_control;
pub(crate) mod stream_state;
pub(crate) mod tracks;

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::disk::DiskFull;
use ring_core::error::Refused;
use ring_core::event::Halt;
use ring_core::ids::{GroupId, MemberId};
use ring_core::ordered::OrdMap;

use self::calls::Calls;
use self::client_ids::ClientIds;
use self::events::Publisher;
use self::health::Health;
use self::host_status::HostStatus;
use self::inbox::Inbox;
use self::leases::holders::Holders;
use self::meters::Meters;
use self::rejections::Rejections;
use self::replaced::Replaced;
use self::shard_sizes::ShardSizes;
use self::store_control::StoreControl;
use crate::error::Error;
use crate::logger::Logger;
use crate::net::counters::Counters;
use crate::net::udp::Datagrams;
use crate::options::Options;
use crate::security::{Keys, Notices, Proof, Right};
use crate::sys::clock::Clock;
use crate::sys::locks::Mutex;
use crate::sys::watched::Watched;
use crate::sys::world::{self, lane::Lane};

/// The state shared by the threads of one node.
pub(crate) struct Shared {
    pub(crate) options: Options,
    /// The TLS keys in use. `options` holds the keys as they were at startup.
    pub(crate) keys: Option<Watched<Keys>>,
    /// The keys' permission as an index into [`Right::ALL`], cached because each call reads it.
    right: AtomicUsize,
    /// The distinct certificates from each member's recent handshakes, oldest first.
    pub(crate) introduced: Mutex<OrdMap<MemberId, Vec<Proof>>>,
    pub(crate) client_ids: ClientIds,
    pub(crate) logger: Logger,
    pub(crate) clock: Clock,
    pub(crate) counters: Counters,
    pub(crate) meters: Meters,
    /// This node's id, set before its handle is returned.
    pub(crate) me: OnceLock<MemberId>,
    /// The address that the node has advertised since it was opened. Empty if there is none.
    pub(crate) advertised: OnceLock<String>,
    /// The address of the metrics endpoint, if any.
    pub(crate) metrics_address: OnceLock<SocketAddr>,
    /// The datagram transport. Unset if this node does not gossip.
    pub(crate) datagrams: OnceLock<Arc<Datagrams>>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) calls: Calls,
    pub(crate) events: Publisher,
    health: Mutex<Health>,
    pub(crate) rejections: Rejections,
    /// Rate limits for the log output about failed calls: at level `warn`, and at level `debug`.
    pub(crate) call_warnings: Notices,
    pub(crate) call_details: Notices,
    /// The rate limit for the warnings about skipped records.
    pub(crate) gap_warnings: Notices,
    /// A random number that identifies this run of the node.
    pub(crate) start: u32,
    pub(crate) holders: Holders,
    /// Set if this node is the client of a shared member.
    pub(crate) host: OnceLock<HostStatus>,
    /// The node's lane, on a simulated host.
    pub(crate) lane: OnceLock<Arc<Lane>>,
    /// Set once writes to the data directory are forbidden.
    sealed: AtomicBool,
    /// The path of the data directory, if the node has one.
    pub(crate) root: OnceLock<PathBuf>,
    pub(crate) replaced: Mutex<Option<Replaced>>,
    /// A handle to the store in the data directory.
    pub(crate) store: OnceLock<Box<dyn StoreControl>>,
    pub(crate) shard_sizes: ShardSizes,
    /// The cluster's data format, as of core's last turn.
    pub(crate) format: AtomicU8,
    /// Whether another cluster has the members' addresses, as of core's last turn.
    pub(crate) is_replaced: AtomicBool,
    /// The disk that keeps this node's writes from ending, as of core's last turn.
    pub(crate) blocking_disk: Mutex<Option<DiskFull>>,
    /// A replica whose damage makes calls time out until a person acts, with the remedy.
    pub(crate) lasting_damage: Mutex<Option<String>>,
    /// The members' zones, as of core's last turn.
    pub(crate) zones: crate::sys::locks::Mutex<Arc<ring_core::registry::Zones>>,
    /// True if, when the node stopped, it had no reason to suspect data loss on its disk. See
    /// [`crate::data_dir::clean_shutdown`].
    pub(crate) is_sure: AtomicBool,
    /// How long a clean shutdown tries to leave the cluster. Zero if it does not leave.
    pub(crate) leave_limit: Mutex<Duration>,
    /// The runtime of that leave while it runs, for the timers of the calls meanwhile.
    pub(crate) leave_runtime: Mutex<Option<tokio::runtime::Handle>>,
    /// The first bug detected in libring, in core or a layer above it.
    pub(crate) defect: OnceLock<String>,
}

impl Shared {
    pub(crate) fn shards(&self) -> impl Iterator<Item = GroupId> + use<> {
        self.events.genesis().expect("a node that is up knows its cluster").groups()
    }

    pub(crate) fn new(options: Options) -> Self {
        let (clock, inbox) = (Clock::start(), Arc::new(Inbox::new()));
        let calls = Calls::new(Arc::clone(&inbox), clock.clone(), &options.limits);
        // Without randomness, holder names could collide with those of another run of the node.
        let start = match world::current() {
            Some(process) => u32::try_from(process.random() >> 32).expect("32 bits remain"),
            None => getrandom::u32().unwrap_or_else(|_| std::process::id()),
        };
        let holders = Holders::new(&options.name, start);
        Self {
            logger: Logger::new(options.logger.clone()),
            keys: options.keys.clone().map(Watched::new),
            right: index_of(options.keys.as_ref().map_or(Right::Admin, Keys::right)).into(),
            introduced: Mutex::default(),
            client_ids: ClientIds::default(),
            rejections: Rejections::new(options.timers.redial_max),
            call_warnings: Notices::default(),
            call_details: Notices::default(),
            gap_warnings: Notices::default(),
            options,
            clock,
            counters: Counters::default(),
            meters: Meters::default(),
            me: OnceLock::new(),
            advertised: OnceLock::new(),
            metrics_address: OnceLock::new(),
            datagrams: OnceLock::new(),
            inbox,
            calls,
            events: Publisher::new(),
            is_replaced: AtomicBool::new(false),
            health: Mutex::new(Health::STARTING),
            start,
            holders,
            host: OnceLock::new(),
            lane: OnceLock::new(),
            sealed: AtomicBool::new(false),
            root: OnceLock::new(),
            replaced: Mutex::new(None),
            store: OnceLock::new(),
            shard_sizes: ShardSizes::default(),
            format: AtomicU8::new(1),
            blocking_disk: Mutex::new(None),
            lasting_damage: Mutex::new(None),
            zones: Default::default(),
            is_sure: AtomicBool::new(false),
            leave_limit: Mutex::new(Duration::ZERO),
            leave_runtime: Mutex::new(None),
            defect: OnceLock::new(),
        }
    }

    /// Rejects a call that this node's certificate does not permit. Members would drop the messages
    /// of such a call.
    pub(crate) fn check_right(&self, needs: Right) -> Result<(), Error> {
        Right::ALL[self.right.load(Ordering::Relaxed)].check(needs).map_err(Error::Denied)
    }

    pub(crate) fn set_right(&self, right: Right) {
        self.right.store(index_of(right), Ordering::Relaxed);
    }

    /// A random number. On a simulated host it is drawn from the seed.
    pub(crate) fn random(&self) -> u64 {
        self.lane.get().map_or_else(|| RandomState::new().hash_one(()), |it| it.process.random())
    }

    /// Forbids all further writes to the data directory.
    pub(crate) fn seal(&self) {
        self.sealed.store(true, Ordering::Release);
    }

    /// Records a bug in libring. Writes stop immediately, and the node halts when the core thread
    /// next runs.
    pub(crate) fn halt_on_defect(&self, what: String) {
        self.defect.get_or_init(|| what);
        self.seal();
        self.inbox.close();
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed.load(Ordering::Acquire)
    }

    /// Notifies all waiting callers and listeners that the node has stopped.
    pub(crate) fn ended(&self, halt: Option<Halt>) {
        let later: Error = match &halt {
            Some(_) => Refused::Halted.into(),
            None => Failure::Closed { maybe: false }.into(),
        };
        // A member in memory is wiped by each restart, which a scenario may intend.
        if let (Some(lane), Some(halt)) = (self.lane.get(), halt.as_ref())
            && *halt != Halt::Wiped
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

fn index_of(right: Right) -> usize {
    Right::ALL.partition_point(|less| *less < right)
}

#[cfg(test)]
mod tests;
