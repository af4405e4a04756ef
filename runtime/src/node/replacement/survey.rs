//! Queries a cluster's members for the checks of a replacement.

use std::sync::Arc;
use std::time::Duration;

use ring_core::call::{Action, Reply};
use ring_core::ids::MemberId;
use tokio::task::JoinSet;

use super::checks::{Report, Survey};
use crate::node::report::{self, MemberReport};
use crate::request::{INFO, Request, Requests};
use crate::state::Shared;

/// Queries all connected members, and the node itself. Returns `None` before it has the registry.
pub(super) async fn take(shared: &Arc<Shared>, requests: &Arc<Requests>) -> Option<Survey> {
    let (table, connected) = (shared.events.table()?, shared.events.connected());
    let is_reached = |id: &MemberId| connected.contains(id) || shared.me == *id;
    let mut queries = JoinSet::new();
    for member in table.members.iter().map(|member| member.id).filter(is_reached) {
        let (shared, requests) = (Arc::clone(shared), Arc::clone(requests));
        queries.spawn(async move { Some((member, query(&shared, &requests, member).await?)) });
    }
    let mut survey = Survey {
        cluster: shared.events.genesis()?.cluster,
        table,
        replication: shared.events.replication()?,
        reports: Default::default(),
    };
    while let Some(joined) = queries.join_next().await {
        survey.reports.extend(joined.ok().flatten());
    }
    // The registry may have changed while the members answered.
    (shared.events.table()?.version == survey.table.version).then_some(survey)
}

async fn query(shared: &Shared, requests: &Requests, member: MemberId) -> Option<Report> {
    let reply = shared.calls.ask("", Action::Status { member }, DEADLINE).await;
    let Ok(Reply::Status(status)) = reply else { return None };
    let call = requests.call_member(member, Request::new(INFO).deadline(DEADLINE)).ok()?;
    let info = call.response().await.ok()?.body;
    let is_sound = report::parse(member, &info).is_ok_and(|info: MemberReport| info.is_sound());
    Some(Report { status: *status, is_sound })
}

const DEADLINE: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Data, Node, Options};

    #[tokio::test]
    async fn a_member_whose_report_does_not_parse_is_unsound() {
        let node = Node::open(Options { data: Data::Memory, ..Options::default() }).await.unwrap();
        let (inner, me) = (&node.inner, node.whoami());
        assert!(query(&inner.shared, &inner.requests, me).await.unwrap().is_sound);

        for response in ["", "ok", "{}"] {
            assert!(node.unhandle(Some(INFO)));
            node.handle(INFO, move |_| async move { Ok(response) }).unwrap();
            assert!(!query(&inner.shared, &inner.requests, me).await.unwrap().is_sound);
            let error = node.activity(me).await.unwrap_err().to_string();
            assert!(error.starts_with(&format!("invalid: the report of member {me}: ")), "{error}");
        }
        node.close().await.unwrap();
    }
}
