//! Segments on the volume of a simulated host. The WAL thread writes and syncs in one turn, so a
//! crash loses whole groups of batches.

use std::io;

use ring_core::ids::{SegmentId, len_usize};
use ring_core::wal::segment_name;

use super::Disk;
use crate::sys::world::volume::Mount;

impl Disk for Mount {
    type File = SegmentId;

    fn create(&mut self, segment: SegmentId) -> io::Result<SegmentId> {
        self.with(|volume| volume.segments.insert(segment, Vec::new()));
        Ok(segment)
    }

    fn write(&mut self, segment: &mut SegmentId, bytes: &[u8], offset: u64) -> io::Result<()> {
        let range = len_usize(offset)..len_usize(offset) + bytes.len();
        self.with(|volume| {
            let file = volume.segments.entry(*segment).or_default();
            file.resize(file.len().max(range.end), 0);
            file[range].copy_from_slice(bytes);
        });
        Ok(())
    }

    fn trim(&mut self, segment: SegmentId, len: u64) -> io::Result<()> {
        self.with(|volume| volume.segments.entry(segment).or_default().truncate(len_usize(len)));
        Ok(())
    }

    fn sync(&mut self, _: &mut SegmentId) -> io::Result<()> {
        Ok(())
    }

    fn sync_names(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn remove(&mut self, below: SegmentId) -> io::Result<()> {
        self.with(|volume| volume.segments.retain(|id, _| *id >= below));
        Ok(())
    }

    fn show(&self, segment: Option<SegmentId>) -> String {
        self.path.join(segment.map(segment_name).unwrap_or_default()).display().to_string()
    }
}
