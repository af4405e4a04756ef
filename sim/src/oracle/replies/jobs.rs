//! What a node may change in a call on a queue, or in its reply. The scripted tests in
//! `tests/jobs/cluster.rs` check when it does so.

use bytes::Bytes;
use ring_core::call::Reply;
use ring_core::shard::command::Command;
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::topic::job::query::JobAnswer;
use ring_core::shard::topic::query::TopicAnswer;

/// Removes the details of a failure, as a full disk does.
pub(super) fn without_details(mut whole: Command<Bytes>) -> Command<Bytes> {
    if let Command::Job { command, .. } = &mut whole
        && let JobCommand::Fail { attempt, failure, cause, .. } = command
    {
        *command =
            JobCommand::Finish { id: attempt.id, failure: *failure, error: cause.error.clone() };
    }
    whole
}

/// Removes the counts of workers, which a leader adds to its store's response.
pub(super) fn without_workers(mut reply: Reply) -> Reply {
    if let Reply::TopicAnswer(answer) = &mut reply
        && let TopicAnswer::Job(answer) = &mut **answer
        && let JobAnswer::Queues { mut queues, has_more } = answer.clone().into_queues()
    {
        queues.iter_mut().for_each(|status| status.workers = None);
        **answer = JobAnswer::Queues { queues, has_more };
    }
    reply
}
