//! Identifiers of topics, records and claims, with their text forms for users and bindings.

use alloc::string::String;
use core::fmt;
use core::str::FromStr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::Refused;
use crate::shard::transaction::is_name;

/// Identifies a record within its topic, or a job within its queue. Its text form is `{ms}-{seq}`,
/// which `parse` accepts.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[doc(alias = "RecordId")]
pub struct LogId {
    /// Milliseconds since 1970, by the shard leader's clock. It never decreases within a topic.
    pub ms: u64,
    /// The sequence number of the record in its topic, from 0 and without gaps.
    pub seq: u64,
}

/// Identifies a scheduled record within its topic, until it is appended. Its text form is
/// `{due_ms}-{number}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScheduleId {
    /// When the record is due, in milliseconds since 1970.
    pub due_ms: u64,
    /// The record's sequence number among the topic's scheduled records.
    pub number: u64,
}

/// A position in a topic. It need not match an existing record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Position {
    /// The record with this id. The text form is `{ms}-{seq}`.
    Id(LogId),
    /// All records with this timestamp in milliseconds. The text form is `{ms}`.
    Ms(u64),
    /// The record with this sequence number. The text form is `:{seq}`.
    Seq(u64),
}

/// The starting position of a new proc.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Offset {
    /// `>`: the first retained record.
    #[default]
    All,
    /// `$>`: the first record appended after the proc was created.
    Live,
    /// The first record after this position, which may be in the future.
    After(Position),
}

/// Identifies one claim of a proc. It stays unique even if the proc is recreated under the same
/// name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ClaimId {
    /// The sequence number of the proc among all procs created for the topic. The top bit is set
    /// for a shared proc.
    pub proc: u64,
    /// The claim's number within the proc, from 1.
    pub number: u64,
}

/// A token with which any node can end a claim. Its text form is `{proc}.{number}.{name}@{topic}`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClaimToken {
    /// The topic.
    pub topic: Bytes,
    /// The name of the proc.
    pub name: Bytes,
    /// The claim.
    pub id: ClaimId,
}

impl LogId {
    /// Returns the id of the record `places` positions later in the same append.
    #[must_use]
    pub fn plus(self, places: u64) -> Self {
        Self { seq: self.seq.saturating_add(places), ..self }
    }
}

impl ScheduleId {
    /// Returns the id of the record `places` positions later among those scheduled together.
    #[must_use]
    pub fn plus(self, places: u64) -> Self {
        Self { number: self.number.saturating_add(places), ..self }
    }
}

impl ClaimId {
    /// The bit of `proc` that marks a shared proc.
    pub(super) const SHARED: u64 = 1 << 63;

    /// Whether this is a claim of a shared proc.
    #[must_use]
    pub fn is_shared(self) -> bool {
        self.proc & Self::SHARED != 0
    }
}

impl Offset {
    /// Whether a new record with this id is after the offset.
    #[must_use]
    pub fn takes(self, id: LogId) -> bool {
        match self {
            Self::All | Self::Live => true,
            Self::After(Position::Id(last)) => id > last,
            Self::After(Position::Ms(ms)) => id.ms > ms,
            Self::After(Position::Seq(seq)) => id.seq > seq,
        }
    }
}

/// Whether this is a valid topic name: `[a-zA-Z0-9_.:-]+`, optionally preceded by `{partition}`.
#[must_use]
pub fn is_topic(name: &[u8]) -> bool {
    let own = without_partition(name);
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-.:".contains(byte);
    is_name(name) && !own.is_empty() && own.iter().all(is_plain)
}

/// Whether a topic name has a character that entry versions before 6 do not allow.
pub(super) fn needs_version_6(name: &[u8]) -> bool {
    without_partition(name).iter().any(|byte| b".:".contains(byte))
}

fn without_partition(name: &[u8]) -> &[u8] {
    match (name.first(), name.iter().position(|&byte| byte == b'}')) {
        (Some(b'{'), Some(end @ 2..)) => &name[end + 1..],
        _ => name,
    }
}

/// Whether this is a valid name for a proc or a subscription.
#[must_use]
pub fn is_proc(name: &[u8]) -> bool {
    is_name(name) && !name.iter().any(|byte| *byte == b'@' || byte.is_ascii_control())
}

/// Whether this is the name of a *subscription*: a temporary proc that expires with its lease, and
/// cannot be looked up by name alone.
#[must_use]
pub fn is_subscription(name: &[u8]) -> bool {
    name.starts_with(b"~")
}

/// A command's outcome carries the id of a scheduled record as a `LogId`.
impl From<LogId> for ScheduleId {
    fn from(LogId { ms, seq }: LogId) -> Self {
        Self { due_ms: ms, number: seq }
    }
}

