//! The layout of all keys that shards keep in the store. It is frozen and covered by golden-byte
//! tests. In the table, `field:n` is a field of n bytes. Numbers are big-endian, so that keys sort
//! numerically.
//!
//! | key | value |
//! |---|---|
//! | `01 group:4` | [`Pointer`]: the current epoch |
//! | `02 group:4 epoch:4 00` | the group's [`Meta`](super::state::Meta) |
//! | `02 group:4 epoch:4 01 session:8` | a [`Session`](super::session::Session) |
//! | `02 group:4 epoch:4 02 len:1 name:len key` | revision:8, then the value |
//! | `02 group:4 epoch:4 03 kind:1 key` | a [`Record`](super::transaction::Record) |
//! | `02 group:4 epoch:4 04` | the last fencing token issued |
//! | `02 group:4 epoch:4 04 name` | permits:4 of a semaphore |
//! | `02 group:4 epoch:4 05 token:8` | a [`Row`](super::semaphore::Row): a holder or a waiter |
//! | `02 group:4 epoch:4 06 kind:1 key` | a [`TopicRecord`](super::topic::TopicRecord) |
//! | `02 group:4 epoch:4 07 len:1 topic:len seq:8` | a block of records; `seq` of its last record |
//! | `02 group:4 epoch:4 08 00 id` | a [`Backup`](super::backup::Backup) in progress |
//! | `02 group:4 epoch:4 09 end:8 len:1 name:len key` | the key expires at this real time |
//! | `02 group:4 epoch:4 0a token:8 len:1 name:len key` | empty: the key expires with this lease |
//! | `02 group:4 epoch:4 0b len:1 topic:len generation:8 due:8 number:8` | a scheduled record |
//! | `02 group:4 epoch:4 0c len:1 topic:len generation:8 00 key` | a deduplication key's receipt |
//! | `02 group:4 epoch:4 0c len:1 topic:len generation:8 01 end:8 key` | empty: that key's expiry |
//! | `02 group:4 epoch:4 0d ms:8 len:1 name:len key` | the key expires at this wall time |
//! | `02 group:4 epoch:4 0e` | the group's [`LastChanges`](super::last_changes::LastChanges) |
//! | `02 group:4 epoch:4 0f topic` | the head of a dormant topic |
//! | `02 group:4 epoch:4 10 len:1 topic:len seq:8` | the attributes of a job that is not plain |
//! | `02 group:4 epoch:4 11 len:1 topic:len space:8 round:8 …` | a row of a queue |
//! | `02 group:4 epoch:4 index:8` | a block of a spool, whose epoch is never current |
//!
//! The rows `09` and `0d` are empty, or hold the [`Usage`](super::expiry_row::Usage) of an
//! evictable key.
//!
//! An *epoch* numbers one copy of a group's state; each installed snapshot gets a new epoch. The
//! keys of an epoch form one contiguous range, and so do the keys of each partition in that epoch.
//! The bytes after the first nine are the key's *suffix*. Suffixes are the same on all replicas,
//! and snapshots carry them in place of full keys. The *generation* of a topic is the number of
//! times that the topic was deleted.

use alloc::vec::Vec;

use super::ttl::End;
use crate::ids::{Epoch, GroupId, Revision, SessionId, Token};

/// The length in bytes of the prefix before a key's suffix.
pub(super) const PREFIX: usize = 9;
/// The length in bytes of the revision that precedes a stored value.
pub(super) const REVISION: usize = 8;
/// The maximum length of a partition name in bytes. The length is stored in one byte.
pub(super) const NAME_MAX: usize = 255;

/// The constants from here to `JOB` are the possible first bytes of a suffix.
pub(super) const META: u8 = 0;
pub(super) const SESSION: u8 = 1;
pub(super) const DATA: u8 = 2;
pub(super) const TRANSACTION: u8 = 3;
pub(super) const SEMAPHORE: u8 = 4;
pub(super) const HOLDER: u8 = 5;
pub(super) const TOPIC: u8 = 6;
pub(super) const BLOCK: u8 = 7;
pub(super) const BACKUP: u8 = 8;
pub(super) const END: u8 = 9;
pub(super) const BOUND: u8 = 10;
pub(super) const SCHEDULE: u8 = 11;
pub(super) const DEDUPE: u8 = 12;
pub(super) const WALL_END: u8 = 13;
pub(super) const LAST_CHANGES: u8 = 14;
pub(super) const DORMANT: u8 = 15;
pub(super) const ATTRIBUTES: u8 = 16;
pub(super) const JOB: u8 = 17;

