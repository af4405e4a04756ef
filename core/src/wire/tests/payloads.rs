//! Tests that long payloads are shared instead of copied, and that sharing changes no message.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{decode, frames, frames_of, trusting};
use crate::encoding::LONG_BYTES;
use crate::ids::{GroupId, LogIndex, ReplicaId, Seq, SessionId, Term};
use crate::raft;
use crate::raft::message::{Body, Entry, EntryBody};
use crate::wire::frame::FRAME_BYTES_MAX;
use crate::wire::payloads::{decode_sharing, long_payloads};
use crate::wire::request::{Part, Response};
use crate::wire::{Encoder, Message};

/// The lengths of payloads that are empty, short, long, and longer than a frame.
const LENS: [usize; 7] = [LONG_BYTES, 0, LONG_BYTES - 1, FRAME_BYTES_MAX, 0, 3 * LONG_BYTES, 1];

fn string(len: usize) -> Bytes {
    (0..=250).cycle().skip(len).take(len).collect()
}

fn propose(lens: &[usize]) -> Message {
    let commands = (1..).map(Seq).zip(lens.iter().copied().map(string)).collect();
    Message::Propose { group: GroupId(1), session: SessionId(2), first: Seq(1), commands }
}

fn append(lens: &[usize]) -> Message {
    let (term, prev_index) = (Term(1), LogIndex(0));
    let bodies = lens.iter().flat_map(|&len| [EntryBody::Data(string(len)), EntryBody::Noop]);
    let entries = (1..).map(LogIndex).zip(bodies).map(|(index, body)| Entry { index, term, body });
    let entries = entries.collect();
    let body = Body::Append { prev_index, prev_term: term, commit: prev_index, entries };
    let (from, to) = (ReplicaId(1), ReplicaId(2));
    Message::Raft(raft::message::Message { group: GroupId(1), from, to, term, body })
}

fn answer(header: usize, body: usize) -> Message {
    let headers = vec![("name".into(), string(header))];
    let response = Response { headers, body: string(body), streams: Vec::new() };
    Message::Request { at: 0, part: Part::Answer { number: 1, result: Ok(Box::new(response)) } }
}

#[test]
fn long_payloads_are_slices_of_the_received_message() {
    let direct = [(propose(&LENS), 3), (append(&LENS), 3), (answer(1, LONG_BYTES), 1)];
    for (message, long) in direct.into_iter().chain([(propose(&LENS).through(2), 3)]) {
        let bytes = Bytes::from(postcard::to_vec(&message).unwrap());
        let decoded = decode_sharing(&bytes).unwrap();
        assert_eq!(decoded, message);
        let is_slice = |payload: &&Bytes| bytes.as_ptr_range().contains(&payload.as_ptr());
        assert_eq!(long_payloads(&decoded).into_iter().filter(is_slice).count(), long);
    }
}

/// An empty or long header must not be mistaken for the body, which follows it.
#[test]
fn other_strings_do_not_disturb_the_payloads() {
    for header in [0, 1, LONG_BYTES, FRAME_BYTES_MAX] {
        for body in [0, 1, LONG_BYTES, FRAME_BYTES_MAX] {
            let messages = [answer(header, body)];
            assert_eq!(decode(trusting(), &frames_of(&messages).concat()).unwrap(), messages);
        }
    }
}

#[test]
fn the_encoder_holds_a_long_payload_until_it_is_framed() {
    let (message, mut encoder) = (propose(&[FRAME_BYTES_MAX]), Encoder::new());
    let is_shared = || !long_payloads(&message)[0].is_unique();
    encoder.push(&message).unwrap();
    assert!(encoder.frame(&mut Vec::new()) && is_shared());
    assert!(encoder.frame(&mut Vec::new()) && !is_shared());
}

/// The queue is never empty, so its buffer is compacted while it holds long payloads.
#[test]
fn queued_payloads_keep_their_places_when_the_buffer_is_compacted() {
    let messages = vec![propose(&LENS); 200];
    let (mut encoder, mut stream) = (Encoder::new(), Vec::new());
    for message in &messages {
        encoder.push(message).unwrap();
        while encoder.bulk_messages() > 2 {
            encoder.frame(&mut stream);
        }
    }
    stream.extend(frames(&mut encoder).concat());
    assert!(decode(trusting(), &stream).unwrap() == messages);
}
