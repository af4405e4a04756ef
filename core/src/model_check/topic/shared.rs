//! Two workers on a shared proc: the configurations and their invariants. `sim/EXPLORED.md` lists
//! the rules.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Bound::Unbounded;

use bytes::Bytes;

use super::caller::{Act, Caller};
use super::oracle::{FENCED, NOTHING, PINNED, SECOND_CLAIM};
use super::{
    IN, MOMENT, OUT, PATIENT, PROC, TIMEOUT, ZERO, append, change, explore_with, explore_within,
    home,
};
use crate::call::Reply;
use crate::model_check::cluster::Cluster;
use crate::model_check::hashed::Hashed;
use crate::model_check::{Oracle, Situations};
use crate::shard::topic::command::{CLAIMS_MAX, OnMaxReclaims, ProcOp, TopicError, TopicOutcome};
use crate::shard::topic::id::ClaimId;
use crate::shard::topic::options::{Backoff, GivenOptions};
use crate::shard::topic::query::{Log, OpenClaim, TopicAnswer, TopicQuery};
use crate::shard::transaction::command::Op;

/// Each worker claims one of two records. In one transaction, it then acks the record and appends
/// an output record to a topic in the other group.
#[test]
fn two_workers() {
    let script = &[Act::Claim(PATIENT), Act::Finish];
    let expected = [BOTH_HOLD, PINNED, SECOND_CLAIM, FENCED];
    explore_with(&Rules::new(2), &queue(&["x", "y"], 9), [script, script], &expected);
}

/// The first worker acks just as its claim times out, while the second waits for the retry.
#[test]
fn late_worker() {
    let late = &[Act::Claim(ZERO), Act::Sleep(TIMEOUT), Act::Finish];
    let second = &[Act::Sleep(MOMENT), Act::Claim(PATIENT), Act::Finish];
    let expected = [PINNED, SECOND_CLAIM, FENCED, NOTHING];
    explore_with(&Rules::new(1), &queue(&["x"], 9), [late, second], &expected);
}

/// The first worker reports a failure on the record's only allowed attempt. Either worker may then
/// move the record to the dead-letter topic in the other group.
#[test]
fn dead_letter() {
    let second = &[Act::Sleep(MOMENT), Act::Claim(PATIENT), Act::Finish];
    let scripts = [&[Act::Claim(ZERO), Act::Fail][..], second];
    // A crash together with a message fault gives too many states.
    explore_within(false, &Rules::new(1), &queue(&["x"], 1), scripts, &[BURIED, GRANTED_DEAD]);
}

