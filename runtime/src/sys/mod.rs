//! Building blocks over the operating system and tokio, independent of the protocols.
//!
//! | module | contents |
//! |---|---|
//! | `clock` | the clocks of a member |
//! | `locks` | mutexes and condition variables, optionally fork-safe |
//! | `mailbox` | a multi-producer queue that its consumer drains in batches |
//! | `coop` | awaiting tokio's channels on any executor |
//! | `node_thread` | the marker of threads that belong to a node |
//! | `panics` | containment of panics |
//! | `platform` | everything that differs between operating systems |
//! | `fd_limit` | the file descriptor limit, divided between clients, members and files |
//! | `fd_retry` | retries of operations that fail for lack of file descriptors |

pub(crate) mod clock;
pub(crate) mod coop;
pub(crate) mod fd_limit;
pub(crate) mod fd_retry;
pub(crate) mod locks;
pub(crate) mod mailbox;
pub(crate) mod node_thread;
pub(crate) mod panics;
pub(crate) mod platform;
