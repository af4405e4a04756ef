//! The descriptors that a forked child must not keep: locks, listeners, connections and files.
//!
//! `fork()` copies them. If the parent is then killed, the copies keep its data directory locked
//! and its ports taken, and its peers do not see their connections end. While the parent runs, they
//! keep the files that it deletes on the disk.
//!
//! Only marked descriptors are closed. A path would prove nothing, because the application may have
//! opened a file of the data directory itself.
//!
//! The table needs no lock, so a child can read it whatever its parent's threads were doing.
//!
//! # Limits
//! It needs Linux's `/proc`. It omits descriptors from [`DESCRIPTORS_MAX`] up, and one that is
//! being opened at the instant of the fork, or is open for a single step, such as a sync.

use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Deref;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Marks a descriptor as belonging to this process alone, until the value is dropped. It may
/// outlive the descriptor: a child closes a number only if that still refers to the same file.
#[derive(Debug)]
pub(crate) struct Exclusive(Option<(usize, u64)>);

/// An open file that a forked child closes.
#[derive(Debug)]
pub(crate) struct ExclusiveFile {
    /// Dropped first, because the application may open the same file under the same number.
    _exclusive: Exclusive,
    file: File,
}

impl Exclusive {
    pub(crate) fn new(descriptor: &impl AsRawFd) -> Self {
        Self(entry_of(descriptor.as_raw_fd()).inspect(|entry| mark(*entry)))
    }

    /// Marks the descriptor of `path` that another crate opens in `open`, and does not expose. It
    /// has the lowest free number, unless another thread interferes. Drop the mark first.
    pub(crate) fn of_hidden<T>(path: &Path, open: impl FnOnce() -> T) -> (Self, T) {
        let lowest = File::open("/").map(|probe| probe.as_raw_fd());
        let opened = open();
        let expected = identify_path(path);
        let entry = lowest.ok().and_then(entry_of).filter(|entry| Some(entry.1) == expected);
        (Self(entry.inspect(|entry| mark(*entry))), opened)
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

impl From<File> for ExclusiveFile {
    fn from(file: File) -> Self {
        Self { _exclusive: Exclusive::new(&file), file }
    }
}

impl Deref for ExclusiveFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

/// Marks a file that another crate closes at an unknown time, and reads only at given offsets.
///
/// The mark stays in the table, so the application might later open the same file under the same
/// number. The file's own position, which nothing else uses, distinguishes the two.
pub(crate) fn mark_until_closed(mut file: &File) {
    if file.seek(SeekFrom::Start(POSITION)).is_ok()
        && let Some((number, identity)) = entry_of(file.as_raw_fd())
    {
        mark((number, identity | BY_POSITION));
    }
}

/// In a child of `fork()`, passes each lock, socket and file of the parent's nodes to `close`.
///
/// Call it first in a child that does not `exec`, or from a handler of `pthread_atfork`. Otherwise
/// the child keeps a killed parent's data directory and ports in use, and no other process can
/// restart its member. It would also keep the member's deleted files on the disk. The child must
/// neither use nor drop those nodes. The function takes no lock, and allocates nothing. It finds
/// descriptors only on Linux.
pub fn close_inherited(mut close: impl FnMut(RawFd)) {
    for (number, entry) in IDENTITIES.iter().enumerate().take(END.swap(0, Ordering::SeqCst)) {
        let identity = entry.load(Ordering::SeqCst);
        if identity == 0 {
            continue;
        }
        entry.store(0, Ordering::SeqCst);
        if let Ok(descriptor) = RawFd::try_from(number)
            && is_marked(number, identity)
        {
            close(descriptor);
        }
    }
}

fn entry_of(descriptor: RawFd) -> Option<(usize, u64)> {
    let number = usize::try_from(descriptor).ok().filter(|number| *number < DESCRIPTORS_MAX)?;
    Some((number, identify(number)?))
}

fn mark((number, identity): (usize, u64)) {
    END.fetch_max(number + 1, Ordering::SeqCst);
    IDENTITIES[number].store(identity, Ordering::SeqCst);
}

/// Whether a descriptor is still the one for which `entry` was written.
fn is_marked(number: usize, entry: u64) -> bool {
    identify(number) == Some(entry & !BY_POSITION)
        && (entry & BY_POSITION == 0 || position_of(number) == Some(POSITION))
}

/// A number other than 0 that stands for the file or the socket behind a descriptor.
fn identify(number: usize) -> Option<u64> {
    identify_path(proc_path(&mut [0; PATH_BYTES], "fd", number)?)
}

fn identify_path(path: &Path) -> Option<u64> {
    let file = std::fs::metadata(path).ok()?;
    let bits = file.dev().rotate_left(40) ^ file.ino();
    (file.ino() != 0).then_some(bits & !BY_POSITION | 1 << 63)
}

fn position_of(number: usize) -> Option<u64> {
    let mut head = [0; 32];
    let mut info = File::open(proc_path(&mut [0; PATH_BYTES], "fdinfo", number)?).ok()?;
    let len = info.read(&mut head).ok()?;
    let line = str::from_utf8(&head[..len]).ok()?.lines().next()?;
    line.strip_prefix("pos:")?.trim().parse().ok()
}

/// Formats a path without an allocation.
fn proc_path<'a>(buffer: &'a mut [u8], folder: &str, number: usize) -> Option<&'a Path> {
    let mut rest = &mut buffer[..];
    write!(rest, "/proc/self/{folder}/{number}").ok()?;
    let unused = rest.len();
    str::from_utf8(&buffer[..buffer.len() - unused]).ok().map(Path::new)
}

