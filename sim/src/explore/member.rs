//! One replica with its disk and its store. This is all the state on which its steps depend.
//!
//! A step mirrors one iteration of the event loop of `ring_core::node`. It handles the input,
//! flushes, puts the WAL records into one batch, and passes committed entries to the store.
//! Acknowledgements are held until the batch with the replica's latest WAL record is durable.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::Bytes;
use ring_core::ids::{Epoch, GroupId, LogIndex, LogSeq, MemberId, ReplicaId, SnapshotId, Term};
use ring_core::raft::message::{Body, Entry, EntryBody, Membership, Message, Replica};
use ring_core::raft::{Durable, Effects, Raft, Settings};
use ring_core::rng::Rng;
use ring_core::store::StoreState;
use ring_core::time::Instant;
use ring_core::wal::record::Record;

use super::Bounds;

mod refill;

/// One replica of the group, with its durable state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Member {
    raft: Raft,
    tuning: Tuning,
    /// Stays zero if timeouts have no length, so that no states differ by time alone.
    now: Instant,
    disk: Disk,
    /// The WAL batches that are written but not yet durable, oldest first and numbered from 1.
    unstored: VecDeque<Vec<Record>>,
    /// Held acknowledgements, each with the number of the batch that it waits for.
    held: Vec<(u64, Message)>,
    /// The store's state at its last sync, and its state after each entry applied since that sync.
    /// After a power cut, the store is in one of these states.
    applied: Vec<StoreState>,
    /// Whether the store has lost its state, which no restart undoes.
    is_damaged: bool,
    /// In each process, a damaged replica requests one refill and begins one handover.
    may_request: bool,
    may_hand_over: bool,
    /// The received snapshots that the store has not installed.
    installs: VecDeque<(SnapshotId, Bytes)>,
}

/// The settings that differ between searches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Tuning {
    append_entries: usize,
    timeout: Duration,
}

/// The state that results from replaying the WAL records on a disk: a simple model of recovery.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Disk {
    pub(super) term: Term,
    pub(super) vote: Option<ReplicaId>,
    pub(super) log: Held,
}

/// The part of a Raft log that follows its compaction point.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Held {
    pub(super) cut_index: LogIndex,
    pub(super) cut_term: Term,
    membership: Membership,
    pub(super) entries: Vec<Entry>,
}

/// An input to a replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Input {
    /// A message arrives.
    Deliver(Message),
    /// The deadline passes: an election timeout, or a leader's failed quorum check.
    Timeout,
    /// A leader's heartbeat timer fires.
    Beat,
    /// The disk reports its oldest pending batch as stored.
    Stored,
    /// Power cut and restart. `stored` pending batches had reached the disk, and `applied` entries
    /// had reached the store since its last sync.
    Crash { stored: usize, applied: usize },
    /// An entry with this number is proposed.
    Propose(u8),
    /// A read index is requested for the linearizable read with this number.
    Read(u8),
    /// A leadership transfer to this replica is requested.
    Transfer(ReplicaId),
    /// The store loses its state. With `compacts`, the applied entries were compacted just before.
    Damage { compacts: bool },
    /// A damaged replica's heartbeat timer fires.
    Tick,
    /// The store installs a snapshot.
    Install,
}

/// The outputs of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sent {
    pub(super) messages: Vec<Message>,
    /// The reads that may be served, each with its read index.
    pub(super) reads: Vec<(u64, LogIndex)>,
}

/// The initial state of a replica.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Start {
    /// The replica's term, in which it has not voted.
    pub term: u64,
    /// The terms of the entries in its log, none of them known to be committed.
    pub log: Vec<u64>,
}

const GROUP: GroupId = GroupId(1);

