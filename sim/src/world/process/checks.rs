//! Passes the node's state to the oracle in each turn, and checks its Raft logs, its view of the
//! members, its ring and its heartbeats.

use std::sync::Arc;

use ring_core::event::{Event, Peer};
use ring_core::ids::{GroupId, LogIndex};
use ring_core::shard::HashProgress;
use ring_core::shard::task::StoreDone;
use ring_core::{Input, Output};

use super::Process;
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::oracle::GoesBy;
use crate::oracle::model::ring::{Ring, Set};
use crate::world::{member_id, net};

impl Process {
    pub(super) fn observe_done(&self, done: &StoreDone) {
        let (sim, me) = (&self.world.sim, self.world.me);
        sim.oracle(|oracle| {
            oracle.on_done(me, done);
            oracle.on_news(me, done, |group| self.machine().store.is_unreadable(group));
            oracle.on_outcomes(me, self.world.now, done);
        });
        sim.tracker(|tracker| tracker.on_done(me, done, || sim.net.is_split()));
        if let StoreDone::Hashed { group, index, progress: HashProgress::Done(_) } = done
            && self.node.view().group(*group).is_some_and(|it| it.applied() > *index)
        {
            sim.tracker(|tracker| tracker.reach(CoveragePoint::HashedUnderLoad));
        }
    }

    pub(super) fn observe(&self, now: ring_core::time::Now) {
        self.world.sim.oracle(|oracle| oracle.observe(self.world.me, &self.node, now.instant));
    }

    pub(super) fn record_leads(&self) {
        self.world.sim.timeline(|timeline| {
            let led = self.node.view().groups().filter(|(_, group)| group.raft().is_leader());
            let leads: Vec<_> = led.map(|(id, group)| (id, group.raft().term())).collect();
            timeline.on_leads(self.world.me, &leads);
        });
    }

    /// Records the true time of the entries that this turn has proposed, and the wall clock.
    pub(super) fn record_proposals(&self) {
        let wall_ms = lock(&self.machine().clock).corrected(self.world.now).wall_ms;
        self.world.sim.oracle(|oracle| {
            for (group, replica) in self.node.view().touched() {
                let (log, now) = (replica.raft().log(), self.world.now);
                oracle.ttls.on_clock(wall_ms, now);
                if let Some(term) = log.term_at(log.last_index()) {
                    oracle.ttls.on_logged(group, term, log.last_index(), now);
                }
            }
        });
    }

    /// Records the links with which the node may have planned the table that it is writing. It runs
    /// before the turn's events have changed `linked`.
    pub(super) fn record_plan(&self) {
        let view = self.node.view();
        let Some(version) = view.planned_table_version() else { return };
        let new = self.outbox.outputs().iter().filter_map(|output| {
            let Output::Event(Event::PeerConnected { member, .. }) = output else { return None };
            Some(*member)
        });
        let present = self.world.linked.iter().copied().chain(new).chain([view.me()]);
        self.world.sim.oracle(|oracle| oracle.orders.on_planned(version, present));
    }

    /// If the input reports an installed snapshot and the Raft log holds the snapshot's last entry
    /// or has compacted it, returns the group and the log's last index.
    pub(super) fn end_behind_snapshot(&self, input: &Input) -> Option<(GroupId, LogIndex)> {
        let Input::Store(StoreDone::Installed { state, .. }) = input else { return None };
        let log = self.node.view().group(state.group)?.raft().log();
        let holds = state.index < log.cut_index() || log.term_at(state.index) == Some(state.term);
        holds.then(|| (state.group, log.last_index()))
    }

    /// Checks that the Raft log still reaches the index that `end_behind_snapshot` returned. The
    /// entries after the snapshot were accepted and may be committed (Raft, section 7).
    pub(super) fn watch_end(&self, end: Option<(GroupId, LogIndex)>) {
        let Some((group, end)) = end else { return };
        let log = self.node.view().group(group).map(|group| group.raft().log().last_index());
        if let Some(last) = log.filter(|last| *last < end) {
            let me = member_id(self.world.me);
            let problem =
                format!("{me}: {group}: a snapshot truncates the log from {end} to {last}");
            self.world.sim.oracle(|oracle| oracle.fail("MATCH", problem));
        }
    }

    /// Checks that each replica uses the last membership in its log, and that the groups follow the
    /// registry.
    pub(super) fn watch_memberships(&self) {
        let (view, me) = (self.node.view(), self.world.me);
        if view.is_halted() {
            return;
        }
        let table = view.directory().filter(|_| me < self.world.sim.members);
        if let Some(table) = table {
            self.world.sim.tracker(|tracker| tracker.on_table(table));
        }
        let mut trusts_former = false;
        self.world.sim.oracle(|oracle| {
            if let Some(table) = table {
                oracle.on_table(me, table);
            }
            // Until the bootstrap is durable, a crash may undo the replicas that this process has
            // created.
            let exists = lock(&self.machine().state).founded;
            for (group, replica) in view.touched().filter(|_| exists) {
                let raft = replica.raft();
                let mut voters = raft.membership().voters.iter();
                trusts_former |= raft.is_leader()
                    && voters.any(|voter| {
                        self.world.linked.contains(&voter.member)
                            && oracle.has_dropped(group, voter.id)
                    });
                let log = raft.log();
                let range = (log.cut_index(), log.membership_index(), log.last_index());
                oracle.on_goes_by(me, group, range, log.membership());
                let committed = raft.committed_membership().map(|_| log.membership_index());
                let leads = raft.is_leader().then(|| raft.term());
                let present = log.membership();
                oracle.leases.on_role(me, group, leads);
                oracle.on_replica(me, GoesBy { group, leads, present, committed });
            }
        });
        if trusts_former {
            self.world.sim.tracker(|tracker| tracker.reach(CoveragePoint::FormerVoter));
        }
    }

