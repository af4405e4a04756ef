//! Writes of ephemeral keys. A node binds such keys to a lease that it holds in their shard, so
//! each write waits until the node has that lease.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::shard::kv::command::KeyCommand;
use crate::shard::transaction::command::Op;

/// A write with ephemeral keys, which expire when the node that wrote them stops.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Ephemeral {
    /// A put, in the form that is supported since entry version 2.
    Put {
        partition: Bytes,
        key: Bytes,
        value: Bytes,
    },
    Command {
        partition: Bytes,
        command: KeyCommand<Bytes>,
    },
    /// A transaction. It waits for the node's lease in each shard, one shard after another.
    Transaction(Vec<Op<Bytes>>),
}
