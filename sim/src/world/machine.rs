//! One simulated machine: its disk, store and clocks, and the state of its process.

use std::sync::{Mutex, OnceLock};

use madsim::task::NodeId;
use ring_core::config::Config;
use ring_core::event::Halt;
use ring_core::ids::GroupId;
use ring_core::raft::Loss;

use crate::lock;
use crate::world::clock::{Clock, Nanos};
use crate::world::disk::Disk;
use crate::world::inbox::Inbox;
use crate::world::net;
use crate::world::store::SimStore;

/// One machine: the state that outlives its process.
pub struct Machine {
    /// The configuration of its process, unless that joins.
    pub config: Config,
    /// How its process joins a cluster, if that is what it does.
    pub joins: Mutex<Option<Joins>>,
    /// Calls and deliveries that wait.
    pub inbox: Inbox,
    /// Its directory.
    pub disk: Mutex<Disk>,
    /// Its store.
    pub store: SimStore,
    /// Its clocks.
    pub clock: Mutex<Clock>,
    /// The current state of its process.
    pub state: Mutex<MachineState>,
    /// madsim's name of it.
    pub(crate) node: OnceLock<NodeId>,
}

impl Machine {
    /// A machine with an empty disk.
    #[must_use]
    pub fn new(config: Config, clock: Clock) -> Self {
        Self {
            config,
            joins: Mutex::new(None),
            inbox: Inbox::default(),
            disk: Mutex::new(Disk::new()),
            store: SimStore::new(),
            clock: Mutex::new(clock),
            state: Mutex::new(MachineState { slow: 1, slow_store: 1, ..MachineState::default() }),
            node: OnceLock::new(),
        }
    }

    /// The configuration of a process that starts on it now.
    #[must_use]
    pub fn config(&self, machine: usize) -> Config {
        let mut config = self.config.clone();
        if let Some(joins) = &*lock(&self.joins) {
            config.name.clone_from(&joins.name);
            config.gossip = Some(net::address(machine));
            config.join.clone_from(&joins.through);
            config.address = net::address(machine).to_string();
            config.members.clear();
            config.expect = None;
        }
        config
    }

    /// A copy of its state.
    #[must_use]
    pub fn state(&self) -> MachineState {
        lock(&self.state).clone()
    }
}

/// How a process joins a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joins {
    /// Its name.
    pub name: String,
    /// Addresses, of which some may be wrong.
    pub through: Vec<String>,
}

/// The state of a machine's process.
#[derive(Clone, Debug, Default)]
pub struct MachineState {
    /// A process is being started on it, or runs.
    pub starting: bool,
    /// Its node knows the cluster.
    pub founded: bool,
    /// Why its node stopped for good.
    pub halted: Option<Halt>,
    /// Its WAL could not be recovered.
    pub unrecoverable: Option<String>,
    /// Its disk was damaged beyond the plan's repair: it may stay down.
    pub lost: bool,
    /// Its disk is lost and nothing is left to start it on.
    pub gone: bool,
    /// It was started on an earlier copy of the directory that its member has left: it may be
    /// refused.
    pub restored: bool,
    /// It is not configured to join a cluster, or has left permanently.
    pub idle: bool,
    /// Its node has reported that it has left and may be closed.
    pub left: bool,
    /// Its node was asked to go.
    pub leaving: bool,
    /// The data losses that other members reported to its node.
    pub forgotten: Vec<(GroupId, Loss)>,
    /// No registry update reaches it.
    pub uninformed: bool,
    /// The slowdown factor of the disk and the store.
    pub slow: u64,
    /// The additional slowdown factor of the store.
    pub slow_store: u64,
    /// When the last round of the slowed store ends. A heal does not shorten it.
    pub stalled_until: Nanos,
}

impl MachineState {
    /// True when the machine must not be started again: its disk is gone, or it has detected that
    /// the remains are unusable.
    #[must_use]
    pub fn down_for_good(&self) -> bool {
        let noticed = self.halted.is_some() || self.unrecoverable.is_some();
        self.gone || self.idle || (self.lost && noticed)
    }
}
