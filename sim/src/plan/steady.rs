//! Generates plans with a fixed set of members: machines, limits, clocks, network and workload.

use std::time::Duration;

use ring_core::config::{Limits, Timers};
use ring_core::ids::{len_u64, len_usize};
use ring_core::rng::Rng;

use super::faults::{Theme, faults};
use super::{JobLoad, MS, Plan, WorkloadSpec, pick, targeted};
use crate::rng::{RngStream, substream};
use crate::world::Pace;
use crate::world::release::Releases;

/// Durations of the fault phase in seconds: usually a minute, sometimes long enough for sessions to
/// expire.
const CHAOS: [u64; 12] = [20, 20, 60, 60, 60, 60, 60, 60, 60, 60, 60, 180];

/// In a run of this length, some calls last longer than the session timeout.
const OUTLASTING: Duration = Duration::from_secs(180);

pub(super) fn plan(seed: u64) -> Plan {
    plan_about(Theme::draw(&mut RngStream::Theme.of(seed)), seed)
}

/// The plan of a seed, with the given theme (the kind of situation on which the run concentrates).
pub(super) fn plan_about(theme: Theme, seed: u64) -> Plan {
    let mut rng = RngStream::Topology.of(seed);
    let mut members = if rng.chance(1, 2) { 3 } else { 5 };
    let clients = len_usize(rng.below(3));
    let mut replication = if members == 5 && rng.chance(1, 2) { 5 } else { 3 };
    let shards = u32::try_from(1 + rng.below(8)).expect("at most 8");
    let timers = timers(&mut rng);
    if matches!(theme, Theme::Restarts) {
        // With more members than replicas, some members must forward their queries.
        (members, replication) = (5, 3);
    }
    let mut limits = limits(theme, &mut RngStream::Limits.of(seed));
    remember(&mut limits, &mut RngStream::HistoryLimits.of(seed));
    pace_transfers(&mut limits, &mut RngStream::TransferLimits.of(seed));
    budget_responses(&mut limits, &mut RngStream::ResponseLimits.of(seed));
    let machines = members + clients;
    let clocks = (0..machines).map(|_| clock(&mut rng)).collect();
    let latency =
        *pick(&mut rng, &[(50, 300), (100, 1_000), (500, 5_000), (1_000, 10_000), (5_000, 30_000)]);
    let mut pace = pace(&mut RngStream::Pace.of(seed));
    pace.spools = RngStream::Spools.of(seed).chance(3, 4);
    if matches!(theme, Theme::Restarts) {
        // With these latencies, a restarted member is admitted long before the queries of its
        // previous process are answered.
        (pace.sync, pace.store) = (100_000, 2 * MS);
    }
    // All data that a member has in flight to one peer must fit into the connection's queue, as it
    // does with the default limits. An overflowing queue closes the connection.
    let flight = 3 * limits.append_bytes + limits.chunk_bytes;
    let least = flight * len_usize(u64::from(shards)) + (256 << 10);
    pace.queue_bytes = pace.queue_bytes.max(least);
    let mut plan = Plan {
        seed,
        members,
        spares: 0,
        birth: None,
        zones: Vec::new(),
        weights: Vec::new(),
        disk_bytes: None,
        clients,
        shards,
        restored_shards: None,
        former_shards: None,
        single_connection: false,
        releases: Releases::default(),
        replication,
        timers,
        limits,
        tuning: None,
        caps: Default::default(),
        pace,
        latency: (Duration::from_micros(latency.0), Duration::from_micros(latency.1)),
        unreliable: rng.chance(1, 3),
        clocks,
        workload: workload(&mut RngStream::WorkloadSpec.of(seed)),
        chaos: Duration::from_secs(*pick(&mut RngStream::ChaosTime.of(seed), &CHAOS)),
        faults: Vec::new(),
        drills: Vec::new(),
        recovers_without_leader: false,
        enlarges_disks: false,
    };
    fit_workload(&mut plan, theme);
    let mut targeted_faults = Vec::new();
    let mut rng = RngStream::TargetedFaults.of(seed);
    if plan.chaos >= OUTLASTING {
        plan.clients = plan.clients.max(1);
        plan.clocks.resize(plan.members + plan.clients, (0, 0));
        targeted_faults = targeted::outlast(&mut plan, &mut rng);
    } else if matches!(theme, Theme::Snapshots | Theme::Resets) {
        targeted_faults = targeted::overtaken_snapshots(&plan, &mut rng);
    } else if rng.chance(1, 12) {
        targeted_faults = targeted::swaps(&plan, &mut rng);
    }
    plan.faults = faults(&plan, theme, targeted_faults, &mut RngStream::Faults.of(seed));
    plan
}

