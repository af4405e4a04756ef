//! Building blocks over the operating system and tokio, independent of the protocols.
//!
//! | module | contents |
//! |---|---|
//! | `clock` | the clocks of a member |
//! | `time` | the time, timers and waits of the current thread, real or simulated |
//! | `world` | the hosts, network and volumes of a simulation |
//! | `watched` | a value whose changes tasks can await |
//! | `locks` | mutexes and condition variables, optionally fork-safe |
//! | `mailbox` | a multi-producer queue that its consumer drains in batches |
//! | `task` | one type for the tasks of a node |
//! | `errand` | futures that run on the thread that wakes them |
//! | `coop` | awaiting tokio's channels on any executor |
//! | `stream` | the conversion of readers to streams |
//! | `node_thread` | the marker of threads that belong to a node |
//! | `panics` | containment of panics |
//! | `platform` | everything that differs between operating systems |
//! | `shared_table` | the memory that a member shares with its clients; the only `unsafe` code |
//! | `fork` | the descriptors that a forked child must close |
//! | `fd_limit` | the file descriptor limit, divided between clients, members and files |
//! | `fd_retry` | retries of operations that fail for lack of file descriptors |

pub(crate) mod clock;
pub(crate) mod coop;
pub(crate) mod errand;
pub(crate) mod fd_limit;
pub(crate) mod fd_retry;
pub(crate) mod fork;
pub(crate) mod locks;
pub(crate) mod mailbox;
pub(crate) mod node_thread;
pub(crate) mod panics;
pub(crate) mod platform;
pub(crate) mod shared_table;
pub(crate) mod stream;
pub(crate) mod task;
pub(crate) mod time;
pub(crate) mod watched;
pub(crate) mod world;
