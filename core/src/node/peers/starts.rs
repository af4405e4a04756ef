//! The start in which each peer was last admitted. A member that returns with an earlier start runs
//! on an older copy of its data directory, and may have lost writes that it acknowledged.

use alloc::vec::Vec;

use crate::ids::{Boot, LogSeq, MemberId};
use crate::node::wal::Wal;
use crate::ordered::{OrdMap, OrdSet};
use crate::registry::Table;
use crate::wal::Recovered;
use crate::wal::record::Record;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Starts {
    boots: OrdMap<MemberId, Boot>,
    /// The WAL batch that persists the latest change to `boots`.
    persisted_at: LogSeq,
    /// Former members that had joined after bootstrap. They are no longer registered, but their
    /// starts are still tracked. At most [`FORMER_MAX`].
    former: OrdSet<MemberId>,
}

impl Starts {
    pub(super) fn of(recovered: &Recovered) -> Self {
        let is_listed =
            |id: MemberId| recovered.table.as_ref().is_some_and(|table| table.member(id).is_some());
        let former = recovered.peers.keys().copied().filter(|&id| id.is_joiner() && !is_listed(id));
        Self {
            boots: recovered.peers.iter().map(|(&member, &boot)| (member, boot)).collect(),
            persisted_at: LogSeq(0),
            former: former.take(FORMER_MAX).collect(),
        }
    }

    pub(super) fn boots(&self) -> &OrdMap<MemberId, Boot> {
        &self.boots
    }

    pub(super) fn former(&self) -> &OrdSet<MemberId> {
        &self.former
    }

    /// The WAL batch for which a new link to a member waits. An earlier connection may have
    /// recorded that member's start, so it is the batch of the latest record.
    pub(super) fn persisted_at(&self) -> LogSeq {
        self.persisted_at
    }

    /// Notes a member's start, in memory only.
    pub(super) fn note(&mut self, member: MemberId, boot: Boot) {
        self.boots.insert(member, boot);
    }

    /// Persists the start in which a member was last seen, so that a later rollback of its disk is
    /// detected. This is needed as soon as that member can be assigned replicas, or bootstraps a
    /// cluster together with this node.
    pub(super) fn persist(&mut self, member: MemberId, wal: &mut Wal) {
        if let Some(&boot) = self.boots.get(&member) {
            self.persisted_at = wal.append(Record::PeerBoot { member, boot });
        }
    }

    pub(super) fn persist_all(&mut self, wal: &mut Wal) {
        for member in self.boots.keys().copied().collect::<Vec<MemberId>>() {
            self.persist(member, wal);
        }
    }

    pub(super) fn forget(&mut self, member: MemberId) {
        self.boots.remove(&member);
    }

    /// Notes the members that `table` has removed, and those that it has registered again.
    pub(super) fn note_former(&mut self, before: Option<&Table>, table: &Table) {
        let listed_before = before.iter().flat_map(|table| &table.members);
        self.former.extend(listed_before.map(|member| member.id).filter(|id| id.is_joiner()));
        self.former.retain(|&id| table.member(id).is_none());
        while self.former.len() > FORMER_MAX {
            self.former.pop_first();
        }
    }

    /// Forgets the start of each joined member that is neither needed nor a former member.
    pub(super) fn retain(&mut self, is_needed: impl Fn(MemberId) -> bool) {
        self.boots.retain(|&id, _| !id.is_joiner() || is_needed(id) || self.former.contains(&id));
    }
}

/// Maximum number of former members whose starts are tracked. It equals the maximum number of
/// registered members.
const FORMER_MAX: usize = 1024;
