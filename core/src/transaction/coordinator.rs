//! The caller's side of transactions: prepares the parts, asks for the decision, and tries again
//! after a lock. `docs/design/transactions.md` describes the protocol.
//!
//! Nothing here is durable. If this node dies, its prepared parts inquire by themselves.
//!
//! 1. `Decide` is sent once a try, and only when all other parts are prepared.
//! 2. A try is aborted from here only if its `Decide` was never sent, or was refused.
//! 3. A transaction is tried again only after such an abort, so it commits at most once.
//! 4. `Decide` goes only to a shard that has answered lately, and nothing is prepared while one of
//!    the shards is silent. Otherwise one shard's outage would lock ever more keys in the others.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use bytes::Bytes;

use crate::call::{Conflict, Failure, Reply};
use crate::ids::{GroupId, RequestId, SessionId};
use crate::rng::Rng;
use crate::shard::topic::command::{TopicOp, TopicOutcome};
use crate::shard::topic::id::LogId;
use crate::shard::transaction::command::{
    Op, PATIENCE_MAX, TransactionCommand, TransactionOutcome, TxnId,
};
use crate::time::Instant;

/// All transactions that this node has under way.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Coordinator {
    all: BTreeMap<RequestId, Running>,
    /// When a pause ends, or a try has taken too long.
    due: BTreeSet<(Instant, RequestId)>,
    contacts: BTreeMap<GroupId, Contact>,
    last_number: u64,
    rng: Rng,
    steps: Vec<Step>,
}

/// What the node is to do.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    /// A call of its own.
    Write {
        group: GroupId,
        command: TransactionCommand<Bytes>,
        deadline: Instant,
        what: CallPurpose,
    },
    /// A transaction has ended.
    Reply { request: RequestId, result: Result<Reply, Failure> },
}

/// What a call of the node's own is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CallPurpose {
    Probe(GroupId),
    Prepare { request: RequestId, number: u64, part: usize },
    Decide(RequestId),
    Abort,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Running {
    deadline: Instant,
    /// The last one decides. The others are in the order of their shards.
    parts: Vec<Part>,
    stage: Stage,
    /// When the present try began.
    begun: Instant,
    /// How many tries have met a lock, and how many have taken too long.
    locked: u32,
    slow: u32,
    due: Option<Instant>,
    /// The time of all logs of the present try: the clock of the first shard that has placed some.
    ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Part {
    group: GroupId,
    ops: Vec<Op<Bytes>>,
    /// Where each operation stands in the whole transaction.
    places: Vec<u32>,
    progress: Progress,
    /// The ids that the shard has given to its `Append`s.
    ids: Vec<LogId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    /// It holds no lock, and waits for its next try or for a shard's answer to a probe.
    Paused,
    Preparing(TxnId),
    /// The last step is on its way. A transaction within one shard has no id.
    Deciding(Option<TxnId>),
}

/// What a shard may hold of the present try.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Progress {
    Nothing,
    Sent,
    Prepared,
}

/// What this node knows of a shard.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Contact {
    /// This node's session there, and when the shard last answered in it.
    heard: Option<(SessionId, Instant)>,
    /// It has left a step unanswered.
    is_silent: bool,
    /// When the probe was sent that is under way, and which transactions wait for it.
    probed: Option<Instant>,
    waiting: BTreeSet<RequestId>,
}

impl Coordinator {
    pub(crate) fn new(rng: Rng) -> Self {
        let (all, due, contacts, steps) = Default::default();
        Self { all, due, contacts, last_number: 0, rng, steps }
    }

    /// Takes a transaction, each operation with its shard. It begins with the next `drive`.
    pub(crate) fn commit(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        ops: impl Iterator<Item = (GroupId, Op<Bytes>)>,
    ) {
        let mut parts: Vec<Part> = Vec::new();
        for (place, (group, op)) in (0..).zip(ops) {
            let at = parts.binary_search_by_key(&group, |part| part.group).unwrap_or_else(|at| {
                let (ops, places, ids) = Default::default();
                parts.insert(at, Part { group, ops, places, progress: Progress::Nothing, ids });
                at
            });
            parts[at].ops.push(op);
            parts[at].places.push(place);
        }
        if let Some(place) = (0..parts.len()).max_by_key(|&place| parts[place].need_to_decide()) {
            parts[place..].rotate_left(1);
        }
        let stage = Stage::Paused;
        let running =
            Running { deadline, parts, stage, begun: now, locked: 0, slow: 0, due: None, ms: None };
        self.all.insert(request, running);
        self.look_at(request, Some(now));
    }

