//! The WAL thread, which writes the batches produced by core and reports when they are durable.
//! Under light load, another thread may write them in its place ([`crate::state::desk`]).
//!
//! All queued batches are written together and made durable by one sync (group commit); the next
//! batches accumulate during that sync. A batch that opens a segment waits until the previous
//! segment is durable, and is reported only once the file `NEWEST` names its own. The [`marker`]
//! follows the syncs.
//!
//! Writes consist of whole [`blocks`] and bypass the page cache where possible ([`direct`]). The
//! open segment therefore ends with zeros. They are truncated when the segment is closed, but
//! remain after a crash.
//!
//! After a failed write or sync, durability is unknown, and a later successful sync proves nothing,
//! because the kernel may have dropped the data. The node therefore never touches the WAL again,
//! and at its next startup rewrites the bytes that may not be durable ([`Files::secure`]). Only an
//! operation that failed for lack of file descriptors is retried, because it has written nothing.

mod blocks;
mod direct;
mod durable;
mod marker;
mod presence;
pub(crate) mod space;
pub(crate) mod torn_end;
mod unlinked;
mod volume;

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ring_core::disk::DiskSpace;
use ring_core::ids::{LogSeq, SegmentId};
use ring_core::io::Input;
use ring_core::wal::record::Batch;
use ring_core::wal::{self, EndMark, Tail};

use crate::data_dir::{
    MARKER, is_displaced, is_gone, newest, segment_ids, sync_directory, wal_end,
};
use crate::error::hint::OTHER_LIMITS;
use crate::error::open::OpenError;
use crate::state::Shared;
use crate::state::desk::{Job, Stop};
use crate::state::inbox::{Item, Runner};
use crate::sys::fd_retry::FdRetry;
use crate::sys::fork::ExclusiveFile;
use crate::sys::mailbox::Mailbox;
use crate::sys::time;

use blocks::Blocks;
use direct::DirectFile;
pub(crate) use durable::Durable;
pub(crate) use marker::Marker;
use presence::Presence;
use space::Gauge;
use unlinked::Unlinked;

#[derive(Debug)]
pub(crate) enum WalTask {
    Append(Batch),
    Discard { below: SegmentId },
    EndDoubt,
}

/// Runs the WAL thread until the mailbox is closed and empty, or the WAL fails. Nothing is written
/// after `Shared::seal` has forbidden writes. Returns true if all submitted batches are durable.
pub(crate) async fn run(
    writer: Writer<impl Disk + 'static>,
    tasks: Arc<Mailbox<WalTask>>,
    shared: &Arc<Shared>,
) -> bool {
    let job = WalJob {
        writer,
        shared: Arc::clone(shared),
        keep_until: None,
        gauge: Gauge::default(),
        presence: Presence::default(),
        has_discarded: false,
    };
    shared.desks.log.run(job, tasks).await
}

struct WalJob<D: Disk> {
    writer: Writer<D>,
    shared: Arc<Shared>,
    /// When the writer frees a large buffer.
    keep_until: Option<Instant>,
    gauge: Gauge,
    presence: Presence,
    /// Whether segments were removed since the last upkeep, which frees their space.
    has_discarded: bool,
}

impl<D: Disk> WalJob<D> {
    fn check_unsealed(&self) -> Result<(), Stop> {
        if self.shared.shutdown.is_sealed() { Err(Stop::Quiet) } else { Ok(()) }
    }
}

