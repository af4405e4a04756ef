//! The error of [`Node::finalize_upgrade`](crate::Node::finalize_upgrade).

use std::fmt;

use ring_core::call::NotFinalized;

use super::Error;

/// Why an upgrade was not finalized.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalizeError {
    error: Error,
    details: Option<NotFinalized>,
}

impl FinalizeError {
    /// The kind of failure. Unless its [outcome is unknown](Error::is_outcome_unknown), the call
    /// has changed nothing.
    #[must_use]
    pub fn error(&self) -> &Error {
        &self.error
    }

    /// The name of the member that runs an older release or is unreachable, if that is the cause.
    #[must_use]
    pub fn member(&self) -> Option<&str> {
        self.details.as_ref()?.member.as_deref()
    }
}

impl From<Error> for FinalizeError {
    fn from(error: Error) -> Self {
        Self { error, details: None }
    }
}

impl From<NotFinalized> for FinalizeError {
    fn from(details: NotFinalized) -> Self {
        Self { error: details.failure.clone().into(), details: Some(details) }
    }
}

impl fmt::Display for FinalizeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.details {
            Some(details) => details.fmt(f),
            None => self.error.fmt(f),
        }
    }
}

impl std::error::Error for FinalizeError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        super::handler_kind::reveal(self.error().kind());
        None
    }
}
