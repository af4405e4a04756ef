//! Exports: the limits that a host sets by name.

#![expect(unsafe_code, reason = "pointers of C")]

use libring::Options;
use ring_core::config::{LIMITS, Limit, Scope, Unit};
use ring_core::ids::len_usize;

use crate::fault::Fault;
use crate::guard;
use crate::raw;
use crate::status::{self, ring_status_t};
use crate::types::ring_bytes_t;

/// The value of a limit is a number of items.
pub const RING_UNIT_COUNT: u32 = 1;
/// The value of a limit is a number of bytes.
pub const RING_UNIT_BYTES: u32 = 2;
/// The value of a limit is a time in nanoseconds.
pub const RING_UNIT_NS: u32 = 3;

/// A limit with its value, for `limits` of ring_options_t.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_limit_t {
    /// Its name, such as "history_bytes". ring_limit_info() lists the names.
    pub name: ring_bytes_t,
    /// Its value, in the unit and the range of the limit. 0 does not stand for the default.
    pub value: u64,
}

/// The description of a limit, filled by ring_limit_info().
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_limit_info_t {
    /// Its name. The text is static, and not NUL-terminated.
    pub name: ring_bytes_t,
    /// RING_UNIT_COUNT, RING_UNIT_BYTES or RING_UNIT_NS.
    pub unit: u32,
    /// 0.
    pub reserved: u32,
    /// The lowest value allowed.
    pub lowest: u64,
    /// The highest value allowed.
    pub highest: u64,
    /// Its value unless it is set.
    pub default_value: u64,
}

/// Describes the limit at `index`, counted from 0. The order may change between releases.
/// Owns nothing.
/// Any thread, also in callbacks; never blocks.
/// RING_OK, RING_NOT_FOUND (`index` is past the last limit), RING_INVALID.
// SAFETY: as for ring_abi().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ring_limit_info(index: u32, out: *mut ring_limit_info_t) -> ring_status_t {
    let describe = || {
        let Some(limit) = LIMITS.get(len_usize(u64::from(index))) else {
            return Ok(status::RING_NOT_FOUND);
        };
        let info = ring_limit_info_t {
            name: ring_bytes_t::lend(limit.name.as_bytes()),
            unit: match limit.unit {
                Unit::Count => RING_UNIT_COUNT,
                Unit::Bytes => RING_UNIT_BYTES,
                Unit::Nanos => RING_UNIT_NS,
            },
            reserved: 0,
            lowest: limit.min,
            highest: limit.max,
            default_value: limit.default_value(),
        };
        // SAFETY: the caller's place for the description.
        unsafe { raw::write(out, info, "out") }.map(|()| status::RING_OK)
    };
    guard::run_or(|fault| fault.code, describe)
}

/// Sets the host's limits in `options`.
///
/// # Safety
/// The limits are readable, and so are their names.
pub(crate) unsafe fn read(
    first: *const ring_limit_t,
    len: usize,
    options: &mut Options,
) -> Result<(), Fault> {
    let mut seen = Vec::new();
    // SAFETY: the caller's.
    for given in unsafe { raw::array(first, len, GIVEN_MAX, "limits")? } {
        // SAFETY: the caller's.
        let name = unsafe { raw::text(given.name, "limits: a name")? };
        let Some(limit) = Limit::named(name) else {
            let text = format!("limits: unknown name {name:?}; ring_limit_info() lists the names");
            return Err(Fault::invalid(text));
        };
        if seen.contains(&name) {
            return Err(Fault::invalid(format!("limits: {name} is given twice; give it once")));
        }
        seen.push(name);
        limit.set(&mut options.limits, &mut options.timers, given.value)?;
    }
    Ok(())
}

/// Logs each limit that a client has changed although only members apply it.
pub(crate) fn warn_of_unused(options: &Options) {
    for limit in LIMITS.iter().filter(|limit| options.client && limit.scope == Scope::Member) {
        if limit.value(&options.limits, &options.timers) != limit.default_value() {
            tracing::warn!("limits.{} has no effect on a client: set it on members", limit.name);
        }
    }
}

/// Far more than there are names.
const GIVEN_MAX: usize = 4096;
