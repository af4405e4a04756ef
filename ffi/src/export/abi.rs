//! Exports: the library's version, the names of statuses and operations, and key slots.

#![expect(unsafe_code, reason = "exported names")]

use std::ffi::c_char;

use libring::slot_of;

use crate::header::args::ring_op_info_t;
use crate::header::status::{self, ring_status_t};
use crate::header::status_table::STATUSES;
use crate::header::typed_status::{LIBRING_ABORTED, LIBRING_END};
use crate::header::types::{ring_bytes_t, ring_error_t};
use crate::op::table::Row;
use crate::sys::{error_text, guard, raw};

/// The ABI number of this header. The library's ring_abi() must return the same number.
pub const RING_ABI: u32 = 0;

/// Returns the library's ABI number, which a binding compares with RING_ABI.
/// Ownership: none.
/// Threads: any, also in callbacks; never blocks.
/// Returns: the number; never fails.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub extern "C" fn ring_abi() -> u32 {
    RING_ABI
}

/// Returns the library's version, such as "1.2.3".
/// Ownership: the string is static and NUL-terminated.
/// Threads: any, also in callbacks; never blocks.
/// Returns: the string; never fails.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub extern "C" fn ring_version() -> *const c_char {
    VERSION.as_ptr().cast()
}

/// Returns the name of a status code, such as "RING_TIMEOUT".
/// Ownership: the string is static and NUL-terminated.
/// Threads: any, also in callbacks; never blocks.
/// Returns: the name, or "RING_UNKNOWN_STATUS" for an unknown code.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub extern "C" fn ring_status_name(s: ring_status_t) -> *const c_char {
    let found = STATUSES.iter().find(|status| status.code == s);
    let otherwise = match s {
        LIBRING_END => "LIBRING_END\0",
        LIBRING_ABORTED => "LIBRING_ABORTED\0",
        _ => "RING_UNKNOWN_STATUS\0",
    };
    found.map_or(otherwise, |status| status.symbol).as_ptr().cast()
}

/// Returns the whole message of an error. A message of over 239 bytes loses its middle in
/// `err->text`, and each thread keeps the last such message. Any other error gives `err->text`.
/// Ownership: the string is NUL-terminated. It is valid as long as `err` is, until the thread
/// makes another call or exits. Pass only the thread's latest error.
/// Threads: the one that got the error, also in callbacks; never blocks.
/// Returns: the message, or "" for NULL; never fails.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_error_message(err: *const ring_error_t) -> *const c_char {
    if raw::check_pointer(err, "err").is_err() {
        return c"".as_ptr();
    }
    // SAFETY: the pointer is aligned and not NULL, and the caller passes a whole error.
    let text = unsafe { &(*err).text };
    error_text::whole(text).unwrap_or(text.as_ptr())
}

/// Describes the operation `op`, one of RING_OP_*. The codes of operations count up from 1.
/// Ownership: none.
/// Threads: any, also in callbacks; never blocks.
/// Returns: RING_OK, RING_NOT_FOUND (this release has no such operation), RING_INVALID.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_op_info(op: u32, out: *mut ring_op_info_t) -> ring_status_t {
    let describe = || {
        let Some(row) = u16::try_from(op).ok().and_then(Row::of) else {
            return Ok(status::RING_NOT_FOUND);
        };
        // SAFETY: the caller passes a writable pointer or NULL.
        unsafe { raw::write(out, row.info(), "out") }.map(|()| status::RING_OK)
    };
    guard::run_or(|fault| fault.code, describe)
}

/// Computes a key's slot, 0 to 65,535, as used in RING_EV_MOVE and RING_EV_STEAL. It is the same on
/// every member and in every language.
/// Ownership: none.
/// Threads: any, also in callbacks; never blocks.
/// Returns: the slot. An invalid view (NULL with a length) counts as the empty key.
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_slot(key: ring_bytes_t) -> u32 {
    guard::run_or(
        |_| u32::from(slot_of(b"")),
        || {
            // SAFETY: the caller passes a readable view.
            let key = unsafe { raw::bytes(key, "key")? };
            Ok(u32::from(slot_of(key)))
        },
    )
}

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), "\0");