/// The kinds of expiry rows.
pub(super) const EXPIRIES: [u8; 3] = [END, BOUND, WALL_END];
/// The ranges of kinds whose obsolete rows each replica deletes in the background.
pub(super) const COLLECTED: [(u8, u8); 3] = [(BLOCK, BLOCK), (SCHEDULE, DEDUPE), (ATTRIBUTES, JOB)];

const POINTER: u8 = 1;
const STATE: u8 = 2;

/// Names the current epoch of a group. Updating it makes an installed snapshot current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pointer {
    /// The epoch of the current state; 0 if the group has no state.
    pub(super) current: Epoch,
    /// The next epoch to use: higher than every epoch under which a key was ever written.
    pub(super) next: Epoch,
}

impl Default for Pointer {
    fn default() -> Self {
        Self { current: Epoch(0), next: Epoch(1) }
    }
}

impl Pointer {
    pub(super) fn encode(self) -> [u8; 8] {
        let mut bytes = [0; 8];
        bytes[..4].copy_from_slice(&self.current.0.to_be_bytes());
        bytes[4..].copy_from_slice(&self.next.0.to_be_bytes());
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (current, next) = bytes.split_at_checked(4)?;
        let pointer = Self {
            current: Epoch(u32::from_be_bytes(current.try_into().ok()?)),
            next: Epoch(u32::from_be_bytes(next.try_into().ok()?)),
        };
        (pointer.current < pointer.next).then_some(pointer)
    }
}

pub(super) fn pointer(group: GroupId) -> [u8; 5] {
    let mut key = [POINTER; 5];
    key[1..].copy_from_slice(&group.0.to_be_bytes());
    key
}

/// Returns the key range that holds the pointers of all groups.
pub(super) fn pointers() -> ([u8; 1], [u8; 1]) {
    ([POINTER], [STATE])
}

/// The group that a pointer's key names.
pub(super) fn pointer_group(key: &[u8]) -> Option<GroupId> {
    let (kind, group) = key.split_first()?;
    let group = u32::from_be_bytes(group.try_into().ok()?);
    (*kind == POINTER).then_some(GroupId(group))
}

/// The prefix of all keys of one epoch of a group.
pub(super) fn epoch(group: GroupId, epoch: Epoch) -> [u8; PREFIX] {
    let mut key = [STATE; PREFIX];
    key[1..5].copy_from_slice(&group.0.to_be_bytes());
    key[5..].copy_from_slice(&epoch.0.to_be_bytes());
    key
}

/// The least key that is greater than the given key.
pub(super) fn next(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

/// Joins an epoch's prefix and a suffix into a store key.
pub(super) fn join(prefix: &[u8; PREFIX], suffix: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(PREFIX + suffix.len());
    key.extend_from_slice(prefix);
    key.extend_from_slice(suffix);
    key
}

/// The suffix of a session.
pub(super) fn session(id: SessionId) -> [u8; 9] {
    let mut suffix = [SESSION; 9];
    suffix[1..].copy_from_slice(&id.0.to_be_bytes());
    suffix
}

/// The session that a suffix names.
pub(super) fn session_id(suffix: &[u8]) -> Option<SessionId> {
    let (kind, id) = suffix.split_first()?;
    let id = u64::from_be_bytes(id.try_into().ok()?);
    (*kind == SESSION).then_some(SessionId(id))
}

/// The bytes before the partition name in a data suffix. Returns `None` if the name is empty or too
/// long.
pub(super) fn data_begin(name: &[u8]) -> Option<[u8; 2]> {
    let len = u8::try_from(name.len()).ok().filter(|len| *len > 0)?;
    Some([DATA, len])
}

/// The store key for a key of a partition. Returns `None` if the name is invalid.
pub(super) fn data(prefix: &[u8; PREFIX], name: &[u8], key: &[u8]) -> Option<Vec<u8>> {
    let begin = data_begin(name)?;
    let mut full = Vec::with_capacity(PREFIX + 2 + name.len() + key.len());
    full.extend_from_slice(prefix);
    full.extend_from_slice(&begin);
    full.extend_from_slice(name);
    full.extend_from_slice(key);
    Some(full)
}

/// Splits a data suffix into name and key.
pub(super) fn split_data(suffix: &[u8]) -> Option<(&[u8], &[u8])> {
    let [DATA, joined @ ..] = suffix else {
        return None;
    };
    split_name(joined)
}

/// The suffix of a semaphore. An empty name gives the suffix of the last token issued.
pub(super) fn semaphore(name: &[u8]) -> Vec<u8> {
    [&[SEMAPHORE], name].concat()
}

/// The suffix of a semaphore's holder or waiter.
pub(super) fn holder(token: Token) -> [u8; 9] {
    let mut suffix = [HOLDER; 9];
    suffix[1..].copy_from_slice(&token.0.to_be_bytes());
    suffix
}

/// The token that a suffix names.
pub(super) fn holder_token(suffix: &[u8]) -> Option<Token> {
    let (kind, token) = suffix.split_first()?;
    let token = u64::from_be_bytes(token.try_into().ok()?);
    (*kind == HOLDER).then_some(Token(token))
}

/// Joins a partition name and a key as in a suffix. The name must be valid.
pub(super) fn name(partition: &[u8], key: &[u8]) -> Vec<u8> {
    let len = u8::try_from(partition.len()).expect("the name was checked");
    [&[len], partition, key].concat()
}

/// As [`name`], in a buffer. Returns `None` if that is too short.
pub(super) fn name_in<'b>(buffer: &'b mut [u8], partition: &[u8], key: &[u8]) -> Option<&'b [u8]> {
    let name = buffer.get_mut(..1 + partition.len() + key.len())?;
    name[0] = u8::try_from(partition.len()).expect("the name was checked");
    name[1..=partition.len()].copy_from_slice(partition);
    name[1 + partition.len()..].copy_from_slice(key);
    Some(name)
}

