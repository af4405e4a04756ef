//! An [`OpenError`] inside an [`Error`].

use std::ops::Deref;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use super::Error;
use super::open::OpenError;

/// Holds the [`OpenError`] of an [`Error::Open`], and dereferences to it. An `OpenError` can be
/// neither cloned nor compared, so clones share it, and only they are equal.
#[derive(Clone, Debug)]
pub struct FailedOpen(Arc<OpenError>);

impl Deref for FailedOpen {
    type Target = OpenError;

    fn deref(&self) -> &OpenError {
        &self.0
    }
}

impl PartialEq for FailedOpen {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for FailedOpen {}

// An `io::Error` lacks these traits, which `Error` has. The error is never changed.
impl UnwindSafe for FailedOpen {}
impl RefUnwindSafe for FailedOpen {}

impl From<OpenError> for Error {
    fn from(error: OpenError) -> Self {
        Self::Open(FailedOpen(Arc::new(error)))
    }
}
