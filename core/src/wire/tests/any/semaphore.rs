//! Strategies for semaphore messages.

use alloc::boxed::Box;

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::{data, number, text};
use crate::extensions::Extensions;
use crate::ids::Token;
use crate::shard::command::{Answer, Outcome, Query};
use crate::shard::semaphore::command::{
    Holder, Kind, SemaphoreAnswer, SemaphoreInfo, SemaphoreOutcome, SemaphoreQuery,
};

fn token() -> impl Strategy<Value = Token> {
    number().prop_map(Token)
}

fn kind() -> impl Strategy<Value = Kind> {
    prop_oneof![Just(Kind::Semaphore), Just(Kind::Lock), Just(Kind::Election), Just(Kind::Life)]
}

/// The strategies are boxed, because together they would not fit on a test's stack.
pub(super) fn outcome() -> BoxedStrategy<Outcome> {
    let outcome = prop_oneof![
        Just(SemaphoreOutcome::Created),
        any::<u32>().prop_map(|permits| SemaphoreOutcome::Exists { permits }),
        (token(), number(), number()).prop_map(|(token, at, ends)| SemaphoreOutcome::Held {
            token,
            at,
            ends
        }),
        (token(), number()).prop_map(|(token, at)| SemaphoreOutcome::Queued { token, at }),
        (number(), vec(token(), 0..5)).prop_map(|(at, lost)| SemaphoreOutcome::Kept { at, lost }),
        kind().prop_map(SemaphoreOutcome::OtherKind),
        Just(SemaphoreOutcome::Fenced),
        any::<u32>().prop_map(|previous| SemaphoreOutcome::Resized {
            previous,
            extensions: Extensions::default()
        }),
    ];
    outcome.prop_map(Outcome::Semaphore).boxed()
}

pub(super) fn query() -> BoxedStrategy<Query> {
    let query = prop_oneof![
        token().prop_map(|token| SemaphoreQuery::Await { token }),
        data().prop_map(|name| SemaphoreQuery::Read { name }),
        (data(), option::of(option::of(token())))
            .prop_map(|(name, known)| SemaphoreQuery::Leader { name, known }),
        Just(SemaphoreQuery::Busiest),
        data().prop_map(|from| SemaphoreQuery::InUse { from }),
    ];
    query.prop_map(Query::Semaphore).boxed()
}

fn holder() -> impl Strategy<Value = Holder> {
    (data(), token(), number(), data()).prop_map(|(holder, token, left, value)| Holder {
        holder,
        token,
        left,
        value,
    })
}

fn info() -> impl Strategy<Value = SemaphoreInfo> {
    (text(), kind(), any::<(u32, u32, u32)>(), vec(holder(), 0..3)).prop_map(
        |(name, kind, (permits, active, waiting), holders)| SemaphoreInfo {
            name,
            kind,
            permits,
            active,
            waiting,
            holders,
        },
    )
}

pub(super) fn answer() -> BoxedStrategy<Answer> {
    let answer = prop_oneof![
        number().prop_map(|ends| SemaphoreAnswer::Held { ends }),
        Just(SemaphoreAnswer::Waiting),
        Just(SemaphoreAnswer::Over),
        option::of(info()).prop_map(SemaphoreAnswer::Info),
        option::of(holder()).prop_map(SemaphoreAnswer::Leader),
        vec(info(), 0..3).prop_map(SemaphoreAnswer::Busiest),
        vec(info(), 0..3).prop_map(SemaphoreAnswer::InUse),
    ];
    answer.prop_map(|answer| Answer::Semaphore(Box::new(answer))).boxed()
}
