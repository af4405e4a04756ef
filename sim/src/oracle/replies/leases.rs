//! Checks the replies to acquires and renewals against the commands that the node sent for them.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Reply;
use ring_core::ids::Token;
use ring_core::shard::command::{Command, Outcome};
use ring_core::shard::semaphore::command::{Acquire, SemaphoreCommand, SemaphoreOutcome, Want};
use ring_core::time::Instant;

use super::{Applied, Expected, Found, OpenCall, Oracle, Replies, reliable, require, unchecked};

impl Oracle {
    pub(super) fn check_held(&mut self, open: &OpenCall, token: Token, until: Instant) -> Found {
        let is_grant = |outcome: &SemaphoreOutcome| {
            matches!(*outcome, SemaphoreOutcome::Held { token: granted, at, ends }
                if granted == token && until >= open.submitted + reliable(ends - at))
        };
        if let Expected::Acquire { acquire, wait: _ } = &open.expected {
            let is_queued = |it: &SemaphoreOutcome| matches!(*it, SemaphoreOutcome::Queued { token: own, at: _ } if own == token);
            let mut outcomes = self.replies.outcomes_of(open, acquire);
            let is_own = outcomes.any(|outcome| is_grant(outcome) || is_queued(outcome));
            require(is_own, "no attempt of this acquire got this token for this long")?;
        } else if let Expected::Write(command) = &open.expected {
            let renews = |it: &Outcome| matches!(it, Outcome::Semaphore(it) if is_grant(it));
            self.replies.take_outcome(open, command, renews)?;
        } else {
            return unchecked();
        }
        let place = self.answers.shard(open.group).and_then(|shard| shard.queues().place(token));
        let ends = place.and_then(|place| place.held_until).ok_or("the token was never held")?;
        // A lease counts from the sending of a command that confirmed it, never from a later time.
        let confirms = |it: &Applied| {
            let at = it.confirmed_at(token).filter(|_| it.group == open.group);
            at.is_some_and(|at| {
                until <= it.clocks[open.machine] + reliable(ends.saturating_sub(at))
            })
        };
        require(self.replies.journal.iter().rev().any(confirms), "`until` outlasts the lease")
    }
}

impl Replies {
    pub(super) fn check_not_granted(
        &self,
        open: &OpenCall,
        (acquire, wait): (&Acquire<Bytes>, Duration),
        reply: &Reply,
    ) -> Found {
        let Reply::Semaphore(outcome) = reply else { return unchecked() };
        let mut outcomes = self.outcomes_of(open, acquire);
        match outcome {
            SemaphoreOutcome::Taken if open.is_released => Ok(()),
            SemaphoreOutcome::Taken => {
                let timeout = open.call.deadline.since(open.submitted);
                let wait = wait.min(timeout);
                let waited = self.clocks[open.machine].since(open.submitted);
                require(waited + RETRY_PAUSE >= wait, "the acquire did not wait")?;
                require(outcomes.next().is_some(), "the acquire never reached its shard")
            }
            SemaphoreOutcome::Exists { permits: _ }
            | SemaphoreOutcome::NotFound
            | SemaphoreOutcome::OtherKind(_)
            | SemaphoreOutcome::Upgrade
            | SemaphoreOutcome::Full => {
                require(outcomes.any(|own| own == outcome), "no attempt had this outcome")
            }
            SemaphoreOutcome::Created
            | SemaphoreOutcome::Held { .. }
            | SemaphoreOutcome::Queued { .. }
            | SemaphoreOutcome::Kept { .. }
            | SemaphoreOutcome::Released
            | SemaphoreOutcome::NotHeld
            | SemaphoreOutcome::Fenced
            | SemaphoreOutcome::Resized { .. }
            | SemaphoreOutcome::Destroyed => unchecked(),
        }
    }

    /// The outcomes of the attempts of an acquire. A later attempt does not create the semaphore,
    /// and the last attempt may not wait.
    fn outcomes_of(
        &self,
        open: &OpenCall,
        own: &Acquire<Bytes>,
    ) -> impl Iterator<Item = &SemaphoreOutcome> {
        self.during(open).iter().filter_map(move |it| {
            let (
                Command::Semaphore(
                    SemaphoreCommand::Acquire(acquire)
                    | SemaphoreCommand::AcquireOnce { acquire, call: _ }
                    | SemaphoreCommand::AcquireProvisional { acquire, call: _ },
                ),
                Outcome::Semaphore(outcome),
            ) = (&it.command, &it.outcome)
            else {
                return None;
            };
            let Acquire { name, holder, want, lease, waits, value } = acquire;
            let is_retry = *want == Want::Permit { create: None } && want.kind() == own.want.kind();
            let is_own = (name, holder, value) == (&own.name, &own.holder, &own.value)
                && (it.group, *lease) == (open.group, own.lease)
                && (*want == own.want || is_retry)
                && (own.waits || !waits);
            is_own.then_some(outcome)
        })
    }
}

impl Applied {
    /// The shard time of this command, if it created or renewed the place with this token.
    fn confirmed_at(&self, token: Token) -> Option<u64> {
        let (Command::Semaphore(command), Outcome::Semaphore(outcome)) =
            (&self.command, &self.outcome)
        else {
            return None;
        };
        match (command, outcome) {
            (
                _,
                SemaphoreOutcome::Held { token: own, at, ends: _ }
                | SemaphoreOutcome::Queued { token: own, at },
            ) => (*own == token).then_some(*at),
            (SemaphoreCommand::Keep { tokens }, SemaphoreOutcome::Kept { at, lost }) => {
                (tokens.contains(&token) && !lost.contains(&token)).then_some(*at)
            }
            _ => None,
        }
    }
}

/// A node does not retry an acquire if less than this time remains of its wait.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
