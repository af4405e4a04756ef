//! Limits by name: the flag `--limits`, and the table `[limits]` of the configuration file.

use std::sync::OnceLock;

use libring::units::parse_limit;
use libring::{Limits, Options, Timers};
use ring_core::config::{LIMITS, Limit, Scope};

use crate::exit::warn;
use crate::flags::suggest::nearest;

/// A limit with a value in its range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    pub(crate) limit: &'static Limit,
    pub(crate) value: u64,
}

impl Setting {
    /// Reads `NAME=VALUE`.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let expected = "expected NAME=VALUE, like history_bytes=16MiB";
        let (name, value) = text.split_once('=').ok_or(expected)?;
        Self::of(find(name.trim())?, value)
    }

    /// Reads a value of a limit.
    pub(crate) fn of(limit: &'static Limit, text: &str) -> Result<Self, String> {
        parse_limit(limit, text).map(|value| Self { limit, value })
    }
}

/// Finds a limit by its name, spelled with hyphens or underscores.
pub(crate) fn find(name: &str) -> Result<&'static Limit, String> {
    let name = name.replace('-', "_");
    if ["key_bytes", "name_bytes"].contains(&&*name) {
        return Err(String::from("this limit is fixed: it is part of the format of stored data"));
    }
    Limit::named(&name).ok_or_else(|| {
        let names: Vec<&str> = LIMITS.iter().map(|limit| limit.name).collect();
        let hint = nearest(&name, &names).map(|name| format!("did you mean {name}? "));
        format!("unknown limit; {}Valid limits: {}", hint.unwrap_or_default(), names.join(", "))
    })
}

/// Installs the settings for this process; the last setting of a limit wins. Warns about each
/// setting that has no effect on this command.
pub(crate) fn install(settings: &[Setting], is_member: bool) {
    let (unused, remedy) = match is_member {
        true => (Scope::Caller, "it applies to the caller, so set it in each client"),
        false => (Scope::Member, "set it on members"),
    };
    let (mut limits, mut timers) = (Limits::default(), Timers::default());
    for Setting { limit, value } in settings {
        limit.set(&mut limits, &mut timers, *value).expect("a setting is in range");
        if limit.scope == unused {
            warn(&format!("limits.{} has no effect on this command: {remedy}", limit.name));
        }
    }
    INSTALLED.get_or_init(|| (limits, timers));
}

/// The default options of a node, with the limits of this process.
pub(crate) fn options() -> Options {
    let (limits, timers) = INSTALLED.get().cloned().unwrap_or_default();
    Options { limits, timers, ..Options::default() }
}

/// The maximum size, in bytes, of a value or record that this process sends.
pub(crate) fn value_bytes() -> usize {
    INSTALLED.get().map_or(Limits::default().value_bytes, |(limits, _)| limits.value_bytes)
}

static INSTALLED: OnceLock<(Limits, Timers)> = OnceLock::new();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_every_limit_with_its_default_range_and_scope() {
        let manual = include_str!("../../../docs/reference/configuration.md");
        let (_, table) = manual.split_once("| limit | default |").expect("it has the table");
        let rows: Vec<&str> = table.lines().skip(2).take_while(|row| !row.is_empty()).collect();
        assert_eq!(rows.len(), LIMITS.len());
        for (row, limit) in rows.iter().zip(LIMITS) {
            let values = [limit.default_value(), limit.min, limit.max];
            let [default, min, max] = values.map(|value| limit.unit.show(value));
            let scope = format!("{:?}", limit.scope).to_lowercase();
            let start = format!("| `{}` | {default} | {min} to {max} | {scope} |", limit.name);
            assert!(row.starts_with(&start), "{row}\n{start}");
            for (text, value) in [default, min, max].iter().zip(values) {
                assert_eq!(Setting::of(limit, text).map(|setting| setting.value), Ok(value));
            }
        }
    }
}
