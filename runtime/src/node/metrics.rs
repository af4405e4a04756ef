//! Metrics: a snapshot, and the Prometheus text format.

pub(super) mod collector;
mod jobs;
pub(super) mod reporter;

use std::fmt::{Display, Write as _};
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::config::{LIMITS, Limit, Unit};
use ring_core::disk::{DiskLevel, DiskSpace};
use ring_core::ids::len_u64;
use ring_core::membership::{self, State};
use ring_core::node::{Defect, Sickness, View};
use ring_core::raft::message::Role;
use ring_core::shard::task::BudgetTotals;
use ring_core::shard::topic::ProcCounts;
use ring_core::shard::transaction::TransactionCounts;
use ring_core::time::Instant;
use ring_core::wire::message::MemberStatus;
use tokio::sync::oneshot;

use super::activity::Activity;
use super::compaction::DiskUsage;
use super::condition::disk_space;
use super::integrity::Integrity;
use super::report::DoubtReport;
use crate::error::Error;
use crate::net::{Connections, DatagramCounts};
use crate::options::Options;
use crate::state::Shared;
use crate::state::calls::CallCounts;
use crate::state::inbox::Item;
use crate::state::last_turn::LastTurn;
use crate::state::meters::Histogram;
use crate::state::replaced::{OldFiles, Replaced};
use crate::state::tally::CallTotals;
use crate::sys::clock::Clock;
use crate::sys::coop::on_any_executor;

/// A consistent snapshot of a node's metrics. Counters start at zero when the node starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metrics {
    /// The member's status: uptime, connected peers, WAL size, each replica's term, role and
    /// indexes, and its view of the other members. Only some fields apply to a client.
    pub status: MemberStatus,
    /// The number of registered members.
    pub registered: u64,
    /// The number of registered members that this node considers alive.
    pub alive: u64,
    /// Whether more than half of the storing members are connected.
    pub is_ready: bool,
    /// Accepted and closed connections.
    pub connections: Connections,
    /// Datagram counters, if the node gossips.
    pub datagrams: Option<DatagramCounts>,
    /// Failure detector counters, if the node gossips.
    pub gossip: Option<membership::Counters>,
    /// Counters of the application's calls on partitions.
    pub calls: CallCounts,
    /// Outgoing requests that are waiting for a response.
    pub requests_waiting: u64,
    /// Incoming requests that are being handled.
    pub requests_handled: u64,
    /// Messages from peers that were dropped as protocol violations.
    pub peer_faults: u64,
    /// The number of durable WAL batches. Zero for a client.
    pub batches_stored: u64,
    /// The expiry time of this node's certificate, in seconds since the Unix epoch. `None` without
    /// TLS keys.
    pub certificate_expires: Option<u64>,
    /// The transactions that are open in this member's replicas.
    pub transactions: TransactionCounts,
    /// The number of keys that this member's replicas have evicted.
    pub evictions: u64,
    /// The budgets of the partitions in this member's replicas.
    pub budgets: BudgetTotals,
    /// The procs of the shards that this member leads.
    pub procs: ProcCounts,
    /// The name and value of each limit that can be configured by name. Times are in milliseconds.
    pub limits: Vec<(&'static str, u64)>,
    /// The size of the data directory.
    pub disk: DiskUsage,
}

/// The metrics that come from core.
#[derive(Debug)]
struct Measured {
    status: MemberStatus,
    registered: u64,
    alive: u64,
    gossip: Option<membership::Counters>,
    requests: (usize, usize),
    peer_faults: u64,
    batches_stored: u64,
    transactions: TransactionCounts,
    evictions: u64,
    budgets: BudgetTotals,
    procs: ProcCounts,
    space: Option<(DiskSpace, DiskLevel)>,
}

impl Measured {
    fn of(view: View<'_>, now: Instant) -> Self {
        Self {
            status: view.status(now),
            registered: len_u64(view.registered().len()),
            alive: len_u64(view.alive().count()),
            gossip: view.gossip().map(|gossip| *gossip.counters()),
            requests: view.requests(),
            peer_faults: view.peer_faults(),
            batches_stored: view.stored().0,
            transactions: view.transactions(),
            evictions: view.evictions(),
            budgets: view.budgets(),
            procs: view.procs(),
            space: disk_space(view),
        }
    }
}

