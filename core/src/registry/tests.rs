//! The directory against its promises.

mod controller;
mod follow;
mod model;
