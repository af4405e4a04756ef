//! The limits that can be set by name in the configuration file, C, Node.js and Python.
//!
//! A limit is listed only if nodes may use different values for it. It must not affect the result
//! of applying a Raft entry, and no value in its range may produce a message that some release
//! cannot decode. The limits on keys and names are not listed. Their defaults are the maximum that
//! a shard stores, and a lower limit would make existing keys unreadable.

use alloc::format;
use alloc::string::{String, ToString};
use core::time::Duration;

use super::{ConfigError, Limits, Timers};
use crate::bounded::MEMBERS_MAX;
use crate::ids::{len_u64, len_usize};

/// A limit that is set by its name.
#[derive(Debug)]
pub struct Limit {
    /// The name of its field in [`Limits`] or [`Timers`].
    pub name: &'static str,
    /// The unit of its value.
    pub unit: Unit,
    /// The lowest value allowed.
    pub min: u64,
    /// The highest value allowed.
    pub max: u64,
    /// The nodes on which the limit has an effect.
    pub scope: Scope,
    /// The `what` field of each [`Refused`](crate::error::Refused) error that this limit causes.
    refusals: &'static [&'static str],
    read: fn(&Limits, &Timers) -> u64,
    write: fn(&mut Limits, &mut Timers, u64),
}

impl Limit {
    /// Looks up a limit by name.
    #[must_use]
    pub fn named(name: &str) -> Option<&'static Self> {
        LIMITS.iter().find(|limit| limit.name == name)
    }

    /// The limit that causes a refusal with this `what`, or `None` if that limit is fixed.
    pub(crate) fn behind(what: &str) -> Option<&'static Self> {
        LIMITS.iter().find(|limit| limit.refusals.contains(&what))
    }

    /// The limit's value in a configuration.
    #[must_use]
    pub fn value(&self, limits: &Limits, timers: &Timers) -> u64 {
        (self.read)(limits, timers)
    }

    /// The limit's default value.
    #[must_use]
    pub fn default_value(&self) -> u64 {
        self.value(&Limits::default(), &Timers::default())
    }

    /// Sets the limit in a configuration.
    ///
    /// # Errors
    /// The value is out of range; nothing has changed.
    pub fn set(
        &self,
        limits: &mut Limits,
        timers: &mut Timers,
        value: u64,
    ) -> Result<(), ConfigError> {
        if !(self.min..=self.max).contains(&value) {
            let problem = format!("{}: {}; {}", self.name, self.unit.show(value), self.allowed());
            return Err(ConfigError { field: "limits", problem });
        }
        (self.write)(limits, timers, value);
        Ok(())
    }

    /// The allowed range as text: "1KiB to 12MiB are allowed".
    #[must_use]
    pub fn allowed(&self) -> String {
        format!("{} to {} are allowed", self.unit.show(self.min), self.unit.show(self.max))
    }
}

/// The unit of a [`Limit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Items, such as calls or clients.
    Count,
    /// Bytes.
    Bytes,
    /// Nanoseconds.
    Nanos,
}

impl Unit {
    /// Formats a value in the syntax of the configuration file: `4096`, `8MiB`, `30s`.
    #[must_use]
    pub fn show(self, value: u64) -> String {
        let units: &[(&str, u64)] = match self {
            Self::Count => &[],
            Self::Bytes => &[("GiB", GIB), ("MiB", MIB), ("KiB", KIB)],
            Self::Nanos => &TIME_UNITS,
        };
        let whole = units.iter().find(|(_, size)| value > 0 && value.is_multiple_of(*size));
        whole.map_or_else(|| value.to_string(), |(unit, size)| format!("{}{unit}", value / size))
    }
}

/// The nodes on which a [`Limit`] has an effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The limit bounds the calls of the node that sets it, whether that is a member or a client.
    Caller,
    /// The limit bounds the work that a member does for other nodes, and has no effect on a client.
    Member,
    /// Caller and member each apply their own value.
    Both,
}

/// The type of a field behind a [`Limit`].
trait Field {
    fn to_value(&self) -> u64;
    fn from_value(value: u64) -> Self;
}

impl Field for usize {
    fn to_value(&self) -> u64 {
        len_u64(*self)
    }

    fn from_value(value: u64) -> Self {
        len_usize(value)
    }
}

impl Field for u64 {
    fn to_value(&self) -> u64 {
        *self
    }

    fn from_value(value: u64) -> Self {
        value
    }
}

impl Field for Duration {
    fn to_value(&self) -> u64 {
        u64::try_from(self.as_nanos()).unwrap_or(u64::MAX)
    }

    fn from_value(value: u64) -> Self {
        Self::from_nanos(value)
    }
}

macro_rules! table {
    ($($part:ident.$name:ident: $unit:ident, $min:expr, $max:expr, $scope:ident, $what:expr;)*) => {
        &[$(Limit {
            name: stringify!($name),
            unit: Unit::$unit,
            min: $min,
            max: $max,
            scope: Scope::$scope,
            refusals: &$what,
            read: |limits, timers| Parts { limits, timers }.$part.$name.to_value(),
            write: |limits, timers, value| {
                let parts = Parts { limits, timers };
                parts.$part.$name = Field::from_value(value);
            },
        }),*]
    };
}

/// Lets a row of `LIMITS` select `limits` or `timers` by name.
struct Parts<L, T> {
    limits: L,
    timers: T,
}

