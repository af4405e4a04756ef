//! Turns a process's deliveries, scheduled work and calls into the inputs of its node.

use std::cmp::Reverse;
use std::sync::Arc;

use ring_core::Input;
use ring_core::call::{Action, Call, KeyAction};
use ring_core::ids::{ConnId, RequestId};
use ring_core::io::ProgressMeter;
use ring_core::shard::kv::command::{Expiry, KeyCommand};
use ring_core::shard::task::{StoreDone, StoreTask};
use ring_core::wire::Message;

use super::Process;
use crate::coverage::CoveragePoint;
use crate::lock;
use crate::world::call::Ended;
use crate::world::due::{Due, Timed};
use crate::world::inbox::{Delivery, Submission};
use crate::world::net;
use crate::world::release::{CURRENT_FORMAT, limit_handshake};
use crate::world::trace::{Brief, LineKind};
use crate::world::wal::WalResponse;

impl Process {
    /// Turns the pending work into inputs, in arrival order.
    pub(super) fn gather(&mut self) {
        let most = match self.world.sim.pace.turn_inputs {
            most if self.world.rng.chance(1, 4) => most,
            most => most.min(4),
        };
        let sim = Arc::clone(&self.world.sim);
        let mut deliveries = std::mem::take(&mut self.scratch.deliveries);
        let mut late = std::mem::take(&mut self.scratch.late);
        let inbox = &sim.machines[self.world.me].inbox;
        inbox.take(most, &mut deliveries, &mut late, &mut self.scratch.calls);
        for (at, delivery) in late.drain(..) {
            self.world.at(at, Due::Delivery(delivery));
        }
        let now = self.world.now;
        while let Some(Reverse(first)) = self.world.due.peek()
            && first.at <= now
        {
            let Some(Reverse(Timed { due, .. })) = self.world.due.pop() else {
                break;
            };
            self.on_due(due);
        }
        for delivery in deliveries.drain(..) {
            self.on_delivery(delivery);
        }
        self.scratch.deliveries = deliveries;
        self.scratch.late = late;
    }

    fn on_due(&mut self, due: Due) {
        let Some(due) = self.world.unless_hung(due) else { return };
        match due {
            Due::Log(event) => match self.world.on_wal(event) {
                WalResponse::Nothing => {}
                WalResponse::Stored(upto) => self.scratch.inputs.push(Input::Stored { upto }),
                WalResponse::Failed(error) => {
                    self.world.sim.note(self.world.me, format!("WAL failed: {error}"));
                    let problem = error.to_string();
                    self.scratch.inputs.push(Input::LogFailed { problem });
                }
            },
            Due::StoreRun(tasks) => self.run_store(tasks),
            Due::StoreDone(done) => {
                self.world.store_busy = false;
                // As late as is allowed: readers look between the store's run and this moment.
                if let Some(worker) =
                    self.worker.as_ref().filter(|_| self.world.sim.pace.caches_reads)
                {
                    self.machine().cache.count_changes(worker.changed_keys());
                }
                self.scratch.inputs.extend(done.into_iter().map(Input::Store));
            }
            Due::Delivery(delivery) => self.on_delivery(delivery),
            Due::Pump(conn) => self.world.pump(conn),
            Due::Sent(conn) => {
                self.scratch
                    .inputs
                    .extend(self.world.has_sent(conn).then_some(Input::Sent { conn }));
            }
            Due::CompactWal => {
                self.node.compact_wal(0);
                let wait = 1 + self.world.rng.below(2 * self.world.sim.pace.compactions);
                self.world.at(self.world.now + wait, Due::CompactWal);
            }
            Due::RequestTask(request_task) => self.on_request_task(request_task),
        }
    }

    pub(super) fn run_store(&mut self, tasks: Vec<StoreTask>) {
        let is_limited = self.check_space("WAL").is_some();
        let worker = self.worker.as_mut().expect("only members have tasks");
        let mut done: Vec<StoreDone> = Vec::new();
        self.reads.on_tasks(&tasks);
        worker.run(tasks, &mut done);
        self.world.sim.machines[self.world.me].store.inspect(|| worker.check_changed(&done));
        self.reads.on_done(&self.world.sim, self.world.me, &done);
        // Garbage matters only on a limited disk.
        self.world.syncing = worker.is_syncing() || (is_limited && worker.has_garbage());
        self.check_space("store");
        self.on_store_run(&done);
        let wait = self.world.store_latency();
        self.world.at(self.world.now + wait, Due::StoreDone(done));
    }

