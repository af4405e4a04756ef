//! Ephemeral keys are bound to a lease that their node holds in each shard. These are the writes
//! that wait until this node has that lease.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::shard::kv::command::KeyCommand;
use crate::shard::transaction::command::Op;

/// A write with ephemeral keys, which expire when the node that wrote them stops.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Ephemeral {
    /// A put, in the form that Raft entry formats 2 and later support.
    Put {
        partition: Bytes,
        key: Bytes,
        value: Bytes,
    },
    Command {
        partition: Bytes,
        command: KeyCommand<Bytes>,
    },
    /// A transaction. It waits for the lease of each shard in turn.
    Transaction(Vec<Op<Bytes>>),
}