    /// A call of the node's own has ended.
    pub(crate) fn on_reply(
        &mut self,
        now: Instant,
        what: CallPurpose,
        result: Result<Reply, Failure>,
    ) {
        let Ok(Reply::Placed { wall_ms, ids }) = result else {
            return self.on_answer(now, what, outcome_of(result));
        };
        let (CallPurpose::Prepare { request, .. } | CallPurpose::Decide(request)) = what else {
            return self.on_answer(now, what, Err(Failure::Malformed));
        };
        let Some(running) = self.all.get_mut(&request) else { return };
        let (place, outcome) = match (what, running.stage) {
            (CallPurpose::Prepare { number, part, .. }, Stage::Preparing(txn))
                if txn.number == number =>
            {
                (part, TransactionOutcome::Prepared)
            }
            (CallPurpose::Decide(_), _) => (running.parts.len() - 1, TransactionOutcome::Committed),
            _ => return, // It answers an earlier try.
        };
        running.ms.get_or_insert(wall_ms);
        running.parts[place].ids = ids;
        self.on_answer(now, what, Ok(outcome));
    }

    fn on_answer(
        &mut self,
        now: Instant,
        what: CallPurpose,
        result: Result<TransactionOutcome, Failure>,
    ) {
        match what {
            CallPurpose::Probe(group) => self.on_probed(now, group, &result),
            CallPurpose::Prepare { request, number, part } => {
                let stage = self.all.get(&request).map(|running| running.stage);
                if matches!(stage, Some(Stage::Preparing(txn)) if txn.number == number) {
                    self.on_prepared(now, request, part, &result);
                }
            }
            CallPurpose::Decide(request) => self.on_decided(now, request, result),
            // If it was lost the part inquires.
            CallPurpose::Abort => {}
        }
    }

    /// Does what is due.
    pub(crate) fn drive(&mut self, now: Instant) {
        while let Some(&(at, request)) = self.due.first()
            && at <= now
        {
            match self.all[&request].stage {
                Stage::Paused => self.begin(now, request),
                Stage::Preparing(_) => self.on_slow(now, request),
                Stage::Deciding(_) => unreachable!("the router ends the last step in time"),
            }
        }
    }

