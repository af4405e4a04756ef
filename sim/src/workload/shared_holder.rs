//! Callers that share one holder name and its tokens, and overlap their calls on one node or on
//! several. Each *round* uses a new lock. `oracle/replies` checks each reply, and this module
//! checks that no caller harms another (check SHARE):
//!
//! 1. A lease lasts until the time in each caller's reply, unless a caller releases it.
//! 2. In a healthy cluster, a lease that a caller asked its node to renew stays held, and is not
//!    reported as lost, unless a caller releases it.
//! 3. In a healthy cluster, a node stops renewing a lease once every caller that asked for the
//!    renewal has cancelled, and nothing remains if all acquires have failed or were cancelled.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Reply, SemaphoreAction};
use ring_core::ids::Token;
use ring_core::rng::Rng;
use ring_core::shard::semaphore::command::Want;

use super::pick;
use crate::lock;
use crate::oracle::SHARED_PREFIX;
use crate::plan::Plan;
use crate::world::Sim;
use crate::world::call::{Ask, Ended, Pending};
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// A group of callers that works in rounds.
pub(crate) struct SharedHolders {
    sim: Arc<Sim>,
    rng: Rng,
    round_trip: Duration,
}

/// The state that the callers of one round share.
struct Round {
    sim: Arc<Sim>,
    name: String,
    round_trip: Duration,
    lease: Duration,
    is_quiet: bool,
    /// The machine of each caller, and its `Leases::life_of` when the round began.
    machines: Vec<(usize, u64)>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The latest token that any caller has received.
    token: Option<Token>,
    is_released: bool,
    /// A call that was not undone may have taken or renewed the lease.
    may_hold: bool,
    /// A call that was not undone may have asked its node to renew the lease.
    may_keep: bool,
}

impl SharedHolders {
    pub(crate) fn new(sim: &Arc<Sim>, plan: &Plan, rng: Rng) -> Self {
        let round_trip = 2 * plan.latency.1 + Duration::from_nanos(plan.pace.sync);
        Self { sim: Arc::clone(sim), rng, round_trip }
    }

    /// Runs one round after another until `until`. `mark` makes the names of the locks unique.
    pub(crate) async fn work(mut self, mark: String, until: Nanos) {
        let mut count = 0;
        while self.sim.now() < until {
            count += 1;
            if let Some(round) = self.new_round(format!("{SHARED_PREFIX}{mark}.{count}")) {
                self.run(Arc::new(round)).await;
            }
            self.sim.time.sleep(POLL).await;
        }
    }

    fn new_round(&mut self, name: String) -> Option<Round> {
        let mut serving = Some(self.sim.serving()).filter(|serving| !serving.is_empty())?;
        if self.rng.chance(2, 3) {
            serving = vec![pick(&mut self.rng, &serving)];
        }
        let machines = (0..2 + self.rng.below(2)).map(|_| pick(&mut self.rng, &serving));
        let machines = machines.map(|it| (it, self.sim.oracle(|oracle| oracle.leases.life_of(it))));
        Some(Round {
            sim: Arc::clone(&self.sim),
            name,
            round_trip: self.round_trip,
            machines: machines.collect(),
            // In a healthy cluster, a renewal must not be late merely because the lease is short.
            lease: LEASE_MIN.max(30 * self.round_trip),
            is_quiet: self.sim.oracle(|oracle| oracle.is_quiet()),
            progress: Mutex::default(),
        })
    }

    async fn run(&mut self, round: Arc<Round>) {
        // A rival makes the callers wait. Its lease ends while their calls are in flight, or later.
        if self.rng.chance(2, 3) {
            let lease = Duration::from_millis(pick(&mut self.rng, &[100, 100, 600]));
            let rival = acquire(b"rival", lease, Duration::ZERO, false);
            round.call(round.machines[0].0, rival, TIMEOUT).await;
        }
        let mut callers = Vec::new();
        for (machine, _) in &round.machines {
            let caller = Arc::clone(&round).take_part(*machine, Rng::new(self.rng.next()));
            callers.push(madsim::task::spawn(caller));
        }
        for caller in callers {
            caller.await.expect("a client that panics ends the run");
        }
        round.check_leftovers().await;
        let token = lock(&round.progress).token.filter(|_| self.rng.chance(1, 2));
        round.release_everywhere(token).await;
        if token.is_some() {
            round.release_everywhere(None).await;
        }
    }
}

impl Round {
    async fn take_part(self: Arc<Self>, machine: usize, mut rng: Rng) {
        let spread = pick(&mut rng, &[Duration::ZERO, 2 * self.round_trip, POLL]);
        self.sim.time.sleep(rng.duration(Duration::ZERO, spread)).await;
        let wait = Duration::from_millis(pick(&mut rng, &[0, 50, 300, 2_000, 2_000]));
        let timeout = pick(&mut rng, &[self.round_trip, TIMEOUT, TIMEOUT, TIMEOUT]);
        let keep = rng.chance(1, 2);
        let pending = self.call(machine, acquire(HOLDER, self.lease, wait, keep), timeout);
        let is_cancelled = rng.chance(1, 3) && self.cancel(machine, &pending, &mut rng).await;
        let ended = pending.await;
        let is_refused = matches!(ended, Ended::Answered(Ok(Reply::Semaphore(_))));
        if !is_cancelled && !is_refused && !ended.certainly_not() {
            let progress = &mut *lock(&self.progress);
            (progress.may_hold, progress.may_keep) = (true, progress.may_keep || keep);
        }
        if let (Ended::Answered(Ok(Reply::Held { token, until })), false) = (ended, is_cancelled) {
            lock(&self.progress).token = Some(token);
            let until = lock(&self.sim.machines[machine].clock).true_time(until);
            self.rely_on(machine, token, until, keep).await;
        } else if rng.chance(1, 3) {
            self.sim.time.sleep(rng.duration(Duration::ZERO, self.lease)).await;
            self.use_token(machine, &mut rng).await;
        }
    }