impl Member {
    /// A replica that was just started on its disk.
    pub(super) fn new(
        id: ReplicaId,
        start: &Start,
        membership: &Membership,
        bounds: &Bounds,
    ) -> Self {
        let tuning = Tuning { append_entries: bounds.append_entries, timeout: bounds.timeout };
        let entry = |(index, &term)| {
            let data = Bytes::copy_from_slice(&u64::to_be_bytes(term));
            let body = EntryBody::Data(data);
            Entry { index: LogIndex(index), term: Term(term), body }
        };
        let log = Held {
            cut_index: LogIndex(0),
            cut_term: Term(0),
            membership: membership.clone(),
            entries: (1..).zip(&start.log).map(entry).collect(),
        };
        let disk = Disk { term: Term(start.term), vote: None, log };
        let store = StoreState {
            group: GROUP,
            index: LogIndex(0),
            term: Term(0),
            membership: membership.clone(),
            stamp: 0,
            digest: 0,
            epoch: Epoch(0),
            version: 1,
            has_prepared_rewrites: false,
            is_damaged: false,
        };
        let mut fx = Effects::default();
        let raft = restart((id, tuning), &disk, &store, &mut fx);
        assert_eq!(fx, Effects::default(), "the store is not ahead of the log");
        let (unstored, held) = (VecDeque::new(), Vec::new());
        Self {
            raft,
            tuning,
            now: tuning.ready_at(),
            disk,
            unstored,
            held,
            applied: vec![store],
            is_damaged: false,
            may_request: false,
            may_hand_over: false,
            installs: VecDeque::new(),
        }
    }

