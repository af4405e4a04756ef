//! An array of atomic words that several processes can write.

use std::alloc::{Layout, handle_alloc_error};
use std::io;
use std::ops::Deref;
use std::os::fd::OwnedFd;
use std::ptr::null_mut;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use rustix::mm::{MapFlags, mmap_anonymous, munmap};

use super::{MemoryFile, WRITABLE, map_file, system};

/// `LEN` words, which begin as zeros. A page takes memory only once it is used.
pub(crate) struct Words<const LEN: usize> {
    at: *mut [AtomicU64; LEN],
    file: Option<MemoryFile>,
}

// SAFETY: The mapping belongs to no thread, and consists of atomics.
unsafe impl<const LEN: usize> Send for Words<LEN> {}
// SAFETY: As above.
unsafe impl<const LEN: usize> Sync for Words<LEN> {}

impl<const LEN: usize> Words<LEN> {
    const BYTES: usize = size_of::<[AtomicU64; LEN]>();

    /// Creates words for this process alone. A lack of memory is fatal, as for any allocation.
    pub(crate) fn private() -> Self {
        // SAFETY: The system chooses the address, so no other mapping is replaced.
        let at = unsafe { mmap_anonymous(null_mut(), Self::BYTES, WRITABLE, MapFlags::PRIVATE) };
        let at = at.unwrap_or_else(|_| handle_alloc_error(Layout::new::<[AtomicU64; LEN]>()));
        Self { at: at.cast(), file: None }
    }

    /// Creates words in a file that other processes can map, but not resize.
    pub(crate) fn shared(name: &str) -> io::Result<Self> {
        let file = system::create_file(name, Self::BYTES)?;
        system::seal(&file, WRITABLE)?;
        Self::map(file)
    }

    /// Maps the file of another process.
    pub(crate) fn map(file: OwnedFd) -> io::Result<Self> {
        system::check_file(&file, Self::BYTES)?;
        Ok(Self { at: map_file(&file, Self::BYTES, WRITABLE)?.cast(), file: Some(file.into()) })
    }

    /// The file for [`Words::map`], unless the words are private or it is closed.
    pub(crate) fn file(&self) -> Option<Arc<OwnedFd>> {
        self.file.as_ref().map(|file| Arc::clone(&file.descriptor))
    }

    /// Frees the descriptor. The words stay mapped.
    pub(crate) fn close_file(&mut self) {
        self.file = None;
    }
}

impl<const LEN: usize> Deref for Words<LEN> {
    type Target = [AtomicU64; LEN];

    fn deref(&self) -> &Self::Target {
        // SAFETY: The mapping has this size, cannot shrink, begins on a page, and lasts as long as
        // `self`. Any bytes are valid atomics.
        unsafe { &*self.at }
    }
}

impl<const LEN: usize> Drop for Words<LEN> {
    fn drop(&mut self) {
        // SAFETY: This is the whole mapping, and no reference to it outlives `self`.
        let _: rustix::io::Result<()> = unsafe { munmap(self.at.cast(), Self::BYTES) };
    }
}
