//! Sockets, send queues and UDP. The tasks that drive them are in `node`.
//!
//! | module | contents |
//! |---|---|
//! | `socket`, `reach` | TCP, Unix and custom sockets; dialling a name with several addresses |
//! | `poller` | which thread reads the connections |
//! | `unix` | the files and connections of Unix domain sockets |
//! | `listen`, `port` | the addresses on which a member listens; release of its ports |
//! | `stream` | a plain or TLS byte stream, and the identity of its peer |
//! | `users` | the users of the machine that a member without keys admits |
//! | `link` | the state of a connection, shared by its tasks and the protocol code |
//! | `outlet`, `backlog`, `size` | the sending side: encoding, priorities, memory accounting |
//! | `surplus` | when a connection frees its large buffers |
//! | `udp` | the datagrams of the failure detector |
//! | `counters` | connection statistics |

mod backlog;
pub(crate) mod counters;
pub(crate) mod link;
pub(crate) mod listen;
pub(crate) mod outlet;
pub(crate) mod poller;
mod port;
mod reach;
mod size;
pub(crate) mod socket;
pub(crate) mod stream;
pub(crate) mod surplus;
pub(crate) mod udp;
pub(crate) mod unix;
pub(crate) mod users;

pub use self::counters::Connections;
pub(crate) use self::link::Link;
pub(crate) use self::port::Port;
pub(crate) use self::socket::{DatagramSocket, Entrance};
pub use self::udp::DatagramCounts;
pub(crate) use self::udp::Datagrams;
