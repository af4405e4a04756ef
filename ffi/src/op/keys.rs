//! Operations on the keys of a partition: their readers, and their results.

#![expect(unsafe_code, reason = "reads the host's views")]

use bytes::{BufMut, Bytes};
use libring::raw::{Action, KeyAction, KeyCommand, Operation};
use libring::{Change, Consistency, Expect, Expiry, Lifetime, Revision, Ttl, Write};
use ring_core::bounded::FULL_PAGE_KEYS;
use ring_core::call::put_action;
use ring_core::ids::len_u64;
use ring_core::reader::{ScanReader, WatchReader};
use ring_core::shard::kv::query::MANY_KEYS_MAX;
use ring_core::time::nanos;

use super::Command;
use super::input::{Input, Read};
use super::loops::Loop;
use super::options::{Budget, WriteOptions};
use super::scan::Paging;
use crate::error::Fault;
use crate::header::keys::{RING_OP_DELETE_RANGE, RING_OP_EXPIRE, RING_OP_INCREMENT};
use crate::header::mirror::RING_ARG_MAX_BYTES;
use crate::header::status;
use crate::header::types::{
    RING_AFTER, RING_IF_VALUE, RING_LOCAL, RING_OP_BATCH, RING_OP_CAS, RING_OP_DELETE, RING_OP_PUT,
    RING_REMOVE, RING_REVERSE, ring_op_t,
};
use crate::queue::Event;
use crate::sys::raw;

pub(super) fn get(input: &mut Input<'_>) -> Read {
    Ok(Command::Call(Action::Get { key: input.key()?, consistency: consistency(input) }))
}

pub(super) fn put(input: &mut Input<'_>) -> Read {
    Ok(Command::Call(put_action(input.key()?, input.value()?, expiry(input)?)))
}

pub(super) fn delete(input: &mut Input<'_>) -> Read {
    Ok(Command::Call(Action::Delete { key: input.key()? }))
}

pub(super) fn compare_and_set(input: &mut Input<'_>) -> Read {
    let expect = if input.has(RING_IF_VALUE) {
        // SAFETY: the views of an input are readable.
        let compare = unsafe { raw::bytes(input.op().compare, "compare")? };
        Expect::Value(Some(Bytes::copy_from_slice(compare)))
    } else {
        Expect::Revision(Revision(input.op().expect))
    };
    let value = (!input.has(RING_REMOVE)).then(|| input.value()).transpose()?;
    match (input.key()?, value, expiry(input)?) {
        (key, value, Expiry::Never) => {
            Ok(Command::Call(Action::CompareAndSet { key, expect, value }))
        }
        (key, Some(value), expiry) => {
            Ok(write(KeyCommand::CompareAndSet { key, expect, value, expiry }))
        }
        (_, None, _) => Err(Fault::invalid("an expiry: not with RING_REMOVE")),
    }
}

pub(super) fn batch(input: &mut Input<'_>) -> Read {
    let writes = changes(input)?;
    if writes.iter().any(|it| matches!(it, Write::Put { expiry, .. } if *expiry != Expiry::Never)) {
        return Ok(write(KeyCommand::Batch { writes }));
    }
    let change = |write| match write {
        Write::Put { key, value, .. } => Change { key, value: Some(value) },
        Write::Delete { key } => Change { key, value: None },
    };
    Ok(Command::Call(Action::Batch { changes: writes.into_iter().map(change).collect() }))
}

pub(super) fn ttl(input: &mut Input<'_>) -> Read {
    Ok(Command::Call(Action::Key(KeyAction::Ttl { key: input.key()? })))
}

pub(super) fn expire(input: &mut Input<'_>) -> Read {
    let revision = Some(Revision(input.op().expect)).filter(|revision| revision.0 != 0);
    Ok(write(KeyCommand::expire(input.key()?, revision, expiry(input)?)))
}

pub(super) fn increment(input: &mut Input<'_>) -> Read {
    let expiry = expiry(input)?;
    Ok(write(KeyCommand::Increment { key: input.key()?, by: input.op().amount, expiry }))
}

pub(super) fn get_many(input: &mut Input<'_>) -> Read {
    let op = input.op();
    // SAFETY: the arrays of an input are readable.
    let keys = unsafe { raw::array(op.keys, op.n_keys, MANY_KEYS_MAX, "keys")? };
    // SAFETY: so are the views in those arrays.
    let copy = |&key| unsafe { raw::bytes(key, "an element of keys") }.map(Bytes::copy_from_slice);
    let keys = keys.iter().map(copy).collect::<Result<_, Fault>>()?;
    Ok(Command::Call(Action::Key(KeyAction::GetMany { keys })))
}

pub(super) fn info(_: &mut Input<'_>) -> Read {
    Ok(Command::Call(Action::Info))
}

pub(super) fn scan(input: &mut Input<'_>) -> Read {
    let (from, to) = input.range()?;
    let (reverse, limit) = (input.has(RING_REVERSE), Some(input.op().limit).filter(|&it| it != 0));
    let scan = ScanReader::new(from, to, reverse, limit, consistency(input), FULL_PAGE_KEYS.into());
    Ok(Command::Pages(Paging::Scan(scan)))
}

pub(super) fn watch(input: &mut Input<'_>) -> Read {
    let (from, to) = input.range()?;
    let after = input.has(RING_AFTER).then_some(Revision(input.op().expect));
    Ok(Paging::Watch(WatchReader::new(from, to, after)).waiting_for_changes(input))
}

