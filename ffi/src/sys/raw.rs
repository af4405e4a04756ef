//! Functions that dereference the host program's pointers. They check for NULL, alignment, sizes
//! and lengths. The host must guarantee what they cannot check: that a pointer points to valid
//! memory of its type.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use std::mem::{align_of, offset_of, size_of};

use super::error_text;
use crate::error::Fault;
use crate::header::args::ring_arg_t;
use crate::header::backup::ring_backup_t;
use crate::header::keys::ring_write_options_t;
use crate::header::limits::ring_limit_t;
use crate::header::sans_io::{ring_core_options_t, ring_file_t, ring_input_t};
use crate::header::simulation::{ring_fault_t, ring_sim_options_t};
use crate::header::topic::{ring_proc_options_t, ring_proc_t};
use crate::header::types::{
    ring_bytes_t, ring_change_t, ring_cq_options_t, ring_error_t, ring_op_t, ring_options_t,
    ring_pair_t, ring_step_t, ring_stream_t,
};

/// A struct that the host fills. It starts with its size as a `u32`, and every bit pattern is
/// valid.
///
/// # Safety
/// The type must be `repr(C)`, start with its size as a `u32`, and be valid for every bit pattern.
pub(crate) unsafe trait Sized32: Copy {}

// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_cq_options_t {}
// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_options_t {}
// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_op_t {}
// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_core_options_t {}
// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_input_t {}
// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_fault_t {}
// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_sim_options_t {}
// SAFETY: `size` comes first, and the integers and nullable pointers accept any bits.
unsafe impl Sized32 for ring_backup_t {}

/// Reads a struct that the host filled. In a longer struct of a later version, the unknown fields
/// must be zero.
///
/// # Safety
/// `from` is NULL, or points to at least four readable bytes, and to as many bytes as its `size`
/// field states.
pub(crate) unsafe fn read<T: Sized32>(from: *const T, what: &'static str) -> Result<T, Fault> {
    check_pointer(from, what)?;
    // SAFETY: not NULL and aligned; the caller guarantees four valid bytes.
    let size = unsafe { from.cast::<u32>().read() };
    let size = usize::try_from(size).unwrap_or(usize::MAX);
    if size < size_of::<T>() {
        return Err(Fault::invalid(format!(
            "{what}: its size, {size}, is too small: set it to sizeof({what}), at least {}, or \
             recompile the program with this release's header",
            size_of::<T>()
        )));
    }
    if size > SIZE_MAX {
        return Err(Fault::invalid(format!("{what}: its size is not plausible")));
    }
    // SAFETY: the caller guarantees `size` readable bytes, and `size` exceeds the size of `T`.
    let tail = unsafe {
        let end = from.cast::<u8>().add(size_of::<T>());
        std::slice::from_raw_parts(end, size - size_of::<T>())
    };
    if tail.iter().any(|byte| *byte != 0) {
        let text = format!("{what}: it has fields that this version of libring does not know");
        return Err(Fault::invalid(text));
    }
    // SAFETY: `size_of::<T>()` bytes are readable and aligned, and any bit pattern is valid.
    Ok(unsafe { from.read() })
}

/// The bytes of a *view*, which is a pointer and a length.
///
/// # Safety
/// The view is empty, or its bytes are readable and do not change while the result is used.
pub(crate) unsafe fn bytes<'a>(view: ring_bytes_t, what: &'static str) -> Result<&'a [u8], Fault> {
    if view.len == 0 {
        return Ok(&[]);
    }
    if view.ptr.is_null() {
        return Err(Fault::invalid(format!("{what}: NULL, but its length is not 0")));
    }
    if isize::try_from(view.len).is_err() {
        return Err(Fault::invalid(format!("{what}: its length is not plausible")));
    }
    // SAFETY: the pointer is not NULL, and the length fits in memory. The caller guarantees that
    // the bytes are readable and do not change.
    Ok(unsafe { std::slice::from_raw_parts(view.ptr, view.len) })
}

/// The text of a view.
///
/// # Safety
/// As for [`bytes`].
pub(crate) unsafe fn text<'a>(view: ring_bytes_t, what: &'static str) -> Result<&'a str, Fault> {
    // SAFETY: the caller guarantees that the view is readable.
    let bytes = unsafe { bytes(view, what)? };
    std::str::from_utf8(bytes).map_err(|_| Fault::invalid(format!("{what}: not UTF-8")))
}

/// An element type of the host's arrays.
///
/// # Safety
/// Every bit pattern is valid, and the type is `repr(C)`.
pub(crate) unsafe trait Plain: Copy {}

