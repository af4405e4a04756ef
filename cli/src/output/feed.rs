//! A member's events without a gap after its open.
//!
//! [`Node::events`] begins when it is called, so it misses the events that directly follow
//! [`Event::Up`], among them [`Event::Ready`].

use std::pin::pin;

use libring::{Event, Node, NodeBuilder, OpenError};
use tokio::sync::broadcast::{self, error::RecvError};

/// The events that follow [`Event::Up`]. The oldest are dropped if they are not read in time.
#[derive(Debug)]
pub(crate) struct Feed(broadcast::Receiver<Event>);

impl Feed {
    /// Opens a member, and passes the events before [`Event::Up`] to `on_event`.
    pub(crate) async fn open(
        builder: NodeBuilder,
        mut on_event: impl FnMut(Event),
    ) -> Result<(Node, Self), OpenError> {
        let (sender, receiver) = broadcast::channel(EVENTS_MAX);
        let mut feed = Self(receiver);
        let mut opening = pin!(builder.listener(move |event| drop(sender.send(event))).open());
        let mut node = None;
        loop {
            tokio::select! {
                biased;
                event = feed.next() => match event {
                    None | Some(Event::Up { .. }) => break,
                    Some(event) => on_event(event),
                },
                opened = &mut opening, if node.is_none() => node = Some(opened?),
            }
        }
        match node {
            Some(node) => Ok((node, feed)),
            None => Ok((opening.await?, feed)),
        }
    }

    /// Waits for the next event. Returns `None` once the member has stopped.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        loop {
            match self.0.recv().await {
                Ok(event) => return Some(event),
                Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return None,
            }
        }
    }
}

const EVENTS_MAX: usize = 1024;
