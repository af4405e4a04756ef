//! The invariants over all replicas, checked in every state.

use ring_core::ids::{LogIndex, ReplicaId, Term};
use ring_core::raft::message::Entry;

use super::member::Held;

/// The history against which later states are checked.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Past {
    /// The leaders seen so far, sorted by term.
    leaders: Vec<(Term, ReplicaId)>,
    /// Every entry that some replica has considered committed, from index 1. Each entry is paired
    /// with the current term of the first replica that considered the entry committed.
    committed: Vec<(Entry, Term)>,
    /// The requested reads, each with the last committed index at the time of the request.
    reads: Vec<(u64, LogIndex)>,
}

/// The part of a replica's state that the invariants read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen<'a> {
    pub(super) id: ReplicaId,
    pub(super) term: Term,
    pub(super) leads: bool,
    pub(super) commit: LogIndex,
    /// The replica's log in memory.
    pub(super) log: &'a Held,
    /// The replica's log on disk.
    pub(super) disk: &'a Held,
}

impl Past {
    /// Checks a successor state in which the replica at position `changed` has changed.
    ///
    /// # Errors
    /// The invariant that the state violates.
    pub(super) fn follow(&mut self, all: &[Seen<'_>], changed: usize) -> Result<(), String> {
        let seen = &all[changed];
        if seen.leads {
            self.on_leader(seen)?;
        }
        self.on_commit(seen)?;
        for leader in all.iter().filter(|seen| seen.leads) {
            self.check_leader(leader)?;
        }
        self.check_durable(all)
    }

    /// Records that a read was requested.
    pub(super) fn on_read(&mut self, read: u64) {
        self.reads.push((read, self.last_committed()));
    }

    /// Checks that a read index covers everything that was committed when the read was requested.
    pub(super) fn on_read_answered(&self, read: u64, index: LogIndex) -> Result<(), String> {
        match self.reads.iter().find(|asked| asked.0 == read) {
            Some(&(_, floor)) if index < floor => Err(format!(
                "READ: read index is {index}, but {floor} was committed before the request"
            )),
            Some(_) => Ok(()),
            None => Err(format!("READ: read {read} was never requested")),
        }
    }

    /// ELECT: each term has at most one leader.
    fn on_leader(&mut self, seen: &Seen<'_>) -> Result<(), String> {
        match self.leaders.binary_search_by_key(&seen.term, |leader| leader.0) {
            Ok(place) if self.leaders[place].1 != seen.id => {
                let other = self.leaders[place].1;
                Err(format!("ELECT: {} and {other} both lead term {}", seen.id, seen.term))
            }
            Ok(_) => Ok(()),
            Err(place) => {
                self.leaders.insert(place, (seen.term, seen.id));
                Ok(())
            }
        }
    }

    /// LEDGER: all replicas commit the same entry at an index.
    fn on_commit(&mut self, seen: &Seen<'_>) -> Result<(), String> {
        for index in seen.log.cut_index.0 + 1..=seen.commit.0 {
            let entry = seen
                .log
                .entry(LogIndex(index))
                .ok_or("LEDGER: the commit index is beyond the end of the log")?;
            match self.entry(LogIndex(index)) {
                Some((committed, _)) if committed != entry => {
                    let id = seen.id;
                    return Err(format!("LEDGER: {id} commits {entry:?}, not {committed:?}"));
                }
                Some(_) => {}
                None if LogIndex(index) == self.last_committed().next() => {
                    self.committed.push((entry.clone(), seen.term));
                }
                None => {
                    return Err(format!(
                        "LEDGER: the entries before {entry:?} were never seen as committed"
                    ));
                }
            }
        }
        Ok(())
    }

    /// LEDGER: a leader has every entry that was committed in its own or an earlier term
    /// (dissertation, section 3.6.3).
    fn check_leader(&self, leader: &Seen<'_>) -> Result<(), String> {
        for (entry, term) in &self.committed {
            let has =
                entry.index <= leader.log.cut_index || leader.log.entry(entry.index) == Some(entry);
            if *term <= leader.term && !has {
                let (id, term) = (leader.id, leader.term);
                return Err(format!("LEDGER: {id} leads {term} without {entry:?}"));
            }
        }
        Ok(())
    }

    /// Checks that every committed entry is on the disks of a majority.
    fn check_durable(&self, all: &[Seen<'_>]) -> Result<(), String> {
        for (entry, _) in &self.committed {
            let has = |seen: &&Seen<'_>| {
                entry.index <= seen.disk.cut_index || seen.disk.entry(entry.index) == Some(entry)
            };
            let disks = all.iter().filter(has).count();
            if disks * 2 <= all.len() {
                return Err(format!(
                    "DURABLE: {entry:?} is committed, but is on only {disks} disks"
                ));
            }
        }
        Ok(())
    }

    fn last_committed(&self) -> LogIndex {
        self.committed.last().map_or(LogIndex(0), |(entry, _)| entry.index)
    }

    fn entry(&self, index: LogIndex) -> Option<&(Entry, Term)> {
        self.committed.iter().find(|(entry, _)| entry.index == index)
    }
}

/// MATCH: if two logs have an entry with the same index and term, they are equal up to that entry
/// (dissertation, section 3.5).
pub(super) fn check_match(one: &Held, other: &Held) -> Result<(), String> {
    let cut = one.cut_index.max(other.cut_index);
    let common: Vec<(&Entry, &Entry)> = one
        .entries
        .iter()
        .filter(|entry| entry.index > cut)
        .filter_map(|entry| Some((entry, other.entry(entry.index)?)))
        .collect();
    let agreed = common.iter().rposition(|(a, b)| a.term == b.term).map_or(0, |last| last + 1);
    match common[..agreed].iter().find(|(a, b)| a != b) {
        Some((a, b)) => Err(format!(
            "MATCH: {a:?} and {b:?} differ before an entry with the same index and term"
        )),
        None => Ok(()),
    }
}
