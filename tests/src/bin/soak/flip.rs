//! Flips a bit in a table of a running member, in a block that lies within one shard.
//!
//! Damage that nothing reads would stay until the weekly scrub, and would coincide with later
//! faults. A client therefore uses the damaged key. If the member does not notice, because the
//! block is cached or obsolete, the bit is restored and another one is flipped.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ring_core::rng::Rng;
use tokio::time::sleep;

use crate::cluster::{Cluster, DAMAGE_FOUND, name};
use crate::output::note;
use crate::workloads::keys::{Keys, Stored};
use crate::{Checked, WAIT_LIMIT};

/// Returns when the member has found a bad block.
pub(crate) async fn damage(
    cluster: &Cluster,
    member: usize,
    bulk: &Keys,
    rng: &mut Rng,
) -> Checked {
    let found_before = cluster.count_logged(member, DAMAGE_FOUND);
    let is_found = || cluster.count_logged(member, DAMAGE_FOUND) > found_before;
    let (tables, deadline) =
        (cluster.data(member).join("store/tables"), Instant::now() + WAIT_LIMIT);
    while !is_found() {
        if Instant::now() > deadline {
            return Err(format!("{} has found no flipped bit in {WAIT_LIMIT:?}", name(member)));
        }
        let Some(bit) = Bit::choose(&tables, bulk, rng) else {
            sleep(RETRY_INTERVAL).await;
            continue;
        };
        bit.flip();
        bulk.touch(bit.value).await?;
        sleep(NOTICE_TIME).await;
        let outcome = if is_found() {
            "was found"
        } else {
            bit.flip();
            "was not read, and is restored"
        };
        let (offset, path, shard) = (bit.offset, bit.path.display(), bulk.shard(bit.value));
        note(&format!("  a bit of shard {shard} at offset {offset} of {path} {outcome}"));
    }
    Ok(())
}

struct Bit {
    /// Stays valid if the member moves or removes the table.
    file: File,
    path: PathBuf,
    offset: u64,
    mask: u8,
    /// The value that contains the bit.
    value: Stored,
}

impl Bit {
    /// Reads a random part of a random table, and takes the value in its middle, if that is current
    /// and the neighbouring blocks belong to the same partition.
    fn choose(tables: &Path, bulk: &Keys, rng: &mut Rng) -> Option<Self> {
        let paths = fs::read_dir(tables).ok()?.flatten().map(|entry| entry.path());
        let path = paths.min_by_key(|_| rng.next())?;
        let file = File::options().read(true).write(true).open(&path).ok()?;
        let metadata = file.metadata().ok()?;
        // A newer table may be unfinished.
        metadata.modified().ok()?.elapsed().ok().filter(|age| *age > TABLE_AGE_MIN)?;
        let start = rng.below(metadata.len().max(1));
        let mut bytes = vec![0; 4 * MARGIN];
        file.read_exact_at(&mut bytes, start).ok()?;

        let values = (0..bytes.len()).filter_map(|at| Some((at, bulk.recognize(&bytes[at..])?)));
        let values = Vec::from_iter(values);
        let (at, value) = *values.get(values.len() / 2)?;
        let is_inside = values.first()?.0 + MARGIN <= at
            && at + MARGIN <= values.last()?.0
            && values.iter().all(|(_, other)| bulk.share_partition(value, *other));
        let offset = start + u64::try_from(at).ok()? + rng.below(64);
        let mask = 1 << rng.below(8);
        (is_inside && bulk.is_current(value)).then_some(Self { file, path, offset, mask, value })
    }

    fn flip(&self) {
        let mut byte = [0];
        self.file.read_exact_at(&mut byte, self.offset).expect("the table is readable");
        self.file.write_all_at(&[byte[0] ^ self.mask], self.offset).expect("the table is writable");
    }
}

/// More than a block of about 4 KiB. The key range of a bad block begins at the previous one's end.
const MARGIN: usize = 8 << 10;
const TABLE_AGE_MIN: Duration = Duration::from_secs(5);
const NOTICE_TIME: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
