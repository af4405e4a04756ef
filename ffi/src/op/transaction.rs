//! Transactions: parses the steps that the host program passes, and reports which step caused a
//! conflict.

#![expect(unsafe_code, reason = "reads the host's views")]

use bytes::Bytes;
use libring::raw::{Appends, Op};
use libring::{Conflict, Error, Expect, Expiry, Revision, Token, Transaction};
use ring_core::ids::len_usize;
use ring_core::shard::transaction::command::OPS_MAX;

use super::args::Args;
use super::input::{Input, Read};
use super::job::read::{KEY_IS_AN_ARGUMENT, take_job, take_proc};
use super::options::{Budget, WriteOptions};
use super::table::Row;
use super::topic::commit::RECORDS_MAX;
use super::topic::read::ack;
use super::topic::{Call, Ending};
use super::{Command, range};
use crate::error::Fault;
use crate::header::args::{RING_ARG_AMOUNT, RING_ARG_MAX, RING_ARG_MIN, RING_ARG_PROC};
use crate::header::job::{RING_ARG_CHILDREN, RING_STEP_ADD};
use crate::header::mirror::RING_ARG_MAX_BYTES;
use crate::header::topic::{RING_STEP_ACK, RING_STEP_APPEND};
use crate::header::types::{
    RING_IF_VALUE, RING_OP_TRANSACT, RING_PREFIX, RING_STEP_DELETE, RING_STEP_EXPECT,
    RING_STEP_EXPECT_HELD, RING_STEP_EXPECT_RANGE, RING_STEP_EXPIRE, RING_STEP_INCREMENT,
    RING_STEP_PUT, RING_STEP_RELEASE, ring_op_t, ring_step_t,
};
use crate::node::event::failed;
use crate::queue::Event;
use crate::sys::raw;

pub(super) fn read(input: &mut Input<'_>) -> Read {
    let (op, args) = (input.op(), &mut input.args);
    let most = OPS_MAX + args.sum(RING_ARG_CHILDREN).min(RECORDS_MAX);
    // SAFETY: the arrays of an input are readable.
    let steps = unsafe { raw::array(op.steps, op.n_steps, most, "steps")? };
    // SAFETY: so is all that they point to.
    let options = unsafe { WriteOptions::read(op, steps.len())? };
    let (mut ops, mut places, mut logs) = (Vec::new(), Vec::new(), Appends::default());
    let mut rest = (0..).zip(steps);
    while let Some((place, step)) = rest.next() {
        let named = |fault: Fault| Fault::invalid(format!("steps[{place}]: {}", fault.text));
        // SAFETY: the views in the arrays of an input are readable.
        let read = unsafe { read_step(step, (options, args, place), &mut rest, &mut logs) };
        if let Some(op) = read.map_err(named)? {
            ops.push(op);
            places.push(place);
        }
    }
    args.check_taken("steps")?;
    ops.extend(logs.take_ops());
    Ok(Command::Topic(Box::new(Call::transaction(ops, Ending::Steps(logs, places)))))
}

/// Adds one step, with the children of its job, to a transaction of the Rust API. `op` has their
/// options and arguments.
///
/// # Safety
/// Every view and array in `op`, `step` and `children` is readable.
pub(crate) unsafe fn add_step(
    to: &Transaction,
    op: &ring_op_t,
    step: &ring_step_t,
    children: &[ring_step_t],
) -> Result<(), Fault> {
    let row = Row::of(RING_OP_TRANSACT).ok_or_else(|| Fault::panicked("a missing row"))?;
    // SAFETY: the caller guarantees all views and arrays.
    to.add_raw(|logs| unsafe {
        let options = WriteOptions::read(op, 1 + children.len())?;
        read_step(step, (options, &mut Args::read(op, row)?, 0), (1..).zip(children), logs)
    })
}

/// The completion event of a transaction whose condition failed.
pub(crate) fn conflict(tag: u64, id: u64, conflict: Box<Conflict>) -> Event {
    let a = conflict.op.into();
    Event { a, ..failed(tag, id, &Error::Conflict(conflict).into()) }
}

