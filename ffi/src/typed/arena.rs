//! Owns the memory that the pointers in an operation or a result refer to.

use std::any::Any;
use std::ffi::c_char;
use std::ptr;

use super::types::libring_result_t;
use crate::header::types::ring_bytes_t;

/// Allocations that do not move until the arena is dropped.
#[derive(Default)]
pub(super) struct Arena {
    texts: Vec<Vec<u8>>,
    arrays: Vec<Box<dyn Any>>,
}

/// A result with its memory. The program gets a pointer to the first field.
#[repr(C)]
pub(super) struct OwnedResult {
    pub(super) fields: libring_result_t,
    pub(super) arena: Arena,
}

impl Arena {
    /// Copies bytes, and appends a NUL.
    pub(super) fn text(&mut self, bytes: impl AsRef<[u8]>) -> *const c_char {
        let copy = [bytes.as_ref(), &[0]].concat();
        let first = copy.as_ptr();
        self.texts.push(copy);
        first.cast()
    }

    /// Like [`Self::text`], with NULL for `None`.
    pub(super) fn optional(&mut self, bytes: Option<impl AsRef<[u8]>>) -> *const c_char {
        bytes.map_or(ptr::null(), |bytes| self.text(bytes))
    }

    pub(super) fn view(&mut self, bytes: &[u8]) -> ring_bytes_t {
        ring_bytes_t { ptr: self.text(bytes).cast(), len: bytes.len() }
    }

    /// Keeps an array. An empty one is NULL.
    pub(super) fn array<T: 'static>(&mut self, elements: Vec<T>) -> *const T {
        if elements.is_empty() {
            return ptr::null();
        }
        let first = elements.as_ptr();
        self.arrays.push(Box::new(elements));
        first
    }

    pub(super) fn keep<T: 'static>(&mut self, value: T) -> *const T {
        self.array(vec![value])
    }
}

impl OwnedResult {
    pub(super) fn build(fill: impl FnOnce(&mut Arena) -> libring_result_t) -> Box<Self> {
        let mut arena = Arena::default();
        Box::new(Self { fields: fill(&mut arena), arena })
    }

    /// Passes the result to the program, which frees it with libring_result_free().
    pub(super) fn into_raw(self: Box<Self>) -> *mut libring_result_t {
        Box::into_raw(self).cast()
    }
}
