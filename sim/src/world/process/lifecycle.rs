//! Readiness polls and the clean shutdown, in the same steps as in `runtime/src/node/`.
//!
//! A shutdown leaves the ring and waits for the running handlers, releases the node's leases and
//! claims, transfers its leaderships, and answers the waiting watches. The node then receives no
//! further input. The WAL, the store and the connections finish their work, and the process writes
//! the clean shutdown marker.

use std::cmp::Reverse;
use std::time::Duration;

use ring_core::call::{Action, SemaphoreAction, TopicAction};
use ring_core::raft::message::Body;
use ring_core::shard::task::StoreTask;
use ring_core::time::{Instant, Now};
use ring_core::wire::Message;
use ring_core::wire::message::Fitness;

use super::Process;
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::oracle::ReadinessPoll;
use crate::world::call::{Ask, Pending};
use crate::world::due::{Due, Timed};
use crate::world::net::nanos;
use crate::world::wal::recover_disk;

/// The state of a process's readiness polls and of its shutdown.
#[derive(Default)]
pub(super) struct Lifecycle {
    next_poll: Instant,
    /// Whether the node has accepted a call that may have acquired a lease or a claim.
    pub(super) may_hold: bool,
    /// Whether a peer has shown during the shutdown that it is stopping too.
    has_stopping_peer: bool,
    /// The current step of the shutdown, and its deadline.
    shutdown: Option<(Step, Instant)>,
}

impl Lifecycle {
    pub(super) fn is_shutting_down(&self) -> bool {
        self.shutdown.is_some()
    }
}

enum Step {
    Draining,
    Releasing([Pending; 2]),
    Resigning,
    EndingWaits,
}

impl Process {
    /// Polls readiness twice per heartbeat interval, if the plan asks for it. Must run before the
    /// node is flushed.
    pub(super) fn poll_readiness(&mut self, now: Now) {
        if !self.world.sim.pace.polls_readiness || now.instant < self.lifecycle.next_poll {
            return;
        }
        self.sample_catch_ups();
        let result = self.node.check_readiness(now);
        let (sim, me) = (&self.world.sim, self.world.me);
        let config = &sim.machines[me].config;
        // A client ticks less often, so it polls in every turn until it is ready.
        if result.is_ok() || !config.client {
            self.lifecycle.next_poll = now.instant + config.timers.heartbeat / 2;
        }
        let may_depart = {
            let state = &mut *lock(&sim.machines[me].state);
            state.readiness = Some(result);
            state.sickness = self.node.view().sickness();
            state.has_failed_liveness |= self.node.check_liveness(now.instant).is_err();
            state.leaving || state.left || state.lost
        };
        let poll = ReadinessPoll {
            now: now.instant,
            result,
            view: self.node.view(),
            config,
            peers: self.world.peers().collect(),
            has_resigned: matches!(
                self.lifecycle.shutdown,
                Some((Step::Resigning | Step::EndingWaits, _))
            ),
            may_depart,
        };
        let mut reached = sim.oracle(|oracle| oracle.on_readiness(me, &poll));
        if sim.releases.has_older_members() {
            let running = sim.running();
            reached.extend(sim.oracle(|oracle| oracle.format_blocker(poll.view, &running)));
        }
        sim.tracker(|tracker| reached.into_iter().for_each(|point| tracker.reach(point)));
    }

    /// Records which groups the received messages belong to.
    pub(super) fn note_raft_messages(&mut self, messages: &[Message]) {
        if !self.world.sim.pace.polls_readiness {
            return;
        }
        self.count_received(messages);
        let (me, now) = (self.world.me, self.clock_now().instant);
        for message in messages {
            if let Message::Raft(raft) = message {
                self.lifecycle.has_stopping_peer |=
                    self.lifecycle.shutdown.is_some() && matches!(raft.body, Body::TimeoutNow);
                self.world.sim.oracle(|oracle| oracle.on_group_contact(me, raft.group, now));
            } else if let Message::OfferResponse { fitness: Fitness::Stopping, .. } = message {
                self.lifecycle.has_stopping_peer |= self.lifecycle.shutdown.is_some();
            } else if let Message::Beats(heartbeats) = message {
                self.world.sim.oracle(|oracle| {
                    heartbeats.iter().for_each(|one| oracle.on_group_contact(me, one.group, now));
                });
            }
        }
    }

    pub(super) fn begin_shutdown(&mut self) {
        if self.lifecycle.shutdown.is_some() {
            return;
        }
        self.world.sim.note(self.world.me, String::from("shuts down"));
        let now = self.clock_now();
        self.node.drain_requests(now);
        self.lifecycle.shutdown = Some((Step::Draining, now.instant + DRAIN_TIMEOUT));
    }

