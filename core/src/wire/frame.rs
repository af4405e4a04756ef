//! The frame format (described in [`crate::wire`]), its limits and its errors.

use alloc::vec::Vec;
use core::fmt;

use crate::encoding::Undecodable;
use crate::ids::len_usize;

/// The maximum length of a frame in bytes, including the header.
pub const FRAME_BYTES_MAX: usize = 64 << 10;
/// The maximum length of a frame on an inbound connection before the handshake has completed.
pub const STRANGER_BYTES_MAX: usize = 4 << 10;
/// The maximum length of an encoded message in bytes.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// The maximum length of a message received on an outbound connection before the handshake has
/// completed. It fits a `Welcome` that lists [`crate::bounded::MEMBERS_MAX`] members with the
/// longest names and addresses.
pub const WELCOME_BYTES_MAX: usize = 1 << 20;
/// The maximum number of messages in one frame. Without this limit, 64 KiB could decode into 65,536
/// messages of hundreds of bytes each.
pub const FRAME_MESSAGES_MAX: usize = 1024;
/// The length of a frame's header in bytes.
pub const HEADER_BYTES: usize = 12;
/// The maximum length of a frame's body in bytes.
pub const BODY_BYTES_MAX: usize = FRAME_BYTES_MAX - HEADER_BYTES;
/// The version of this format.
pub const VERSION: u8 = 1;

const FLAG_LAST: u16 = 1;
const FLAG_URGENT: u16 = 2;
/// The offset of the first byte that a frame's CRC covers.
const CRC_FROM: usize = 8;

/// The kind of a frame's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Whole messages.
    Messages,
    /// A part of one message.
    Chunk {
        /// The lane of that message.
        lane: Lane,
        /// Whether no more parts follow.
        last: bool,
    },
}

/// A priority lane. Order is preserved only within a lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Control messages, which overtake those of the bulk lane.
    Urgent,
    /// All other messages.
    Bulk,
}

/// A frame header, validated except for the CRC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) kind: Kind,
    /// The length of the body in bytes.
    pub(super) body: usize,
    crc: u32,
}

impl Header {
    /// Decodes the header at the start of `bytes`, for a frame of at most `limit` bytes. Returns
    /// `None` if the header is incomplete.
    pub(super) fn decode(bytes: &[u8], limit: usize) -> Result<Option<Self>, WireError> {
        let Some((&head, _)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let [l0, l1, l2, l3, c0, c1, c2, c3, version, kind, f0, f1] = head;
        if version != VERSION {
            return Err(WireError::Version { found: version });
        }
        let body = len_usize(u64::from(u32::from_le_bytes([l0, l1, l2, l3])));
        if body > limit - HEADER_BYTES {
            return Err(WireError::FrameTooLong { body, limit });
        }
        let flags = u16::from_le_bytes([f0, f1]);
        let kind = match (kind, flags) {
            (0, 0) => Kind::Messages,
            (1, 0..=3) => Kind::Chunk {
                lane: if flags & FLAG_URGENT == 0 { Lane::Bulk } else { Lane::Urgent },
                last: flags & FLAG_LAST != 0,
            },
            _ => return Err(WireError::Kind { kind, flags }),
        };
        Ok(Some(Self { kind, body, crc: u32::from_le_bytes([c0, c1, c2, c3]) }))
    }

    /// Returns the length of the whole frame in bytes.
    pub(super) fn frame(&self) -> usize {
        HEADER_BYTES + self.body
    }

    /// Checks the CRC of the whole frame.
    pub(super) fn check(&self, frame: &[u8]) -> Result<(), WireError> {
        if crc32fast::hash(&frame[CRC_FROM..]) == self.crc { Ok(()) } else { Err(WireError::Crc) }
    }
}

/// Starts a frame at the end of `out`, and returns its offset. Append the body, then call
/// [`finish`].
pub(super) fn begin(out: &mut Vec<u8>) -> usize {
    let at = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    at
}

/// Fills in the header of the frame that starts at `at`.
pub(super) fn finish(kind: Kind, at: usize, out: &mut [u8]) {
    let (code, flags) = match kind {
        Kind::Messages => (0, 0),
        Kind::Chunk { lane, last } => {
            let urgent = if lane == Lane::Urgent { FLAG_URGENT } else { 0 };
            (1, urgent | if last { FLAG_LAST } else { 0 })
        }
    };
    let body = out.len() - at - HEADER_BYTES;
    assert!(body <= BODY_BYTES_MAX, "a frame's body has {body} bytes");
    let len = u32::try_from(body).expect("bounded above");

    out[at..at + 4].copy_from_slice(&len.to_le_bytes());
    out[at + CRC_FROM..at + 10].copy_from_slice(&[VERSION, code]);
    out[at + 10..at + HEADER_BYTES].copy_from_slice(&u16::to_le_bytes(flags));
    let crc = crc32fast::hash(&out[at + CRC_FROM..]);
    out[at + 4..at + CRC_FROM].copy_from_slice(&crc.to_le_bytes());
}

/// The body of a [`Kind::Chunk`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chunk<'a> {
    /// The stream number, which identifies the message. It increases with each chunked message of a
    /// connection, and wraps around.
    pub(super) stream: u32,
    /// The index of this chunk in the message, from 0.
    pub(super) number: u32,
    /// The length of the whole message in bytes. Only chunk 0 carries it.
    pub(super) total: Option<usize>,
    /// This chunk's part of the message. It is never empty.
    pub(super) data: &'a [u8],
}

