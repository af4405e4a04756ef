//! The clients of a shared member, and whether they are ready for other machines.

use std::time::{Duration, Instant};

use ring_core::config::ADMIN_CLIENT;
use ring_core::ids::ConnId;
use ring_core::ordered::{OrdMap, OrdSet};

use crate::sys::locks::Mutex;

/// The clients that are connected to a shared member, without the administrative commands. The
/// limit on connections bounds it.
pub(crate) struct Clients {
    by_conn: Mutex<OrdMap<ConnId, (ClientKind, String)>>,
    /// When the clients of the previous host have had time to reconnect.
    complete_at: Instant,
    /// Whether the WAL has listed peers at the start. Connections precede the first events.
    pub(crate) had_peers: Option<bool>,
}

/// Where a client runs, and whether it could reach members on other machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClientKind {
    Remote,
    /// On this machine, with a secret or keys.
    Secured,
    /// On this machine, and without the member's secret.
    Unsecured,
}

impl Clients {
    /// `redial_max` is the longest pause between two dials of a client.
    pub(crate) fn new(now: Instant, redial_max: Duration, had_peers: Option<bool>) -> Self {
        Self { by_conn: Mutex::default(), complete_at: now + redial_max * 2, had_peers }
    }

    pub(crate) fn add(&self, conn: ConnId, kind: ClientKind, name: &str) {
        if name != ADMIN_CLIENT {
            let name = name[..name.floor_char_boundary(NAME_BYTES_MAX)].into();
            self.by_conn.lock().insert(conn, (kind, name));
        }
    }

    pub(crate) fn remove(&self, conn: ConnId) {
        self.by_conn.lock().remove(&conn);
    }

    /// The distinct names, each of which is usually a process.
    pub(crate) fn names(&self, kind: ClientKind) -> OrdSet<String> {
        let all = self.by_conn.lock();
        all.values().filter(|(its, _)| *its == kind).map(|(_, name)| name.clone()).collect()
    }

    pub(crate) fn has_unsecured(&self) -> bool {
        self.by_conn.lock().values().any(|(kind, _)| *kind == ClientKind::Unsecured)
    }

    /// How long a client of the previous host may still be missing.
    pub(crate) fn incomplete_for(&self, now: Instant) -> Duration {
        self.complete_at.saturating_duration_since(now)
    }
}

/// The limit of a valid name. A peer may send a longer one.
const NAME_BYTES_MAX: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_counts_once_until_its_last_connection_ends_and_a_command_never() {
        let clients = Clients::new(Instant::now(), Duration::ZERO, None);
        clients.add(ConnId(1), ClientKind::Unsecured, "web:1");
        clients.add(ConnId(2), ClientKind::Unsecured, "web:1");
        clients.add(ConnId(3), ClientKind::Unsecured, ADMIN_CLIENT);
        clients.add(ConnId(4), ClientKind::Secured, "web:2");
        for conn in [1, 2] {
            assert_eq!(clients.names(ClientKind::Unsecured).len(), 1);
            assert!(clients.has_unsecured());
            clients.remove(ConnId(conn));
        }
        assert!(!clients.has_unsecured());
    }
}