    fn release(&mut self, now: Now) {
        if !self.lifecycle.may_hold {
            return self.resign(now);
        }
        let actions =
            [Action::Semaphore(SemaphoreAction::ReleaseAll), Action::Topic(TopicAction::Close)];
        let calls = actions.map(|action| {
            let ask = Ask { timeout: RELEASE_TIMEOUT, partition: String::new(), action };
            self.machine().inbox.call(ask)
        });
        self.lifecycle.shutdown = Some((Step::Releasing(calls), now.instant + RELEASE_TIMEOUT * 2));
    }

    fn resign(&mut self, now: Now) {
        self.node.resign(now);
        self.lifecycle.shutdown = Some((Step::Resigning, now.instant + RESIGN_TIMEOUT));
    }

    /// Starts each step of the shutdown whose predecessor has ended. Returns true once the node has
    /// had its last turn.
    pub(super) fn advance_shutdown(&mut self) -> bool {
        while let Some((step, deadline)) = &self.lifecycle.shutdown
            && self.world.halted.is_none()
        {
            let now = self.clock_now();
            let is_waiting = match step {
                Step::Draining => self.node.is_draining(),
                Step::Releasing(calls) => !calls.iter().all(Pending::has_ended),
                Step::Resigning => self.node.is_resigning(),
                Step::EndingWaits => self.node.is_ending_waits(),
            };
            if is_waiting && now.instant < *deadline {
                return false;
            }
            match step {
                Step::Draining => self.release(now),
                Step::Releasing(_) => self.resign(now),
                Step::Resigning => {
                    self.node.end_waits();
                    let deadline = now.instant + END_WAITS_TIMEOUT;
                    self.lifecycle.shutdown = Some((Step::EndingWaits, deadline));
                }
                Step::EndingWaits => return true,
            }
            self.turn();
        }
        false
    }

    /// Stops the node, and waits for its remaining work. The machine's state then shows that the
    /// process has exited.
    pub(super) async fn exit(&mut self) {
        let (sim, me, now) = (self.world.sim.clone(), self.world.me, self.clock_now());
        let is_sure = self.node.is_sure_of_its_log(now.instant);
        sim.oracle(|oracle| oracle.on_shutdown(me, self.node.view(), now.instant, is_sure));
        self.node.stop(now);
        self.turn();
        let view = self.node.view();
        let led = view.groups().find(|(_, group)| group.raft().is_leader()).map(|(id, _)| id);
        lock(&sim.machines[me].state).kept_leadership =
            led.filter(|_| !self.lifecycle.has_stopping_peer);
        sim.close_process(me);
        self.world.promises.clear();

        let is_durable = self.drain().await && self.world.halted.is_none();
        let machine = &sim.machines[me];
        let tail = recover_disk(&lock(&machine.disk)).ok().map(|log| log.tail);
        let state = &mut *lock(&machine.state);
        state.shutdown_marker = tail.filter(|_| is_durable && is_sure);
        state.has_exited = true;
        sim.tracker(|tracker| tracker.reach(CoveragePoint::CleanShutdown));
    }

    /// Completes the queued WAL batches and store tasks, and closes each connection once it has
    /// sent its queue. Returns false if the WAL failed.
    async fn drain(&mut self) -> bool {
        let sim = self.world.sim.clone();
        let connections_end = sim.now() + nanos(CONNECTIONS_TIMEOUT);
        self.world.tasks.extend(self.worker.is_some().then_some(StoreTask::Persist));
        loop {
            self.world.end_turn();
            let may_send = sim.now() < connections_end;
            self.world.conns.retain(|_, conn| may_send && conn.backlog);
            if !self.world.log.is_busy() && !self.world.store_busy && self.world.conns.is_empty() {
                break;
            }
            let Some(Reverse(Timed { at, due, .. })) = self.world.due.pop() else { break };
            if at > sim.now() {
                sim.time.sleep(Duration::from_nanos(at - sim.now())).await;
            }
            self.world.now = sim.now();
            match due {
                Due::Log(event) => _ = self.world.on_wal(event),
                Due::StoreRun(tasks) => self.run_store(tasks),
                Due::StoreDone(_) => self.world.store_busy = false,
                Due::Pump(conn) => self.world.pump(conn),
                Due::Delivery(_) | Due::Sent(_) | Due::CompactWal | Due::RequestTask(_) => {}
            }
        }
        !self.world.log.has_failed()
    }

    fn clock_now(&self) -> Now {
        lock(&self.machine().clock).now(self.world.sim.now())
    }
}

// The timeouts of the runtime's shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);
const END_WAITS_TIMEOUT: Duration = Duration::from_secs(1);
const CONNECTIONS_TIMEOUT: Duration = Duration::from_secs(4);
