//! Writes sorted entries to new tables, and separates large values from their keys.
//!
//! A *value table* is an ordinary table that holds only large values, one per block. All its
//! entries have one sequence number, its *generation*. The key's own table holds a [`Pointer`] with
//! that generation, so a merge copies 12 bytes in place of the value. A value table can be
//! rewritten without its obsolete values. It keeps its generation, so the pointers stay valid.
//!
//! From format 9 on, each data block is compressed with lz4. Blocks and tables end at a number of
//! uncompressed bytes, which bounds the work of reading or rewriting one.
//!
//! The blob files of `lsm-tree` are unsuitable: the crate cannot add them to an existing tree, and
//! it reads blob files only under a lock that it also holds during a sync.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lsm_tree::table::Writer;
use lsm_tree::{
    Cache, Checksum, CompressionType, DescriptorTable, InternalValue, SeqNo, SequenceNumberCounter,
    ValueType,
};
use ring_core::ids::len_u64;

use super::descriptor::Descriptor;
use super::manifest::{Identity, Listed, TABLES};
use super::sizes::Sizes;
use super::table::{Table, identity};
use crate::sys::fd_limit::Shares;
use crate::sys::fork::Exclusive;

/// Creates and opens the table files of a store.
pub(super) struct Files {
    dir: PathBuf,
    /// The next table id.
    pub(super) ids: SequenceNumberCounter,
    /// The next sequence number. If a key has several entries, the greatest number wins.
    pub(super) seqnos: SequenceNumberCounter,
    /// The uncompressed size in bytes at which a table is finished and the next one begins.
    pub(super) table_bytes: u64,
    /// Whether a table is synced after every [`SYNC_BYTES`]. One sync of a whole table is faster,
    /// but the WAL's syncs wait behind it for tens of milliseconds.
    pub(super) syncs_in_steps: AtomicBool,
    /// Whether new tables are compressed.
    pub(super) compresses: AtomicBool,
    /// Holds uncompressed blocks, and counts their uncompressed size.
    cache: Arc<Cache>,
    descriptors: Arc<DescriptorTable>,
    /// Whether filters and indexes are pinned in memory. Without pinning, each read would reload
    /// large filters and indexes, because the cache is partitioned by CPU count and keeps no item
    /// larger than one partition.
    pins: bool,
}

impl Files {
    pub(super) fn new(store: &Path, pins: bool) -> Self {
        Self {
            dir: store.join(TABLES),
            ids: SequenceNumberCounter::default(),
            seqnos: SequenceNumberCounter::default(),
            table_bytes: TABLE_BYTES,
            syncs_in_steps: AtomicBool::new(false),
            compresses: AtomicBool::new(false),
            cache: Arc::new(Cache::with_capacity_bytes(CACHE_BYTES)),
            descriptors: Arc::new(DescriptorTable::new(Shares::now().tables())),
            pins,
        }
    }

    pub(super) fn open(&self, listed: Listed, sizes: Option<Sizes>) -> lsm_tree::Result<Table> {
        let Listed { id, checksum, seqno_offset } = listed;
        let (path, checksum) = (self.dir.join(id.to_string()), Checksum::from_raw(checksum));
        let (cache, descriptors) = (Arc::clone(&self.cache), Some(Arc::clone(&self.descriptors)));
        let table = lsm_tree::Table::recover.call_with((
            path,
            checksum,
            seqno_offset,
            cache,
            descriptors,
            self.pins,
        ))?;
        if table.id() != id {
            let problem = format!("the file {id} holds table {}", table.id());
            return Err(io::Error::new(ErrorKind::InvalidData, problem).into());
        }
        let file = fs::File::open(&*table.path)?;
        let descriptor = Arc::new(Descriptor::new(Arc::clone(&self.descriptors), id));
        let table = Table::new(table, &file, Arc::clone(&descriptor), sizes)?;
        // An open table stays readable after its file is removed, so a backup can still save it.
        if self.pins {
            descriptor.insert(file);
        }
        Ok(table)
    }

