//! What a shared member reports about its machine, so that a status can name the next step of a
//! service that grows or shrinks.

use ring_core::ids::len_u64;
use serde::{Deserialize, Serialize};

use crate::node::opening::has_peers;
use crate::options::address::unix_path;
use crate::state::Shared;
use crate::state::clients::{ClientKind, Clients};

/// The host and the clients of a shared member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharingReport {
    /// Whether the host has a secret.
    pub(crate) has_secret: bool,
    /// Whether the host listens at a TCP address.
    pub(crate) has_port: bool,
    /// Whether the host's options name other members.
    pub(crate) expects_peers: bool,
    /// Whether another member has ever held a replica.
    pub(crate) has_had_peers: bool,
    /// The clients of this machine that have a secret or keys.
    pub(crate) secured: Processes,
    /// Those that have neither, or a wrong secret.
    pub(crate) unsecured: Processes,
    /// The clients on other machines.
    pub(crate) remote: Processes,
}

/// A number of clients, and the names of the first ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Processes {
    pub(crate) count: u64,
    pub(crate) names: Vec<String>,
}

impl SharingReport {
    /// Returns `None` unless the node is a shared member.
    pub(crate) fn of(shared: &Shared) -> Option<Self> {
        let (clients, options) = (shared.clients.as_ref()?, &shared.options);
        let history = shared.events.genesis().zip(shared.events.table());
        Some(Self {
            has_secret: options.secret.is_some(),
            has_port: options.listen_address().is_some_and(|at| unix_path(&at).is_none()),
            expects_peers: has_peers(options),
            has_had_peers: history.is_some_and(|(genesis, table)| {
                genesis.members.len() > 1 || table.next_replica != genesis.next_replica()
            }),
            secured: Processes::of(clients, ClientKind::Secured),
            unsecured: Processes::of(clients, ClientKind::Unsecured),
            remote: Processes::of(clients, ClientKind::Remote),
        })
    }
}

impl Processes {
    fn of(clients: &Clients, kind: ClientKind) -> Self {
        let names = clients.names(kind);
        Self { count: len_u64(names.len()), names: names.iter().take(NAMES_MAX).cloned().collect() }
    }
}

const NAMES_MAX: usize = 8;
