//! Which commands on queues need format 8. An entry of an earlier format treats them as malformed.

use bytes::Bytes;
use ring_core::shard::command::Command;
use ring_core::shard::topic::command::TopicOp;
use ring_core::shard::topic::job::command::{JobCommand, NewJob};
use ring_core::shard::transaction::command::{Op, TransactionCommand};

pub(super) fn needs_format_8(command: &Command<Bytes>) -> bool {
    if let Command::Transaction(
        TransactionCommand::Transact { ops }
        | TransactionCommand::Prepare { ops, .. }
        | TransactionCommand::Decide { ops, .. },
    ) = command
    {
        return ops.iter().any(adds_related);
    }
    matches!(command, Command::Job { command, .. } if is_of_format_8(command))
}

fn is_of_format_8(command: &JobCommand<Bytes>) -> bool {
    matches!(command, JobCommand::Add { jobs, .. } if are_related(jobs))
        || matches!(
            command,
            JobCommand::Defer { .. }
                | JobCommand::Report { .. }
                | JobCommand::Complete { .. }
                | JobCommand::Fail { .. }
                | JobCommand::Cancel(_)
                | JobCommand::RetryRef(_)
                | JobCommand::RemoveRef(_)
        )
}

/// Whether an operation adds a job with a ref or with children.
fn adds_related(op: &Op<Bytes>) -> bool {
    matches!(op, Op::Topic { op: TopicOp::Add { jobs, .. }, .. } if are_related(jobs))
}

fn are_related(jobs: &[NewJob<Bytes>]) -> bool {
    jobs.iter().any(|job| job.reference.is_some() || job.children.is_some())
}
