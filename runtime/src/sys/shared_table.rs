//! The memory of the read cache's [table](ring_core::read_cache), which a member can share with the
//! processes of its machine.
//!
//! A shared table is sealed memory without a name. The member's core thread holds a robust mutex in
//! it. If that thread dies, the kernel clears the mutex's owner before it closes the files of the
//! process, and so before another process can lock the data directory.
//!
//! # Limits
//! Only Linux shares a table. Where the kernel keeps no list of a thread's robust mutexes, as under
//! QEMU's user mode or a seccomp filter, a shared table never becomes alive.

#![allow(unsafe_code, reason = "shared memory and a robust mutex have no safe interface")]

mod words;

use std::ffi::c_void;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::ptr::{NonNull, null_mut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering, fence};

use ring_core::key_hash::{COUNTERS, KeyHash};
use rustix::mm::{MapFlags, ProtFlags, mmap, mmap_anonymous, munmap};

pub(crate) use self::words::Words;
use super::fork::Exclusive;

/// The member's side of a table.
pub(crate) struct TableWriter {
    mapping: Arc<Mapping>,
    /// Set if the table is shared.
    file: Option<MemoryFile>,
}

/// A file without a name, which a forked child closes.
struct MemoryFile {
    _exclusive: Exclusive,
    descriptor: Arc<OwnedFd>,
}

/// A reader's side of a table.
pub(crate) struct TableReader(Arc<Mapping>);

/// Keeps a table alive. Drop it on the thread that has created it.
pub(crate) struct Owner {
    mapping: Arc<Mapping>,
    has_mutex: bool,
}

/// The contents of a table. All zeros is a valid value, of a table that is not alive.
#[repr(C)]
struct Layout {
    /// [`LAYOUT`], in a shared table.
    number: AtomicU32,
    /// The word of `mutex` that names its owner. glibc and musl differ in this, and processes of
    /// both may share a directory.
    owner_word: AtomicU32,
    generation: AtomicU64,
    /// Room for the `pthread_mutex_t` of any C library.
    mutex: [AtomicU32; 28],
    counters: [AtomicU64; COUNTERS],
}

/// A mapping of a whole [`Layout`], which may be read-only.
struct Mapping(NonNull<Layout>);

// SAFETY: The mapping belongs to no thread, and consists of atomics.
unsafe impl Send for Mapping {}
// SAFETY: As above.
unsafe impl Sync for Mapping {}

impl TableWriter {
    /// Creates a table for the callers of this process.
    pub(crate) fn private() -> io::Result<Self> {
        // SAFETY: The system chooses the address, so no other mapping is replaced.
        let at = unsafe { mmap_anonymous(null_mut(), BYTES, WRITABLE, MapFlags::PRIVATE) }?;
        Ok(Self { mapping: Mapping::at(at.cast())?, file: None })
    }

    /// Creates a table that other processes can map, but neither write nor resize.
    pub(crate) fn shared() -> io::Result<Self> {
        let file = system::create_file("libring-read-cache", BYTES)?;
        let mapping = Mapping::of(&file, WRITABLE)?;
        system::seal(&file, ProtFlags::READ)?;
        mapping.layout().owner_word.store(system::OWNER_WORD, Ordering::Relaxed);
        mapping.layout().number.store(LAYOUT, Ordering::Release);
        Ok(Self { mapping, file: Some(file.into()) })
    }

    /// The file for [`TableReader::map`], if the table is shared.
    pub(crate) fn file(&self) -> Option<Arc<OwnedFd>> {
        self.file.as_ref().map(|file| Arc::clone(&file.descriptor))
    }

    pub(crate) fn reader(&self) -> TableReader {
        TableReader(Arc::clone(&self.mapping))
    }

    /// Lets the table live until the result is dropped, or this thread dies. Call it only once.
    pub(crate) fn own(&self) -> io::Result<Owner> {
        let (layout, has_mutex) = (self.mapping.layout(), self.file.is_some());
        if has_mutex {
            system::lock(layout)?;
        } else {
            layout.mutex[0].store(1, Ordering::Release);
        }
        Ok(Owner { mapping: Arc::clone(&self.mapping), has_mutex })
    }

