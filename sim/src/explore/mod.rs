//! A bounded model checker for the real Raft replica (`ring_core::raft::Raft`).
//!
//! | file | what it is |
//! |---|---|
//! | `mod.rs` | bounds and report |
//! | `search.rs` | what can happen in a state, and the search |
//! | `member.rs` | one replica with its disk and store, and what a step of it does |
//! | `member/refill.rs` | its damage and its snapshots |
//! | `invariants.rs` | what must hold in every state |
//! | `table.rs` | interning of values as numeric ids |
//! | `configurations.rs` | the bounds that are searched |
//!
//! In each state, any of these events may come next:
//!
//! - A message in flight is delivered, and may stay in flight as a duplicate.
//! - A disk makes its oldest batch durable and reports it.
//! - A timeout fires.
//! - The power fails, and any prefix of the unsynced data survives.
//! - A replica gets a read.
//! - A store loses its state, or installs a snapshot. A damaged replica seeks its refill.
//! - A leader sends heartbeats, or gets a proposal or a leadership transfer.
//!
//! The search is breadth-first, so it finds a shortest path to a violation.
//!
//! These reductions keep the search small enough to be exhaustive:
//!
//! - *The real code runs once for each distinct pair of replica state and input.* Global states are
//!   tuples of interned ids.
//! - *Timeouts have zero length*: every deadline is always due, and the search chooses when it
//!   fires. A replica therefore never assumes a live leader, and considers vote and pre-vote
//!   requests that it would otherwise refuse. The search still covers those refusals, because they
//!   have the same effect as a lost request. [`Bounds::timeout`] lifts this reduction.
//! - *A lost message is one that stays in flight forever.* At most [`Bounds::in_flight`] messages
//!   are in flight. When a step exceeds that limit, each way to drop the surplus is a separate
//!   state. Equal messages count as one.
//! - A message that would have no effect is not delivered. A message that can never have an effect
//!   (a response from a term older than the receiver's durable term) is dropped. Neither rule hides
//!   a reachable replica state.
//! - When all replicas start in the same state, the first replica acts first. The other cases are
//!   symmetric.

mod configurations;
mod invariants;
mod member;
mod search;
mod table;

use std::fmt;
use std::time::{Duration, Instant};

pub use configurations::{Configuration, configurations};
pub use member::Start;
use search::Search;

/// The bounds of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// The initial state of each replica. All replicas are voters.
    pub start: Vec<Start>,
    /// The highest term that a replica may reach.
    pub term: u64,
    /// Maximum messages in flight.
    pub in_flight: usize,
    /// Maximum WAL batches that a disk has received but not yet made durable.
    pub unstored: usize,
    /// Maximum entries in one append.
    pub append_entries: usize,
    /// The election timeout. Unless it is zero, each replica has a clock that only its own
    /// timeouts advance. A leader then has recent contact with its followers, as a handover needs.
    pub timeout: Duration,
    /// How often each event may happen on one path.
    pub times: Times,
}

/// How often events may happen on one path; [`Times::ANY`] means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Times {
    /// Timeouts.
    pub timeouts: u8,
    /// Power cuts.
    pub crashes: u8,
    /// Messages that are delivered and stay in flight.
    pub repeats: u8,
    /// Expiries of a leader's heartbeat timer. If this field and `reads` are both 0, all heartbeats
    /// are dropped, including a new leader's first heartbeats.
    pub beats: u8,
    /// Entries proposed.
    pub proposals: u8,
    /// Reads requested.
    pub reads: u8,
    /// Leadership transfers.
    pub transfers: u8,
    /// Stores that lose their state.
    pub damages: u8,
}

impl Times {
    /// Any number of times.
    pub const ANY: u8 = 15;

    /// Only timeouts, without limit.
    pub const CALM: Self = Self {
        timeouts: Self::ANY,
        crashes: 0,
        repeats: 0,
        beats: 0,
        proposals: 0,
        reads: 0,
        transfers: 0,
        damages: 0,
    };

    fn pack(self) -> u32 {
        let all = [
            self.damages,
            self.timeouts,
            self.crashes,
            self.repeats,
            self.beats,
            self.proposals,
            self.reads,
            self.transfers,
        ];
        all.iter().fold(0, |packed, &times| packed << 4 | u32::from(times.min(Self::ANY)))
    }

    fn unpack(packed: u32) -> Self {
        let nibble = |place: u32| u8::try_from(packed >> (4 * place) & 15).expect("four bits");
        Self {
            damages: nibble(7),
            timeouts: nibble(6),
            crashes: nibble(5),
            repeats: nibble(4),
            beats: nibble(3),
            proposals: nibble(2),
            reads: nibble(1),
            transfers: nibble(0),
        }
    }
}

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Report {
    /// Distinct states.
    pub states: usize,
    /// Transitions between states, including those to states already visited.
    pub transitions: u64,
    /// Steps to the farthest state.
    pub depth: usize,
    /// Distinct states of a single replica.
    pub members: usize,
    /// Distinct pairs of replica state and input, which is how often the real code ran.
    pub runs: usize,
    /// Steps that completed a refill.
    pub refills: u64,
    /// Steps in which a damaged leader yielded to the successor that it had chosen.
    pub handovers: u64,
    /// Wall time.
    pub took: Duration,
    /// Whether every state within the bounds was visited.
    pub complete: bool,
    /// The violation, if one was found.
    pub broken: Option<Broken>,
}

/// A path to a state that violates an invariant.
#[derive(Clone, Debug)]
pub struct Broken {
    /// The violated invariant.
    pub what: String,
    /// The steps of the path, one line each.
    pub steps: Vec<String>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match (&self.broken, self.complete) {
            (Some(_), _) => "BROKEN",
            (None, true) => "complete: every state within these bounds was visited",
            (None, false) => "incomplete: the limit of states was reached",
        };
        write!(
            f,
            "{} states, {} transitions, depth {}, {} replica states, {} runs of the code, {:.1} \
             s; {verdict}",
            self.states,
            self.transitions,
            self.depth,
            self.members,
            self.runs,
            self.took.as_secs_f64()
        )?;
        if self.refills > 0 {
            write!(f, "; {} refills, {} handovers", self.refills, self.handovers)?;
        }
        let Some(broken) = &self.broken else { return Ok(()) };
        for (number, step) in (1..).zip(&broken.steps) {
            write!(f, "\n{number:>4}  {step}")?;
        }
        write!(f, "\n      {}", broken.what)
    }
}

/// Visits every state within the bounds, stopping after `states_max` states or at the first
/// violation. `progress` is called at each depth with the states so far, the size of the frontier,
/// and the depth.
#[must_use]
pub fn explore(
    bounds: &Bounds,
    states_max: usize,
    progress: &mut dyn FnMut(usize, usize, usize),
) -> Report {
    let begin = Instant::now();
    let mut search = Search::new(bounds);
    let mut depth = 0;
    let broken = loop {
        if search.next.is_empty() || search.states() >= states_max {
            break None;
        }
        let frontier = std::mem::take(&mut search.next);
        progress(search.states(), frontier.count, depth);
        if let Err(broken) = search.expand(&frontier, states_max) {
            break Some(broken);
        }
        depth += usize::from(!search.next.is_empty());
    };
    Report {
        states: search.states(),
        transitions: search.transitions,
        depth,
        members: search.members(),
        runs: search.runs(),
        refills: search.refills,
        handovers: search.handovers,
        took: begin.elapsed(),
        complete: broken.is_none() && search.next.is_empty(),
        broken,
    }
}