/// Reads one step. It adds a record or a job to `logs`, and returns `None` then. A job takes its
/// children from `rest`.
///
/// # Safety
/// Every view in `step` and `rest` meets the requirements of [`raw::bytes`].
unsafe fn read_step<'a>(
    step: &ring_step_t,
    (options, args, index): (WriteOptions<'_>, &mut Args<'_>, u32),
    rest: impl Iterator<Item = (u32, &'a ring_step_t)>,
    logs: &mut Appends,
) -> Result<Option<Op<Bytes>>, Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let copy = |view, what| unsafe { raw::bytes(view, what) }.map(Bytes::copy_from_slice);
    let (partition, key) = (copy(step.partition, "partition")?, copy(step.key, "key")?);
    let value = || copy(step.value, "value");
    let (revision, place) = (Revision(step.expect), len_usize(index.into()));
    let has_expiry = matches!(step.kind, RING_STEP_PUT | RING_STEP_INCREMENT | RING_STEP_EXPIRE);
    if !has_expiry && !matches!(step.kind, RING_STEP_APPEND | RING_STEP_ADD) {
        options.check_none(place)?;
    }
    if (has_expiry || step.kind == RING_STEP_DELETE) && step.expect != 0 {
        return Err(Fault::invalid("expect: this step has no condition; add a RING_STEP_EXPECT"));
    }
    Ok(Some(match (step.kind, step.flags) {
        (RING_STEP_EXPECT, 0) => Op::Expect { partition, key, expect: Expect::Revision(revision) },
        (RING_STEP_EXPECT, RING_IF_VALUE) => {
            Op::Expect { partition, key, expect: Expect::Value(Some(value()?)) }
        }
        (RING_STEP_EXPECT_RANGE, 0 | RING_PREFIX) => {
            let (from, to) = range(step.flags, key, value()?)?;
            Op::ExpectRange { partition, from, to, keys: step.keys, revision }
        }
        (RING_STEP_PUT, 0) => {
            let (expiry, value) = (take_expiry(options, args, index)?, value()?);
            match expiry == Expiry::Never {
                true => Op::Put { partition, key, value },
                false => Op::PutWith { partition, key, value, expiry },
            }
        }
        (RING_STEP_DELETE, 0) => Op::Delete { partition, key },
        (RING_STEP_EXPIRE, 0) => Op::expire((partition, key), take_expiry(options, args, index)?),
        (RING_STEP_INCREMENT, 0) => take_increment((partition, key), (options, args, index))?,
        (RING_STEP_RELEASE | RING_STEP_EXPECT_HELD, 0) if step.expect == 0 => {
            return Err(Fault::invalid("expect: a step on a lease needs the holder's token"));
        }
        (RING_STEP_EXPECT_HELD, 0) => {
            Op::ExpectHeld { name: partition, holder: key, token: Token(step.expect) }
        }
        (RING_STEP_RELEASE, 0) => {
            Op::Release { name: partition, holder: key, token: Token(step.expect) }
        }
        (RING_STEP_APPEND, 0) => {
            let (headers, due) = options.of_record(place)?;
            logs.push_with(&partition, value()?, &headers, due);
            return Ok(None);
        }
        (RING_STEP_ADD, 0) => {
            // SAFETY: the caller guarantees that the views of all steps are readable.
            unsafe { read_family(step, (options, args, index), rest, logs)? };
            return Ok(None);
        }
        (RING_STEP_ACK, 0) => ack(str::from_utf8(&key).unwrap_or_default())?,
        (kind, flags) => {
            return Err(Fault::invalid(format!("unknown kind {kind} with flags {flags:#x}")));
        }
    }))
}

/// The expiry of the step at `index`.
fn take_expiry(
    options: WriteOptions<'_>,
    args: &mut Args<'_>,
    index: u32,
) -> Result<Expiry, Fault> {
    let budget = Budget::new(args.take(index, RING_ARG_MAX_BYTES))?;
    budget.apply_to_step(options.of_put(len_usize(index.into()))?)
}

fn take_increment(
    place: (Bytes, Bytes),
    (options, args, index): (WriteOptions<'_>, &mut Args<'_>, u32),
) -> Result<Op<Bytes>, Fault> {
    let [by, min, max] =
        [RING_ARG_AMOUNT, RING_ARG_MIN, RING_ARG_MAX].map(|name| args.take(index, name));
    let (by, expiry) = (by.unwrap_or(1), take_expiry(options, args, index)?);
    if expiry == Expiry::Keep {
        return Err(Fault::invalid("RING_KEEP_TTL: omit it; an increment always keeps an expiry"));
    }
    Ok(Op::increment(place, by, (min, max), expiry))
}

/// # Safety
/// As for [`read_step`].
unsafe fn read_family<'a>(
    step: &ring_step_t,
    (options, args, index): (WriteOptions<'_>, &mut Args<'_>, u32),
    mut rest: impl Iterator<Item = (u32, &'a ring_step_t)>,
    logs: &mut Appends,
) -> Result<(), Fault> {
    // SAFETY: it reads only the caller's views, which are readable.
    let bytes = |view, what| unsafe { raw::bytes(view, what) };
    let payload = |step: &ring_step_t| match step.key.len {
        0 => bytes(step.value, "value").map(Bytes::copy_from_slice),
        _ => Err(Fault::invalid(KEY_IS_AN_ARGUMENT)),
    };
    let queue = bytes(step.partition, "partition")?;
    let proc = take_proc(queue, args, index);
    let job = take_job(payload(step)?, (options, args, index))?;
    let mut children = Vec::new();
    for _ in 0..job.children.unwrap_or(0) {
        let missing = || Fault::invalid("a job's children: they must follow it, in the same queue");
        let (index, child) = rest.next().ok_or_else(missing)?;
        if (child.kind, child.flags) != (RING_STEP_ADD, 0)
            || bytes(child.partition, "partition")? != queue
            || args.take_bytes(index, RING_ARG_PROC).is_some_and(|own| proc != own)
        {
            return Err(missing());
        }
        children.push(take_job(payload(child)?, (options, args, index))?);
    }
    logs.push_family(queue, &proc, [job].into_iter().chain(children));
    Ok(())
}