/// Every limit that can be set by name. Tests compare this list with the type declarations of the
/// Node.js and Python packages, and with the table in `docs/reference/configuration.md`.
pub static LIMITS: &[Limit] = table! {
    limits.value_bytes: Bytes, KIB, PAYLOAD_MAX, Caller, ["value", "body"];
    // A watch response never splits a batch, and a peer decodes at most 65,536 changes per
    // response.
    limits.batch_ops: Count, 1, 32_768, Caller, ["batch (operations)"];
    limits.batch_bytes: Bytes, KIB, PAYLOAD_MAX, Caller,
        ["batch", "transaction", "commit", "compare-and-set (both values)", "addition of jobs"];
    limits.calls: Count, 1, COUNT_MAX, Caller,
        ["the call table", "the lease and open-call table"];
    limits.calls_bytes: Bytes, KIB, MEMORY_MAX, Caller, ["the call buffer"];
    limits.cache_bytes: Bytes, 0, MEMORY_MAX, Caller, [];
    limits.requests: Count, 1, COUNT_MAX, Caller, ["the request table"];
    limits.requests_bytes: Bytes, KIB, MEMORY_MAX, Caller, ["the request buffer"];
    limits.tracks: Count, 1, COUNT_MAX, Caller, ["the handler and track table"];
    limits.body_bytes: Bytes, KIB, PAYLOAD_MAX, Both, ["body of a request or response"];
    limits.headers_bytes: Bytes, KIB, MIB, Both, ["size of the headers"];
    limits.streams: Count, 1, 1 << 20, Both, ["the stream table"];
    timers.cursor_ttl: Nanos, 100 * MILLISECOND, 3600 * SECOND, Both, [];
    limits.cursors: Count, 1, 65_536, Member, [];
    limits.reads: Count, 1, COUNT_MAX, Member, [];
    limits.response_bytes: Bytes, 1, GIB, Member, [];
    limits.history_bytes: Bytes, KIB, MEMORY_MAX, Member, [];
    limits.history_time: Nanos, SECOND, 7 * 86_400 * SECOND, Member, [];
    limits.watch_bytes: Bytes, KIB, MEMORY_MAX, Member, [];
    limits.handlers: Count, 1, COUNT_MAX, Member, [];
    limits.handlers_bytes: Bytes, KIB, MEMORY_MAX, Member, [];
    limits.clients: Count, 1, 1 << 20, Member, [];
    limits.members: Count, 1, 1024, Member, [];
    // The WAL is compacted in whole segments of 64 MiB.
    limits.log_bytes: Bytes, 128 * MIB, 4 * GIB, Member, [];
    limits.transfer_bytes: Bytes, 4 * KIB, 16 * GIB, Member, [];
};
const _: () = assert!(MEMBERS_MAX == 1024, "the highest value of `members`");

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
/// The largest payload. It leaves room for keys and headers in a message of 16 MiB.
const PAYLOAD_MAX: u64 = 12 * MIB;
const MEMORY_MAX: u64 = 64 * GIB;
const COUNT_MAX: u64 = 1 << 24;
const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1000 * MILLISECOND;
const TIME_UNITS: [(&str, u64); 6] = [
    ("d", 86_400 * SECOND),
    ("h", 3600 * SECOND),
    ("m", 60 * SECOND),
    ("s", SECOND),
    ("ms", MILLISECOND),
    ("ns", 1),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, validate};
    use crate::error::Refused;

    #[test]
    fn each_range_holds_its_default_and_only_valid_configurations() {
        for limit in LIMITS {
            for value in [limit.min, limit.default_value(), limit.max] {
                let mut config = Config::default();
                assert_eq!(limit.set(&mut config.limits, &mut config.timers, value), Ok(()));
                assert_eq!(limit.value(&config.limits, &config.timers), value);
                assert_eq!(validate(&config), Ok(()), "{} = {value}", limit.name);
            }
        }
    }

    #[test]
    fn a_value_out_of_range_changes_nothing_and_names_the_range() {
        for (name, value, problem) in [
            ("value_bytes", 13 * MIB, "value_bytes: 13MiB; 1KiB to 12MiB are allowed"),
            ("response_bytes", 0, "response_bytes: 0; 1 to 1GiB are allowed"),
            ("cursor_ttl", 1500, "cursor_ttl: 1500ns; 100ms to 1h are allowed"),
        ] {
            let (mut config, limit) = (Config::default(), Limit::named(name).unwrap());
            let error = limit.set(&mut config.limits, &mut config.timers, value).unwrap_err();
            assert_eq!((&*error.problem, config), (problem, Config::default()));
        }
    }

    #[test]
    fn a_refusal_advises_raising_only_a_limit_that_can_be_raised() {
        let text = |what, limit| Refused::TooLarge { what, len: limit + 1, limit }.to_string();
        assert_eq!(
            text("value", 2048),
            "value is too large: 2049 exceeds the limit of 2048 (limits.value_bytes): make it \
             smaller, or raise the limit on this node, to at most 12MiB"
        );
        assert!(text("batch", PAYLOAD_MAX).ends_with("(limits.batch_bytes): make it smaller"));
        assert_eq!(
            text("key", 65_536),
            "key is too large: 65537 exceeds the limit of 65536: make it smaller"
        );
    }
}