pub(super) fn delete_range(input: &mut Input<'_>) -> Read {
    let (from, to) = input.range()?;
    Ok(Command::Loop(Loop::DeleteRange(from, to)))
}

pub(super) fn partitions(input: &mut Input<'_>) -> Read {
    input.operation = Some(Operation::new("list of partitions"));
    let after = Some(input.key_text()?).filter(|name| !name.is_empty()).map(str::to_owned);
    let limit = usize::try_from(input.op().limit).ok().filter(|&it| it != 0).unwrap_or(usize::MAX);
    Ok(Command::Loop(Loop::Partitions { after, limit }))
}

/// Refuses a condition or a bound that a write would ignore.
pub(super) fn check_fields(op: &ring_op_t) -> Result<(), Fault> {
    let is_unconditional = matches!(
        op.op,
        RING_OP_PUT | RING_OP_DELETE | RING_OP_BATCH | RING_OP_INCREMENT | RING_OP_DELETE_RANGE
    );
    let (is_swap, by_value) = (op.op == RING_OP_CAS, op.flags & RING_IF_VALUE != 0);
    let problem = if is_unconditional && (op.expect != 0 || op.compare.len != 0) {
        "expect, compare: this write has no condition; use RING_OP_CAS or RING_OP_TRANSACT"
    } else if op.op == RING_OP_EXPIRE && (op.value.len != 0 || op.compare.len != 0) {
        "value, compare: RING_OP_EXPIRE neither sets nor compares a value; use RING_OP_CAS"
    } else if (is_unconditional || op.op == RING_OP_EXPIRE) && op.limit != 0 {
        "limit: this write has no limit; set it to 0"
    } else if is_swap && !by_value && op.compare.len != 0 {
        "compare: only with RING_IF_VALUE"
    } else {
        return Ok(());
    };
    Err(Fault::invalid(problem))
}

/// The completion event (DONE) of RING_OP_TTL.
pub(crate) fn lifetime(event: Event, found: Option<Lifetime>) -> Event {
    let Some(found) = found else { return Event { status: status::RING_NOT_FOUND, ..event } };
    // Released programs take any `b` other than 0 for an ephemeral key.
    let data = Bytes::from_static(if found.is_evictable { b"evictable" } else { b"" });
    match found.ttl {
        Ttl::Left(left) => Event { a: nanos(left), data, ..event },
        Ttl::Never => Event { a: u64::MAX, ..event },
        Ttl::WhileUp => Event { a: u64::MAX, b: 1, ..event },
    }
}

/// The DONE of RING_OP_GET_MANY, in the format that ring_value_next() reads.
pub(crate) fn values(event: Event, values: &[Option<(Bytes, Revision)>]) -> Event {
    let bytes: usize = values.iter().flatten().map(|(value, _)| value.len()).sum();
    let mut data = Vec::with_capacity(values.len() * 2 * size_of::<u64>() + bytes);
    for found in values {
        let (value, revision) = found.as_ref().map_or((&[][..], 0), |(it, at)| (&it[..], at.0));
        data.put_u64_ne(revision);
        data.put_u64_ne(len_u64(value.len()));
        data.put_slice(value);
    }
    Event { a: len_u64(values.len()), data: data.into(), ..event }
}

fn consistency(input: &Input<'_>) -> Consistency {
    if input.has(RING_LOCAL) { Consistency::Local } else { Consistency::Linearizable }
}

/// The expiry of a single write.
fn expiry(input: &Input<'_>) -> Result<Expiry, Fault> {
    let (op, budget) = (input.op(), Budget::new(input.args.number(RING_ARG_MAX_BYTES))?);
    // SAFETY: the arrays of an input are readable, as is all that they point to.
    let options = unsafe { WriteOptions::read(op, 1) }?;
    options.of_single(op, op.lease_ns).map(|expiry| budget.apply(expiry))
}

fn write(command: KeyCommand<Bytes>) -> Command {
    Command::Call(Action::Key(KeyAction::Write(command)))
}

fn changes(input: &Input<'_>) -> Result<Vec<Write<Bytes>>, Fault> {
    let (op, budget) = (input.op(), Budget::new(input.args.number(RING_ARG_MAX_BYTES))?);
    // SAFETY: the arrays of an input are readable.
    let changes = unsafe { raw::array(op.changes, op.n_changes, CHANGES_MAX, "changes")? };
    // SAFETY: so is all that they point to.
    let options = unsafe { WriteOptions::read(op, changes.len())? };
    // SAFETY: it reads only the views in `changes`.
    let copy = |view, what| unsafe { raw::bytes(view, what) }.map(Bytes::copy_from_slice);
    let writes = changes.iter().enumerate().map(|(place, change)| {
        let key = copy(change.key, "a change's key")?;
        match u16::try_from(change.op) {
            Ok(RING_OP_PUT) => {
                let value = copy(change.value, "a change's value")?;
                Ok(Write::Put { key, value, expiry: budget.apply(options.of_put(place)?) })
            }
            Ok(RING_OP_DELETE) => options.check_none(place).map(|()| Write::Delete { key }),
            _ => Err(Fault::invalid(format!("a change has the unknown op {}", change.op))),
        }
    });
    writes.collect()
}

/// An upper bound on the number of changes in a batch, under any configuration.
const CHANGES_MAX: usize = 1 << 20;