    /// The replica after an input, and its outputs. `None` if the input is not possible.
    ///
    /// # Errors
    /// The invariant that the step violated.
    pub(super) fn step(&self, input: &Input) -> Result<Option<(Self, Sent)>, String> {
        let mut next = self.clone();
        match catch_unwind(AssertUnwindSafe(|| next.apply(input))) {
            Ok(Ok(Some(sent))) => Ok(Some((next, sent))),
            Ok(Ok(None)) => Ok(None),
            Ok(Err(broken)) => Err(broken),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
                Err(format!("an assertion failed: {}", text.unwrap_or("no message")))
            }
        }
    }

    fn apply(&mut self, input: &Input) -> Result<Option<Sent>, String> {
        let mut fx = Effects::default();
        let mut sent = Sent::default();
        let before = (self.raft.term(), self.raft.commit());
        match input {
            Input::Deliver(message) => {
                self.raft.on_message(self.now, MemberId(message.from.0), message.clone(), &mut fx);
            }
            Input::Timeout => {
                self.now = self.now + self.tuning.timeout;
                self.raft.on_wakeup(self.now, &mut fx);
            }
            Input::Beat => self.raft.on_beat_due(self.now, &mut fx),
            Input::Stored => {
                let Some(records) = self.unstored.pop_front() else { return Ok(None) };
                self.disk.replay(records);
                self.release(&mut sent)?;
                self.raft.on_stored(self.now, LogSeq(1), &mut fx);
                self.raft.renumber_batches(1);
            }
            Input::Crash { stored, applied } => self.crash(*stored, *applied, &mut fx),
            Input::Propose(number) => {
                let data = Bytes::copy_from_slice(&[*number]);
                if self.raft.propose(data, &mut fx).is_err() {
                    return Ok(None);
                }
            }
            Input::Read(number) => self.raft.read_index(u64::from(*number), &mut fx),
            Input::Transfer(to) => {
                if self.raft.transfer(self.now, *to, &mut fx).is_err() {
                    return Ok(None);
                }
            }
            Input::Damage { compacts } => {
                if !self.damage(*compacts, &mut fx) {
                    return Ok(None);
                }
            }
            Input::Tick => {
                if !self.tick(&mut fx) {
                    return Ok(None);
                }
            }
            Input::Install => self.install(&mut fx)?,
        }
        self.raft.flush(&mut fx);
        self.load_snapshots(&mut fx)?;
        self.absorb(fx, &mut sent)?;
        self.hand_over()?;
        self.raft.check();
        let crashed = matches!(input, Input::Crash { .. });
        if !crashed && (self.raft.term() < before.0 || self.raft.commit() < before.1) {
            return Err(String::from("a term or a commit index decreased"));
        }
        Ok(Some(sent))
    }

    /// Carries out the replica's effects, as `Node::absorb` does.
    fn absorb(&mut self, fx: Effects, sent: &mut Sent) -> Result<(), String> {
        if !fx.records.is_empty() {
            self.unstored.push_back(fx.records);
            self.raft.on_recorded(LogSeq(count(self.unstored.len())));
        }
        for (_, promise) in fx.promises {
            if self.unstored.is_empty() {
                self.check_acknowledgement(&promise)?;
                sent.messages.push(promise);
            } else {
                self.held.push((count(self.unstored.len()), promise));
            }
        }
        for (_, message) in fx.sends {
            self.check_acknowledgement(&message)?;
            sent.messages.push(message);
        }
        let answered = |(read, index): (u64, Option<LogIndex>)| index.map(|index| (read, index));
        sent.reads.extend(fx.reads.into_iter().filter_map(answered));
        if !fx.faults.is_empty() {
            return Err(format!("{} accuses a correct peer: {:?}", self.raft.id(), fx.faults));
        }
        self.installs.extend(fx.installs.into_iter().map(|install| (install.id, install.data)));
        Ok(())
    }

    /// Releases the acknowledgements that waited for the oldest batch, which is now stored.
    fn release(&mut self, sent: &mut Sent) -> Result<(), String> {
        for (batch, promise) in std::mem::take(&mut self.held) {
            if batch > 1 {
                self.held.push((batch - 1, promise));
            } else {
                self.check_acknowledgement(&promise)?;
                sent.messages.push(promise);
            }
        }
        Ok(())
    }

    /// Checks the invariant ONCE: entries are applied consecutively.
    fn hand_over(&mut self) -> Result<(), String> {
        for entry in self.raft.take_committed(usize::MAX) {
            if self.is_damaged {
                return Err(format!("REFILL: a damaged replica applies {entry:?}"));
            }
            let mut store = self.store().clone();
            if entry.index != store.index.next() || entry.term < store.term {
                return Err(format!("ONCE: {entry:?} is applied after {}", store.index));
            }
            if let EntryBody::Membership(membership) = entry.body {
                store.membership = *membership;
            }
            (store.index, store.term) = (entry.index, entry.term);
            self.applied.push(store);
        }
        Ok(())
    }

    fn store(&self) -> &StoreState {
        self.applied.last().expect("the store always has a state")
    }

    fn crash(&mut self, stored: usize, applied: usize, fx: &mut Effects) {
        for records in self.unstored.drain(..).take(stored) {
            self.disk.replay(records);
        }
        self.held.clear();
        self.applied.truncate(1 + applied);
        self.installs.clear();
        self.now = self.tuning.ready_at();
        if self.is_damaged {
            let Held { cut_index: index, cut_term: term, .. } = self.disk.log;
            self.applied = vec![StoreState { index, term, ..self.store().clone() }];
        }
        self.raft = restart((self.id(), self.tuning), &self.disk, self.store(), fx);
        if self.is_damaged {
            self.become_damaged(fx);
        }
    }

    /// Checks the invariant `PROMISE`: an outgoing message must remain true if this member loses
    /// power now. A message that does not wait for the disk is checked too, because it might be a
    /// premature acknowledgement.
    fn check_acknowledgement(&self, message: &Message) -> Result<(), String> {
        let Disk { term, vote, log } = &self.disk;
        if *term > message.term {
            return Ok(()); // A later term is already durable, so the message is obsolete.
        }
        let kept = match &message.body {
            Body::VoteAnswer { granted: true } => *vote == Some(message.to),
            Body::Vote { .. } => *vote == Some(message.from),
            Body::Accepted { index } => {
                log.last_index() >= *index
                    && (self.raft.term() > message.term || self.agrees_with_disk(*index))
            }
            Body::PreVote { .. }
            | Body::PreVoteAnswer { .. }
            | Body::VoteAnswer { granted: false }
            | Body::Append { .. }
            | Body::Rejected { .. }
            | Body::Beat(_)
            | Body::BeatAnswer(_)
            | Body::Snapshot { .. }
            | Body::SnapshotNext { .. }
            | Body::SnapshotProbe { .. }
            | Body::ProbeResponse { .. }
            | Body::NeedSnapshot { .. }
            | Body::TimeoutNow
            | Body::ReadIndex { .. }
            | Body::ReadIndexAnswer { .. } => return Ok(()),
        };
        let kept = kept && *term == message.term;
        if kept {
            Ok(())
        } else {
            Err(format!("PROMISE: {message:?} was sent, but the disk holds only {:?}", self.disk))
        }
    }

    /// Whether disk and memory hold the same entries up to `index`.
    fn agrees_with_disk(&self, index: LogIndex) -> bool {
        let on_disk = |entry: &&Entry| entry.index <= index && entry.index > self.cut_index();
        let mut entries = self.disk.log.entries.iter().filter(on_disk);
        entries.all(|entry| self.raft.log().entry(entry.index) == Some(entry))
    }

    fn cut_index(&self) -> LogIndex {
        self.raft.log().cut_index()
    }

    pub(super) fn id(&self) -> ReplicaId {
        self.raft.id()
    }

    pub(super) fn term(&self) -> Term {
        self.raft.term()
    }

    pub(super) fn commit(&self) -> LogIndex {
        self.raft.commit()
    }

    pub(super) fn leads(&self) -> bool {
        self.raft.is_leader()
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    pub(super) fn is_installing(&self) -> bool {
        !self.installs.is_empty()
    }

    pub(super) fn disk(&self) -> &Disk {
        &self.disk
    }

    /// The log in memory.
    pub(super) fn log(&self) -> Held {
        let log = self.raft.log();
        let entries = log.slice(log.cut_index().next(), log.last_index(), usize::MAX, usize::MAX);
        Held {
            cut_index: log.cut_index(),
            cut_term: log.cut_term(),
            membership: log.cut_membership().clone(),
            entries,
        }
    }

    pub(super) fn unstored(&self) -> usize {
        self.unstored.len()
    }

    /// The number of applied entries that the store can lose in a power cut.
    pub(super) fn unsynced(&self) -> usize {
        self.applied.len() - 1
    }
}