/// Splits the output of [`name`].
pub(super) fn split_name(joined: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = joined.split_first()?;
    rest.split_at_checked(usize::from(*len)).filter(|(name, _)| !name.is_empty())
}

/// The key of a block of records. The topic name must be valid.
pub(super) fn block(prefix: &[u8; PREFIX], topic: &[u8], seq: u64) -> Vec<u8> {
    let len = u8::try_from(topic.len()).expect("the name was checked");
    [prefix, &[BLOCK, len][..], topic, &seq.to_be_bytes()].concat()
}

/// The suffix of a job's attribute row. The topic name must be valid.
pub(super) fn attributes(topic: &[u8], seq: u64) -> Vec<u8> {
    generation(ATTRIBUTES, topic, seq)
}

/// The common prefix of all suffixes with this kind, topic and generation. The topic name must be
/// valid.
pub(super) fn generation(kind: u8, topic: &[u8], generation: u64) -> Vec<u8> {
    [&[kind], &name(topic, &generation.to_be_bytes())[..]].concat()
}

/// Splits a suffix whose prefix comes from [`generation`]. Returns the topic and the bytes after
/// the generation.
pub(super) fn split_generation(suffix: &[u8]) -> Option<(&[u8], &[u8])> {
    let (topic, rest) = split_name(suffix.get(1..)?)?;
    Some((topic, rest.get(size_of::<u64>()..)?))
}

/// The start of an expiry row's suffix, which precedes the partition name and the key.
pub(super) fn end_begin(end: End) -> [u8; 9] {
    let (kind, number) = match end {
        End::At(at) => (END, at),
        End::With(token) => (BOUND, token.0),
        End::Wall(ms) => (WALL_END, ms),
    };
    let mut suffix = [kind; 9];
    suffix[1..].copy_from_slice(&number.to_be_bytes());
    suffix
}

/// Splits the suffix of an expiry row.
pub(super) fn split_end(suffix: &[u8]) -> Option<(End, &[u8])> {
    let (begin, joined) = suffix.split_first_chunk::<9>()?;
    let number = u64::from_be_bytes(begin[1..].try_into().ok()?);
    split_name(joined)?;
    match begin[0] {
        END => Some((End::At(number), joined)),
        BOUND => Some((End::With(Token(number)), joined)),
        WALL_END => Some((End::Wall(number), joined)),
        _ => None,
    }
}

/// The prefix of a stored value.
pub(super) fn value_begin(revision: Revision) -> [u8; REVISION] {
    revision.0.to_be_bytes()
}

/// Splits a stored value. Returns `None` if it is damaged.
pub(super) fn split_value(stored: &[u8]) -> Option<(Revision, &[u8])> {
    let (revision, value) = stored.split_first_chunk::<REVISION>()?;
    Some((Revision(u64::from_be_bytes(*revision)), value))
}