    /// Cancels an acquire, before or after its reply. Returns false if the cancellation was not
    /// sent, and the caller therefore keeps the result.
    async fn cancel(&self, machine: usize, pending: &Pending, rng: &mut Rng) -> bool {
        let starts = self.sim.machines[machine].inbox.starts();
        self.sim.time.sleep(Duration::from_micros(50)).await;
        let Some(request) = pending.request() else { return false };
        let delay = pick(rng, &[2 * self.round_trip, 3 * POLL]);
        self.sim.time.sleep(rng.duration(Duration::ZERO, delay)).await;
        if self.sim.machines[machine].inbox.starts() != starts {
            return false;
        }
        let ended = self.call(machine, SemaphoreAction::Cancel(request), TIMEOUT).await;
        !matches!(ended, Ended::Refused(_))
    }

    /// Checks rules 1 and 2 for slightly longer than the lease lasts without a renewal.
    async fn rely_on(&self, machine: usize, token: Token, until: Nanos, keep: bool) {
        let is_kept = keep && self.is_quiet;
        let end = until + if is_kept { nanos(self.lease) / 2 } else { 0 };
        while self.sim.now() < end && !self.may_be_released() {
            let (current, is_lost) = self.sim.oracle(|oracle| {
                (
                    oracle.token_of(&self.name, HOLDER),
                    oracle.leases.has_lost(machine, &self.name, token),
                )
            });
            if current != Some(token) || (is_kept && is_lost) {
                let (node, now) = (machine + 1, self.sim.now());
                return self.fail(format!(
                    "a caller has lost its lease: at {now}, n{node} relies on {token} until \
                     {until} (keep: {keep}, reported as lost: {is_lost}), and the holder has \
                     {current:?}"
                ));
            }
            self.sim.time.sleep(POLL).await;
        }
    }

    /// Renews or releases with another caller's token, in two overlapping calls.
    async fn use_token(&self, machine: usize, rng: &mut Rng) {
        let token = lock(&self.progress).token;
        let calls = [machine, pick(rng, &self.machines).0].map(|machine| {
            let holder = Bytes::from_static(HOLDER);
            let action = match token {
                Some(token) if rng.chance(2, 3) => {
                    lock(&self.progress).may_hold = true;
                    let lease = pick(rng, &[self.lease / 2, self.lease]);
                    SemaphoreAction::Renew { holder, token, lease }
                }
                Some(_) | None => {
                    lock(&self.progress).is_released = true;
                    SemaphoreAction::Release { holder, token }
                }
            };
            self.call(machine, action, TIMEOUT)
        });
        for call in calls {
            call.await;
        }
    }

    /// Checks rule 3.
    async fn check_leftovers(&self) {
        let Progress { may_hold, may_keep, .. } = *lock(&self.progress);
        if may_keep || !self.is_quiet {
            return;
        }
        let start = self.sim.now();
        while let Some(token) = self.sim.oracle(|oracle| oracle.token_of(&self.name, HOLDER)) {
            let may_stay = self.sim.oracle(|oracle| oracle.has_too_many_calls(&self.name, token));
            // A lease that is left behind would outlast the shorter limit.
            let limit =
                if may_hold || may_stay { self.lease + EXPIRY_MAX } else { self.lease * 2 / 3 };
            if self.sim.now() > start + nanos(limit) {
                return self.fail(format!("a lease outlives its callers: {token} after {limit:?}"));
            }
            self.sim.time.sleep(POLL).await;
        }
    }

    async fn release_everywhere(&self, token: Option<Token>) {
        let release = || SemaphoreAction::Release { holder: Bytes::from_static(HOLDER), token };
        let calls: Vec<Pending> =
            self.machines.iter().map(|(it, _)| self.call(*it, release(), TIMEOUT)).collect();
        for call in calls {
            call.await;
        }
    }

    /// Whether a caller has released the lease, or another client has released all leases of a
    /// caller's node.
    fn may_be_released(&self) -> bool {
        let mut machines = self.machines.iter();
        lock(&self.progress).is_released
            || self
                .sim
                .oracle(|oracle| machines.any(|(it, life)| oracle.leases.life_of(*it) != *life))
    }

    fn call(&self, machine: usize, action: SemaphoreAction, timeout: Duration) -> Pending {
        let ask = Ask { timeout, partition: self.name.clone(), action: Action::Semaphore(action) };
        self.sim.machines[machine].inbox.call(ask)
    }

    fn fail(&self, problem: String) {
        self.sim.oracle(|oracle| oracle.fail("SHARE", format!("{problem}, on {}", self.name)));
    }
}

fn acquire(holder: &'static [u8], lease: Duration, wait: Duration, keep: bool) -> SemaphoreAction {
    let (holder, value) = (Bytes::from_static(holder), Bytes::new());
    SemaphoreAction::Acquire { holder, want: Want::Exclusive, lease, wait, keep, value }
}

const HOLDER: &[u8] = b"team";

const LEASE_MIN: Duration = Duration::from_millis(1_200);

/// The time after its end by which a lease is gone in a healthy cluster.
const EXPIRY_MAX: Duration = Duration::from_secs(2);

/// The interval between checks of the committed state.
const POLL: Duration = Duration::from_millis(100);

const TIMEOUT: Duration = Duration::from_secs(3);