    pub(crate) fn set_generation(&self, generation: u64) {
        let published = &self.mapping.layout().generation;
        // Each write would take the cache line from all readers.
        if published.load(Ordering::Relaxed) != generation {
            published.store(generation, Ordering::SeqCst);
        }
    }

    pub(crate) fn count_changes(&self, keys: &[KeyHash]) {
        for key in keys {
            self.mapping.layout().counters[key.counter()].fetch_add(1, Ordering::SeqCst);
        }
    }
}

/// Only relaxed loads are defined on read-only memory, so a fence follows each.
impl TableReader {
    /// Maps the file of a member's table. It fails if the layout is not that of this release.
    pub(crate) fn map(file: &OwnedFd) -> io::Result<Self> {
        system::check_file(file, BYTES)?;
        let mapping = Mapping::of(file, ProtFlags::READ)?;
        if mapping.layout().number.load(Ordering::Relaxed) != LAYOUT {
            return Err(io::Error::other("the table has another layout"));
        }
        fence(Ordering::Acquire);
        Ok(Self(mapping))
    }

    pub(crate) fn is_alive(&self) -> bool {
        let layout = self.0.layout();
        let index = usize::try_from(layout.owner_word.load(Ordering::Relaxed)).ok();
        let word = index.and_then(|index| layout.mutex.get(index));
        let is_owned = word.is_some_and(|word| word.load(Ordering::Relaxed) & OWNER_BITS != 0);
        fence(Ordering::Acquire);
        is_owned
    }

    pub(crate) fn generation(&self) -> u64 {
        load(&self.0.layout().generation)
    }

    pub(crate) fn counter(&self, key: KeyHash) -> u64 {
        load(&self.0.layout().counters[key.counter()])
    }
}

fn load(word: &AtomicU64) -> u64 {
    let value = word.load(Ordering::Relaxed);
    fence(Ordering::Acquire);
    value
}

impl Drop for Owner {
    fn drop(&mut self) {
        let layout = self.mapping.layout();
        if !self.has_mutex {
            layout.mutex[0].store(0, Ordering::SeqCst);
        } else if system::unlock(layout).is_err() {
            // The owning thread's list of robust mutexes still points into the mapping.
            layout.generation.store(0, Ordering::SeqCst);
            std::mem::forget(Arc::clone(&self.mapping));
        }
    }
}

impl Mapping {
    /// Maps a file of [`BYTES`] bytes that no other process can shrink.
    fn of(file: impl AsFd, access: ProtFlags) -> io::Result<Arc<Self>> {
        Self::at(map_file(file, BYTES, access)?.cast())
    }

    fn at(address: *mut Layout) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self(NonNull::new(address).ok_or(io::ErrorKind::AddrNotAvailable)?)))
    }

    fn layout(&self) -> &Layout {
        // SAFETY: The mapping has the size of a `Layout`, begins on a page, and lasts as long as
        // `self`. Any bytes are valid atomics. Only a `TableWriter` and its `Owner` store to it.
        unsafe { self.0.as_ref() }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: This is the whole mapping, and no reference to it outlives `self`.
        let _: rustix::io::Result<()> = unsafe { munmap(self.0.as_ptr().cast(), BYTES) };
    }
}

impl From<OwnedFd> for MemoryFile {
    fn from(file: OwnedFd) -> Self {
        Self { _exclusive: Exclusive::new(&file), descriptor: Arc::new(file) }
    }
}

/// Maps a file for this process alone. A forked child would keep its memory in use.
fn map_file(file: impl AsFd, bytes: usize, access: ProtFlags) -> io::Result<*mut c_void> {
    // SAFETY: The system chooses the address, so no other mapping is replaced.
    let at = unsafe { mmap(null_mut(), bytes, access, MapFlags::SHARED, file, 0) }?;
    #[cfg(target_os = "linux")]
    // SAFETY: This is the whole mapping. A child neither uses nor drops its parent's nodes.
    let _: rustix::io::Result<()> =
        unsafe { rustix::mm::madvise(at, bytes, rustix::mm::Advice::LinuxDontFork) };
    Ok(at)
}

