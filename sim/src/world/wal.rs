//! The WAL writer of one process: group commit on the simulated disk.
//!
//! One round runs at a time: all queued batches are written and then synced together. A segment is
//! fully synced before the next one is created. A new file's name is synced with its first batch,
//! and the segment is then recorded as the newest, before `Stored` is reported.

use std::collections::VecDeque;

use bytes::Bytes;
use ring_core::ids::{LogSeq, SegmentId, len_u64, len_usize};
use ring_core::rng::Rng;
use ring_core::store::StoreState;
use ring_core::wal::record::Batch;
use ring_core::wal::{
    EndMark, Recovered, SegmentSource, check_end, check_newest, encode_batch, parse_segment_name,
    recover, segment_name, unsure_from,
};

use crate::coverage::CoveragePoint;
use crate::lock;
use crate::world::Sim;
use crate::world::disk::{Disk, DiskError, Mark};
use crate::world::due::Due;
use crate::world::host::SimWorld;

/// The queued and in-flight WAL batches.
#[derive(Default)]
pub(crate) struct WalWriter {
    queue: VecDeque<Batch>,
    /// The end of the last batch that was written.
    end: Option<EndMark>,
    busy: bool,
    failed: bool,
}

/// A step of a round.
pub(crate) enum WalEvent {
    /// Write the queued batches.
    Write,
    /// The sync of the written batches completes.
    Synced {
        /// The file.
        name: String,
        /// Whether the file is new, so that the directory is synced too.
        new: bool,
        mark: Mark,
        upto: LogSeq,
    },
}

/// The result to report to the node.
pub(crate) enum WalResponse {
    Nothing,
    Stored(LogSeq),
    Failed(DiskError),
}

impl WalWriter {
    pub(crate) fn append(&mut self, batch: Batch) {
        self.queue.push_back(batch);
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.busy
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failed
    }

    /// Removes the files of all segments before `below`.
    pub(crate) fn discard(disk: &mut Disk, below: SegmentId) {
        let old: Vec<String> = disk
            .names()
            .filter(|name| parse_segment_name(name).is_some_and(|id| id < below))
            .map(str::to_owned)
            .collect();
        for name in old {
            disk.remove(&name).expect("the file was just listed");
        }
    }

    /// Writes the queued batches, up to the end of a segment.
    fn write(&mut self, disk: &mut Disk) -> Result<Option<WalEvent>, DiskError> {
        let mut round: Option<(SegmentId, LogSeq, bool)> = None;
        while let Some(batch) = self.queue.front() {
            let new = batch.opens.is_some();
            if new && round.is_some() {
                break;
            }
            let batch = self.queue.pop_front().expect("the queue is not empty");
            let name = segment_name(batch.segment);
            if new {
                disk.create(&name)?;
            }
            let mut bytes = Vec::new();
            encode_batch(&batch, &mut bytes);
            assert_eq!(len_u64(bytes.len()), batch.len, "core predicts the length");
            disk.write(&name, batch.offset, Bytes::from(bytes))?;
            let birth = batch.birth().or(self.end.map(|end| end.birth));
            let (segment, len) = (batch.segment, batch.offset + batch.len);
            self.end = birth.map(|birth| EndMark { birth, segment, len });
            let was_new = round.is_some_and(|(_, _, new)| new);
            round = Some((batch.segment, batch.seq, new || was_new));
        }
        Ok(round.map(|(segment, upto, new)| WalEvent::Synced {
            name: segment_name(segment),
            new,
            mark: disk.mark(),
            upto,
        }))
    }
}

impl SimWorld {
    /// Begins a round if batches are queued and no round is running.
    pub(crate) fn start_wal(&mut self) {
        if self.log.busy || self.log.failed || self.log.queue.is_empty() {
            return;
        }
        self.log.busy = true;
        let wait = match self.rng.chance(1, 8) {
            true => self.latency(self.sim.pace.sync / 4),
            false => 0,
        };
        self.at(self.now + wait, Due::Log(WalEvent::Write));
    }

    /// Runs a step of the current round.
    pub(crate) fn on_wal(&mut self, event: WalEvent) -> WalResponse {
        let sim = std::sync::Arc::clone(&self.sim);
        let disk = &mut *lock(&sim.machines[self.me].disk);
        let mut opened = None;
        let result = match event {
            WalEvent::Write => match self.log.write(disk) {
                Ok(Some(synced)) => {
                    let wait = self.latency(self.sim.pace.sync);
                    self.at(self.now + wait, Due::Log(synced));
                    return WalResponse::Nothing;
                }
                Ok(None) => Ok(None),
                Err(error) => Err(error),
            },
            WalEvent::Synced { name, new, mark, upto } => {
                opened = new.then(|| parse_segment_name(&name)).flatten();
                sync(disk, &name, new, mark, &mut self.rng).map(|()| Some(upto))
            }
        };
        self.log.busy = false;
        match result {
            Ok(None) => WalResponse::Nothing,
            Ok(Some(upto)) => {
                sim.oracle(|oracle| oracle.on_stored(self.me, upto));
                disk.end.on_synced(self.now, self.log.end.expect("a batch was written"));
                // Each check recovers the whole WAL, so only some segments get one.
                if let Some(segment) = opened.filter(|segment| segment.0.is_power_of_two()) {
                    lose_segment(&sim, self.me, &mut disk.clone(), segment);
                }
                WalResponse::Stored(upto)
            }
            Err(error) => {
                self.log.failed = true;
                WalResponse::Failed(error)
            }
        }
    }

