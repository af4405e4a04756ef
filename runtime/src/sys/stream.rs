//! Converts a reader's `next` to a [`Stream`].

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream;

/// A stream that moves its reader into each step, and gets it back with the item.
struct Unfold<R, T, F> {
    step: fn(R) -> F,
    is_last: fn(&T) -> bool,
    /// `None` once the stream has ended and dropped its reader. All steps share one allocation.
    pending: Option<Pin<Box<F>>>,
}

/// Yields the items of `step` until it returns `None`.
pub(crate) fn unfold<R, T, F>(reader: R, step: fn(R) -> F) -> impl Stream<Item = T> + Unpin
where
    F: Future<Output = (Option<T>, R)>,
{
    Unfold { step, is_last: |_: &T| false, pending: Some(Box::pin(step(reader))) }
}

/// Like [`unfold`], but also ends after the first error. A closed node would otherwise yield errors
/// forever, without a pause.
pub(crate) fn try_unfold<R, T, E, F>(
    reader: R,
    step: fn(R) -> F,
) -> impl Stream<Item = Result<T, E>> + Unpin
where
    F: Future<Output = (Option<Result<T, E>>, R)>,
{
    Unfold { step, is_last: Result::is_err, pending: Some(Box::pin(step(reader))) }
}

impl<R, T, F: Future<Output = (Option<T>, R)>> Stream for Unfold<R, T, F> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let this = self.get_mut();
        let Some(pending) = &mut this.pending else { return Poll::Ready(None) };
        let (item, reader) = ready!(pending.as_mut().poll(cx));
        if item.as_ref().is_none_or(this.is_last) {
            this.pending = None;
        } else {
            pending.set((this.step)(reader));
        }
        Poll::Ready(item)
    }
}
