//! Iteration over one state of a mirror.

use std::{fmt, vec};

use bytes::Bytes;
use ring_core::ids::{Revision, len_u64, len_usize};
use ring_core::reader::MirrorCopy;
use ring_core::time::Instant;

use crate::partition::scan::{Item, Range};

/// The keys of one state of a [`Mirror`](super::Mirror), in order. It keeps that state in memory
/// until it is dropped.
#[derive(Clone)]
pub struct MirrorItems {
    copy: MirrorCopy,
    /// The start of the iteration. A later time could show part of a batch whose keys expire.
    began: Instant,
    /// The keys that follow `page`.
    rest: Range,
    /// The map's own iterator borrows it, so the keys are taken a few at a time.
    page: vec::IntoIter<(Bytes, Bytes, Revision)>,
}

impl MirrorItems {
    pub(super) fn new(copy: MirrorCopy, rest: Range, began: Instant) -> Self {
        Self { copy, began, rest, page: Vec::new().into_iter() }
    }

    /// The revision of the state.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.copy.revision
    }

    fn take_page(&mut self) {
        let Range { from, to, reverse, limit, .. } = &mut self.rest;
        let count = len_usize(limit.unwrap_or(PAGE_KEYS).min(PAGE_KEYS));
        let page = self.copy.page((from, to.as_deref()), *reverse, count, self.began);
        match page.last() {
            Some((last, ..)) if *reverse => *to = Some(last.clone()),
            Some((last, ..)) => *from = [&last[..], &[0]].concat().into(),
            None => {}
        }
        *limit = limit.map(|limit| limit - len_u64(page.len()));
        self.page = page.into_iter();
    }
}

impl Iterator for MirrorItems {
    type Item = Item;

    fn next(&mut self) -> Option<Item> {
        if self.page.len() == 0 {
            self.take_page();
        }
        self.page.next().map(|(key, value, revision)| Item { key, value, revision })
    }
}

impl fmt::Debug for MirrorItems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MirrorItems").field("revision", &self.revision()).finish_non_exhaustive()
    }
}

const PAGE_KEYS: u64 = 64;
