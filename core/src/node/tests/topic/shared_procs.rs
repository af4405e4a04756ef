//! Shared procs, dead letters and scheduled records, as the caller of a node sees them.

mod unread;

use core::ops::Bound::Unbounded;

use super::*;
use crate::disk::DiskSpace;
use crate::shard::topic::headers::Headers;
use crate::shard::topic::query::{ProcStatus, RecordPage};

/// Builds a claim for one record from the shared proc in shard 1. The proc allows two attempts per
/// record, each with a timeout of 5 s. The proc's dead-letter topic is in shard 2.
fn claim_shared(wait: Duration, ahead: u32) -> TopicAction {
    let given = GivenOptions {
        shared: Some(true),
        max_reclaims: Some(2),
        reclaim_timeout: Some(Some(5_000_000_000)),
        on_max_reclaims: Some(OnMaxReclaims::DeadLetter(topic(2).into())),
        ..GivenOptions::default()
    };
    TopicAction::ClaimWith { wish: claim_request(&[1], wait), given: vec![given], ahead }
}

fn delayed(body: &'static str, due: Due) -> TopicAction {
    let records = Publish { bodies: vec![body.into()], headers: vec![], due: Some(due) };
    TopicAction::Write(TopicCommand::Publish { records, dedupe: None })
}

fn fail(claimed: &Claimed) -> TopicAction {
    let (name, id, error) = (proc(1), claimed.token.id, Some("boom".into()));
    TopicAction::Fail { name, id, delay: None, error }
}

const PAGE: TopicQuery =
    TopicQuery::Page { from: Unbounded, to: Unbounded, reverse: false, limit: 9 };

