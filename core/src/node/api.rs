//! The application's and the world's calls. Each is passed to the part that owns its state.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::SocketAddr;

use bytes::Bytes;

use super::health::{LIVE_TIME, READY_TIME};
use super::replica::{Group, name_of};
use super::{Awaited, Node, RepairObstacle, Unready, View, formation};
use crate::call::Call;
use crate::caps::Caps;
use crate::disk::DiskSpace;
use crate::error::Refused;
use crate::event::Halt;
use crate::format;
use crate::ids::{ClusterId, GroupId, MemberId, RequestId};
use crate::io::Output;
use crate::raft::ProposeRefused;
use crate::request::{Half, HandleId, Request, Response, StreamId};
use crate::ring::{Place, RingView, TrackError, TrackId};
use crate::shard::task::StoreTask;
use crate::shard::topic::job::cron::Calendar;
use crate::time::{Instant, Now};
use crate::wire::message::Message;
use crate::wire::request::Fault;

/// Calls.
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

    /// Makes each linearizable get, get of many keys and read of a TTL wait until this node's
    /// earlier writes of its keys have ended. Call it before the first call.
    pub fn keep_program_order(&mut self) {
        self.caller.keep_program_order();
    }

    /// Whether another cluster of the same name answers at the addresses of a majority of the
    /// members, or has answered at a configured address for 20 s while no member was reachable. A
    /// caller should then stop repeating its failed calls.
    #[must_use]
    pub fn is_replaced(&self, now: Instant) -> bool {
        self.caller.is_replaced(now)
    }

    /// Gives the node the means to evaluate cron expressions. Without one, such a schedule stalls
    /// while this member leads its shard.
    pub fn set_calendar(&mut self, calendar: Calendar) {
        self.caller.set_calendar(calendar);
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

    /// Starts to switch the cluster to `format`, after which no member can return to a release
    /// without it. The call succeeds at once if the cluster has that format or a later one.
    ///
    /// Each accepted call produces exactly one [`Output::Finalization`], at its deadline at the
    /// latest. `request` must differ from the ids of this node's earlier finalizations.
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
        let supported = self.peers.version_of(self.me());
        self.caller.finalizations().start(now.instant, (request, deadline), format, supported)
    }

    /// Stops a pending call of [`Node::finalize_upgrade`], which then has no result. A request that
    /// it has already sent may still take effect.
    pub fn cancel_finalization(&mut self, request: RequestId) {
        self.caller.finalizations().cancel(request);
    }
}

/// Requests and the hash ring.
impl Node {
    /// Submits an application's request. Each accepted request produces exactly one
    /// [`Effect::Answered`], at its deadline at the latest.
    ///
    /// # Errors
    /// The request was not accepted. Nothing changed.
    ///
    /// [`Effect::Answered`]: crate::request::Effect::Answered
    pub fn request(&mut self, now: Now, request: RequestId, what: Request) -> Result<(), Refused> {
        if self.halted {
            return Err(Refused::Halted);
        }
        self.requests.request(now.instant, request, what)
    }

    /// Cancels a request and its open streams. A request without a response ends with
    /// [`Failure::Cancelled`](crate::request::Failure::Cancelled).
    pub fn cancel_request(&mut self, request: RequestId) {
        self.requests.cancel(request);
    }

    /// Starts passing the requests that this node is responsible for to the application. Before
    /// this call, these requests fail with [`Fault::NoRoute`].
    pub fn serve_requests(&mut self) {
        self.requests.serve();
    }

    /// Responds to an incoming request. Returns true if the response and its streams are being
    /// sent. Returns false if `result` is an error, if the response was rejected and replaced by an
    /// error, or if the caller no longer waits.
    pub fn respond(&mut self, handle: HandleId, result: Result<Response, Fault>) -> bool {
        self.requests.respond(handle, result)
    }

    /// Ends an incoming request without a response, because the node is about to stop. The caller
    /// continues as after a crash of this node.
    pub fn abandon_request(&mut self, handle: HandleId) {
        self.requests.abandon(handle);
    }

