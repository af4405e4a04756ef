//! An open table, and its size with and without compression.
//!
//! Rules about disk space use [`Table::file_bytes`]. Rules about work, such as the sizes of levels,
//! use [`Table::uncompressed_bytes`], so they do not depend on how well the data compresses.

use std::fs::File;
use std::ops::{Deref, RangeBounds};
use std::sync::Arc;
use std::{fmt, io};

use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::{Block, DataBlock, IndexBlock, KeyedBlockHandle};
use lsm_tree::{CompressionType, InternalValue, SeqNo, TableId, UserKey};
use ring_core::store::KeyRange;

use super::archive::HEADER_LEN;
use super::descriptor::{Descriptor, Reading};
use super::long;
use super::manifest::Identity;
use super::sizes::Sizes;
use super::tables::{cause, may_be_damage};

/// A table of `lsm-tree`, with the sizes that the crate does not report.
#[derive(Clone, Debug)]
pub(super) struct Table {
    inner: lsm_tree::Table,
    /// The uncompressed length of the data blocks, without their headers.
    data_bytes: u64,
    pub(super) sizes: Arc<Sizes>,
    descriptor: Arc<Descriptor>,
}

impl Table {
    /// Estimates the `sizes` from the table's index, unless its writer has counted them.
    pub(super) fn new(
        inner: lsm_tree::Table,
        file: &File,
        descriptor: Arc<Descriptor>,
        sizes: Option<Sizes>,
    ) -> lsm_tree::Result<Self> {
        let metadata = Block::from_file(file, inner.regions.metadata, CompressionType::None)?;
        let entry = DataBlock::new(metadata).point_read(b"user_data_size", SeqNo::MAX);
        let data_bytes = entry.and_then(|it| Some(u64::from_le_bytes(*it.value.first_chunk()?)));
        let data_bytes = data_bytes.ok_or(lsm_tree::Error::InvalidHeader("size of the data"))?;
        // A damaged index must not keep a recovery from reading the other tables.
        let index = || read_index(&inner, file).unwrap_or_default();
        let mut sizes = sizes.unwrap_or_else(|| Sizes::estimate(&inner, data_bytes, index));
        sizes.shrink_to_fit();
        Ok(Self { inner, data_bytes, sizes: Arc::new(sizes), descriptor })
    }

    pub(super) fn id(&self) -> TableId {
        self.inner.id()
    }

    pub(super) fn is_compressed(&self) -> bool {
        self.metadata.data_block_compression != CompressionType::None
    }

    /// The length of the file, without its trailer of about 200 bytes.
    pub(super) fn file_bytes(&self) -> u64 {
        identity(self).bytes
    }

    /// What [`Table::file_bytes`] would be without compression.
    pub(super) fn uncompressed_bytes(&self) -> u64 {
        // The crate's `file_size` covers only the data blocks.
        let rest = self.file_bytes().saturating_sub(self.metadata.file_size);
        self.data_bytes + self.metadata.data_block_count * HEADER_LEN + rest
    }

    /// The last key of each block, and its length on disk. In a table with a two-level index, which
    /// only older releases wrote, the result describes index blocks instead of data blocks.
    pub(super) fn blocks(&self) -> lsm_tree::Result<Vec<KeyedBlockHandle>> {
        read_index(self, &File::open(&*self.path)?).map_err(|e| blame(self.id(), e))
    }

    /// The range of all its keys.
    pub(super) fn keys(&self) -> KeyRange {
        let keys = &self.metadata.key_range;
        KeyRange::new(keys.min().to_vec(), long::after(keys.max()))
    }

    /// The entry of a key, whose hash for the filter is `hash`.
    pub(super) fn get(&self, key: &[u8], hash: u64) -> lsm_tree::Result<Option<InternalValue>> {
        let found = self.inner.get(key, SeqNo::MAX, hash);
        self.descriptor.mark();
        found.map_err(|e| blame(self.id(), e))
    }

    pub(super) fn range<R: RangeBounds<UserKey> + Send>(
        &self,
        range: R,
    ) -> impl DoubleEndedIterator<Item = lsm_tree::Result<InternalValue>> + use<R> {
        let (id, reading) = (self.id(), Reading(Arc::clone(&self.descriptor)));
        self.inner.range(range).map(move |entry| {
            let _until_dropped = &reading;
            entry.map_err(|e| blame(id, e))
        })
    }
}

/// Attaches the table to an error that may be damage, because `lsm-tree` names no file.
#[cold]
pub(super) fn blame(id: TableId, error: lsm_tree::Error) -> lsm_tree::Error {
    if !may_be_damage(&error) {
        return error;
    }
    let kind =
        if let lsm_tree::Error::Io(e) = &error { e.kind() } else { io::ErrorKind::InvalidData };
    io::Error::new(kind, Blamed { id, cause: cause(&error) }).into()
}

/// The table that [`blame`] has attached to an error.
pub(super) fn blamed(error: &lsm_tree::Error) -> Option<TableId> {
    let lsm_tree::Error::Io(error) = error else { return None };
    error.get_ref()?.downcast_ref::<Blamed>().map(|blamed| blamed.id)
}

#[derive(Debug)]
struct Blamed {
    id: TableId,
    cause: String,
}

impl fmt::Display for Blamed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)
    }
}

impl std::error::Error for Blamed {}

impl Deref for Table {
    type Target = lsm_tree::Table;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

pub(super) fn identity(table: &lsm_tree::Table) -> Identity {
    let last = table.regions.metadata;
    let bytes = *last.offset() + u64::from(last.size());
    Identity { created_at: *table.metadata.created_at, bytes }
}

fn read_index(table: &lsm_tree::Table, file: &File) -> lsm_tree::Result<Vec<KeyedBlockHandle>> {
    let block = Block::from_file(file, table.regions.tli, table.metadata.index_block_compression)?;
    let index = IndexBlock::new(block);
    Ok(index.iter().map(|item| item.materialize(index.as_slice())).collect())
}
