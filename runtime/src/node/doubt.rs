//! The report on a member whose WAL may have lost acknowledged writes.

use ring_core::ids::{GroupId, MemberId};
use ring_core::node::View;
use ring_core::ordered::OrdMap;

use super::report::{AwaitedMember, DoubtReport};

impl DoubtReport {
    /// `None` unless the member is in doubt about its WAL.
    pub(super) fn of(view: View<'_>) -> Option<Self> {
        let replicas = view.doubt()?;
        let mut awaited: OrdMap<MemberId, Vec<GroupId>> = OrdMap::new();
        for (group, members) in &replicas {
            members.iter().for_each(|member| awaited.entry(*member).or_default().push(*group));
        }
        let describe = |(id, shard_ids): (MemberId, Vec<GroupId>)| {
            let known = view.members().find(|(member, ..)| *member == id);
            let name = known.map_or_else(|| id.to_string(), |(_, name, _)| name.clone());
            AwaitedMember { id, name, shard_ids }
        };
        Some(Self {
            shard_ids: replicas.into_iter().map(|(group, _)| group).collect(),
            awaited: awaited.into_iter().map(describe).collect(),
        })
    }

    /// The doubt and its remedy. `name` is that of the member.
    #[must_use]
    pub fn describe(&self, name: &str) -> String {
        let names: Vec<String> = self.awaited.iter().map(|it| format!("{:?}", it.name)).collect();
        let names = names.join(" and ");
        match self.awaited.is_empty() {
            true => format!(
                "the WAL of member {name:?} may have lost its end: wait until it has caught up, \
                 and check its disk; if a shard stays without a leader, `ring accept-loss` gives \
                 those writes up"
            ),
            false => format!(
                "member {name:?} waits for {names} to restore the lost end of its WAL: start \
                 {names}; if that is impossible, `ring accept-loss` gives those writes up"
            ),
        }
    }

    /// As [`Self::describe`], if the member waits for another.
    pub(super) fn describe_wait(&self, name: &str) -> Option<String> {
        (!self.awaited.is_empty()).then(|| self.describe(name))
    }
}