/// The least key greater than every key that begins with `prefix`.
pub(super) fn after(prefix: &[u8]) -> Vec<u8> {
    let mut key = prefix.to_vec();
    while let Some(last) = key.pop() {
        if let Some(next) = last.checked_add(1) {
            key.push(next);
            return key;
        }
    }
    unreachable!("all keys begin with a byte far below 255");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_frozen() {
        let prefix = epoch(GroupId(0x0a0b), Epoch(3));

        assert_eq!(pointer(GroupId(0x0a0b)), [1, 0, 0, 0x0a, 0x0b]);
        assert_eq!(prefix, [2, 0, 0, 0x0a, 0x0b, 0, 0, 0, 3]);
        assert_eq!(join(&prefix, &[META]), [2, 0, 0, 0x0a, 0x0b, 0, 0, 0, 3, 0]);
        assert_eq!(session(SessionId(0x0102)), [1, 0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(
            data(&prefix, b"ab", b"key").expect("a valid name"),
            *b"\x02\0\0\x0a\x0b\0\0\0\x03\x02\x02abkey"
        );
        assert_eq!(value_begin(Revision(258)), *b"\0\0\0\0\0\0\x01\x02");
        assert_eq!(semaphore(b"ab"), b"\x04ab");
        assert_eq!(holder(Token(258)), *b"\x05\0\0\0\0\0\0\x01\x02");
        assert_eq!(end_begin(End::At(258)), *b"\x09\0\0\0\0\0\0\x01\x02");
        assert_eq!(end_begin(End::With(Token(3))), *b"\x0a\0\0\0\0\0\0\0\x03");
        assert_eq!(end_begin(End::Wall(258)), *b"\x0d\0\0\0\0\0\0\x01\x02");
        assert_eq!(name(b"ab", b"key"), b"\x02abkey");
        assert_eq!(block(&prefix, b"ab", 258)[PREFIX..], *b"\x07\x02ab\0\0\0\0\0\0\x01\x02");
        let pointer = Pointer { current: Epoch(1), next: Epoch(2) };
        assert_eq!(pointer.encode(), [0, 0, 0, 1, 0, 0, 0, 2]);
    }

    #[test]
    fn keys_can_be_read_back() {
        let prefix = epoch(GroupId(7), Epoch(1));
        let full = data(&prefix, b"name", b"key").expect("a valid name");

        assert_eq!(split_data(&full[PREFIX..]), Some((&b"name"[..], &b"key"[..])));
        assert_eq!(session_id(&session(SessionId(9))), Some(SessionId(9)));
        assert_eq!(pointer_group(&pointer(GroupId(7))), Some(GroupId(7)));
        assert_eq!(holder_token(&holder(Token(9))), Some(Token(9)));
        for end in [End::At(9), End::With(Token(9)), End::Wall(9)] {
            let joined = name(b"name", b"key");
            let suffix = [&end_begin(end)[..], &joined].concat();
            assert_eq!(split_end(&suffix), Some((end, &joined[..])));
        }
        assert_eq!(
            split_value(&[&value_begin(Revision(4))[..], b"v"].concat()),
            Some((Revision(4), &b"v"[..]))
        );
    }

    #[test]
    fn damaged_keys_and_values_are_rejected() {
        assert_eq!(Pointer::decode(&[0; 7]), None);
        assert_eq!(Pointer::decode(&[0; 9]), None);
        assert_eq!(Pointer::decode(&[0, 0, 0, 2, 0, 0, 0, 2]), None, "next must exceed current");
        assert_eq!(split_value(&[0; 7]), None);
        assert_eq!(split_data(&[DATA]), None);
        assert_eq!(split_data(&[DATA, 0, 1]), None, "no name");
        assert_eq!(split_data(&[DATA, 2, 1]), None, "a truncated name");
        assert_eq!(session_id(&[SESSION, 1]), None);
    }

    #[test]
    fn a_partition_is_one_range_and_so_is_an_epoch() {
        let prefix = epoch(GroupId(7), Epoch(255));
        let partition = data(&prefix, b"ab", b"").expect("a valid name");
        let end = after(&partition);

        for key in [&b""[..], &[0], &[255, 255]] {
            let full = data(&prefix, b"ab", key).expect("a valid name");
            assert!(partition <= full && full < end);
            assert!(prefix[..] < full[..] && full < after(&prefix));
        }
        for name in [&b"a"[..], b"abc", b"aa", b"ac"] {
            let other = data(&prefix, name, b"").expect("a valid name");
            assert!(other < partition || other >= end, "{name:?}");
        }
        assert_eq!(after(&prefix), epoch(GroupId(7), Epoch(256))[..8]);
        assert_eq!(data(&prefix, b"", b"k"), None);
        assert_eq!(data(&prefix, &[b'x'; 256], b"k"), None);
    }
}
