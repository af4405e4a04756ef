//! A `ring_op_t` under construction, which owns the memory that it points to.

use std::num::TryFromIntError;
use std::ops::{BitAnd, BitOr, Not};

use super::arena::Arena;
use crate::header::args::ring_arg_t;
use crate::header::keys::ring_write_options_t;
use crate::header::topic::{ring_proc_options_t, ring_proc_t};
use crate::header::types::{RING_TRY, ring_bytes_t, ring_op_t, ring_pair_t};
use crate::op::topic::tasks::NO_LIMIT;

/// The values of an operation. Every view points into `arena`. The arrays of `op` are empty until
/// the operation runs.
#[derive(Default)]
pub(super) struct Draft {
    pub(super) op: ring_op_t,
    pub(super) write: ring_write_options_t,
    pub(super) proc: ring_proc_t,
    pub(super) proc_options: ring_proc_options_t,
    pub(super) args: Vec<ring_arg_t>,
    pub(super) headers: Vec<ring_pair_t>,
    /// The keys to read, or the procs to wait for.
    pub(super) list: Vec<ring_bytes_t>,
    pub(super) reports_start: bool,
    pub(super) stop_within_ns: Option<i64>,
    pub(super) arena: Arena,
}

/// Where a value goes. Most places are the fields of `ring.h` with the same names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Partition,
    Key,
    Value,
    Compare,
    Route,
    Dedupe,
    List,
    Target,
    Expect,
    Limit,
    Code,
    Amount,
    Ahead,
    MaxBytes,
    AgeNs,
    LeaseNs,
    WaitNs,
    DedupeWindowNs,
    TimeoutNs,
    /// The timeout of an operation that has none by default.
    OptionalTimeoutNs,
    /// The timeout of an acquire, which may be 0.
    AcquireWaitNs,
    Flag(u16),
    MoreFlag(u32),
    Arg(u32),
    RepeatedArg(u32),
    TtlNs,
    DelayNs,
    AtMs,
    WriteFlag(u32),
    Headers,
    ProcTopic,
    ProcName,
    ProcOffset,
    DeadLetter,
    ProcFlag(u32),
    MaxReclaims,
    ReclaimTimeoutNs,
    MaxPending,
    BackoffMinNs,
    BackoffMaxNs,
    ReportsStart,
    StopWithinNs,
    /// A struct or an array, whose kind decides its places.
    Several,
}

#[expect(clippy::wildcard_enum_match_arm, reason = "a place takes either numbers or bytes")]
impl Draft {
    pub(super) fn set_bytes(&mut self, place: Place, bytes: &[u8]) {
        let bytes = self.arena.view(bytes);
        let arg = |name| ring_arg_t { name, bytes, ..ring_arg_t::default() };
        match place {
            Place::Partition => self.op.partition = bytes,
            Place::Key => self.op.key = bytes,
            Place::Value => self.op.value = bytes,
            Place::Compare => self.op.compare = bytes,
            Place::Route => self.op.route = bytes,
            Place::Dedupe => self.op.dedupe = bytes,
            Place::List => self.list.push(bytes),
            Place::Arg(name) => self.replace_arg(arg(name)),
            Place::RepeatedArg(name) => self.args.push(arg(name)),
            Place::ProcTopic => self.proc.topic = bytes,
            Place::ProcName => self.proc.name = bytes,
            Place::ProcOffset => self.proc.offset = bytes,
            Place::DeadLetter => self.proc.dead_letter = bytes,
            _ => unreachable!("{place:?} takes no bytes"),
        }
    }

    /// Fails if the number is too large for its field. A negative time means forever.
    pub(super) fn set_number(&mut self, place: Place, number: i128) -> Result<(), TryFromIntError> {
        let Self { op, write, proc, proc_options, .. } = self;
        let is_on = number != 0;
        let finite = if number < 0 { FOREVER_NS } else { number };
        match place {
            Place::Target => op.target = number.try_into()?,
            Place::Expect => op.expect = number.try_into()?,
            Place::Limit => op.limit = u32::try_from(number)?.into(),
            Place::Code => op.code = number.try_into()?,
            Place::Amount => op.amount = number.try_into()?,
            Place::Ahead => op.ahead = number.try_into()?,
            Place::MaxBytes => op.max_bytes = number.try_into()?,
            Place::AgeNs => op.age_ns = number.try_into()?,
            Place::LeaseNs => op.lease_ns = number.try_into()?,
            Place::WaitNs => op.wait_ns = finite.try_into()?,
            Place::DedupeWindowNs => op.dedupe_window_ns = number.try_into()?,
            Place::TimeoutNs => op.timeout_ns = finite.try_into()?,
            Place::OptionalTimeoutNs => op.timeout_ns = number.try_into()?,
            Place::AcquireWaitNs => {
                op.timeout_ns = finite.try_into()?;
                switch(&mut op.more_flags, RING_TRY, number == 0);
            }
            Place::Flag(flag) => switch(&mut op.flags, flag, is_on),
            Place::MoreFlag(flag) => switch(&mut op.more_flags, flag, is_on),
            Place::Arg(name) => {
                let number = number.try_into()?;
                self.replace_arg(ring_arg_t { name, number, ..ring_arg_t::default() });
            }
            Place::TtlNs => write.ttl_ns = number.try_into()?,
            Place::DelayNs => write.delay_ns = number.try_into()?,
            Place::AtMs => write.at_ms = number.try_into()?,
            Place::WriteFlag(flag) => switch(&mut write.flags, flag, is_on),
            Place::ProcFlag(flag) => switch(&mut proc.flags, flag, is_on),
            Place::MaxReclaims => proc.max_reclaims = number.try_into()?,
            Place::ReclaimTimeoutNs => proc.reclaim_timeout_ns = number.try_into()?,
            Place::MaxPending => proc_options.max_pending = number.try_into()?,
            Place::BackoffMinNs if number == 0 => proc_options.backoff_min_ns = -1,
            Place::BackoffMinNs => proc_options.backoff_min_ns = number.try_into()?,
            Place::BackoffMaxNs => proc_options.backoff_max_ns = number.try_into()?,
            Place::ReportsStart => self.reports_start = is_on,
            Place::StopWithinNs => self.stop_within_ns = Some(number.try_into()?),
            _ => unreachable!("{place:?} takes no number"),
        }
        Ok(())
    }

    /// The options of the operation's key, record or job.
    pub(super) fn write_options(&self) -> ring_write_options_t {
        ring_write_options_t {
            headers: self.headers.as_ptr(),
            n_headers: self.headers.len(),
            ..self.write
        }
    }

    fn replace_arg(&mut self, arg: ring_arg_t) {
        self.args.retain(|earlier| earlier.name != arg.name);
        self.args.push(arg);
    }
}

fn switch<T>(flags: &mut T, flag: T, is_on: bool)
where
    T: Copy + BitOr<Output = T> + BitAnd<Output = T> + Not<Output = T>,
{
    *flags = if is_on { *flags | flag } else { *flags & !flag };
}

/// The time that stands for forever where `ring.h` has no such value.
const FOREVER_NS: i128 = NO_LIMIT.as_nanos().cast_signed();
