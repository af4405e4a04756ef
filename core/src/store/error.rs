//! The error of a store.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use core::fmt;

use crate::remedy::Remedy;

/// A store failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreError {
    kind: StoreErrorKind,
    cause: Box<str>,
}

/// What a [`StoreError`] means for the store's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreErrorKind {
    /// An operation has failed. The files may be sound.
    Failure,
    /// A read has met a hole or confirmed damage. The store remains usable.
    Damage,
    /// Damage keeps the store from opening, or has stopped it.
    Corruption,
    /// The store has a format that this release does not read.
    Format,
    /// The store's directory holds a file of another program.
    Foreign,
}

impl StoreError {
    /// Creates an error. `cause` describes the problem and its location, without a remedy.
    #[must_use]
    pub fn new(kind: StoreErrorKind, cause: impl Into<String>) -> Self {
        Self { kind, cause: cause.into().into() }
    }

    /// An error of the kind [`StoreErrorKind::Failure`].
    #[must_use]
    pub fn failure(cause: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Failure, cause)
    }

    /// An error of the kind [`StoreErrorKind::Damage`].
    #[must_use]
    pub fn damage(cause: impl fmt::Display) -> Self {
        Self::new(StoreErrorKind::Damage, format!("unreadable data: {cause}"))
    }

    /// The kind of the failure.
    #[must_use]
    pub fn kind(&self) -> StoreErrorKind {
        self.kind
    }

    /// Whether the kind is [`StoreErrorKind::Damage`], so that the member keeps using the store.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        self.kind == StoreErrorKind::Damage
    }

    /// The problem and its location.
    #[must_use]
    pub fn cause(&self) -> &str {
        &self.cause
    }

    /// The remedy if the error stops a member that has peers.
    #[must_use]
    pub fn remedy(&self) -> Remedy {
        match self.kind {
            StoreErrorKind::Failure => Remedy::FixDisk,
            StoreErrorKind::Damage | StoreErrorKind::Corruption => Remedy::Replace,
            StoreErrorKind::Format => Remedy::UseWriter,
            StoreErrorKind::Foreign => Remedy::RemoveFile,
        }
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)
    }
}

impl core::error::Error for StoreError {}
