//! The position of an election's observer.

use alloc::boxed::Box;
use core::time::Duration;

use super::Reader;
use crate::call::{Action, Reply, SemaphoreAction};
use crate::ids::Token;
use crate::shard::command::WATCH_WAIT;
use crate::shard::semaphore::command::{Holder, SemaphoreAnswer};

/// Reads the current leader of an election, and then each change. It is never done.
#[derive(Clone, Debug, Default)]
pub struct LeaderReader {
    /// The token that was last reported: `None` before the first report, `Some(None)` for no
    /// leader.
    known: Option<Option<Token>>,
}

impl LeaderReader {
    /// Returns `None` if the leader is unchanged, and `Some(None)` if there is now no leader.
    ///
    /// # Errors
    /// The reply, if it is of another kind.
    pub fn on_reply(&mut self, reply: Reply) -> Result<Option<Option<Holder>>, Box<Reply>> {
        let Reply::SemaphoreAnswer(answer) = reply else { return Err(reply.into()) };
        let SemaphoreAnswer::Leader(leader) = *answer else {
            return Err(Reply::SemaphoreAnswer(answer).into());
        };
        let token = leader.as_ref().map(|leader| leader.token);
        let has_changed = self.known.replace(token) != Some(token);
        Ok(has_changed.then_some(leader))
    }
}

impl Reader for LeaderReader {
    fn action(&self) -> Action {
        Action::Semaphore(SemaphoreAction::Leader { known: self.known })
    }

    fn wait(&self) -> Duration {
        WATCH_WAIT
    }

    fn resumes(&self) -> bool {
        true
    }
}