    /// When `drive` has something to do again.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.due.first().map(|&(at, _)| at)
    }

    pub(crate) fn take_steps(&mut self) -> Vec<Step> {
        mem::take(&mut self.steps)
    }

    /// Transactions under way.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// The node has halted: every transaction ends.
    pub(crate) fn close(&mut self) {
        while let Some((&request, running)) = self.all.first_key_value() {
            let maybe = matches!(running.stage, Stage::Deciding(_));
            self.end(request, Err(Failure::Closed { maybe }));
        }
    }

    /// Begins a try, or waits for the shards that it needs.
    fn begin(&mut self, now: Instant, request: RequestId) {
        let running = self.all.get_mut(&request).expect("it is under way");
        let Some(last) = running.parts.last().map(|part| part.group) else {
            return self.end(request, Ok(Reply::Committed));
        };
        let deadline = running.deadline;
        if now >= deadline {
            return self.end(request, Err(Failure::Deadline));
        }
        (running.begun, running.ms) = (now, None);
        if running.parts.len() == 1 {
            return self.decide(request, None);
        }
        let is_silent =
            |group: &GroupId| self.contacts.get(group).is_some_and(|c| c.is_silent(now));
        let silent = running.parts.iter().map(|part| part.group).find(is_silent);
        let session = self.contacts.get(&last).and_then(|c| c.session_within(now, SESSION_KNOWN));
        let (None, Some(session)) = (silent, session) else {
            self.probe(now, silent.unwrap_or(last), request);
            return self.look_at(request, Some(deadline));
        };
        self.last_number += 1;
        running.stage = Stage::Preparing(TxnId { group: last, session, number: self.last_number });
        let until = deadline.min(now + running.patience());
        self.look_at(request, Some(until));
        self.advance(now, request);
    }

    /// Sends the next steps of a try that prepares.
    fn advance(&mut self, now: Instant, request: RequestId) {
        let running = self.all.get_mut(&request).expect("it is under way");
        let (Stage::Preparing(txn), Some(deadline)) = (running.stage, running.due) else { return };
        let patience = u64::try_from(running.patience().as_nanos()).expect("some seconds");
        let (_, others) = running.parts.split_last_mut().expect("it has several parts");
        let mut is_prepared = true;
        let mut awaits_time = false;
        for (place, part) in others.iter_mut().enumerate() {
            let needs_time = running.ms.is_none() && part.ops.iter().any(Op::is_append);
            if part.progress == Progress::Nothing && !(needs_time && awaits_time) {
                part.progress = Progress::Sent;
                let command =
                    TransactionCommand::Prepare { txn, patience, ops: part.ops_at(running.ms) };
                let what = CallPurpose::Prepare { request, number: txn.number, part: place };
                self.steps.push(Step::Write { group: part.group, command, deadline, what });
            }
            awaits_time |= needs_time;
            is_prepared &= part.progress == Progress::Prepared;
            // After a lock the shards are asked in order, so that of two rivals one gets all.
            if !is_prepared && running.locked > 0 {
                break;
            }
        }
        if self.contacts[&txn.group].session_within(running.begun, LATELY).is_none() {
            self.probe(now, txn.group, request);
        } else if is_prepared {
            self.decide(request, Some(txn));
        }
    }

    fn probe(&mut self, now: Instant, group: GroupId, request: RequestId) {
        let contact = self.contacts.entry(group).or_default();
        contact.waiting.insert(request);
        if contact.probed.is_none() {
            contact.probed = Some(now);
            let (command, what) = (TransactionCommand::Probe, CallPurpose::Probe(group));
            self.steps.push(Step::Write { group, command, deadline: now + STEP_TIME, what });
        }
    }

    fn on_probed(
        &mut self,
        now: Instant,
        group: GroupId,
        result: &Result<TransactionOutcome, Failure>,
    ) {
        let mut contact = Contact { is_silent: true, ..Contact::default() };
        if let Ok(TransactionOutcome::Here { session }) = *result {
            (contact.heard, contact.is_silent) = (Some((session, now)), false);
        }
        let before = self.contacts.insert(group, contact).expect("it was probed");
        for request in before.waiting {
            match self.all.get(&request).map(|running| running.stage) {
                Some(Stage::Paused) => self.begin(now, request),
                Some(Stage::Preparing(_)) => self.advance(now, request),
                Some(Stage::Deciding(_)) | None => {}
            }
        }
    }

    fn on_prepared(
        &mut self,
        now: Instant,
        request: RequestId,
        place: usize,
        result: &Result<TransactionOutcome, Failure>,
    ) {
        let part = &mut self.all.get_mut(&request).expect("it is under way").parts[place];
        match *result {
            Ok(TransactionOutcome::Prepared) => {
                part.progress = Progress::Prepared;
                self.advance(now, request);
            }
            Ok(outcome) => {
                part.progress = Progress::Nothing;
                self.on_refused(now, request, place, outcome);
            }
            Err(Failure::Malformed) => self.abandon(now, request, Err(Failure::Malformed)),
            Err(_) => self.on_slow(now, request),
        }
    }

    fn decide(&mut self, request: RequestId, txn: Option<TxnId>) {
        self.look_at(request, None);
        let running = self.all.get_mut(&request).expect("it is under way");
        running.stage = Stage::Deciding(txn);
        let (last, others) = running.parts.split_last().expect("it has a part");
        let (ops, others) =
            (last.ops_at(running.ms), others.iter().map(|part| part.group).collect());
        let command = match txn {
            Some(txn) => TransactionCommand::Decide { txn, others, ops },
            None => TransactionCommand::Transact { ops },
        };
        let (deadline, what) = (running.deadline, CallPurpose::Decide(request));
        self.steps.push(Step::Write { group: last.group, command, deadline, what });
    }

    fn on_decided(
        &mut self,
        now: Instant,
        request: RequestId,
        result: Result<TransactionOutcome, Failure>,
    ) {
        let Some(running) = self.all.get(&request) else { return };
        if let Stage::Deciding(Some(txn)) = running.stage {
            let is_in_session = result.as_ref().is_ok_and(|o| *o != TransactionOutcome::Aborted);
            let contact = self.contacts.entry(txn.group).or_default();
            contact.heard = is_in_session.then_some((txn.session, now));
        }
        match result {
            Ok(TransactionOutcome::Committed) => self.end(request, Ok(running.committed())),
            Ok(outcome) => self.on_refused(now, request, running.parts.len() - 1, outcome),
            Err(failure @ (Failure::Deadline | Failure::Malformed)) => {
                self.abandon(now, request, Err(failure));
            }
            // It may have committed: only the deciding shard can end the parts.
            Err(failure) => self.end(request, Err(failure)),
        }
    }

    /// A shard has said no to the part at `place`.
    fn on_refused(
        &mut self,
        now: Instant,
        request: RequestId,
        place: usize,
        outcome: TransactionOutcome,
    ) {
        let running = self.all.get_mut(&request).expect("it is under way");
        match outcome {
            TransactionOutcome::Conflict { op } => {
                let conflict = running.parts[place].conflict(op);
                let result = conflict.map(|conflict| Reply::Conflict(conflict.into()));
                self.abandon(now, request, result.ok_or(Failure::Malformed));
            }
            TransactionOutcome::Refused(error) => {
                self.abandon(now, request, Ok(Reply::Topic(TopicOutcome::Refused(error))));
            }
            TransactionOutcome::Locked => {
                running.locked += 1;
                self.pause(now, request);
            }
            TransactionOutcome::Aborted => self.on_slow(now, request),
            TransactionOutcome::Committed
            | TransactionOutcome::Prepared
            | TransactionOutcome::Here { .. }
            | TransactionOutcome::Done => self.end(request, Err(Failure::Malformed)),
        }
    }

    /// A try has taken too long, or has lost a session.
    fn on_slow(&mut self, now: Instant, request: RequestId) {
        let running = self.all.get_mut(&request).expect("it is under way");
        running.slow += 1;
        for part in running.parts.iter().filter(|part| part.progress == Progress::Sent) {
            self.contacts.entry(part.group).or_default().is_silent = true;
        }
        self.abort(now, request);
        self.look_at(request, Some(now));
    }

    /// Aborts a try that has met a lock, and begins the next one after a random time.
    fn pause(&mut self, now: Instant, request: RequestId) {
        self.abort(now, request);
        let running = &self.all[&request];
        let longest = PAUSE_MIN * (1 << running.locked.min(DOUBLINGS_MAX));
        let next = now + self.rng.duration(PAUSE_MIN, longest);
        // A try that the deadline cuts short could turn a certain failure into an unknown outcome.
        if next + (now.since(running.begun) * 2).min(LATELY) >= running.deadline {
            return self.end(request, Err(Failure::Locked));
        }
        self.look_at(request, Some(next));
    }

    fn abandon(&mut self, now: Instant, request: RequestId, result: Result<Reply, Failure>) {
        self.abort(now, request);
        self.end(request, result);
    }

    /// Drops the parts of a try that cannot commit. Each abort follows its prepare in one session.
    fn abort(&mut self, now: Instant, request: RequestId) {
        let running = self.all.get_mut(&request).expect("it is under way");
        let stage = mem::replace(&mut running.stage, Stage::Paused);
        let (Stage::Preparing(txn) | Stage::Deciding(Some(txn))) = stage else { return };
        for part in &mut running.parts {
            if mem::replace(&mut part.progress, Progress::Nothing) != Progress::Nothing {
                let command = TransactionCommand::Resolve { txn, commits: false };
                let (deadline, what) = (now + STEP_TIME, CallPurpose::Abort);
                self.steps.push(Step::Write { group: part.group, command, deadline, what });
            }
        }
    }

    fn end(&mut self, request: RequestId, result: Result<Reply, Failure>) {
        self.look_at(request, None);
        self.all.remove(&request);
        self.steps.push(Step::Reply { request, result });
    }

    fn look_at(&mut self, request: RequestId, at: Option<Instant>) {
        let running = self.all.get_mut(&request).expect("it is under way");
        if let Some(before) = mem::replace(&mut running.due, at) {
            self.due.remove(&(before, request));
        }
        if let Some(at) = at {
            self.due.insert((at, request));
        }
    }
}