/// Adapts the workload to the theme, and to what the limits of the plan can carry.
fn fit_workload(plan: &mut Plan, theme: Theme) {
    plan.workload.rate = plan.workload.rate.min(keeps_up(plan));
    let Limits { calls, reads, .. } = plan.limits;
    if calls.min(reads) < WATCHED_CALLS || changes_per_second(plan) < 4 * plan.workload.rate {
        // A watch is a waiting call, so a few watches would crowd out all other calls. Also, a
        // watcher that receives changes more slowly than they happen never catches up.
        plan.workload.watchers = 0;
    }
    if calls.min(reads) < WATCHED_CALLS {
        plan.workload.stale_readers = 0;
    }
    if matches!(theme, Theme::Leases) {
        plan.workload.rate = plan.workload.rate.min(20);
        plan.workload.holders = 8 + len_usize(RngStream::LeasesPlan.of(plan.seed).below(9));
        plan.workload.keepers = 4;
    }
    // Under tighter limits, the calls of lease holders and TTL clients could use up a node's
    // capacity. The node would then correctly refuse the calls that check the final state.
    let room = 4096 + plan.workload.keepers * len_usize(plan.workload.padding);
    if plan.limits.calls_bytes < room || calls.min(reads) < HELD_CALLS || keeps_up(plan) < HELD_RATE
    {
        (plan.workload.holders, plan.workload.keepers) = (0, 0);
    }
}

/// The highest rate, in operations per second, at which a joining replica can still catch up. Each
/// operation is assumed to be one entry. A follower's throughput is limited by the number of
/// entries sent per round trip.
fn keeps_up(plan: &Plan) -> u64 {
    let Limits { append_entries, append_bytes, appends_in_flight, .. } = plan.limits;
    let entries = append_entries.min((append_bytes / ENTRY_BYTES).max(1));
    let round_trip = 2 * crate::world::net::nanos(plan.latency.1) + 2 * plan.pace.sync;
    let in_flight = len_u64(entries.saturating_mul(appends_in_flight));
    let second = 1_000_000_000;
    (in_flight.saturating_mul(second) / round_trip / 4).max(5)
}

/// How many changes per second a watcher receives when it fetches page after page with occasional
/// pauses.
fn changes_per_second(plan: &Plan) -> u64 {
    let Limits { scan_keys, scan_bytes, .. } = plan.limits;
    let page =
        scan_keys.min((scan_bytes / (ENTRY_BYTES + len_usize(plan.workload.padding))).max(1));
    let round_trip = 2 * crate::world::net::nanos(plan.latency.1);
    len_u64(page).saturating_mul(1_000_000_000) / (round_trip + super::PAUSES)
}

/// A plan has watchers only if `limits.calls` and `limits.reads` are both at least this value.
const WATCHED_CALLS: usize = 16;
/// A plan has lease holders only if `limits.calls` and `limits.reads` are both at least this value,
/// because the holders' renewals and waits add calls.
const HELD_CALLS: usize = 64;
/// A plan has lease holders only if the cluster can sustain this rate, in operations per second,
/// because the holders renew their leases constantly.
const HELD_RATE: u64 = 100;
/// The size of an entry with a small command.
const ENTRY_BYTES: usize = 64;

