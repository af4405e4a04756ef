//! The bodies of the fuzz targets. Each module's `run` takes the fuzzer's input, and panics if a
//! guarantee is violated.
//!
//! | module | what reads the bytes |
//! |---|---|
//! | [`frames`] | the decoder of a connection, and that of single frames |
//! | [`handshake`] | a member, from the first message of a connection on |
//! | [`log_recovery`] | recovery of a log directory |
//! | [`snapshot_chunks`] | the store thread's installation of snapshots |
//! | [`entries`] | the store thread's apply |
//! | [`node`] | a whole member among hostile peers, with an honest disk and store |
//! | [`membership`] | the failure detector |
//! | [`world`] | the honest disk and store, and the peers, of such a member |
//! | [`topics`] | what several targets draw about topics and procs |
//! | [`datagrams`] | the opener of sealed datagrams |

pub mod datagrams;
pub mod entries;
pub mod frames;
pub mod handshake;
pub mod log_recovery;
pub mod membership;
pub mod node;
pub mod snapshot_chunks;
pub mod topics;
pub mod world;
