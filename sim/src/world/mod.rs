//! The simulated world: the state that all machines share, and the code that carries out a node's
//! outputs.
//!
//! | module | contents |
//! |---|---|
//! | [`clock`], [`disk`], [`store`], [`net`] | the resources of a machine, and their faults |
//! | [`machine`] | the state that outlives a process |
//! | [`call`], [`inbox`], `due` | the inputs of a process: calls, deliveries, scheduled work |
//! | [`wal`] | group commit of the WAL on the simulated disk |
//! | `host` | the implementation of core's `World` |
//! | `reads`, `requests` | checks of store reads; requests between nodes |
//! | `member_events`, `state_events` | checks of a node's events |
//! | `read_cache` | the table and the reader of a machine's read cache |
//! | [`message_kind`] | the kinds of message that a fault can drop |
//! | `limits` | the lowered limits of a run |
//! | `leaks` | the unfinished work of each node at the end of a run |
//! | [`process`] | one node and its event loop |
//! | `progress` | the time of a run, for the thread that detects a hang |
//! | [`release`] | nodes of earlier releases |
//! | [`trace`] | the hash of a run, and its latest events |
//! | [`timeline`] | leaders, faults and calls over time, for the run's HTML page |

pub mod call;
pub mod clock;
pub mod disk;
pub(crate) mod due;
pub(crate) mod host;
pub mod inbox;
pub(crate) mod leaks;
mod limits;
pub mod machine;
mod member_events;
pub mod message_kind;
pub mod net;
pub mod process;
pub(crate) mod progress;
pub(crate) mod read_cache;
pub(crate) mod reads;
pub mod release;
pub(crate) mod requests;
mod state_events;
pub mod store;
pub mod timeline;
pub mod trace;
pub mod wal;

use std::sync::{Arc, Mutex, OnceLock};
use std::task::Waker;

use madsim::time::TimeHandle;
use ring_core::ids::{LogIndex, MemberId};
use ring_core::shard::task::StoreTask;
use ring_core::wal::record::{Batch, Record};
use serde::{Deserialize, Serialize};

use crate::coverage::{CoveragePoint, CoverageTracker};
use crate::lock;
use crate::oracle::{Checked, Oracle, Violation};
use crate::world::clock::Nanos;
use crate::world::machine::Machine;
use crate::world::net::Net;
use crate::world::release::Releases;
use crate::world::timeline::TimelineRecorder;
use crate::world::trace::{LineKind, Trace};

/// Everything that a run's machines share.
pub struct Sim {
    /// True time: the simulated time, free of any clock drift.
    pub time: TimeHandle,
    /// The speeds and buffer sizes of the machines.
    pub pace: Pace,
    /// The release with which each machine started.
    pub releases: Releases,
    /// The initial members in order of their ids, then machines that may join, then client-only
    /// machines.
    pub machines: Vec<Machine>,
    /// The number of machines that are members or may join as members.
    pub members: usize,
    /// The network.
    pub net: Net,
    pub(crate) leaks: leaks::Leaks,
    watch: Mutex<Watch>,
    timeline: OnceLock<TimelineRecorder>,
}

/// The speeds and buffer sizes of the machines, as the run's plan generated them. Times are in
/// nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// The typical duration of a WAL sync.
    pub sync: Nanos,
    /// The typical duration of a batch of store tasks.
    pub store: Nanos,
    /// Maximum inputs that a process takes in one iteration of its event loop.
    pub turn_inputs: usize,
    /// A connection with more bytes than this in flight or queued is closed.
    pub queue_bytes: usize,
    /// Maximum bytes in flight on a connection.
    pub window_bytes: usize,
    /// On average, one acknowledgement in `promise_sample` is checked by recovering a copy of the
    /// disk; 0 disables the check.
    pub promise_sample: u64,
    /// The approximate interval between the requests that each node sends; 0 disables them.
    #[serde(default)]
    pub requests: Nanos,
    /// The average interval between WAL compaction requests to a member; 0 disables them.
    #[serde(default)]
    pub compactions: Nanos,
    /// Whether processes poll their node's readiness, which makes replicas request read indexes.
    #[serde(default)]
    pub polls_readiness: bool,
    /// Whether leaders keep spools, as members on disk do.
    #[serde(default)]
    pub spools: bool,
    /// Whether nodes keep the program order, and key-value clients use read caches.
    #[serde(default)]
    pub caches_reads: bool,
}

impl Pace {
    /// Whether the queues and windows of connections are big enough for large request bodies and
    /// streams.
    pub(crate) fn is_wide(&self) -> bool {
        self.queue_bytes >= WIDE_QUEUE && self.window_bytes >= WIDE_WINDOW
    }
}

/// The smallest send queue for large requests. It equals a connection's flow-control window for
/// requests. With a smaller queue, a full window would overflow and close the connection.
const WIDE_QUEUE: usize = 4 << 20;
/// The smallest number of bytes in flight that lets a large body arrive before its deadline.
const WIDE_WINDOW: usize = 64 << 10;

/// The observers of a run.
struct Watch {
    oracle: Oracle,
    trace: Trace,
    tracker: CoverageTracker,
    supervisor: Option<Waker>,
}

