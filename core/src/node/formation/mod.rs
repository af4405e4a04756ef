//! How this node comes to belong to a cluster: it bootstraps one with the other initial members, or
//! joins one that exists. The protocols are in [`crate::bootstrap`]. This part gives them their
//! connections and their WAL records, and reports each [`Milestone`] to the node.
//!
//! | file | what it does |
//! |---|---|
//! | `identity.rs` | determines which member this is |
//! | `handshake.rs` | what this node presents to its peers, and learns from them |
//! | `fixed.rs` | runs the bootstrap from a fixed list |
//! | `discovery.rs` | runs the bootstrap by peer discovery, and the joining of a cluster |
//! | `former_peers.rs` | keeps members that have lost their data from serving a second cluster |
//! | `names.rs` | maps host names in `join` to members |

mod discovery;
mod fixed;
mod former_peers;
mod handshake;
mod identity;
mod names;

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use self::former_peers::FormerPeers;
pub(super) use self::identity::Origin;
use self::names::Names;
use super::cluster::Cluster;
use super::peers::Peers;
use super::wal::Wal;
use crate::bootstrap::discovery::{Discovery, Progress};
use crate::bootstrap::fixed::Bootstrap;
use crate::bounded::MEMBERS_MAX;
use crate::config::Config;
use crate::error::Refused;
use crate::event::Halt;
use crate::ids::{Boot, ClusterId, LogSeq, MemberId, len_u64};
use crate::io::Output;
use crate::ordered::OrdSet;
use crate::registry::genesis::Genesis;
use crate::rng::Rng;
use crate::time::Instant;
use crate::wal::Recovered;
use crate::wal::record::{Checkpoint, GroupCheckpoint};
use crate::wire::message::Message;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Formation {
    own: Start,
    started: Instant,
    fixed: Bootstrap,
    /// The WAL batch that persists the genesis of a fixed list.
    genesis_at: Option<LogSeq>,
    /// Set during peer discovery.
    discovery: Option<Discovery>,
    /// The WAL batch that persists the most recent step of the discovery protocol.
    step_at: Option<LogSeq>,
    /// The WAL batch that persists this member's membership in a cluster. Until the batch is
    /// durable, no peer is notified, and an initial member does not emit `Event::Up`.
    joined_at: Option<LogSeq>,
    /// The version of the cluster whose genesis this process stored last, should it come to exist.
    initial_version: u8,
    /// Addresses learned from peers.
    introduced: OrdSet<String>,
    names: Names,
    /// The only cluster that this client accepts, if that is known before the genesis.
    expected_cluster: Option<ClusterId>,
    former_peers: FormerPeers,
    /// The progress last reported to the application.
    reported: Option<Progress>,
}

/// Identifies this run of a member, so that its peers can detect a wiped or an older data
/// directory.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Start {
    pub(super) birth: u64,
    pub(super) boot: Boot,
    /// The random parts of this member's previous `Boot` values, oldest first.
    pub(super) earlier: Vec<u32>,
}

/// What the formation of a cluster changes.
pub(super) struct Context<'a> {
    pub(super) now: Instant,
    pub(super) config: &'a Config,
    pub(super) cluster: &'a mut Cluster,
    pub(super) peers: &'a mut Peers,
    pub(super) wal: &'a mut Wal,
    pub(super) out: &'a mut Vec<Output>,
}

/// A step that concerns the other parts of the node.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Milestone {
    /// A member of a fixed list has met all others. The genesis and its version are now certain.
    Held { version: u8 },
    /// All members of the fixed list hold the genesis, so the cluster exists.
    Confirmed,
    /// Members of a fixed list hold different geneses.
    Split(Halt),
    /// A member that joins or discovers its peers has learned that its cluster exists.
    Joined { is_initial: bool },
    /// An initial member of peer discovery has durably recorded that its cluster exists.
    Durable { version: u8 },
    /// A client has received the genesis.
    Welcomed,
    /// A restarted member has waited for former peers, and none has dialled it.
    Resumed,
    /// An initial member has been dialled by a member of this existing cluster.
    Superfluous { theirs: ClusterId },
}

