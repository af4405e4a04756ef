//! Validates and reads the tagged arguments of an operation.

#![expect(unsafe_code, reason = "reads the host's views")]

use std::collections::BTreeMap;
use std::time::Duration;

use super::table::{Row, only_with};
use crate::error::Fault;
use crate::header::args::*;
use crate::header::types::ring_op_t;
use crate::sys::raw;

/// The arguments of one operation. They borrow the host's memory.
#[derive(Default)]
pub(crate) struct Args<'a> {
    /// By the index of the step, and by name.
    numbers: BTreeMap<(u32, u32), i64>,
    views: Vec<(u32, &'a [u8])>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Switch,
    Number,
    /// A number that is not negative.
    Count,
    NumberOfStep,
    Bytes,
    /// Bytes that may be given several times.
    List,
}

impl<'a> Args<'a> {
    /// # Safety
    /// `op.args` is readable, as is every view in it.
    pub(super) unsafe fn read(op: &ring_op_t, row: &Row) -> Result<Self, Fault> {
        let mut args = Self::default();
        // SAFETY: guaranteed by the caller.
        for arg in unsafe { raw::array(op.args, op.n_args, ARGS_MAX, "args")? } {
            let Some(&(name, symbol, kind)) = KINDS.iter().find(|(name, ..)| *name == arg.name)
            else {
                return Err(Fault::invalid(format!("args: unknown name {}", arg.name)));
            };
            if !row.args.contains(&name) {
                return Err(only_with(symbol, |row| row.args.contains(&name)));
            }
            // SAFETY: guaranteed by the caller.
            let bytes = unsafe { raw::bytes(arg.bytes, symbol)? };
            args.add(arg, kind, bytes)
                .map_err(|text| Fault::invalid(format!("{symbol}: {text}")))?;
        }
        Ok(args)
    }

    pub(crate) fn is_on(&self, name: u32) -> bool {
        self.number(name) == Some(1)
    }

    pub(crate) fn number(&self, name: u32) -> Option<i64> {
        self.numbers.get(&(0, name)).copied()
    }

    pub(crate) fn time(&self, name: u32) -> Option<Duration> {
        self.number(name).map(|nanos| nanos.try_into().map_or(Duration::MAX, Duration::from_nanos))
    }

    /// Removes an argument of a step.
    pub(crate) fn take(&mut self, step: u32, name: u32) -> Option<i64> {
        self.numbers.remove(&(step, name))
    }

    /// Fails if an argument was not taken by its step.
    pub(crate) fn check_taken(&self) -> Result<(), Fault> {
        let Some((step, _)) = self.numbers.keys().next() else { return Ok(()) };
        Err(Fault::invalid(format!("args: steps[{step}] is missing, or takes no such argument")))
    }

    pub(crate) fn views(&self, name: u32) -> impl Iterator<Item = &'a [u8]> {
        self.views.iter().filter(move |(it, _)| *it == name).map(|&(_, view)| view)
    }

    pub(crate) fn texts(&self, name: u32, what: &str) -> Result<Vec<&'a str>, Fault> {
        let texts = self.views(name).map(str::from_utf8).collect::<Result<_, _>>();
        texts.map_err(|_| Fault::invalid(format!("{what}: not UTF-8")))
    }

    fn add(&mut self, arg: &ring_arg_t, kind: Kind, bytes: &'a [u8]) -> Result<(), &'static str> {
        let is_repeated = match (kind, arg.number) {
            _ if arg.index != 0 && kind != Kind::NumberOfStep => return Err("`index` must be 0"),
            (Kind::Bytes | Kind::List, 0) => {
                self.views.push((arg.name, bytes));
                kind == Kind::Bytes && self.views(arg.name).count() > 1
            }
            (Kind::Bytes | Kind::List, _) => return Err("its value is `bytes`, not `number`"),
            _ if !bytes.is_empty() => return Err("its value is `number`, not `bytes`"),
            (Kind::Switch, ..0 | 2..) => return Err("must be 0 or 1"),
            (Kind::Count, ..0) => return Err("must not be negative"),
            (Kind::Switch | Kind::Number | Kind::Count | Kind::NumberOfStep, number) => {
                self.numbers.insert((arg.index, arg.name), number).is_some()
            }
        };
        if is_repeated { Err("it is given twice") } else { Ok(()) }
    }
}

macro_rules! kinds {
    ($($name:ident: $kind:ident,)+) => { &[$(($name, stringify!($name), Kind::$kind)),+] };
}

const KINDS: &[(u32, &str, Kind)] = kinds![
    RING_ARG_FROM: List,
    RING_ARG_TO: List,
    RING_ARG_CONCURRENCY: Count,
    RING_ARG_MAX_RUN_TIME: Number,
    RING_ARG_STOP_WITHIN: Count,
    RING_ARG_OUTPUT: List,
    RING_ARG_ERROR: Bytes,
    RING_ARG_DELAY: Count,
    RING_ARG_RELEASE: Switch,
    RING_ARG_AMOUNT: NumberOfStep,
    RING_ARG_MIN: NumberOfStep,
    RING_ARG_MAX: NumberOfStep,
    RING_ARG_FINISHED: Switch,
    RING_ARG_FREE_KEY: Switch,
    RING_ARG_PROC: Bytes,
    RING_ARG_SCHEDULED: Switch,
    RING_ARG_CANCELLED: Switch,
    RING_ARG_WAIT_FOR_CANCELLED: Switch,
];
/// A sanity bound. `ring_core` enforces a stricter limit on a run's output.
const ARGS_MAX: usize = 1 << 24;