impl Tuning {
    /// A time at which a replica that started at zero may vote.
    fn ready_at(self) -> Instant {
        Instant(0) + self.timeout * 4
    }
}

impl Disk {
    fn replay(&mut self, records: Vec<Record>) {
        for record in records {
            match record {
                Record::Vote { term, vote, .. } => (self.term, self.vote) = (term, vote),
                Record::Entries { entries, .. } => self.log.on_entries(entries),
                Record::Cut { index, term, membership, .. } => {
                    self.log.on_cut(index, term, membership);
                }
                Record::Birth { .. }
                | Record::Genesis(_)
                | Record::Founded
                | Record::Released
                | Record::Boot(_)
                | Record::PeerBoot { .. }
                | Record::Table(_)
                | Record::Replica { .. }
                | Record::Dropped { .. }
                | Record::Checkpoint(_) => {
                    unreachable!("a replica writes no member-level WAL records")
                }
            }
        }
    }
}

impl Held {
    pub(super) fn last_index(&self) -> LogIndex {
        self.entries.last().map_or(self.cut_index, |entry| entry.index)
    }

    /// The entry at an index after the compaction point.
    pub(super) fn entry(&self, index: LogIndex) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.index == index)
    }

    /// Appends entries, replacing the existing entries at and after the index of the first new
    /// entry.
    fn on_entries(&mut self, entries: Vec<Entry>) {
        let first = entries.first().expect("a record has entries").index;
        self.entries.retain(|entry| entry.index < first);
        self.entries.extend(entries);
    }

    /// Compacts the log. If the log lacks the entry (`index`, `term`), the later entries are
    /// discarded too.
    fn on_cut(&mut self, index: LogIndex, term: Term, membership: Membership) {
        if self.entry(index).is_some_and(|entry| entry.term == term) {
            self.entries.retain(|entry| entry.index > index);
        } else if index != self.cut_index {
            self.entries.clear();
        }
        (self.cut_index, self.cut_term, self.membership) = (index, term, membership);
    }
}

fn restart(
    (id, tuning): (ReplicaId, Tuning),
    disk: &Disk,
    store: &StoreState,
    fx: &mut Effects,
) -> Raft {
    let durable = Durable {
        term: disk.term,
        vote: disk.vote,
        commit: disk.log.cut_index,
        cut_index: disk.log.cut_index,
        cut_term: disk.log.cut_term,
        membership: disk.log.membership.clone(),
        entries: disk.log.entries.clone(),
    };
    Raft::new((GROUP, id), settings(tuning), durable, store, Rng::new(0), Instant(0), fx)
}

fn settings(Tuning { append_entries, timeout }: Tuning) -> Settings {
    Settings {
        election_min: timeout,
        election_max: timeout,
        append_bytes: 1 << 20,
        append_entries,
        appends_in_flight: 4,
        log_bytes_max: 1 << 30,
    }
}

/// Voters with the ids 1 to `voters`, each on the member of the same number.
pub(super) fn membership(voters: usize) -> Membership {
    let replica = |id| Replica { id: ReplicaId(id), member: MemberId(id) };
    let voters = (1..=count(voters)).map(replica).collect();
    Membership { voters, ..Membership::default() }
}

fn count(len: usize) -> u64 {
    u64::try_from(len).expect("usize has at most 64 bits")
}