    fn on_delivery(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Connected { conn, dial, wire } => {
                self.world.connected(conn, wire);
                self.scratch.inputs.push(Input::Connected { conn, dial });
            }
            Delivery::DialFailed { dial } => {
                self.scratch.inputs.push(Input::ConnectFailed { dial });
            }
            Delivery::FrameBatch { conn, batch } => self.on_frames(conn, &batch),
            Delivery::Broken { conn } => self.on_broken(conn),
            Delivery::Datagram { from, bytes } => {
                self.scratch.inputs.push(Input::Datagram { from, bytes });
            }
            Delivery::Reshape { group, voters, learners } => {
                let now = lock(&self.machine().clock).now(self.world.now);
                let changed = self.node.change_membership(now, group, &voters, &learners);
                self.world.sim.trace(|trace| trace.mix(u64::from(changed.is_ok()) << 59));
                if changed.is_ok() {
                    let words = format!(
                        "{group} is asked to change to voters {voters:?}, learners {learners:?}"
                    );
                    self.world.sim.note(self.world.me, words);
                }
            }
            Delivery::Leave { force } => {
                let how = if force { " by force" } else { "" };
                self.world.sim.note(self.world.me, format!("is asked to leave{how}"));
                self.node.leave(force);
            }
            Delivery::Resign => {
                let now = lock(&self.machine().clock).now(self.world.now);
                self.world.sim.note(self.world.me, String::from("resigns"));
                self.node.resign(now);
            }
            Delivery::Finalize { timeout } => self.begin_finalization(timeout),
            Delivery::Refill { group } => self.request_refill(group),
            Delivery::Compare { group, is_urgent } => {
                _ = self.node.compare_replicas(group, is_urgent)
            }
            Delivery::Shutdown => self.begin_shutdown(),
            Delivery::Join { addresses } => {
                let now = lock(&self.machine().clock).now(self.world.now);
                self.node.join(now, &addresses).expect("the addresses of members are valid");
            }
            Delivery::Reset { peer } => {
                for conn in self.world.reset(peer) {
                    self.scratch.inputs.push(Input::Disconnected { conn });
                }
            }
        }
    }

    fn on_frames(&mut self, conn: ConnId, batch: &net::FrameBatch) {
        if !self.world.conns.contains_key(&conn) {
            return;
        }
        // A batch arrives whole, so a large one stands for a transfer in many reads.
        if ProgressMeter::default().on_read(batch.bytes.len(), Default::default) {
            self.scratch.inputs.push(Input::Progress { conn });
        }
        let mut messages = std::mem::take(&mut self.scratch.messages);
        let whole = self.world.receive(conn, batch, &mut messages);
        if lock(&self.machine().state).uninformed {
            messages.retain(|message| {
                !matches!(message.inner(), Message::Table(_) | Message::TableVersion(_))
            });
        }
        net::drop_messages(&self.world.sim, self.world.me, &mut messages);
        let format = self.world.format;
        for message in &mut messages {
            limit_handshake(message, format, |to| to == self.node.view().me());
        }
        if format < CURRENT_FORMAT {
            self.world.sim.oracle(|oracle| oracle.on_received_by_older(format, &messages));
        }
        self.note_handshakes(conn, &messages);
        self.note_raft_messages(&messages);
        self.note_received(conn, &messages);
        let inputs = messages.drain(..).map(|message| Input::Message { conn, message });
        self.scratch.inputs.extend(inputs);
        self.scratch.messages = messages;
        if !whole {
            self.on_broken(conn);
        }
    }

    fn on_broken(&mut self, conn: ConnId) {
        if self.world.conns.remove(&conn).is_some() {
            self.scratch.inputs.push(Input::Disconnected { conn });
        }
    }

    fn note_received(&self, conn: ConnId, messages: &[Message]) {
        let (me, now) = (self.world.me, self.world.now);
        self.world.sim.trace(|trace| {
            for message in messages {
                trace.line(me, now, LineKind::Received(conn, Brief::of(message)));
            }
        });
    }

    pub(super) fn submit(&mut self, now: ring_core::time::Now) {
        let mut calls = std::mem::take(&mut self.scratch.calls);
        for Submission { ask, promise } in calls.drain(..) {
            self.requests += 1;
            let request = RequestId(self.requests);
            let call = Call {
                deadline: now.instant + ask.timeout,
                partition: ask.partition,
                action: ask.action,
            };
            self.lifecycle.may_hold |= call.action.may_hold();
            let is_lease = matches!(
                call.action,
                Action::Semaphore(_)
                    | Action::Key(KeyAction::Write(KeyCommand::Put {
                        expiry: Expiry::After(_) | Expiry::WhileUp,
                        ..
                    }))
            );
            let lease = is_lease.then(|| call.clone());
            match self.node.submit(now, request, call.clone()) {
                Ok(()) => {
                    let (key, times) = ((self.world.me, request), (now.instant, self.world.now));
                    self.world.sim.oracle(|oracle| oracle.on_call(key, call, times));
                    if let Some(call) = lease {
                        let words = format!("{request}: {} {:?}", call.partition, call.action);
                        self.world.sim.note(self.world.me, words);
                        let due = lock(&self.machine().clock).true_time(call.deadline);
                        let (me, at) = (self.world.me, (self.world.now, due));
                        let sim = &self.world.sim;
                        sim.oracle(|oracle| oracle.on_lease_call(me, request, &call, at));
                    }
                    promise.taken(request);
                    self.world.promises.insert(request, promise);
                }
                Err(refused) => {
                    self.world.sim.tracker(|tracker| tracker.reach(CoveragePoint::CallRefused));
                    self.world.sim.tracker(|tracker| tracker.limits.on_refused(&refused));
                    promise.end(Ended::Refused(refused));
                }
            }
        }
        self.scratch.calls = calls;
    }

    pub(super) fn trace_inputs(&self, inputs: &[Input]) {
        let (me, now) = (self.world.me, self.world.now);
        self.world.sim.trace(|trace| {
            trace.mix(now);
            trace.mix(ring_core::ids::len_u64(me));
            for input in inputs {
                trace.mix(match input {
                    Input::Connected { conn, .. } => conn.0 ^ 1 << 60,
                    Input::ConnectFailed { dial } => dial.0 ^ 2 << 60,
                    Input::Message { conn, .. } => conn.0 ^ 3 << 60,
                    Input::Disconnected { conn } => conn.0 ^ 4 << 60,
                    Input::Datagram { bytes, .. } => ring_core::ids::len_u64(bytes.len()) ^ 9 << 60,
                    Input::Sent { conn } => conn.0 ^ 10 << 60,
                    Input::Progress { conn } => conn.0 ^ 11 << 60,
                    Input::Wakeup => 5 << 60,
                    Input::Stored { upto } => upto.0 ^ 6 << 60,
                    Input::LogFailed { .. } => 7 << 60,
                    Input::Store(done) => trace_done(done) ^ 8 << 60,
                });
            }
        });
    }
}

