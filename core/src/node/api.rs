//! The application's and the world's calls. Each is passed to the part that owns its state.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use super::health::READY_TIME;
use super::replica::{CatchUp, name_of};
use super::{AdminCall, Awaited, Node, NotFinalized, Renewal, RepairObstacle, Unready, formation};
use crate::call::Call;
use crate::error::Refused;
use crate::ids::{GroupId, MemberId, RequestId};
use crate::ring::{Place, RingView, TrackError, TrackId};
use crate::shard::topic::job::cron::Calendar;
use crate::time::{Instant, Now};

impl Node {
    /// Submits an application's call. Each accepted call produces exactly one [`Output::Reply`], at
    /// its deadline at the latest.
    ///
    /// # Errors
    /// The call was not accepted; nothing changed.
    ///
    /// [`Output::Reply`]: crate::io::Output::Reply
    pub fn submit(&mut self, now: Now, request: RequestId, call: Call) -> Result<(), Refused> {
        if self.halted {
            return Err(Refused::Halted);
        }
        self.with_caller(now.instant, |caller, cx| caller.submit(cx, request, call))
    }

    /// The automatic renewals that the last [`Node::flush`] has reported. Read them after its
    /// outputs, which may include the grant of the same lease.
    #[must_use]
    pub fn renewals(&self) -> &[Renewal] {
        self.caller.renewals()
    }

    /// Gives the node the means to evaluate cron expressions. Without one, such a schedule stalls
    /// while this member leads its shard.
    pub fn set_calendar(&mut self, calendar: Calendar) {
        self.caller.set_calendar(calendar);
    }

    /// Whether another cluster of the same name answers at the addresses of a majority of the
    /// members. A caller should then stop repeating its failed calls.
    #[must_use]
    pub fn is_replaced(&self, now: Instant) -> bool {
        self.caller.is_replaced(now)
    }

    /// Starts to switch the cluster to `format`, after which no member can return to a release
    /// without it. The call succeeds at once if the cluster has that format or a later one.
    ///
    /// Each accepted call has exactly one result in [`Node::take_finalizations`], at its deadline
    /// at the latest. `request` must differ from the ids of this node's earlier finalizations.
    ///
    /// # Errors
    /// The call was not accepted; nothing changed.
    pub fn finalize_upgrade(
        &mut self,
        now: Now,
        request: RequestId,
        format: u8,
        deadline: Instant,
    ) -> Result<(), Refused> {
        if self.halted {
            return Err(Refused::Halted);
        }
        let supported = self.peers.version_of(self.me);
        self.caller.finalizations().start(now.instant, (request, deadline), format, supported)
    }

    /// Stops a pending call of [`Node::finalize_upgrade`], which then has no result. A request that
    /// it has already sent may still take effect.
    pub fn cancel_finalization(&mut self, request: RequestId) {
        self.caller.finalizations().cancel(request);
    }

    /// Takes the results of [`Node::finalize_upgrade`]. Call it after each [`Node::flush`].
    pub fn take_finalizations(&mut self) -> Vec<(RequestId, Result<(), NotFinalized>)> {
        self.caller.finalizations().take_ended()
    }

    /// Makes this node count itself as a member of an earlier release, whose newest format is
    /// `format`. This is for the simulator, which also lowers the version in the node's handshakes.
    #[doc(hidden)]
    pub fn limit_format(&mut self, format: u8) {
        self.peers.limit_format(format);
    }

    /// Makes a cluster that this node creates start with the previous release's format, so that
    /// members of that release can join it. Call it on every initial member, before the first turn.
    pub fn bootstrap_with_previous_format(&mut self) {
        self.cluster.bootstrap_with_previous_format();
    }

    /// Answers all queries that wait for a change, using the current state. Call this before a
    /// clean shutdown, and keep driving the node while [`Node::is_ending_waits`] is true. Each
    /// watch then knows the shard's last revision, and can resume at a restarted replica, whose
    /// change history begins at that revision.
    pub fn end_waits(&mut self) {
        if !self.halted {
            self.reads.end_waits(&mut self.outputs.0);
        }
    }

    /// Whether the store has yet to answer a query that [`Node::end_waits`] has ended.
    #[must_use]
    pub fn is_ending_waits(&self) -> bool {
        self.reads.is_ending_waits()
    }

    /// Reports the addresses that a name in `join` resolves to, or none if the lookup failed. A
    /// world that resolves a name must also call this method before the first turn, with no
    /// addresses. Only members with `expect` use the addresses.
    ///
    /// If the name still delays the bootstrap, returns the addresses that were tried and did not
    /// answer. Otherwise returns an empty list.
    pub fn on_resolved(&mut self, now: Now, name: &str, found: &[SocketAddr]) -> Vec<SocketAddr> {
        if self.halted {
            return Vec::new();
        }
        // A second connection to a connected member would replace the existing link.
        let gossip = self.liveness.gossip();
        let profiles = self.peers.links().connected().filter_map(|member| gossip?.profile(member));
        let known = profiles.map(|profile| profile.datagram).collect();
        self.with_formation(now.instant, |it, cx| it.on_resolved(cx, name, found, &known))
    }

