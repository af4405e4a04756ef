//! Whose files are damaged.

use std::path::Path;

use ring_core::wal::SegmentSource;
use ring_core::wal::record::Record;

use super::checks::Damaged;
use crate::data_dir::{Segments, peers};
use crate::options::Options;

/// Reads the ids of the member and its cluster from the intact start of any segment, and its
/// registration from the newest readable list of members.
pub(super) fn identify(log: &Path, options: &Options) -> Damaged {
    let (name, members_max) = (options.name.clone(), options.limits.members);
    let mut damaged = Damaged { name, members_max, ..Damaged::default() };
    let Ok(mut source) = Segments::of(log) else { return damaged };
    for segment in source.segments().into_iter().rev() {
        let mut proposed = None;
        for record in source.intact_records(segment) {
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
                let mut members = peers::newest_list(&source).into_iter().flatten();
                let registration = members.find(|it| Some(it.birth) == damaged.birth);
                return Damaged { cluster: proposed, registration, ..damaged };
            }
        }
    }
    damaged
}
