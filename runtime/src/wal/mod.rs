//! The log thread: it writes what core appends and says what is durable.
//!
//! Everything that waits is written together and made durable by one sync (group commit): while one
//! sync runs, the next batches gather. A batch that opens a segment waits until the segment before
//! it is durable.
//!
//! Writes are whole [`blocks`], past the page cache where that is possible ([`direct`]). So the
//! open segment ends with zeros. They are cut off when it is complete; a crash leaves them.
//!
//! After a failed write or sync nothing is known about what is durable, and a later sync that
//! succeeds proves nothing: the system may have dropped the data. So this node never touches the
//! log again, and the next start rewrites the bytes in doubt ([`Files::secure`]). The one exception
//! is a missing file descriptor: the log has written nothing then, and tries again.

mod blocks;
mod direct;
pub(crate) mod torn_end;

use std::fs::{self, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use ring_core::ids::{LogSeq, SegmentId};
use ring_core::io::Input;
use ring_core::wal::record::Batch;
use ring_core::wal::{self, Tail};

use crate::data_dir::{segment_ids, sync_directory};
use crate::error::OpenError;
use crate::shared::Shared;
use crate::shared::inbox::Item;
use crate::sys::fd_retry::FdRetry;
use crate::sys::mailbox::{Closed, Mailbox, Taken};
use crate::sys::panics::panic_text;

use blocks::Blocks;
use direct::DirectFile;

/// What the log thread is asked to do.
#[derive(Debug)]
pub(crate) enum WalTask {
    Append(Batch),
    Discard { below: SegmentId },
}

/// Works until the mailbox is closed and empty, or the log has failed. Nothing is written once the
/// node is sealed. True when everything that it was given is durable.
pub(crate) fn run(
    mut writer: Writer<impl Disk>,
    tasks: &Mailbox<WalTask>,
    shared: &Shared,
) -> bool {
    let worked = catch_unwind(AssertUnwindSafe(|| {
        let mut taken = Vec::new();
        while tasks.take(&mut taken, None) != Taken::Closed {
            if shared.is_sealed() {
                return Ok(false);
            }
            if let Some(upto) = writer.work_off(&mut taken)? {
                // The node may have ended meanwhile.
                let _: Result<(), Closed> = shared.inbox.put_here(Item::Stored { upto }, 0);
            }
        }
        if !shared.is_sealed() {
            writer.close_segment()?;
        }
        Ok(!shared.is_sealed())
    }));
    let problem = match worked {
        Ok(Ok(is_durable)) => return is_durable,
        Ok(Err(problem)) => problem,
        Err(panic) => format!("a defect of libring: {}", panic_text(&*panic)),
    };
    tracing::error!(problem, "the log failed");
    shared.inbox.put_input(Input::LogFailed { problem });
    false
}

/// What the log needs of a disk.
pub(crate) trait Disk {
    /// An open segment.
    type File;
    /// Makes a new, empty segment.
    fn create(&mut self, segment: SegmentId) -> io::Result<Self::File>;
    /// Writes whole blocks.
    fn write(&mut self, file: &mut Self::File, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Cuts off the zeros behind a segment's `len` bytes.
    fn trim(&mut self, file: Self::File, len: u64) -> io::Result<()>;
    /// Makes a segment's bytes durable.
    fn sync(&mut self, file: &mut Self::File) -> io::Result<()>;
    /// Makes durable which segments there are.
    fn sync_names(&mut self) -> io::Result<()>;
    /// Removes every segment before this one, oldest first.
    fn remove(&mut self, below: SegmentId) -> io::Result<()>;
    /// Names a segment, or the place of all, for messages.
    fn show(&self, segment: Option<SegmentId>) -> String;
}

/// Writes batches exactly where core decided.
#[derive(Debug)]
pub(crate) struct Writer<D: Disk> {
    disk: D,
    open: Option<Segment<D::File>>,
}

#[derive(Debug)]
struct Segment<F> {
    id: SegmentId,
    file: F,
    blocks: Blocks,
    /// Whether some of its bytes are not durable.
    dirty: bool,
}

impl<D: Disk> Writer<D> {
    pub(crate) fn new(disk: D) -> Self {
        Self { disk, open: None }
    }

    /// Carries out tasks, in order. Answers with the last batch, which is durable now.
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
            }
        }
        if last.is_some() {
            self.settle(false)?;
        }
        if let Some(segment) = &mut self.open {
            segment.blocks.shrink();
        }
        Ok(last)
    }

    fn append(&mut self, batch: &Batch) -> Result<(), String> {
        if batch.opens.is_some() {
            self.close_segment()?;
            let file = self.disk.create(batch.segment);
            let file = file.map_err(|e| self.problem("create", Some(batch.segment), &e))?;
            tracing::debug!(segment = batch.segment.0, "log segment opened");
            self.open =
                Some(Segment { id: batch.segment, file, blocks: Blocks::default(), dirty: false });
        }
        let segment = self.open.as_mut().expect("a run's first batch opens a segment");
        assert_eq!(segment.id, batch.segment, "batches come in the order of their segments");
        assert_eq!(segment.blocks.len(), batch.offset, "batches stand one behind the other");
        segment.blocks.push(batch.len, |out| wal::encode_batch(batch, out));
        segment.dirty = true;
        if batch.opens.is_some() {
            self.settle(true)?;
        } else if segment.blocks.unwritten() > BUFFER_MOST {
            self.write()?;
        }
        Ok(())
    }

    /// Makes the open segment durable, and its file as long as its batches: [`crate::data_dir::clean_shutdown`] notes
    /// that length. It needs no sync, since zeros that come back do not count.
    fn close_segment(&mut self) -> Result<(), String> {
        self.settle(false)?;
        let Some(Segment { id, file, blocks, .. }) = self.open.take() else { return Ok(()) };
        self.disk.trim(file, blocks.len()).map_err(|e| self.problem("truncate", Some(id), &e))
    }

    /// Writes what is encoded and syncs the open segment; also its name when it is new.
    fn settle(&mut self, new: bool) -> Result<(), String> {
        self.write()?;
        let Some(segment) = self.open.as_mut().filter(|segment| segment.dirty) else {
            return Ok(());
        };
        let id = segment.id;
        segment.dirty = false;
        let synced = self.disk.sync(&mut segment.file);
        synced.map_err(|e| self.problem("sync", Some(id), &e))?;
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
            format!(" (free some space in {} first)", self.disk.show(None))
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
}

