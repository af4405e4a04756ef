//! Operations on keys: writes, counter increments, and multi-key reads.

#![expect(unsafe_code, reason = "reads the host's views")]

use bytes::{BufMut, Bytes};
use libring::raw::{Action, KeyAction, KeyCommand};
use libring::{Change, Expect, Expiry, Revision, Ttl, Write};
use ring_core::call::put_action;
use ring_core::ids::len_u64;
use ring_core::shard::kv::query::MANY_KEYS_MAX;
use ring_core::time::nanos;

use super::args::Args;
use super::options::{Budget, WriteOptions};
use crate::error::Fault;
use crate::header::keys::{RING_OP_DELETE_RANGE, RING_OP_GET_MANY, RING_OP_INCREMENT, RING_OP_TTL};
use crate::header::mirror::RING_ARG_MAX_BYTES;
use crate::header::status;
use crate::header::types::{
    RING_IF_VALUE, RING_OP_BATCH, RING_OP_CAS, RING_OP_DELETE, RING_OP_PUT, RING_REMOVE, ring_op_t,
};
use crate::queue::Event;
use crate::sys::raw;

/// Decodes an operation on keys.
///
/// # Safety
/// Every view and array in `op` is readable, as is every view in those arrays.
pub(crate) unsafe fn read(op: &ring_op_t, args: &Args<'_>) -> Result<Action, Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let copy = |view, what| unsafe { raw::bytes(view, what) }.map(Bytes::copy_from_slice);
    let (key, value) = (|| copy(op.key, "key"), || copy(op.value, "value"));
    let budget = Budget::new(args.number(RING_ARG_MAX_BYTES))?;
    let expiry = |ttl_ns| {
        // SAFETY: the caller passes readable views and arrays in `op`.
        let options = unsafe { WriteOptions::read(op, 1) }?;
        options.of_single(op, ttl_ns).map(|expiry| budget.apply(expiry))
    };
    Ok(match op.op {
        RING_OP_PUT => put_action(key()?, value()?, expiry(op.lease_ns)?),
        RING_OP_DELETE => Action::Delete { key: key()? },
        RING_OP_CAS => {
            let expect = match op.flags & RING_IF_VALUE {
                0 => Expect::Revision(Revision(op.expect)),
                _ => Expect::Value(Some(copy(op.compare, "compare")?)),
            };
            let value = (op.flags & RING_REMOVE == 0).then(value).transpose()?;
            match (key()?, value, expiry(op.lease_ns)?) {
                (key, value, Expiry::Never) => Action::CompareAndSet { key, expect, value },
                (key, Some(value), expiry) => {
                    write(KeyCommand::CompareAndSet { key, expect, value, expiry })
                }
                (_, None, _) => return Err(Fault::invalid("an expiry: not with RING_REMOVE")),
            }
        }
        // SAFETY: the caller passes readable views and arrays in `op`.
        RING_OP_BATCH => batch(unsafe { read_changes(op, budget)? }),
        RING_OP_TTL => Action::Key(KeyAction::Ttl { key: key()? }),
        RING_OP_INCREMENT => {
            let expiry = expiry(op.lease_ns)?;
            write(KeyCommand::Increment { key: key()?, by: op.amount, expiry })
        }
        RING_OP_GET_MANY => {
            // SAFETY: the caller guarantees that the array is readable.
            let keys = unsafe { raw::array(op.keys, op.n_keys, MANY_KEYS_MAX, "keys")? };
            let keys = keys.iter().map(|&key| copy(key, "an element of keys"));
            Action::Key(KeyAction::GetMany { keys: keys.collect::<Result<_, Fault>>()? })
        }
        unknown => return Err(Fault::invalid(format!("unknown op {unknown}"))),
    })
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
    } else if is_unconditional && op.limit != 0 {
        "limit: this write has no limit; set it to 0"
    } else if is_swap && !by_value && op.compare.len != 0 {
        "compare: only with RING_IF_VALUE"
    } else {
        return Ok(());
    };
    Err(Fault::invalid(problem))
}

/// The completion event (DONE) of RING_OP_TTL.
pub(crate) fn lifetime(event: Event, ttl: Option<Ttl>) -> Event {
    match ttl {
        None => Event { status: status::RING_NOT_FOUND, ..event },
        Some(Ttl::Left(left)) => Event { a: nanos(left), ..event },
        Some(Ttl::Never) => Event { a: u64::MAX, ..event },
        Some(Ttl::WhileUp) => Event { a: u64::MAX, b: 1, ..event },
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

fn batch(writes: Vec<Write<Bytes>>) -> Action {
    if writes.iter().any(|it| matches!(it, Write::Put { expiry, .. } if *expiry != Expiry::Never)) {
        return write(KeyCommand::Batch { writes });
    }
    let change = |write| match write {
        Write::Put { key, value, .. } => Change { key, value: Some(value) },
        Write::Delete { key } => Change { key, value: None },
    };
    Action::Batch { changes: writes.into_iter().map(change).collect() }
}

fn write(command: KeyCommand<Bytes>) -> Action {
    Action::Key(KeyAction::Write(command))
}

/// # Safety
/// As for [`read`].
unsafe fn read_changes(op: &ring_op_t, budget: Budget) -> Result<Vec<Write<Bytes>>, Fault> {
    // SAFETY: the caller guarantees that the array is readable.
    let changes = unsafe { raw::array(op.changes, op.n_changes, CHANGES_MAX, "changes")? };
    // SAFETY: the caller passes readable views and arrays in `op`.
    let options = unsafe { WriteOptions::read(op, changes.len())? };
    // SAFETY: it reads only the caller's views, which are readable.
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
