//! The descriptors that a forked child must not keep: locks, listeners and connections.
//!
//! `fork()` copies them. If the parent is then killed, the copies keep its data directory locked
//! and its ports taken, and its peers do not see their connections end.
//!
//! The table needs no lock, so a child can read it whatever its parent's threads were doing.
//!
//! # Limits
//! It needs Linux's `/proc`. It omits descriptors from [`DESCRIPTORS_MAX`] up, and one that is
//! being opened at the instant of the fork.

use std::io::Write as _;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Marks a descriptor as belonging to this process alone, until the value is dropped. It may
/// outlive the descriptor: a child closes a number only if that still refers to the same file.
#[derive(Debug)]
pub(crate) struct Exclusive(Option<(usize, u64)>);

impl Exclusive {
    pub(crate) fn new(descriptor: &impl AsRawFd) -> Self {
        let number = usize::try_from(descriptor.as_raw_fd()).ok();
        let number = number.filter(|number| *number < DESCRIPTORS_MAX);
        let entry = number.and_then(|number| Some((number, identify(number)?)));
        if let Some((number, identity)) = entry {
            END.fetch_max(number + 1, Ordering::SeqCst);
            IDENTITIES[number].store(identity, Ordering::SeqCst);
        }
        Self(entry)
    }
}

impl Drop for Exclusive {
    fn drop(&mut self) {
        if let Some((number, identity)) = self.0 {
            // The number may belong to a newer descriptor by now.
            let _: Result<u64, u64> = IDENTITIES[number].compare_exchange(
                identity,
                0,
                Ordering::SeqCst,
                Ordering::SeqCst,
            );
        }
    }
}

/// In a child of `fork()`, passes each lock and socket of the parent's nodes to `close`.
///
/// Call it first in a child that does not `exec`, or from a handler of `pthread_atfork`. Otherwise
/// the child keeps a killed parent's data directory and ports in use, and no other process can
/// restart its member. The child must then neither use nor drop those nodes. The function takes no
/// lock, and allocates nothing. It finds descriptors only on Linux.
pub fn close_inherited(mut close: impl FnMut(RawFd)) {
    for (number, entry) in IDENTITIES.iter().enumerate().take(END.swap(0, Ordering::SeqCst)) {
        let identity = entry.load(Ordering::SeqCst);
        if identity == 0 {
            continue;
        }
        entry.store(0, Ordering::SeqCst);
        if let Ok(descriptor) = RawFd::try_from(number)
            && identify(number) == Some(identity)
        {
            close(descriptor);
        }
    }
}

/// A number other than 0 that stands for the file or the socket behind a descriptor.
fn identify(number: usize) -> Option<u64> {
    let mut path = [0; PATH_BYTES];
    let mut rest = &mut path[..];
    write!(rest, "/proc/self/fd/{number}").ok()?;
    let len = PATH_BYTES - rest.len();
    let file = std::fs::metadata(str::from_utf8(&path[..len]).ok()?).ok()?;
    (file.ino() != 0).then(|| (file.dev().rotate_left(40) ^ file.ino()) | 1 << 63)
}

const DESCRIPTORS_MAX: usize = 1 << 16;
const PATH_BYTES: usize = 32;

/// The identity of each marked descriptor, by its number; 0 for the others.
static IDENTITIES: [AtomicU64; DESCRIPTORS_MAX] = [const { AtomicU64::new(0) }; DESCRIPTORS_MAX];
/// All marked descriptors are below this number.
static END: AtomicUsize = AtomicUsize::new(0);

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::fd::OwnedFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    fn entry_of(descriptor: &OwnedFd) -> (u64, Option<u64>) {
        let number = usize::try_from(descriptor.as_raw_fd()).unwrap();
        (IDENTITIES[number].load(Ordering::SeqCst), identify(number))
    }

    #[test]
    fn a_mark_applies_only_to_the_socket_that_had_the_number() {
        let (first, second) = UnixStream::pair().unwrap();
        let mut descriptor = OwnedFd::from(first);
        let old = Exclusive::new(&descriptor);
        let (marked, actual) = entry_of(&descriptor);
        assert_eq!(Some(marked), actual);

        rustix::io::dup2(&second, &mut descriptor).unwrap();
        let (marked, actual) = entry_of(&descriptor);
        assert_ne!(Some(marked), actual, "a child would close a stranger's socket");

        let new = Exclusive::new(&descriptor);
        drop(old);
        assert_eq!(Some(entry_of(&descriptor).0), actual, "the old mark has removed the new one");
        drop(new);
        assert_eq!(entry_of(&descriptor).0, 0);
    }
}
