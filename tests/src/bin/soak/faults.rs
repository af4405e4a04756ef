//! The schedule of faults: rounds that have each kind once, in an order that the seed chooses.
//!
//! A fault hits one member, and begins only after the cluster has healed from the previous one.
//! Every shard therefore keeps a sound majority.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use ring_core::rng::Rng;
use rustix::process::Signal;
use tokio::time::sleep;

use crate::cluster::{Cluster, MEMBERS, SHARED, name};
use crate::health::wait_healed;
use crate::output::{note, print, seconds};
use crate::random::{choose, index_below};
use crate::self_replacement::{self, Target};
use crate::wait::until;
use crate::workloads::Workloads;
use crate::{Checked, flip};

/// The member that is not restarted after the first third of the run, because a restart would hide
/// a leak. Its disk still hangs and is damaged, and its process is paused.
pub(crate) const WITNESS: usize = MEMBERS - 1;

pub(crate) struct Faults<'a> {
    cluster: &'a Cluster,
    workloads: &'a Workloads,
    began: Instant,
    duration: Duration,
    is_calm: Cell<bool>,
    /// For each fault, the time from its end until the cluster had healed.
    healing_times: RefCell<BTreeMap<Fault, Vec<Duration>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    Pause,
    HungDisk,
    FlippedBit,
    Replacement,
    RollingRestart,
    KilledHost,
    StoppedHost,
    SelfReplacement,
}

impl<'a> Faults<'a> {
    pub(crate) fn new(cluster: &'a Cluster, workloads: &'a Workloads, duration: Duration) -> Self {
        let (is_calm, healing_times) = (Cell::new(true), RefCell::default());
        Self { cluster, workloads, began: Instant::now(), duration, is_calm, healing_times }
    }

    /// Returns with a healed cluster, once the time is over and the first round is complete.
    pub(crate) async fn run(&self, mut rng: Rng) -> Checked {
        let mut round = Vec::new();
        while !self.is_over() {
            if round.is_empty() {
                round.extend(Fault::ALL);
            }
            let fault = round.swap_remove(index_below(&mut rng, round.len()));
            // A fault has its own stream, so that its retries do not change the later faults.
            let mut own = Rng::new(rng.next());
            self.is_calm.set(false);
            let healing_time = self.inject(fault, &mut own).await?;
            note(&format!("  healed after {}", seconds(healing_time)));
            self.healing_times.borrow_mut().entry(fault).or_default().push(healing_time);
            self_replacement::check_count(self.cluster, self.count(Fault::SelfReplacement))?;
            self.is_calm.set(true);
            let calm = (self.duration / 60).min(CALM_MAX);
            sleep(rng.duration(calm / 3, calm)).await;
        }
        Ok(())
    }

    /// Whether the cluster has healed from the last fault.
    pub(crate) fn is_calm(&self) -> bool {
        self.is_calm.get()
    }

    pub(crate) fn report(&self) {
        print("\nfault               count  longest time to heal");
        for (fault, times) in self.healing_times.borrow().iter() {
            let longest = seconds(times.iter().copied().max().unwrap_or_default());
            print(&format!("{:<18}{:>7}{longest:>22}", fault.name(), times.len()));
        }
    }

    fn is_over(&self) -> bool {
        let has_all_kinds = self.healing_times.borrow().len() == Fault::ALL.len();
        self.duration.is_zero() || (has_all_kinds && self.began.elapsed() >= self.duration)
    }

    /// The number of completed faults of a kind.
    fn count(&self, fault: Fault) -> usize {
        self.healing_times.borrow().get(&fault).map_or(0, Vec::len)
    }

    /// Returns the time that the cluster took to heal.
    async fn inject(&self, fault: Fault, rng: &mut Rng) -> Checked<Duration> {
        let cluster = self.cluster;
        let spares_witness = self.began.elapsed() > self.duration / 3;
        let restartable = if spares_witness { WITNESS } else { MEMBERS };
        let (any, victim) = (index_below(rng, MEMBERS), index_below(rng, restartable));
        let time = rng.duration(Duration::from_secs(1), OUTAGE_MAX);
        let announce = |member: usize, detail: &str| {
            note(&format!("{} of {}{detail}", fault.name(), name(member)));
        };
        match fault {
            Fault::Kill => {
                announce(victim, &format!(", down for {}", seconds(time)));
                cluster.end_member(victim, Signal::KILL).await?;
                sleep(time).await;
                cluster.start_member(victim);
            }
            Fault::Pause => {
                announce(any, &format!(" for {}", seconds(time)));
                cluster.signal(any, Signal::STOP);
                sleep(time).await;
                cluster.signal(any, Signal::CONT);
            }
            Fault::HungDisk => {
                let calls = *choose(rng, &HUNG_CALLS);
                announce(any, &format!(" for {}: {}", seconds(time), calls.join(" and ")));
                self.hang(any, calls, time).await;
            }
            Fault::FlippedBit => {
                announce(any, "");
                flip::damage(cluster, any, self.workloads.bulk(), rng).await?;
            }
            Fault::Replacement => {
                announce(victim, &format!(", with an empty disk after {}", seconds(time)));
                self.replace(victim, time).await?;
            }
            Fault::RollingRestart => return self.roll(victim, restartable).await,
            Fault::KilledHost | Fault::StoppedHost => {
                let member = index_below(rng, SHARED);
                announce(member, "");
                let signal = if fault == Fault::KilledHost { Signal::KILL } else { Signal::TERM };
                return self.end_host(member, signal).await;
            }
            Fault::SelfReplacement => {
                let (is_shared, target) = DAMAGES[self.count(fault) % DAMAGES.len()];
                let members = if is_shared { 0..SHARED } else { SHARED..restartable };
                let member = members.start + index_below(rng, members.len());
                announce(member, "");
                return self.damage(member, target, rng).await;
            }
        }
        self.heal().await
    }

