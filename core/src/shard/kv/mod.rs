//! The key-value operations that version 6 of the Raft entry format added: writes that take an
//! [`Expiry`](command::Expiry), increments, multi-key reads, TTL queries and partition listings.

pub mod command;
pub mod query;

mod apply;
mod expire;
mod read;

pub(super) use apply::is_within_limits;
pub(super) use read::{answer, size_bound};
