//! Starts a new round of a queue after a seek. The round rebuilds its jobs from the log, so the
//! seek itself must carry over what the log lacks: the active jobs that exist only as copies, and
//! the starts that count against rates.

use alloc::vec::Vec;

use bytes::Bytes;

use super::ALL_SEQS;
use super::editor::Editor;
use super::meter::Meter;
use super::query::JobDetails;
use super::rows::{Attributes, Job, Key, Record, Table, number};
use super::summary::{Queue, Round};
use super::view::ChildCounts;
use crate::format;
use crate::shard::apply::{Applier, Stop};
use crate::shard::topic::id::{LogId, Offset, Position};
use crate::shard::topic::proc::Proc;
use crate::shard::topic::proc_key::ProcKey;
use crate::store::StoreError;

impl Queue {
    /// Whether a seek would lose an unfinished job, because the log no longer has its record. While
    /// the seek is prepared, nothing is copied, so the result cannot become true.
    pub(in crate::shard::topic) fn loses_job(&self, offset: Offset) -> bool {
        let Round { unfinished_copies, extras, .. } = &self.round;
        let fits = extras.active_copies <= CARRIED_JOBS_MAX
            && extras.active_copy_bytes <= CARRIED_BYTES_MAX;
        (offset != Offset::Live && *unfinished_copies > extras.active_copies)
            || (!fits && includes(offset, extras.last_copy))
    }
}

impl Applier<'_> {
    /// Starts a new round after a seek has moved the proc, if the proc is a queue.
    pub(in crate::shard::topic) fn reset_queue(
        &mut self,
        proc_key: &ProcKey,
        proc: &mut Proc,
        offset: Offset,
    ) -> Result<(), Stop> {
        self.edit(proc_key, proc, |editor| Ok(editor.reset(offset)?)).map(drop)
    }
}

impl Editor<'_, '_> {
    fn reset(&mut self, offset: Offset) -> Result<(), StoreError> {
        if !self.applier.has(format::SEEK_KEEPS_STATE) {
            self.begin_round();
            return Ok(());
        }
        // Read first: `begin_round` resets the summary and makes the old rows unreachable.
        let meter = self.queue.round.meter();
        let key_meters = self.key_meters()?;
        let copies = self.active_copies(offset)?;
        self.begin_round();
        self.queue.round.set_meter(meter);
        self.settle_rate();
        for (name, meter) in key_meters {
            let mut key = Key::default();
            key.set_meter(meter);
            self.settle(&name, key)?;
        }
        for (job, record) in copies {
            let seq = record.0.id.seq;
            self.move_job(seq, None, Some(self.revived(seq, job)))?;
            let job = self.existing_job(seq)?;
            self.put_copy(job, &record);
        }
        Ok(())
    }

    /// The new row of an active copy. An active parent's children have all ended: those that are
    /// still in the log run again, and the others count as removed.
    fn revived(&self, seq: u64, job: Job) -> Job {
        let details = JobDetails { due_ms: None, last_error: None, ..job.details };
        let mut relations = job.extras.relations;
        let in_log = relations.child_seqs(seq).end.saturating_sub(self.proc.next);
        if let Some(counts) = &mut relations.children {
            let pending = counts.total().min(in_log.try_into().unwrap_or(u32::MAX));
            let removed = counts.total() - pending;
            *counts = ChildCounts { pending, removed, ..ChildCounts::default() };
        }
        Job::of_attributes(Attributes { details, relations })
    }

    fn begin_round(&mut self) {
        self.wake_waiters(ALL_SEQS);
        self.applier.state.topics.jobs.drop_rows(self.topic, self.queue.space);
        self.queue.space.round += 1;
        self.queue.round = Round::default();
    }

    fn key_meters(&mut self) -> Result<Vec<(Bytes, Meter)>, StoreError> {
        let mut meters = Vec::new();
        if self.queue.has_key_rate() {
            self.rows().visit(Table::Keys, (&[], None), |name, key: Key| {
                meters.push((Bytes::copy_from_slice(name), key.meter()));
                meters.len() < CARRIED_KEYS_MAX
            })?;
        }
        Ok(meters)
    }

    fn active_copies(&mut self, offset: Offset) -> Result<Vec<(Job, Record)>, StoreError> {
        let extras = &self.queue.round.extras;
        let mut ids = Vec::new();
        if extras.active_copies > 0 && includes(offset, extras.last_copy) {
            self.rows().visit(Table::ActiveCopies, (&[], None), |seq, ms| {
                ids.push(LogId { ms, seq: number(seq) });
                true
            })?;
        }
        let read = |id: LogId| {
            let record = self.rows().existing(Table::Copies, &id.seq.to_be_bytes())?;
            Ok((self.existing_job(id.seq)?, record))
        };
        ids.into_iter().filter(|id| includes(offset, *id)).map(read).collect()
    }
}

/// Whether a proc that starts at an offset receives an existing record.
fn includes(offset: Offset, id: LogId) -> bool {
    match offset {
        Offset::All => true,
        Offset::Live => false,
        Offset::After(Position::Seq(seq)) => id.seq > seq,
        Offset::After(Position::Ms(ms)) => id.ms > ms,
        Offset::After(Position::Id(other)) => id > other,
    }
}

// A seek is applied in one entry, so its work is bounded. These limits are frozen.

/// The most copies that one seek rewrites, and their size.
const CARRIED_JOBS_MAX: u64 = 1000;
const CARRIED_BYTES_MAX: u64 = 8 << 20;
/// The most keys whose rates one seek keeps.
const CARRIED_KEYS_MAX: usize = 1000;
