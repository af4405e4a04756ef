//! One connection's sending side.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use postcard::ser_flavors::Flavor;

use super::frame::{
    self, BODY_BYTES_MAX, Chunk, FRAME_MESSAGES_MAX, Kind, Lane, MESSAGE_BYTES_MAX, WireError,
};
use super::message::Message;
use super::tunnel::Tunneled;
use crate::ids::len_usize;
use crate::raft::message::Body;

/// Turns messages into frames for one connection. A message is encoded once, into the buffer of its
/// priority lane (urgent or bulk), when it is pushed. Frames are built from that buffer.
///
/// The queue is unbounded. The caller must monitor [`Encoder::queued_bytes`] and close the
/// connection of a peer that does not read.
#[derive(Clone, Debug, Default)]
pub struct Encoder {
    urgent: Queue,
    bulk: Queue,
    /// The stream number of the next chunked message.
    next_stream: u32,
}

/// The encoded messages of one lane that are not sent yet.
#[derive(Clone, Debug, Default)]
struct Queue {
    /// The encoded messages. The bytes before `sent` are already framed.
    bytes: Vec<u8>,
    sent: usize,
    /// The length of each queued message. For the first message, the chunks that are already framed
    /// do not count.
    lens: VecDeque<u32>,
    /// The stream number and next chunk number, while the first message is being sent in chunks.
    chunking: Option<(u32, u32)>,
}

/// The capacity in bytes that an empty lane may keep. A buffer is compacted only once it holds at
/// least this many sent bytes.
const SPARE_BYTES: usize = 256 << 10;

impl Encoder {
    /// Creates an empty encoder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Queues a message.
    ///
    /// # Errors
    /// [`WireError::MessageTooLong`] if the encoded message exceeds [`MESSAGE_BYTES_MAX`]; nothing
    /// was queued.
    pub fn push(&mut self, message: &Message) -> Result<(), WireError> {
        if message.urgent() { self.urgent.push(message) } else { self.bulk.push(message) }
    }

    /// As [`Encoder::push`], but always into the urgent lane. Use it for a small message that may
    /// overtake queued bulk messages.
    ///
    /// # Errors
    /// As `push`.
    pub fn push_ahead(&mut self, message: &Message) -> Result<(), WireError> {
        self.urgent.push(message)
    }

    /// Returns the number of bulk messages that have not been completely framed.
    #[must_use]
    pub fn bulk_messages(&self) -> usize {
        self.bulk.lens.len()
    }

    /// Writes this message directly to `out` as a frame of its own. This avoids one copy of a
    /// message that nearly fills a frame. Returns false and does nothing if other messages are
    /// queued or the message does not fit.
    pub fn frame_alone(&mut self, message: &Message, out: &mut Vec<u8>) -> bool {
        if !self.is_empty() {
            return false;
        }
        let at = frame::begin(out);
        let end = out.len() + BODY_BYTES_MAX;
        if postcard::serialize_with_flavor(message, Tail { bytes: out, end }).is_err() {
            out.truncate(at);
            return false;
        }
        frame::finish(Kind::Messages, at, out);
        true
    }

    /// Appends the next frame to `out`. Returns false if nothing is queued. Small messages of one
    /// lane share a frame, so call this when the connection can take bytes, not after each message.
    pub fn frame(&mut self, out: &mut Vec<u8>) -> bool {
        self.urgent.frame(Lane::Urgent, &mut self.next_stream, out)
            || self.bulk.frame(Lane::Bulk, &mut self.next_stream, out)
    }

    /// Returns the number of queued bytes that are not in any frame yet.
    #[must_use]
    pub fn queued_bytes(&self) -> usize {
        self.urgent.len() + self.bulk.len()
    }

    /// True when there is nothing to send.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queued_bytes() == 0
    }
}

impl Queue {
    fn len(&self) -> usize {
        self.bytes.len() - self.sent
    }

    fn push(&mut self, message: &Message) -> Result<(), WireError> {
        self.make_room();
        let start = self.bytes.len();
        let tail = Tail { bytes: &mut self.bytes, end: start + MESSAGE_BYTES_MAX };
        if postcard::serialize_with_flavor(message, tail).is_err() {
            // Serialization can fail only on length: every list has a known length, and no custom
            // serializer returns an error.
            self.bytes.truncate(start);
            return Err(WireError::MessageTooLong { limit: MESSAGE_BYTES_MAX });
        }
        let len = u32::try_from(self.bytes.len() - start).expect("at most MESSAGE_BYTES_MAX");
        self.lens.push_back(len);
        Ok(())
    }

    fn frame(&mut self, lane: Lane, next_stream: &mut u32, out: &mut Vec<u8>) -> bool {
        let Some(&first) = self.lens.front() else {
            return false;
        };
        if self.chunking.is_some() || usize_of(first) > BODY_BYTES_MAX {
            self.chunk(lane, next_stream, out);
        } else {
            self.messages(out);
        }
        true
    }