    /// Adds seed addresses to dial. They belong to members of this node's cluster, or of the
    /// cluster that it is to join.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for an invalid address, and [`Refused::Full`] if there are too many.
    /// Nothing was changed.
    pub fn join(&mut self, now: Now, addresses: &[String]) -> Result<(), Refused> {
        if self.halted {
            return Err(Refused::Halted);
        }
        formation::add_seeds(now.instant, addresses, &mut self.peers)
    }

    /// Limits this node to one dial per address at a time. By default, a client without a link
    /// dials a seed again while a slow dial continues.
    pub fn dial_one_at_a_time(&mut self) {
        self.peers.links_mut().overlaps_dials = false;
    }

    /// Takes the calls to log. Call it after each [`Node::flush`]: at most 1,024 are kept.
    #[inline]
    pub fn take_admin_calls(&mut self) -> Vec<AdminCall> {
        self.admin_calls.take()
    }

    /// As [`Node::refill_replica`], and notes the caller.
    ///
    /// # Errors
    /// The same as [`Node::refill_replica`].
    pub fn refill_replica_for(
        &mut self,
        now: Instant,
        caller: MemberId,
        group: GroupId,
    ) -> Result<(), RepairObstacle> {
        let what = format!("refill the replica of {}", name_of(group));
        self.admin_calls.note((self.wall_ms, &self.peers), caller, (now.0, 0), what);
        self.refill_replica(now, group)
    }

    /// Requests that this member leave the cluster. It keeps serving while its replicas move to
    /// other members. [`Event::Left`] then reports that the member can be closed permanently.
    /// [`Event::ChangeRefused`] reports that the member may not leave. If the reason is that other
    /// members are unreachable ([`ChangeRefused::NoMajority`]), `force` declares them dead.
    pub fn leave(&mut self, force: bool) {
        self.lifecycle.leave(force, &mut self.outputs.0);
    }

    /// Checks whether this node is ready. To report readiness, call this once per heartbeat
    /// interval, before [`Node::flush`]. The call requests a read index for each replica that has
    /// not caught up, so that a later call can succeed.
    ///
    /// # Errors
    /// The first reason why the node is not ready.
    pub fn check_readiness(&mut self, now: Now) -> Result<(), Unready> {
        let now = now.instant;
        if let Err(reason) = self.check_standing() {
            self.replicas.values_mut().for_each(|group| group.catch_up = CatchUp::default());
            return Err(reason);
        }
        let mut result = self.check_stall(now, READY_TIME);
        for id in self.replicas.ids() {
            let group = self.replicas.get_mut(&id).expect("the group was listed above");
            let check = self.lifecycle.check_replica(now, (id, group), &self.config.timers);
            if check.needs_read_index {
                self.confirm(now, id);
            }
            result = result.and(check.result);
        }
        result?;
        self.with_lifecycle(now, |lifecycle, cx| lifecycle.check_first_readiness(cx))
    }

    fn check_standing(&self) -> Result<(), Unready> {
        if self.halted {
            return Err(Unready::Halted);
        }
        if self.handover.is_stopping() {
            return Err(Unready::Stopping);
        }
        self.lifecycle.check_standing(&self.cluster, &self.peers, &self.wal)
    }

    /// Announces a clean shutdown, temporary or permanent. The next flush notifies the other
    /// members, so that they need not detect a failure. The node's next start overrides the
    /// announcement.
    pub fn stop(&mut self, now: Now) {
        if !self.halted {
            self.liveness.announce_departure(now.instant);
            self.send_requests_end();
        }
    }

    /// Announces another address for datagrams. Does nothing on a node that does not gossip, or if
    /// no datagram can be sent to the address.
    pub fn set_gossip_address(&mut self, now: Now, address: SocketAddr) {
        self.liveness.set_address(now.instant, address, &self.config);
    }

    /// The ring of the members that this node considers alive.
    pub fn ring(&mut self) -> &RingView {
        self.refresh_ring();
        self.liveness.ring()
    }

    /// Uses `place` to compute all further placements.
    pub fn place_with(&mut self, place: Place) {
        self.liveness.place_with(place);
    }

    /// Tracks a key, and emits [`Event::Ring`] when the awaited change occurs. Tracking ends
    /// automatically, as described in [`RingView`].
    ///
    /// # Errors
    /// [`TrackError`] if the key's current owner does not match `awaited`, or too many keys are
    /// tracked.
    pub fn track(&mut self, key: &[u8], awaited: Awaited) -> Result<TrackId, TrackError> {
        self.refresh_ring();
        self.liveness.track(key, awaited, &mut self.outputs.0)
    }

    /// Stops tracking a key, without emitting an event. Returns false if tracking had already
    /// ended.
    pub fn untrack(&mut self, track: TrackId) -> bool {
        self.liveness.untrack(track)
    }
}
