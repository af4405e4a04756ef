//! Runs the bootstrap by peer discovery, and the joining of a cluster that exists.

use alloc::boxed::Box;
use alloc::string::String;

use super::{Context, Formation, Milestone};
use crate::bootstrap::discovery::{Discovery, Progress, Step, Terms};
use crate::bounded::MEMBERS_MAX;
use crate::config::{Config, EXPECT_MAX, TEXT_MAX};
use crate::event::Event;
use crate::ids::{ConnId, LogSeq, MemberId};
use crate::io::Output;
use crate::node::cluster::shards_at_start;
use crate::registry::genesis::{Founder, Genesis};
use crate::rng::Rng;
use crate::wal::Recovered;
use crate::wal::record::Record;
use crate::wire::message::{Gather, Message};

/// The id of peer discovery's RNG stream.
const DISCOVERY_RNG: u64 = 4;

/// Starts peer discovery for a member that has no cluster yet. Returns `None` unless `expect` is
/// configured or an earlier run persisted a proposed genesis.
pub(super) fn begin(
    config: &Config,
    recovered: &Recovered,
    me: MemberId,
    birth: u64,
    rng: &Rng,
) -> Option<Discovery> {
    let is_discovering = config.expect.is_some() || recovered.genesis.is_some();
    if config.client || !me.is_joiner() || recovered.founded || !is_discovering {
        return None;
    }
    let (name, address) = (config.name.clone(), config.address.clone());
    let own = Founder { id: me, name, address, birth };
    let terms = Terms {
        cluster: config.cluster.clone(),
        founders: config.expect.unwrap_or_default().into(),
        initial_members_max: config.expect.map_or(0, |_| config.limits.members.min(EXPECT_MAX)),
        shards: shards_at_start(config, recovered),
        replication: config.replication,
    };
    let held = recovered.genesis.clone();
    Some(Discovery::new(terms, own, &config.join, held, rng.fork(DISCOVERY_RNG)))
}

impl Formation {
    /// Advances peer discovery. Runs on each tick.
    pub(in crate::node) fn drive_discovery(&mut self, cx: &mut Context<'_>) -> Option<Milestone> {
        self.follow_names(cx);
        let may_propose = !self.awaits_former_peers();
        let discovery = self.discovery.as_mut()?;
        let step = if may_propose { discovery.drive() } else { Step::Wait };
        if let Some(milestone) = self.on_discovery_step(cx, step) {
            return Some(milestone);
        }
        self.broadcast_discovery_reports(cx);
        let progress = self.discovery.as_ref()?.progress();
        if self.reported.as_ref() != Some(&progress) {
            self.reported = Some(progress.clone());
            let expect = cx.config.expect.unwrap_or_default();
            let Progress { found, missing } = progress;
            cx.out.push(Output::Event(Event::Gathering { found, expect, missing }));
        }
        None
    }

    fn broadcast_discovery_reports(&mut self, cx: &mut Context<'_>) {
        for member in cx.peers.connected_members() {
            self.send_discovery_reports(cx, member);
        }
    }

    /// Adds a newly connected member to peer discovery.
    pub(in crate::node) fn on_discovery_link(&mut self, cx: &mut Context<'_>, member: MemberId) {
        let (Some(discovery), Some(connected_peer)) =
            (&mut self.discovery, cx.peers.handshake_of(member))
        else {
            return;
        };
        discovery.on_connected(member, connected_peer.name.clone(), connected_peer.birth);
        self.send_discovery_reports(cx, member);
    }

    fn send_discovery_reports(&mut self, cx: &mut Context<'_>, member: MemberId) {
        if let Some(report) = self.discovery.as_mut().and_then(|discovery| discovery.report(member))
        {
            cx.send(member, Message::Gather(Box::new(report)));
        }
    }

    /// Records which member answered a dial, because the address may be one of the `join` seeds.
    pub(in crate::node) fn note_found_at(
        &mut self,
        cx: &mut Context<'_>,
        conn: ConnId,
        peer: MemberId,
    ) {
        let Some(address) = cx.peers.links().dialled(conn).map(String::from) else { return };
        if let Some(discovery) = &mut self.discovery {
            discovery.on_found_at(&address, peer);
        }
        // If the address is a host name that has been resolved, every member behind the name
        // becomes a seed, not only the member that answered.
        self.note_member_at(cx, &address, peer);
    }