/// Runs `read` on core's state when core next processes its inputs, and returns the result.
pub(crate) async fn look<T: Send + 'static>(
    shared: &Shared,
    read: impl FnOnce(View<'_>, Instant) -> T + Send + 'static,
) -> Result<T, Error> {
    with_core(shared, move |node, now| read(node.view(), now)).await
}

/// As [`look`], but `act` may change core's state.
pub(super) async fn with_core<T: Send + 'static>(
    shared: &Shared,
    act: impl FnOnce(&mut ring_core::Node, Instant) -> T + Send + 'static,
) -> Result<T, Error> {
    let (answer, answered) = oneshot::channel();
    let closed = || Error::from(Failure::Closed { maybe: false });
    let visit = move |node: &mut ring_core::Node, now| drop(answer.send(act(node, now)));
    shared.inbox.put(Item::Visit(Box::new(visit)), 0).map_err(|_| closed())?;
    on_any_executor(answered).await.map_err(|_| closed())
}

/// Returns all metrics in the Prometheus text format. Those of calls and handlers include the
/// processes that share the member.
pub(super) async fn scrape(shared: &Shared) -> Result<String, Error> {
    let (calls, job_runs) = match &shared.ledger {
        Some(ledger) => ledger.collect(),
        None => (shared.calls.totals(), shared.tally.job_runs()),
    };
    let CallTotals { counts, reads: read_calls, writes: write_calls, requests_waiting } = calls;
    let metrics = Metrics { calls: counts, requests_waiting, ..measure(shared).await? };
    let mut text = Text(metrics.to_prometheus());
    let integrity = Integrity::of(shared).await?;
    text.integrity(&integrity);
    text.doubt(integrity.doubt.as_ref());
    if let Some(disk) = &shared.disk {
        let age = integrity.scrub_age_ms.map_or(metrics.status.uptime / NANOS, |ms| ms / 1000);
        let help = "Time since the last scrub ended; the uptime before the first";
        text.gauge("ring_scrub_age_seconds", help, age);
        text.replacement(disk.replaced.lock().as_ref());
    }
    text.activity(&Activity { read_calls, write_calls, ..Activity::of(shared).await? });
    text.0.push_str(&look(shared, |view, _| transfer_metrics(view)).await?);
    let (topics, procs) = look(shared, |view, _| view.fullest_shards()).await?;
    let help = "Topics of the fullest shard that this member leads; 65,536 are allowed";
    text.gauge("ring_shard_topics_max", help, topics.into());
    let help = "Procs of the fullest shard that this member leads; 65,536 are allowed";
    text.gauge("ring_shard_procs_max", help, procs.into());
    let shards = look(shared, |view, _| view.led_queue_shards().collect()).await?;
    let queues = jobs::list(shared, shards).await;
    text.queues(&queues, look(shared, |view, _| view.wall_ms()).await?);
    text.job_runs(&job_runs);
    let help = "Members that are not alive, except those of weight 0 without replicas";
    text.gauge("ring_members_down", help, look(shared, |view, _| count_down(view)).await?);
    let at = shared.meters.last_backup_ms.load(std::sync::atomic::Ordering::Relaxed) / 1000;
    let help = "When the last backup was complete, in seconds since 1970; 0 before the first";
    text.gauge("ring_last_backup_timestamp_seconds", help, at);
    let is_ready = shared.health.readiness().is_ok();
    let count = shared.counters.with_accepted_secret.load(std::sync::atomic::Ordering::Relaxed);
    Ok(text.0 + &process_metrics(&shared.options, is_ready, count, shared.last_turn.format()))
}

/// The metrics of a member that is recovering its data directory.
pub(super) fn while_starting(options: &Options) -> String {
    process_metrics(options, false, 0, LastTurn::FIRST_FORMAT)
}

