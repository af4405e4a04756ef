//! Which threads are a node's own. Such a thread must not wait for a node to stop: it might wait
//! for itself.

use std::cell::Cell;

thread_local! {
    static OWN: Cell<bool> = const { Cell::new(false) };
}

/// From now on this thread is a node's own.
pub(crate) fn mark_own() {
    OWN.set(true);
}

/// Whether this thread is a node's own.
pub(crate) fn is_own() -> bool {
    OWN.get()
}

/// Runs `act` as on a thread of a node.
pub(crate) fn as_own<T>(act: impl FnOnce() -> T) -> T {
    let before = OWN.replace(true);
    let done = act();
    OWN.set(before);
    done
}