    /// Writes to a stream, and ends it if `last` is set. Does nothing if the stream has ended.
    ///
    /// # Errors
    /// `data` is longer than [`STREAM_CHUNK_MAX`](crate::request::STREAM_CHUNK_MAX), or longer than
    /// the last [`Effect::Credit`](crate::request::Effect::Credit) allows. Nothing changed.
    pub fn stream_write(
        &mut self,
        stream: StreamId,
        data: Bytes,
        last: bool,
    ) -> Result<(), Refused> {
        self.requests.stream_write(stream, data, last)
    }

    /// Reports that a stream's reader has consumed another `bytes` bytes.
    pub fn stream_taken(&mut self, stream: StreamId, bytes: u64) {
        self.requests.stream_taken(stream, bytes);
    }

    /// Aborts one direction of a stream.
    pub fn stream_give_up(&mut self, stream: StreamId, half: Half) {
        self.requests.stream_give_up(stream, half);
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

    /// Tracks a key, and emits [`Event::Ring`](crate::event::Event::Ring) when the awaited change
    /// occurs. Tracking ends automatically, as described in [`RingView`].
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

/// Joining and leaving.
impl Node {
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

    /// Limits this node to one dial per address at a time. By default, a client without a link
    /// dials a seed again while a slow dial continues.
    pub fn dial_one_at_a_time(&mut self) {
        self.peers.dial_one_at_a_time();
    }

    /// Makes this client use a gateway from its next link on, as with
    /// [`Config::single_connection`](crate::Config::single_connection). Does nothing on a member.
    pub fn use_gateway(&mut self) {
        if self.config.client {
            self.peers.use_gateway();
        }
    }

    /// Announces another address for datagrams. Does nothing on a node that does not gossip, or if
    /// no datagram can be sent to the address.
    pub fn set_gossip_address(&mut self, now: Now, address: SocketAddr) {
        self.liveness.set_address(now.instant, address, &self.config);
    }

    /// Makes a cluster that this node creates start with [`format::AUTOMATIC`], so that members of
    /// the previous release can join it. Call it on every initial member, before the first turn.
    pub fn bootstrap_with_previous_format(&mut self) {
        self.cluster.bootstrap_with_previous_format();
    }

    /// Sets whether members of an earlier cluster may know this member's address. If so, a
    /// bootstrap waits until one initial member has listened for their dials for a little longer
    /// than `timers.redial_max`. After such a dial, the member halts with [`Halt::OtherCluster`],
    /// or joins that cluster if it has `expect`. The default is true if the configuration has an
    /// address of this member. Call it before the first turn.
    pub fn expect_former_peers(&mut self, is_expected: bool) {
        self.formation.expect_former_peers(is_expected);
    }

    /// Restricts this client to one cluster, so that the members of others refuse it. It halts with
    /// [`Halt::WrongCluster`] if another has already admitted it. Does nothing on a member.
    pub fn expect_cluster(&mut self, expected: ClusterId) {
        if !self.config.client {
            return;
        }
        match self.cluster.genesis().map(|genesis| genesis.cluster) {
            Some(found) if found != expected => self.halt(Halt::WrongCluster { expected, found }),
            Some(_) | None => self.formation.expect_cluster(expected),
        }
    }

    /// Requests that this member leave the cluster. It keeps serving while its replicas move to
    /// other members. [`Event::Left`] then reports that the member can be closed permanently.
    /// [`Event::ChangeRefused`] reports that the member may not leave. If the reason is that other
    /// members are unreachable ([`ChangeRefused::NoMajority`]), `force` declares them dead.
    ///
    /// [`Event::Left`]: crate::event::Event::Left
    /// [`Event::ChangeRefused`]: crate::event::Event::ChangeRefused
    /// [`ChangeRefused::NoMajority`]: crate::registry::ChangeRefused::NoMajority
    pub fn leave(&mut self, force: bool) {
        self.lifecycle.leave(force, &mut self.outputs.0);
    }

    /// Leaves the hash ring, and sends new requests on to other members. Call this first in a clean
    /// shutdown, and keep driving the node while [`Node::is_draining`] is true, for as long as
    /// running handlers may take. From now on, a response of [`Fault::NoRoute`] also sends its
    /// request on, so use it for the requests that no handler has begun.
    ///
    /// [`Fault::NoRoute`]: crate::wire::request::Fault::NoRoute
    pub fn drain_requests(&mut self, now: Now) {
        if self.halted || self.config.client {
            return;
        }
        self.requests.drain();
        self.liveness.announce_departure(now.instant);
        // Requests to a partition would wait for as long as this member leads it.
        if self.is_draining() {
            self.resign(now);
        }
    }

    /// Whether a handler that began before [`Node::drain_requests`] has yet to respond.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        !self.halted && self.requests.is_draining()
    }

    /// Starts transferring this member's leaderships. Call this before [`Node::stop`], and keep
    /// driving the node while [`Node::is_resigning`] is true. The node never campaigns again,
    /// except that a new cluster first writes the entry that records its format.
    pub fn resign(&mut self, now: Now) {
        self.handover.resign(now.instant, &self.config.timers);
        // The first entry of a new cluster needs a leader.
        if self.cluster.is_version_logged(&self.replicas) {
            self.replicas.values_mut().for_each(|group| group.raft.stop_campaigning());
        }
    }

    /// Whether the node is still waiting for the transfers that [`Node::resign`] has started.
    #[must_use]
    pub fn is_resigning(&self) -> bool {
        !self.halted && !self.wal.is_starting() && self.handover.is_resigning()
    }

    /// Announces a clean shutdown, temporary or permanent. The next flush notifies the other
    /// members, so that they need not detect a failure. The node's next start overrides the
    /// announcement.
    pub fn stop(&mut self, now: Now) {
        self.solitude.end();
        if !self.halted {
            self.liveness.announce_departure(now.instant);
            self.send_requests_end();
        }
    }

    /// Notifies all peers that their requests in flight will not be handled.
    fn send_requests_end(&mut self) {
        let peers: Vec<MemberId> = self.peers.links().connected().collect();
        for peer in peers {
            let upto = self.peers.links().conn_of(peer).and_then(|conn| self.requests.end_of(conn));
            if let Some(upto) = upto {
                self.send(peer, Message::RequestsEnd { upto });
            }
        }
    }
}

/// State and health.
impl Node {
    /// Returns a read-only view of this node.
    #[must_use]
    pub fn view(&self) -> View<'_> {
        View::of(self)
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
            self.replicas.values_mut().for_each(Group::restart_catch_up);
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

