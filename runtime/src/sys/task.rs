//! One type for the tasks of a node.

use std::pin::Pin;

/// A future that is ready to be spawned. tokio compiles its task twice for each type of future,
/// once per scheduler, so a task is boxed unless one is spawned for each call.
pub(crate) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(crate) fn boxed(future: impl Future<Output = ()> + Send + 'static) -> Task {
    Box::pin(future)
}
