//! The error for a call that a node rejects without starting it, and the kinds of all errors.

mod kind;

pub use kind::ErrorKind;

use core::fmt;

use crate::config::Limit;

/// The error of a call that was not accepted. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// A limit of this node has been reached. Retry after other calls have completed.
    Full {
        /// The resource that is full.
        what: &'static str,
        /// The capacity of that resource.
        limit: u64,
    },
    /// An argument exceeds its size limit.
    TooLarge {
        /// The argument.
        what: &'static str,
        /// Its size.
        len: u64,
        /// The maximum size.
        limit: u64,
    },
    /// An argument is invalid.
    Invalid {
        /// The argument, and why it is invalid.
        what: &'static str,
    },
    /// The node has halted.
    Halted,
    /// An evictable write alone exceeds the budget of its partition.
    OverBudget {
        /// The size that the key and its value count as.
        len: u64,
        /// The budget.
        max_bytes: u64,
    },
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full { what, limit } => match Limit::behind(what) {
                Some(Limit { name, .. }) => write!(
                    f,
                    "{what} is full (limits.{name} = {limit}): wait for calls to end and try \
                     again, or raise the limit on this node"
                ),
                None => {
                    write!(f, "{what} is full (limit {limit}): wait for calls to end and try again")
                }
            },
            Self::TooLarge { what, len, limit } => {
                write!(f, "{what} is too large: {len} exceeds the limit of {limit}")?;
                match Limit::behind(what) {
                    Some(Limit { name, unit, max, .. }) if limit < max => write!(
                        f,
                        " (limits.{name}): make it smaller, or raise the limit on this node, to at \
                         most {}",
                        unit.show(*max)
                    ),
                    Some(Limit { name, .. }) => write!(f, " (limits.{name}): make it smaller"),
                    None => write!(f, ": make it smaller"),
                }
            }
            Self::Invalid { what } => write!(f, "invalid: {what}"),
            Self::Halted => write!(f, "this member has halted; its log output says why"),
            Self::OverBudget { len, max_bytes } => write!(
                f,
                "the key and its value count as {len} bytes, which exceeds the partition's budget \
                 of {max_bytes}: make them smaller, or raise the budget"
            ),
        }
    }
}

impl core::error::Error for Refused {}
