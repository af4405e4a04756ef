//! The checks of a peer's identity that decide whether a handshake admits or rejects it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use crate::ids::{Boot, MemberId};
use crate::registry::genesis::Genesis;
use crate::registry::is_called;
use crate::wire::message::{Identity, Refusal};

/// What this node knows when it judges a peer.
pub(crate) struct Admission<'a> {
    /// What it would say of itself.
    pub(crate) me: &'a Identity,
    /// Members by id with name, and birth where it is agreed on.
    pub(crate) members: &'a BTreeMap<MemberId, (String, Option<u64>)>,
    /// The starts in which they were let in last.
    pub(crate) boots: &'a BTreeMap<MemberId, Boot>,
    /// Who was registered, and is not any more.
    pub(crate) former: &'a BTreeSet<MemberId>,
    /// The version of the cluster's entries.
    pub(crate) version: u16,
    /// A genesis that this node holds: whom it names may have founded the cluster.
    pub(crate) held: Option<&'a Genesis>,
}

impl Admission<'_> {
    /// True for a member that is not registered: it may talk, to ask for that.
    pub(super) fn is_unregistered(&self, peer: MemberId) -> bool {
        peer.is_joiner() && !self.members.contains_key(&peer)
    }

    pub(super) fn is_held(&self, peer: MemberId) -> bool {
        self.held.is_some_and(|held| held.founder(peer).is_some())
    }

    pub(super) fn check(&self, peer: &Identity, is_full: bool) -> Result<(), Refusal> {
        if peer.cluster_name != self.me.cluster_name {
            return Err(Refusal::ClusterName { expected: self.me.cluster_name.clone() });
        }
        if let (Some(mine), Some(theirs)) = (self.me.cluster, peer.cluster)
            && mine != theirs
        {
            return Err(Refusal::Cluster { expected: mine });
        }
        if peer.ring != self.me.ring {
            return Err(Refusal::Ring);
        }
        if peer.member == self.me.member {
            let is_me = (peer.birth, peer.boot) == (self.me.birth, self.me.boot);
            return Err(if is_me { Refusal::Itself } else { Refusal::Twin });
        }
        if peer.member.is_client() {
            return if is_full { Err(Refusal::Full) } else { Ok(()) };
        }
        if self.me.member.is_client() {
            return Ok(());
        }
        let joins = |member: MemberId| member.is_joiner();
        let is_discovering =
            |one: &Identity| one.cluster.is_none() && joins(one.member) && one.agreement != 0;
        if is_discovering(peer) && is_discovering(self.me) && peer.agreement != self.me.agreement {
            return Err(Refusal::Agreement);
        }
        if !joins(peer.member) && !joins(self.me.member) && peer.agreement != self.me.agreement {
            return Err(Refusal::Agreement);
        }
        let Some((name, birth)) = self.members.get(&peer.member) else {
            // A former member on a copy of its directory is not who has left: what it did since then is lost. So is what
            // one has promised that founds a cluster.
            if self.former.contains(&peer.member) || self.is_held(peer.member) {
                self.check_start(peer)?;
            }
            // Who is not registered yet may ask for it, once there is a cluster; whom a joiner finds it believes.
            let may_join = joins(peer.member) && self.me.cluster.is_some();
            return match may_join || joins(self.me.member) {
                true if is_full => Err(Refusal::Full),
                true => Ok(()),
                false => Err(Refusal::Stranger),
            };
        };
        // Also of one whose name another member has taken: what it holds may be needed.
        if !is_called(name, &peer.name) {
            return Err(Refusal::Stranger);
        }
        // Until the founders have agreed nobody has promised anything, and a directory may be made anew.
        let Some(birth) = birth else { return Ok(()) };
        // Another birth than the founders agreed on: the directory is not the one that made promises.
        if *birth != peer.birth {
            return Err(Refusal::Wiped);
        }
        self.check_start(peer)
    }

    fn check_start(&self, peer: &Identity) -> Result<(), Refusal> {
        match self.boots.get(&peer.member) {
            Some(&seen) if peer.boot.is_rolled_back_from(seen, &peer.earlier) => {
                Err(Refusal::RolledBack { seen })
            }
            Some(_) | None => Ok(()),
        }
    }
}