    pub(in crate::node) fn on_discovery_report(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        mut report: Gather,
    ) -> Option<Milestone> {
        let others = report.others.iter().map(|(_, address)| address);
        if others.chain([&report.address]).any(|address| !is_address(address)) {
            cx.peers.report_fault(Some(from), "a malformed or overlong member address", cx.out);
            return None;
        }
        if self.discovery.is_none() {
            self.send_cluster(cx, from, &report);
            return None;
        }
        if report.cluster.is_none() {
            let me = cx.peers.me();
            for (_, address) in report.others.iter().filter(|(id, _)| *id != me) {
                self.introduce(cx, address.clone());
            }
        }
        // The proposer repeats its proposal on each tick.
        if self.awaits_former_peers() {
            report.proposal = None;
        }
        let step = self.discovery.as_mut()?.on_report(from, report);
        self.on_discovery_step(cx, step)
    }

    /// Sends the genesis of the existing cluster to a peer that is still in discovery.
    fn send_cluster(&mut self, cx: &mut Context<'_>, to: MemberId, report: &Gather) {
        let Some(genesis) = self.shared_genesis(cx).filter(|_| report.cluster.is_none()) else {
            return;
        };
        let void = report.holds.filter(|&held| held != genesis.cluster);
        let answer = Gather { void, cluster: Some(genesis), ..Gather::default() };
        cx.send(to, Message::Gather(Box::new(answer)));
    }

    /// Dials an address that was learned from a peer.
    pub(super) fn introduce(&mut self, cx: &mut Context<'_>, address: String) {
        let is_known = address == cx.config.address
            || cx.config.join.contains(&address)
            || self.introduced.contains(&address);
        if !is_known && !address.is_empty() && self.introduced.len() < MEMBERS_MAX {
            cx.peers.add_seed(cx.now, address.clone());
            self.introduced.insert(address);
        }
    }

    pub(in crate::node) fn on_discovery_step(
        &mut self,
        cx: &mut Context<'_>,
        step: Step,
    ) -> Option<Milestone> {
        match step {
            Step::Wait => return None,
            Step::Hold(genesis) => {
                cx.peers.rely_on_founders(&genesis, cx.wal);
                self.initial_version = cx.cluster.initial_version(&genesis, cx.peers);
                cx.wal.append(Record::Genesis(genesis));
            }
            Step::Release => {
                cx.wal.append(Record::Released);
            }
            Step::Found(genesis) => return Some(self.end_discovery(cx, genesis)),
        }
        self.step_at = Some(cx.wal.next_seq());
        None
    }

    /// Ends peer discovery because the cluster exists.
    fn end_discovery(&mut self, cx: &mut Context<'_>, genesis: Genesis) -> Milestone {
        self.discovery = None;
        self.former_peers.end_wait();
        self.step_at = None;
        for address in core::mem::take(&mut self.introduced) {
            cx.peers.forget_seed(&address);
        }
        let is_initial = genesis.founder(cx.peers.me()).is_some();
        self.adopt_genesis(cx, genesis);
        Milestone::Joined { is_initial }
    }

    /// Handles the genesis in a `Welcome` to a member that has none. A joining member persists it
    /// before it sends any request.
    pub(in crate::node) fn on_genesis(
        &mut self,
        cx: &mut Context<'_>,
        from: MemberId,
        genesis: Genesis,
    ) -> Option<Milestone> {
        if let Some(discovery) = &mut self.discovery {
            let step = discovery.on_cluster(from, genesis);
            return self.on_discovery_step(cx, step);
        }
        self.adopt_genesis(cx, genesis);
        Some(Milestone::Joined { is_initial: false })
    }

    /// Persists the genesis of the cluster that this member now belongs to.
    fn adopt_genesis(&mut self, cx: &mut Context<'_>, genesis: Genesis) {
        cx.peers.adopt_founders(&genesis, cx.wal);
        cx.wal.append(Record::Genesis(genesis.clone()));
        self.joined_at = Some(cx.wal.append(Record::Founded));
        self.fixed.join(genesis.clone());
        cx.cluster.set_genesis(genesis);
        cx.cluster.on_bootstrapped();
    }

    /// Resumes what has waited for the WAL batches up to `upto`.
    pub(in crate::node) fn on_discovery_stored(
        &mut self,
        cx: &mut Context<'_>,
        upto: LogSeq,
    ) -> Option<Milestone> {
        if self.step_at.take_if(|at| *at <= upto).is_some() {
            if let Some(discovery) = &mut self.discovery {
                discovery.on_stored();
            }
            self.broadcast_discovery_reports(cx);
        }
        self.joined_at.take_if(|at| *at <= upto)?;
        let is_initial = cx.cluster.is_initial_member(cx.peers.me());
        is_initial.then_some(Milestone::Durable { version: self.initial_version })
    }
}

/// Whether [`crate::registry`] accepts this address. An empty address is valid, and means that none
/// is known.
pub(super) fn is_address(address: &str) -> bool {
    address.len() <= TEXT_MAX && !address.contains(char::is_control)
}
