//! Checks a `ring_op_t`, and passes it to the reader that its row names.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::time::Duration;

use bytes::Bytes;
use libring::MemberId;
use libring::raw::Operation;

use super::args::Args;
use super::table::Row;
use super::{Command, Op, keys, nanos, range, topic};
use crate::error::Fault;
use crate::header::types::{RING_ERROR, ring_op_t};
use crate::sys::raw;

/// An operation that is being read.
///
/// Invariant: every view and array in `op` is readable, as is all that those arrays point to.
pub(crate) struct Input<'a> {
    op: &'a ring_op_t,
    row: &'static Row,
    pub(super) partition: &'a str,
    pub(super) args: Args<'a>,
    pub(super) timeout: Option<Duration>,
    /// The operation's name for error messages. By default a call is named as in the Rust API, and
    /// any other operation after its row and its partition.
    pub(super) operation: Option<Operation>,
}

/// What a reader returns.
pub(super) type Read = Result<Command, Fault>;

impl Op<'_> {
    /// Reads an operation.
    ///
    /// # Safety
    /// `op` meets the requirements of ring_submit().
    pub(crate) unsafe fn read<'a>(op: *const ring_op_t) -> Result<Op<'a>, Fault> {
        // SAFETY: the caller guarantees that `op` is readable for its `size`.
        let op = unsafe { raw::read(op, "ring_op_t")? };
        let row = Row::of(op.op);
        #[cfg(feature = "test-ops")]
        let row = row.or_else(|| super::test_ops::row(op.op));
        let row = row.ok_or_else(|| Fault::invalid(format!("unknown op {}", op.op)))?;
        check_fields(&op, row)?;
        // SAFETY: the caller passes readable views and arrays in `op`.
        let (args, partition) =
            unsafe { (Args::read(&op, row)?, raw::text(op.partition, "partition")?) };
        let timeout = nanos(op.timeout_ns);
        let mut input = Input { op: &op, row, partition, args, timeout, operation: None };
        let command = (row.reader)(&mut input)?;
        let operation = input.operation.unwrap_or_else(|| {
            if let Command::Call(action) = &command {
                Operation::of(partition, action)
            } else if let Command::Topic(call) = &command {
                Operation::of(&call.topic, &call.action)
            } else {
                row.operation(partition)
            }
        });
        Ok(Op { tag: op.tag, partition, timeout: input.timeout, operation, command })
    }
}

impl<'a> Input<'a> {
    pub(super) fn op(&self) -> &'a ring_op_t {
        self.op
    }

    pub(super) fn has(&self, flag: u16) -> bool {
        self.op.flags & flag != 0
    }

    /// Whether a flag of `more_flags` is set.
    pub(super) fn has_more(&self, flag: u32) -> bool {
        self.op.more_flags & flag != 0
    }

    pub(super) fn key(&self) -> Result<Bytes, Fault> {
        // SAFETY: the view is readable, by the invariant.
        unsafe { raw::bytes(self.op.key, "key") }.map(Bytes::copy_from_slice)
    }

    pub(super) fn value(&self) -> Result<Bytes, Fault> {
        // SAFETY: the view is readable, by the invariant.
        unsafe { raw::bytes(self.op.value, "value") }.map(Bytes::copy_from_slice)
    }

    pub(super) fn key_text(&self) -> Result<&'a str, Fault> {
        // SAFETY: the view is readable, by the invariant.
        unsafe { raw::text(self.op.key, "key") }
    }

    pub(super) fn value_text(&self) -> Result<&'a str, Fault> {
        // SAFETY: the view is readable, by the invariant.
        unsafe { raw::text(self.op.value, "value") }
    }

    pub(super) fn route(&self) -> Result<&'a str, Fault> {
        // SAFETY: the view is readable, by the invariant.
        unsafe { raw::text(self.op.route, "route") }
    }

    /// The range that `key`, `value` and RING_PREFIX define.
    pub(super) fn range(&self) -> Result<(Bytes, Option<Bytes>), Fault> {
        range(self.op.flags, self.key()?, self.value()?)
    }

    /// The member in `target`; 0 is `None`.
    pub(super) fn member(&self) -> Option<MemberId> {
        Some(MemberId(self.op.target)).filter(|member| member.0 != 0)
    }

    /// Names the operation after its row and a subject other than its partition.
    pub(super) fn name_after(&mut self, subject: impl AsRef<[u8]>) {
        self.operation = Some(self.row.operation(subject));
    }
}

/// Returns an error if the host has set a field that the operation would ignore.
fn check_fields(op: &ring_op_t, row: &Row) -> Result<(), Fault> {
    if op.reserved != 0 || op.reserved2 != 0 || op.reserved3 != 0 {
        return Err(Fault::invalid("reserved: 0"));
    }
    row.check(op)?;
    if op.code != 0 && op.flags & RING_ERROR == 0 {
        return Err(Fault::invalid("code: only with RING_ERROR"));
    }
    keys::check_fields(op)?;
    topic::read::check_fields(op)
}
