//! The constants and structs of the limits that the host program sets by name.

use super::types::ring_bytes_t;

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
    /// The limit's name, such as "history_bytes". ring_limit_info() lists the names.
    pub name: ring_bytes_t,
    /// The value, in the limit's unit and within its range. 0 does not select the default.
    pub value: u64,
}

/// The description of a limit, filled by ring_limit_info().
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_limit_info_t {
    /// The limit's name. The text is static, and not NUL-terminated.
    pub name: ring_bytes_t,
    /// RING_UNIT_COUNT, RING_UNIT_BYTES or RING_UNIT_NS.
    pub unit: u32,
    /// Reserved; 0.
    pub reserved: u32,
    /// The lowest value allowed.
    pub lowest: u64,
    /// The highest value allowed.
    pub highest: u64,
    /// The value that applies unless the host sets the limit.
    pub default_value: u64,
}
