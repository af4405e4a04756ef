//! The error for a call that a node rejects without starting it.

use core::fmt;

use crate::config::Limit;

/// A call that was not accepted: nothing happened, nothing changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// A limit of this node is reached; try again when calls have ended.
    Full {
        /// Which limit.
        what: &'static str,
        /// Its value.
        limit: u64,
    },
    /// Something is longer than allowed.
    TooLarge {
        /// What.
        what: &'static str,
        /// How long it is.
        len: u64,
        /// How long it may be.
        limit: u64,
    },
    /// Something is not valid.
    Invalid {
        /// What, and why.
        what: &'static str,
    },
    /// The node has halted.
    Halted,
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
                write!(f, "{what} is {len} long, the limit is {limit}")?;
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
            Self::Halted => write!(f, "this member has halted; its log says why"),
        }
    }
}

impl core::error::Error for Refused {}