/// The metrics that need no core.
fn process_metrics(
    options: &Options,
    is_ready: bool,
    with_accepted_secret: usize,
    format: u8,
) -> String {
    let mut text = Text::default();
    text.gauge("ring_readyz", "1 while the node has a majority and has caught up", is_ready.into());
    let accepts = options.secret.as_ref().is_some_and(crate::Secret::has_accepted);
    text.gauge("ring_accepted_secret", "1 while the node accepts a second secret", accepts.into());
    let help = "Open connections whose peer uses the accepted secret";
    text.gauge("ring_accepted_secret_connections", help, len_u64(with_accepted_secret));
    let name = "ring_election_timeout_seconds";
    text.head(name, "gauge", "The election timeout of this node");
    text.sample(name, "", options.timers.election_min.as_secs_f64());
    text.gauge("ring_format", "The data format in force in the cluster", format.into());
    let help = "The newest data format that this node supports";
    text.gauge("ring_format_supported", help, ring_core::shard::PAYLOAD_VERSION.into());
    text.head("ring_build_info", "gauge", "Always 1; the label is the library's version");
    text.sample("ring_build_info", concat!("{version=\"", env!("CARGO_PKG_VERSION"), "\"}"), 1);
    text.0
}

fn count_down(view: View<'_>) -> u64 {
    let down = view.storing().into_iter().filter(|&id| view.alive().all(|alive| alive != id));
    len_u64(down.count())
}

fn transfer_metrics(view: View<'_>) -> String {
    let mut text = Text::default();
    let help = "Replicas that this member is bringing up to date";
    text.gauge("ring_transfers", help, len_u64(view.transfers().count()));
    let restarted = view.transfers().filter(|transfer| transfer.restarts > 0).count();
    text.gauge("ring_transfers_restarted", "Of those, unable to keep up", len_u64(restarted));
    let help = "Bytes of Raft entries kept in the store for replicas that are behind";
    text.gauge("ring_spooled_bytes", help, view.spooled_bytes());
    text.0
}

/// Queries core for its metrics and adds the runtime's counters.
pub(crate) async fn measure(shared: &Shared) -> Result<Metrics, Error> {
    let measured = look(shared, Measured::of).await?;
    let Measured {
        status,
        registered,
        alive,
        gossip,
        requests,
        peer_faults,
        batches_stored,
        transactions,
        evictions,
        budgets,
        procs,
        space,
    } = measured;
    Ok(Metrics {
        disk: DiskUsage::of(shared, status.log_bytes, space),
        status,
        registered,
        alive,
        is_ready: shared.events.is_ready(),
        connections: shared.counters.read(),
        datagrams: shared.datagrams.as_ref().map(|datagrams| datagrams.counts()),
        gossip,
        calls: shared.calls.totals().counts,
        requests_waiting: len_u64(requests.0),
        requests_handled: len_u64(requests.1),
        peer_faults,
        batches_stored,
        certificate_expires: shared.access.keys().map(|keys| keys.expires_at()),
        transactions,
        evictions,
        budgets,
        procs,
        limits: LIMITS.iter().map(|limit| (limit.name, value_of(limit, &shared.options))).collect(),
    })
}

fn value_of(limit: &Limit, options: &Options) -> u64 {
    let value = limit.value(&options.limits, &options.timers);
    if limit.unit == Unit::Nanos { value / 1_000_000 } else { value }
}

