//! The list of quarantined shards. A shard is quarantined if this member holds committed entries
//! that the shard's other replicas have lost.
//!
//! A quarantined replica takes no part in Raft (see `ring_core::raft`). After a restart the replica
//! must not accept a snapshot from its group either, because the snapshot would replace the only
//! copy of those entries. The file has one line per shard: shard, replica, first entry and last
//! entry.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use ring_core::ids::{GroupId, LogIndex, ReplicaId};
use ring_core::raft::Loss;

use super::{is_gone, sync_directory};

const FILE: &str = "FORGOTTEN";
/// The temporary file, which is renamed so that updates are atomic.
const ASIDE: &str = "FORGOTTEN.new";

/// Durably adds a shard, unless it is already listed.
pub(crate) fn add(dir: &Path, group: GroupId, loss: Loss) -> io::Result<()> {
    let mut all = read(dir)?;
    if all.contains(&(group, loss)) {
        return Ok(());
    }
    all.push((group, loss));
    let mut file = File::create(dir.join(ASIDE))?;
    for (group, loss) in all {
        if let Loss::Forgotten { replica, first, last } = loss {
            writeln!(file, "{} {} {} {}", group.0, replica.0, first.0, last.0)?;
        }
    }
    file.sync_all()?;
    fs::rename(dir.join(ASIDE), path(dir))?;
    sync_directory(dir)
}

/// The file of the list.
pub(crate) fn path(dir: &Path) -> PathBuf {
    dir.join(FILE)
}

/// Whether the list exists, or cannot be looked up.
pub(crate) fn may_exist(dir: &Path) -> bool {
    !is_gone(&path(dir))
}

/// Reads the list.
pub(crate) fn read(dir: &Path) -> io::Result<Vec<(GroupId, Loss)>> {
    let text = match fs::read_to_string(path(dir)) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let damaged = |line| io::Error::new(ErrorKind::InvalidData, format!("no shard: {line:?}"));
    text.lines().map(|line| parse(line).ok_or_else(|| damaged(line))).collect()
}

fn parse(line: &str) -> Option<(GroupId, Loss)> {
    let words: Vec<u64> = line.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let [group, replica, first, last] = words[..] else { return None };
    let (replica, first, last) = (ReplicaId(replica), LogIndex(first), LogIndex(last));
    Some((GroupId(group.try_into().ok()?), Loss::Forgotten { replica, first, last }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn loss(replica: u64) -> Loss {
        Loss::Forgotten { replica: ReplicaId(replica), first: LogIndex(813), last: LogIndex(815) }
    }

    #[test]
    fn added_shards_are_read_back() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path()).unwrap(), []);
        for _ in 0..2 {
            add(dir.path(), GroupId(7), loss(1)).unwrap();
            add(dir.path(), GroupId(9), loss(2)).unwrap();
        }
        assert_eq!(read(dir.path()).unwrap(), [(GroupId(7), loss(1)), (GroupId(9), loss(2))]);
    }

    #[test]
    fn a_damaged_list_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        for text in
            ["7 1 813\n", "7 1 813 815 9\n", "7 1 813 x\n", "\n", "7 1 813 99999999999999999999\n"]
        {
            fs::write(dir.path().join(FILE), text).unwrap();
            let error = read(dir.path()).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData, "{text:?}");
        }
    }
}