const DESCRIPTORS_MAX: usize = 1 << 16;
const PATH_BYTES: usize = 32;
/// Set in the entry of a descriptor that must also be at [`POSITION`].
const BY_POSITION: u64 = 1 << 62;
/// Far beyond the end of a table, and within the limit of every file system.
const POSITION: u64 = 0x7269_6e67;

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

    fn identities(descriptor: &OwnedFd) -> (u64, Option<u64>) {
        let number = usize::try_from(descriptor.as_raw_fd()).unwrap();
        (IDENTITIES[number].load(Ordering::SeqCst), identify(number))
    }

    #[test]
    fn a_mark_applies_only_to_the_socket_that_had_the_number() {
        let (first, second) = UnixStream::pair().unwrap();
        let mut descriptor = OwnedFd::from(first);
        let old = Exclusive::new(&descriptor);
        let (marked, actual) = identities(&descriptor);
        assert_eq!(Some(marked), actual);

        rustix::io::dup2(&second, &mut descriptor).unwrap();
        let (marked, actual) = identities(&descriptor);
        assert_ne!(Some(marked), actual, "a child would close a stranger's socket");

        let new = Exclusive::new(&descriptor);
        drop(old);
        assert_eq!(Some(identities(&descriptor).0), actual, "the old mark has removed the new one");
        drop(new);
        assert_eq!(identities(&descriptor).0, 0);
    }

    fn would_close(file: &impl AsRawFd) -> bool {
        let number = usize::try_from(file.as_raw_fd()).unwrap();
        is_marked(number, IDENTITIES[number].load(Ordering::SeqCst))
    }

    #[test]
    fn a_mark_that_outlives_its_descriptor_spares_the_same_file_under_the_same_number() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let file = named.reopen().unwrap();
        mark_until_closed(&file);
        assert!(would_close(&file));

        let mut descriptor = OwnedFd::from(file);
        rustix::io::dup2(named.reopen().unwrap(), &mut descriptor).unwrap();
        assert!(!would_close(&descriptor));
    }

    #[test]
    fn only_the_descriptor_that_another_crate_has_just_opened_is_marked() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let (_exclusive, other) = Exclusive::of_hidden(named.path(), || File::open("/").unwrap());
        assert!(!would_close(&other));
        // Other tests open and close files meanwhile, so an attempt may miss.
        assert!((0..1000).any(|_| {
            let (_exclusive, file) = Exclusive::of_hidden(named.path(), || named.reopen().unwrap());
            would_close(&file)
        }));
        assert!(!would_close(named.as_file()));
    }
}
