//! The input queue of a process: network deliveries and client calls. The queue outlives the
//! process.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Mutex, OnceLock};
use std::task::Waker;
use std::time::Duration;

use ring_core::ids::{ConnId, GroupId, MemberId};
use ring_core::io::Dial;

use crate::lock;
use crate::world::call::{Ask, Pending, ReplySender, call};
use crate::world::clock::Nanos;
use crate::world::net::{FrameBatch, Wire};
use crate::world::timeline::{CallRecorder, TimelineRecorder};

/// An input from the network.
pub(crate) enum Delivery {
    Connected {
        conn: ConnId,
        dial: Option<Dial>,
        wire: Wire,
    },
    DialFailed {
        dial: Dial,
    },
    FrameBatch {
        conn: ConnId,
        batch: FrameBatch,
    },
    Broken {
        conn: ConnId,
    },
    Datagram {
        from: SocketAddr,
        bytes: Vec<u8>,
    },
    /// Asks the member to change a group's voters and learners.
    Reshape {
        group: GroupId,
        voters: Vec<MemberId>,
        learners: Vec<MemberId>,
    },
    /// Asks the member to leave the cluster, by force if `force` is set.
    Leave {
        force: bool,
    },
    /// Makes the member transfer its leaderships, but keep running.
    Resign,
    /// Makes the node try to finalize the upgrade.
    Finalize {
        timeout: Duration,
    },
    /// Makes the member give up its replica of a group.
    Refill {
        group: GroupId,
    },
    /// Makes a group's leader compare its replicas.
    Compare {
        group: GroupId,
        is_urgent: bool,
    },
    /// Begins a clean shutdown.
    Shutdown,
    /// Gives the node more addresses to dial.
    Join {
        addresses: Vec<String>,
    },
    /// Breaks all connections to the machine `peer`.
    Reset {
        peer: usize,
    },
}

/// A call on its way into a node.
pub(crate) struct Submission {
    pub(crate) ask: Ask,
    pub(crate) promise: ReplySender,
}

/// The input queue of a process.
#[derive(Default)]
pub struct Inbox {
    state: Mutex<State>,
    /// The recorder of the run's timeline, and the number of this machine.
    timeline: OnceLock<(TimelineRecorder, usize)>,
}

#[derive(Default)]
struct State {
    up: bool,
    starts: u64,
    paused: bool,
    /// The process was paused, and has not had a turn since.
    stopped: bool,
    conns: u64,
    deliveries: VecDeque<Delivery>,
    /// Delayed deliveries, each with its arrival time.
    late: Vec<(Nanos, Delivery)>,
    /// The number of datagrams in `late`.
    datagrams: usize,
    calls: VecDeque<Submission>,
    waker: Option<Waker>,
}

/// The state of the inbox, as a process polls it.
pub(crate) enum Look {
    Paused,
    Empty,
    Something,
}

impl Inbox {
    /// Opens the inbox for a new process, and drops the inputs of the previous process.
    pub(crate) fn open(&self) {
        let mut state = lock(&self.state);
        state.up = true;
        state.starts += 1;
        state.stopped = false;
        state.clear();
    }

    /// Closes the inbox of a process that has ended, and drops its inputs.
    pub(crate) fn close(&self) {
        let mut state = lock(&self.state);
        state.up = false;
        state.paused = false;
        let dropped = state.clear();
        drop(state);
        drop(dropped);
    }

    /// How many processes have started on this machine.
    pub(crate) fn starts(&self) -> u64 {
        lock(&self.state).starts
    }

    /// Whether a process runs (or is paused).
    #[must_use]
    pub fn is_up(&self) -> bool {
        lock(&self.state).up
    }

    /// Whether a process exists and is active. A paused process becomes active again with its next
    /// turn.
    #[must_use]
    pub fn runs(&self) -> bool {
        let state = lock(&self.state);
        state.up && !state.stopped
    }

    /// Pauses the process between two turns. Its inputs queue up.
    pub fn pause(&self) {
        let mut state = lock(&self.state);
        (state.paused, state.stopped) = (true, true);
    }

    pub(crate) fn is_paused(&self) -> bool {
        lock(&self.state).paused
    }