    fn create(&self) -> lsm_tree::Result<Unfinished> {
        let id = self.ids.next();
        let path = self.dir.join(id.to_string());
        let compresses = self.compresses.load(Ordering::Relaxed);
        let compression = if compresses { CompressionType::Lz4 } else { CompressionType::None };
        let (exclusive, writer) = Exclusive::of_hidden(&path, || Writer::new(path.clone(), id, 0));
        let writer = Some(writer?.use_data_block_compression(compression));
        Ok(Unfinished {
            exclusive: Some(exclusive),
            writer,
            path: Some(path),
            bytes: 0,
            sizes: Sizes::default(),
        })
    }
}

/// The path, checksum and sequence number offset of a table, the caches, and whether to pin.
type Recovery = (PathBuf, Checksum, SeqNo, Arc<Cache>, Descriptors, bool);
type Descriptors = Option<Arc<DescriptorTable>>;
type Opened = lsm_tree::Result<lsm_tree::Table>;

/// Calls `Table::recover`, which has two possible signatures. That function takes one more argument
/// if another crate of the program enables the feature `metrics` of `lsm-tree`.
trait Recover<Extra> {
    fn call_with(self, recovery: Recovery) -> Opened;
}

impl<F> Recover<()> for F
where
    F: FnOnce(PathBuf, Checksum, SeqNo, u64, Arc<Cache>, Descriptors, bool, bool) -> Opened,
{
    fn call_with(self, recovery: Recovery) -> Opened {
        let (path, checksum, offset, cache, descriptors, pins) = recovery;
        self(path, checksum, offset, 0, cache, descriptors, pins, pins)
    }
}

impl<F, M: Default> Recover<(M,)> for F
where
    F: FnOnce(PathBuf, Checksum, SeqNo, u64, Arc<Cache>, Descriptors, bool, bool, M) -> Opened,
{
    fn call_with(self, recovery: Recovery) -> Opened {
        let (path, checksum, offset, cache, descriptors, pins) = recovery;
        self(path, checksum, offset, 0, cache, descriptors, pins, pins, M::default())
    }
}

/// New tables. Dropping them removes their files, unless a manifest lists them.
#[derive(Default)]
pub(super) struct Written {
    /// Sorted, without overlaps.
    pub(super) keys: Vec<Table>,
    pub(super) values: Vec<Table>,
}

/// Tables that are being written.
pub(super) struct Output<'a> {
    files: &'a Files,
    separates: bool,
    /// The uncompressed size at which a table is finished.
    table_bytes: u64,
    /// The bytes of the disk that may be used.
    room: u64,
    /// The bytes used. Entries count as uncompressed until [`Output::measure`] corrects that.
    used: u64,
    /// Whether the disk still has room, and the bytes written since that was checked.
    check: Option<(&'a dyn Fn() -> bool, u64)>,
    keys: Option<Unfinished>,
    /// The last entry. Whether this entry ends its block is decided when the next entry arrives.
    last: Option<InternalValue>,
    values: Option<(SeqNo, Unfinished)>,
    written: Written,
}

impl<'a> Output<'a> {
    /// Fails with [`ErrorKind::StorageFull`] rather than write more than about `room` bytes.
    pub(super) fn new(files: &'a Files, separates: bool, room: u64) -> Self {
        let written = Written::default();
        Self {
            files,
            separates,
            table_bytes: files.table_bytes,
            room,
            used: 0,
            check: None,
            keys: None,
            last: None,
            values: None,
            written,
        }
    }

    /// Also fails once `has_room` returns false, because other writers may use up the room.
    pub(super) fn checking(self, has_room: &'a dyn Fn() -> bool) -> Self {
        Self { check: Some((has_room, 0)), ..self }
    }

    /// Finishes each table at this size, if that is below the usual one.
    pub(super) fn with_tables_up_to(self, bytes: u64) -> Self {
        Self { table_bytes: self.table_bytes.min(bytes), ..self }
    }

    /// Adds the entry of the next key.
    pub(super) fn push(&mut self, mut entry: InternalValue) -> lsm_tree::Result<()> {
        if self.separates && is_large(&entry) {
            entry = self.separate(entry)?;
        }
        self.take_room(&entry)?;
        let needs_own_block = is_large(&entry);
        match self.last.replace(entry) {
            Some(last) => self.write(last, needs_own_block),
            None => Ok(()),
        }
    }