// SAFETY: a raw pointer and an integer accept any bits.
unsafe impl Plain for ring_bytes_t {}
// SAFETY: integers and views accept any bits.
unsafe impl Plain for ring_change_t {}
// SAFETY: integers and views accept any bits.
unsafe impl Plain for ring_step_t {}
// SAFETY: integers and views accept any bits.
unsafe impl Plain for ring_proc_t {}
// SAFETY: all fields are integers.
unsafe impl Plain for ring_proc_options_t {}
// SAFETY: integers and raw pointers accept any bits.
unsafe impl Plain for ring_write_options_t {}
// SAFETY: its fields are views, which accept any bits.
unsafe impl Plain for ring_pair_t {}
// SAFETY: integers and views accept any bits.
unsafe impl Plain for ring_arg_t {}
// SAFETY: integers and views accept any bits.
unsafe impl Plain for ring_limit_t {}
// SAFETY: integers and views accept any bits.
unsafe impl Plain for ring_stream_t {}
// SAFETY: integers and views accept any bits.
unsafe impl Plain for ring_file_t {}

/// Borrows an array from the host, and refuses one with more than `most` elements.
///
/// # Safety
/// The array is empty, or its elements are readable and do not change while the result is used.
pub(crate) unsafe fn array<'a, T: Plain>(
    first: *const T,
    len: usize,
    most: usize,
    what: &'static str,
) -> Result<&'a [T], Fault> {
    if len == 0 {
        return Ok(&[]);
    }
    check_pointer(first, what)?;
    if len > most {
        return Err(Fault::invalid(format!("{what}: {len} elements exceed the limit of {most}")));
    }
    // SAFETY: the pointer is aligned and not NULL, and `most` elements fit in memory. The caller
    // guarantees that the elements are readable and do not change.
    Ok(unsafe { std::slice::from_raw_parts(first, len) })
}

/// Writes a result through an out pointer.
///
/// # Safety
/// `out` is NULL, or is valid for a `T` and not used concurrently.
pub(crate) unsafe fn write<T>(out: *mut T, value: T, what: &'static str) -> Result<(), Fault> {
    check_pointer(out, what)?;
    // SAFETY: not NULL and aligned; the caller guarantees that `out` is writable. `write` drops
    // nothing.
    unsafe { out.write(value) };
    Ok(())
}

/// Like [`write`], but ignores NULL.
///
/// # Safety
/// As for [`write`].
pub(crate) unsafe fn offer<T>(out: *mut T, value: T) {
    if check_pointer(out, "").is_ok() {
        // SAFETY: not NULL and aligned; the caller guarantees that `out` is writable.
        unsafe { out.write(value) };
    }
}

/// Rejects NULL and misaligned pointers.
pub(crate) fn check_pointer<T>(pointer: *const T, what: &'static str) -> Result<(), Fault> {
    if pointer.is_null() {
        return Err(Fault::invalid(format!("{what}: NULL")));
    }
    if !pointer.addr().is_multiple_of(align_of::<T>()) {
        return Err(Fault::invalid(format!("{what}: not aligned")));
    }
    Ok(())
}

/// Writes a failure to the host's `ring_error_t`. Writes nothing if the struct's `size` is too
/// small.
///
/// # Safety
/// `to` is NULL, or points to at least four writable bytes, and to as many bytes as its `size`
/// field states.
pub(crate) unsafe fn write_error(to: *mut ring_error_t, fault: &Fault) {
    if check_pointer(to, "").is_err() {
        return;
    }
    // SAFETY: not NULL and aligned; the caller guarantees four valid bytes.
    let size = unsafe { to.cast::<u32>().read() };
    let size = usize::try_from(size).unwrap_or(usize::MAX);
    if size < size_of::<ring_error_t>() {
        return;
    }
    let text = error_text::fit(&fault.text);
    // SAFETY: at least a `ring_error_t` is writable there.
    unsafe {
        to.byte_add(offset_of!(ring_error_t, code)).cast::<i32>().write(fault.code);
        to.byte_add(offset_of!(ring_error_t, detail)).cast::<u64>().write(fault.detail);
        to.byte_add(offset_of!(ring_error_t, text)).cast::<error_text::Text>().write(text);
    }
}

/// An upper bound on the size of any struct in `ring.h`, in any version.
const SIZE_MAX: usize = 4096;

impl ring_bytes_t {
    /// A view of bytes that the library lends.
    pub(crate) fn lend(bytes: &[u8]) -> Self {
        if bytes.is_empty() {
            return Self { ptr: std::ptr::null(), len: 0 };
        }
        Self { ptr: bytes.as_ptr(), len: bytes.len() }
    }
}

#[cfg(test)]
mod tests;
