//! Lists the readable data blocks of a table that may be too damaged to open.
//!
//! The blocks are read in sequence. The other sections are optional: the index and the metadata
//! bound the keys of a bad block, and the filter shows that a key is not among them.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use lsm_tree::coding::Decode;
use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::table::filter::block::FilterBlock;
use lsm_tree::table::{Block, DataBlock, IndexBlock, KeyedBlockHandle};
use lsm_tree::{CompressionType, InternalValue, SeqNo, UserKey};
use ring_core::ids::len_usize;

use crate::store::archive::{self, Flaw, HEADER_LEN, Section};
use crate::store::long;
use crate::store::manifest::{Identity, Listed};
use crate::store::tables::{cause, may_be_damage};
use crate::store::uncached::{Uncached, is_eio};

/// What is readable in one table.
#[derive(Default)]
pub(super) struct Blocks {
    /// The place and the last key of each sound data block.
    pub(super) sound: Vec<(Range<u64>, UserKey)>,
    /// The first key and the sequence number of the first readable entry.
    pub(super) first: Option<(UserKey, SeqNo)>,
    pub(super) gaps: Vec<Gap>,
    pub(super) filter: Option<FilterBlock>,
    /// Each ends a sentence that begins with the file's path.
    pub(super) problems: Vec<String>,
}

/// The keys that unreadable bytes may hold. `None` is a bound that the table does not show.
#[derive(Default)]
pub(super) struct Gap {
    pub(super) from: Option<Vec<u8>>,
    pub(super) to: Option<Vec<u8>>,
}

/// The sections after the data, as far as they are readable.
#[derive(Default)]
struct Frame {
    data_end: Option<u64>,
    index: Vec<KeyedBlockHandle>,
    metadata: Option<DataBlock>,
}

impl Blocks {
    /// Reads a whole table. Fails only for an error that is no damage.
    pub(super) fn read(
        path: &Path,
        listed: Listed,
        identity: Option<Identity>,
    ) -> lsm_tree::Result<Self> {
        let mut file = match Uncached::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::lost("is gone")),
            Err(error) if is_eio(&error) => {
                return Ok(Self::lost(&format!("cannot be opened ({error})")));
            }
            opened => opened?,
        };
        let mut blocks = Self::default();
        let frame = blocks.read_frame(&mut file)?;
        blocks.read_data(&mut file, &frame)?;
        let is_foreign = if blocks.problems.is_empty() {
            file.rewind()?;
            archive::checksum(&mut file)? != listed.checksum
        } else {
            let created_at = frame.property("created_at").and_then(|it| it.try_into().ok());
            let both = created_at.map(u128::from_le_bytes).zip(identity);
            both.is_some_and(|(found, listed)| found != listed.created_at)
        };
        Ok(if is_foreign { Self::lost(FOREIGN) } else { blocks })
    }

    fn lost(problem: &str) -> Self {
        Self { gaps: vec![Gap::default()], problems: vec![problem.into()], ..Self::default() }
    }

    fn read_frame(&mut self, file: &mut Uncached) -> io::Result<Frame> {
        let (sections, checked) = match archive::sections(file) {
            Ok(sections) => (sections.clone(), archive::check_table(file, &sections, false)),
            Err(flaw) => (Vec::new(), Err(flaw)),
        };
        match checked {
            Ok(()) => {}
            Err(Flaw::Damaged { at, what }) => self.note(at, what),
            Err(Flaw::Io(error)) if is_eio(&error) => {
                self.note(file.stream_position()?, &error.to_string());
            }
            Err(Flaw::Io(error)) => return Err(error),
        }
        let find = |name: &str| {
            let is_it = |(its, _): &&Section| its == name.as_bytes();
            sections.iter().find(is_it).map(|(_, range)| range)
        };
        let mut block = |offset: u64| {
            file.seek(SeekFrom::Start(offset)).ok()?;
            Block::from_reader(file, CompressionType::None).ok()
        };
        let handles = |block: Block| -> Vec<KeyedBlockHandle> {
            let index = IndexBlock::new(block);
            index.iter().map(|item| item.materialize(index.as_slice())).collect()
        };
        let mut index = find("tli").and_then(|it| block(it.start)).map(handles).unwrap_or_default();
        // Older releases wrote indexes and filters of two levels.
        if find("index").is_some() {
            index =
                index.iter().filter_map(|part| block(*part.offset())).flat_map(handles).collect();
        }
        let filter = find("filter").filter(|_| find("filter_tli").is_none());
        self.filter = filter.and_then(|it| block(it.start)).map(FilterBlock::new);
        let metadata = find("meta").and_then(|it| block(it.start)).map(DataBlock::new);
        Ok(Frame { data_end: find("data").map(|it| it.end), index, metadata })
    }

    fn read_data(&mut self, file: &mut Uncached, frame: &Frame) -> lsm_tree::Result<()> {
        let mut from = frame.property("key#min");
        let mut offset = 0;
        while frame.data_end.is_none_or(|end| offset < end) {
            file.seek(SeekFrom::Start(offset))?;
            let header = Header::decode_from(file);
            // The index follows the data.
            let is_index = |header: &Header| header.block_type == BlockType::Index;
            if frame.data_end.is_none() && header.as_ref().is_ok_and(is_index) {
                break;
            }
            let listed = frame.index.binary_search_by_key(&offset, |it| *it.offset());
            let listed = listed.ok().map(|at| &frame.index[at]);
            let len = header.as_ref().ok().map(|it| HEADER_LEN + u64::from(it.data_length));
            let len = listed.map(|it| u64::from(it.size())).or(len);
            let place = offset..offset + len.unwrap_or(0);
            match header.and_then(|_| read_uncached(file, &place)) {
                Ok(entries) => from = Some(self.add_sound(place, &entries)),
                Err(error) if may_be_damage(&error) => {
                    let to = listed.map(|it| long::after(it.end_key()));
                    self.add_gap(Gap { from: from.clone(), to: to.clone() }, offset, &error);
                    from = to.or(from);
                }
                Err(error) => return Err(error),
            }
            let Some(len) = len else { break };
            offset += len;
        }
        if let Some(gap) = self.gaps.last_mut().filter(|gap| gap.to.is_none()) {
            gap.to = frame.property("key#max").map(|last| long::after(&last));
        }
        Ok(())
    }

    /// Returns the first key after the block.
    fn add_sound(&mut self, place: Range<u64>, entries: &[InternalValue]) -> Vec<u8> {
        let (first, last) = (&entries[0].key, &entries[entries.len() - 1].key.user_key);
        // The bad block may end with a newer version of this block's first key.
        if let Some(gap) = self.gaps.last_mut().filter(|gap| gap.to.is_none()) {
            gap.to = Some(long::after(&first.user_key));
        }
        // A copy, because the key would keep its whole block in memory.
        self.first.get_or_insert_with(|| (first.user_key[..].into(), first.seqno));
        self.sound.push((place, last[..].into()));
        long::after(last)
    }

    fn add_gap(&mut self, gap: Gap, offset: u64, error: &lsm_tree::Error) {
        match self.gaps.last_mut().filter(|last| last.to.is_none() || last.to == gap.from) {
            Some(last) => last.to = gap.to,
            None => {
                self.gaps.push(gap);
                self.note(offset, &cause(error));
            }
        }
    }

    fn note(&mut self, offset: u64, cause: &str) {
        self.problems.push(format!("is damaged at byte {offset} ({cause})"));
    }
}