#[cfg(target_os = "linux")]
mod system {
    use std::io;
    use std::mem::MaybeUninit;
    use std::os::fd::OwnedFd;

    use ring_core::ids::len_u64;
    use rustix::fs::{self, MemfdFlags, SealFlags};

    use super::{Layout, ProtFlags};

    /// The position of the futex in a `pthread_mutex_t`.
    pub(super) const OWNER_WORD: u32 = if cfg!(target_env = "musl") { 1 } else { 0 };

    pub(super) fn create_file(name: &str, bytes: usize) -> io::Result<OwnedFd> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let file = fs::memfd_create(name, flags)?;
        fs::ftruncate(&file, len_u64(bytes))?;
        Ok(file)
    }

    /// Fixes the size of a file, and the access of later mappings.
    pub(super) fn seal(file: &OwnedFd, access: ProtFlags) -> io::Result<()> {
        let mut seals = SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL;
        seals.set(SealFlags::FUTURE_WRITE, !access.contains(ProtFlags::WRITE));
        Ok(fs::fcntl_add_seals(file, seals)?)
    }

    /// Fails unless a whole mapping of the file stays readable.
    pub(super) fn check_file(file: &OwnedFd, bytes: usize) -> io::Result<()> {
        let is_whole = fs::fcntl_get_seals(file)?.contains(SealFlags::SHRINK)
            && usize::try_from(fs::fstat(file)?.st_size) == Ok(bytes);
        if is_whole { Ok(()) } else { Err(io::Error::other("the file is not a sealed table")) }
    }

    pub(super) fn lock(layout: &Layout) -> io::Result<()> {
        let mut attributes = MaybeUninit::<libc::pthread_mutexattr_t>::uninit();
        let attributes = attributes.as_mut_ptr();
        // SAFETY: The attributes are initialized first, and own no resources on Linux. The mutex
        // has room and alignment, no other thread locks it, and `Owner` keeps it mapped while it is
        // locked.
        unsafe {
            check(libc::pthread_mutexattr_init(attributes))?;
            check(libc::pthread_mutexattr_setpshared(attributes, libc::PTHREAD_PROCESS_SHARED))?;
            check(libc::pthread_mutexattr_setrobust(attributes, libc::PTHREAD_MUTEX_ROBUST))?;
            check(libc::pthread_mutex_init(mutex_of(layout), attributes))?;
            check(libc::pthread_mutex_lock(mutex_of(layout)))?;
        }
        // musl registers the list with a thread's first lock. The generation is still 0, so no
        // reader trusts the table yet.
        if has_robust_list() {
            return Ok(());
        }
        unlock(layout)?;
        Err(io::Error::new(io::ErrorKind::Unsupported, "the kernel has no list of robust mutexes"))
    }

    /// Whether the kernel will release this thread's robust mutexes. glibc ignores a failure of
    /// `set_robust_list`, and still creates such mutexes.
    fn has_robust_list() -> bool {
        let (mut head, mut len) = (std::ptr::null_mut::<libc::c_void>(), 0_usize);
        let this_thread: libc::c_long = 0;
        // SAFETY: The kernel writes a pointer and a size to these two variables.
        let status = unsafe {
            libc::syscall(libc::SYS_get_robust_list, this_thread, &raw mut head, &raw mut len)
        };
        status == 0 && !head.is_null()
    }

    pub(super) fn unlock(layout: &Layout) -> io::Result<()> {
        // SAFETY: `lock` has initialized the mutex. A robust mutex refuses any but its owner.
        check(unsafe { libc::pthread_mutex_unlock(mutex_of(layout)) })
    }

    fn mutex_of(layout: &Layout) -> *mut libc::pthread_mutex_t {
        const { assert!(size_of::<libc::pthread_mutex_t>() <= size_of::<[u32; 28]>()) };
        layout.mutex.as_ptr().cast_mut().cast()
    }

    fn check(code: libc::c_int) -> io::Result<()> {
        if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code)) }
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::io::{self, ErrorKind};
    use std::os::fd::OwnedFd;

    use super::{Layout, ProtFlags};

    pub(super) const OWNER_WORD: u32 = 0;

    pub(super) fn create_file(_: &str, _: usize) -> io::Result<OwnedFd> {
        Err(ErrorKind::Unsupported.into())
    }

    pub(super) fn seal(_: &OwnedFd, _: ProtFlags) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    pub(super) fn check_file(_: &OwnedFd, _: usize) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    pub(super) fn lock(_: &Layout) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    pub(super) fn unlock(_: &Layout) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}

