//! Golden bytes of semaphore messages, since protocol version 2.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use super::{Golden, answer, ask, b, text};
use crate::ids::Token;
use crate::shard::command::{Answer, Query};
use crate::shard::semaphore::command::{
    Holder, Kind, SemaphoreAnswer, SemaphoreInfo, SemaphoreQuery,
};
use crate::wire::message::Message;

fn asked(query: SemaphoreQuery) -> Message {
    ask(Query::Semaphore(query))
}

fn answered(found: SemaphoreAnswer) -> Message {
    answer(Answer::Semaphore(Box::new(found)))
}

pub(super) fn semaphores() -> Vec<Golden> {
    let token = Token(300);
    let holder = || Holder { holder: b(b"h"), token, left: 5, value: b(b"v") };
    let info = || SemaphoreInfo {
        name: text("s"),
        kind: Kind::Lock,
        permits: 1,
        active: 2,
        waiting: 3,
        holders: vec![holder()],
    };
    let leader = |known| SemaphoreQuery::Leader { name: b(b"e"), known };
    vec![
        ("version", Message::Version(2), "2002"),
        ("await a grant", asked(SemaphoreQuery::Await { token }), "0dc801030600ac0201"),
        ("read a semaphore", asked(SemaphoreQuery::Read { name: b(b"s") }), "0dc801030601017301"),
        ("leader", asked(leader(None)), "0dc80103060201650001"),
        ("leader change", asked(leader(Some(Some(token)))), "0dc80103060201650101ac0201"),
        ("busiest names", asked(SemaphoreQuery::Busiest), "0dc80103060301"),
        ("in use", asked(SemaphoreQuery::InUse { from: b(b"s") }), "0dc801030604017301"),
        ("held", answered(SemaphoreAnswer::Held { ends: 300 }), "0ec801000600ac02"),
        ("waiting", answered(SemaphoreAnswer::Waiting), "0ec801000601"),
        ("over", answered(SemaphoreAnswer::Over), "0ec801000602"),
        (
            "info",
            answered(SemaphoreAnswer::Info(Some(info()))),
            "0ec80100060301017301010203010168ac02050176",
        ),
        (
            "leader",
            answered(SemaphoreAnswer::Leader(Some(holder()))),
            "0ec801000604010168ac02050176",
        ),
        (
            "busiest",
            answered(SemaphoreAnswer::Busiest(vec![info()])),
            "0ec80100060501017301010203010168ac02050176",
        ),
        (
            "names in use",
            answered(SemaphoreAnswer::InUse(vec![info()])),
            "0ec80100060601017301010203010168ac02050176",
        ),
    ]
}