    /// Adds an entry to the value table whose generation is the entry's sequence number.
    pub(super) fn push_value(&mut self, entry: InternalValue) -> lsm_tree::Result<()> {
        self.take_room(&entry)?;
        let (_, table) = match &mut self.values {
            Some(values) => values,
            None => self.values.insert((entry.key.seqno, self.files.create()?)),
        };
        table.write(self.files, entry, false)
    }

    /// Syncs all tables.
    pub(super) fn finish(mut self) -> lsm_tree::Result<Written> {
        if let Some(last) = self.last.take() {
            self.write(last, false)?;
        }
        if let Some(table) = self.keys.take() {
            self.written.keys.extend(table.finish(self.files)?);
        }
        if let Some((_, table)) = self.values.take() {
            self.written.values.extend(table.finish(self.files)?);
        }
        Ok(self.written)
    }

    /// Writes the value to a value table, and returns the entry that points to it.
    fn separate(&mut self, entry: InternalValue) -> lsm_tree::Result<InternalValue> {
        let files = self.files;
        if let Some((_, full)) = self.values.take_if(|(_, table)| table.bytes >= self.table_bytes) {
            self.written.values.extend(full.finish(files)?);
        }
        let generation = self.values.as_ref().map_or_else(|| files.seqnos.next(), |open| open.0);
        let len = u32::try_from(entry.value.len()).expect("a table's values are below 4 GiB");
        let (key, seqno) = (entry.key.user_key, entry.key.seqno);
        let value = entry.value;
        self.push_value(InternalValue::from_components(
            key.clone(),
            value,
            generation,
            ValueType::Value,
        ))?;
        let pointer = Pointer { generation, len }.encode();
        Ok(InternalValue::from_components(key, pointer, seqno, ValueType::Indirection))
    }

    fn write(&mut self, entry: InternalValue, ends_block: bool) -> lsm_tree::Result<()> {
        let files = self.files;
        if let Some(full) = self.keys.take_if(|table| table.bytes >= self.table_bytes) {
            self.written.keys.extend(full.finish(files)?);
        }
        let table = match &mut self.keys {
            Some(table) => table,
            None => self.keys.insert(files.create()?),
        };
        table.write(files, entry, ends_block)
    }

    fn take_room(&mut self, entry: &InternalValue) -> io::Result<()> {
        if self.used + weight(entry) > self.room {
            self.used = self.used.min(self.measure()?);
        }
        self.used += weight(entry);
        if self.used > self.room {
            return Err(ErrorKind::StorageFull.into());
        }
        if let Some((has_room, unchecked_bytes)) = &mut self.check {
            *unchecked_bytes += weight(entry);
            if *unchecked_bytes >= CHECK_BYTES {
                *unchecked_bytes = 0;
                return has_room().then_some(()).ok_or(ErrorKind::StorageFull.into());
            }
        }
        Ok(())
    }

    /// About how much of the disk the entries so far will take.
    fn measure(&self) -> io::Result<u64> {
        let finished = self.written.keys.iter().chain(&self.written.values);
        let mut bytes: u64 = finished.map(Table::file_bytes).sum();
        for table in self.keys.iter().chain(self.values.iter().map(|(_, table)| table)) {
            bytes += table.measure()?;
        }
        Ok(bytes + self.last.as_ref().map_or(0, weight))
    }
}

/// A table that is being written. Its file is removed when it is dropped.
struct Unfinished {
    /// The mark of the writer's file.
    exclusive: Option<Exclusive>,
    writer: Option<Writer>,
    path: Option<PathBuf>,
    /// The uncompressed size.
    bytes: u64,
    sizes: Sizes,
}

impl Unfinished {
    fn write(
        &mut self,
        files: &Files,
        entry: InternalValue,
        ends_block: bool,
    ) -> lsm_tree::Result<()> {
        let steps = self.bytes / SYNC_BYTES;
        self.bytes += weight(&entry);
        let key = &entry.key.user_key;
        self.sizes.add(key, len_u64(key.len() + entry.value.len()));
        if ends_block {
            self.set_block_bytes(1);
        }
        self.writer.as_mut().expect("only `finish` takes the writer").write(entry)?;
        if ends_block {
            self.set_block_bytes(BLOCK_BYTES);
        }
        if self.bytes / SYNC_BYTES > steps
            && files.syncs_in_steps.load(Ordering::Relaxed)
            && let Some(path) = &self.path
        {
            // The writer does not expose its file.
            fs::File::open(path)?.sync_data()?;
        }
        Ok(())
    }

