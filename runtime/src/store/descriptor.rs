//! Keeps a table's cached descriptor from forked children.
//!
//! The cache of `lsm-tree` closes descriptors, and a later read opens the file again. The crate
//! reports neither, so each read is followed by a look at the cache.

use std::fs::File;
use std::sync::{Arc, Weak};

use lsm_tree::{DescriptorTable, TableId};

use crate::sys::fork::mark_until_closed;
use crate::sys::locks::Mutex;

/// A table's entry in the cache of descriptors.
pub(super) struct Descriptor {
    cache: Arc<DescriptorTable>,
    table: TableId,
    /// The file that was last marked.
    marked: Mutex<Weak<File>>,
}

/// A read that may open the file at any time until it is dropped.
pub(super) struct Reading(pub(super) Arc<Descriptor>);

impl Descriptor {
    pub(super) fn new(cache: Arc<DescriptorTable>, table: TableId) -> Self {
        Self { cache, table, marked: Mutex::default() }
    }

    pub(super) fn insert(&self, file: File) {
        self.cache.insert_for_table((0, self.table).into(), Arc::new(file));
        self.mark();
    }

    /// Marks the cached file. This makes no system call unless the file is new.
    pub(super) fn mark(&self) {
        let Some(file) = self.cache.access_for_table(&(0, self.table).into()) else { return };
        let mut marked = self.marked.lock();
        if marked.as_ptr() != Arc::as_ptr(&file) {
            mark_until_closed(&file);
            *marked = Arc::downgrade(&file);
        }
    }
}

impl std::fmt::Debug for Descriptor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Descriptor").field("table", &self.table).finish_non_exhaustive()
    }
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.0.mark();
    }
}
