//! The bodies of the fuzz targets. Each module's `run` takes the fuzzer's input, and panics if a
//! guarantee is violated.
//!
//! | module | code under test |
//! |---|---|
//! | [`frames`] | the decoder of a connection, and that of single frames |
//! | [`handshake`] | a member, from the first message of a connection on |
//! | [`log_recovery`] | WAL recovery |
//! | [`reopen`] | the restart of a sans-IO member from its files |
//! | [`snapshot_chunks`] | the store thread's installation of snapshots |
//! | [`entries`] | the store thread, as it applies committed entries |
//! | [`node`] | a whole member among hostile peers, with an honest disk and store |
//! | [`membership`] | the failure detector |
//! | [`world`] | helper: the disk, store and peers of the member under test |
//! | [`topics`] | helper: generators of operations on topics and their consumers |
//! | [`jobs`] | helper: generators of operations on queues |
//! | [`keys`] | helper: generators of key operations with an expiry, and of counters |
//! | [`datagrams`] | the decryption of datagrams |

pub mod datagrams;
pub mod entries;
pub mod frames;
pub mod handshake;
pub mod jobs;
pub mod keys;
pub mod log_recovery;
pub mod membership;
pub mod node;
pub mod reopen;
pub mod snapshot_chunks;
pub mod topics;
pub mod world;
