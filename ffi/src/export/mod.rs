//! The exported C functions. Each validates its arguments and calls into a lower layer.
//!
//! | module | functions for |
//! |---|---|
//! | `abi` | the version and ABI of the library |
//! | `limits` | limits that the host program sets by name |
//! | `url` | the URL of a node |
//! | `cq` | completion queues |
//! | `node` | nodes and their operations |
//! | `options` | none: it reads a node's options for the others |
//! | `read_cache` | reads that need no operation |
//! | `receiving` | an event loop that reads its own replies |
//! | `run` | the progress and the result of a running job |
//! | `mirror` | the handle of a mirror, and its reads |
//! | `backup` | backup, restore and recovery |
//! | `transport` | connections that the host opens and accepts |
//! | `sans_io` | a member whose I/O the host performs |
//! | `simulation` | simulated hosts, virtual time and faults |

mod abi;
mod backup;
mod cq;
mod limits;
pub(crate) mod mirror;
pub(crate) mod node;
mod options;
mod read_cache;
mod receiving;
mod run;
pub(crate) mod sans_io;
mod simulation;
pub(crate) mod transport;
mod url;
