//! Recovers the newest state of a shard from the data directories of lost members.
//!
//! The newest Raft log is the one whose replica would win an election (Raft, section 5.4.1). All
//! its entries are kept, since any of them may have been acknowledged. That log is guaranteed to
//! have every committed entry if every majority of the voters includes a member whose data
//! directory is available.

use alloc::format;
use alloc::vec::Vec;

use crate::ids::{Epoch, GroupId, LogIndex, ReplicaId, Term};
use crate::raft::message::{Entry, EntryBody, Membership, Replica};
use crate::shard::backup::{Contents, Intake, Piece, read_pairs, stored_state};
use crate::shard::command::Payload;
use crate::store::{StoreError, View};
use crate::wal::{Recovered, RecoveredGroup};

/// The contents of one lost member's data directory.
#[derive(Debug)]
pub struct Remains<V> {
    /// The recovered WAL.
    pub log: Recovered,
    /// The store.
    pub store: V,
}

/// The newest replica of one shard.
#[derive(Debug)]
pub struct Salvage {
    /// The index in `remains` of the member that has this replica.
    pub source: usize,
    /// The index of the replica's last Raft entry.
    pub index: LogIndex,
    /// The leader's wall clock in milliseconds since 1970, from the last Raft entry that records a
    /// wall-clock time.
    pub last_ms: Option<u64>,
    /// Whether every acknowledged write is present, provided that each data directory holds its
    /// member's final state.
    pub is_complete: bool,
    /// The Raft entries that the replica's store has not applied.
    pub tail: Vec<Entry>,
    shard: GroupId,
    term: Term,
    /// The group's latest memberships. The voters of any of these memberships may have committed
    /// entries that this replica lacks.
    memberships: Vec<Membership>,
    /// The epoch (key prefix in the store) from which the next piece is read; `None` after the last
    /// piece.
    epoch: Option<Epoch>,
    intake: Intake,
}

impl Salvage {
    /// Takes the newest replica of a shard out of `remains`, which must come from different members
    /// of one cluster. Returns `None` if no member has the shard.
    ///
    /// # Errors
    /// A store is damaged. The error includes its index in `remains`.
    pub fn of<V: View>(
        remains: &mut [Remains<V>],
        shard: GroupId,
    ) -> Result<Option<Self>, (usize, StoreError)> {
        let (mut all, mut here) = (Vec::new(), Vec::<ReplicaId>::new());
        for (source, remains) in remains.iter_mut().enumerate() {
            let Some(log) = remains.log.groups.remove(&shard) else { continue };
            here.push(log.replica);
            all.push(Self::read(remains, source, shard, log).map_err(|error| (source, error))?);
        }
        let newest = all.into_iter().rev().max_by_key(|one| (one.term, one.index));
        let Some(mut newest) = newest else { return Ok(None) };
        let is_met = |voters: &[Replica]| {
            let lost = voters.iter().filter(|voter| !here.contains(&voter.id)).count();
            !voters.is_empty() && lost * 2 <= voters.len()
        };
        newest.is_complete = newest.memberships.iter().all(|membership| is_met(&membership.voters));
        // Ignore a new replica that has received nothing yet.
        Ok(Some(newest).filter(|newest| newest.is_complete || newest.index > LogIndex(0)))
    }

    fn read<V: View>(
        remains: &Remains<V>,
        source: usize,
        shard: GroupId,
        log: RecoveredGroup,
    ) -> Result<Self, StoreError> {
        let state = stored_state(&remains.store, shard)?;
        let stored = state.as_ref().map(|state| (state.term, state.index)).unwrap_or_default();
        if stored.1 < log.cut_index {
            return Err(StoreError(format!("shard {shard} is behind the start of its Raft log")));
        }
        let last_ms = log.entries.iter().rev().find_map(|entry| {
            let EntryBody::Data(data) = &entry.body else { return None };
            Payload::decode(data).map(|(_, wall_ms)| wall_ms).filter(|&wall_ms| wall_ms > 0)
        });
        let mut tail = log.entries;
        // An installed snapshot may have superseded the log. The log is used only if it continues
        // the stored state.
        let is_continued = stored == (log.cut_term, log.cut_index)
            || tail.iter().any(|entry| stored == (entry.term, entry.index));
        tail.retain(|entry| is_continued && entry.index > stored.1);
        let (term, index) = tail.last().map_or(stored, |entry| (entry.term, entry.index));

        let epoch = state.as_ref().map(|state| state.epoch);
        let first = || Some(remains.log.genesis.as_ref()?.membership(shard));
        let before = state.map(|state| state.membership).or_else(first).unwrap_or_default();
        let mut memberships = Vec::from([before]);
        for entry in &tail {
            let EntryBody::Membership(next) = &entry.body else { continue };
            // A membership change is proposed only after the previous change has committed, so at
            // most the last two memberships matter.
            memberships.drain(..memberships.len() - usize::from(entry.index > log.commit));
            memberships.push(Membership::clone(next));
        }
        let (is_complete, intake) = Default::default();
        Ok(Self {
            source,
            index,
            last_ms,
            is_complete,
            tail,
            shard,
            term,
            memberships,
            epoch,
            intake,
        })
    }

    /// Reads the next piece. `store` must be the store of the `source` member.
    ///
    /// # Errors
    /// The store is damaged.
    pub fn next_piece(&mut self, store: &impl View) -> Result<Option<Piece>, StoreError> {
        let Some(epoch) = self.epoch else { return Ok(None) };
        let (pairs, more) =
            read_pairs(store, (self.shard, epoch), self.intake.last(), PIECE_BYTES)?;
        self.epoch = more.then_some(epoch);
        self.intake
            .accept(self.shard, pairs, &mut Contents::default())
            .map(Some)
            .map_err(StoreError)
    }
}

const PIECE_BYTES: usize = 256 << 10;