impl<D: Disk + 'static> Job for WalJob<D> {
    type Task = WalTask;
    const IS_ALWAYS_SLOW: bool = true;

    fn is_awaited(task: &WalTask) -> bool {
        matches!(task, WalTask::Append(_))
    }

    fn keep_up(&mut self) -> Option<Instant> {
        let Self { writer, shared, keep_until, gauge, presence, has_discarded } = self;
        *has_discarded = false;
        if let Some(disk) = gauge.read(|| writer.disk.space()) {
            shared.inbox.put_result(Item::Disk(disk), Runner::Other);
        }
        if presence.is_due() {
            presence.check(shared, || writer.find_lost());
        }
        let free_at = writer.disk.free_removed();
        let mark_at = writer.marker.as_mut().and_then(|it| it.drive(&shared.clock));
        let deadlines = [*keep_until, gauge.deadline(), presence.deadline(), free_at, mark_at];
        deadlines.into_iter().flatten().min()
    }

    fn upkeep_due(&self) -> Option<Instant> {
        let now = (self.has_discarded || self.gauge.is_due()).then(time::now);
        let mark_at = self.writer.marker.as_ref().and_then(|it| it.deadline(&self.shared.clock));
        [now, self.keep_until, mark_at].into_iter().flatten().min()
    }

    fn work(&mut self, tasks: &mut Vec<WalTask>, runner: Runner) -> Result<(), Stop> {
        self.check_unsealed()?;
        self.has_discarded |= tasks.iter().any(|task| matches!(task, WalTask::Discard { .. }));
        let Self { writer, shared, keep_until, .. } = self;
        let began = shared.clock.instant();
        if let Some(upto) = writer.work_off(tasks).map_err(Stop::Failed)? {
            shared.meters.sync.lock().record(shared.clock.instant().since(began));
            shared.inbox.put_result(Item::Stored { upto }, runner);
            if let Some((mark, marker)) = writer.end_mark().zip(writer.marker.as_mut()) {
                marker.on_synced(&shared.clock, mark);
            }
        }
        *keep_until = writer.keep_buffer(*keep_until);
        Ok(())
    }

    fn finish(&mut self) -> Result<(), Stop> {
        self.check_unsealed()?;
        self.presence.check(&self.shared, || self.writer.find_lost());
        self.writer.close_segment().map_err(Stop::Failed)?;
        self.writer.marker.take().into_iter().for_each(Marker::close);
        if self.presence.is_lost() { Err(Stop::Quiet) } else { self.check_unsealed() }
    }

    fn fail(&self, problem: String) {
        tracing::error!(problem, "the WAL failed");
        self.shared.inbox.put_input(Input::LogFailed { problem });
    }
}