/// Creates the proc, with `out` as its dead-letter topic, and appends the records.
fn queue(records: &[&'static str], max_reclaims: u32) -> Vec<Op<Bytes>> {
    let timeout = TIMEOUT.as_nanos() as u64;
    let options = Box::new(GivenOptions {
        shared: Some(true),
        max_reclaims: Some(max_reclaims),
        reclaim_timeout: Some(Some(timeout)),
        on_max_reclaims: Some(OnMaxReclaims::DeadLetter(OUT.into())),
        backoff: Some(Backoff { min: timeout, max: timeout }),
        ..GivenOptions::default()
    });
    let create = change(IN, ProcOp::Configure { options, creates: true });
    create.into_iter().chain(records.iter().map(|&body| append(IN, body.into()))).collect()
}

#[derive(Clone, Hash)]
struct Rules {
    records: u64,
    /// The last observed state, cached under the hashes of the two groups.
    shown: Option<([u128; 2], Hashed<Shown>)>,
}

#[derive(Clone, Hash)]
struct Shown {
    claims: Vec<OpenClaim>,
    lag: u64,
    /// Whether an inspection of the proc would wait for a lock.
    is_locked: bool,
    /// The records in topic `out`: outputs and dead letters. Each begins with the body of the input
    /// record that it came from.
    outputs: Vec<Log>,
}

impl Oracle<Caller> for Rules {
    fn on_state(&mut self, cluster: &Cluster<Caller>, situations: &mut Situations) {
        let groups = [0, 1].map(|place| cluster.groups[place].actor.key());
        self.shown.take_if(|(seen, _)| *seen != groups);
        let (_, shown) = self.shown.get_or_insert_with(|| {
            let shown = Shown::of(cluster);
            shown.check(self.records, situations);
            (groups, Hashed::new(shown))
        });
        let mut other = None;
        for host in &cluster.clients {
            let caller = &host.actor.program;
            shown.check_replies(caller, self.records, situations);
            let Some(claimed) = caller.claimed() else { continue };
            let number = claimed.token.id.number;
            assert_ne!(other.replace(number), Some(number), "HOLDER: two callers have one claim");
            let open = shown.claims.iter().find(|claim| claim.number == number);
            assert!(open.is_none_or(|it| it.page.logs == claimed.logs), "HOLDER: other records");
            if Some(host.clock(cluster.now)) < claimed.until {
                assert!(open.is_some() || caller.is_acking(), "HOLDER: a claim ends early");
            } else if open.is_some() && shown.has_output(&claimed.logs[0]) {
                situations.insert(PINNED);
            }
            situations.extend((claimed.reclaims > 0).then_some(SECOND_CLAIM));
        }
    }

    fn on_idle(&self, cluster: &Cluster<Caller>) {
        let shown = Shown::of(cluster);
        assert!(!shown.is_locked, "REST: a lock remains");
        assert!(shown.claims.is_empty(), "REST: a claim remains");
        let mut callers = cluster.clients.iter().map(|host| &host.actor.program);
        assert!(callers.all(Caller::is_done), "REST: a caller waits");
    }
}

impl Rules {
    fn new(records: u64) -> Self {
        Self { records, shown: None }
    }
}

impl Shown {
    fn of(cluster: &Cluster<Caller>) -> Self {
        let peek = |topic: &'static str, query| {
            let group = home(topic.as_bytes());
            cluster.groups[group.0 as usize - 1].actor.worker.peek_topic(group, topic, query)
        };
        let first = ClaimId { proc: 1 << 63 | 1, number: 1 };
        let open = TopicQuery::Granted { name: PROC.into(), first, claims: CLAIMS_MAX };
        let (claims, _) = peek(IN, open).0.into_granted();
        let (status, is_locked) = peek(IN, TopicQuery::Inspect { name: PROC.into() });
        let TopicAnswer::Status(status) = status else { panic!("{status:?}") };
        assert_eq!(status.pending, claims.len() as u64, "TOLD: the number of pending records");
        let all = TopicQuery::Page { from: Unbounded, to: Unbounded, reverse: false, limit: 9 };
        let outputs = if let (TopicAnswer::Records { page, .. }, _) = peek(OUT, all) {
            page.logs
        } else {
            Vec::new()
        };
        Self { claims, lag: status.info.lag, is_locked, outputs }
    }

    fn has_output(&self, record: &Log) -> bool {
        self.outputs.iter().any(|output| output.body.starts_with(&record.body))
    }

    fn check(&self, records: u64, situations: &mut Situations) {
        let is_unique = |mut firsts: Vec<u8>| {
            firsts.sort_unstable();
            firsts.is_sorted_by(|one, other| one < other)
        };
        let held = || self.claims.iter().flat_map(|claim| &claim.page.logs);
        assert!(is_unique(held().map(|log| log.body[0]).collect()), "HOLDER: two open claims");
        let done = self.outputs.iter().map(|log| log.body[0]).collect();
        assert!(is_unique(done), "ONCE: a record has two outputs");
        // A record that already has an output may stay claimed only while a transaction locks the
        // claim.
        let pinned = held().filter(|record| self.has_output(record)).count() as u64;
        assert!(pinned == 0 || self.is_locked, "ATOM: a finished record is claimed");
        let outputs = self.outputs.len() as u64;
        assert_eq!(self.lag + outputs, records + pinned, "ATOM: acks and outputs differ");

        situations.extend((self.claims.len() == 2).then_some(BOTH_HOLD));
        situations.extend(self.outputs.iter().any(|log| log.body.len() == 1).then_some(BURIED));
        let is_dead = self.claims.iter().any(|claim| claim.dead_letter.is_some());
        situations.extend(is_dead.then_some(GRANTED_DEAD));
    }

    fn check_replies(&self, caller: &Caller, records: u64, situations: &mut Situations) {
        let fenced = Reply::Topic(TopicOutcome::Refused(TopicError::Fenced));
        let output = || self.outputs.iter().find(|log| log.body == caller.output());
        for (&act, reply) in caller.script.iter().zip(&caller.replies) {
            let is_true = match (act, reply) {
                (Act::Sleep(_), _) | (Act::Claim(_), Reply::Delivered(_)) => true,
                (Act::Claim(wait), Reply::Unclaimed) => {
                    situations.insert(NOTHING);
                    wait != PATIENT || self.outputs.len() as u64 == records
                }
                (Act::Finish, Reply::Appended(ids)) => output().is_some_and(|log| log.id == ids[0]),
                (Act::Finish, _) if *reply == fenced => {
                    situations.insert(FENCED);
                    output().is_none()
                }
                (Act::Fail, _) => *reply == Reply::Committed || *reply == fenced,
                _ => false,
            };
            assert!(is_true, "TOLD: {reply:?} for {act:?}");
        }
    }
}

const BOTH_HOLD: &str = "two claims are open at once";
const BURIED: &str = "a record is in the dead-letter topic";
const GRANTED_DEAD: &str = "a record is granted as a dead letter";