    /// Checks the node's view of the other members after each turn that may have changed it.
    pub(super) fn watch_view(&mut self) {
        let (view, me) = (self.node.view(), self.world.me);
        if view.is_halted() || me >= self.world.sim.members {
            return;
        }
        let counters = view.gossip().map(|gossip| {
            let counters = gossip.counters();
            (counters.received, counters.sent, gossip.version(), gossip.incarnation())
        });
        let mark = (counters, view.alive_version());
        if self.viewed == Some(mark) {
            return;
        }
        self.viewed = Some(mark);
        let alive = view.alive().collect();
        self.world.sim.tracker(|tracker| tracker.on_alive(me, &alive));
        self.world.sim.oracle(|oracle| oracle.on_view(me, view.me(), alive, view.gossip()));
    }

    pub(super) fn check_member_events(&mut self) {
        let view = self.node.view();
        if !view.is_halted()
            && let Err(problem) = self.world.member_events.on_turn(view.peers())
        {
            let problem = format!("{}: {problem}", member_id(self.world.me));
            self.world.sim.oracle(|oracle| oracle.fail("EVENT", problem));
        }
    }

    /// Checks that, in a healthy cluster, the member's ring consists of the live members.
    pub(super) fn watch_ring(&mut self) {
        let (version, me) = (self.node.view().alive_version(), self.world.me);
        if self.ring_checked == Some(version) || me >= self.world.sim.members {
            return;
        }
        let Some(living) = self.world.sim.oracle(|oracle| oracle.requests.living().cloned()) else {
            return;
        };
        self.ring_checked = Some(version);
        let ring = Ring::of(&living);
        let asked = Arc::clone(self.node.ring().placement());
        // With `watch_ring`, the node emits the ring after each change. Check the last ring that it
        // emitted.
        let emitted = match self.machine().config.watch_ring {
            true => self.world.placement.clone(),
            false => Some(Arc::clone(&asked)),
        };
        if !ring.is(&asked) || !emitted.as_ref().is_some_and(|emitted| ring.is(emitted)) {
            let id = member_id(me);
            let problem = format!(
                "{id}: the live members are {living:?}, but its ring is {asked:?} and was \
                 emitted as {emitted:?}"
            );
            self.world.sim.oracle(|oracle| oracle.fail("RING", problem));
        }
        self.check_tags(&living);
    }

    /// Checks that, in a healthy cluster, the member knows the tags of the members that gossip.
    fn check_tags(&self, living: &Set) {
        let (sim, view) = (&self.world.sim, self.node.view());
        let Some(gossip) = view.gossip() else { return };
        let known = |peer: &&Peer| gossip.profile(peer.id).is_some();
        for peer in living.iter().filter_map(|(id, _)| view.peer(*id)).filter(known) {
            let machine = sim.oracle(|oracle| oracle.machine_of(peer.id));
            if machine.is_some_and(|machine| sim.machines[machine].config.tags != peer.tags) {
                let problem = format!("{}: wrong tags: {peer:?}", view.me());
                sim.oracle(|oracle| oracle.fail("MEMBER", problem));
            }
        }
    }

    /// Checks that a leader sends heartbeats on every tick, regardless of its disk, its store and
    /// its other groups.
    pub(super) fn check_heartbeats(&mut self) {
        let (now, linked) = (self.world.now, &self.world.linked);
        let view = self.node.view();
        let leads = view.groups().any(|(_, group)| {
            let raft = group.raft();
            raft.is_leader() && raft.membership().voters.iter().any(|v| linked.contains(&v.member))
        });
        if !leads || view.is_halted() {
            self.leads_since = None;
            return;
        }
        let since = *self.leads_since.get_or_insert(now);
        let silent = now - since.max(self.world.heartbeat_at);
        if silent > HEARTBEATS_LOST_MAX * net::nanos(self.machine().config.timers.heartbeat) {
            let me = member_id(self.world.me);
            let problem = format!("{me}: is a leader, but has sent no heartbeat for {silent} ns");
            self.world.sim.oracle(|oracle| oracle.fail("BEAT", problem));
        }
    }
}

/// The longest silence of a leader, in heartbeat intervals, that clock drift can explain. A longer
/// silence is a bug.
const HEARTBEATS_LOST_MAX: u64 = 3;