    async fn hang(&self, member: usize, calls: &[&str], time: Duration) {
        let files = calls.iter().map(|call| self.cluster.disk(member).join(format!("hang-{call}")));
        files.clone().for_each(|file| fs::write(file, "").expect("the directory is writable"));
        sleep(time).await;
        files.for_each(|file| fs::remove_file(file).expect("the file exists"));
    }

    /// The new member has the old one's name, so it need not wait for `--replace-after`.
    async fn replace(&self, member: usize, downtime: Duration) -> Checked {
        self.cluster.end_member(member, Signal::KILL).await?;
        let disk = self.cluster.disk(member);
        let removed = tokio::task::spawn_blocking(|| fs::remove_dir_all(disk)).await;
        removed.expect("the task does not panic").expect("the directory can be removed");
        sleep(downtime).await;
        self.cluster.start_member(member);
        Ok(())
    }

    /// Restarts the members below `count`. Returns the longest time to heal after one of them.
    async fn roll(&self, first: usize, count: usize) -> Checked<Duration> {
        note(&format!("rolling restart of {count} members, from {}", name(first)));
        let mut longest = Duration::ZERO;
        for member in (first..count).chain(0..first) {
            self.cluster.end_member(member, Signal::TERM).await?;
            self.cluster.start_member(member);
            longest = longest.max(self.heal().await?);
        }
        Ok(longest)
    }

    /// Ends the host of a shared member, which no other worker may notice.
    async fn end_host(&self, member: usize, signal: Signal) -> Checked<Duration> {
        let (cluster, counters) = (self.cluster, self.workloads.counters());
        counters.wait_working().await?;
        drop(counters.take_disruption()); // An earlier fault has caused it.
        let has_host = format!("a worker hosts {}", name(member));
        let old = until(&has_host, || cluster.host(member)).await?;
        cluster.end_processes([old], signal).await?;
        // The new worker starts afterwards, so that a surviving one has to take over.
        let new = until(&has_host, || cluster.host(member)).await?;
        note(&format!("  {new} has taken over from {old}"));
        cluster.start_process(old);
        let (healing_time, ()) = tokio::join!(self.heal(), sleep(LEASE));
        let healing_time = healing_time?;
        counters.wait_working().await?;
        match counters.take_disruption() {
            Some(disruption) => Err(format!("{disruption}, although only a host has changed")),
            None => Ok(healing_time),
        }
    }

    /// Starts a member on damaged files, and leaves the rest to it.
    async fn damage(&self, member: usize, target: Target, rng: &mut Rng) -> Checked<Duration> {
        self.cluster.end_member(member, Signal::TERM).await?;
        self_replacement::damage(&self.cluster.data(member), target, rng);
        self.cluster.start_member(member);
        let healing_time = self.heal().await?;
        self_replacement::check_done(self.cluster, member).await?;
        Ok(healing_time)
    }

    async fn heal(&self) -> Checked<Duration> {
        let began = Instant::now();
        wait_healed(self.cluster).await.map(|()| began.elapsed())
    }
}

impl Fault {
    const ALL: [Self; 9] = [
        Self::Kill,
        Self::Pause,
        Self::HungDisk,
        Self::FlippedBit,
        Self::Replacement,
        Self::RollingRestart,
        Self::KilledHost,
        Self::StoppedHost,
        Self::SelfReplacement,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Pause => "pause",
            Self::HungDisk => "hung disk",
            Self::FlippedBit => "flipped bit",
            Self::Replacement => "replacement",
            Self::RollingRestart => "rolling restart",
            Self::KilledHost => "killed host",
            Self::StoppedHost => "stopped host",
            Self::SelfReplacement => "self-replacement",
        }
    }
}

/// Longer than a lease, a deadline and the detection of a failed member.
const OUTAGE_MAX: Duration = Duration::from_secs(30);
/// The default duration of a lease. One that is no longer renewed is lost within this time.
const LEASE: Duration = Duration::from_secs(10);
/// Whether the member is shared, and its damaged file, for successive self-replacements. A run has
/// too few of them to leave that to chance.
const DAMAGES: [(bool, Target); 4] = [
    (true, Target::Wal),
    (false, Target::Manifest),
    (false, Target::Wal),
    (true, Target::Manifest),
];
const CALM_MAX: Duration = Duration::from_secs(45);
const HUNG_CALLS: [&[&str]; 3] = [&["sync"], &["read"], &["sync", "read"]];
