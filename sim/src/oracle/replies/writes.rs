//! Matches the reply to a write with the outcome of its command.

use bytes::Bytes;
use ring_core::call::{Failure, Reply};
use ring_core::ids::{GroupId, LogIndex, Token};
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::kv::command::Expiry;
use ring_core::shard::semaphore::command::{SemaphoreCommand, SemaphoreOutcome};
use ring_core::shard::topic::command::ProcStep;
use ring_core::shard::topic::id::ClaimToken;
use ring_core::shard::topic::job::command::JobCommand;
use ring_core::shard::ttl::Life;

use super::jobs::without_details;
use super::{Applied, Found, OpenCall, Oracle, Replies, reliable};

impl Oracle {
    /// Records the commands that an entry has applied for the first time.
    pub(in crate::oracle) fn on_commands(
        &mut self,
        (group, index): (GroupId, LogIndex),
        commands: Vec<(Command<Bytes>, Outcome)>,
    ) {
        // The oracle's unit tests apply entries without any node.
        if group == GroupId::DIRECTORY || self.replies.processes.is_empty() {
            return;
        }
        self.replies.applied_at.insert((group, index), self.replies.now);
        for (command, outcome) in commands {
            let command = without_details(without_lease(command));
            let has_effect = !matches!(outcome, Outcome::Skipped | Outcome::Malformed);
            if has_effect && let Err(problem) = self.replies.take_unapplied(group, &command) {
                self.fail("REPLY", format!("{problem}: {group} {index}: {command:?}"));
            }
            let clocks = self.replies.clocks.clone();
            let applied = Applied { group, command, outcome, clocks, is_reported: false };
            self.replies.journal.push(applied);
        }
    }
}

impl Replies {
    /// Finds the application of `command` whose outcome `result` reports. If several calls made the
    /// same command, taking the earliest application leaves the later ones for later calls.
    pub(super) fn check_write(
        &mut self,
        open: &OpenCall,
        command: &Command<Bytes>,
        result: Result<&Reply, &Failure>,
    ) -> Found {
        let elapsed = self.clocks[open.machine].since(open.submitted);
        let reports = |outcome: &Outcome| {
            // A renewal whose response is late reports the lease as ended.
            if let Outcome::Semaphore(SemaphoreOutcome::Held { token: _, at, ends }) = outcome {
                return reliable(ends - at) <= elapsed
                    && result == Ok(&Reply::Semaphore(SemaphoreOutcome::NotHeld));
            }
            result_of(outcome.clone()).as_ref() == result
        };
        self.take_outcome(open, command, reports)
    }

    /// Whether `reply` can report that a shard had no room for the node's own lease, which a write
    /// of an ephemeral key needs. Several writes share one acquire, which may precede the call.
    pub(super) fn may_lack_lease(&self, open: &OpenCall, reply: &Reply) -> bool {
        let is_refused_acquire = |it: &Applied| {
            matches!(
                (&it.command, &it.outcome),
                (Command::Semaphore(_), Outcome::Semaphore(SemaphoreOutcome::Full))
            )
        };
        matches!(reply, Reply::Semaphore(SemaphoreOutcome::Full))
            && open.call.action.may_hold()
            && self.journal.iter().any(is_refused_acquire)
    }

    /// Marks an application of `command` with a matching outcome as reported.
    pub(super) fn take_outcome(
        &mut self,
        open: &OpenCall,
        command: &Command<Bytes>,
        matches: impl Fn(&Outcome) -> bool,
    ) -> Found {
        let is_own = |it: &Applied| it.group == open.group && it.command == *command;
        let mut during = self.journal[open.journal_start..].iter_mut();
        if let Some(it) = during.find(|it| !it.is_reported && is_own(it) && matches(&it.outcome)) {
            it.is_reported = true;
            return Ok(());
        }
        let own = self.during(open).iter().filter(|it| is_own(it));
        let outcomes: Vec<_> = own.map(|it| (&it.outcome, it.is_reported)).collect();
        Err(format!("the reply is not an unreported outcome of its command: {outcomes:?}"))
    }

    /// Records that one call of `command` has been applied, or has definitely failed.
    pub(super) fn take_unapplied(&mut self, group: GroupId, command: &Command<Bytes>) -> Found {
        if !is_only_from_callers(command) || self.may_extend_download(command) {
            return Ok(());
        }
        let key = (group, command.clone());
        match self.unapplied.remove(&key) {
            Some(1) => {}
            Some(calls) => drop(self.unapplied.insert(key, calls - 1)),
            None => {
                return Err(String::from("a command is applied although no call of it remains"));
            }
        }
        Ok(())
    }

    /// Whether a command extends a shared claim by the timeout of its grant, as a node does by
    /// itself while it reads the claim's records.
    fn may_extend_download(&self, command: &Command<Bytes>) -> bool {
        let Command::Proc { topic, name, step: ProcStep::Extend { id, time } } = command else {
            return false;
        };
        let token = ClaimToken { topic: topic.clone(), name: name.clone(), id: *id };
        id.is_shared()
            && self.journal.iter().find_map(|it| it.timeout_of(&token)) == Some(Some(*time))
    }
}

/// Whether a node sends this command only for a call, and only once, apart from the extensions of
/// `may_extend_download`.
pub(super) fn is_only_from_callers(command: &Command<Bytes>) -> bool {
    match command {
        Command::Put { .. }
        | Command::Delete { .. }
        | Command::CompareAndSet { .. }
        | Command::Batch { .. }
        | Command::PutLiving { .. }
        | Command::Key { .. }
        | Command::Topic { .. }
        | Command::Backup { .. } => true,
        Command::Job { command: JobCommand::Defer { delay: 0, .. }, .. } => false,
        Command::Job { command, .. } => !command.is_cron_step(),
        Command::Semaphore(command) => matches!(
            command,
            SemaphoreCommand::Create { .. }
                | SemaphoreCommand::Destroy { .. }
                | SemaphoreCommand::Resize { .. }
                | SemaphoreCommand::Renew { .. }
        ),
        Command::Proc { step, .. } => matches!(step, ProcStep::Extend { .. }),
        Command::Skip | Command::Transaction(_) => false,
    }
}

fn result_of(outcome: Outcome) -> Result<Reply, Failure> {
    Ok(match outcome {
        Outcome::Written { revision } => Reply::Written { revision },
        Outcome::Deleted { existed, revision } => Reply::Deleted { existed, revision },
        Outcome::Compared { swapped, revision } => Reply::Compared { swapped, revision },
        Outcome::Incremented { value, revision } => Reply::Incremented { value, revision },
        Outcome::KeyRefused(error) => Reply::KeyRefused(error),
        Outcome::Semaphore(outcome) => Reply::Semaphore(outcome),
        Outcome::Transaction(outcome) => Reply::Step(outcome),
        Outcome::Topic(outcome) => Reply::Topic(outcome),
        Outcome::Placed { wall_ms, ids } => Reply::Placed { wall_ms, ids },
        Outcome::Skipped => return Err(Failure::Locked),
        Outcome::Malformed => return Err(Failure::Malformed),
    })
}

/// Removes the lease to which the node has bound a write's ephemeral keys. Also removes the
/// budgets, which the check EVICT covers.
fn without_lease(mut command: Command<Bytes>) -> Command<Bytes> {
    if let Command::PutLiving { life: Life::While(token), .. } = &mut command {
        *token = Token(0);
    } else if let Command::Key { command, .. } = &mut command {
        command.change_expiries(|expiry| {
            *expiry = if let Expiry::Lease(_) = expiry { Expiry::WhileUp } else { expiry.plain() };
        });
    }
    command
}
