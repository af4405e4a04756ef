//! The invariants of both topics, of the proc, and of the record that reserves the proc's name.
//! `sim/EXPLORED.md` lists the rules.

use alloc::vec::Vec;
use core::ops::Bound::Unbounded;

use super::caller::{Act, Caller};
use super::{IN, OUT, PATIENT, PROC, home};
use crate::call::Reply;
use crate::model_check::cluster::Cluster;
use crate::model_check::hashed::Hashed;
use crate::model_check::{Oracle, Situations};
use crate::shard::topic::command::{TopicError, TopicOutcome};
use crate::shard::topic::id::LogId;
use crate::shard::topic::query::{Log, ProcInfo, TopicAnswer, TopicQuery};

#[derive(Clone, Default, Hash)]
pub(super) struct Rules {
    /// The last observed state of each group.
    shown: [Option<Hashed<Shown>>; 2],
    /// The topics that have had the proc, in order.
    made: Vec<&'static str>,
    is_destroyed: bool,
}

/// The state of one group's topic, proc and proc name. Each of the three has a flag, which is set
/// if a query for that item would wait for a lock.
#[derive(Clone, Hash)]
struct Shown {
    /// The hash of the group.
    group: u128,
    logs: Vec<Log>,
    is_end_locked: bool,
    proc: Option<ProcInfo>,
    is_proc_locked: bool,
    name: TopicAnswer,
    is_name_locked: bool,
}

impl Oracle<Caller> for Rules {
    fn on_state(&mut self, cluster: &Cluster<Caller>, situations: &mut Situations) {
        let [input, output] = [0, 1].map(|place| self.look(cluster, place));
        self.check_name(&input, &output, situations);
        check_records(&input, &output, situations);
        check_claims(cluster, &input, &output, situations);
        for caller in cluster.clients.iter().map(|host| &host.actor.program) {
            self.check_replies(caller, &input, &output, situations);
        }
    }

    fn on_idle(&self, cluster: &Cluster<Caller>) {
        for shown in self.shown.iter().flatten() {
            let is_locked = shown.is_end_locked || shown.is_proc_locked || shown.is_name_locked;
            assert!(!is_locked, "REST: a lock remains");
            assert!(shown.proc.iter().all(|proc| proc.claim.is_none()), "REST: a claim remains");
        }
        let mut callers = cluster.clients.iter().map(|host| &host.actor.program);
        assert!(callers.all(Caller::is_done), "REST: a caller waits");
    }
}

impl Rules {
    /// Returns a group's state, which is read again only if the group has changed.
    fn look(&mut self, cluster: &Cluster<Caller>, place: usize) -> Hashed<Shown> {
        let (group, topic) = (&cluster.groups[place].actor, [IN, OUT][place]);
        let before = self.shown[place].as_ref();
        if let Some(same) = before.filter(|shown| shown.group == group.key()) {
            return same.clone();
        }
        let peek = |name, query| group.worker.peek_topic(home(topic.as_bytes()), name, query);
        let all = TopicQuery::Page { from: Unbounded, to: Unbounded, reverse: false, limit: 9 };
        let (logs, is_end_locked) = peek(topic, all);
        let logs =
            if let TopicAnswer::Records { page, .. } = logs { page.logs } else { Vec::new() };
        let (proc, is_proc_locked) =
            peek(topic, TopicQuery::Proc { name: PROC.into(), waits: false });
        let proc = if let TopicAnswer::Proc(proc) = proc { Some(proc) } else { None };
        let (name, is_name_locked) = peek(PROC, TopicQuery::Find);

        assert!(before.is_none_or(|it| logs.starts_with(&it.logs)), "ORDER: a record has changed");
        assert!((0..).zip(&logs).all(|(seq, log)| log.id.seq == seq), "ORDER: a gap");
        assert!(logs.is_sorted_by_key(|log| log.id), "ORDER: record ids decrease");
        let existed = before.is_some_and(|shown| shown.proc.is_some());
        self.made.extend((proc.is_some() && !existed).then_some(topic));
        self.is_destroyed |= proc.is_none() && existed;
        let group = group.key();
        let shown =
            Shown { group, logs, is_end_locked, proc, is_proc_locked, name, is_name_locked };
        self.shown[place].insert(Hashed::new(shown)).clone()
    }

    fn check_name(&self, input: &Shown, output: &Shown, situations: &mut Situations) {
        let expected = match (&input.proc, &output.proc) {
            (Some(_), Some(_)) => panic!("NAME: two procs have the same name"),
            (Some(proc), None) | (None, Some(proc)) => TopicAnswer::Found(proc.topic.clone()),
            (None, None) => TopicAnswer::Refused(TopicError::NoProc),
        };
        if output.name != expected {
            assert!(output.is_name_locked, "NAME: {:?} in place of {expected:?}", output.name);
            situations.insert(NAME_IN_DOUBT);
        }
        situations.extend((self.made.len() > 1).then_some(MADE_AGAIN));
    }

