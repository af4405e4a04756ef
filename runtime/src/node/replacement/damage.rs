//! Which failed starts count as damage, and whose files are damaged.

use std::path::Path;

use ring_core::wal::record::Record;
use ring_core::wal::{RecoveryError, SegmentSource, decode_batch};
use rustix::io::Errno;

use super::checks::Damaged;
use crate::data_dir::{Directory, Segments};
use crate::error::open::{OpenError, REPLACE};
use crate::options::Options;

/// Describes the damage that has failed the recovery of a directory, without its remedy. Returns
/// `None` for any other cause, such as a newer format, a permission or a full disk.
pub(super) fn describe(error: &OpenError, directory: &Directory) -> Option<String> {
    let is_damage = match error {
        // A contradiction between intact batches is a bug, or the work of two processes.
        OpenError::Log { source, .. } => {
            matches!(source, RecoveryError::Damaged { .. } | RecoveryError::Missing { .. })
        }
        OpenError::Torn { .. } => true,
        // The type is closed, so only its remedy shows what the store has found.
        OpenError::Store { problem, .. } => {
            problem.contains(REPLACE) && !problem.contains("the version that wrote it")
        }
        OpenError::Directory { path, attempt, source } => match Errno::from_io_error(source) {
            Some(Errno::IO) => ["read", "open"].contains(attempt),
            Some(Errno::NOENT) => path.starts_with(directory.store()),
            Some(_) | None => false,
        },
        OpenError::Config(_)
        | OpenError::Listen { .. }
        | OpenError::NotLoopback { .. }
        | OpenError::InUse { .. }
        | OpenError::Foreign { .. }
        | OpenError::Format { .. }
        | OpenError::System(_)
        | OpenError::Unreachable { .. }
        | OpenError::Host { .. }
        | OpenError::TimedOut { .. }
        | OpenError::Cancelled
        | OpenError::NotLeft
        | OpenError::Halted(_)
        | OpenError::Closed
        | OpenError::Unfinished { .. } => false,
    };
    let mut text = is_damage.then(|| error.to_string())?;
    let end = [text.find("; "), text.find(&format!(": {REPLACE}"))].into_iter().flatten().min();
    text.truncate(end.unwrap_or(text.len()));
    Some(text)
}

/// Reads the ids of the member and its cluster from the intact start of any segment.
pub(super) fn identify(log: &Path, options: &Options) -> Damaged {
    let (name, members_max) = (options.name.clone(), options.limits.members);
    let mut damaged = Damaged { name, members_max, ..Damaged::default() };
    let Ok(mut source) = Segments::of(log) else { return damaged };
    for segment in source.segments().into_iter().rev() {
        // A shorter read may end before a bad sector.
        let bytes = HEAD_BYTES.iter().find_map(|len| source.head(segment, *len).ok());
        let (bytes, mut offset, mut proposed) = (bytes.unwrap_or_default(), 0, None);
        while let Ok(batch) = decode_batch(&bytes, segment, offset) {
            offset += batch.len;
            for record in batch.records {
                let mut is_bootstrapped = matches!(record, Record::Founded);
                if let Record::Checkpoint(checkpoint) = record {
                    damaged.birth = damaged.birth.or(Some(checkpoint.birth).filter(|it| *it != 0));
                    proposed = checkpoint.genesis.map(|genesis| genesis.cluster);
                    is_bootstrapped = checkpoint.founded;
                } else if let Record::Birth { birth } = record {
                    damaged.birth = damaged.birth.or(Some(birth));
                } else if let Record::Genesis(genesis) = record {
                    proposed = Some(genesis.cluster);
                }
                if is_bootstrapped {
                    return Damaged { cluster: proposed, ..damaged };
                }
            }
        }
    }
    damaged
}

const HEAD_BYTES: [usize; 3] = [16 << 20, 64 << 10, 4 << 10];
