//! The table of constructors. Each row becomes an exported function, its declaration in the header,
//! and a row in the manual.
//!
//! | module | constructors for |
//! |---|---|
//! | `keys` | partitions and transactions |
//! | `mirrors` | mirrors |
//! | `leases` | semaphores, locks and elections |
//! | `cluster` | membership, the ring and requests |
//! | `topics` | topics and procs |
//! | `jobs` | job queues and workers |

#![expect(unsafe_code, reason = "exported functions that read C pointers")]

use super::decode::Shape;
use super::draft::Place;
use super::options::{Accepted, Kind, REPORT_START, Setting, TIMEOUT_MS};

/// Defines constructors. A parameter is written `name: Kind = Place`.
macro_rules! constructors {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident($($parameter:ident: $kind:ident = $place:expr),*) => $row:expr;
    )+) => {
        $(
            enum $name {}

            impl $name {
                const ROW: &super::Constructor = &super::Constructor {
                    name: stringify!($name),
                    parameters: &[$(super::Parameter {
                        name: stringify!($parameter),
                        kind: super::Kind::$kind,
                        place: $place,
                    }),*],
                    #[cfg(test)]
                    doc: concat!($($doc),+),
                    ..$row
                };
            }

            // SAFETY: the prefix `libring_` keeps the symbol unique.
            #[unsafe(no_mangle)]
            unsafe extern "C" fn $name(
                $($parameter: crate::typed::arguments::$kind),*
            ) -> *mut crate::typed::operation::libring_op_t {
                // SAFETY: the caller passes valid pointers or NULL.
                unsafe { crate::typed::arguments::construct($name::ROW, &[$($parameter.into()),*]) }
            }
        )+

        #[cfg(test)]
        pub(in crate::typed) const ROWS: &[&super::Constructor] = &[$($name::ROW),+];
    };
}

pub(super) mod cluster;
pub(super) mod jobs;
pub(super) mod keys;
pub(super) mod leases;
pub(super) mod mirrors;
pub(super) mod topics;

/// One constructor.
pub(super) struct Constructor {
    pub(super) name: &'static str,
    pub(super) parameters: &'static [Parameter],
    #[cfg(test)]
    pub(super) doc: &'static str,
    /// One of RING_OP_*, or [`NO_CODE`].
    pub(super) code: u16,
    pub(super) shape: Shape,
    /// One of RING_STEP_*, if a transaction can contain the operation.
    pub(super) step: Option<u16>,
    /// The flags and switches that are always set.
    pub(super) flags: &'static [Place],
    /// If this is not empty, one of these options must be set.
    pub(super) required: &'static [&'static Setting],
    pub(super) timeout: Option<Accepted>,
    pub(super) options: &'static [&'static [Accepted]],
}

pub(super) struct Parameter {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) place: Place,
}

impl Constructor {
    pub(super) fn accepted(&self) -> impl Iterator<Item = Accepted> {
        self.options.iter().copied().flatten().copied().chain(self.timeout)
    }

    const fn step(self, step: u16) -> Self {
        Self { step: Some(step), ..self }
    }

    const fn flags(self, flags: &'static [Place]) -> Self {
        Self { flags, ..self }
    }

    const fn options(self, options: &'static [&'static [Accepted]]) -> Self {
        Self { options, ..self }
    }

    const fn requires(self, required: &'static [&'static Setting]) -> Self {
        Self { required, ..self }
    }
}

/// An operation that takes no timeout.
const fn untimed(code: u16, shape: Shape) -> Constructor {
    Constructor {
        name: "",
        parameters: &[],
        #[cfg(test)]
        doc: "",
        code,
        shape,
        step: None,
        flags: &[],
        required: &[],
        timeout: None,
        options: &[],
    }
}

/// An operation whose default timeout is the node's.
const fn call(code: u16, shape: Shape) -> Constructor {
    Constructor { timeout: Some(TIMEOUT_MS.at(Place::TimeoutNs)), ..untimed(code, shape) }
}

/// An operation that has no timeout by default.
const fn lasting(code: u16, shape: Shape) -> Constructor {
    Constructor { timeout: Some(TIMEOUT_MS.at(Place::OptionalTimeoutNs)), ..untimed(code, shape) }
}

/// A condition of a transaction.
const fn condition(step: u16) -> Constructor {
    untimed(NO_CODE, Shape::Nothing).step(step)
}

/// The code of what is not an operation in `ring.h`.
pub(super) const NO_CODE: u16 = 0;
const START: &[Accepted] = &[REPORT_START.at(Place::ReportsStart)];
