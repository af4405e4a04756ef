//! The caller's side of every call: the application's, and those that the node makes for itself.
//!
//! The [`Router`] carries single commands and queries to their shards. Leases, transactions, claims
//! and schedules are protocols on top of it. Each is a state machine that emits *steps*, which
//! [`Caller::run_steps`] turns into internal calls. [`Caller::on_reply`] returns their results.
//!
//! | file | what it does |
//! |---|---|
//! | `calls.rs` | checks the application's calls against limits, and finds their shards |
//! | `early.rs` | calls that wait for a cluster version, or for the number of shards |
//! | `order.rs` | reads that wait for this node's earlier writes of their keys |
//! | `own.rs` | the internal calls, and their purposes |
//! | `responses.rs` | passes the members' responses to the router |
//! | `kv.rs` | writes with an expiry, counters, and reads of many keys |
//! | `semaphore.rs` | calls on semaphores, locks, elections and ephemeral keys |
//! | `transaction.rs` | runs the steps of transactions |
//! | `topic.rs` | calls on topics and procs |
//! | `job.rs` | calls on queues; a leader's schedules for them |
//! | `registry.rs` | reads and writes the registry's record |
//! | `replication.rs` | calls that read and set the number of replicas |
//! | `removal.rs` | removes a member that is down |
//! | `finalize.rs` | the call that switches to the newest version |
//! | `replaced.rs` | ends long waits once another cluster has the members' addresses |

mod calls;
mod early;
mod finalize;
mod job;
mod kv;
mod order;
mod own;
mod registry;
mod removal;
mod replaced;
mod replication;
mod responses;
mod semaphore;
#[cfg(test)]
mod tests;
mod topic;
mod transaction;

use alloc::vec::Vec;

use self::early::EarlyCalls;
use self::finalize::Finalizations;
use self::order::ProgramOrder;
use self::own::{OwnCalls, Purpose};
use self::removal::Removals;
use self::replaced::Replacement;
use self::replication::ReplicationCalls;
use super::cluster::Cluster;
use super::peers::Peers;
use super::reach::Reachable;
use super::replica::Group;
use super::replicas::Replicas;
use super::workers::OwnWorkers;
use crate::call::{Failure, Reply};
use crate::caps::Caps;
use crate::config::Config;
use crate::event::Event;
use crate::ids::{GroupId, MemberId, RequestId};
use crate::io::Output;
use crate::outstanding::Outstanding;
use crate::rng::Rng;
use crate::router::Router;
use crate::semaphore::Leases;
use crate::shard::topic::job::cron::Calendar;
use crate::shard::transaction::Chore;
use crate::time::{Instant, Now};
use crate::topic::consumer::Consumer;
use crate::topic::scheduler::Scheduler;
use crate::topic::subscriptions::Subscriptions;
use crate::transaction::coordinator::{Coordinator, outcome_of};
use crate::transaction::resolver::Resolver;
use crate::wire::message::Message;

pub(super) use self::finalize::Role;
pub(super) use self::registry::RegistryReply;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Caller {
    router: Router,
    own: OwnCalls,
    early: EarlyCalls,
    order: ProgramOrder,
    leases: Leases,
    coordinator: Coordinator,
    resolver: Resolver,
    consumer: Consumer,
    subscriptions: Subscriptions,
    scheduler: Scheduler,
    workers: OwnWorkers,
    replications: ReplicationCalls,
    removals: Removals,
    finalizations: Finalizations,
    replacement: Replacement,
}

/// What a caller reads, and where its messages and replies go.
pub(super) struct Context<'a> {
    pub(super) now: Instant,
    pub(super) config: &'a Config,
    pub(super) cluster: &'a Cluster,
    pub(super) replicas: &'a Replicas,
    pub(super) peers: &'a mut Peers,
    pub(super) rng: &'a mut Rng,
    pub(super) out: &'a mut Vec<Output>,
}