impl Metrics {
    /// Formats the metrics in the Prometheus text exposition format, version 0.0.4.
    /// [`Node::metrics_text`](crate::Node::metrics_text) adds latencies, queues and the version.
    #[must_use]
    pub fn to_prometheus(&self) -> String {
        let mut text = Text::default();
        let status = &self.status;
        text.gauge("ring_uptime_seconds", "Seconds since the start", status.uptime / NANOS);
        text.gauge("ring_ready", "1 while a majority is connected", u64::from(self.is_ready));
        text.gauge("ring_members_registered", "Registered members", self.registered);
        text.gauge("ring_members_alive", "Registered members that are alive", self.alive);
        let count = |state: State| {
            len_u64(status.members.iter().filter(|(_, thought)| *thought == state).count())
        };
        text.gauge("ring_members_suspect", "Members that are suspected", count(State::Suspect));
        text.gauge("ring_members_connected", "Connected members", len_u64(status.connected.len()));
        text.gauge("ring_clients", "Connected clients", status.clients);
        self.groups(&mut text);
        text.gauge("ring_log_bytes", "Bytes of the WAL's files", status.log_bytes);
        text.gauge("ring_store_bytes", "Bytes of the store's tables", self.disk.store_bytes);
        text.gauge("ring_disk_bytes", "Bytes of store and WAL on disk", self.disk.bytes());
        if let Some((disk, level)) = self.disk.space {
            text.gauge("ring_disk_free_bytes", "Free bytes of the disk", disk.free_bytes);
            text.gauge("ring_disk_total_bytes", "Capacity of the disk", disk.total_bytes);
            let help = "Free bytes below which the disk counts as full";
            text.gauge("ring_disk_reserve_bytes", help, disk.reserve_bytes());
            let is_full = u64::from(level != DiskLevel::Normal);
            text.gauge("ring_disk_full", "1 while the disk counts as full", is_full);
        }
        if let Some(at) = self.certificate_expires {
            let help = "When the certificate of this node expires, in seconds since 1970";
            text.gauge("ring_certificate_expiry_timestamp_seconds", help, at);
        }
        text.counter("ring_log_batches_total", "Durable batches of the WAL", self.batches_stored);
        let calls = &self.calls;
        text.gauge("ring_calls_open", "Calls in flight", calls.open);
        text.gauge("ring_calls_open_bytes", "Bytes of calls in flight", calls.open_bytes);
        text.counter("ring_calls_answered_total", "Calls that were answered", calls.answered);
        text.counter("ring_cache_hits_total", "Reads that needed no message", calls.cache_hits);
        text.counter("ring_calls_failed_total", "Calls that ended with an error", calls.failed);
        text.gauge("ring_requests_waiting", "Unanswered outgoing requests", self.requests_waiting);
        text.gauge("ring_requests_handled", "Requests being handled", self.requests_handled);
        text.counter(
            "ring_peer_faults_total",
            "Messages that broke the protocol",
            self.peer_faults,
        );
        text.head("ring_limit", "gauge", "Limits of this node; times in milliseconds");
        for (name, value) in &self.limits {
            text.sample("ring_limit", &format!("{{name=\"{name}\"}}"), *value);
        }
        self.transactions(&mut text);
        self.procs(&mut text);
        self.network(&mut text);
        text.0
    }

    fn groups(&self, text: &mut Text) {
        let groups = &self.status.groups;
        let led = groups.iter().filter(|group| group.role == Role::Leader);
        let orphans = groups.iter().filter(|group| group.leader.is_none());
        text.gauge("ring_replicas", "Replicas on this member", len_u64(groups.len()));
        text.gauge("ring_replicas_leading", "Of those, leaders", len_u64(led.count()));
        text.gauge(
            "ring_replicas_leaderless",
            "Of those, without leader",
            len_u64(orphans.count()),
        );
        let behind = groups.iter().map(|group| group.commit.0.saturating_sub(group.applied.0));
        let (most, sum) = (behind.clone().max().unwrap_or(0), behind.sum());
        text.gauge("ring_apply_lag_entries", "Committed entries not applied, all shards", sum);
        text.gauge("ring_apply_lag_entries_max", "Apply lag of the worst shard", most);
        let applied = groups.iter().map(|group| group.applied.0).sum();
        text.gauge("ring_applied_entries", "Applied entries, all shards", applied);
        text.counter("ring_evictions_total", "Keys evicted from these replicas", self.evictions);
        let BudgetTotals { max_bytes, bytes, keys, .. } = self.budgets;
        text.gauge(
            "ring_budget_max_bytes",
            "Budgets of the partitions in these replicas",
            max_bytes,
        );
        text.gauge("ring_budget_bytes", "Bytes that count towards those budgets", bytes);
        text.gauge("ring_budget_keys", "Evictable keys in these replicas", keys);
    }

