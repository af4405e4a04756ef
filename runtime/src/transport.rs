//! Addresses, and custom connections for [`Options::transport`](crate::Options::transport).

pub use crate::net::listen::Listening;
pub use crate::options::address::parse_address;
pub use crate::options::transport::{Acceptor, Connection, Pending, Transport};
