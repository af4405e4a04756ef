//! The content of the files `REPLACING` and `REPLACED`: one line, and its CRC-32.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::time::UNIX_EPOCH;

use ring_core::ids::MemberId;

/// What a replacement has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    /// When it began, in milliseconds since the Unix epoch.
    pub(crate) at_ms: u64,
    /// The id of the cluster, as text.
    pub(crate) cluster: String,
    /// The old member.
    pub(crate) member: MemberId,
    /// Whether the old files are known to be that member's.
    pub(crate) is_identified: bool,
    /// The damage.
    pub(crate) cause: String,
}

impl Record {
    /// Returns `None` if the file is missing. A damaged file still enforces the daily limit, and
    /// permits no deletion.
    pub(super) fn read(path: &Path) -> Option<Self> {
        let modified = path.metadata().ok()?.modified().ok()?;
        let mut text = String::new();
        let read = File::open(path).and_then(|it| it.take(BYTES_MAX).read_to_string(&mut text));
        read.ok().and_then(|_| Self::decode(&text)).or_else(|| {
            let at_ms = modified.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
            Some(Self {
                at_ms: at_ms.try_into().unwrap_or(0),
                cluster: String::new(),
                member: MemberId::default(),
                is_identified: false,
                cause: format!("unknown, because {} is damaged", path.display()),
            })
        })
    }

    pub(super) fn encode(&self) -> String {
        let Self { at_ms, cluster, member, is_identified, cause } = self;
        let cause = &cause[..cause.floor_char_boundary(CAUSE_BYTES_MAX)];
        let line = format!("{at_ms} {cluster} {} {is_identified} {cause}", member.0);
        format!("{line}\n{:08x}\n", crc32fast::hash(line.as_bytes()))
    }

    fn decode(text: &str) -> Option<Self> {
        let (line, _) = text.strip_suffix('\n')?.rsplit_once('\n')?;
        let mut words = line.splitn(5, ' ');
        let record = Self {
            at_ms: words.next()?.parse().ok()?,
            cluster: words.next()?.into(),
            member: MemberId(words.next()?.parse().ok()?),
            is_identified: words.next()?.parse().ok()?,
            cause: words.next()?.into(),
        };
        (record.encode() == text).then_some(record)
    }
}

const CAUSE_BYTES_MAX: usize = 1024;
const BYTES_MAX: u64 = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_record_keeps_a_time_and_identifies_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("REPLACED");
        assert_eq!(Record::read(&path), None);
        let (cluster, cause) = ("c1".into(), "two\nlines".into());
        let record = Record { at_ms: 7, cluster, member: MemberId(2), is_identified: true, cause };
        let bytes = record.encode().into_bytes();
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(Record::read(&path), Some(record));
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            std::fs::write(&path, flipped).unwrap();
            let read = Record::read(&path).unwrap();
            assert!(!read.is_identified && read.at_ms > 7, "byte {at}");
        }
    }
}