    /// Checks whether this member should keep running.
    ///
    /// # Errors
    /// [`Unready::Stalled`] if its disk has stalled for a minute, and no shard needs it.
    pub fn check_liveness(&self, now: Instant) -> Result<(), Unready> {
        self.check_stall(now, LIVE_TIME)
    }

    /// Whether every replica on this member is safe even if the disk lost writes that an earlier
    /// start acknowledged. See rule 4 of [`crate::raft`].
    #[must_use]
    pub fn is_sure_of_its_log(&self, now: Instant) -> bool {
        self.replicas.values().all(|group| group.raft.is_quarantined() || group.raft.is_sure(now))
    }
}

/// The disk and the store.
impl Node {
    /// Reports the size of this member's disk. Measure it after the WAL batches of the last
    /// [`Input::Stored`](crate::io::Input::Stored) were written: whenever the WAL is synced, and
    /// about once a second otherwise. A member without a report assumes that it has room.
    pub fn set_disk_space(&mut self, disk: DiskSpace) {
        self.space.on_measured(disk, &self.wal);
    }

    /// Reports that files of the data directory were removed or replaced. Until it stops, the
    /// member then counts as full, and compacts nothing.
    pub fn note_lost_directory(&mut self, now: Instant) {
        self.health.on_directory_lost(now);
        self.solitude.end();
        self.space.refuse_data();
    }

    /// Removes all applied entries from the WAL, if the WAL has grown by at least `bytes_min` since
    /// the last compaction. With a `bytes_min` of 0, no spool is kept for an absent member,
    /// which then needs a snapshot.
    pub fn compact_wal(&mut self, bytes_min: u64) {
        if !self.config.client {
            self.wal.request_compaction(bytes_min);
        }
    }

