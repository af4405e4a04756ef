//! A member that starts in doubt about its WAL.

use super::*;
use crate::ids::MemberId;
use crate::wal::{encode_batch, recover};
use crate::wire::roll_call::RollCallResponse;

impl Cluster {
    /// Restarts a member on the first `batches` of its WAL.
    fn restart_on(&mut self, member: usize, batches: usize, is_in_doubt: bool) {
        self.members[member].stored.truncate(batches);
        let mut files: OrdMap<SegmentId, Vec<u8>> = OrdMap::new();
        for batch in &self.members[member].stored {
            encode_batch(batch, files.entry(batch.segment).or_default());
        }
        let mut files: OrdMap<SegmentId, Bytes> =
            files.into_iter().map(|(id, bytes)| (id, bytes.into())).collect();
        let log = recover(&mut files).unwrap();
        self.restart_from(member, Restored { log, is_in_doubt, ..Restored::default() });
    }

    fn doubt(&self, member: usize) -> Option<Vec<(GroupId, Vec<MemberId>)>> {
        self.members[member].node.view().doubt()
    }

    fn value(&mut self, member: usize) -> Result<Option<Bytes>, Failure> {
        let Reply::Value(found) = self.call(member, get("k"))? else { panic!("no value") };
        Ok(found.map(|(value, _)| value))
    }
}

/// Members 0 and 1 have acknowledged a write, which member 1 has then lost. Member 0 is absent.
fn torn() -> Cluster {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(5));
    cluster.cut_off(2);
    cluster.run(Duration::from_secs(5));
    let batches = cluster.members[1].stored.len();
    cluster.call(0, put("k", "v")).unwrap();
    cluster.cut_off(0);
    cluster.restart_on(1, batches, true);
    cluster.net.isolated.remove(&2);
    cluster.run(Duration::from_secs(15));
    cluster
}

#[test]
fn a_shard_waits_for_the_member_that_may_have_the_lost_writes() {
    let mut cluster = torn();
    assert_eq!(cluster.value(2), Err(Failure::Deadline));
    let waits = cluster.doubt(1).unwrap();
    assert!(waits.len() == 5 && waits.iter().all(|(_, awaited)| *awaited == [MemberId(1)]));
    let named = Loss::Waits { holder: MemberId(1) };
    let is_named =
        |event: &Event| matches!(event, Event::PromiseLost { loss, .. } if *loss == named);
    assert!(cluster.members[1].events.iter().any(is_named));

    cluster.net.isolated.clear();
    assert_eq!(cluster.value(2), Ok(Some("v".into())));
    assert_eq!(cluster.doubt(1), None);
}

#[test]
fn an_accepted_loss_lets_the_connected_members_continue() {
    let mut cluster = torn();
    let now = cluster.now.instant;
    let accepted = [1, 2].map(|it| cluster.members[it].node.accept_loss(now, MemberId(3)).len());
    assert_eq!(accepted, [5, 0]);
    assert!(cluster.members[1].admin_calls.is_empty());

    assert_eq!(cluster.value(2), Ok(None));
    assert_eq!((cluster.doubt(1), cluster.members[1].admin_calls.len()), (None, 1));
}

#[test]
fn a_response_to_an_earlier_start_is_ignored_and_an_invalid_one_is_a_fault() {
    let mut cluster = torn();
    let groups: Vec<GroupId> = (0..5).map(GroupId).collect();
    let boot = cluster.members[1].node.view().boot();
    let call = |boot, number| {
        let (groups, extensions) = (groups.clone(), Default::default());
        crate::wire::roll_call::RollCall { boot, number, groups, extensions }
    };
    let respond = |cluster: &Cluster, call| -> RollCallResponse {
        let message = super::super::doubt::respond(&call, &cluster.members[0].node.replicas);
        let Message::RollCallResponse(response) = message else { panic!("{message:?}") };
        *response
    };
    for (boot, number, faults) in [(Boot(1), 1, 0), (boot, u64::MAX, 1)] {
        let response = respond(&cluster, call(boot, number));
        let node = &mut cluster.members[1].node;
        let before = node.doubt.clone();
        node.on_roll_call_response(MemberId(1), response);
        assert_eq!((&node.doubt, node.view().peer_faults()), (&before, faults));
    }
}

/// The lost end may have created a replica, which would otherwise start without a doubt.
#[test]
fn a_doubt_lasts_until_the_table_is_known_to_be_current() {
    let mut cluster = Cluster::start(3);
    cluster.run(Duration::from_secs(5));
    cluster.net.loses = Some(|message| {
        let Message::Raft(raft) = message else { return matches!(message, Message::Ask { .. }) };
        matches!(raft.body, crate::raft::message::Body::ReadIndex { .. })
    });
    let member = (0..3).find(|it| !cluster.leaders(GroupId::DIRECTORY).contains(it)).unwrap();
    cluster.restart_on(member, usize::MAX, true);
    cluster.run(Duration::from_secs(3));
    assert_eq!(cluster.doubt(member), Some(Vec::new()));

    cluster.net.loses = None;
    cluster.run(Duration::from_secs(15));
    assert_eq!(cluster.doubt(member), None);
}

#[test]
fn a_doubt_lasts_until_the_caught_up_logs_are_durable() {
    let mut cluster = torn();
    cluster.net.loses = Some(|message| {
        let Message::Raft(raft) = message else { return false };
        let crate::raft::message::Body::Append { entries, .. } = &raft.body else { return false };
        raft.group != GroupId::DIRECTORY && !entries.is_empty()
    });
    cluster.net.isolated.clear();
    cluster.run(Duration::from_secs(15));
    cluster.members[1].disk_stalls = true;
    cluster.net.loses = None;
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.doubt(1), Some(Vec::new()));

    cluster.members[1].disk_stalls = false;
    cluster.run(Duration::from_secs(1));
    assert_eq!(cluster.doubt(1), None);
}