impl Formation {
    pub(super) fn new(
        now: Instant,
        origin: &Origin,
        (config, recovered): (&Config, &Recovered),
        rng: &mut Rng,
    ) -> Self {
        let &Origin { me, birth, .. } = origin;
        let discovery = discovery::begin(config, recovered, me, birth, rng);
        let genesis = recovered.genesis.clone().filter(|_| discovery.is_none());
        let boot = recovered.boot.following(rng.next());
        Self {
            own: Start { birth, boot, earlier: recovered.starts() },
            started: now,
            fixed: Bootstrap::new(me, birth, genesis, recovered.founded),
            genesis_at: None,
            discovery,
            step_at: None,
            joined_at: None,
            initial_version: 0,
            introduced: OrdSet::new(),
            names: Names::default(),
            expected_cluster: None,
            former_peers: FormerPeers::new(origin, config, recovered),
            reported: None,
        }
    }

    pub(super) fn start(&self) -> &Start {
        &self.own
    }

    #[cfg(test)]
    pub(super) fn introduced(&self) -> usize {
        self.introduced.len()
    }

    pub(super) fn uptime(&self, now: Instant) -> Duration {
        now.since(self.started)
    }

    /// The genesis that peer discovery has proposed or accepted, and that may still be abandoned.
    pub(super) fn proposal(&self) -> Option<&Genesis> {
        self.discovery.as_ref().and_then(Discovery::written)
    }

    pub(super) fn is_discovering(&self) -> bool {
        self.discovery.is_some()
    }

    /// Dials the addresses that may lead to the cluster, at startup.
    pub(super) fn dial_seeds(&mut self, cx: &mut Context<'_>) {
        let config = cx.config;
        let mut addresses =
            if former_peers::may_dial_join(cx.cluster) { config.join.clone() } else { Vec::new() };
        // If all initial members changed address while they were down, every address in the
        // registry is stale. A member therefore dials the configured addresses too.
        let is_known = |at: &String| cx.peers.addresses().values().any(|(_, known)| known == at);
        for (name, address) in &config.members {
            if config.client || (*name != config.name && !is_known(address)) {
                addresses.push(address.clone());
            }
        }
        for address in addresses {
            cx.peers.add_seed(cx.now, address);
        }
        if let Some(held) = self.proposal() {
            for founder in held.members.clone() {
                self.introduce(cx, founder.address);
            }
        }
    }

    pub(super) fn check(&self, cluster: &Cluster) {
        assert_eq!(self.fixed.is_bootstrapped(), cluster.is_bootstrapped());
    }

    pub(super) fn on_disconnected(&mut self, member: MemberId) {
        if let Some(discovery) = &mut self.discovery {
            discovery.on_lost(member);
        }
    }

    /// All durable state except the entries. A checkpoint begins each WAL segment.
    pub(super) fn checkpoint(
        &self,
        cluster: &Cluster,
        peers: &Peers,
        groups: Vec<GroupCheckpoint>,
    ) -> Checkpoint {
        let Start { birth, boot, earlier } = self.own.clone();
        Checkpoint {
            birth,
            genesis: match &self.discovery {
                Some(discovery) => discovery.written().cloned(),
                None => self.fixed.genesis().cloned(),
            },
            founded: cluster.is_bootstrapped(),
            boot,
            earlier,
            peers: peers.starts().iter().map(|(&member, &boot)| (member, boot)).collect(),
            table: cluster.table().cloned().map(Box::new),
            groups,
        }
    }
}

impl Context<'_> {
    fn send(&mut self, to: MemberId, message: Message) {
        self.peers.send(to, message, self.out);
    }
}

/// See [`Node::join`](crate::Node::join).
pub(super) fn add_seeds(
    now: Instant,
    addresses: &[String],
    peers: &mut Peers,
) -> Result<(), Refused> {
    if !addresses.iter().all(|address| !address.is_empty() && discovery::is_address(address)) {
        return Err(Refused::Invalid { what: "a malformed or overlong member address" });
    }
    if peers.links().targets() + addresses.len() > TARGETS_MAX {
        let limit = len_u64(TARGETS_MAX);
        return Err(Refused::Full { what: "the list of addresses to dial", limit });
    }
    for address in addresses {
        peers.add_seed(now, address.clone());
    }
    Ok(())
}

/// Maximum number of addresses to dial: twice the maximum number of members.
const TARGETS_MAX: usize = 2 * MEMBERS_MAX;
