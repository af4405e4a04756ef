//! The releases that the machines run. A release is identified by the newest format that it
//! supports.
//!
//! A node of an earlier release runs the current code with a lower format: it offers and accepts
//! at most its release's protocol version in handshakes, and never raises the cluster's format
//! above its own. A cluster of the previous release has format 9 or 11.
//!
//! # Limits
//!
//! Only the tests in `tests/tests/rollback` run the code of an earlier release.

use std::fmt;

use ring_core::format;
use ring_core::ids::MemberId;
use ring_core::raft::message::{Entry, EntryBody};
use ring_core::shard::PAYLOAD_VERSION;
use ring_core::wire::Message;
use ring_core::wire::message::Hello;
use ring_core::wire::tunnel::Tunneled;
use serde::{Deserialize, Serialize};

/// The format of the current release.
pub const CURRENT_FORMAT: u8 = PAYLOAD_VERSION;
/// The format of the previous release, to which members can return until a finalization.
pub const PREVIOUS_FORMAT: u8 = format::PREVIOUS;

/// The release with which each machine starts. Plans upgrade the members one by one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Releases {
    /// The format of each machine that is or may become a member. Machines beyond the end of the
    /// list start with the current release.
    pub members: Vec<u8>,
    /// The format of all client nodes, if they stay on an earlier release.
    pub clients: Option<u8>,
    /// Whether a cluster with older members starts with format 9, like one whose upgrade to the
    /// previous release was never finalized.
    #[serde(default)]
    pub starts_at_floor: bool,
}

impl Releases {
    /// Sets the members' formats. Half of the seeds start at the floor, whatever their remainder.
    pub(crate) fn start_members_with(&mut self, formats: Vec<u8>, seed: u64) {
        self.members = formats;
        self.starts_at_floor = seed.count_ones() % 2 == 1;
    }

    /// Whether the members create the cluster with format 9.
    pub(crate) fn bootstraps_at_floor(&self) -> bool {
        self.starts_at_floor && self.has_older_members()
    }

    /// Whether any member starts with an earlier release.
    #[must_use]
    pub fn has_older_members(&self) -> bool {
        self.members.iter().any(|format| *format < CURRENT_FORMAT)
    }

    /// Whether any node starts with an earlier release.
    #[must_use]
    pub fn has_older(&self) -> bool {
        self.has_older_members() || self.clients.is_some()
    }

    pub(crate) fn initial_format(&self, machine: usize, is_client: bool) -> u8 {
        let format = if is_client { self.clients } else { self.members.get(machine).copied() };
        format.unwrap_or(CURRENT_FORMAT)
    }
}

impl fmt::Display for Releases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clients = self.clients.unwrap_or(CURRENT_FORMAT);
        write!(f, "initial formats, starting with n1: {:?}; of clients: {clients}", self.members)?;
        if self.bootstraps_at_floor() {
            f.write_str("; the cluster starts at the floor")?;
        }
        Ok(())
    }
}

/// Limits the version in a handshake that a node of the given format sends or receives. A gateway
/// forwards the handshake of a tunnel unchanged, so `is_end` is called with the tunnel's member.
pub(super) fn limit_handshake(
    message: &mut Message,
    format: u8,
    is_end: impl Fn(MemberId) -> bool,
) {
    if format == CURRENT_FORMAT {
        return;
    }
    let limit = |hello: &mut Hello| hello.version_max = hello.version_max.min(format.into());
    if let Message::Hello(hello) = message {
        limit(hello);
    } else if let Message::Tunnel { item: Tunneled::Open { to, hello }, .. } = message
        && is_end(*to)
    {
        limit(hello);
    }
}

/// The format of an entry with a payload, which is the payload's first byte.
pub(crate) fn format_of_entry(entry: &Entry) -> Option<u8> {
    match &entry.body {
        EntryBody::Data(data) => data.first().copied(),
        EntryBody::Noop | EntryBody::Membership(_) => None,
    }
}
