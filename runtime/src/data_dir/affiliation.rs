//! The cluster that a data directory belongs to, as the start of a WAL segment shows it.
//!
//! Any process may read this without the lock, whether or not the member runs or can run.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use ring_core::ids::{ClusterId, SegmentId, len_u64, len_usize};
use ring_core::wal;
use ring_core::wal::record::Record;

use super::{WAL_DIR, segment_ids};

/// What is known about the cluster of a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Affiliation {
    Cluster(ClusterId),
    /// Its member has neither bootstrapped nor joined a cluster yet.
    New,
    /// This process may not read the WAL, or the start of every segment is damaged.
    #[default]
    Unknown,
}

impl Affiliation {
    pub(crate) fn of_directory(dir: &Path) -> Self {
        let log = dir.join(WAL_DIR);
        let of_file = |id: SegmentId| {
            Self::of_file(&log.join(wal::segment_name(id)), id).unwrap_or(Self::Unknown)
        };
        match segment_ids(&log) {
            Ok(ids) => Self::of_segments(ids.into_iter().rev().map(of_file)),
            Err(error) if error.kind() == ErrorKind::NotFound => Self::New,
            Err(_) => Self::Unknown,
        }
    }

    /// Combines what the segments of a WAL show.
    pub(crate) fn of_segments(segments: impl Iterator<Item = Self>) -> Self {
        let mut found = None;
        for segment in segments {
            match segment {
                Self::Cluster(_) => return segment,
                Self::New => found = Some(segment),
                Self::Unknown => found = found.or(Some(segment)),
            }
        }
        found.unwrap_or(Self::New)
    }

    /// Reads the intact batches at the start of a segment. Also returns where they end.
    pub(crate) fn of_segment(bytes: &[u8], id: SegmentId) -> (Self, usize) {
        let (mut proposed, mut end) = (None, 0);
        while let Ok(batch) = wal::decode_batch(bytes, id, end) {
            end += batch.len;
            for record in batch.records {
                let mut exists = matches!(record, Record::Founded);
                if let Record::Checkpoint(checkpoint) = record {
                    proposed = checkpoint.genesis.map(|genesis| genesis.cluster);
                    exists = checkpoint.founded;
                } else if let Record::Genesis(genesis) = record {
                    proposed = Some(genesis.cluster);
                }
                if let Some(cluster) = proposed.filter(|_| exists) {
                    return (Self::Cluster(cluster), len_usize(end));
                }
            }
        }
        // A blank segment is about to get its first batch.
        let is_new = end > 0 || bytes.iter().all(|byte| *byte == 0);
        (if is_new { Self::New } else { Self::Unknown }, len_usize(end))
    }

    pub(crate) fn cluster(self) -> Option<ClusterId> {
        match self {
            Self::Cluster(cluster) => Some(cluster),
            Self::New | Self::Unknown => None,
        }
    }

    fn of_file(path: &Path, id: SegmentId) -> io::Result<Self> {
        let (mut file, mut bytes, mut found) = (File::open(path)?, Vec::new(), Self::Unknown);
        for len in HEAD_BYTES {
            (&mut file).take(len_u64(len - bytes.len())).read_to_end(&mut bytes)?;
            let end;
            (found, end) = Self::of_segment(&bytes, id);
            let has_ended = bytes.len() < len || bytes.get(end..).is_some_and(is_padding);
            if found.cluster().is_some() || has_ended {
                break;
            }
        }
        Ok(found)
    }
}

fn is_padding(rest: &[u8]) -> bool {
    !rest.is_empty() && rest.iter().all(|byte| *byte == 0)
}

/// How much of a segment is read. Only the checkpoint of a large cluster needs the second size.
const HEAD_BYTES: [usize; 2] = [64 << 10, 16 << 20];

#[cfg(test)]
mod tests {
    use super::Affiliation::{Cluster, New, Unknown};
    use super::*;

    #[test]
    fn one_readable_segment_decides() {
        let own = Cluster(ClusterId(7));
        for (segments, expected) in [
            (&[][..], New),
            (&[New, own], own),
            (&[Unknown, own], own),
            (&[Unknown, New, Unknown], New),
            (&[Unknown], Unknown),
        ] {
            assert_eq!(Affiliation::of_segments(segments.iter().copied()), expected);
        }
    }

    #[test]
    fn a_garbled_wal_is_not_taken_for_a_blank_one() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Affiliation::of_directory(dir.path()), New);

        let log = dir.path().join(WAL_DIR);
        std::fs::create_dir(&log).unwrap();
        for (byte, expected) in [(0, New), (0xa5, Unknown)] {
            std::fs::write(log.join(wal::segment_name(SegmentId(1))), vec![byte; 100_000]).unwrap();
            assert_eq!(Affiliation::of_directory(dir.path()), expected);
        }
    }
}
