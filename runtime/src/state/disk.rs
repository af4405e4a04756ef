//! A member's data directory, as the node's threads see it.

use std::path::PathBuf;

use super::replaced::Replaced;
use super::store_control::StoreControl;
use crate::sys::locks::Mutex;

/// A data directory that has been recovered.
pub(crate) struct Disk {
    pub(crate) root: PathBuf,
    pub(crate) store: Box<dyn StoreControl>,
    pub(crate) replaced: Mutex<Option<Replaced>>,
}