    fn check_replies(
        &self,
        caller: &Caller,
        input: &Shown,
        output: &Shown,
        situations: &mut Situations,
    ) {
        let mut earlier = None;
        for (&act, reply) in caller.script.iter().zip(&caller.replies) {
            let is_refused = |error| *reply == Reply::Topic(TopicOutcome::Refused(error));
            let is_true = match (act, reply) {
                (Act::Sleep(_), _) => true,
                (Act::Claim(_), Reply::Delivered(delivery)) => delivery.claimed.logs == input.logs,
                (Act::Claim(PATIENT), Reply::Unclaimed) => !output.logs.is_empty(),
                (Act::Claim(_), Reply::Unclaimed) => {
                    situations.insert(NOTHING);
                    input.proc.as_ref().is_some_and(|proc| proc.claimed_ms.is_some())
                }
                (Act::Ack, Reply::Appended(ids)) => output.id_of(caller.name) == Some(ids[0]),
                (Act::Ack, _) if is_refused(TopicError::Fenced) => {
                    situations.insert(FENCED);
                    output.id_of(caller.name).is_none()
                }
                (Act::Both(body), Reply::Appended(ids)) => {
                    earlier = Some(ids[0].seq);
                    situations.extend(input.id_of(body).is_none().then_some(UNRESOLVED));
                    input.id_of(body).map_or(input.is_end_locked, |id| id == ids[0])
                        && output.id_of(body) == Some(ids[1])
                        && ids[0].ms == ids[1].ms
                }
                (Act::Plain(body), Reply::Topic(TopicOutcome::Appended(id))) => {
                    assert!(earlier < Some(id.seq), "ORDER: the later commit comes first");
                    input.id_of(body) == Some(*id)
                }
                (Act::Create(topic), Reply::Committed) => self.made.contains(&topic),
                (Act::Create(topic), _) if is_refused(TopicError::NameTaken) => {
                    situations.insert(NAME_TAKEN);
                    !self.made.is_empty() && !self.made.contains(&topic)
                }
                (Act::Destroy(_), Reply::Committed) => self.is_destroyed,
                (Act::Destroy(topic), _) => {
                    is_refused(TopicError::NoProc) && !self.made.contains(&topic)
                }
                _ => false,
            };
            assert!(is_true, "TOLD: {reply:?} for {act:?}");
        }
    }
}

impl Shown {
    fn id_of(&self, body: &str) -> Option<LogId> {
        let mut its = self.logs.iter().filter(|log| log.body == body);
        let id = its.next().map(|log| log.id);
        assert!(its.next().is_none(), "ONCE: {body} is committed twice");
        id
    }
}

/// Checks that the two-topic commits, with bodies `a` and `c`, are atomic and have the same order
/// in both topics. Body `b` goes only to topic `in`.
fn check_records(input: &Shown, output: &Shown, situations: &mut Situations) {
    let [here, there] = [input, output].map(|shown| ["a", "c"].map(|body| shown.id_of(body)));
    let is_whole = here.map(|id| id.is_some()) == there.map(|id| id.is_some());
    assert!(is_whole || input.is_end_locked, "ATOM: a commit is in one topic only");
    assert!(!is_whole || here.is_sorted() == there.is_sorted(), "ORDER: the topics differ");
    let is_between = here[0] < here[1] && here[1] < input.id_of("b");
    situations.extend(is_between.then_some(BETWEEN));
}

fn check_claims(
    cluster: &Cluster<Caller>,
    input: &Shown,
    output: &Shown,
    situations: &mut Situations,
) {
    let Some(proc) = &input.proc else { return };
    assert!(output.logs.len() <= input.logs.len(), "ONCE: a record has two outputs");
    let is_whole = proc.next == output.logs.len() as u64;
    assert!(is_whole || input.is_proc_locked, "ATOM: the ack and its output are not atomic");
    let mut other = None;
    for host in &cluster.clients {
        let Some(claimed) = host.actor.program.claimed() else { continue };
        let id = claimed.token.id;
        assert_ne!(other.replace(id), Some(id), "HOLDER: two callers have one claim");
        let is_open = proc.claim == Some((id, 1));
        if Some(host.clock(cluster.now)) < claimed.until {
            let is_acked = host.actor.program.is_acking() && proc.lag == 0;
            assert!(is_open || is_acked, "HOLDER: a claim ends early");
        } else if is_open && !is_whole {
            situations.insert(PINNED);
        }
        situations.extend((claimed.reclaims > 0).then_some(SECOND_CLAIM));
    }
}

pub(super) const BETWEEN: &str = "another caller's record between two of one caller";
pub(super) const FENCED: &str = "a late ack is fenced";
pub(super) const MADE_AGAIN: &str = "a proc is created after one was destroyed";
pub(super) const NAME_IN_DOUBT: &str = "a proc's name is locked";
pub(super) const NAME_TAKEN: &str = "a name is taken";
pub(super) const NOTHING: &str = "a caller gets no claim";
pub(super) const PINNED: &str = "a claim with a committed ack outlasts its timeout";
pub(super) const SECOND_CLAIM: &str = "a record is claimed again";
pub(super) const UNRESOLVED: &str = "an acknowledged record is still locked";
