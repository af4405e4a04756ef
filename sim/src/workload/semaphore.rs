//! Logical clients that acquire and query semaphores, locks and leaderships. Like real callers,
//! they renew, cancel, die, release twice, or try to release another holder's lease.
//! `oracle/semaphore.rs` checks the replies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, SemaphoreAction};
use ring_core::ids::{GroupId, Token, len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::shard::semaphore::command::Want;

use crate::lock;
use crate::oracle::{Health, RESIZED_PREFIX, room};
use crate::workload::resizer::a_stated_number;
use crate::world::Sim;
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;

/// The longest pause between two calls of a client.
const PAUSE: Duration = Duration::from_millis(1500);
/// The interval between checks of the leases.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// A client that acquires leases. It uses the node on machine `home` while that node is up.
pub(crate) struct Holder {
    sim: Arc<Sim>,
    rng: Rng,
    names: Vec<String>,
    home: usize,
    shards: u32,
    /// The prefix of this client's holder names, and the number of names used.
    mark: String,
    count: u64,
    /// The acquire that was pending when the node died. The client repeats it under the same holder
    /// name.
    again: Option<(String, Bytes)>,
}

/// A lease that the client holds.
struct Held {
    name: String,
    holder: Bytes,
    token: Token,
    machine: usize,
    keep: bool,
    until: Nanos,
}

impl Holder {
    pub(crate) fn new(
        sim: Arc<Sim>,
        rng: Rng,
        names: Vec<String>,
        (home, shards): (usize, u32),
        mark: String,
    ) -> Self {
        Self { sim, rng, names, home, shards, mark, count: 0, again: None }
    }

    /// Runs one operation at a time until `until`.
    pub(crate) async fn work(mut self, until: Nanos) {
        while self.sim.now() < until {
            self.pause(PAUSE).await;
            match self.rng.below(40) {
                0..=2 => self.ask_about().await,
                3 => self.make_or_destroy().await,
                4 if self.rng.chance(1, 4) => {
                    let machine = self.host();
                    self.ask(machine, "", SemaphoreAction::ReleaseAll).await;
                }
                _ => self.hold(until).await,
            }
        }
    }

    async fn pause(&mut self, most: Duration) {
        let pause = self.rng.duration(Duration::from_millis(1), most);
        self.sim.time.sleep(pause).await;
    }

    fn host(&mut self) -> usize {
        if self.sim.machines[self.home].inbox.is_up() {
            return self.home;
        }
        len_usize(self.rng.below(len_u64(self.sim.machines.len())))
    }

    fn call(&self, machine: usize, name: &str, action: SemaphoreAction, long: Duration) -> Pending {
        let action = Action::Semaphore(action);
        let ask = Ask { timeout: long, partition: name.to_owned(), action };
        self.sim.machines[machine].inbox.call(ask)
    }

    /// Makes a call and waits for the reply, usually with a sufficient timeout.
    async fn ask(&mut self, machine: usize, name: &str, action: SemaphoreAction) -> Ended {
        let long = match self.rng.chance(1, 6) {
            true => self.rng.duration(Duration::from_millis(1), Duration::from_millis(800)),
            false => self.rng.duration(Duration::from_secs(3), Duration::from_secs(8)),
        };
        self.call(machine, name, action, long).await
    }

    fn a_name(&mut self) -> String {
        self.names[len_usize(self.rng.below(len_u64(self.names.len())))].clone()
    }

    fn a_lease(&mut self) -> Duration {
        let (least, most) = match self.rng.below(3) {
            0 => (500, 1_500),
            1 => (1_000, 5_000),
            _ => (5_000, 20_000),
        };
        self.rng.duration(Duration::from_millis(least), Duration::from_millis(most))
    }

    /// Queries the state of a semaphore.
    async fn ask_about(&mut self) {
        let (machine, name) = (self.host(), self.a_name());
        let action = match self.rng.below(4) {
            0 => SemaphoreAction::Read,
            1 => match self.a_shard() {
                shard if shard.0 % 2 == 1 => SemaphoreAction::Busiest { shard },
                shard => SemaphoreAction::InUse { shard, from: name.clone().into() },
            },
            2 => SemaphoreAction::Leader { known: None },
            _ => SemaphoreAction::Leader { known: Some(None) },
        };
        let ended = self.ask(machine, &name, action).await;
        if let Ended::Answered(Ok(reply)) = ended
            && !matches!(reply, Reply::SemaphoreAnswer(_))
        {
            let problem = format!("the response does not match the request: {reply:?}");
            self.sim.oracle(|oracle| oracle.fail("LEASE", problem));
        }
    }

    fn a_shard(&mut self) -> GroupId {
        let shard = 1 + self.rng.below(u64::from(self.shards));
        GroupId(u32::try_from(shard).expect("few shards"))
    }

    async fn make_or_destroy(&mut self) {
        let (machine, name) = (self.host(), self.a_name());
        let Some(room) = room(&name) else { return };
        let permits = u32::try_from(room).expect("small");
        let action = match self.rng.chance(1, 2) {
            true => SemaphoreAction::Create { permits },
            false => SemaphoreAction::Destroy,
        };
        self.ask(machine, &name, action).await;
    }

    /// Acquires a lease and holds it for a while.
    async fn hold(&mut self, until: Nanos) {
        let machine = self.host();
        self.count += 1;
        let new = Bytes::from(format!("{}.{}", self.mark, self.count));
        let again = self.again.take();
        let (name, holder) = again.unwrap_or_else(|| (self.a_name(), new));
        let wait = match self.rng.below(4) {
            0 => Duration::ZERO,
            1 | 2 => self.rng.duration(Duration::from_millis(1), Duration::from_secs(4)),
            _ => self.rng.duration(Duration::from_secs(4), Duration::from_secs(25)),
        };
        let keep = self.rng.chance(1, 2);
        let action = SemaphoreAction::Acquire {
            holder: holder.clone(),
            want: a_want(&name, &mut self.rng),
            lease: self.a_lease(),
            wait,
            keep,
            value: holder.clone(),
        };
        let long = match self.rng.chance(1, 8) {
            true => self.rng.duration(Duration::from_millis(50), Duration::from_secs(2)),
            false => wait + Duration::from_secs(3),
        };
        let mut pending = self.call(machine, &name, action, long);
        let mut timeout = Duration::from_nanos(until.saturating_sub(self.sim.now()));
        if !wait.is_zero() && self.rng.chance(1, 6) {
            timeout = timeout.min(self.rng.duration(Duration::ZERO, wait));
        }
        let ended = match self.sim.time.timeout(timeout, &mut pending).await {
            Ok(ended) => ended,
            Err(_) => {
                self.release(machine, &name, &holder, None).await;
                pending.await
            }
        };
        match ended {
            Ended::Answered(Ok(Reply::Held { token, until: instant })) => {
                let clock = lock(&self.sim.machines[machine].clock).clone();
                let ends = if keep { Nanos::MAX } else { clock.true_time(instant) };
                let held = Held { name, holder, token, machine, keep, until: ends };
                self.stay(held, until).await;
            }
            Ended::Lost { taken: true } => self.again = Some((name, holder)),
            Ended::Answered(_) | Ended::Refused(_) | Ended::Lost { taken: false } => {}
        }
    }

    /// Holds a lease for a while, then ends it in a random way.
    async fn stay(&mut self, mut held: Held, until: Nanos) {
        let most = if self.rng.chance(1, 4) { 12 } else { 3 };
        let stay = self.rng.duration(Duration::ZERO, Duration::from_secs(most));
        let end = until.min(self.sim.now() + crate::world::net::nanos(stay));
        loop {
            let now = self.sim.now();
            if now >= end || now >= held.until {
                break;
            }
            self.pause(Duration::from_nanos(end - now).min(PAUSE)).await;
            if !self.sim.machines[held.machine].inbox.is_up() {
                return;
            }
            if self.rng.chance(1, 3) {
                self.renew(&mut held).await;
            }
        }
        let Held { name, holder, token, machine, keep, .. } = held;
        if !keep && self.rng.chance(1, 3) {
            return; // Abandon the lease, as a process that died would.
        }
        if self.rng.chance(1, 6) {
            let stranger = Bytes::from_static(b"stranger");
            self.release(machine, &name, &stranger, Some(token)).await;
            self.pause(PAUSE).await;
        }
        let token = self.rng.chance(1, 2).then_some(token);
        self.release(machine, &name, &holder, token).await;
        if self.rng.chance(1, 6) {
            let machine = len_usize(self.rng.below(len_u64(self.sim.machines.len())));
            self.release(machine, &name, &holder, token).await;
        }
    }

    async fn renew(&mut self, held: &mut Held) {
        let (holder, token) = (held.holder.clone(), held.token);
        let action = SemaphoreAction::Renew { holder, token, lease: self.a_lease() };
        let ended = self.ask(held.machine, &held.name, action).await;
        if let Ended::Answered(Ok(Reply::Held { until, .. })) = ended
            && !held.keep
        {
            let until = lock(&self.sim.machines[held.machine].clock).true_time(until);
            held.until = held.until.max(until);
        }
    }

    /// Releases a lease, retrying while the node has no room for the call.
    async fn release(&mut self, machine: usize, name: &str, holder: &Bytes, token: Option<Token>) {
        loop {
            let action = SemaphoreAction::Release { holder: holder.clone(), token };
            match self.ask(machine, name, action).await {
                Ended::Refused(_) => self.pause(PAUSE / 4).await,
                Ended::Answered(_) | Ended::Lost { .. } => return,
            }
        }
    }
}

/// A random mode of acquisition that suits the name.
pub(crate) fn a_want(name: &str, rng: &mut Rng) -> Want {
    match room(name) {
        Some(room) => {
            let room = u32::try_from(room).expect("small");
            Want::Permit { create: rng.chance(7, 8).then_some(room) }
        }
        None if name.starts_with(RESIZED_PREFIX) => Want::Permit { create: a_stated_number(rng) },
        None if name.starts_with('e') => Want::Lead,
        None if rng.chance(1, 2) => Want::Shared,
        None => Want::Exclusive,
    }
}

/// Checks all leases and transactions periodically, forever.
pub(crate) async fn watch(sim: Arc<Sim>, election: Nanos, changes_voters: bool) {
    loop {
        sim.time.sleep(LOOK_EVERY).await;
        let health =
            Health { well: is_healthy(&sim, changes_voters), runs: sim.running(), election };
        let now = sim.now();
        let wall_ms =
            |machine: usize| crate::lock(&sim.machines[machine].clock).corrected(now).wall_ms;
        sim.oracle(|oracle| {
            oracle.watch_leases(now, &health);
            oracle.watch_transactions(now, &health);
            oracle.watch_topics(now, wall_ms);
            oracle.watch_jobs(now, wall_ms);
        });
    }
}

/// Whether the cluster is healthy: every member that should be up runs at normal speed and can
/// reach all others. A plan that changes voters can make a majority need any member, so no other
/// program may be taking its disk space.
fn is_healthy(sim: &Sim, changes_voters: bool) -> bool {
    let is_fit = |machine: &crate::world::machine::Machine| {
        let state = machine.state();
        let is_out = state.idle || state.lost || state.gone || state.left;
        let is_slow = state.slow > 1 || state.slow_store > 1 || sim.now() < state.stalled_until;
        let is_sound = state.repairs.defects.is_empty();
        let lacks_room = state.may_be_too_small || (changes_voters && state.foreign_bytes > 0);
        is_out || (machine.inbox.runs() && !is_slow && is_sound && !lacks_room)
    };
    sim.net.is_healthy() && sim.machines[..sim.members].iter().all(is_fit)
}
