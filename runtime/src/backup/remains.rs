//! Reads what is usable in a data directory, for a recovery.
//!
//! The WAL and the store are each useful without the other. Damage is noted, but an error that the
//! operator can fix, such as a missing permission, fails the recovery: skipping would lose data.

use std::path::Path;

use bytes::Bytes;
use ring_core::backup::Remains;
use ring_core::store::{StoreError, View};
use ring_core::wal::record::Record;
use ring_core::wal::{Recovered, RecoveryError, SegmentSource, decode_batch};
use rustix::io::Errno;

use super::BackupError;
use crate::data_dir::{Segments, newest};
use crate::error::OpenError;
use crate::store::ReadOnlyStore;

/// A store, or the reason why it could not be opened.
pub(super) struct Readable(Result<ReadOnlyStore, StoreError>);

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
    let store = match ReadOnlyStore::open(&dir.join("store")) {
        Ok(store) => Ok(store),
        Err(error) => Err(StoreError(damage.tolerate(error)?)),
    };
    Ok(Some(Remains { log, store: Readable(store) }))
}

/// Finds the member and its cluster in a damaged WAL. The result has no Raft logs.
fn identify(dir: &Path) -> Recovered {
    let mut log = Recovered::default();
    let Ok(mut source) = Segments::of(&dir.join("log")) else { return log };
    for segment in source.segments().into_iter().rev() {
        let bytes = source.read(segment).unwrap_or_default();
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
        let Ok(store) = &store.0 else { return };
        let problem = store.explain(&error.0);
        match problem.find(&*dir.join("store").to_string_lossy()) {
            Some(path) => self.note(&problem[path..]),
            None => self.note(&format!("{}: {problem}", dir.display())),
        }
    }

    /// The error of a recovery that found nothing but damage.
    pub(super) fn into_error(self, dir: &Path) -> BackupError {
        let problem = format!(
            "nothing can be recovered: {}; add another member's directory, or restore a backup",
            self.0.join("; ")
        );
        OpenError::Store { path: dir.into(), problem }.into()
    }

    /// Notes an error and returns its text, unless it is no damage.
    fn tolerate(&mut self, error: OpenError) -> Result<String, OpenError> {
        let is_damage = if let OpenError::Directory { path, source, .. } = &error {
            let cause = Errno::from_io_error(source);
            cause == Some(Errno::IO) || (cause == Some(Errno::NOENT) && path.ends_with("log"))
        } else if let OpenError::Log { source, .. } = &error {
            !matches!(source, RecoveryError::Version { .. })
        } else {
            matches!(error, OpenError::Store { .. } | OpenError::Torn { .. })
        };
        if !is_damage {
            return Err(error);
        }
        let text = error.to_string();
        self.note(&text);
        Ok(text)
    }

    fn note(&mut self, problem: &str) {
        let end = REMEDIES.iter().filter_map(|remedy| problem.find(remedy)).min();
        let problem = String::from(&problem[..end.unwrap_or(problem.len())]);
        if !self.0.contains(&problem) {
            tracing::warn!(problem, "the recovery skips damaged data");
            self.0.push(problem);
        }
    }
}

impl View for Readable {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.0.as_ref().map_err(StoreError::clone)?.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.0.as_ref().map_err(StoreError::clone)?.scan(from, to, reverse, visit)
    }
}

/// The beginnings of the remedies for a member that does not start. They advise an empty directory,
/// which would destroy the input of a recovery.
const REMEDIES: [&str; 3] =
    [": replace this member", "; this member cannot", "; bring the missing"];