    fn transactions(&self, text: &mut Text) {
        let TransactionCounts { prepared, oldest, decided, turned_away } = self.transactions;
        let help = "Prepared parts of transactions that wait for their decision";
        text.gauge("ring_transactions_in_doubt", help, prepared.into());
        let help = "Age of the oldest prepared part";
        text.gauge("ring_transactions_in_doubt_oldest_seconds", help, oldest / NANOS);
        let help = "Decisions that are kept for other shards";
        text.gauge("ring_transactions_decided", help, decided.into());
        let help = "Commands that found a key locked by a transaction";
        text.counter("ring_transactions_turned_away_total", help, turned_away);
    }

    fn procs(&self, text: &mut Text) {
        let ProcCounts { procs, disabled, lag, lag_max, pending, retries, oldest_ms } = self.procs;
        text.gauge("ring_procs", "Procs in the shards that this member leads", procs.into());
        text.gauge("ring_procs_disabled", "Of those, disabled", disabled.into());
        text.gauge("ring_procs_lag_records", "Records not acked, summed over those procs", lag);
        text.gauge("ring_procs_lag_records_max", "Records not acked, worst proc", lag_max);
        text.gauge("ring_procs_pending_records", "Records in open claims", pending);
        text.gauge("ring_procs_retry_records", "Records that wait for a retry", retries);
        let now = Duration::from_millis(Clock::start().wall_ms());
        let age = oldest_ms.map_or(0, |ms| now.saturating_sub(Duration::from_millis(ms)).as_secs());
        text.gauge("ring_procs_oldest_record_seconds", "Age of the oldest unfinished record", age);
    }

    fn network(&self, text: &mut Text) {
        let Connections { accepted, turned_away, garbage, overflows, refused, unsecured } =
            self.connections;
        text.counter("ring_connections_accepted_total", "Accepted connections", accepted);
        let values = [
            ("turned_away", turned_away),
            ("garbage", garbage),
            ("overflow", overflows),
            ("certificate", refused),
            ("unsecured", unsecured),
        ];
        text.counters(
            "ring_connections_closed_total",
            "Connections that were closed, by reason",
            "reason",
            &values,
        );
        if let Some(counts) = self.datagrams {
            let DatagramCounts { sent, received, refused, replayed, dropped, failed } = counts;
            let values = [
                ("sent", sent),
                ("received", received),
                ("refused", refused),
                ("replayed", replayed),
                ("dropped", dropped),
                ("failed", failed),
            ];
            text.counters("ring_datagrams_total", "Datagrams, by outcome", "what", &values);
        }
        if let Some(gossip) = &self.gossip {
            text.counter("ring_gossip_probes_total", "Probes begun", gossip.probes);
            let failed = gossip.probes_failed;
            text.counter("ring_gossip_probes_failed_total", "Unanswered probes", failed);
            text.counter("ring_gossip_syncs_total", "Membership view syncs started", gossip.syncs);
            let values = [
                ("malformed", gossip.malformed),
                ("other_cluster", gossip.other_cluster),
                ("other_version", gossip.other_version),
                ("replayed", gossip.replayed),
                ("stale", gossip.stale),
                ("unproven", gossip.unproven),
                ("misdirected", gossip.misdirected),
                ("twin", gossip.twin),
            ];
            text.counters(
                "ring_gossip_dropped_total",
                "Gossip datagrams that were rejected, by reason",
                "reason",
                &values,
            );
        }
    }
}

/// A builder for the Prometheus text format.
#[derive(Default)]
struct Text(String);