    /// Records that the process has had a turn. Returns true for the first turn after a pause.
    pub(crate) fn on_turn(&self) -> bool {
        std::mem::take(&mut lock(&self.state).stopped)
    }

    /// Resumes the process.
    pub fn resume(&self) {
        let mut state = lock(&self.state);
        state.paused = false;
        state.wake();
    }

    /// Submits a client's call. The call is lost at once if no process runs.
    pub fn call(&self, ask: Ask) -> Pending {
        let recorder = self.timeline.get().map(|(timeline, m)| timeline.on_call(*m, &ask));
        self.submit(ask, recorder)
    }

    /// Like `call`, but adds nothing to the timeline. This method is for the simulator's own calls,
    /// and for calls that reach the timeline through the client history.
    pub(crate) fn call_unrecorded(&self, ask: Ask) -> Pending {
        self.submit(ask, None)
    }

    /// Adds later calls to a timeline, as calls to `machine`.
    pub(crate) fn record_calls(&self, timeline: TimelineRecorder, machine: usize) {
        self.timeline.get_or_init(|| (timeline, machine));
    }

    fn submit(&self, ask: Ask, recorder: Option<CallRecorder>) -> Pending {
        let (promise, pending) = call(recorder);
        let mut state = lock(&self.state);
        if state.up {
            state.calls.push_back(Submission { ask, promise });
            state.wake();
        }
        pending
    }

    pub(crate) fn connected(&self, wire: Wire, dial: Option<Dial>) -> ConnId {
        let mut state = lock(&self.state);
        state.conns += 1;
        let conn = ConnId(state.conns);
        state.deliveries.push_back(Delivery::Connected { conn, dial, wire });
        state.wake();
        conn
    }

    pub(crate) fn push(&self, delivery: Delivery) {
        let mut state = lock(&self.state);
        if state.up {
            state.deliveries.push_back(delivery);
            state.wake();
        }
    }

    pub(crate) fn push_at(&self, at: Nanos, delivery: Delivery) {
        let mut state = lock(&self.state);
        if state.up {
            state.late.push((at, delivery));
            state.wake();
        }
    }

    /// Queues a datagram that arrives at `at`. It is lost if the queue is full.
    pub(crate) fn push_datagram(&self, at: Nanos, from: SocketAddr, bytes: Vec<u8>) {
        let mut state = lock(&self.state);
        if state.up && state.datagrams < DATAGRAMS_MAX {
            state.datagrams += 1;
            state.late.push((at, Delivery::Datagram { from, bytes }));
            state.wake();
        }
    }

    /// Polls the inbox. If the inbox is empty, the next input wakes `waker`.
    pub(crate) fn look(&self, waker: &Waker) -> Look {
        let mut state = lock(&self.state);
        let idle = state.deliveries.is_empty() && state.late.is_empty() && state.calls.is_empty();
        let look = match (state.paused, idle) {
            (true, _) => Look::Paused,
            (false, true) => Look::Empty,
            (false, false) => return Look::Something,
        };
        if !state.waker.as_ref().is_some_and(|w| w.will_wake(waker)) {
            state.waker = Some(waker.clone());
        }
        look
    }

    /// Takes up to `most` deliveries, up to `most` calls, and all delayed deliveries.
    pub(crate) fn take(
        &self,
        most: usize,
        deliveries: &mut Vec<Delivery>,
        late: &mut Vec<(Nanos, Delivery)>,
        calls: &mut Vec<Submission>,
    ) {
        let mut state = lock(&self.state);
        let count = most.min(state.deliveries.len());
        deliveries.extend(state.deliveries.drain(..count));
        let count = most.min(state.calls.len());
        calls.extend(state.calls.drain(..count));
        late.append(&mut state.late);
        state.datagrams = 0;
    }
}

/// The maximum number of queued datagrams. Further ones are lost.
const DATAGRAMS_MAX: usize = 256;

impl State {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn clear(&mut self) -> (VecDeque<Delivery>, VecDeque<Submission>) {
        self.waker = None;
        self.late.clear();
        self.datagrams = 0;
        (std::mem::take(&mut self.deliveries), std::mem::take(&mut self.calls))
    }
}