impl Cluster {
    fn with_queue(bodies: &[&'static str]) -> Self {
        let mut cluster = Self::with_caller();
        cluster.run(SECOND * 10);
        assert_eq!(cluster.on_topic(CALLER, 1, claim_shared(ZERO, 0)), Reply::Unclaimed);
        if !bodies.is_empty() {
            cluster.on_topic(0, 1, logs(bodies));
        }
        cluster
    }

    fn work(&mut self, member: usize, wait: Duration, ahead: u32) -> RequestId {
        self.submit_within(member, "", Action::Topic(claim_shared(wait, ahead)), wait + SECOND * 10)
    }

    #[track_caller]
    fn job(&mut self, time: Duration, member: usize, request: RequestId) -> Claimed {
        match self.after(time, member, request) {
            Some(Ok(Reply::Delivered(delivery))) => delivery.claimed,
            other => panic!("node {member}: {other:?}"),
        }
    }

    #[track_caller]
    fn next_job(&mut self, time: Duration, ahead: u32) -> Claimed {
        let request = self.work(CALLER, time, ahead);
        self.job(time, CALLER, request)
    }

    /// Returns two counts for the shared proc: claimed records, and records that await a retry.
    fn load(&mut self) -> (u64, u64) {
        let answer = self.ask_topic(1, TopicQuery::Inspect { name: proc(1) });
        let TopicAnswer::Status(ProcStatus { pending, retries, .. }) = answer else { panic!() };
        (pending, retries)
    }

    fn dead_letters(&mut self) -> RecordPage {
        let TopicAnswer::Records { page, .. } = self.ask_topic(2, PAGE) else { panic!() };
        page
    }
}

#[test]
fn waiting_workers_write_nothing_and_hold_different_records_at_once() {
    let mut cluster = Cluster::with_queue(&[]);
    let calls = [0, 1, CALLER, CALLER].map(|at| (at, cluster.work(at, SECOND * 60, 0)));
    assert!(cluster.is_idle_for(SECOND * 9));

    cluster.on_topic(0, 1, logs(&["a", "b", "c", "d", "e"]));
    let jobs = calls.map(|(at, request)| cluster.job(ZERO, at, request));
    let bodies: OrdSet<_> = jobs.iter().map(|job| job.logs[0].body.clone()).collect();
    assert_eq!(Vec::from_iter(bodies), ["a", "b", "c", "d"]);
    for job in &jobs {
        assert!(cluster.transact(2, vec![ack(job), append(2, "out")]).is_committed());
        assert_eq!(cluster.transact(0, vec![ack(job)]), refused(TopicError::Acked));
    }
    assert_eq!(cluster.load(), (0, 0));
    assert!(cluster.is_idle_for(SECOND * 9));
}

#[test]
fn claims_that_were_read_ahead_need_no_round_trip_and_are_released_without_an_attempt() {
    let mut cluster = Cluster::with_queue(&["a", "b", "c", "d"]);
    cluster.next_job(ZERO, 2);
    assert_eq!(cluster.load(), (3, 0));
    cluster.net.loses = Some(|m| matches!(m, Message::Propose { .. } | Message::Ask { .. }));
    assert_eq!(cluster.next_job(ZERO, 1).logs[0].body, "b");
    cluster.net.loses = None;

    cluster.run(MOMENT * 10);
    assert_eq!(cluster.load(), (2, 1));
    let job = cluster.next_job(ZERO, 0);
    assert_eq!((&job.logs[0].body[..], job.reclaims), (&b"c"[..], 0));
}

#[test]
fn a_call_for_two_procs_takes_no_claim_from_the_one_that_it_has_not_reached() {
    let claim = |shards: &[u32], wait| {
        let given = vec![GivenOptions { shared: Some(true), ..Default::default() }; shards.len()];
        TopicAction::ClaimWith { wish: claim_request(shards, wait), given, ahead: 0 }
    };
    let mut cluster = Cluster::with_caller();
    cluster.run(SECOND * 10);
    for (shard, bodies) in [(1, ["a", "b"]), (2, ["x", "y"])] {
        assert_eq!(cluster.on_topic(CALLER, shard, claim(&[shard], ZERO)), Reply::Unclaimed);
        cluster.on_topic(0, shard, logs(&bodies));
    }
    let calls = [claim(&[1], SECOND), claim(&[2, 1], SECOND)];
    let calls = calls.map(|action| cluster.submit(CALLER, "", Action::Topic(action)));

    let bodies = calls.map(|request| cluster.job(MOMENT, CALLER, request).logs[0].body.clone());
    assert_eq!(bodies, ["a", "x"]);
    assert_eq!(cluster.load(), (1, 0));
}

/// The call arrives in the turn in which the node notices that its stock has expired.
#[test]
fn a_take_does_not_overtake_a_claim_that_a_stalled_node_returns() {
    let mut cluster = Cluster::with_queue(&["a", "b", "c"]);
    cluster.next_job(ZERO, 1);
    assert_eq!(cluster.load(), (2, 0));

    cluster.now.instant = cluster.now.instant + MOMENT * 15;
    assert_eq!(cluster.next_job(ZERO, 0).logs[0].body, "b");
}

#[test]
fn a_later_claim_of_the_stock_does_not_overtake_a_returned_one() {
    let mut cluster = Cluster::with_queue(&["a", "b", "c", "d"]);
    cluster.next_job(ZERO, 2);
    cluster.run(MOMENT * 6);
    assert_eq!(cluster.next_job(ZERO, 2).logs[0].body, "b");
    assert_eq!(cluster.load(), (4, 0));

    cluster.run(MOMENT * 6);
    assert_eq!(cluster.next_job(ZERO, 0).logs[0].body, "c");
}

#[test]
fn a_take_in_flight_does_not_overtake_a_returned_claim() {
    let mut cluster = Cluster::with_queue(&["a", "b", "c", "d"]);
    cluster.next_job(ZERO, 2);
    cluster.net.loses = Some(|message| matches!(message, Message::Proposed { .. }));
    assert_eq!(cluster.next_job(ZERO, 2).logs[0].body, "b");
    assert_eq!(cluster.load(), (4, 0));
    cluster.run(MOMENT * 15);

    cluster.net.loses = None;
    let request = cluster.work(CALLER, SECOND * 9, 0);
    let mut replies = (0..900).filter_map(|_| cluster.after(MOMENT, CALLER, request));
    let Some(Ok(Reply::Delivered(delivery))) = replies.next() else { panic!("no job") };
    assert_eq!((&delivery.claimed.logs[0].body[..], delivery.claimed.reclaims), (&b"c"[..], 0));
}

#[test]
fn a_close_after_each_turn_releases_all_claims_that_reached_no_caller() {
    let mut seen = OrdSet::new();
    for turns in (0..24).step_by(2) {
        let mut cluster = Cluster::with_queue(&["a", "b", "c"]);
        let request = cluster.work(CALLER, ZERO, 2);
        cluster.close_caller_after(turns);

        let is_held = cluster.after(ZERO, CALLER, request).unwrap().is_ok();
        assert_eq!(cluster.load().0, u64::from(is_held), "{turns}");
        seen.insert(cluster.load());
    }
    assert!(seen.contains(&(0, 3)) && seen.contains(&(1, 2)), "{seen:?}");
}

#[test]
fn a_take_that_is_never_answered_costs_no_attempt() {
    let mut cluster = Cluster::with_queue(&["a"]);
    let options =
        GivenOptions { reclaim_timeout: Some(Some(60_000_000_000)), ..Default::default() };
    let op = ProcOp::Configure { options: options.into(), creates: false };
    cluster.on_topic(0, 1, TopicAction::Proc { name: proc(1), op });
    cluster.net.loses = Some(|message| matches!(message, Message::Proposed { .. }));
    let request = cluster.work(CALLER, ZERO, 0);
    cluster.run(SECOND);
    assert_eq!(cluster.load(), (1, 0));
    assert_eq!(cluster.after(SECOND * 11, CALLER, request), Some(Err(Failure::Deadline)));

    cluster.net.loses = None;
    assert_eq!(cluster.next_job(SECOND * 3, 0).reclaims, 0);
}

#[test]
fn the_last_failure_moves_the_record_with_its_origin() {
    let mut cluster = Cluster::with_queue(&["bad"]);
    for attempts in 0..2 {
        let job = cluster.next_job(SECOND * 2, 0);
        assert_eq!(job.reclaims, attempts);
        assert_eq!(cluster.on_topic(CALLER, 1, fail(&job)), Reply::Committed);
    }
    let origin = [
        (Headers::DEAD_TOPIC, topic(1).into()),
        (Headers::DEAD_ID, "0-0".into()),
        (Headers::DEAD_PROC, proc(1)),
        (Headers::DEAD_ATTEMPTS, "2".into()),
        (Headers::DEAD_ERROR, "boom".into()),
    ];
    assert_eq!(cluster.dead_letters().headers, [Headers::new(origin).unwrap()]);
    assert_eq!(cluster.load(), (0, 0));
}

#[test]
fn a_dead_letter_outlasts_an_outage_of_its_shard_and_delays_no_other_record() {
    let mut cluster = Cluster::with_queue(&["bad"]);
    cluster.net.loses = Some(replicates::<2>);
    for _ in 0..2 {
        cluster.next_job(SECOND, 0);
        cluster.run(SECOND * 7);
    }
    let request = cluster.work(CALLER, SECOND * 60, 0);
    assert_eq!(cluster.after(SECOND * 15, CALLER, request), None);
    cluster.on_topic(0, 1, logs(&["good"]));
    let job = cluster.job(ZERO, CALLER, request);
    assert_eq!(cluster.transact(CALLER, vec![ack(&job)]), Reply::Committed);

    cluster.net.loses = None;
    cluster.work(CALLER, SECOND * 60, 0);
    cluster.run(SECOND * 20);
    assert_eq!((cluster.bodies_in(2), cluster.load()), (vec!["bad".into()], (0, 0)));
}

#[test]
fn a_worker_waits_for_a_prepared_destroy_without_writing() {
    let mut cluster = Cluster::with_queue(&["a", "b"]);
    cluster.next_job(ZERO, 0);
    cluster.net.loses = Some(|m| carries(m, |it| matches!(it, TransactionCommand::Decide { .. })));
    let destroy = TopicAction::Proc { name: proc(1), op: ProcOp::Destroy };
    cluster.submit(CALLER, &topic(1), Action::Topic(destroy));
    cluster.run(MOMENT);
    let request = cluster.work(CALLER, SECOND * 9, 0);
    assert_eq!(cluster.after(MOMENT, CALLER, request), None);
}

#[test]
fn a_schedule_writes_nothing_until_the_leaders_clock_reaches_it() {
    let mut cluster = Cluster::with_queue(&[]);
    cluster.on_topic(CALLER, 1, delayed("a", Due::After(HOUR_MS)));
    let request = cluster.work(CALLER, SECOND * 60, 0);
    assert!(cluster.is_idle_for(SECOND * 9));

    let leader = cluster.leaders(GroupId(1))[0];
    cluster.members[leader].wall_ms = HOUR_MS;
    let job = cluster.job(SECOND, CALLER, request);
    assert_eq!(job.logs, [Log { id: LogId { ms: HOUR_MS, seq: 0 }, body: "a".into() }]);
    cluster.transact(CALLER, vec![ack(&job)]);
    assert!(cluster.is_idle_for(SECOND * 3));
}

#[test]
fn a_due_record_waits_until_the_disks_have_room_for_it() {
    let set_free = |cluster: &mut Cluster, mib: u64| {
        for member in &mut cluster.members[..3] {
            member.node.set_disk_space(DiskSpace::new(mib << 20, 600 << 20));
            member.wall_ms += HOUR_MS;
        }
    };
    let mut cluster = Cluster::with_queue(&[]);
    cluster.on_topic(CALLER, 1, delayed("a", Due::After(HOUR_MS)));
    let request = cluster.work(CALLER, SECOND * 60, 0);
    set_free(&mut cluster, 20);
    let last_index =
        |cluster: &Cluster| cluster.members[0].node.replicas[&GroupId(1)].raft.log().last_index().0;
    let before = last_index(&cluster);
    cluster.run(SECOND * 5);
    assert!(!cluster.members[CALLER].replies.contains_key(&request));
    assert!(last_index(&cluster) - before <= 6, "the leader tries once a second at most");

    // This is less than the reserve, so ordinary entries still have no allowance.
    set_free(&mut cluster, 80);
    assert_eq!(cluster.job(SECOND * 3, CALLER, request).logs[0].body, "a");
}
