//! The calls that some failures do not end. The rules perform no I/O, so the Rust handles, the C
//! library and its sans-IO member all follow them.
//!
//! - A command on a queue is repeated after `Locked`: the queue's proc is being changed, or the
//!   queue is indexing the job or the ref that the command names.
//! - The creation of a semaphore succeeds on a full disk if it would have changed nothing.

use std::time::Duration;

use ring_core::call::{Action, Failure, Reply, SemaphoreAction, TopicAction};
use ring_core::shard::semaphore::command::{Kind, SemaphoreAnswer, SemaphoreOutcome};

use super::Inner;
use crate::error::Error;

/// A call that may take several attempts.
#[derive(Debug)]
pub struct Retry {
    action: Action,
    /// The error of a full disk, while the existing state is being read.
    refusal: Option<Error>,
}

/// What follows a reply.
#[derive(Debug, PartialEq)]
pub enum RetryStep {
    /// The call ends with this result.
    Done(Result<Reply, Error>),
    /// This call follows, after the pause.
    Call(Action, Duration),
}

impl Retry {
    /// Begins a call, whose first attempt is `action`.
    #[must_use]
    pub fn new(action: &Action) -> Self {
        Self { action: action.clone(), refusal: None }
    }

    /// Handles the reply to an attempt. `left` is the time until the call's deadline.
    pub fn on_reply(&mut self, reply: Result<Reply, Error>, left: Duration) -> RetryStep {
        if let Some(refusal) = self.refusal.take() {
            let exists = reply.is_ok_and(|reply| self.is_created(&reply));
            let created = Reply::Semaphore(SemaphoreOutcome::Created);
            return RetryStep::Done(exists.then_some(created).ok_or(refusal));
        }
        match (&self.action, reply) {
            (Action::Topic(TopicAction::Job { .. }), Err(Error::Failed(Failure::Locked)))
                if left > 2 * LOCKED_PAUSE =>
            {
                RetryStep::Call(self.action.clone(), LOCKED_PAUSE)
            }
            (
                Action::Semaphore(SemaphoreAction::Create { .. }),
                Err(refusal @ Error::Failed(Failure::DiskFull(_) | Failure::DirectoryLost(_))),
            ) => {
                self.refusal = Some(refusal);
                RetryStep::Call(Action::Semaphore(SemaphoreAction::Read), Duration::ZERO)
            }
            (_, reply) => RetryStep::Done(reply),
        }
    }

    fn is_created(&self, read: &Reply) -> bool {
        let Reply::SemaphoreAnswer(answer) = read else { return false };
        let SemaphoreAnswer::Info(Some(info)) = &**answer else { return false };
        let same = Action::Semaphore(SemaphoreAction::Create { permits: info.permits });
        info.kind == Kind::Semaphore && self.action == same
    }
}

impl Inner {
    /// Makes a call, with the further attempts that [`Retry`] requests.
    pub(crate) async fn call_with_retries(
        &self,
        partition: &str,
        mut action: Action,
        timeout: Duration,
    ) -> Result<Reply, Error> {
        let end = self.shared.clock.instant() + timeout;
        let left = || end.since(self.shared.clock.instant());
        let mut retry = Retry::new(&action);
        loop {
            let reply = self.shared.calls.ask(partition, action, left()).await;
            match retry.on_reply(reply, left()) {
                RetryStep::Done(result) => return result,
                RetryStep::Call(next, pause) => {
                    action = next;
                    self.alarm(pause).await;
                }
            }
        }
    }
}

const LOCKED_PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use ring_core::disk::{DiskFull, DiskSpace};
    use ring_core::shard::topic::job::command::JobCommand;

    use super::*;
    use crate::{Data, Node, Options};

    const LEFT: Duration = Duration::from_secs(10);

    #[test]
    fn a_locked_command_is_repeated_while_there_is_time() {
        let command = JobCommand::ResetKey("key".into());
        let action = Action::Topic(TopicAction::Job { name: "q".into(), command });
        let locked = || Err(Failure::Locked.into());
        let mut retry = Retry::new(&action);
        assert_eq!(retry.on_reply(locked(), LEFT), RetryStep::Call(action, LOCKED_PAUSE));
        assert_eq!(retry.on_reply(locked(), LOCKED_PAUSE), RetryStep::Done(locked()));
    }

    #[tokio::test]
    async fn a_full_disk_refuses_only_a_creation_that_would_change_something() {
        let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
        node.semaphore("pool", 2).create().await.unwrap();
        let _lease = node.lock("lock").exclusive().await.unwrap();
        let encoded = postcard::to_vec(&("a", DiskSpace::new(0, 1))).unwrap();
        let full: DiskFull = postcard::from_bytes(&encoded).unwrap();
        let refused = Err(Failure::DiskFull(full.into()).into());
        let created = Ok(Reply::Semaphore(SemaphoreOutcome::Created));

        let cases = [
            ("pool", 2, &created),
            ("pool", 3, &refused),
            ("lock", 1, &refused),
            ("new", 2, &refused),
        ];
        for (name, permits, expected) in cases {
            let mut retry = Retry::new(&Action::Semaphore(SemaphoreAction::Create { permits }));
            let RetryStep::Call(read, _) = retry.on_reply(refused.clone(), LEFT) else {
                panic!("the semaphore is not read");
            };
            let reply = node.inner.shared.calls.ask(name, read, LEFT).await;
            assert_eq!(retry.on_reply(reply, LEFT), RetryStep::Done(expected.clone()), "{name}");
        }
    }
}