    /// Appends a frame with as many whole messages as fit.
    fn messages(&mut self, out: &mut Vec<u8>) {
        let mut end = self.sent;
        let mut count = 0;
        for &len in &self.lens {
            let with = end + usize_of(len);
            if with - self.sent > BODY_BYTES_MAX || count == FRAME_MESSAGES_MAX {
                break;
            }
            end = with;
            count += 1;
        }
        self.lens.drain(..count);
        frame::write(Kind::Messages, &[], &self.bytes[self.sent..end], out);
        self.sent = end;
    }

    /// Appends the next chunk of the first message.
    fn chunk(&mut self, lane: Lane, next_stream: &mut u32, out: &mut Vec<u8>) {
        let left = self.lens.front_mut().expect("a message is queued");
        let rest = usize_of(*left);
        let (stream, number) = self.chunking.unwrap_or_else(|| {
            let stream = *next_stream;
            *next_stream = stream.wrapping_add(1);
            (stream, 0)
        });
        let part = rest.min(Chunk::room(number));
        let chunk = Chunk {
            stream,
            number,
            total: (number == 0).then_some(rest),
            data: &self.bytes[self.sent..self.sent + part],
        };
        let last = part == rest;
        chunk.write(lane, last, out);

        self.sent += part;
        if last {
            self.lens.pop_front();
            self.chunking = None;
        } else {
            *left -= u32::try_from(part).expect("less than a u32 length");
            self.chunking = Some((stream, number + 1));
        }
    }

    /// Discards sent bytes, at amortized constant cost per byte.
    fn make_room(&mut self) {
        if self.sent == self.bytes.len() {
            self.bytes.clear();
            self.bytes.shrink_to(SPARE_BYTES);
            self.sent = 0;
        } else if self.sent >= SPARE_BYTES && self.sent >= self.len() {
            self.bytes.drain(..self.sent);
            self.sent = 0;
        }
    }
}

impl Message {
    /// Whether this is a small control message that overtakes all bulk messages on its connection.
    /// Messages that carry data, or that must stay ordered with proposals and their responses, are
    /// not urgent.
    #[must_use]
    pub fn urgent(&self) -> bool {
        match self {
            Self::Hello(_)
            | Self::Welcome(_)
            | Self::Refuse(_)
            | Self::Founding(_)
            | Self::Gather(_)
            | Self::Beats(_)
            | Self::BeatAnswers(_)
            | Self::TableVersion(_)
            | Self::Version(_)
            | Self::RequestsTaken { .. }
            | Self::StreamCredit { .. }
            | Self::Ping
            | Self::Pong => true,
            Self::Tunnel { item, .. } => match item {
                Tunneled::Data(message) => message.urgent(),
                Tunneled::Open { .. } | Tunneled::Flushed(_) | Tunneled::Unsupported => true,
                Tunneled::Flush(_) | Tunneled::Close | Tunneled::Overflow => false,
            },
            Self::Raft(message) => match &message.body {
                Body::PreVote { .. }
                | Body::PreVoteAnswer { .. }
                | Body::Vote { .. }
                | Body::VoteAnswer { .. }
                | Body::Accepted { .. }
                | Body::Rejected { .. }
                | Body::Beat(_)
                | Body::BeatAnswer(_)
                | Body::SnapshotNext { .. }
                | Body::TimeoutNow
                | Body::ReadIndex { .. }
                | Body::ReadIndexAnswer { .. } => true,
                Body::Append { .. } | Body::Snapshot { .. } => false,
            },
            Self::Open { .. }
            | Self::Opened { .. }
            | Self::Propose { .. }
            | Self::Proposed { .. }
            | Self::NotLeader { .. }
            | Self::Busy { .. }
            | Self::Ask { .. }
            | Self::Answer { .. }
            | Self::LocalAnswer { .. }
            | Self::AskStatus { .. }
            | Self::Status { .. }
            | Self::Table(_)
            | Self::SetReplication(_)
            | Self::Replication(_)
            | Self::Register { .. }
            | Self::Leave { .. }
            | Self::Settled { .. }
            | Self::ChangeRefused(_)
            | Self::Sync(_)
            | Self::Request { .. }
            | Self::RequestsSent { .. } => false,
        }
    }
}

/// Lets postcard write onto the end of a buffer, up to a limit.
struct Tail<'a> {
    bytes: &'a mut Vec<u8>,
    end: usize,
}

impl Flavor for Tail<'_> {
    type Output = ();

    #[inline]
    fn try_extend(&mut self, data: &[u8]) -> postcard::Result<()> {
        if data.len() > self.end - self.bytes.len() {
            return Err(postcard::Error::SerializeBufferFull);
        }
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    fn finalize(self) -> postcard::Result<()> {
        Ok(())
    }
}

fn usize_of(len: u32) -> usize {
    len_usize(u64::from(len))
}