impl Frame {
    fn property(&self, name: &str) -> Option<Vec<u8>> {
        Some(self.metadata.as_ref()?.point_read(name.as_bytes(), SeqNo::MAX)?.value.to_vec())
    }
}

/// The entries of a block that was sound on the disk.
pub(super) fn read(path: &Path, place: &Range<u64>) -> lsm_tree::Result<Vec<InternalValue>> {
    let mut bytes = vec![0; len_usize(place.end - place.start)];
    let cached = File::open(path)?.read_exact_at(&mut bytes, place.start);
    let cached = cached.map_err(Into::into).and_then(|()| decode(&bytes));
    cached.or_else(|_| read_uncached(&mut Uncached::open(path)?, place))
}

fn read_uncached(file: &mut Uncached, place: &Range<u64>) -> lsm_tree::Result<Vec<InternalValue>> {
    let mut bytes = Vec::new();
    file.seek(SeekFrom::Start(place.start))?;
    file.take(place.end - place.start).read_to_end(&mut bytes)?;
    decode(&bytes)
}

/// Decodes a data block without the table's metadata, which names the compression. A plain block
/// begins with the type of a value, which is below 16. An lz4 block cannot, because the upper half
/// of its first byte counts the literals that must precede the first match.
fn decode(mut bytes: &[u8]) -> lsm_tree::Result<Vec<InternalValue>> {
    let is_compressed = bytes.get(len_usize(HEADER_LEN)).is_some_and(|first| *first >= 16);
    let codec = if is_compressed { CompressionType::Lz4 } else { CompressionType::None };
    let block = Block::from_reader(&mut bytes, codec)?;
    if block.header.block_type != BlockType::Data {
        return Err(lsm_tree::Error::InvalidHeader("data block"));
    }
    let block = DataBlock::new(block);
    Ok(block.iter().map(|item| item.materialize(block.as_slice())).collect())
}

const FOREIGN: &str = "is not the file that the list of tables names";