    /// For a random sample of acknowledgements, simulates a power cut on a copy of the disk, and
    /// recovers the WAL from that copy. The oracle checks the result.
    pub(crate) fn sample_acknowledgement(&mut self) {
        let every = self.sim.pace.promise_sample;
        if every == 0 || !self.rng.chance(1, every) {
            return;
        }
        let mut copy = lock(&self.sim.machines[self.me].disk).clone();
        *copy.faults() = crate::world::disk::DiskFaults::default();
        copy.has_whole_sectors = false;
        copy.power_cut(&mut self.rng);
        let found = recover_disk(&copy);
        self.sim.oracle(|oracle| match found {
            Ok(log) => oracle.on_recovered(self.me, &log),
            Err(error) => oracle.fail(
                "RECOVER",
                format!(
                    "{}: recovery would fail after a power cut at this moment: {error}",
                    crate::world::member_id(self.me)
                ),
            ),
        });
    }
}

fn sync(
    disk: &mut Disk,
    name: &str,
    new: bool,
    mark: Mark,
    rng: &mut Rng,
) -> Result<(), DiskError> {
    disk.sync_file(name, mark, rng)?;
    if new {
        disk.sync_dir(mark, rng)?;
        disk.newest = parse_segment_name(name);
    }
    Ok(())
}

/// Removes the end of a WAL from a segment that was reported as stored. Recovery must refuse it.
pub(crate) fn lose_segment(sim: &Sim, member: usize, disk: &mut Disk, segment: SegmentId) {
    disk.lose_segments_from(segment);
    if recover_disk(disk).is_ok() {
        let member = crate::world::member_id(member);
        let problem = format!("{member}: the loss of {} goes unnoticed", segment_name(segment));
        sim.oracle(|oracle| oracle.fail("RECOVER", problem));
    }
}

/// Writes one batch as the durable WAL of an empty disk.
pub(crate) fn begin_wal(disk: &mut Disk, batch: Batch, rng: &mut Rng) -> Result<(), DiskError> {
    WalWriter { queue: [batch].into(), ..WalWriter::default() }.write(disk)?;
    settle_disk(disk, rng)
}

/// Recovers the WAL on a disk.
pub(crate) fn recover_disk(disk: &Disk) -> Result<Recovered, String> {
    let log = recover(&mut Source(disk)).map_err(|error| error.to_string())?;
    check_newest(&log.tail, disk.newest).map_err(|lost| lost.to_string())?;
    Ok(log)
}

/// Looks for signs of a lost end as the runtime does, and returns whether the member is in doubt.
/// Check TAIL: only a `Tear` leaves a sign, or an ordinary crash could make a shard wait.
pub(crate) fn judge_end(
    sim: &Sim,
    me: usize,
    log: &Recovered,
    store: &[StoreState],
) -> Result<bool, String> {
    let is_lost = sim.machines[me].state().lost;
    let end = &mut lock(&sim.machines[me].disk).end;
    let checked = check_end(log, store, end.mark);
    if checked != Ok(false) && !end.is_torn && !is_lost {
        let problem = format!("{}: a sound WAL gives {checked:?}", crate::world::member_id(me));
        sim.oracle(|oracle| oracle.fail("TAIL", problem));
    }
    let point = match checked.map_err(|lost| lost.to_string())? {
        true if log.tail.is_garbled => CoveragePoint::WalGarbled,
        true => CoveragePoint::WalCutBeforeMark,
        false if end.is_in_doubt => CoveragePoint::DoubtOutlastedStart,
        false => return Ok(false),
    };
    sim.tracker(|tracker| tracker.reach(point));
    (end.is_in_doubt, end.mark) = (true, None);
    Ok(true)
}

/// Check RECOVER: the runtime rewrites only the end of a WAL, so the rest must be durable.
pub(crate) fn check_unsure_end(disk: &Disk, log: &Recovered) -> Result<(), String> {
    let Some(last) = log.tail.last else { return Ok(()) };
    let name = segment_name(last);
    let Ok(bytes) = disk.read(&name) else { return Ok(()) };
    let sure = len_usize(unsure_from(&bytes, last, log.tail.last_len));
    if !disk.durable(&name).starts_with(&bytes[..sure]) {
        return Err(format!("the first {sure} B of {name} count as durable, but are not"));
    }
    Ok(())
}

/// Syncs everything that recovery has read, so that nothing depends on data that is only cached.
pub(crate) fn settle_disk(disk: &mut Disk, rng: &mut Rng) -> Result<(), DiskError> {
    let mark = disk.mark();
    let names: Vec<String> = disk.names().map(str::to_owned).collect();
    for name in names {
        disk.sync_file(&name, mark, rng)?;
    }
    disk.sync_dir(mark, rng)
}

struct Source<'a>(&'a Disk);

impl SegmentSource for Source<'_> {
    fn segments(&self) -> Vec<SegmentId> {
        self.0.names().filter_map(parse_segment_name).collect()
    }

    fn read(&mut self, segment: SegmentId) -> Result<Bytes, String> {
        let content = self.0.read(&segment_name(segment));
        content.map(Bytes::from).map_err(|e| e.to_string())
    }
}
