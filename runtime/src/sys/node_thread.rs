//! Which threads are a node's own. Such a thread must not wait for a node to stop: it might wait
//! for itself.

use std::cell::Cell;

thread_local! {
    static IS_NODE_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// From now on this thread is a node's own.
pub(crate) fn mark_node_thread() {
    IS_NODE_THREAD.set(true);
}

/// Whether this thread is a node's own.
pub(crate) fn is_node_thread() -> bool {
    IS_NODE_THREAD.get()
}

/// Runs `act` as on a thread of a node.
pub(crate) fn as_node_thread<T>(act: impl FnOnce() -> T) -> T {
    let before = IS_NODE_THREAD.replace(true);
    let done = act();
    IS_NODE_THREAD.set(before);
    done
}