/// The disk operations that the WAL needs.
pub(crate) trait Disk: Send {
    /// An open segment.
    type File: Send;
    /// Creates an empty segment.
    fn create(&mut self, segment: SegmentId) -> io::Result<Self::File>;
    /// Writes whole blocks.
    fn write(&mut self, file: &mut Self::File, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Truncates a segment to `len` bytes, removing its trailing zeros.
    fn trim(&mut self, file: Self::File, len: u64) -> io::Result<()>;
    /// Makes a segment's bytes durable.
    fn sync(&mut self, file: &mut Self::File) -> io::Result<()>;
    /// Makes the creation and removal of segments durable.
    fn sync_names(&mut self) -> io::Result<()>;
    /// Removes every segment before `below`, oldest first.
    fn remove(&mut self, below: SegmentId) -> io::Result<()>;
    /// Names a segment, or the WAL directory for `None`, in messages.
    fn show(&self, segment: Option<SegmentId>) -> String;

    /// Durably records the newest segment outside the WAL, if this disk can lose files.
    fn record_newest(&mut self, _: SegmentId) -> io::Result<()> {
        Ok(())
    }

    /// Removes the record of a doubt about the WAL's end, if this disk can have one.
    fn end_doubt(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Notes a segment's durable length.
    fn note_durable(&mut self, _: SegmentId, _: u64) {}

    /// Returns a file that was removed or replaced, given the open segment.
    fn find_lost(&self, _: SegmentId, _: &Self::File) -> Option<PathBuf> {
        None
    }

    /// The size of the disk, if it is known.
    fn space(&self) -> Option<DiskSpace> {
        None
    }

    /// Frees a part of the removed segments' space. Returns when to call this again.
    fn free_removed(&mut self) -> Option<Instant> {
        None
    }
}

/// Writes batches at the segment and offset that core assigned.
#[derive(Debug)]
pub(crate) struct Writer<D: Disk> {
    disk: D,
    open: Option<Segment<D::File>>,
    marker: Option<Marker>,
}

#[derive(Debug)]
struct Segment<F> {
    id: SegmentId,
    /// The id of the data directory.
    birth: u64,
    file: F,
    blocks: Blocks,
    /// Whether some bytes of the segment are not durable.
    dirty: bool,
}

impl<D: Disk> Writer<D> {
    pub(crate) fn new(disk: D) -> Self {
        Self { disk, open: None, marker: None }
    }

    pub(crate) fn with_marker(self, marker: Marker) -> Self {
        Self { marker: Some(marker), ..self }
    }

    /// Runs tasks in order. Returns the sequence number of the last batch, which is now durable.
    fn work_off(&mut self, tasks: &mut Vec<WalTask>) -> Result<Option<LogSeq>, String> {
        let mut last = None;
        for task in tasks.drain(..) {
            match task {
                WalTask::Append(batch) => {
                    last = Some(batch.seq);
                    self.append(&batch)?;
                }
                WalTask::Discard { below } => {
                    self.settle(false)?;
                    let removed = self.disk.remove(below).and_then(|()| self.disk.sync_names());
                    removed.map_err(|e| self.problem("remove old segments in", None, &e))?;
                }
                WalTask::EndDoubt => {
                    if let Err(error) = self.disk.end_doubt() {
                        tracing::warn!(%error, "cannot remove DOUBT, so the next start is in doubt");
                    }
                }
            }
        }
        if last.is_some() {
            self.settle(false)?;
        }
        Ok(last)
    }

    /// The end of the open segment, which [`Self::work_off`] has made durable.
    fn end_mark(&self) -> Option<EndMark> {
        let open = self.open.as_ref()?;
        Some(EndMark { birth: open.birth, segment: open.id, len: open.blocks.len() })
    }

    fn find_lost(&self) -> Option<PathBuf> {
        self.open.as_ref().and_then(|open| self.disk.find_lost(open.id, &open.file))
    }

    /// Frees a large buffer once `until` has passed. Returns the time until which the buffer is
    /// kept, if it is large.
    fn keep_buffer(&mut self, until: Option<Instant>) -> Option<Instant> {
        let blocks = &mut self.open.as_mut().filter(|open| open.blocks.is_large())?.blocks;
        let now = time::now();
        if until.is_some_and(|until| until <= now) {
            blocks.shrink();
            return None;
        }
        until.or(Some(now + BUFFER_TIME))
    }

    fn append(&mut self, batch: &Batch) -> Result<(), String> {
        if let Some(birth) = batch.birth() {
            self.close_segment()?;
            let file = self.disk.create(batch.segment);
            let file = file.map_err(|e| self.problem("create", Some(batch.segment), &e))?;
            tracing::debug!(segment = batch.segment.0, "WAL segment opened");
            let blocks = Blocks::default();
            self.open = Some(Segment { id: batch.segment, birth, file, blocks, dirty: false });
        }
        let segment = self.open.as_mut().expect("a run's first batch opens a segment");
        assert_eq!(segment.id, batch.segment, "batches come in the order of their segments");
        assert_eq!(segment.blocks.len(), batch.offset, "batches are contiguous");
        segment.blocks.push(batch.len, |out| wal::encode_batch(batch, out));
        segment.dirty = true;
        if batch.opens.is_some() {
            self.settle(true)?;
            let recorded = self.disk.record_newest(batch.segment);
            recorded.map_err(|e| self.problem("write NEWEST for", Some(batch.segment), &e))?;
        } else if segment.blocks.unwritten() > BUFFER_MOST {
            self.write()?;
        }
        Ok(())
    }

    /// Makes the open segment durable and truncates it to the end of its batches.
    /// [`crate::data_dir::clean_shutdown`] records that length. The truncation needs no sync,
    /// because recovery ignores trailing zeros.
    fn close_segment(&mut self) -> Result<(), String> {
        self.settle(false)?;
        let Some(Segment { id, file, blocks, .. }) = self.open.take() else { return Ok(()) };
        self.disk.trim(file, blocks.len()).map_err(|e| self.problem("truncate", Some(id), &e))
    }

    /// Writes the encoded batches and syncs the open segment. For a `new` segment, also syncs the
    /// directory.
    fn settle(&mut self, new: bool) -> Result<(), String> {
        self.write()?;
        let Some(segment) = self.open.as_mut().filter(|segment| segment.dirty) else {
            return Ok(());
        };
        let (id, len) = (segment.id, segment.blocks.len());
        segment.dirty = false;
        let synced = self.disk.sync(&mut segment.file);
        synced.map_err(|e| self.problem("sync", Some(id), &e))?;
        self.disk.note_durable(id, len);
        if new {
            let synced = self.disk.sync_names();
            synced.map_err(|e| self.problem("sync", None, &e))?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), String> {
        let Some(segment) = self.open.as_mut().filter(|open| open.blocks.unwritten() > 0) else {
            return Ok(());
        };
        let (id, file) = (segment.id, &mut segment.file);
        let written = segment.blocks.write(|bytes, offset| self.disk.write(file, bytes, offset));
        written.map_err(|e| self.problem("write", Some(id), &e))
    }

    fn problem(&self, attempt: &str, segment: Option<SegmentId>, error: &io::Error) -> String {
        let full = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
        let hint = if full.contains(&error.kind()) {
            format!(" (free some space in {} first; {OTHER_LIMITS})", self.disk.show(None))
        } else {
            String::new()
        };
        format!("cannot {attempt} {}: {error}{hint}", self.disk.show(segment))
    }
}

/// Segments as files of a directory.
pub(crate) struct Files {
    dir: PathBuf,
    fd_retry: FdRetry,
    unlinked: Unlinked,
    /// The path of the data directory, and `dir` as an open file.
    home: Option<(PathBuf, ExclusiveFile)>,
    /// The segments that must exist.
    pub(crate) durable: Arc<Durable>,
}

impl Files {
    pub(crate) fn of(dir: &Path, fd_retry: FdRetry) -> Self {
        let unlinked = Unlinked::default();
        Self { dir: dir.to_path_buf(), fd_retry, unlinked, home: None, durable: Arc::default() }
    }

    /// Makes this the WAL of the data directory `root`, whose files are then guarded against loss.
    pub(crate) fn inside(self, root: &Path, tail: &Tail) -> Result<Self, OpenError> {
        let handle = File::open(&self.dir).map_err(OpenError::read(&self.dir))?;
        let valid = tail.segments.iter().filter(|(_, len)| *len > 0);
        valid.for_each(|(id, len)| self.durable.set(*id, *len));
        Ok(Self { home: Some((root.into(), handle.into())), ..self })
    }

    /// Makes the recovered bytes durable. A killed process can leave bytes that are readable but
    /// not on disk, though only in the last segment.
    ///
    /// After a failed sync, the kernel marks such pages clean, so another sync would succeed
    /// without writing them. The same bytes are therefore first rewritten at the same offset.
    pub(crate) fn secure(&self, tail: &Tail) -> Result<(), OpenError> {
        if let Some(last) = tail.last {
            let path = self.path(last);
            let write = || -> io::Result<()> {
                let mut file = OpenOptions::new().read(true).write(true).open(&path)?;
                let mut bytes = Vec::new();
                (&mut file).take(tail.last_len).read_to_end(&mut bytes)?;
                let from = wal::unsure_from(&bytes, last, tail.last_len);
                let unsure = usize::try_from(from).ok().and_then(|from| bytes.get(from..));
                file.write_all_at(unsure.unwrap_or_default(), from)?;
                file.sync_all()
            };
            write().map_err(OpenError::directory(&path, "write"))?;
        }
        sync_directory(&self.dir).map_err(OpenError::directory(&self.dir, "sync"))
    }

    /// Runs an operation on the directory. While descriptors are lacking, closes the removed
    /// segments and retries.
    fn with_descriptor<T>(&mut self, open: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
        self.fd_retry.run(|| open(&self.dir).inspect_err(|_| self.unlinked.clear()))
    }

    /// Whether the directory has lost its path, which may by now belong to another member.
    fn is_displaced(&self) -> bool {
        self.home.as_ref().is_some_and(|(_, handle)| is_displaced(handle, &self.dir))
    }

    fn path(&self, segment: SegmentId) -> PathBuf {
        self.dir.join(wal::segment_name(segment))
    }
}

impl Disk for Files {
    type File = DirectFile;

    fn create(&mut self, segment: SegmentId) -> io::Result<DirectFile> {
        if self.is_displaced() {
            return Err(io::Error::other("its directory was removed or replaced"));
        }
        let path = self.path(segment);
        let create = |_: &Path| OpenOptions::new().create_new(true).write(true).open(&path);
        self.with_descriptor(create).map(DirectFile::new)
    }

    fn write(&mut self, open: &mut DirectFile, bytes: &[u8], offset: u64) -> io::Result<()> {
        open.write(bytes, offset)
    }

    fn trim(&mut self, open: DirectFile, len: u64) -> io::Result<()> {
        open.file.set_len(len)
    }

    fn sync(&mut self, open: &mut DirectFile) -> io::Result<()> {
        open.file.sync_data()
    }

    fn sync_names(&mut self) -> io::Result<()> {
        if let Some((_, handle)) = &self.home {
            return handle.sync_all();
        }
        // Only opening the directory can fail for lack of a descriptor. A failed sync is not
        // repeated.
        self.with_descriptor(sync_directory)
    }

    fn remove(&mut self, below: SegmentId) -> io::Result<()> {
        if self.is_displaced() {
            return Ok(());
        }
        self.durable.remove_below(below);
        // Oldest first, so that a crash leaves no gap.
        let ids = self.with_descriptor(segment_ids)?;
        for id in ids.into_iter().filter(|id| *id < below) {
            self.unlinked.remove(&self.path(id))?;
            tracing::debug!(segment = id.0, "WAL segment removed");
        }
        if self.space().is_some_and(space::is_short) {
            self.unlinked.clear();
        }
        Ok(())
    }

    fn show(&self, segment: Option<SegmentId>) -> String {
        match segment {
            Some(segment) => self.path(segment).display().to_string(),
            None => self.dir.display().to_string(),
        }
    }

    fn record_newest(&mut self, segment: SegmentId) -> io::Result<()> {
        let Some(root) = self.home.as_ref().map(|(root, _)| root.clone()) else { return Ok(()) };
        self.with_descriptor(|_| newest::record(&root, segment))
    }

    fn end_doubt(&mut self) -> io::Result<()> {
        // The path of a displaced directory may belong to another member.
        let home = self.home.as_ref().filter(|_| !self.is_displaced());
        home.map_or(Ok(()), |(root, _)| wal_end::end_doubt(root))
    }

    fn note_durable(&mut self, segment: SegmentId, len: u64) {
        self.durable.set(segment, len);
    }

    fn find_lost(&self, segment: SegmentId, open: &DirectFile) -> Option<PathBuf> {
        let (root, _) = self.home.as_ref()?;
        let segments = self.durable.lengths().into_keys().map(|id| self.path(id));
        let mut all = [root.clone(), root.join(MARKER)].into_iter().chain(segments);
        let replaced = || Some(self.path(segment)).filter(|path| is_displaced(&open.file, path));
        all.find(|path| is_gone(path)).or_else(replaced)
    }

    fn space(&self) -> Option<DiskSpace> {
        space::measure(&self.dir)
    }

    fn free_removed(&mut self) -> Option<Instant> {
        self.unlinked.step(time::now())
    }
}

/// The buffer is written out once it holds more than this number of encoded bytes.
const BUFFER_MOST: usize = 4 << 20;
/// How long a large buffer is reused. Growing a new one costs copies and page faults.
const BUFFER_TIME: Duration = Duration::from_secs(1);

#[cfg(test)]
pub(crate) mod tests;
