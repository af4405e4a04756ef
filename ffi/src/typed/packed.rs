//! Reads the data of events, as the inline functions of `ring.h` do. The library has written that
//! data itself, so a missing part simply reads as empty.

use std::iter;

use libring::LogId;
use ring_core::ids::len_usize;

use crate::header::types::RING_FIELD_HEADER;

/// The bytes that are still to be read.
#[derive(Clone, Copy, Default)]
pub(super) struct Packed<'a>(pub(super) &'a [u8]);

/// The fields of a record, a job, a request or a response.
#[derive(Clone, Copy, Default)]
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

/// A record of a claim, or an item of a page.
#[derive(Clone, Copy, Default)]
pub(super) struct Record<'a> {
    pub(super) id: LogId,
    pub(super) fields: Fields<'a>,
    pub(super) body: &'a [u8],
}

impl<'a> Packed<'a> {
    pub(super) fn take(&mut self, len: u64) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len_usize(len).min(self.0.len()));
        self.0 = rest;
        taken
    }

    pub(super) fn u32(&mut self) -> u32 {
        self.take(4).try_into().map_or(0, u32::from_ne_bytes)
    }

    pub(super) fn u64(&mut self) -> u64 {
        self.take(8).try_into().map_or(0, u64::from_ne_bytes)
    }

    /// Reads a length of 64 bits, and as many bytes.
    pub(super) fn sized(&mut self) -> &'a [u8] {
        let len = self.u64();
        self.take(len)
    }

    pub(super) fn id(&mut self) -> LogId {
        LogId { ms: self.u64(), seq: self.u64() }
    }

    pub(super) fn record(&mut self) -> Record<'a> {
        let id = self.id();
        let len = self.u64();
        Record { id, fields: Fields(self.sized()), body: self.take(len) }
    }

    /// Reads elements to the end.
    pub(super) fn each<T>(mut self, read: fn(&mut Self) -> T) -> impl Iterator<Item = T> {
        iter::from_fn(move || (!self.0.is_empty()).then(|| read(&mut self)))
    }

    /// Reads a length of 32 bits, and as many bytes.
    fn short(&mut self) -> &'a [u8] {
        let len = self.u32();
        self.take(len.into())
    }
}

impl<'a> Fields<'a> {
    pub(super) fn find(self, kind: u32) -> Option<&'a [u8]> {
        self.all(kind).next()
    }

    /// The content of a field that consists of numbers.
    pub(super) fn numbers(self, kind: u32) -> Packed<'a> {
        Packed(self.find(kind).unwrap_or_default())
    }

    pub(super) fn headers(self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        self.all(RING_FIELD_HEADER).map(Packed).map(|mut header| (header.short(), header.0))
    }

    fn all(self, kind: u32) -> impl Iterator<Item = &'a [u8]> {
        let fields = Packed(self.0).each(|field| (field.u32(), field.short()));
        fields.filter(move |(found, _)| *found == kind).map(|(_, content)| content)
    }
}