impl Caller {
    pub(super) fn new(router: Router, rng: &mut Rng) -> Self {
        Self {
            router,
            early: EarlyCalls::default(),
            order: ProgramOrder::default(),
            leases: Leases::default(),
            coordinator: Coordinator::new(rng.fork(COORDINATOR_RNG)),
            resolver: Resolver::default(),
            consumer: Consumer::new(rng.fork(CONSUMER_RNG)),
            own: OwnCalls::new(rng.next() >> 8),
            subscriptions: Subscriptions::default(),
            scheduler: Scheduler::default(),
            workers: OwnWorkers::default(),
            replications: ReplicationCalls::default(),
            removals: Removals::default(),
            finalizations: Finalizations::default(),
            replacement: Replacement::default(),
        }
    }

    pub(super) fn set_caps(&mut self, caps: &Caps) {
        self.router.caps = caps.clone();
        self.consumer.caps = caps.clone();
    }

    pub(super) fn set_calendar(&mut self, calendar: Calendar) {
        self.scheduler.set_calendar(calendar);
    }

    pub(super) fn router(&self) -> &Router {
        &self.router
    }

    #[cfg(test)]
    pub(super) fn leases(&self) -> &Leases {
        &self.leases
    }

    pub(super) fn finalizations(&mut self) -> &mut Finalizations {
        &mut self.finalizations
    }

    pub(super) fn on_disconnected(&mut self, now: Instant, member: MemberId) {
        self.router.on_disconnected(now, member);
    }

    /// Runs when a local replica has learned its leader.
    pub(super) fn on_leader(&mut self, group: GroupId, leader: MemberId) {
        self.router.on_leader(group, leader);
    }

    /// Takes the follow-up work of a transaction from a local replica.
    pub(super) fn on_resolver_task(&mut self, now: Instant, id: GroupId, leads: bool, task: Chore) {
        self.resolver.on_task(now, id, leads, task);
    }

    /// Runs on each tick, for each group that this member leads.
    pub(super) fn check_schedules(&mut self, now: Now, id: GroupId, group: &Group) {
        self.scheduler.on_heartbeat(now, (id, group.raft.term()), group.news().jobs);
    }
}

/// The work of a turn.
impl Caller {
    pub(super) fn on_tick(&mut self, cx: &mut Context<'_>) {
        self.send_worker_lists(cx);
        self.replacement.check_members(cx);
    }

    /// Ends or repeats the calls that the router does not hold, and so does not time out.
    pub(super) fn drive_waiting(&mut self, cx: &mut Context<'_>, role: Role) {
        self.replications.drive(cx);
        self.early.fail(Failure::Deadline, |call| call.deadline <= cx.now, cx.out);
        self.order.fail(cx.now, &Failure::Deadline, cx.out);
        self.finalizations.drive(cx, role);
    }

    pub(super) fn drive_removals(&mut self, cx: &mut Context<'_>) {
        self.removals.drive(cx, &mut self.router);
    }

    /// Sends the commands and queries that are due, and times out those that are overdue.
    pub(super) fn send(&mut self, cx: &mut Context<'_>) {
        let reach = Reachable { peers: cx.peers, cluster: cx.cluster, replicas: cx.replicas };
        let mut sends = Vec::new();
        self.router.drive(cx.now, &reach, &mut sends, cx.out);
        for (to, message) in sends {
            cx.send(to, message);
        }
    }

    /// Only times out the overdue commands and queries.
    pub(super) fn expire(&mut self, now: Instant, out: &mut Vec<Output>) {
        self.router.expire(now, out);
    }

    /// Takes the results of internal calls. Pass each to [`Caller::on_reply`].
    pub(super) fn take_replies(&mut self) -> Vec<(RequestId, Result<Reply, Failure>)> {
        self.router.take_own()
    }

