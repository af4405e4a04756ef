//! The calls that a member collects for its log output.

use super::*;
use crate::call::TopicAction;
use crate::shard::topic::command::{ProcOp, TopicCommand};

/// The calls that any member has noted.
fn noted(cluster: &mut Cluster) -> Vec<String> {
    let calls = cluster.members.iter_mut().flat_map(|member| member.admin_calls.drain(..));
    calls.map(|call| alloc::format!("{}: {}", call.name, call.what)).collect()
}

#[test]
fn each_call_is_noted_once_however_often_it_is_retried() {
    let mut cluster = Cluster::start(3);
    let client = cluster.client("m0", Config::default());
    cluster.run(Duration::from_secs(5));
    cluster.call(client, put("k", "v")).unwrap();

    cluster.net.loses = Some(|message| matches!(message, Message::Proposed { .. }));
    for _ in 0..2 {
        cluster.submit(client, "t", Action::Topic(TopicAction::Write(TopicCommand::Delete)));
    }
    cluster.run(Duration::from_secs(5));
    assert_eq!(noted(&mut cluster), [r#"client: delete the topic "t""#; 2]);
}

#[test]
fn the_end_of_a_proc_is_noted_unless_it_is_a_subscription() {
    let mut cluster = Cluster::start(1);
    for name in ["~temporary", "durable"] {
        let destroy = TopicAction::Proc { name: name.into(), op: ProcOp::Destroy };
        cluster.call(0, Action::Topic(destroy)).unwrap();
    }
    assert_eq!(noted(&mut cluster), [r#"m0: destroy the proc "durable" of the topic "p""#]);
}

#[test]
fn a_removal_is_noted_whether_the_member_is_up_or_down() {
    let mut cluster = Cluster::start(5);
    let client = cluster.client("m0", Config::default());
    cluster.run(Duration::from_secs(5));
    cluster.cut_off(4);
    for index in [4, 3] {
        let node = &cluster.members[index].node;
        let expected = alloc::format!("client: remove the member {:?}", node.config.name);
        let leave = Action::Leave { member: node.me(), force: false };
        cluster.call(client, leave).unwrap();
        assert_eq!(noted(&mut cluster), [expected]);
    }
}

#[test]
fn a_finalization_and_a_refill_are_noted() {
    let mut cluster = Cluster::start(3);
    cluster.members.iter_mut().for_each(|member| member.node.bootstrap_with_previous_format());
    let client = cluster.client("m0", Config::default());
    cluster.run(Duration::from_secs(10));
    let (now, caller) = (cluster.now, cluster.members[client].node.me());

    cluster.members[0].node.refill_replica_for(now.instant, caller, GroupId(1)).unwrap();
    cluster.run(Duration::from_millis(100));
    assert_eq!(noted(&mut cluster), ["client: refill the replica of shard 1"]);

    let deadline = now.instant + Duration::from_secs(5);
    cluster.members[client].node.finalize_upgrade(now, RequestId(1), 11, deadline).unwrap();
    cluster.run(Duration::from_secs(5));
    assert_eq!(noted(&mut cluster), ["client: finalize the upgrade to format 11"]);
}
