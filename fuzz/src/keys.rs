//! Generates the key-value commands, operations, queries and calls of formats 6 and later.
//! Names and keys come from small sets, so that operations collide.

use std::time::Duration;

use arbitrary::{Result, Unstructured};
use bytes::Bytes;
use ring_core::call::KeyAction;
use ring_core::extensions::Extensions;
use ring_core::ids::{GroupId, Revision, Token};
use ring_core::shard::command::{Command, Expect, Query};
use ring_core::shard::kv::command::{Expiry, KeyCommand, Write};
use ring_core::shard::kv::query::KeyQuery;
use ring_core::shard::transaction::command::Op;

use crate::topics::{TIME, count, name, number};

/// Generates a write outside a transaction.
pub fn command(u: &mut Unstructured<'_>) -> Result<Command<Bytes>> {
    Ok(Command::Key { partition: name(u)?, command: write(u)? })
}

/// Generates a put or an increment with an expiry, or a change of an expiry, for a transaction.
pub fn op(u: &mut Unstructured<'_>) -> Result<Op<Bytes>> {
    let (partition, key, expiry) = (name(u)?, name(u)?, expiry(u)?);
    if u.arbitrary()? {
        return Ok(Op::PutWith { partition, key, value: value(u)?, expiry });
    }
    if u.ratio(1, 3)? {
        return Ok(Op::expire((partition, key), expiry));
    }
    let bounds = [None, Some(0), Some(1)];
    let (by, min, max) = (*u.choose(&AMOUNTS)?, *u.choose(&bounds)?, *u.choose(&bounds)?);
    let extensions = Extensions::default();
    Ok(Op::IncrementWith { partition, key, by, min, max, expiry, extensions })
}

/// Generates a query to a replica.
pub fn query(u: &mut Unstructured<'_>) -> Result<Query> {
    Ok(Query::Key { partition: name(u)?, query: Box::new(question(u)?) })
}

/// Generates an application's call.
pub fn action(u: &mut Unstructured<'_>) -> Result<KeyAction> {
    if u.arbitrary()? {
        return Ok(KeyAction::Write(write(u)?));
    }
    Ok(match question(u)? {
        KeyQuery::Ttl { key } => KeyAction::Ttl { key },
        KeyQuery::Many { keys } => KeyAction::GetMany { keys },
        KeyQuery::Expiring { keys, .. } => KeyAction::GetExpiring { keys },
        KeyQuery::Keys { from, to, limit } => KeyAction::Keys { from, to, limit },
        KeyQuery::Partitions { from, limit } => {
            KeyAction::Partitions { shard: GroupId(u.int_in_range(0..=3)?), from, limit }
        }
    })
}

fn write(u: &mut Unstructured<'_>) -> Result<KeyCommand<Bytes>> {
    let (key, value, expiry) = (name(u)?, value(u)?, expiry(u)?);
    Ok(match u.int_in_range(0..=4)? {
        0 => KeyCommand::Put { key, value, expiry },
        4 => {
            let revision = u.arbitrary::<bool>()?.then_some(Revision(number(u, 4)?));
            KeyCommand::expire(key, revision, expiry)
        }
        1 => {
            let expect = Expect::Revision(Revision(number(u, 4)?));
            KeyCommand::CompareAndSet { key, expect, value, expiry }
        }
        2 => KeyCommand::Batch {
            writes: vec![Write::Put { key, value, expiry }, Write::Delete { key: name(u)? }],
        },
        _ => KeyCommand::Increment { key, by: *u.choose(&AMOUNTS)?, expiry },
    })
}

fn question(u: &mut Unstructured<'_>) -> Result<KeyQuery> {
    let key = name(u)?;
    Ok(match u.int_in_range(0..=4)? {
        4 => KeyQuery::Expiring { keys: vec![key], extensions: Extensions::default() },
        0 => KeyQuery::Ttl { key },
        1 => KeyQuery::Many { keys: vec![key, name(u)?] },
        2 => {
            let to = u.arbitrary::<bool>()?.then_some(name(u)?);
            KeyQuery::Keys { from: key, to, limit: count(u)? }
        }
        _ => KeyQuery::Partitions { from: key.slice(..key.len() / 2), limit: count(u)? },
    })
}

fn expiry(u: &mut Unstructured<'_>) -> Result<Expiry> {
    let (time, token) = (Duration::from_nanos(number(u, TIME)?), Token(number(u, 2)?));
    let at = Expiry::At(u.arbitrary::<u8>()?.into());
    let budget = *u.choose(&[1024, 2048, 3072, 1023, 0, u64::MAX])?;
    let all = [
        Expiry::Never,
        at,
        Expiry::After(time),
        Expiry::WhileUp,
        Expiry::Keep,
        Expiry::Lease(token),
        Expiry::After(time).evictable(budget),
        at.evictable(budget),
    ];
    u.choose(&all).copied()
}

/// Generates a value that may be a counter, or exceed a budget.
fn value(u: &mut Unstructured<'_>) -> Result<Bytes> {
    let all: [&[u8]; 6] = [b"", b"x", b"0", b"-1", b"9223372036854775807", &[b'v'; 1500]];
    Ok(Bytes::from_static(u.choose(&all)?))
}

const AMOUNTS: [i64; 4] = [1, -1, i64::MIN, i64::MAX];