impl fmt::Display for ScheduleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.due_ms, self.number)
    }
}

impl FromStr for ScheduleId {
    type Err = Refused;

    fn from_str(text: &str) -> Result<Self, Refused> {
        let Ok(Position::Id(id)) = text.parse() else {
            return Err(Refused::Invalid { what: "a schedule id: write DUE-NUMBER" });
        };
        Ok(id.into())
    }
}

impl From<LogId> for Position {
    fn from(id: LogId) -> Self {
        Self::Id(id)
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Ms(ms) => write!(f, "{ms}"),
            Self::Seq(seq) => write!(f, ":{seq}"),
        }
    }
}

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str(">"),
            Self::Live => f.write_str("$>"),
            Self::After(position) => position.fmt(f),
        }
    }
}

impl fmt::Display for ClaimToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [name, topic] = [&self.name, &self.topic].map(|name| String::from_utf8_lossy(name));
        write!(f, "{}.{}.{name}@{topic}", self.id.proc, self.id.number)
    }
}

impl FromStr for LogId {
    type Err = Refused;

    fn from_str(text: &str) -> Result<Self, Refused> {
        let Ok(Position::Id(id)) = text.parse() else {
            return Err(Refused::Invalid { what: "the id of a job or a record: write MS-SEQ" });
        };
        Ok(id)
    }
}

impl FromStr for Position {
    type Err = Refused;

    fn from_str(text: &str) -> Result<Self, Refused> {
        let position = match (text.strip_prefix(':'), text.split_once('-')) {
            (Some(seq), _) => number(seq).map(Self::Seq),
            (None, Some((ms, seq))) => {
                number(ms).zip(number(seq)).map(|(ms, seq)| Self::Id(LogId { ms, seq }))
            }
            (None, None) => number(text).map(Self::Ms),
        };
        position.ok_or(Refused::Invalid { what: "a bound of a range: write MS-SEQ, MS or :SEQ" })
    }
}

impl FromStr for Offset {
    type Err = Refused;

    fn from_str(text: &str) -> Result<Self, Refused> {
        let what = "an offset of a proc: write >, $>, MS-SEQ, MS or :SEQ";
        match text {
            ">" => Ok(Self::All),
            "$>" => Ok(Self::Live),
            _ => text.parse().map(Self::After).map_err(|_| Refused::Invalid { what }),
        }
    }
}

impl FromStr for ClaimToken {
    type Err = Refused;

    fn from_str(text: &str) -> Result<Self, Refused> {
        let parse = || {
            let (claim, topic) = text.split_once('@')?;
            let mut parts = claim.splitn(3, '.');
            let id = ClaimId { proc: number(parts.next()?)?, number: number(parts.next()?)? };
            let [topic, name] = [topic, parts.next()?].map(|name| Bytes::from(String::from(name)));
            (is_topic(&topic) && is_proc(&name)).then_some(Self { topic, name, id })
        };
        parse().ok_or(Refused::Invalid { what: "a claim token: pass it exactly as it was issued" })
    }
}

/// Parses digits only; `parse` alone would also accept a sign.
fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn offsets_and_tokens_round_trip_as_text() {
        for text in [">", "$>", "17-0", "17", ":0", ":18446744073709551615"] {
            assert_eq!(text.parse::<Offset>().unwrap().to_string(), text);
        }
        let token: ClaimToken = "1.2.mail.de@{a@b}orders".parse().unwrap();
        assert_eq!((&token.name[..], &token.topic[..]), (&b"mail.de"[..], &b"{a@b}orders"[..]));
        assert_eq!(token.to_string(), "1.2.mail.de@{a@b}orders");
    }

    #[test]
    fn other_text_is_refused() {
        for text in ["", ":", "-", "1-", "-1", "1-2-3", ":1-2", "+1", " 1", "18446744073709551616"]
        {
            assert!(text.parse::<Offset>().is_err(), "{text}");
        }
        for text in ["", "1.2.p", "1.p@t", "1.2.@t", "1.2.p@", "x.2.p@t"] {
            assert!(text.parse::<ClaimToken>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_topic_has_a_plain_name_after_its_partition() {
        for name in ["a", "A_b-9", "mail.out:eu", "{any thing é}a"] {
            assert!(is_topic(name.as_bytes()), "{name}");
        }
        for name in ["", "a b", "é", "{p}", "{}a", "{pa", "a{p}", &"a".repeat(256)] {
            assert!(!is_topic(name.as_bytes()), "{name}");
        }
    }
}
