//! The options in a URL's query, and the syntax of their values.

use std::fmt;

use ring_core::config::{Limit, Unit};

use super::{ACCEPT, SCHEME, SECRETS, is_digits, leftovers, split_list, unescape};

/// One option of a URL, under the name that Python gives it. `Debug` omits the value, which may be
/// a secret.
#[derive(Clone, PartialEq)]
pub struct Setting {
    /// The name of the option, or of its table.
    pub option: &'static str,
    /// The name within the table `limits`, `members` or `tags`.
    pub entry: Option<String>,
    /// The value, without percent-encoding. Its range is checked when it is applied.
    pub value: Value,
}

/// The value of an option.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A name, an address, a path or a secret.
    Text(String),
    /// On or off.
    Switch(bool),
    /// A number of items or of bytes.
    Count(u64),
    /// A time; finite, and not negative.
    Seconds(f64),
    /// Addresses.
    List(Vec<String>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Text that the data directory keeps, or that other members compare.
    Name,
    Text,
    Switch,
    Count,
    Seconds,
    List,
}

impl Setting {
    pub(super) fn new(option: &'static str, value: Value) -> Self {
        Self { option, entry: None, value }
    }

    /// The name in the query, such as `timeout` or `limits.calls`.
    #[must_use]
    pub fn key(&self) -> String {
        match &self.entry {
            Some(entry) => format!("{}.{entry}", self.option),
            None => self.option.into(),
        }
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setting").field("key", &self.key()).finish_non_exhaustive()
    }
}

/// Parses `NAME=VALUE`, the option with this `number`. `is_new` is true if the URL would create a
/// member.
pub(super) fn parse(pair: &str, number: usize, is_new: bool) -> Result<Setting, String> {
    let unnamed = || format!("option number {number} is not written as NAME=VALUE");
    let (name, written) = pair.split_once('=').ok_or_else(unnamed)?;
    let subject = format!("option '{}'", name.escape_debug());
    if SECRETS.contains(&name) {
        return Err(format!(
            "{subject} is refused in the query, which other tools print; write {SCHEME}:SECRET@, \
             or in a rotation {SCHEME}:SECRET{ACCEPT}OTHER@"
        ));
    }
    let (option, entry, kind) = find(name).ok_or_else(|| {
        let names = OPTIONS.map(|(name, _)| name).join(", ");
        format!(
            "{subject} is unknown; the query takes limits.NAME, members.NAME, tags.NAME, {names}"
        )
    })?;
    let leftover = leftovers::find(written);
    if let Some(leftover) = leftover.filter(|_| is_new && kind == Kind::Name) {
        return Err(format!("{subject} {leftover}; {}", leftovers::REMEDY));
    }
    let value = unescape(written).and_then(|text| kind.parse(text).map_err(String::from));
    let value = value.map_err(|problem| {
        let cause = leftover.map(|it| format!(", but the value {it}")).unwrap_or_default();
        format!("{subject}: {problem}{cause}")
    })?;
    Ok(Setting { option, entry: entry.map(unescape).transpose()?, value })
}

/// The option, the entry and the kind of value that a name stands for.
pub(super) fn find(name: &str) -> Option<(&'static str, Option<&str>, Kind)> {
    match name.split_once('.') {
        Some(("limits", entry)) => {
            let is_time = Limit::named(entry)?.unit == Unit::Nanos;
            Some(("limits", Some(entry), if is_time { Kind::Seconds } else { Kind::Count }))
        }
        Some((table, entry)) => {
            let table = ["members", "tags"].into_iter().find(|known| *known == table)?;
            (!entry.is_empty()).then_some((table, Some(entry), Kind::Text))
        }
        None => OPTIONS.iter().find(|it| it.0 == name).map(|&(option, kind)| (option, None, kind)),
    }
}

impl Kind {
    fn parse(self, text: String) -> Result<Value, &'static str> {
        match self {
            Self::Name | Self::Text => Ok(Value::Text(text)),
            Self::List => Ok(Value::List(split_list(&text))),
            Self::Switch => match text.to_ascii_lowercase().as_str() {
                "true" | "1" => Ok(Value::Switch(true)),
                "false" | "0" => Ok(Value::Switch(false)),
                _ => Err("expected true or false"),
            },
            Self::Count => {
                let count = text.parse().ok().filter(|_| is_digits(&text));
                count.map(Value::Count).ok_or("expected a whole number")
            }
            Self::Seconds => {
                let is_decimal = text.split('.').all(is_digits) && !text.ends_with('.');
                let seconds = text.parse().ok().filter(|it: &f64| is_decimal && it.is_finite());
                seconds.map(Value::Seconds).ok_or("expected a number of seconds")
            }
        }
    }
}

/// The options outside the three tables.
pub(super) const OPTIONS: [(&str, Kind); 32] = [
    ("advertise", Kind::Text),
    ("client", Kind::Switch),
    ("cluster", Kind::Name),
    ("election_timeout", Kind::Seconds),
    ("expect", Kind::Count),
    ("gossip", Kind::Switch),
    ("hold_requests", Kind::Switch),
    ("insecure", Kind::Switch),
    ("join", Kind::List),
    ("keys", Kind::Text),
    ("leave_on_close", Kind::Seconds),
    ("listen", Kind::Text),
    ("log_level", Kind::Count),
    ("max_inflight", Kind::Count),
    ("memory", Kind::Switch),
    ("metrics", Kind::Text),
    ("name", Kind::Name),
    ("open_timeout", Kind::Seconds),
    ("probe_interval", Kind::Seconds),
    ("probe_timeout", Kind::Seconds),
    ("replace_after", Kind::Seconds),
    ("replace_if_damaged", Kind::Switch),
    ("replication", Kind::Count),
    ("shards", Kind::Count),
    ("shared", Kind::Switch),
    ("single_connection", Kind::Switch),
    ("suspicion_max", Kind::Count),
    ("suspicion_min", Kind::Count),
    ("sync_interval", Kind::Seconds),
    ("timeout", Kind::Seconds),
    ("weight", Kind::Count),
    ("zone", Kind::Name),
];
