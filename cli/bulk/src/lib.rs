//! The loops of the command `ring` that run for each byte, record or call. They are no public API.
//!
//! A `release` build optimizes this crate, but not the command, whose other code runs once. Generic
//! functions and `async fn`s are compiled in the crate that calls them, so no public function here
//! is one: each takes trait objects, and returns a [`Boxed`] future.
//!
//! | module | contents |
//! |---|---|
//! | [`escape`] | users' bytes as text that a terminal does not interpret |
//! | [`item`] | keys and values as text or JSON; the output of a scan |
//! | [`record`] | records of topics as text or JSON |
//! | [`lines`] | lines of input as the bodies of records |
//! | [`append`] | commits of records, additions of jobs, and their ids as text or JSON |
//! | [`task`] | the Celery task in the payload of a job |
//! | [`load`] | the callers of `ring bench` |
#![warn(clippy::disallowed_types)]

pub mod append;
pub mod escape;
pub mod item;
pub mod lines;
pub mod load;
pub mod record;
pub mod task;

use std::pin::Pin;

/// A future whose code is compiled in this crate.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