impl Running {
    /// The answer after a commit, with the ids of the `Append`s in the caller's order.
    fn committed(&self) -> Reply {
        let mut ids = BTreeMap::<u32, LogId>::new();
        for part in &self.parts {
            let appends = part.places.iter().zip(&part.ops).filter(|(_, op)| op.is_append());
            ids.extend(appends.map(|(place, _)| place).zip(&part.ids));
        }
        if ids.is_empty() { Reply::Committed } else { Reply::Appended(ids.into_values().collect()) }
    }

    /// How long the present try may take: longer if it is large, goes in order, or was too slow.
    fn patience(&self) -> Duration {
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let bytes: usize = self.parts.iter().flat_map(|part| &part.ops).map(Op::weight).sum();
        let in_order = if self.locked > 0 { self.parts.len() } else { 0 };
        let patience = PATIENCE
            + Duration::from_millis(250) * count(bytes >> 20) * (1 + self.slow.min(8))
            + Duration::from_millis(25) * count(in_order)
            + Duration::from_millis(500) * self.slow.min(2);
        patience.min(Duration::from_nanos(PATIENCE_MAX))
    }
}

impl Part {
    /// The part with the greatest need decides, and so is never prepared.
    fn need_to_decide(&self) -> (bool, bool, bool) {
        let has = |is_it: fn(&Op<Bytes>) -> bool| self.ops.iter().any(is_it);
        (
            // A prepared release does not keep its lease from ending.
            has(|op| matches!(op, Op::Release { .. })),
            // Prepared logs hold up all other commits to their topic.
            has(Op::is_append),
            // A proc keeps logs from being removed only once it is made.
            has(|op| matches!(op, Op::Topic { op: TopicOp::Proc { .. }, .. })),
        )
    }

