//! The names of variants in a report.

use std::fmt;

use ring_core::node::{Defect, RepairObstacle, Sickness, TransferPhase};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::state::replaced::OldFiles;

/// A variant, which JSON has as a string. An unknown one does not invalidate the rest of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Code<T> {
    /// A variant of this release.
    Known(T),
    /// A variant of a later release.
    Unknown(String),
}

/// An enum whose variants have stable names.
pub trait Coded: Copy + 'static {
    const ALL: &[Self];

    fn code(self) -> &'static str;
}

macro_rules! coded {
    ($($name:ty),*) => {$(
        impl Coded for $name {
            const ALL: &[Self] = Self::ALL;

            fn code(self) -> &'static str {
                Self::code(self)
            }
        }
    )*};
}

coded!(Defect, OldFiles, RepairObstacle, Sickness, TransferPhase);

impl<T: Copy> Code<T> {
    pub(super) fn known(&self) -> Option<T> {
        match self {
            Self::Known(variant) => Some(*variant),
            Self::Unknown(_) => None,
        }
    }
}

impl<T: Coded> fmt::Display for Code<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Known(variant) => variant.code(),
            Self::Unknown(code) => code,
        })
    }
}

impl<T: Coded> Serialize for Code<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de, T: Coded> Deserialize<'de> for Code<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let code = String::deserialize(deserializer)?;
        let known = T::ALL.iter().find(|variant| variant.code() == code);
        Ok(known.map_or(Self::Unknown(code), |variant| Self::Known(*variant)))
    }
}