    /// Passes the result of an internal call to its protocol, or returns it if it is the
    /// registry's.
    pub(super) fn on_reply(
        &mut self,
        cx: &mut Context<'_>,
        wall_ms: u64,
        (request, result): (RequestId, Result<Reply, Failure>),
    ) -> Option<RegistryReply> {
        let now = cx.now;
        match self.own.end(request)? {
            Purpose::ReadTable => return Some(RegistryReply::Read(result)),
            Purpose::WriteTable => return Some(RegistryReply::of_write(&result)),
            Purpose::ReadForDoubt => return Some(RegistryReply::ReadForDoubt(result)),
            Purpose::Replication(call) => return Some(RegistryReply::Replication(call, result)),
            Purpose::Lease(what) => self.leases.on_answer(now, what, result),
            Purpose::Transaction(what) => self.coordinator.on_reply(now, what, result),
            Purpose::Resolver(what) => self.resolver.on_answer(now, what, &outcome_of(result)),
            Purpose::Claim(what) => self.consumer.on_answer(now, what, result),
            Purpose::Workers(group) => {
                self.workers.on_sent(group);
                self.send_worker_lists(cx);
            }
            Purpose::Schedule(what) => {
                let clocks = Now { instant: now, wall_ms };
                self.scheduler.on_reply(clocks, what, result);
            }
            Purpose::Subscription => {}
        }
        None
    }

    /// Runs the pending steps of the protocols, and returns whether there were any.
    pub(super) fn run_steps(&mut self, cx: &mut Context<'_>) -> bool {
        // Leases and claims begin transactions, so transactions come after them.
        (self.drive_leases(cx) | self.drive_topics(cx) | self.drive_transactions(cx))
            || self.drive_schedules(cx)
    }

    /// While the node may not send yet, passes the steps of the application's calls to the router
    /// anyway, so that they time out at their deadlines.
    pub(super) fn queue_steps(&mut self, cx: &mut Context<'_>) {
        while self.drive_topics(cx) | self.drive_transactions(cx) {}
        self.drive_leases(cx);
    }

    /// When a call next needs attention, apart from leases.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let all = [
            self.router.deadline(),
            self.early.deadline(),
            self.order.deadline(),
            self.coordinator.deadline(),
            self.resolver.deadline(),
            self.consumer.deadline(),
            self.subscriptions.deadline(),
            self.replications.deadline(),
            self.removals.deadline(),
            self.finalizations.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    pub(super) fn lease_deadline(&self) -> Option<Instant> {
        self.leases.deadline()
    }

    /// When a call next times out, while the node may not send yet. A deadline for sending would
    /// wake the node in a loop.
    pub(super) fn expiry(&self) -> Option<Instant> {
        let all = [
            self.router.expires(),
            self.early.deadline(),
            self.order.deadline(),
            self.coordinator.deadline(),
            self.consumer.deadline(),
            self.leases.deadline(),
            self.finalizations.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Fails all pending calls after a halt. The router goes first, because `close_leases` forwards
    /// its results.
    pub(super) fn close(&mut self, cluster: &Cluster, peers: &Peers, out: &mut Vec<Output>) {
        self.router.close(out);
        self.replications.close(out);
        self.finalizations.close(cluster, peers, out);
        self.close_leases(out);
        self.early.fail(Failure::Closed { maybe: false }, |_| true, out);
        self.order.fail(Instant::NEVER, &Failure::Closed { maybe: false }, out);
        self.close_transactions(out);
        self.close_topics(out);
    }

    pub(super) fn check(&self) {
        self.router.check();
        self.leases.check();
    }

    pub(super) fn count_outstanding(&self, all: &mut Outstanding) {
        all.add("internal calls", self.own.len());
        all.add("ordered calls", self.order.open_writes() + self.order.held_reads());
        all.add("removals", self.removals.len());
        all.add("finalizations", self.finalizations.len());
        self.router.count_outstanding(all);
        self.replications.count_outstanding(all);
        self.leases.count_outstanding(all);
        self.coordinator.count_outstanding(all);
        self.resolver.count_outstanding(all);
        self.consumer.count_outstanding(all);
        self.subscriptions.count_outstanding(all);
    }
}

impl Context<'_> {
    fn send(&mut self, to: MemberId, message: Message) {
        self.peers.send(to, message, self.out);
    }

    fn reply(&mut self, request: RequestId, result: Result<Reply, Failure>) {
        self.out.push(Output::Reply { request, result });
    }

    fn event(&mut self, event: Event) {
        self.out.push(Output::Event(event));
    }

    fn peer_fault(&mut self, member: Option<MemberId>, what: &'static str) {
        self.peers.report_fault(member, what, self.out);
    }
}

/// The ids of RNG streams.
const COORDINATOR_RNG: u64 = 7;
const CONSUMER_RNG: u64 = 8;