    /// Its operations, with this time for their logs.
    fn ops_at(&self, time: Option<u64>) -> Vec<Op<Bytes>> {
        let mut ops = self.ops.clone();
        for op in &mut ops {
            if let Op::Topic { op: TopicOp::Append { ms, .. }, .. } = op {
                *ms = time;
            }
        }
        ops
    }

    fn conflict(&self, op: u32) -> Option<Conflict> {
        let op = usize::try_from(op).ok()?;
        let (partition, key) = self.ops.get(op)?.subject();
        let partition = String::from_utf8_lossy(partition).into_owned();
        Some(Conflict { op: self.places[op], partition, key: key.clone() })
    }
}

impl Contact {
    fn is_silent(&self, now: Instant) -> bool {
        self.is_silent || self.probed.is_some_and(|probed| now.since(probed) > LATELY)
    }

    /// The session, if the shard has answered in it no longer than `time` before `moment`.
    fn session_within(&self, moment: Instant, time: Duration) -> Option<SessionId> {
        self.heard.filter(|&(_, heard)| heard + time >= moment).map(|(session, _)| session)
    }
}

/// The outcome in the answer to a step.
pub(crate) fn outcome_of(result: Result<Reply, Failure>) -> Result<TransactionOutcome, Failure> {
    if let Reply::Step(outcome) = result? { Ok(outcome) } else { Err(Failure::OutcomeUnknown) }
}

/// How long a small first try may take.
const PATIENCE: Duration = Duration::from_secs(2);
/// A shard that answered this long before a try began needs no probe.
const LATELY: Duration = Duration::from_millis(200);
/// A session that was idle for longer may have been replaced, and is asked for first.
const SESSION_KNOWN: Duration = Duration::from_secs(20);
/// How long the router tries a step for which no caller waits.
pub(crate) const STEP_TIME: Duration = Duration::from_secs(10);
/// The shortest pause after a lock. The longest doubles with each try, up to 128 ms.
const PAUSE_MIN: Duration = Duration::from_micros(500);
const DOUBLINGS_MAX: u32 = 8;