    /// About how long the file would be if it were finished now.
    fn measure(&self) -> io::Result<u64> {
        let file = fs::metadata(self.path.as_ref().expect("only `finish` takes the path"))?;
        Ok(self.bytes.min(file.len() + BUFFERED_BYTES + self.bytes / INDEX_RATIO))
    }

    fn set_block_bytes(&mut self, bytes: u32) {
        self.writer = self.writer.take().map(|writer| writer.use_data_block_size(bytes));
    }

    fn finish(mut self, files: &Files) -> lsm_tree::Result<Option<Table>> {
        let finished = self.writer.take().map_or(Ok(None), Writer::finish);
        self.exclusive = None;
        let Some((id, checksum)) = finished? else { return Ok(None) };
        let listed = Listed { id, checksum: checksum.into_u128(), seqno_offset: 0 };
        let table = files.open(listed, Some(std::mem::take(&mut self.sizes)))?;
        table.is_deleted.store(true, Ordering::Release);
        self.path = None;
        Ok(Some(table))
    }
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        self.writer = None;
        if let Some(path) = &self.path {
            // If this fails, the next start removes the file.
            let _: io::Result<()> = fs::remove_file(path);
        }
    }
}

/// A reference to a value that is stored in a value table under the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pointer {
    pub(super) generation: SeqNo,
    pub(super) len: u32,
}

impl Pointer {
    /// The pointer in an entry, if it holds one.
    pub(super) fn of(entry: &InternalValue) -> lsm_tree::Result<Option<Self>> {
        if entry.key.value_type != ValueType::Indirection {
            return Ok(None);
        }
        let decode = || {
            let (generation, len) = entry.value.split_first_chunk()?;
            let len = u32::from_be_bytes(len.try_into().ok()?);
            Some(Self { generation: u64::from_be_bytes(*generation), len })
        };
        decode().map(Some).ok_or(lsm_tree::Error::InvalidHeader("pointer to a value"))
    }

    fn encode(self) -> Vec<u8> {
        [&self.generation.to_be_bytes()[..], &self.len.to_be_bytes()].concat()
    }
}

/// Whether an entry's value belongs in a value table.
pub(super) fn is_large(entry: &InternalValue) -> bool {
    entry.value.len() >= LARGE_BYTES
}

/// About how many bytes an entry takes in a table without compression.
pub(super) fn weight(entry: &InternalValue) -> u64 {
    len_u64(entry.key.user_key.len() + entry.value.len() + ENTRY_BYTES)
}

/// The identity of the file that is now at a table's path; `None` if it cannot be opened.
pub(super) fn identity_on_disk(table: &Table) -> Option<Identity> {
    super::archive::sections(&mut fs::File::open(&*table.path).ok()?).ok()?;
    // The store's caches must not receive anything from another file.
    let cache = Arc::new(Cache::with_capacity_bytes(0));
    let recovery = (table.path.to_path_buf(), table.checksum(), 0, cache, None, false);
    lsm_tree::Table::recover.call_with(recovery).ok().as_ref().map(identity)
}

/// A value of this length or more is separated from its key. Where that is not allowed, it gets its
/// own block, so that reads of neighbouring keys do not load the value. The length is half of a
/// topic's largest block of records, so that merges do not rewrite full blocks.
pub(super) const LARGE_BYTES: usize = 16 << 10;
/// The size of a data block, which is the default of `lsm-tree`.
pub(super) const BLOCK_BYTES: u32 = 4096;
/// The most that a table's writer holds back: its buffer, and an incomplete block.
const BUFFERED_BYTES: u64 = 68 << 10;
/// The usual ratio of a table's uncompressed size to its index and filter, which are written last.
const INDEX_RATIO: u64 = 32;
/// The overhead of an entry in a table, including its share of the filter.
pub(super) const ENTRY_BYTES: usize = 8;
const TABLE_BYTES: u64 = 16 << 20;
/// The free space is checked after this many bytes.
const CHECK_BYTES: u64 = 512 << 10;
const SYNC_BYTES: u64 = 512 << 10;
const CACHE_BYTES: u64 = 4 << 20;
