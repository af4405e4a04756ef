//! Every protocol of libring, as one deterministic state machine without I/O.
//!
//! | module | what it is |
//! |---|---|
//! | [`io`] | the contract with the world: inputs, outputs, [`World`], [`carry_out`] |
//! | [`call`] | what an application asks, and the answers |
//! | [`rights`] | what a client may do |
//! | [`event`] | what it is told, and why a member halts |
//! | [`node`] | one member: where the machines meet |
//! | `link` | connections and the handshake |
//! | `founding`, `gathering`, [`genesis`] | how a cluster is created once |
//! | [`directory`] | the registry: which members exist, and what each is to hold |
//! | [`membership`] | who is alive: SWIM with Lifeguard |
//! | `router` | calls of the application on their way |
//! | `leases` | what this node holds of semaphores, locks and elections |
//! | `coordinator` | transactions that this node commits |
//! | `consumer` | claims that this node asks for, and its subscriptions |
//! | `resolver` | steps of transactions that no caller takes |
//! | `group` | one replica, with the calls that wait for it |
//! | [`raft`] | one replicated log |
//! | [`storage`] | the member's own log: records, segments, recovery |
//! | [`request`] | requests to the owner of a key, and their streams |
//! | [`ring`] | the hash ring: which slot a name has, which members slots and shards fall to |
//! | [`shard`] | what a group replicates: sessions and partitions, applied on the store thread |
//! | [`store`] | what core asks of the ordered store that the world brings |
//! | [`backup`] | backups, and new clusters from what an old one has left |
//! | [`wire`] | messages and frames |
//! | [`ids`], [`time`], [`rng`], [`config`], `budget` | what they share |
#![no_std]
#![cfg_attr(
    test,
    allow(
        clippy::wildcard_enum_match_arm,
        clippy::as_conversions,
        reason = "a test names what it expects and refuses the rest"
    )
)]

extern crate alloc;

pub mod backup;
mod budget;
pub mod call;
pub mod config;
mod consumer;
mod coordinator;
pub mod directory;
pub mod event;
mod founding;
mod gathering;
pub mod genesis;
mod group;
pub mod ids;
pub mod io;
mod leases;
mod link;
pub mod membership;
pub mod node;
pub mod raft;
pub mod request;
mod resolver;
pub mod rights;
pub mod ring;
pub mod rng;
mod router;
#[cfg(test)]
mod search;
pub mod shard;
pub mod storage;
pub mod store;
pub mod time;
pub mod wire;

pub use config::{Config, ConfigError};
pub use io::{Input, Outbox, Output, World, carry_out};
pub use node::{Node, Restored, StartError};
