//! Drives the calls of a [`Reader`].
//!
//! A `select!` loop drops the future of `next` at each turn. The call in flight and the pause
//! before a retry therefore belong to the reader, and the next future resumes them. Otherwise a
//! busy loop would never see a reply, and would leave a call or a timer behind at each turn.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use ring_core::call::Failure;
use ring_core::reader::Reader;
use tokio::sync::oneshot;

use super::Inner;
use crate::error::Error;
use crate::state::calls::Answer;
use crate::sys::coop::on_any_executor;

/// The one call that a reader has in flight.
#[derive(Debug, Default)]
pub(crate) struct Fetch {
    call: Option<oneshot::Receiver<Answer>>,
    pause: RetryPause,
}

/// The pause between a transient error and the next call.
#[derive(Default)]
pub(crate) struct RetryPause(Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>);

impl Fetch {
    /// Returns the reply to the reader's next call on the partition, topic or election `name`.
    /// Cancel safe.
    pub(crate) async fn reply(
        &mut self,
        node: &Inner,
        name: &str,
        deadline: Duration,
        reader: &impl Reader,
    ) -> Answer {
        loop {
            self.pause.elapsed().await;
            match self.attempt(node, name, deadline, reader).await {
                Err(error) if reader.resumes() => self.pause.begin(node, error)?,
                answer => return answer,
            }
        }
    }

    async fn attempt(
        &mut self,
        node: &Inner,
        name: &str,
        deadline: Duration,
        reader: &impl Reader,
    ) -> Answer {
        let deadline = deadline.saturating_add(reader.wait());
        let call = match self.call.take() {
            Some(call) => call,
            None => node.shared.calls.call(name, reader.action(), deadline)?,
        };
        let answer = on_any_executor(self.call.insert(call)).await;
        self.call = None;
        answer.unwrap_or(Err(Failure::Closed { maybe: false }.into()))
    }
}

impl RetryPause {
    /// Begins a pause, or returns the error if it is not transient.
    pub(crate) fn begin(&mut self, node: &Inner, error: Error) -> Result<(), Error> {
        self.0 = Some(Box::pin(node.retry_pause(error)?));
        Ok(())
    }

    /// Waits for the rest of the pause, if there is one. Cancel safe.
    pub(crate) async fn elapsed(&mut self) {
        if let Some(alarm) = &mut self.0 {
            alarm.await;
            self.0 = None;
        }
    }
}

impl fmt::Debug for RetryPause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RetryPause").field(&self.0.is_some()).finish()
    }
}
