//! The members of a cluster, as far as a member's possibly damaged WAL shows them.

use std::path::Path;

use ring_core::registry::Registered;
use ring_core::registry::genesis::Genesis;
use ring_core::wal::record::Record;
use ring_core::wal::{Recovered, SegmentSource};

use super::{Segments, WAL_DIR};

/// Whether the newest readable list of members in a data directory has more than one. Returns
/// `None` if no list is readable.
pub(crate) fn are_listed(dir: &Path) -> Option<bool> {
    Some(newest_list(&Segments::of(&dir.join(WAL_DIR)).ok()?)?.len() > 1)
}

/// Whether a recovered WAL lists another member than its own. Returns `None` if it has no cluster.
pub(crate) fn are_in(wal: &Recovered) -> Option<bool> {
    let in_table = wal.table.as_ref().map(|it| it.members.iter().any(|it| it.birth != wal.birth));
    in_table.or_else(|| Some(wal.genesis.as_ref()?.members.iter().any(|it| it.birth != wal.birth)))
}

/// The newest readable list of members. It may follow the damage.
pub(crate) fn newest_list(wal: &Segments) -> Option<Vec<Registered>> {
    let mut newest_first = wal.segments().into_iter().rev();
    newest_first.find_map(|id| wal.surviving_records(id).filter_map(members).last())
}

fn members(record: Record) -> Option<Vec<Registered>> {
    let initial = |genesis: Genesis| Registered::founders(&genesis).collect();
    if let Record::Table(table) = record {
        Some(table.members)
    } else if let Record::Genesis(genesis) = record {
        Some(initial(genesis))
    } else if let Record::Checkpoint(checkpoint) = record {
        checkpoint.table.map(|table| table.members).or_else(|| checkpoint.genesis.map(initial))
    } else {
        None
    }
}
