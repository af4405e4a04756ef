//! Identifies the commands that need format version 6, 7 or 11. They must not be applied from an
//! entry of an earlier version, because its members would not understand them.

use ring_core::shard::command::Command;
use ring_core::shard::kv::command::Expiry;
use ring_core::shard::semaphore::command::SemaphoreCommand;
use ring_core::shard::topic::command::{OnMaxReclaims, ProcOp, TopicCommand, TopicOp};
use ring_core::shard::transaction::command::{Op, TransactionCommand};

use super::kv::expiring_writes;

/// Whether a command uses a key operation, a topic operation or a form of topic name that was
/// introduced in version 6.
pub(super) fn needs_6(command: &Command<&[u8]>) -> bool {
    if let Command::Topic { topic, command } = command {
        use TopicCommand::{Collect, Commit, Retain};
        return is_new_name(topic) || !matches!(command, Commit { .. } | Collect(_) | Retain(_));
    }
    if let Command::Transaction(
        TransactionCommand::Transact { ops }
        | TransactionCommand::Prepare { ops, .. }
        | TransactionCommand::Decide { ops, .. },
    ) = command
    {
        return ops.iter().any(is_new_op);
    }
    matches!(command, Command::Key { .. } | Command::Proc { .. })
}

/// Whether a command uses a feature that was introduced in version 7.
pub(super) fn needs_7(command: &Command<&[u8]>) -> bool {
    if let Command::Key { command, .. } = command {
        return command.writes().any(|(.., expiry)| matches!(expiry, Expiry::At(_)));
    }
    if let Command::Transaction(
        TransactionCommand::Transact { ops }
        | TransactionCommand::Prepare { ops, .. }
        | TransactionCommand::Decide { ops, .. },
    ) = command
    {
        return ops.iter().any(|op| {
            matches!(
                op,
                Op::PutWith { expiry: Expiry::At(_), .. }
                    | Op::Increment { .. }
                    | Op::ExpectHeld { .. }
                    | Op::Topic { op: TopicOp::Proc { op: ProcOp::StoreError(_), .. }, .. }
            )
        });
    }
    matches!(
        command,
        Command::Semaphore(SemaphoreCommand::AcquireProvisional { .. })
            | Command::Topic {
                command: TopicCommand::RetainFinished(_) | TopicCommand::CancelAndFree(_),
                ..
            }
    )
}

/// Whether a command has an evictable write, or a transaction's increment with an expiry.
pub(super) fn needs_11(command: &Command<&[u8]>) -> bool {
    let is_transaction = matches!(command, Command::Transaction(_));
    expiring_writes(command).iter().any(|write| {
        matches!(write.expiry, Expiry::Evictable(_)) || (is_transaction && write.value.is_none())
    })
}

fn is_new_op(op: &Op<&[u8]>) -> bool {
    let Op::Topic { topic, op } = op else { return matches!(op, Op::PutWith { .. }) };
    if let TopicOp::Proc { op: ProcOp::Create { rules, .. }, .. } = op
        && matches!(rules.on_max_reclaims, OnMaxReclaims::DeadLetter(to) if is_new_name(to))
    {
        return true;
    }
    is_new_name(topic)
        || matches!(
            op,
            TopicOp::Publish { .. }
                | TopicOp::Proc {
                    op: ProcOp::Configure { .. } | ProcOp::Seek(_) | ProcOp::End { .. },
                    ..
                }
        )
}

/// Whether a topic's name contains `.` or `:` outside its `{partition}` prefix.
fn is_new_name(topic: &[u8]) -> bool {
    topic.iter().rev().take_while(|byte| **byte != b'}').any(|byte| matches!(byte, b'.' | b':'))
}