impl Files {
    pub(crate) fn of(dir: &Path, fd_retry: FdRetry) -> Self {
        Self { dir: dir.to_path_buf(), fd_retry }
    }

    /// Makes durable what recovery has read. A killed process can leave bytes that are readable but
    /// not on disk. Only the last segment can hold such bytes.
    ///
    /// After a failed sync the system marks such bytes clean: another sync would succeed without
    /// writing them. So they are rewritten first, the same bytes at the same offset.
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

    fn path(&self, segment: SegmentId) -> PathBuf {
        self.dir.join(wal::segment_name(segment))
    }
}

impl Disk for Files {
    type File = DirectFile;

    fn create(&mut self, segment: SegmentId) -> io::Result<DirectFile> {
        let path = self.path(segment);
        let create = || OpenOptions::new().create_new(true).write(true).open(&path);
        self.fd_retry.run(create).map(DirectFile::new)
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
        // Only opening the directory can lack a descriptor. A failed sync is not repeated.
        self.fd_retry.run(|| sync_directory(&self.dir))
    }

    fn remove(&mut self, below: SegmentId) -> io::Result<()> {
        // Oldest first: after a crash in between there is no hole.
        let ids = self.fd_retry.run(|| segment_ids(&self.dir))?;
        for id in ids.into_iter().filter(|id| *id < below) {
            fs::remove_file(self.path(id))?;
            tracing::debug!(segment = id.0, "log segment removed");
        }
        Ok(())
    }

    fn show(&self, segment: Option<SegmentId>) -> String {
        match segment {
            Some(segment) => self.path(segment).display().to_string(),
            None => self.dir.display().to_string(),
        }
    }
}

/// More encoded bytes than this are written before the rest is encoded.
const BUFFER_MOST: usize = 4 << 20;

#[cfg(test)]
mod tests;
