//! Bounds the values that one entry *rewrites* to change their expiries (`kv/expire.rs`).
//!
//! No admission knows the size of these values. The bound lets a replica decide from an entry alone
//! whether its disk has room for it (`node/space/rewrites.rs`).

use super::command::{Command, Item, Payload};
use super::kv::command::KeyCommand;
use super::transaction::command::{Op, TransactionCommand};
use crate::ids::len_u64;
use crate::{encoding, format};

/// The most bytes that one command of an entry may rewrite. A leader states it for small disks, on
/// which `REWRITTEN_BYTES_MAX` would never fit. Since entry version 12.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RewriteLimit(pub u64);

impl RewriteLimit {
    /// The limit of an entry that states none.
    pub const NONE: Self = Self(u64::MAX);

    /// Whether one command may rewrite this much.
    pub(super) fn admits(self, bytes: usize) -> bool {
        len_u64(bytes) <= self.0
    }

    /// Whether an entry that has rewritten this much must rewrite no more.
    pub(super) fn ends_entry(self, bytes: usize) -> bool {
        len_u64(bytes) >= self.last_start()
    }

    /// The most bytes that an entry with this limit rewrites.
    pub(crate) fn entry_bytes_max(self) -> u64 {
        let bytes_max = len_u64(REWRITTEN_BYTES_MAX);
        self.last_start().min(bytes_max) + self.0.min(bytes_max)
    }

    /// The total from which no further rewrite begins. Frozen.
    fn last_start(self) -> u64 {
        (self.0 / 4).max(1)
    }
}

impl<B: AsRef<[u8]>> Payload<B> {
    /// Whether this entry may rewrite values, or prepare a participant that does. A commit does so
    /// only if the shard `has_prepared_rewrites`.
    pub(crate) fn may_rewrite(&self, has_prepared_rewrites: bool) -> bool {
        let may_rewrite = |item: &Item<B>| {
            let Item::Command { command, .. } = item else { return false };
            encoding::from_bytes(command.as_ref())
                .is_ok_and(|command| rewrites(&command, has_prepared_rewrites))
        };
        self.version >= format::CHANGES_EXPIRIES && self.items.iter().any(may_rewrite)
    }
}

fn rewrites(command: &Command<&[u8]>, has_prepared_rewrites: bool) -> bool {
    let Command::Transaction(step) = command else {
        return matches!(command, Command::Key { command: KeyCommand::Expire { .. }, .. });
    };
    match step {
        TransactionCommand::Transact { ops }
        | TransactionCommand::Prepare { ops, .. }
        | TransactionCommand::Decide { ops, .. } => changes_expiries(ops),
        TransactionCommand::Resolve { commits, .. } => *commits && has_prepared_rewrites,
        TransactionCommand::Probe
        | TransactionCommand::Inquire { .. }
        | TransactionCommand::Forget { .. }
        | TransactionCommand::Reserve { .. } => false,
    }
}

/// Whether a participant has an [`Op::Expire`].
pub(super) fn changes_expiries(ops: &[Op<&[u8]>]) -> bool {
    ops.iter().any(|op| matches!(op, Op::Expire { .. }))
}

/// The largest value that a node accepts. Frozen, because it decides the outcomes of commands.
pub(super) const REWRITTEN_BYTES_MAX: usize = 12 << 20;
