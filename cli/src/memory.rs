//! The allocator of the command on Linux. The library keeps its host's allocator.
//!
//! musl's allocator takes one lock for all threads. glibc's keeps free pages that lie below a used
//! one, so a member would stay as large as it ever was.

use std::thread;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Starts a thread that returns free pages to the system. mimalloc itself does that only while it
/// allocates or frees whole pages, which an idle member does not.
pub(crate) fn release_periodically() {
    let release = || {
        loop {
            thread::sleep(RELEASE_INTERVAL);
            mimalloc::collect(true);
        }
    };
    // A process that cannot start a thread cannot start a member either, and reports that.
    drop(thread::Builder::new().name("ring-memory".into()).spawn(release));
}

const RELEASE_INTERVAL: Duration = Duration::from_secs(5);
