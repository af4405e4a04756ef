//! Golden bytes of tunnels.

use alloc::vec;
use alloc::vec::Vec;

use super::Golden;
use crate::encoding::{self, Undecodable};
use crate::wire::message::Message;
use crate::wire::tunnel::Tunneled;

pub(super) fn tunnels() -> Vec<Golden> {
    let tunnel = |item| Message::Tunnel { channel: 300, item };
    vec![
        ("tunnel data", Message::TableVersion(300).through(300), "232c010000000000000114ac02"),
        ("tunnel flush", tunnel(Tunneled::Flush(7)), "232c010000000000000207"),
        ("tunnel flushed", tunnel(Tunneled::Flushed(7)), "232c010000000000000307"),
        ("tunnel close", tunnel(Tunneled::Close), "232c0100000000000004"),
        ("tunnel overflow", tunnel(Tunneled::Overflow), "232c0100000000000005"),
        ("tunnel unsupported", tunnel(Tunneled::Unsupported), "232c0100000000000006"),
    ]
}

#[test]
fn an_open_is_its_member_followed_by_a_hello() {
    let (_, message, golden) = super::handshakes().remove(0);
    let Message::Hello(hello) = message else { panic!("{message:?}") };
    let item = Tunneled::Open { to: crate::ids::MemberId(5), hello };
    let bytes = postcard::to_vec(&Message::Tunnel { channel: 300, item }).unwrap();
    assert_eq!(super::hex(&bytes), alloc::format!("232c010000000000000005{}", &golden[2..]));
}

#[test]
fn nested_tunnels_are_rejected_without_recursion() {
    let level = &postcard::to_vec(&Message::Ping.through(1)).unwrap()[..10];
    for depth in [2, 1_000_000] {
        let bytes = [level.repeat(depth), postcard::to_vec(&Message::Ping).unwrap()].concat();
        assert_eq!(encoding::from_bytes::<Message>(&bytes), Err(Undecodable::Refused));
    }
}
