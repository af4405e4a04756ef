//! The wire protocol: encodes messages into frames on a connection, and decodes them.
//!
//! | module | what it is |
//! |---|---|
//! | [`request`] | the messages of requests and their streams |
//! | [`tunnel`] | the messages of connections that run through a gateway |
//! | [`finalize`] | the messages that finalize an upgrade |
//! | [`health`] | a member's report of its health |
//! | [`clock`] | the message by which members read each other's wall clocks |
//! | [`comparison`] | the messages that compare replicas |
//! | [`roll_call`] | the messages of a member in doubt about its WAL |
//! | [`message`] | all messages between nodes |
//! | [`frame`] | the frame format, its limits, and decoding errors |
//! | [`Assembler`] | reassembles messages that arrive in chunks |
//! | [`Encoder`] | one connection's sending side: two lanes, coalescing, chunks |
//! | [`Decoder`] | one connection's receiving side, over a stream of bytes |
//! | `payloads` | long byte strings, which are shared instead of copied |
//!
//! # A frame
//!
//! A frame is at most 64 KiB. Numbers are little-endian.
//!
//! | bytes | contents |
//! |---|---|
//! | 0..4 | length of the body |
//! | 4..8 | CRC-32 of everything from byte 8 on |
//! | 8 | version of this format: 1 |
//! | 9 | kind: 0 `Messages`, 1 `Chunk` |
//! | 10..12 | flags; all 0 in `Messages` |
//! | 12.. | body |
//!
//! The body of `Messages` is one or more whole postcard-encoded messages. The body of `Chunk` is a
//! stream number (u32), the chunk's number in that stream (u32), the length of the whole message
//! (u32, only in chunk 0), and a part of the message. The flags of a `Chunk` mark the last part
//! (bit 0) and the urgent lane (bit 1).
//!
//! # Two lanes
//!
//! Control messages such as heartbeats, votes, acknowledgements and handshakes
//! ([`Message::urgent`]) must not wait behind a value of several megabytes. They are sent before
//! all queued bulk messages, even between two chunks of a bulk message. Order is preserved within a
//! lane, so the receiver has at most one incomplete message per lane. A sender may also put other
//! small messages in the urgent lane ([`Encoder::push_ahead`]).
//!
//! # What a sender cannot do
//!
//! 1. Make the receiver hold more bytes than were sent. Buffers grow with the bytes received,
//!    regardless of declared lengths, or start at the length of an earlier message. A [`Decoder`]
//!    holds at most one incomplete frame, and one incomplete message per lane.
//! 2. Exhaust memory through decoding. A list element takes at most 256 bytes in memory, and at
//!    most 32 times its encoded size. A list has at most as many elements as `bounded` allows. A
//!    message of *n* bytes therefore decodes to at most about 32·*n* bytes (twice that while a list
//!    grows). A decoded list is at most 8 MiB larger than its encoding. Messages nest at most
//!    one level deep.
//! 3. Make the receiver use more than a few kilobytes of memory before the handshake has identified
//!    the sender; see [`Decoder::accepted`].
//!
//! # Limits
//!
//! The CRC detects accidental corruption; only TLS detects tampering. A bulk message of 16 MiB
//! delays later bulk messages by its whole transfer time.

pub mod clock;
pub mod comparison;
pub mod finalize;
pub mod frame;
pub mod health;
pub mod message;
pub mod request;
pub mod roll_call;
pub mod tunnel;

mod assembler;
mod decoder;
mod encoder;
mod payloads;
#[cfg(test)]
mod tests;

pub use crate::encoding::Undecodable;
pub use assembler::Assembler;
pub use decoder::{Decoder, decode_frame};
pub use encoder::Encoder;
pub use frame::{FRAME_BYTES_MAX, MESSAGE_BYTES_MAX, WireError};
pub use message::Message;
