//! One connection's sending side.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::convert::Infallible;

use bytes::{Buf, Bytes};
use postcard::ser_flavors::{BufferFull, Flavor};

use super::frame::{
    self, BODY_BYTES_MAX, Chunk, FRAME_MESSAGES_MAX, HEADER_BYTES, Kind, Lane, MESSAGE_BYTES_MAX,
    WireError,
};
use super::message::Message;
use super::payloads::long_payloads;
use super::tunnel::Tunneled;
use crate::encoding::LONG_BYTES;
use crate::ids::len_usize;
use crate::raft::message::Body;

/// Turns messages into frames for one connection. A message is encoded once, into the buffer of its
/// priority lane (urgent or bulk), when it is pushed. Frames are built from that buffer. Long
/// payloads bypass the buffer: they are copied only into their frames.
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
    /// The encoded messages without their long payloads. The bytes before `sent` are already
    /// framed.
    bytes: Vec<u8>,
    sent: usize,
    /// The unframed parts of the long payloads, each with the offset in `bytes` where it belongs.
    shared: VecDeque<(usize, Bytes)>,
    /// The total length of the payloads in `shared`.
    shared_bytes: usize,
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

    /// Frees the buffers of an encoder that has no queued message.
    pub fn shrink(&mut self) {
        if self.is_empty() {
            *self = Self { next_stream: self.next_stream, ..Self::default() };
        }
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
        let tail = Tail { bytes: out, end, omitted: &[], offsets: Vec::new() };
        if postcard::serialize_with_flavor(message, tail).is_err() {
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
        self.bytes.len() - self.sent + self.shared_bytes
    }

    fn push(&mut self, message: &Message) -> Result<(), WireError> {
        self.make_room();
        let (start, queued) = (self.bytes.len(), self.len());
        let (end, omitted) = (start + MESSAGE_BYTES_MAX, &long_payloads(message));
        let tail = Tail { bytes: &mut self.bytes, end, omitted, offsets: Vec::new() };
        let Ok(offsets) = postcard::serialize_with_flavor(message, tail) else {
            // Serialization can fail only on length: every list has a known length, and no custom
            // serializer returns an error.
            self.bytes.truncate(start);
            return Err(WireError::MessageTooLong { limit: MESSAGE_BYTES_MAX });
        };
        for (offset, &payload) in offsets.into_iter().zip(omitted) {
            self.shared_bytes += payload.len();
            self.shared.push_back((offset, payload.clone()));
        }
        let len = u32::try_from(self.len() - queued).expect("at most MESSAGE_BYTES_MAX");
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
        let mut body = 0;
        let mut count = 0;
        for &len in &self.lens {
            let with = body + usize_of(len);
            if with > BODY_BYTES_MAX || count == FRAME_MESSAGES_MAX {
                break;
            }
            body = with;
            count += 1;
        }
        self.lens.drain(..count);
        out.reserve(HEADER_BYTES + body);
        let at = frame::begin(out);
        self.take(body, out);
        frame::finish(Kind::Messages, at, out);
    }

    /// Appends the next chunk of the first message.
    fn chunk(&mut self, lane: Lane, next_stream: &mut u32, out: &mut Vec<u8>) {
        let left = self.lens.pop_front().expect("a message is queued");
        let (stream, number) = self.chunking.take().unwrap_or_else(|| {
            let stream = *next_stream;
            *next_stream = stream.wrapping_add(1);
            (stream, 0)
        });
        let part = usize_of(left).min(Chunk::room(number));
        let last = part == usize_of(left);
        let at = frame::begin(out);
        Chunk::begin(stream, number, (number == 0).then_some(left), out);
        self.take(part, out);
        frame::finish(Kind::Chunk { lane, last }, at, out);
        if !last {
            self.lens.push_front(left - u32::try_from(part).expect("less than a u32 length"));
            self.chunking = Some((stream, number + 1));
        }
    }

    /// Moves the next `len` queued bytes to the end of `out`.
    fn take(&mut self, len: usize, out: &mut Vec<u8>) {
        out.reserve(len);
        let end = out.len() + len;
        while out.len() < end {
            let room = end - out.len();
            match self.shared.front_mut() {
                Some((offset, payload)) if *offset == self.sent => {
                    let part = room.min(payload.len());
                    out.extend_from_slice(&payload[..part]);
                    payload.advance(part);
                    self.shared_bytes -= part;
                    if payload.is_empty() {
                        self.shared.pop_front();
                    }
                }
                next => {
                    let part = next.map_or(room, |(offset, _)| room.min(*offset - self.sent));
                    out.extend_from_slice(&self.bytes[self.sent..self.sent + part]);
                    self.sent += part;
                }
            }
        }
    }

    /// Discards sent bytes, at amortized constant cost per byte.
    fn make_room(&mut self) {
        if self.len() == 0 {
            self.bytes.clear();
            self.bytes.shrink_to(SPARE_BYTES);
            self.sent = 0;
        } else if self.sent >= SPARE_BYTES && self.sent >= self.bytes.len() / 2 {
            self.bytes.drain(..self.sent);
            self.shared.iter_mut().for_each(|(offset, _)| *offset -= self.sent);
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
            | Self::RequestsEnd { .. }
            | Self::StreamCredit { .. }
            | Self::Offer { .. }
            | Self::OfferResponse { .. }
            | Self::Receiving { .. }
            | Self::Disk { .. }
            | Self::Clock(_)
            | Self::Health(_)
            | Self::Comparison(_)
            | Self::RollCall(_)
            | Self::RollCallResponse(_)
            | Self::Isolation { .. }
            | Self::DiskFull { .. }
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
                | Body::ProbeResponse { .. }
                | Body::NeedSnapshot { .. }
                | Body::TimeoutNow
                | Body::ReadIndex { .. }
                | Body::ReadIndexAnswer { .. } => true,
                Body::Append { .. } | Body::Snapshot { .. } | Body::SnapshotProbe { .. } => false,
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
            | Self::RegisterInZone { .. }
            | Self::Zones(_)
            | Self::Remove { .. }
            | Self::RemovalRefused { .. }
            | Self::Finalize(_)
            | Self::FinalizeResponse(_)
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
    /// The payloads that are not written, in order. They count towards the limit.
    omitted: &'a [&'a Bytes],
    /// The offset in `bytes` at which each payload so far was omitted.
    offsets: Vec<usize>,
}

impl Flavor for Tail<'_> {
    type Output = Vec<usize>;
    type PushError = BufferFull;
    type FinalizeError = Infallible;

    #[inline]
    fn try_extend(&mut self, data: &[u8]) -> Result<(), BufferFull> {
        if data.len() > self.end - self.bytes.len() {
            return Err(BufferFull);
        }
        let is_data = |payload: &&Bytes| core::ptr::eq(&payload[..], data);
        if data.len() >= LONG_BYTES && self.omitted.get(self.offsets.len()).is_some_and(is_data) {
            self.end -= data.len();
            self.offsets.push(self.bytes.len());
        } else {
            self.bytes.extend_from_slice(data);
        }
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), BufferFull> {
        if self.bytes.len() == self.end {
            return Err(BufferFull);
        }
        self.bytes.push(byte);
        Ok(())
    }

    fn finalize(self) -> Result<Vec<usize>, Infallible> {
        Ok(self.offsets)
    }
}

fn usize_of(len: u32) -> usize {
    len_usize(u64::from(len))
}
