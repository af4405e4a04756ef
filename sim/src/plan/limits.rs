//! Lowers the constants of core, and the limits that the other generators leave at their defaults.
//!
//! Each value is low enough for a run to reach it, and high enough for the workload to finish in a
//! healthy cluster.

use std::fmt;
use std::time::Duration;

use ring_core::caps::Cap;
use ring_core::config::Limits;
use ring_core::rng::Rng;

use super::{Plan, pick};
use crate::rng::RngStream;

impl Plan {
    /// Lowers about half of the limits, in one plan of eight or if `is_forced`.
    pub(crate) fn with_small_limits(mut self, is_forced: bool) -> Self {
        let rng = &mut RngStream::SmallLimits.of(self.seed);
        if !rng.chance(1, 8) && !is_forced {
            return self;
        }
        // A restore applies entries outside any node, and so with the production constants.
        if self.workload.is_mixed {
            self.workload.operators = 0;
        }
        let replicated = if self.workload.operators == 0 { REPLICATED } else { &[] };
        for (cap, values) in replicated.iter().chain(PAGES).chain(LOCAL) {
            if rng.chance(1, 2) {
                self.caps.insert(*cap, *pick(rng, values));
            }
        }
        if !replicated.is_empty() && rng.chance(1, 2) {
            self.lower_sessions();
        }
        // A page must hold the longest key, and only the key users' own keys are known to be short.
        if !self.workload.is_mixed && rng.chance(1, 2) {
            self.caps.insert(Cap::KeyPageBytes, 2);
        }
        self.lower_sizes(rng);
        self.lower_peers(rng);
        if self.pace.requests > 0 {
            lower_requests(&mut self.limits, rng);
        }
        self
    }

    /// Leaves room for the two sessions of each node. Nodes soon replace idle sessions, so that
    /// abandoned sessions fill the shard.
    fn lower_sessions(&mut self) {
        let nodes = u32::try_from(self.members + self.spares + self.clients).expect("few nodes");
        self.caps.insert(Cap::Sessions, 2 * nodes + 2);
        self.timers.session_ttl = Duration::from_secs(2);
    }

    /// Only the key-value clients expect a call to be refused for its size.
    fn lower_sizes(&mut self, rng: &mut Rng) {
        let users = &self.workload;
        if users.transactors + users.topic_users + users.key_users == 0 && rng.chance(1, 2) {
            let limits = &mut self.limits;
            (limits.name_bytes, limits.key_bytes, limits.value_bytes) = (16, 48, 2100);
            (limits.batch_ops, limits.batch_bytes) = (*pick(rng, &[2, 3]), 3000);
        }
    }

    fn lower_peers(&mut self, rng: &mut Rng) {
        if self.clients > 0 && rng.chance(1, 2) {
            self.limits.clients = self.clients;
        }
        // Members that bootstrap by peer discovery or join are connected before they are
        // registered, which counts against the same limit.
        if !self.churns()
            && self.birth.is_none()
            && self.workload.operators == 0
            && rng.chance(1, 2)
            // A restarted member would reject some of its peers, and their redial is a pause.
            && !self.has_checked_restart()
        {
            self.limits.strangers = 1;
        }
        // In other plans a lost member stays registered while its machine joins under a new name.
        if self.workload.is_mixed && rng.chance(1, 2) {
            self.limits.members = self.members + self.spares;
        }
    }

    pub(super) fn show_small_limits(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.caps.is_empty() {
            return Ok(());
        }
        writeln!(f, "  caps: {:?}\n  {:?}", self.caps, self.limits)
    }
}

/// Lowers one limit of the receiver, because its refusal does not name the limit.
fn lower_requests(limits: &mut Limits, rng: &mut Rng) {
    match rng.below(4) {
        0 => (limits.handlers, limits.requests) = (2, 3),
        1 => (limits.handlers_bytes, limits.requests_bytes) = (512, 512),
        2 => limits.streams = 3,
        _ => return,
    }
    // Not 64 bytes: a refusal with that limit is attributed to the number of headers.
    (limits.body_bytes, limits.headers_bytes) = (256 << 10, 100);
}

type Values = &'static [(Cap, &'static [u32])];

/// The caps that change the result of an entry.
const REPLICATED: Values = &[
    (Cap::SessionReplies, &[1, 2]),
    (Cap::Replies, &[3, 8]),
    (Cap::ExpiringKeys, &[2, 4]),
    (Cap::ExpiredKeys, &[1]),
    (Cap::Holders, &[4, 8]),
    (Cap::NameHolders, &[2, 3]),
    (Cap::HolderCalls, &[1, 2]),
    (Cap::Participants, &[1, 2]),
    (Cap::ParticipantBytes, &[32, 128]),
    (Cap::Decisions, &[2, 4]),
    (Cap::Reservations, &[1]),
    (Cap::ProcRecords, &[1, 3]),
    (Cap::ShardRecords, &[2, 5]),
    (Cap::ClaimBytes, &[3, 12]),
    (Cap::UnackedClaims, &[1, 4]),
    (Cap::ClaimTimeouts, &[1]),
    (Cap::ScheduledRecords, &[1, 2]),
    (Cap::ScheduledBytes, &[4, 16]),
    (Cap::ScheduledTopics, &[1]),
    (Cap::Retentions, &[1]),
    (Cap::DedupeKeys, &[1]),
    (Cap::BlockBytes, &[4, 24]),
    (Cap::RewrittenBytes, &[2, 12]),
];

const PAGES: Values = &[
    (Cap::ListedTopics, &[1, 2]),
    (Cap::ListedNames, &[1]),
    (Cap::ListedHolders, &[1]),
    (Cap::BusiestNames, &[1]),
    (Cap::PartitionSeeks, &[1, 2]),
    (Cap::ManyBytes, &[4, 12]),
];

const LOCAL: Values = &[
    (Cap::MeasuredKeys, &[2]),
    (Cap::CountBytes, &[8, 64]),
    (Cap::LongReads, &[1]),
    (Cap::RunBytes, &[1, 256]),
    (Cap::BatchKeys, &[1, 4]),
    (Cap::BatchBytes, &[32, 512]),
    (Cap::GarbageKeys, &[1, 4]),
    (Cap::GarbageBytes, &[16, 256]),
    (Cap::CachedPermits, &[1]),
    (Cap::OversizedHistories, &[1]),
    (Cap::WatchSweepBytes, &[1, 4096]),
    (Cap::ApplyTasks, &[1, 2]),
    (Cap::ApplyBytes, &[64, 512]),
    (Cap::HeldAcks, &[1, 2]),
    (Cap::Snapshots, &[1]),
    (Cap::LeaderTransfers, &[1]),
    (Cap::ProposeBytes, &[1, 64]),
    (Cap::RememberedProcs, &[1, 2]),
];
