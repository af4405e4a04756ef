//! Whether a member has peers, as far as its possibly damaged WAL shows.

use std::path::Path;

use ring_core::wal::SegmentSource;
use ring_core::wal::record::Record;

use super::{Segments, WAL_DIR};

/// Whether the newest readable list of members in a data directory has more than one. Returns
/// `None` if no list is readable.
pub(crate) fn are_listed(dir: &Path) -> Option<bool> {
    let mut source = Segments::of(&dir.join(WAL_DIR)).ok()?;
    let mut newest_first = source.segments().into_iter().rev();
    let count = newest_first.find_map(|id| source.intact_records(id).filter_map(members).last())?;
    Some(count > 1)
}

fn members(record: Record) -> Option<usize> {
    if let Record::Table(table) = record {
        Some(table.members.len())
    } else if let Record::Genesis(genesis) = record {
        Some(genesis.members.len())
    } else if let Record::Checkpoint(checkpoint) = record {
        let initial = checkpoint.genesis.map(|genesis| genesis.members.len());
        checkpoint.table.map(|table| table.members.len()).or(initial)
    } else {
        None
    }
}