/// The number of [`Layout`] and of the hash of keys. A reader ignores a table with another number.
const LAYOUT: u32 = 1;
const BYTES: usize = size_of::<Layout>();
const WRITABLE: ProtFlags = ProtFlags::READ.union(ProtFlags::WRITE);
/// The bits of a futex that hold its owner's thread id (`FUTEX_TID_MASK`).
const OWNER_BITS: u32 = (1 << 30) - 1;

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn pair() -> (TableWriter, TableReader) {
        let writer = TableWriter::shared().unwrap();
        let reader = TableReader::map(&writer.file().unwrap()).unwrap();
        (writer, reader)
    }

    #[test]
    fn a_reader_sees_the_numbers_and_the_owner() {
        let private = TableWriter::private().unwrap();
        let own_reader = private.reader();
        for (writer, reader) in [pair(), (private, own_reader)] {
            assert!(!reader.is_alive());
            let (owner, key) = (writer.own().unwrap(), KeyHash::of(b"p", b"k"));
            writer.set_generation(7);
            writer.count_changes(&[key, key]);
            assert_eq!((reader.is_alive(), reader.generation(), reader.counter(key)), (true, 7, 2));
            drop(owner);
            assert!(!reader.is_alive());
        }
    }

    #[test]
    fn a_table_dies_with_its_thread() {
        let (writer, reader) = pair();
        let owner = std::thread::spawn(move || writer.own().unwrap()).join().unwrap();
        assert!(!reader.is_alive());
        drop(owner);
    }

    /// Makes a system call return this error, or 0, in this thread and those that it starts.
    fn filter(call: libc::c_long, errno: libc::c_int) {
        let rule =
            |code: u32, jf, k| libc::sock_filter { code: code.try_into().unwrap(), jt: 0, jf, k };
        let mut rules = [
            rule(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
            rule(libc::BPF_JMP | libc::BPF_JEQ, 1, call.try_into().unwrap()),
            rule(libc::BPF_RET, 0, libc::SECCOMP_RET_ERRNO | errno.cast_unsigned()),
            rule(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
        ];
        let program = libc::sock_fprog { len: 4, filter: rules.as_mut_ptr() };
        let [off, on, mode]: [libc::c_ulong; 3] = [0, 1, libc::SECCOMP_MODE_FILTER.into()];
        // SAFETY: The kernel only reads the program, which outlives the calls.
        unsafe {
            assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, off, off, off), 0);
            assert_eq!(libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program), 0);
        }
    }

    #[test]
    fn a_table_that_would_outlive_its_thread_is_never_alive() {
        for call in [libc::SYS_set_robust_list, libc::SYS_get_robust_list] {
            for errno in [libc::ENOSYS, libc::EPERM, 0] {
                let (writer, reader) = pair();
                let sandbox = std::thread::spawn(move || {
                    filter(call, errno);
                    std::thread::spawn(move || writer.own().is_ok()).join().unwrap()
                });
                assert!(!sandbox.join().unwrap(), "{call} {errno}");
                assert!(!reader.is_alive(), "{call} {errno}");
            }
        }
    }

    #[test]
    fn a_reader_cannot_change_a_table_and_maps_no_other_file() {
        let file = TableWriter::shared().unwrap().file().unwrap();
        assert!(Mapping::of(&file, WRITABLE).is_err());
        assert!(rustix::fs::ftruncate(&file, 0).is_err());
        assert!(rustix::io::write(&file, b"x").is_err());

        let other = system::create_file("other", BYTES).unwrap();
        assert!(TableReader::map(&other).is_err(), "it could shrink");
        system::seal(&other, ProtFlags::READ).unwrap();
        assert!(TableReader::map(&other).is_err(), "it has no layout number");
    }
}
