//! Reads what is usable in a data directory, for a recovery.
//!
//! The WAL and the store are each useful without the other. Damage is noted, but an error that the
//! operator can fix, such as a missing permission, fails the recovery: skipping would lose data.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use ring_core::backup::{DamagedView, Remains};
use ring_core::ids::{SegmentId, len_usize};
use ring_core::ordered::OrdMap;
use ring_core::store::{KeyRange, StoreError, View};
use ring_core::wal::record::Record;
use ring_core::wal::{self, Recovered, RecoveryError, decode_batch, segment_name};
use rustix::io::Errno;

use super::BackupError;
use crate::data_dir::{Segments, newest, segment_ids};
use crate::error::open::OpenError;
use crate::store::{DamagedStore, ReadOnlyStore};

/// A store, or the reason why it could not be opened.
pub(super) enum Readable {
    Sound(ReadOnlyStore),
    Damaged(DamagedStore),
    Lost(StoreError),
}

/// The findings in all directories, without repetitions.
#[derive(Default)]
pub(super) struct Damage(pub(super) Vec<String>);

/// Returns `None` if the WAL is too damaged to show which cluster the directory belongs to.
pub(super) fn read(
    dir: &Path,
    damage: &mut Damage,
) -> Result<Option<Remains<Readable>>, BackupError> {
    let log = match Segments::of(&dir.join("log")).and_then(Segments::recover) {
        Ok(log) => match newest::check(dir, &log.tail) {
            Ok(()) if !log.founded => return Err(BackupError::NoMember(dir.into())),
            Ok(()) => log,
            Err(error) => damage.tolerate(error).map(|_| log)?,
        },
        Err(error) => damage.tolerate(error).map(|_| identify(dir))?,
    };
    if !log.founded {
        return Ok(None);
    }
    let store = match Readable::open(&dir.join("store"), damage) {
        Ok(store) => store,
        Err(error) => Readable::Lost(StoreError::failure(damage.tolerate(error)?)),
    };
    Ok(Some(Remains { log, store }))
}

/// Recovers a damaged WAL as it was just before its first bad byte was written. Returns `None` if
/// files of that time are gone.
pub(super) fn wal_before_damage(dir: &Path) -> Option<Recovered> {
    let mut files = OrdMap::new();
    for segment in segment_ids(&dir.join("log")).ok()? {
        let (bytes, is_whole) = read_segment(dir, segment);
        files.insert(segment, bytes);
        if !is_whole {
            break;
        }
    }
    loop {
        let (segment, offset) = match wal::recover(&mut files) {
            Err(RecoveryError::Damaged { segment, offset, .. }) => (segment, len_usize(offset)),
            recovered => return recovered.ok().filter(|log| log.founded),
        };
        let mut later = files.split_off(&segment);
        let bytes = later.remove(&segment)?;
        // Each round must remove something, or the loop would not end.
        if offset > 0 && (offset < bytes.len() || !later.is_empty()) {
            files.insert(segment, bytes.slice(..offset.min(bytes.len())));
        }
    }
}

/// Reads a segment up to its first bad sector. Also returns whether it has none.
fn read_segment(dir: &Path, segment: SegmentId) -> (Bytes, bool) {
    let mut bytes = Vec::new();
    let is_whole = File::open(dir.join("log").join(segment_name(segment))).is_ok_and(|mut file| {
        let mut sector = [0; SECTOR_BYTES];
        loop {
            match file.read(&mut sector) {
                Ok(len @ 1..) => bytes.extend_from_slice(&sector[..len]),
                ended => return ended.is_ok(),
            }
        }
    });
    (bytes.into(), is_whole)
}

/// Finds the member and its cluster in a damaged WAL. The result has no Raft logs.
fn identify(dir: &Path) -> Recovered {
    let mut log = Recovered::default();
    for segment in segment_ids(&dir.join("log")).unwrap_or_default().into_iter().rev() {
        let (bytes, _) = read_segment(dir, segment);
        let mut offset = 0;
        while let Ok(batch) = decode_batch(&bytes, segment, offset) {
            offset += batch.len;
            for record in batch.records {
                log.founded |= matches!(record, Record::Founded);
                if let Record::Checkpoint(checkpoint) = record {
                    log.birth = checkpoint.birth;
                    log.founded = checkpoint.founded;
                    log.genesis = checkpoint.genesis;
                    log.table = checkpoint.table;
                } else if let Record::Birth { birth } = record {
                    log.birth = birth;
                } else if let Record::Genesis(genesis) = record {
                    log.genesis = Some(genesis);
                }
            }
            if log.founded {
                return log;
            }
        }
    }
    log
}

impl Damage {
    /// Notes a failed read of the store in `dir`.
    pub(super) fn note_read(&mut self, dir: &Path, store: &Readable, error: &StoreError) {
        let problem = match store {
            Readable::Sound(store) => store.relocate(error),
            Readable::Damaged(_) if !error.is_damage() => error.clone(),
            // These were noted when the store was opened.
            Readable::Damaged(_) | Readable::Lost(_) => return,
        };
        self.note(&format!("{}: {problem}", dir.display()));
    }

    /// Notes an error and returns its text, unless it is no damage.
    pub(super) fn tolerate(&mut self, error: OpenError) -> Result<String, OpenError> {
        let is_damage = if let OpenError::Directory { path, source, .. } = &error {
            let cause = Errno::from_io_error(source);
            cause == Some(Errno::IO) || (cause == Some(Errno::NOENT) && path.ends_with("log"))
        } else if let OpenError::Log { source, .. } = &error {
            !matches!(source, RecoveryError::Version { .. })
        } else {
            matches!(
                error,
                OpenError::Store { .. } | OpenError::Torn { .. } | OpenError::Unreadable { .. }
            )
        };
        if !is_damage {
            return Err(error);
        }
        // The remedies are for a start. An empty directory would destroy the input of a recovery.
        let text = error.problem();
        self.note(&text);
        Ok(text)
    }

    fn note(&mut self, problem: &str) {
        let problem = String::from(problem);
        if !self.0.contains(&problem) {
            tracing::warn!(problem, "the recovery skips damaged data");
            self.0.push(problem);
        }
    }
}

impl Readable {
    fn open(store: &Path, damage: &mut Damage) -> Result<Self, OpenError> {
        let Some(damaged) = DamagedStore::open(store)? else {
            return ReadOnlyStore::open(store).map(Self::Sound);
        };
        damaged.problems.iter().for_each(|problem| damage.note(problem));
        Ok(Self::Damaged(damaged))
    }

    fn view(&self) -> Result<&dyn DamagedView, StoreError> {
        match self {
            Self::Sound(store) => Ok(store),
            Self::Damaged(store) => Ok(store),
            Self::Lost(error) => Err(error.clone()),
        }
    }
}

impl DamagedView for ReadOnlyStore {}

impl DamagedView for Readable {
    fn gaps(&self) -> &[KeyRange] {
        self.view().map_or(&[], DamagedView::gaps)
    }

    fn holes(&self) -> &[KeyRange] {
        self.view().map_or(&[], DamagedView::holes)
    }

    fn scan_readable(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8], bool) -> bool,
    ) -> Result<(), StoreError> {
        self.view()?.scan_readable(from, to, visit)
    }
}

impl View for Readable {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.view()?.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.view()?.scan(from, to, reverse, visit)
    }
}

const SECTOR_BYTES: usize = 4096;