fn trace_done(done: &StoreDone) -> u64 {
    match done {
        StoreDone::Applied { index, digest, .. } => digest ^ index.0,
        StoreDone::Read { read, .. }
        | StoreDone::Locked { read }
        | StoreDone::ReadFailed { read, .. }
        | StoreDone::Deferred { read }
        | StoreDone::Cancelled { read } => read.0,
        StoreDone::AwaitSent { peer } => peer.0,
        StoreDone::Unfinished => 3,
        StoreDone::PollsHeld => 4,
        StoreDone::Probed => 5,
        StoreDone::Spooled { shard_bytes, .. } => *shard_bytes,
        StoreDone::SpoolRead { replica, .. } => replica.0,
        StoreDone::Persisted { groups } => ring_core::ids::len_u64(groups.len()),
        StoreDone::Loaded { chunk, .. } => *chunk,
        StoreDone::Staged { next, .. } => *next,
        StoreDone::Installed { state, .. } => state.digest,
        StoreDone::InstallRefused { .. } => 1,
        StoreDone::Failed { .. } => 2,
        StoreDone::Flaws(_) => 6,
        StoreDone::LoadFailed { id } => id.0,
        StoreDone::Hashed { index, .. } => index.0,
        StoreDone::Dropped { group } | StoreDone::Damaged { group } => u64::from(group.0),
    }
}
