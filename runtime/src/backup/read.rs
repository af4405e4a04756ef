//! Reads a backup to verify, list or restore it.
#![expect(clippy::disallowed_types, reason = "an application reads the maps of a listing")]

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ring_core::backup::{Found, Piece, Reader, Summary};
use ring_core::ids::len_u64;
use ring_core::shard::command::show_name;

use super::control::Job;
use super::{BackupError, Control};

/// The source of a backup. A path converts into this type.
pub enum Source {
    /// A file.
    File(PathBuf),
    /// Any other reader. It is read to its end.
    Stream(Box<dyn Read + Send>),
}

impl<P: AsRef<Path>> From<P> for Source {
    fn from(path: P) -> Self {
        Self::File(path.as_ref().into())
    }
}

/// The contents of a backup, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The size of each partition.
    pub partitions: BTreeMap<String, Size>,
    /// The number of permits of each semaphore.
    pub semaphores: BTreeMap<String, u32>,
    /// The size of each topic.
    pub topics: BTreeMap<String, Size>,
    /// The topic of each proc.
    pub procs: BTreeMap<String, String>,
    /// The number of scheduled records per topic. Topics without scheduled records are omitted. The
    /// sizes in `topics` exclude scheduled records.
    pub scheduled: BTreeMap<String, u64>,
    /// The name of each queue, by its proc. A queue is also in `topics` and `procs`.
    pub queues: BTreeMap<String, String>,
}

/// The size of a partition or of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of keys or records.
    pub count: u64,
    /// The total size of the keys and values, or of the record bodies, in bytes.
    pub bytes: u64,
}

/// Checks every byte of a backup.
///
/// # Errors
/// [`BackupError::File`] describes the damage and its location.
pub async fn check(from: impl Into<Source>, control: Control) -> Result<Summary, BackupError> {
    let source = from.into();
    control.run(|job| Input::open(source)?.read(job, |_, _| Ok(()))).await
}

/// Verifies a backup and lists its contents. All names are held in memory.
///
/// # Errors
/// The same as [`check`].
pub async fn list(
    from: impl Into<Source>,
    control: Control,
) -> Result<(Summary, Listing), BackupError> {
    let source = from.into();
    control.run(|job| read_listing(source, job)).await
}

/// Is not generic, so that its loop is optimized even if the caller's crate is not.
fn read_listing(source: Source, job: &mut Job<'_>) -> Result<(Summary, Listing), BackupError> {
    let mut listing = Listing::default();
    let summary = Input::open(source)?.read(job, |piece, _| {
        piece.found().for_each(|found| listing.add(found));
        listing.scheduled.extend(piece.scheduled().map(|(name, n)| (show_name(&name), n)));
        let queues = piece.queues().map(|(topic, proc)| (show_name(&proc), show_name(&topic)));
        listing.queues.extend(queues);
        Ok(())
    })?;
    Ok((summary, listing))
}

impl Listing {
    fn add(&mut self, found: Found<'_>) {
        match found {
            Found::Key { partition, key, value, .. } => {
                let size = self.partitions.entry(show_name(partition)).or_default();
                size.count += 1;
                size.bytes += len_u64(key.len() + value.len());
            }
            Found::Semaphore { name, permits } => {
                self.semaphores.insert(show_name(name), permits);
            }
            Found::Topic { name, logs, bytes } => {
                self.topics.insert(show_name(&name), Size { count: logs, bytes });
            }
            Found::Proc { name, topic } => {
                self.procs.insert(show_name(&name), show_name(&topic));
            }
            Found::End { .. } | Found::ExpiresAt { .. } => {}
        }
    }
}

/// A backup whose header was read.
pub(super) struct Input {
    pub(super) reader: Reader<Box<ReadBytes>>,
    /// The length in bytes, or 0 if unknown.
    length: u64,
}

type ReadBytes = dyn FnMut(usize) -> Result<Bytes, BackupError>;

impl Input {
    pub(super) fn open(source: Source) -> Result<Self, BackupError> {
        match source {
            Source::Stream(stream) => Self::of("-".into(), stream, 0),
            Source::File(path) => {
                let file = File::open(&path).map_err(BackupError::io(&path, "read"))?;
                Self::of_file(path, file)
            }
        }
    }

    pub(super) fn of_file(path: PathBuf, file: File) -> Result<Self, BackupError> {
        let length = file.metadata().map_or(0, |found| found.len());
        Self::of(path, file, length)
    }

    fn of(path: PathBuf, mut from: impl Read + 'static, length: u64) -> Result<Self, BackupError> {
        let read: Box<ReadBytes> = Box::new(move |requested| {
            let mut bytes = Vec::with_capacity(requested);
            let read = from.by_ref().take(len_u64(requested)).read_to_end(&mut bytes);
            read.map(|_| bytes.into()).map_err(BackupError::io(&path, "read"))
        });
        Ok(Self { reader: Reader::open(read)?, length })
    }

    /// Passes each piece to `take`. The backup is known to be intact only if this succeeds.
    pub(super) fn read(
        mut self,
        job: &mut Job<'_>,
        mut take: impl FnMut(Piece, &Job<'_>) -> Result<(), BackupError>,
    ) -> Result<Summary, BackupError> {
        while let Some(piece) = self.reader.next_piece()? {
            take(piece, job)?;
            let bytes = self.reader.summary().bytes;
            job.report(bytes, (bytes * 100).checked_div(self.length))?;
        }
        Ok(self.reader.summary())
    }
}