    /// Lets this member keep entries in its store for replicas that are behind, so that they catch
    /// up whatever the size of their shard. Call it only if the store is on disk, and implements
    /// [`Store::approximate_bytes`](crate::store::Store::approximate_bytes).
    pub fn enable_spools(&mut self) {
        self.replicas.enable_spools();
    }

    /// Gives up this member's replica of a group, so that it is refilled from another. The store
    /// must implement [`Store::set_holes`](crate::store::Store::set_holes).
    ///
    /// # Errors
    /// No other replica could refill it now. Nothing changed.
    pub fn refill_replica(&mut self, now: Instant, group: GroupId) -> Result<(), RepairObstacle> {
        self.sources(now).check_request(group)?;
        self.repairs.end_pause(group);
        if self.repairs.note_damaged(group) {
            self.outputs.0.push(Output::Store(StoreTask::MarkDamaged { group }));
        }
        Ok(())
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
        let arrival = (self.clock.wall_ms, &self.peers, &mut self.outputs.0);
        self.admin_calls.note(arrival, caller, (now.0, 0), what);
        self.refill_replica(now, group)
    }

    /// Restores an item of [`View::diverged`](super::View::diverged) after a restart, so that the
    /// replica still serves no call. Call it before the first turn.
    pub fn note_diverged(&mut self, group: GroupId) {
        self.set_diverged(group, true);
    }

    /// Queues a comparison of a group's replicas, whose result replaces the last one in
    /// [`View::comparisons`](super::View::comparisons). Returns false if this member does not lead
    /// the group, or the cluster's format has no comparisons.
    pub fn compare_replicas(&mut self, group: GroupId, is_urgent: bool) -> bool {
        let can_compare =
            self.replicas.led(group).is_some() && self.cluster.version() >= format::COMPARISONS;
        self.comparisons.request(group, is_urgent, can_compare);
        can_compare
    }
}

/// For tests and simulations.
impl Node {
    /// Lowers constants, before the first turn. Only for a simulation: see [`crate::caps`].
    #[doc(hidden)]
    pub fn set_caps(&mut self, caps: &Caps) {
        self.wal.set_caps(caps);
        self.caller.set_caps(caps);
        self.replicas.set_caps(caps);
        self.handover.set_caps(caps);
    }

    /// Makes this node count itself as a member of an earlier release, whose newest format is
    /// `format`. Below [`format::PREVIOUS`], it also admits peers of that release.
    /// This is for the simulator, which also lowers the version in the node's handshakes.
    #[doc(hidden)]
    pub fn limit_format(&mut self, format: u8) {
        self.peers.limit_format(format);
        self.cluster.limit_format(format);
    }

    /// Starts a membership change in a group that this member leads. Only the replicas in the
    /// genesis can be named, and they keep their original ids. Only tests call this method.
    ///
    /// # Errors
    /// See [`ProposeRefused`]. Naming a member without a replica of the group gives
    /// [`ProposeRefused::BadMembership`]. Nothing changed.
    pub fn change_membership(
        &mut self,
        now: Now,
        id: GroupId,
        voters: &[MemberId],
        learners: &[MemberId],
    ) -> Result<(), ProposeRefused> {
        let Some(genesis) = self.cluster.genesis() else { return Err(ProposeRefused::NotLeader) };
        if self.halted || self.wal.is_starting() || !self.replicas.contains_key(&id) {
            return Err(ProposeRefused::NotLeader);
        }
        let first = genesis.membership(id);
        let replicas = |members: &[MemberId]| {
            let found = members.iter().map(|&member| first.on_member(member));
            found.collect::<Option<Vec<_>>>().ok_or(ProposeRefused::BadMembership)
        };
        let (voters, learners) = (replicas(voters)?, replicas(learners)?);
        let mut result = Ok(());
        self.with_group(now.instant, id, |group, fx| {
            let order = group.raft.membership().order;
            let changed = group.raft.change_membership(now.instant, voters, learners, order, fx);
            result = changed.map(|_| ());
        });
        result
    }
}
