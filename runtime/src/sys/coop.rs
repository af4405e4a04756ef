//! Keeps calls from hanging when they are polled by `block_on` inside a tokio task.
//!
//! Each poll of a tokio task has a budget of 128 operations on tokio's channels. Once the budget is
//! spent, a channel returns `Pending`, and the scheduler defers the wake-up until the task yields.
//! A task that blocks on a call, for example in `Drop`, never yields and would hang.

use std::future::poll_fn;
use std::pin::pin;

use tokio::task::coop::{has_budget_remaining, unconstrained};

/// Awaits a future that uses tokio's channels, on any executor.
///
/// When the budget is spent, this yields once, which gives an ordinary task a new budget. If the
/// budget is still spent at the next poll, the task is blocking on this future, and the budget is
/// ignored.
pub(crate) async fn on_any_executor<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    let mut has_yielded = false;
    poll_fn(|cx| {
        if has_yielded && !has_budget_remaining() {
            return pin!(unconstrained(future.as_mut())).poll(cx);
        }
        let polled = future.as_mut().poll(cx);
        has_yielded = polled.is_pending() && !has_budget_remaining();
        if has_yielded {
            cx.waker().wake_by_ref();
        }
        polled
    })
    .await
}
