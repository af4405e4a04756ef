//! The stream state shared by the application and core: received bytes and write credit.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use ring_core::request::{Broken, Half};

use crate::sys::locks::Mutex;

/// The core thread's handle to a stream's local halves. Dropping the handle marks each unfinished
/// half as broken, because nothing else could end that half.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    pub(crate) read: Option<Arc<Reading>>,
    pub(crate) write: Option<Arc<Writing>>,
}

/// The incoming half of a stream.
#[derive(Debug, Default)]
pub(crate) struct Reading(Mutex<ReadState>);

#[derive(Debug, Default)]
struct ReadState {
    /// Bytes received but not yet read, at most one window.
    queue: VecDeque<Bytes>,
    end: Option<Result<(), Broken>>,
    waker: Option<Waker>,
}

/// The outgoing half of a stream.
#[derive(Debug, Default)]
pub(crate) struct Writing(Mutex<WriteState>);

#[derive(Debug, Default)]
struct WriteState {
    credit: u64,
    broken: Option<Broken>,
    waker: Option<Waker>,
}

impl Ends {
    /// Queues received bytes for the reader.
    pub(crate) fn come(&self, data: Bytes, last: bool) {
        let Some(reading) = &self.read else { return };
        let mut state = reading.0.lock();
        if !data.is_empty() {
            state.queue.push_back(data);
        }
        if last {
            state.end.get_or_insert(Ok(()));
        }
        let waker = state.waker.take();
        drop(state);
        waker.map(Waker::wake).unwrap_or_default();
    }

    /// Sets the write credit to a total of `upto` bytes.
    pub(crate) fn allow(&self, upto: u64) {
        let Some(writing) = &self.write else { return };
        let mut state = writing.0.lock();
        state.credit = upto;
        let waker = state.waker.take();
        drop(state);
        waker.map(Waker::wake).unwrap_or_default();
    }

    pub(crate) fn break_half(&self, half: Half, why: Broken) {
        let waker = match half {
            Half::Read => self.read.as_ref().and_then(|reading| {
                let mut state = reading.0.lock();
                state.end.get_or_insert(Err(why));
                state.waker.take()
            }),
            Half::Write => self.write.as_ref().and_then(|writing| {
                let mut state = writing.0.lock();
                state.broken.get_or_insert(why);
                state.waker.take()
            }),
        };
        waker.map(Waker::wake).unwrap_or_default();
    }

    pub(crate) fn break_both(&self, why: Broken) {
        self.break_half(Half::Read, why);
        self.break_half(Half::Write, why);
    }
}

impl Drop for Ends {
    fn drop(&mut self) {
        self.break_both(Broken::Closed);
    }
}

impl Reading {
    /// Polls for the next bytes. `None` is the end of the stream.
    pub(crate) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Broken>> {
        let mut state = self.0.lock();
        if let Some(data) = state.queue.pop_front() {
            return Poll::Ready(Ok(Some(data)));
        }
        if let Some(end) = state.end {
            return Poll::Ready(end.map(|()| None));
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Ready when the stream is broken, even if unread bytes remain.
    pub(crate) fn poll_broken(&self, cx: &mut Context<'_>) -> Poll<Broken> {
        let mut state = self.0.lock();
        if let Some(Err(why)) = state.end {
            return Poll::Ready(why);
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Writing {
    /// Polls for the credit beyond `written` bytes. The result is at least 1.
    pub(crate) fn poll_room(
        &self,
        written: u64,
        cx: &mut Context<'_>,
    ) -> Poll<Result<u64, Broken>> {
        let mut state = self.0.lock();
        if let Some(why) = state.broken {
            return Poll::Ready(Err(why));
        }
        if state.credit > written {
            return Poll::Ready(Ok(state.credit - written));
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Ready when the stream is broken.
    pub(crate) fn poll_broken(&self, cx: &mut Context<'_>) -> Poll<Broken> {
        let mut state = self.0.lock();
        if let Some(why) = state.broken {
            return Poll::Ready(why);
        }
        state.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    /// The reason why the stream is broken, if it is.
    pub(crate) fn broken(&self) -> Option<Broken> {
        self.0.lock().broken
    }
}
