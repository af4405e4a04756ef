//! Exports: the URL of a node.

#![expect(unsafe_code, reason = "dereferences C pointers")]

use libring::url::{NodeUrl, Setting, Value};
use serde_json::json;

use crate::error::Fault;
use crate::header::status::{self, ring_status_t};
use crate::header::types::{ring_bytes_t, ring_error_t};
use crate::sys::{guard, raw};

/// Parses a libring:// URL, for a binding. Writes JSON without a NUL to `out`, and its length to
/// `*len`. The key "masked" has the URL without its secrets. "settings" lists the options as arrays
/// of three: the option's name, the entry's name in "limits", "members" or "tags" or else null, and
/// the value. Times are in seconds. No error quotes a secret.
/// Ownership: none. `out` may be NULL if `capacity` is 0, and `err` may be NULL.
/// Threads: any, also in callbacks; checks whether the URL's directory exists.
/// Returns: RING_OK, RING_TOO_SMALL (call again with a capacity of `*len`), RING_INVALID (the URL
/// is malformed), RING_NOT_FOUND (the text is no URL at all, but perhaps a path or a name).
// SAFETY: the prefix `ring_` keeps the symbol unique.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_url_parse(
    url: ring_bytes_t,
    out: *mut u8,
    capacity: usize,
    len: *mut usize,
    err: *mut ring_error_t,
) -> ring_status_t {
    let parse = || {
        // SAFETY: the caller passes a readable view.
        let json = describe(unsafe { raw::bytes(url, "url")? })?;
        // SAFETY: the caller passes a writable pointer or NULL.
        unsafe { raw::write(len, json.len(), "len")? };
        if json.len() > capacity {
            return Err(Fault::new(status::RING_TOO_SMALL, "out: too small; `*len` has the size"));
        }
        raw::check_pointer(out, "out")?;
        // SAFETY: `out` is not NULL, and the caller guarantees `capacity` writable bytes.
        unsafe { out.copy_from_nonoverlapping(json.as_ptr(), json.len()) };
        Ok(())
    };
    guard::run(err, |_| (), parse)
}

fn describe(url: &[u8]) -> Result<String, Fault> {
    let is_meant = NodeUrl::is_meant(&String::from_utf8_lossy(url));
    let code = if is_meant { status::RING_INVALID } else { status::RING_NOT_FOUND };
    let text = str::from_utf8(url).map_err(|_| Fault::new(code, "it is not UTF-8"))?;
    let url = NodeUrl::parse(text).map_err(|error| Fault::new(code, error.problem))?;
    let settings: Vec<_> = url.settings().iter().map(to_json).collect();
    Ok(json!({ "masked": url.to_string(), "settings": settings }).to_string())
}

fn to_json(setting: &Setting) -> serde_json::Value {
    let value = match &setting.value {
        Value::Text(text) => json!(text),
        Value::Switch(is_on) => json!(is_on),
        Value::Count(count) => json!(count),
        Value::Seconds(seconds) => json!(seconds),
        Value::List(addresses) => json!(addresses),
    };
    json!([setting.option, setting.entry, value])
}
