//! Numbers, names and lists as messages show them. Public only for the command.

use std::time::Duration;

use ring_core::ids::{GroupId, MemberId};
use ring_core::ordered::OrdMap;
use ring_core::registry::Table;

use crate::logger::is_hidden;
use crate::node::view::Member;

/// The names of members, by id.
#[derive(Clone, Debug, Default)]
pub struct Names(pub OrdMap<MemberId, String>);

impl Names {
    /// The names of a cluster's members.
    pub fn of(members: &[Member]) -> Self {
        Self(members.iter().map(|m| (m.id, m.name.clone())).collect())
    }

    /// The names in the registry.
    pub fn of_table(table: &Table) -> Self {
        Self(table.members.iter().map(|m| (m.id, m.name.clone())).collect())
    }

    /// A member's name, or its id if the name is unknown.
    pub fn name(&self, member: MemberId) -> String {
        self.0.get(&member).cloned().unwrap_or_else(|| {
            if member.is_client() { String::from("a client") } else { member.to_string() }
        })
    }
}

/// Formats a size in bytes with a binary unit.
pub fn bytes(count: u64) -> String {
    for (unit, shift) in [("GiB", 30), ("MiB", 20), ("KiB", 10)] {
        let whole = count >> shift;
        if whole > 0 {
            let tenth = ((count - (whole << shift)) * 10) >> shift;
            return format!("{whole}.{tenth} {unit}");
        }
    }
    format!("{count} B")
}

/// Formats a duration with its two largest units.
pub fn span(time: Duration) -> String {
    let seconds = time.as_secs();
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{}.{}s", seconds, time.subsec_millis() / 100),
        (0, 0, _) => format!("{minutes}m{:02}s", seconds % 60),
        (0, _, _) => format!("{hours}h{minutes:02}m"),
        _ => format!("{days}d{hours:02}h"),
    }
}

/// Formats a count with its noun: `1 key`, `2 keys`.
pub fn count(number: usize, word: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {word}{plural}")
}

/// Formats the number of groups and the first few: `2 shards (registry, 1)`.
pub fn shards(groups: &[GroupId]) -> String {
    const SHOWN: usize = 8;
    let mut text = count(groups.len(), "shard");
    let number = |group: &GroupId| match *group {
        GroupId::DIRECTORY => String::from("registry"),
        group => group.0.to_string(),
    };
    let numbers: Vec<String> = groups.iter().take(SHOWN).map(number).collect();
    let more = if groups.len() > SHOWN { ", ..." } else { "" };
    text.push_str(&format!(" ({}{more})", numbers.join(", ")));
    text
}

/// Joins names with commas and "and".
pub fn all_of(names: &[&str]) -> String {
    match names {
        [] => String::from("nobody"),
        [one] => String::from(*one),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Formats any bytes on one line. Text is kept, with escapes for control and ambiguous characters;
/// other bytes become `\xNN`.
pub fn show(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text
            .chars()
            .flat_map(|c| {
                let plain = !is_hidden(c) && c != '\\';
                let escaped = if plain { None } else { Some(c.escape_default()) };
                plain.then_some(c).into_iter().chain(escaped.into_iter().flatten())
            })
            .collect(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}