fn timers(rng: &mut Rng) -> Timers {
    let mut timers = Timers::default();
    if rng.chance(1, 3) {
        timers.election_min = Duration::from_millis(250);
        timers.election_max = Duration::from_millis(600);
        timers.heartbeat = Duration::from_millis(50);
        timers.retry = Duration::from_millis(200);
    }
    if rng.chance(1, 3) {
        timers.session_ttl = Duration::from_secs(5);
    }
    if rng.chance(1, 3) {
        timers.cursor_ttl = Duration::from_secs(1);
    }
    timers
}

/// Generates limits so low that a run reaches them within a minute. A run lowers some of the
/// limits, all of them, or none.
fn limits(theme: Theme, rng: &mut Rng) -> Limits {
    let mut limits = Limits::default();
    if matches!(theme, Theme::Leases) && rng.chance(2, 3) {
        return limits;
    }
    let all = rng.chance(1, 5) || matches!(theme, Theme::Snapshots);
    if !all && !matches!(theme, Theme::Resets) && rng.chance(1, 5) {
        return limits;
    }
    if matches!(theme, Theme::Resets) {
        // With these limits much data is in flight, and the leader retains few of the entries that
        // it has sent.
        limits.log_bytes = *pick(rng, &[12 << 10, 16 << 10]);
        limits.segment_bytes = 3 << 10;
        limits.log_tail_bytes = *pick(rng, &[0, 1 << 10]);
        limits.chunk_bytes = *pick(rng, &[4 << 10, 32 << 10]);
        return limits;
    }
    log_limits(rng, all, &mut limits);
    let draws = |rng: &mut Rng, of: u64| all || rng.chance(1, of);
    if draws(rng, 2) {
        limits.chunk_bytes = *pick(rng, &[256, 1 << 10, 4 << 10, 32 << 10]);
    }
    if draws(rng, 3) {
        limits.append_entries = *pick(rng, &[1, 3, 16]);
    }
    if draws(rng, 3) {
        limits.appends_in_flight = *pick(rng, &[1, 1, 2, 8]);
    }
    if draws(rng, 3) {
        limits.append_bytes = *pick(rng, &[64, 512, 2 << 10, 64 << 10]);
    }
    if draws(rng, 3) {
        limits.scan_keys = *pick(rng, &[1, 2, 5]);
    }
    if draws(rng, 6) {
        limits.scan_bytes = *pick(rng, &[16, 256, 4 << 10]);
    }
    if rng.chance(1, 4) {
        limits.session_window = *pick(rng, &[1, 2, 8]);
    }
    if rng.chance(1, 4) {
        limits.cursors = *pick(rng, &[1, 2, 8]);
    }
    if rng.chance(1, 4) {
        limits.proposal_bytes = *pick(rng, &[256, 4 << 10, 64 << 10]);
    }
    if rng.chance(1, 8) {
        limits.reads = *pick(rng, &[1, 4, 16]);
    }
    if rng.chance(1, 8) {
        limits.calls = *pick(rng, &[2, 8, 32]);
    }
    if rng.chance(1, 8) {
        limits.calls_bytes = *pick(rng, &[1 << 10, 16 << 10]);
    }
    limits
}

/// Generates the limits on how far a watcher may lag.
fn remember(limits: &mut Limits, rng: &mut Rng) {
    if rng.chance(1, 2) {
        limits.history_bytes = *pick(rng, &[300, 2 << 10, 16 << 10]);
    }
    if rng.chance(1, 3) {
        limits.history_time = Duration::from_secs(*pick(rng, &[1, 5, 20]));
    }
}

/// Sometimes lowers the memory budgets for responses and watches so far that a few responses or
/// changes exhaust them.
pub(super) fn budget_responses(limits: &mut Limits, rng: &mut Rng) {
    if rng.chance(1, 3) {
        limits.response_bytes = *pick(rng, &[1, 256, 2 << 10]);
    }
    if rng.chance(1, 3) {
        limits.watch_bytes = *pick(rng, &[0, 1 << 10]);
    }
}

/// Sometimes limits the transfer rate, so that snapshots take a while to send.
fn pace_transfers(limits: &mut Limits, rng: &mut Rng) {
    if rng.chance(1, 3) {
        limits.transfer_bytes = *pick(rng, &[16 << 10, 64 << 10, 1 << 20]);
    }
}

