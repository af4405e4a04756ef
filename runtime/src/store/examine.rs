//! Reads a table from the disk, and finds its damaged places and the keys that they may hold.
//!
//! Each data block begins with its length, so the blocks are read in sequence. The index is needed
//! only to bound a bad block and to find the next one. Damage outside the data therefore loses
//! nothing.

use std::cell::OnceCell;
use std::io::{self, Seek, SeekFrom};

use lsm_tree::table::block::BlockType;
use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::{Block, DataBlock, IndexBlock, KeyedBlockHandle};
use lsm_tree::{CompressionType, InternalValue, UserKey};
use ring_core::store::KeyRange;

use super::archive::{self, Flaw};
use super::long;
use super::output::identity_on_disk;
use super::table::{Table, identity};
use super::tables::{cause, may_be_damage};
use super::uncached::{Uncached, is_eio};

/// Damaged bytes of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) offset: u64,
    pub(super) cause: String,
    /// The keys that the bytes may hold. `None` outside the data blocks.
    pub(super) range: Option<KeyRange>,
    /// Whether the bytes are exactly the large value of the range's first key.
    pub(super) is_value: bool,
    /// Whether that value is dead.
    pub(super) is_dead: bool,
    pub(super) is_blocking: bool,
}

impl Place {
    fn new(offset: u64, cause: String, range: Option<KeyRange>) -> Self {
        Self { offset, cause, range, is_value: false, is_dead: false, is_blocking: false }
    }

    /// The keys that a rewrite of the table may lose or resurrect.
    pub(super) fn loss(&self) -> Option<&KeyRange> {
        self.range.as_ref().filter(|_| !self.is_dead)
    }
}

/// Passes the newest readable entry of each key to `keep`, and returns the damaged places. Fails if
/// the file is not the listed one, or if an error is not confined to a part of the file.
pub(super) fn examine(
    table: &Table,
    has_values: bool,
    keep: &mut dyn FnMut(InternalValue) -> lsm_tree::Result<()>,
) -> lsm_tree::Result<Vec<Place>> {
    let mut file = Uncached::open(&table.path)?;
    if identity_on_disk(table).is_some_and(|found| found != identity(table)) {
        return Err(replaced());
    }
    let mut places = read_data(&mut file, table, has_values, keep)?;
    places.extend(check_rest(&mut file, table)?);
    file.check_disk()?;
    file.rewind()?;
    if places.is_empty() && archive::checksum(&mut file)? != table.checksum().into_u128() {
        return Err(replaced());
    }
    Ok(places)
}

fn read_data(
    file: &mut Uncached,
    table: &Table,
    has_values: bool,
    keep: &mut dyn FnMut(InternalValue) -> lsm_tree::Result<()>,
) -> lsm_tree::Result<Vec<Place>> {
    let (keys, end) = (&table.metadata.key_range, table.metadata.file_size);
    let index = OnceCell::new();
    let mut places: Vec<Place> = Vec::new();
    let mut last: Option<UserKey> = None;
    let (mut offset, mut count) = (0, 0);
    while offset < end {
        let error = match read_block(file, offset, table.metadata.data_block_compression) {
            Ok(block) if block.header.block_type != BlockType::Data => return Err(replaced()),
            Ok(block) => {
                let block = DataBlock::new(block);
                for mut entry in block.iter().map(|item| item.materialize(block.as_slice())) {
                    count += 1;
                    entry.key.seqno += table.global_seqno();
                    let key = &entry.key.user_key;
                    if last.replace(key.clone()).as_ref() != Some(key) {
                        keep(entry)?;
                    }
                }
                offset = file.stream_position()?;
                continue;
            }
            Err(error) if may_be_damage(&error) => error,
            Err(error) => return Err(error),
        };
        // Without the index, the rest of the table is lost.
        let index = index.get_or_init(|| read_index(file, table).unwrap_or_default());
        let bad = index.binary_search_by_key(&offset, |it| *it.offset()).ok().map(|at| &index[at]);
        let end_key = bad.map_or(keys.max(), KeyedBlockHandle::end_key);
        let is_value = has_values && bad.is_some();
        let first = last.as_deref().map_or_else(|| keys.min().to_vec(), long::after);
        let from = if is_value { end_key.to_vec() } else { first.min(end_key.to_vec()) };
        let range = KeyRange::new(from, long::after(end_key));
        match places.last_mut().and_then(|place| place.range.as_mut()) {
            Some(before) if !has_values && range.from <= before.to => before.to = range.to,
            Some(_) | None => {
                places.push(Place { is_value, ..Place::new(offset, cause(&error), Some(range)) });
            }
        }
        last = Some(end_key.clone());
        offset = bad.map_or(end, |bad| offset + u64::from(bad.size()));
    }
    if offset != end || (places.is_empty() && count != table.metadata.item_count) {
        return Err(replaced());
    }
    Ok(places)
}

/// The handles of all data blocks, also from the two-level index of an older release.
fn read_index(file: &mut Uncached, table: &Table) -> lsm_tree::Result<Vec<KeyedBlockHandle>> {
    let mut read = |offset: u64| -> lsm_tree::Result<Vec<KeyedBlockHandle>> {
        let compression = table.metadata.index_block_compression;
        let index = IndexBlock::new(read_block(file, offset, compression)?);
        Ok(index.iter().map(|item| item.materialize(index.as_slice())).collect())
    };
    let top = read(*table.regions.tli.offset())?;
    if table.regions.index.is_none() {
        return Ok(top);
    }
    Ok(top.iter().flat_map(|part| read(*part.offset()).unwrap_or_default()).collect())
}

fn read_block(file: &mut Uncached, at: u64, codec: CompressionType) -> lsm_tree::Result<Block> {
    file.seek(SeekFrom::Start(at))?;
    Block::from_reader(file, codec)
}

/// Finds the first damage after the data blocks.
fn check_rest(file: &mut Uncached, table: &Table) -> io::Result<Option<Place>> {
    match archive::sections(file).and_then(|all| archive::check_table(file, &all, false)) {
        Ok(()) => Ok(None),
        Err(Flaw::Damaged { at, what }) => Ok(Some(Place::new(at, what.into(), None))),
        Err(Flaw::Io(error)) if is_eio(&error) => {
            Ok(Some(Place::new(table.metadata.file_size, error.to_string(), None)))
        }
        Err(Flaw::Io(error)) => Err(error),
    }
}

fn replaced() -> lsm_tree::Error {
    io::Error::other("it is not the file that the list of tables names").into()
}
