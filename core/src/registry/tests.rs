//! Tests of the registry's invariants.

mod controller;
mod follow;
mod model;
mod moves;
mod table;
