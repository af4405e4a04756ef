//! The error of [`Node::handle`](crate::Node::handle).

use std::fmt;

use ring_core::error::ErrorKind;
use ring_core::request::NAME_BYTES_MAX;

use super::Error;

/// Why a handler could not be registered. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandleError {
    /// The route is not 1 to 255 bytes long.
    Length(usize),
    /// The route already has a handler, or the node is shared and so cannot have any.
    Taken,
}

impl HandleError {
    /// The class of the error.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Length(_) => ErrorKind::Invalid,
            Self::Taken => ErrorKind::Conflict,
        }
    }
}

impl fmt::Display for HandleError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Length(len) => {
                write!(f, "a route must have 1 to {NAME_BYTES_MAX} bytes, but this one has {len}")
            }
            Self::Taken => f.write_str("the route has a handler already"),
        }
    }
}

impl std::error::Error for HandleError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        super::handler_kind::reveal(self.kind());
        None
    }
}

impl From<HandleError> for Error {
    fn from(error: HandleError) -> Self {
        Self::Handle(error)
    }
}