impl Text {
    fn activity(&mut self, activity: &Activity) {
        let name = "ring_wal_sync_duration_seconds";
        self.head(name, "histogram", "Time to write and fsync a group commit of the WAL");
        self.histogram(name, "", &activity.sync);
        let name = "ring_commit_duration_seconds";
        self.head(name, "histogram", "Time from a leader's append to its commit");
        self.histogram(name, "", &activity.commit);
        let name = "ring_call_duration_seconds";
        self.head(name, "histogram", "Duration of the program's reads and writes");
        self.histogram(name, "kind=\"read\"", &activity.read_calls);
        self.histogram(name, "kind=\"write\"", &activity.write_calls);
        let served = [("read", activity.reads_served), ("write", activity.writes_served)];
        self.counters("ring_served_total", "Reads and writes served for any node", "kind", &served);
        let help = "New leaders seen by this member's replicas";
        self.counter("ring_leader_changes_total", help, activity.leader_changes);
        let help = "Shards that this member leads with too few connected voters";
        self.gauge("ring_shards_under_replicated", help, activity.under_replicated);
        let name = "ring_clock_error_seconds";
        self.head(name, "gauge", "How far this member's clock is ahead, while it is corrected");
        let error_ms = activity.clock_error_ms.unwrap_or(0);
        let seconds = Duration::from_millis(error_ms.unsigned_abs()).as_secs_f64();
        self.sample(name, "", if error_ms < 0 { -seconds } else { seconds });
        self.head("ring_sick", "gauge", "1 while this member is sick, by cause");
        for &cause in Sickness::ALL {
            let label = format!("{{cause=\"{}\"}}", cause.code());
            self.sample("ring_sick", &label, u64::from(activity.sickness == Some(cause)));
        }
    }

    fn integrity(&mut self, Integrity { unsound, store, .. }: &Integrity) {
        let name = "ring_replicas_unsound";
        self.head(name, "gauge", "Replicas on this member that are not sound, by defect");
        for defect in Defect::ALL {
            let count = unsound.iter().filter(|it| it.defect == *defect).count();
            self.sample(name, &format!("{{defect=\"{}\"}}", defect.code()), count);
        }
        let blocked = len_u64(unsound.iter().filter(|it| it.obstacle.is_some()).count());
        self.gauge("ring_repairs_blocked", "Replicas that cannot be repaired now", blocked);
        self.counter("ring_damage_found_total", "Findings of damage on disk", store.found_total);
        let help = "Findings of damage that are not resolved";
        self.gauge("ring_damage_unresolved", help, len_u64(store.problems.len()));
        let refills = store.recent_refills.iter().map(|(_, count)| *count).max().unwrap_or(0);
        self.gauge("ring_shard_refills_max", "Refills in 24 hours, worst replica", refills.into());
    }

    fn doubt(&mut self, doubt: Option<&DoubtReport>) {
        let help = "1 while this member may lack writes that the end of its WAL has lost";
        self.gauge("ring_wal_doubt", help, doubt.is_some().into());
        let name = "ring_replicas_waiting";
        self.head(name, "gauge", "Replicas that wait for an absent member because of that");
        for member in doubt.iter().flat_map(|doubt| &doubt.awaited) {
            let label = format!("{{{}}}", jobs::label("member", &member.name));
            self.sample(name, &label, member.shard_ids.len());
        }
    }

    /// Writes the samples of a histogram. `label` is empty, or one label with its value.
    fn histogram(&mut self, name: &str, label: &str, histogram: &Histogram) {
        let (before, only) = match label {
            "" => (String::new(), String::new()),
            label => (format!("{label},"), format!("{{{label}}}")),
        };
        let bounds = Histogram::BOUNDS.iter().map(|bound| bound.as_secs_f64().to_string());
        let mut below = 0;
        for (bound, count) in bounds.chain([String::from("+Inf")]).zip(histogram.counts()) {
            below = count.saturating_add(below);
            self.sample(name, &format!("_bucket{{{before}le=\"{bound}\"}}"), below);
        }
        let sum = format!("{:.9}", histogram.sum().as_secs_f64());
        self.sample(name, &format!("_sum{only}"), sum);
        self.sample(name, &format!("_count{only}"), below);
    }