impl Sim {
    /// A world of these machines, the first `members` of which are members.
    #[must_use]
    pub fn new(
        machines: Vec<Machine>,
        members: usize,
        (pace, releases): (Pace, Releases),
        seed: u64,
        aloud: bool,
    ) -> Arc<Self> {
        let count = machines.len();
        Arc::new(Self {
            time: TimeHandle::current(),
            pace,
            releases,
            machines,
            members,
            net: Net::new(count, seed),
            leaks: leaks::Leaks::default(),
            watch: Mutex::new(Watch {
                oracle: Oracle::new(members),
                trace: Trace::new(count, aloud),
                tracker: CoverageTracker::new(members),
                supervisor: None,
            }),
            timeline: OnceLock::new(),
        })
    }

    /// True time: the simulated time, free of any clock drift.
    #[must_use]
    pub fn now(&self) -> Nanos {
        net::nanos(self.time.elapsed())
    }

    /// Runs a closure on the oracle.
    pub fn oracle<T>(&self, ask: impl FnOnce(&mut Oracle) -> T) -> T {
        let mut watch = lock(&self.watch);
        let answer = ask(&mut watch.oracle);
        if watch.oracle.violation().is_some() {
            self.timeline(TimelineRecorder::on_violation);
            if let Some(waker) = watch.supervisor.take() {
                waker.wake();
            }
        }
        answer
    }

    /// Runs one of the oracle's checkers, and records the violation that it returns.
    pub fn check(&self, check: impl FnOnce(&mut Oracle) -> Checked) {
        self.oracle(|oracle| {
            let checked = check(oracle);
            oracle.record(checked);
        });
    }

    /// The first violation, if any. Otherwise registers `waker` to be woken when a violation
    /// occurs.
    pub fn violation(&self, waker: Option<&Waker>) -> Option<Violation> {
        let mut watch = lock(&self.watch);
        let violation = watch.oracle.violation().cloned();
        if violation.is_none()
            && let Some(waker) = waker
        {
            watch.supervisor = Some(waker.clone());
        }
        violation
    }

    /// Runs a closure on the trace.
    pub fn trace<T>(&self, add: impl FnOnce(&mut Trace) -> T) -> T {
        add(&mut lock(&self.watch).trace)
    }

    /// Runs a closure on the recorder of the timeline, if the run has one.
    pub(crate) fn timeline<T>(&self, add: impl FnOnce(&TimelineRecorder) -> T) -> Option<T> {
        self.timeline.get().map(add)
    }

    /// Runs a closure on the coverage tracker.
    pub(crate) fn tracker<T>(&self, update: impl FnOnce(&mut CoverageTracker) -> T) -> T {
        update(&mut lock(&self.watch).tracker)
    }

    /// Reports a batch appended to a member's WAL to the coverage tracker and the oracle.
    fn on_append(&self, me: usize, batch: &Batch) {
        {
            let Watch { oracle, tracker, .. } = &mut *lock(&self.watch);
            tracker.on_append(me, batch, |group, index| oracle.written(me, group, index));
        }
        self.oracle(|oracle| {
            oracle.on_append(me, batch);
            for record in &batch.records {
                if let Record::Entries { group, entries, .. } = record {
                    entries.iter().for_each(|entry| oracle.on_shape(me, *group, entry));
                }
            }
        });
    }

    /// Reports a task for a member's store to the coverage tracker and the oracle.
    fn on_task(&self, me: usize, task: &StoreTask) {
        {
            let Watch { oracle, tracker, .. } = &mut *lock(&self.watch);
            let news = if let StoreTask::Apply { group, .. } = task {
                oracle.applied(*group).next()
            } else {
                LogIndex(0)
            };
            tracker.on_task(me, task, news);
        }
        self.oracle(|oracle| oracle.on_task(me, task));
        if let StoreTask::Apply { group, entries, .. } = task
            && self.oracle(|oracle| oracle.check_format(*group, entries))
        {
            self.tracker(|tracker| tracker.reach(CoveragePoint::Upgraded));
            if self.oracle(|oracle| oracle.has_late_rollback()) {
                self.tracker(|tracker| tracker.reach(CoveragePoint::DowngradedInFinalization));
            }
        }
    }

    /// Ends the calls, streams, links and leases of a process whose node has stopped.
    pub(crate) fn close_process(&self, me: usize) {
        self.machines[me].inbox.close();
        lock(&self.machines[me].state).readiness = None;
        self.oracle(|oracle| {
            oracle.streams.on_process_lost(me, self.now());
            oracle.on_links_lost(me);
            oracle.leases.on_process_lost(me);
        });
    }

    /// For each machine, whether its process runs and is not paused.
    #[must_use]
    pub(crate) fn running(&self) -> Vec<bool> {
        self.machines.iter().map(|machine| machine.inbox.runs()).collect()
    }

    /// The machines whose nodes run and take calls.
    pub(crate) fn serving(&self) -> Vec<usize> {
        let serves = |m: &usize| {
            let machine = &self.machines[*m];
            machine.inbox.runs() && !machine.state().left && !machine.state().lost
        };
        (0..self.machines.len()).filter(serves).collect()
    }

    /// Adds a line of text about a machine to the trace.
    pub fn note(&self, machine: usize, words: String) {
        let now = self.now();
        self.trace(|trace| trace.line(machine, now, LineKind::Note(words)));
    }
}

/// The member id that corresponds to a machine index.
#[must_use]
pub fn member_id(machine: usize) -> MemberId {
    MemberId(ring_core::ids::len_u64(machine) + 1)
}

/// The machine index that corresponds to a member id.
#[must_use]
pub fn machine_of(member: MemberId) -> usize {
    ring_core::ids::len_usize(member.0 - 1)
}