/// Generates limits that make the WAL rotate and compact, and leave followers behind.
fn log_limits(rng: &mut Rng, all: bool, limits: &mut Limits) {
    if all || rng.chance(1, 2) {
        // A segment must be larger than a checkpoint that includes the table of members and
        // replicas. Otherwise the segment has no room for any other WAL record.
        limits.segment_bytes = *pick(rng, &[3 << 10, 4 << 10, 16 << 10, 64 << 10]);
    }
    if all || rng.chance(1, 2) {
        limits.log_bytes = *pick(rng, &[12 << 10, 16 << 10, 64 << 10, 256 << 10]);
        limits.segment_bytes = limits.segment_bytes.min(limits.log_bytes / 4);
    }
    if all || rng.chance(1, 2) {
        limits.log_tail_bytes = *pick(rng, &[0, 1 << 10, 8 << 10, 64 << 10]);
    }
}

fn pace(rng: &mut Rng) -> Pace {
    Pace {
        sync: *pick(rng, &[100_000, MS, 4 * MS, 10 * MS]),
        store: *pick(rng, &[20_000, 200_000, 2 * MS]),
        turn_inputs: *pick(rng, &[1, 8, 64]),
        queue_bytes: *pick(rng, &[256 << 10, 4 << 20, 64 << 20]),
        window_bytes: *pick(rng, &[4 << 10, 64 << 10, 1 << 20]),
        promise_sample: 300,
        // Separate RNG streams keep the other parts of a plan unchanged.
        requests: *pick(&mut rng.fork(substream::REQUEST_PACE), &[0, 30 * MS, 300 * MS]),
        compactions: *pick(&mut rng.fork(substream::COMPACTION_PACE), &[0, 0, 300 * MS, 3000 * MS]),
        polls_readiness: false,
        caches_reads: false,
        spools: true,
    }
}

pub(super) fn clock(rng: &mut Rng) -> (i64, i64) {
    let signed = |rng: &mut Rng, bound: u64| {
        let drawn = i64::try_from(rng.below(2 * bound + 1)).expect("small bounds");
        drawn - i64::try_from(bound).expect("small bounds")
    };
    let drift = match rng.below(3) {
        0 => 0,
        1 => signed(rng, 200),
        _ => signed(rng, 10_000),
    };
    (drift, signed(rng, 3_600_000))
}

fn workload(rng: &mut Rng) -> WorkloadSpec {
    let mixes = [
        [4, 6, 1, 2, 2, 2, 2],
        [8, 3, 1, 1, 1, 1, 1],
        [2, 2, 2, 6, 6, 1, 1],
        [2, 4, 1, 1, 1, 6, 6],
    ];
    WorkloadSpec {
        clients: 8,
        rate: 100,
        partitions: 1 + rng.below(6),
        keys: 1 + rng.below(6),
        padding: *pick(rng, &[0, 0, 64, 2048]),
        timeout: *pick(
            rng,
            &[Duration::from_secs(2), Duration::from_secs(5), Duration::from_secs(10)],
        ),
        mix: *pick(rng, &mixes),
        local: *pick(rng, &[0, 10, 30]),
        readers: *pick(rng, &[0, 0, 2, 4]),
        // Separate RNG streams keep the other parts of a plan unchanged.
        watchers: *pick(&mut rng.fork(substream::WATCHER_COUNT), &[0, 2, 3, 5]),
        stale_readers: *pick(&mut rng.fork(substream::STALE_READER_COUNT), &[0, 1, 2]),
        holders: *pick(&mut rng.fork(substream::HOLDER_COUNT), &[0, 0, 0, 4, 8]),
        keepers: *pick(&mut rng.fork(substream::TTL_CLIENT_COUNT), &[0, 0, 0, 2, 4]),
        repeaters: 0,
        sharers: 0,
        resizers: 0,
        reader_drivers: 0,
        transactors: 0,
        topic_users: 0,
        queue_users: 0,
        key_users: 0,
        cache_users: 0,
        job_users: 0,
        job_load: JobLoad::Light,
        operators: 0,
        is_mixed: false,
        first_value: 0,
    }
}