    fn replacement(&mut self, last: Option<&Replaced>) {
        let at = last.map_or(0, |last| last.record.at_ms / 1000);
        let help = "When this member last replaced itself, in seconds since 1970; 0 if never";
        self.gauge("ring_last_replacement_timestamp_seconds", help, at);
        let keeps = last.is_some_and(|last| last.old_files != OldFiles::Deleted);
        let help = "1 while the data directory holds the old files of a replacement";
        self.gauge("ring_replaced_files", help, keeps.into());
    }

    fn gauge(&mut self, name: &str, help: &str, value: u64) {
        self.head(name, "gauge", help);
        self.sample(name, "", value);
    }

    fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.head(name, "counter", help);
        self.sample(name, "", value);
    }

    /// Writes one counter for each value of a label.
    fn counters(&mut self, name: &str, help: &str, label: &str, values: &[(&str, u64)]) {
        self.head(name, "counter", help);
        for (of, value) in values {
            self.sample(name, &format!("{{{label}=\"{of}\"}}"), *value);
        }
    }

    fn head(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn sample(&mut self, name: &str, suffix: &str, value: impl Display) {
        let _ = writeln!(self.0, "{name}{suffix} {value}");
    }
}

const NANOS: u64 = 1_000_000_000;

#[cfg(test)]
mod tests {
    use ring_core::ids::MemberId;

    use super::*;

    #[test]
    fn the_buckets_of_a_histogram_are_cumulative() {
        let mut histogram = Histogram::default();
        for micros in [40, 2000, 11_000_000] {
            histogram.record(Duration::from_micros(micros));
        }
        let mut text = Text::default();
        text.histogram("h", "kind=\"a\"", &histogram);
        text.histogram("h", "", &histogram);
        for line in [
            "h_bucket{kind=\"a\",le=\"0.00005\"} 1",
            "h_bucket{kind=\"a\",le=\"0.0025\"} 2",
            "h_bucket{le=\"10\"} 2",
            "h_bucket{le=\"+Inf\"} 3",
            "h_sum{kind=\"a\"} 11.002040000",
            "h_count 3",
        ] {
            assert!(text.0.lines().any(|written| written == line), "no {line} in:\n{}", text.0);
        }
    }

    /// Every line is a comment or a sample, and each metric is declared once, before its samples.
    #[test]
    fn the_text_follows_the_prometheus_format() {
        let metrics = Metrics {
            disk: DiskUsage::default(),
            status: MemberStatus { uptime: 3 * NANOS, member: MemberId(1), ..Default::default() },
            registered: 3,
            alive: 2,
            is_ready: true,
            connections: Connections { garbage: 7, ..Connections::default() },
            datagrams: Some(DatagramCounts::default()),
            gossip: Some(membership::Counters { replayed: 9, ..Default::default() }),
            calls: CallCounts { failed: 4, ..CallCounts::default() },
            requests_waiting: 0,
            requests_handled: 0,
            peer_faults: 0,
            batches_stored: 5,
            certificate_expires: Some(9),
            transactions: TransactionCounts::default(),
            evictions: 0,
            budgets: BudgetTotals::default(),
            procs: ProcCounts::default(),
            limits: vec![("clients", 1024)],
        };
        let text = metrics.to_prometheus();
        let mut explained = Vec::new();
        for line in text.lines() {
            if let Some(kind) = line.strip_prefix("# TYPE ") {
                let name = kind.split(' ').next().unwrap();
                assert!(!explained.contains(&name), "{name} twice");
                explained.push(name);
            } else if !line.starts_with("# HELP ") {
                let name = line.split(['{', ' ']).next().unwrap();
                assert_eq!(explained.last(), Some(&name), "{line}");
                assert!(line.rsplit(' ').next().unwrap().parse::<u64>().is_ok(), "{line}");
            }
        }
        assert!(text.contains("\nring_connections_closed_total{reason=\"garbage\"} 7\n"));
        assert!(text.contains("\nring_gossip_dropped_total{reason=\"replayed\"} 9\n"));
        assert!(text.contains("\nring_calls_failed_total 4\n") && text.contains("ring_ready 1\n"));
        assert!(text.starts_with("# HELP ring_uptime_seconds") && text.ends_with('\n'));
    }
}
