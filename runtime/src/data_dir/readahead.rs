//! Reads the WAL into the page cache ahead of recovery.
//!
//! WAL writes bypass the cache, so recovery always has to read from the disk. A second thread reads
//! the next segment while recovery decodes the current one.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;
use std::thread;

use ring_core::ids::SegmentId;
use ring_core::wal::segment_name;

/// Runs `recover`, and meanwhile prefetches all large segments except the first. Read errors are
/// left to `recover`.
pub(crate) fn beside<T>(dir: &Path, ids: &[SegmentId], recover: impl FnOnce() -> T) -> T {
    let mut paths: Vec<_> = ids.iter().skip(1).map(|id| dir.join(segment_name(*id))).collect();
    paths.retain(|path| fs::metadata(path).is_ok_and(|file| file.len() >= SEGMENT_BYTES_MIN));
    let read = || -> io::Result<()> {
        for path in &paths {
            let mut file = BufReader::with_capacity(READ_BYTES, File::open(path)?);
            io::copy(&mut file, &mut io::sink())?;
        }
        Ok(())
    };
    thread::scope(|scope| {
        if !paths.is_empty() {
            // If the thread cannot start, recovery is only slower.
            drop(thread::Builder::new().name("ring-warm".into()).spawn_scoped(scope, read));
        }
        recover()
    })
}

/// The minimum size of a segment to read ahead. A smaller segment does not justify a thread.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
const READ_BYTES: usize = 64 << 10;
