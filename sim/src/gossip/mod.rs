//! Measures and checks many failure detectors on one simulated network.
//!
//! A separate discrete-event loop drives the real [`ring_core::membership::Membership`] with one
//! heap and no executor, so that an hour of 1,000 members takes minutes. [`measure()`] runs one
//! cluster through these phases: startup, quiet, crashes, a long phase with loss and a stalling
//! process, and a split. [`trial()`] runs and checks a small cluster under random faults, which a
//! seed determines. No run may show a decreasing incarnation, a violated invariant of the state
//! machine, or an oversized datagram.

mod measure;
mod trial;
mod world;

pub use measure::{Crash, Options, Report, Traffic, measure};
pub use trial::trial;
pub use world::{Sent, World, config, id_of};
