//! Converts the payloads of jobs to and from bytes.

use bytes::Bytes;

use crate::error::input::InvalidInput;

/// A type that jobs can carry.
pub trait Payload: Sized + Send + 'static {
    /// Converts the payload to bytes.
    ///
    /// # Errors
    /// [`InvalidInput::Payload`], with the cause. The job is then not added.
    fn encode(self) -> Result<Bytes, InvalidInput>;

    /// Restores a payload.
    ///
    /// # Errors
    /// [`InvalidInput::Payload`], with the cause. A worker counts this as a failed attempt.
    fn decode(bytes: Bytes) -> Result<Self, InvalidInput>;
}

impl Payload for Bytes {
    fn encode(self) -> Result<Bytes, InvalidInput> {
        Ok(self)
    }

    fn decode(bytes: Bytes) -> Result<Self, InvalidInput> {
        Ok(bytes)
    }
}

impl Payload for String {
    fn encode(self) -> Result<Bytes, InvalidInput> {
        Ok(self.into())
    }

    fn decode(bytes: Bytes) -> Result<Self, InvalidInput> {
        Self::from_utf8(bytes.into()).map_err(|error| InvalidInput::Payload(error.to_string()))
    }
}