impl<'a> Chunk<'a> {
    /// The length of the header of chunk 0. Later chunks have a header of `HEAD_BYTES`.
    const FIRST_HEAD_BYTES: usize = 12;
    const HEAD_BYTES: usize = 8;

    /// The maximum length of the data in the chunk with this number.
    pub(super) fn room(number: u32) -> usize {
        let head = if number == 0 { Self::FIRST_HEAD_BYTES } else { Self::HEAD_BYTES };
        BODY_BYTES_MAX - head
    }

    pub(super) fn decode(body: &'a [u8]) -> Result<Self, WireError> {
        let (stream, rest) = word(body)?;
        let (number, rest) = word(rest)?;
        let (total, data) = if number == 0 {
            let (total, data) = word(rest)?;
            (Some(len_usize(u64::from(total))), data)
        } else {
            (None, rest)
        };
        if data.is_empty() {
            return Err(WireError::ChunkShort);
        }
        Ok(Self { stream, number, total, data })
    }

    /// Appends the header of a chunk to `out`. Append the chunk's data next.
    pub(super) fn begin(stream: u32, number: u32, total: Option<u32>, out: &mut Vec<u8>) {
        for word in [stream, number].into_iter().chain(total) {
            out.extend_from_slice(&word.to_le_bytes());
        }
    }
}

fn word(bytes: &[u8]) -> Result<(u32, &[u8]), WireError> {
    match bytes.split_first_chunk::<4>() {
        Some((&word, rest)) => Ok((u32::from_le_bytes(word), rest)),
        None => Err(WireError::ChunkShort),
    }
}

/// An error in received data, or in a message to be sent. After a receive error on a stream, no
/// later data can be trusted; close the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WireError {
    /// A frame has another format version. The peer runs an incompatible release, or is not a
    /// libring node.
    Version {
        /// The version in the frame.
        found: u8,
    },
    /// A kind of frame, or flags, that this release does not know.
    Kind {
        /// The kind.
        kind: u8,
        /// The flags.
        flags: u16,
    },
    /// A frame exceeds the limit, which is lower before the handshake has completed.
    FrameTooLong {
        /// The declared length of the body in bytes.
        body: usize,
        /// The maximum length of a frame in bytes, including the header.
        limit: usize,
    },
    /// The length of a standalone frame differs from the length in its header.
    FrameLength {
        /// The actual length in bytes.
        len: usize,
    },
    /// A frame was corrupted in transit.
    Crc,
    /// A frame without a message.
    NoMessage,
    /// A frame with more than [`FRAME_MESSAGES_MAX`] messages.
    TooManyMessages,
    /// A message cannot be decoded. It was damaged before it was framed, contains a list that is
    /// too long, or is known only to a later release.
    Malformed {
        /// The decoder's error.
        error: Undecodable,
    },
    /// The reassembled chunks have trailing bytes after the end of the message.
    Trailing {
        /// The number of trailing bytes.
        bytes: usize,
    },
    /// A chunk arrived before the handshake had completed.
    ChunkTooEarly,
    /// A chunk has a truncated header or no data.
    ChunkShort,
    /// A chunk arrived out of order.
    ChunkOrder {
        /// The stream number of the chunk's message.
        stream: u32,
        /// The chunk's number.
        number: u32,
    },
    /// The chunks of a message do not add up to the length that the first one declared.
    ChunkTotal {
        /// The stream number of the message.
        stream: u32,
        /// The declared length in bytes.
        total: usize,
    },
    /// A message exceeds the limit. If the message was being sent, no part of it was queued.
    MessageTooLong {
        /// The maximum length of a message in bytes.
        limit: usize,
    },
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version { found } => {
                write!(f, "frame version {found}, this release supports {VERSION}")
            }
            Self::Kind { kind, flags } => {
                write!(f, "unknown kind of frame {kind} with flags {flags:#06x}")
            }
            Self::FrameTooLong { body, limit } => {
                write!(f, "a frame with a body of {body} bytes exceeds the limit of {limit} bytes")
            }
            Self::FrameLength { len } => {
                write!(f, "a frame of {len} bytes differs from its declared length")
            }
            Self::Crc => f.write_str("a frame's checksum is wrong: it was corrupted in transit"),
            Self::NoMessage => f.write_str("a frame without a message"),
            Self::TooManyMessages => {
                write!(f, "a frame with more than {FRAME_MESSAGES_MAX} messages")
            }
            Self::Malformed { error } => write!(f, "a message cannot be decoded: {error}"),
            Self::Trailing { bytes } => write!(f, "{bytes} bytes after the end of a message"),
            Self::ChunkTooEarly => f.write_str("a large message before the handshake is done"),
            Self::ChunkShort => f.write_str("a chunk with a truncated header or no data"),
            Self::ChunkOrder { stream, number } => {
                write!(f, "chunk {number} of message {stream} is out of order")
            }
            Self::ChunkTotal { stream, total } => write!(
                f,
                "the chunks of message {stream} do not add up to the {total} bytes it claims"
            ),
            Self::MessageTooLong { limit } => {
                write!(f, "a message longer than the limit of {limit} bytes")
            }
        }
    }
}

impl core::error::Error for WireError {}
