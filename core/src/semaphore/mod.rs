//! What this node holds and waits for: permits, locks, leaderships, and the leases of its keys.
//!
//! A command that finds nothing free takes a place in the replicated queue and is answered at once.
//! This machine then asks to be told when its turn has come, keeps places and leases alive with one
//! command for each group, and counts by itself how long it may rely on each. What a crash or a
//! lost message does to that:
//!
//! 1. A lease is counted from the moment at which the command was sent that confirmed it last,
//!    never from its answer ([`countable`]). So this node stops before the shard gives the place to
//!    somebody else.
//! 2. An acquire that fails or is cancelled may have left a row in the shard. The node undoes what
//!    that call did, and nothing else (`undo.rs`).
//! 3. A place that was not kept in time is asked for again, at the queue's end. If the semaphore
//!    was removed meanwhile, the caller hears that there is none: it is not made anew.

mod transactions;
mod undo;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use bytes::Bytes;

pub(crate) use self::undo::Undo;
use crate::bounded::TOKENS_MAX;
use crate::call::{Failure, Reply};
use crate::ids::{GroupId, RequestId, Token};
use crate::shard::command::Command;
use crate::shard::semaphore::command::{
    PLACE, SemaphoreAnswer, SemaphoreCommand, SemaphoreOutcome, Want, countable,
};
use crate::shard::ttl::Life;
use crate::time::Instant;

/// All of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Leases {
    all: BTreeMap<u64, Lease>,
    next: u64,
    /// By token, once there is one.
    tokens: BTreeMap<(GroupId, Token), u64>,
    /// The holders' names of those with [`Undo::Release`].
    generated: BTreeSet<Bytes>,
    /// When each of them wants to be looked at.
    due: BTreeSet<(Instant, u64)>,
    keeping: BTreeMap<GroupId, Keeping>,
    /// The leases to which living keys of this node are bound.
    lives: BTreeMap<GroupId, Lives>,
    /// Unanswered commands that remove rows for which no caller waits.
    undoing: BTreeMap<u64, (GroupId, SemaphoreCommand<Bytes>)>,
    /// The call that waits for `undoing` to be empty, and its deadline.
    releasing: Option<(RequestId, Instant)>,
    /// Releases whose callers wait less long than their commands are tried.
    hurried: BTreeSet<(Instant, RequestId)>,
    /// The leases that transactions under way give back.
    transacted: BTreeSet<(RequestId, u64)>,
    steps: Vec<Step>,
}

/// What the node is to do for them.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    /// A call of its own.
    Write { group: GroupId, command: Command<Bytes>, deadline: Instant, what: CallPurpose },
    /// Asks whether a place has become a holding.
    Await { group: GroupId, token: Token, deadline: Instant, what: CallPurpose },
    /// A caller's write, which needed a lease first.
    Put { request: RequestId, group: GroupId, command: Command<Bytes>, deadline: Instant },
    /// A caller's call has ended.
    Reply { request: RequestId, result: Result<Reply, Failure> },
    /// A lease that this node keeps lasts on.
    Renewed { holder: Bytes, token: Token, until: Instant },
    /// The application is to know that this is lost.
    Lost { name: Bytes, holder: Bytes, token: Token },
}

/// What a call of the node's own is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CallPurpose {
    Acquire(u64),
    Turn(u64),
    Keep(GroupId),
    Renew { group: GroupId, request: RequestId, sent: Instant, lease: u64 },
    Release(RequestId),
    HurriedRelease(Instant, RequestId),
    Undo(u64),
}

/// What an application asks for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct AcquireRequest {
    pub(crate) name: Bytes,
    pub(crate) holder: Bytes,
    pub(crate) want: Want,
    pub(crate) lease: u64,
    pub(crate) value: Bytes,
    /// How long it waits for its turn.
    pub(crate) wait: Duration,
    /// Whether this node renews the lease.
    pub(crate) keep: bool,
    pub(crate) undo: Undo,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lease {
    group: GroupId,
    acquire_request: AcquireRequest,
    /// Who waits for it.
    request: Option<RequestId>,
    /// The call by which it can be cancelled, also after the reply.
    origin: Option<RequestId>,
    /// Whether an earlier command of this call may have created a row.
    may_have_row: bool,
    /// Until when.
    until: Instant,
    /// Until when the shard may take to answer.
    deadline: Instant,
    /// When the command was sent that confirmed it last, or that is under way, and the stamp at
    /// which it applied.
    sent: Instant,
    at: u64,
    stage: Stage,
    due: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Stage {
    Asking,
    Waiting(Token),
    Held(Token, Instant),
}

/// The command that keeps all of a group alive.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Keeping {
    next: Instant,
    /// When it was sent, and what it keeps.
    under_way: Option<(Instant, Vec<Token>)>,
}

/// Living keys of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lives {
    lease: u64,
    /// Writes that wait for it.
    early: Vec<Early>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Early {
    request: RequestId,
    deadline: Instant,
    key: EphemeralKey,
}

/// A key that lives as long as its writer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct EphemeralKey {
    pub(crate) partition: Bytes,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

impl EphemeralKey {
    fn put(self, token: Token) -> Command<Bytes> {
        let Self { partition, key, value } = self;
        Command::PutLiving { partition, key, value, life: Life::While(token) }
    }
}

impl Leases {
    /// Somebody asks for a permit, a lock or a leadership, and is answered by a `Reply`.
    pub(crate) fn acquire(
        &mut self,
        now: Instant,
        request: Option<RequestId>,
        deadline: Instant,
        group: GroupId,
        mut acquire_request: AcquireRequest,
    ) -> u64 {
        let id = self.next;
        self.next += 1;
        // A generated name that is passed in again belongs to two calls.
        if acquire_request.undo == Undo::Release
            && !self.generated.insert(acquire_request.holder.clone())
        {
            acquire_request.undo = Undo::LeaveQueue;
        }
        let last = match acquire_request.undo {
            // The last try needs time before the deadline: see `give_up`.
            Undo::LeaveQueue => deadline - (deadline.since(now) / 10).min(MARGIN_MAX),
            Undo::Withdraw(_) | Undo::Release => deadline,
        };
        let lease = Lease {
            group,
            until: last.min(now + acquire_request.wait),
            acquire_request,
            request,
            origin: request,
            may_have_row: false,
            deadline,
            sent: now,
            at: 0,
            stage: Stage::Asking,
            due: None,
        };
        self.all.insert(id, lease);
        self.ask(now, id, deadline);
        id
    }

    /// How many this node has or waits for.
    pub(crate) fn len(&self) -> usize {
        self.all.len() + self.undoing.len()
    }

    fn ask(&mut self, now: Instant, id: u64, deadline: Instant) {
        let lease = self.all.get_mut(&id).expect("it is asked for one that is there");
        let before = mem::replace(&mut lease.stage, Stage::Asking);
        lease.sent = now;
        let command = Command::Semaphore(lease.acquire_request.command());
        let (group, what) = (lease.group, CallPurpose::Acquire(id));
        if let Stage::Waiting(token) | Stage::Held(token, _) = before {
            self.forget_token(id, (group, token));
        }
        self.look_at(id, None);
        self.steps.push(Step::Write { group, command, deadline, what });
    }

    /// A lease shall last from now on.
    pub(crate) fn renew(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        group: GroupId,
        (name, holder, token, lease): (Bytes, Bytes, Token, u64),
    ) {
        let command = Command::Semaphore(SemaphoreCommand::Renew { name, holder, token, lease });
        let what = CallPurpose::Renew { group, request, sent: now, lease };
        self.steps.push(Step::Write { group, command, deadline, what });
    }

    /// Something is given back. From now on this node does not keep it, whatever becomes of the
    /// command.
    pub(crate) fn release(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        group: GroupId,
        (name, holder, token): (Bytes, Bytes, Option<Token>),
    ) {
        let is_it = |lease: &Lease| {
            lease.group == group
                && lease.acquire_request.name == name
                && lease.acquire_request.holder == holder
        };
        let id = match token {
            // Who names another's token gives back nothing.
            Some(token) => {
                let id = self.tokens.get(&(group, token)).copied();
                id.filter(|id| is_it(&self.all[id]))
            }
            None => self.all.iter().find(|(_, lease)| is_it(lease)).map(|(&id, _)| id),
        };
        let command = Command::Semaphore(SemaphoreCommand::Release { name, holder, token });
        let mut what = CallPurpose::Release(request);
        // Given up with a short deadline, it would leave the others waiting for a whole lease.
        if deadline < now + RELEASE_MIN {
            self.hurried.insert((deadline, request));
            what = CallPurpose::HurriedRelease(deadline, request);
        }
        let deadline = deadline.max(now + RELEASE_MIN);
        self.steps.push(Step::Write { group, command, deadline, what });
        let Some(id) = id else { return };
        let taken = Ok(Reply::Semaphore(SemaphoreOutcome::Taken));
        match &self.all[&id] {
            Lease { request: None, .. } => drop(self.remove(id)),
            Lease { acquire_request: AcquireRequest { undo: Undo::LeaveQueue, .. }, .. } => {
                self.end(id, taken)
            }
            // The release may time out, and the acquire must leave nothing even then.
            Lease { .. } => self.abort(now, id, taken),
        }
    }

    /// A key is to live as long as this node.
    pub(crate) fn put_living(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        group: GroupId,
        key: EphemeralKey,
        holder: impl FnOnce() -> Bytes,
    ) {
        if let Some(lives) = self.lives.get_mut(&group) {
            let lease = self.all.get(&lives.lease).expect("as long as it has keys");
            if let Stage::Held(token, _) = lease.stage {
                let command = key.put(token);
                self.steps.push(Step::Put { request, group, command, deadline });
            } else {
                lives.early.push(Early { request, deadline, key });
            }
            return;
        }
        let acquire_request = AcquireRequest {
            name: Bytes::new(),
            holder: holder(),
            want: Want::Life,
            lease: LIFE,
            value: Bytes::new(),
            wait: PLACE,
            keep: true,
            undo: Undo::Release,
        };
        let lease = self.acquire(now, None, now + PLACE, group, acquire_request);
        let early = Vec::from([Early { request, deadline, key }]);
        self.lives.insert(group, Lives { lease, early });
    }

    /// A call of the node's own has ended.
    pub(crate) fn on_answer(
        &mut self,
        now: Instant,
        what: CallPurpose,
        result: Result<Reply, Failure>,
    ) {
        match what {
            CallPurpose::Acquire(id) => self.on_acquired(now, id, result),
            CallPurpose::Turn(id) => self.on_turn(now, id, result),
            CallPurpose::Keep(group) => self.on_kept(now, group, result),
            CallPurpose::Renew { group, request, sent, lease } => {
                self.on_renewed(now, group, request, (sent, lease), result);
            }
            CallPurpose::HurriedRelease(deadline, request) => {
                if self.hurried.remove(&(deadline, request)) {
                    self.steps.push(Step::Reply { request, result });
                }
            }
            CallPurpose::Undo(id) => self.on_undone(now, id, &result),
            CallPurpose::Release(request) => self.steps.push(Step::Reply { request, result }),
        }
    }

    fn on_acquired(&mut self, now: Instant, id: u64, result: Result<Reply, Failure>) {
        let is_wanted = self.is_wanted(id);
        let Some(lease) = self.all.get_mut(&id) else {
            // Released before it was answered: that command stands behind this one.
            return;
        };
        lease.may_have_row |= matches!(
            result,
            Err(Failure::OutcomeUnknown)
                | Ok(Reply::Semaphore(
                    SemaphoreOutcome::Held { .. } | SemaphoreOutcome::Queued { .. }
                ))
        );
        match result {
            Err(Failure::Deadline | Failure::OutcomeUnknown) if is_wanted => {
                self.ask_again(now, id);
            }
            Ok(Reply::Semaphore(SemaphoreOutcome::Held { token, at, ends })) => {
                lease.at = at;
                self.hold(now, id, token, ends);
            }
            Ok(Reply::Semaphore(SemaphoreOutcome::Queued { token, at })) => {
                (lease.at, lease.stage) = (at, Stage::Waiting(token));
                let group = lease.group;
                self.tokens.insert((group, token), id);
                self.look_at(id, Some(self.all[&id].until));
                self.keep_from(group, self.all[&id].sent + PLACE / 3);
                self.await_turn(now, id);
            }
            // A transaction is giving the holder's last lease back.
            Ok(Reply::Semaphore(SemaphoreOutcome::Taken)) if now + KEEP_MIN < lease.until => {
                self.look_at(id, Some(now + KEEP_MIN));
            }
            Err(Failure::Deadline | Failure::OutcomeUnknown) if lease.may_have_row => {
                self.abort(now, id, Err(Failure::Deadline));
            }
            // A transaction that has locked the row of an earlier try may still abort.
            Ok(_) if lease.may_have_row && lease.acquire_request.undo != Undo::LeaveQueue => {
                self.abort(now, id, result);
            }
            other => self.end(id, other),
        }
    }

    fn await_turn(&mut self, now: Instant, id: u64) {
        let lease = &self.all[&id];
        let Stage::Waiting(token) = lease.stage else { return };
        // Asked anew until the lease itself is given up.
        let deadline = lease.until.max(now + Duration::from_millis(1));
        let (group, what) = (lease.group, CallPurpose::Turn(id));
        self.steps.push(Step::Await { group, token, deadline, what });
    }

    fn on_turn(&mut self, now: Instant, id: u64, result: Result<Reply, Failure>) {
        let Some(lease) = self.all.get(&id) else { return };
        let Stage::Waiting(token) = lease.stage else { return };
        let Ok(Reply::SemaphoreAnswer(answer)) = result else { return };
        match *answer {
            SemaphoreAnswer::Held { ends } => self.hold(now, id, token, ends),
            SemaphoreAnswer::Over => self.ask_again(now, id),
            SemaphoreAnswer::Waiting
            | SemaphoreAnswer::Info(_)
            | SemaphoreAnswer::Leader(_)
            | SemaphoreAnswer::Busiest(_) => self.await_turn(now, id),
        }
    }

    /// The shard says that this node has it until `ends`.
    fn hold(&mut self, now: Instant, id: u64, token: Token, ends: u64) {
        let lease = self.all.get_mut(&id).expect("its caller has it");
        let until = lease.sent + countable(ends.saturating_sub(lease.at));
        // The answer came so late that it may be over: what it tells cannot be relied on.
        if until <= now {
            return self.ask_again(now, id);
        }
        lease.stage = Stage::Held(token, until);
        let (group, request) = (lease.group, lease.request.take());
        // A holder that asked twice has it twice, and it is kept and counted once.
        if let Some(other) = self.tokens.insert((group, token), id).filter(|&other| other != id)
            && matches!(self.all[&other].stage, Stage::Held(..))
        {
            self.merge(other, id);
        }
        self.look_at(id, self.over_at(id));
        if let Lease { acquire_request: AcquireRequest { keep: true, lease, .. }, sent, .. } =
            self.all[&id]
        {
            self.keep_from(group, sent + Duration::from_nanos(lease / 3));
        }
        if let Some(request) = request {
            self.steps.push(Step::Reply { request, result: Ok(Reply::Held { token, until }) });
        }
        let Some(lives) = self.lives.get_mut(&group).filter(|lives| lives.lease == id) else {
            return;
        };
        for Early { request, deadline, key } in mem::take(&mut lives.early) {
            let command = key.put(token);
            self.steps.push(Step::Put { request, group, command, deadline });
        }
    }

    /// Two calls of this node hold one row. The later takes over what the earlier relies on.
    fn merge(&mut self, earlier: u64, later: u64) {
        let old = self.remove(earlier).expect("a token has its lease");
        let new = self.all.get_mut(&later).expect("its caller has it");
        // Cancelling the repeated call must not end what the first one has.
        new.origin = None;
        if old.acquire_request.undo == Undo::Release {
            new.acquire_request.undo = Undo::Release;
            self.generated.insert(old.acquire_request.holder);
        }
        new.acquire_request.keep |= old.acquire_request.keep;
        new.acquire_request.lease = new.acquire_request.lease.max(old.acquire_request.lease);
        if let (Stage::Held(_, until), Stage::Held(_, before)) = (&mut new.stage, old.stage) {
            *until = before.max(*until);
        }
        let requests = self.transacted.extract_if(.., |&(_, id)| id == earlier);
        let moved: Vec<_> = requests.map(|(request, _)| (request, later)).collect();
        self.transacted.extend(moved);
    }

    /// Its place or its lease is over before it was any use.
    fn ask_again(&mut self, now: Instant, id: u64) {
        let lease = self.all.get_mut(&id).expect("its caller has it");
        lease.acquire_request.want = lease.acquire_request.want.without_creating();
        if now >= lease.until {
            if !self.is_wanted(id) {
                return self.time_out(now, id);
            }
            self.all.get_mut(&id).expect("its caller has it").until = now + PLACE;
        }
        let Lease { until, deadline, .. } = self.all[&id];
        self.ask(now, id, until.max(deadline));
    }

    /// Whether writes of living keys wait for this lease. As long as any does it is asked for.
    fn is_wanted(&self, id: u64) -> bool {
        self.lives.values().any(|lives| lives.lease == id && !lives.early.is_empty())
    }

    fn end(&mut self, id: u64, result: Result<Reply, Failure>) {
        let Some(lease) = self.remove(id) else { return };
        if let Some(request) = lease.request {
            self.steps.push(Step::Reply { request, result: result.clone() });
        }
        if let Some(lives) = self.lives.get(&lease.group).filter(|lives| lives.lease == id) {
            for early in &lives.early {
                let result = result.clone();
                self.steps.push(Step::Reply { request: early.request, result });
            }
            self.lives.remove(&lease.group);
        }
    }

    fn remove(&mut self, id: u64) -> Option<Lease> {
        self.look_at(id, None);
        let lease = self.all.remove(&id)?;
        if lease.acquire_request.undo == Undo::Release {
            self.generated.remove(&lease.acquire_request.holder);
        }
        if let Stage::Waiting(token) | Stage::Held(token, _) = lease.stage {
            self.forget_token(id, (lease.group, token));
        }
        Some(lease)
    }

    /// A token leads elsewhere when its holder has asked again.
    fn forget_token(&mut self, id: u64, token: (GroupId, Token)) {
        if self.tokens.get(&token) == Some(&id) {
            self.tokens.remove(&token);
        }
    }

    /// The lease is lost: whoever holds it must stop.
    fn lose(&mut self, id: u64) {
        let Some(lease) = self.all.get(&id) else { return };
        let Stage::Held(token, _) = lease.stage else { return };
        let (name, holder) =
            (lease.acquire_request.name.clone(), lease.acquire_request.holder.clone());
        self.steps.push(Step::Lost { name, holder, token });
        self.end(id, Ok(Reply::Semaphore(SemaphoreOutcome::NotHeld)));
    }

    fn on_renewed(
        &mut self,
        now: Instant,
        group: GroupId,
        request: RequestId,
        (sent, nanos): (Instant, u64),
        result: Result<Reply, Failure>,
    ) {
        let result = match result {
            Ok(Reply::Semaphore(SemaphoreOutcome::Held { token, at, ends })) => {
                let mut until = sent + countable(ends - at);
                if let Some(&id) = self.tokens.get(&(group, token))
                    && let Some(lease) = self.all.get_mut(&id)
                    && let Stage::Held(_, before) = lease.stage
                {
                    until = until.max(before);
                    lease.stage = Stage::Held(token, until);
                    (lease.sent, lease.at, lease.acquire_request.lease) = (sent, at, nanos);
                    self.look_at(id, self.over_at(id));
                }
                match until > now {
                    true => Ok(Reply::Held { token, until }),
                    false => Ok(Reply::Semaphore(SemaphoreOutcome::NotHeld)),
                }
            }
            other => other,
        };
        self.steps.push(Step::Reply { request, result });
    }

    /// The group's places and leases are to be kept at this time, or earlier.
    fn keep_from(&mut self, group: GroupId, at: Instant) {
        let keeping = self.keeping.entry(group).or_insert(Keeping { next: at, under_way: None });
        keeping.next = keeping.next.min(at);
    }

    /// What of a group is to be kept, and how often.
    fn kept(&self, group: GroupId) -> impl Iterator<Item = (Token, &Lease, Duration)> {
        let all = (group, Token(0))..=(group, Token(u64::MAX));
        self.tokens.range(all).filter_map(|(&(_, token), id)| {
            let lease = &self.all[id];
            match lease.stage {
                Stage::Waiting(_) => Some((token, lease, PLACE / 3)),
                Stage::Held(..) if lease.acquire_request.keep => {
                    Some((token, lease, Duration::from_nanos(lease.acquire_request.lease / 3)))
                }
                Stage::Held(..) | Stage::Asking => None,
            }
        })
    }

    fn keep(&mut self, now: Instant, group: GroupId) {
        let kept: Vec<(Token, Duration)> =
            self.kept(group).map(|(t, _, every)| (t, every)).collect();
        let Some(every) = kept.iter().map(|&(_, every)| every).min() else {
            self.keeping.remove(&group);
            return;
        };
        let tokens: Vec<Token> = kept.iter().map(|&(token, _)| token).take(TOKENS_MAX).collect();
        let keeping = self.keeping.get_mut(&group).expect("its time has come");
        keeping.under_way = Some((now, tokens.clone()));
        let command = Command::Semaphore(SemaphoreCommand::Keep { tokens });
        // One that comes late is worth little: the next one says the same from a later moment.
        let deadline = now + every.max(KEEP_MIN);
        self.steps.push(Step::Write { group, command, deadline, what: CallPurpose::Keep(group) });
    }

    fn on_kept(&mut self, now: Instant, group: GroupId, result: Result<Reply, Failure>) {
        let Some(keeping) = self.keeping.get_mut(&group) else { return };
        let Some((sent, tokens)) = keeping.under_way.take() else { return };
        let Ok(Reply::Semaphore(SemaphoreOutcome::Kept { at, lost })) = result else {
            keeping.next = now + KEEP_MIN;
            return;
        };
        for token in tokens {
            let Some(&id) = self.tokens.get(&(group, token)) else { continue };
            let is_lost = lost.binary_search(&token).is_ok();
            let lease = self.all.get_mut(&id).expect("a token has its lease");
            match lease.stage {
                Stage::Waiting(_) if is_lost => self.ask_again(now, id),
                // The end of its transaction says whether it was lost or given back.
                Stage::Held(..) if is_lost && self.transacted.iter().any(|&(_, of)| of == id) => {
                    (lease.sent, lease.at) = (sent, at);
                }
                Stage::Held(..) if is_lost => self.lose(id),
                Stage::Held(_, before) => {
                    let until = before.max(sent + countable(lease.acquire_request.lease));
                    lease.stage = Stage::Held(token, until);
                    (lease.sent, lease.at) = (sent, at);
                    let holder = lease.acquire_request.holder.clone();
                    self.steps.push(Step::Renewed { holder, token, until });
                    self.look_at(id, self.over_at(id));
                }
                Stage::Waiting(_) => (lease.sent, lease.at) = (sent, at),
                Stage::Asking => {}
            }
        }
        let next = self.kept(group).map(|(_, lease, every)| lease.sent + every).min();
        match next {
            Some(next) => {
                let keeping = self.keeping.get_mut(&group).expect("it is under way");
                keeping.next = next;
            }
            None => drop(self.keeping.remove(&group)),
        }
    }

    /// When a held lease must be told as lost. One that this node keeps is given up a little before
    /// its end: what runs under it has stopped by then.
    fn over_at(&self, id: u64) -> Option<Instant> {
        let lease = &self.all[&id];
        let Stage::Held(_, until) = lease.stage else { return None };
        let margin = Duration::from_nanos(lease.acquire_request.lease / 10).min(MARGIN_MAX);
        Some(if lease.acquire_request.keep { until - margin } else { until })
    }

    fn look_at(&mut self, id: u64, at: Option<Instant>) {
        let Some(lease) = self.all.get_mut(&id) else { return };
        if let Some(before) = mem::replace(&mut lease.due, at) {
            self.due.remove(&(before, id));
        }
        if let Some(at) = at {
            self.due.insert((at, id));
        }
    }

    /// Does what is due.
    pub(crate) fn drive(&mut self, now: Instant) {
        for (_, request) in self.hurried.extract_if(..=(now, RequestId(u64::MAX)), |_| true) {
            self.steps.push(Step::Reply { request, result: Err(Failure::OutcomeUnknown) });
        }
        if self.releasing.is_some_and(|(_, deadline)| deadline <= now) {
            self.end_release_all();
        }
        for lives in self.lives.values_mut() {
            // They were not sent: nothing has happened.
            for early in lives.early.extract_if(.., |early| early.deadline <= now) {
                let result = Err(Failure::Deadline);
                self.steps.push(Step::Reply { request: early.request, result });
            }
        }
        while let Some(&(at, id)) = self.due.first()
            && at <= now
        {
            match self.all[&id].stage {
                Stage::Waiting(_) => self.time_out(now, id),
                Stage::Held(..) => self.lose(id),
                Stage::Asking => self.ask_again(now, id),
            }
        }
        let is_due = |keeping: &Keeping| keeping.under_way.is_none() && keeping.next <= now;
        let groups = self.keeping.iter().filter(|(_, keeping)| is_due(keeping));
        for group in groups.map(|(&group, _)| group).collect::<Vec<_>>() {
            self.keep(now, group);
        }
    }

    /// When `drive` has something to do again.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let keeping = self.keeping.values().filter(|keeping| keeping.under_way.is_none());
        let due = self.due.first().map(|&(at, _)| at);
        let early = self.lives.values().flat_map(|lives| &lives.early).map(|early| early.deadline);
        let releasing = self.releasing.map(|(_, deadline)| deadline);
        let hurried = self.hurried.first().map(|&(at, _)| at);
        keeping
            .map(|keeping| keeping.next)
            .chain(due)
            .chain(hurried)
            .chain(releasing)
            .chain(early)
            .min()
    }

    /// What the node is to do.
    pub(crate) fn take_steps(&mut self) -> Vec<Step> {
        mem::take(&mut self.steps)
    }

    /// The node has halted: every call ends.
    pub(crate) fn close(&mut self) {
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            self.end(id, Err(Failure::Closed { maybe: true }));
        }
        self.keeping.clear();
        self.undoing.clear();
        let hurried = mem::take(&mut self.hurried).into_iter().map(|(_, request)| request);
        for request in hurried.chain(self.releasing.take().map(|(request, ..)| request)) {
            let result = Err(Failure::Closed { maybe: true });
            self.steps.push(Step::Reply { request, result });
        }
    }

    /// Of many leases some: a turn touches few.
    pub(crate) fn check(&self) {
        for (&(group, token), id) in self.tokens.iter().take(CHECKED) {
            let lease = &self.all[id];
            let has = matches!(lease.stage, Stage::Waiting(t) | Stage::Held(t, _) if t == token);
            assert!(has && lease.group == group, "a token leads to its lease");
        }
        assert!(
            self.due.iter().take(CHECKED).all(|&(at, id)| self.all[&id].due == Some(at)),
            "due once"
        );
    }
}

/// A release is tried for this long at least.
const RELEASE_MIN: Duration = Duration::from_secs(5);
/// So many leases are checked.
const CHECKED: usize = 64;
/// How long the keys of a dead node live on, in nanoseconds.
const LIFE: u64 = PLACE.as_secs() * 1_000_000_000;
/// A command that keeps leases is not repeated sooner.
const KEEP_MIN: Duration = Duration::from_millis(50);
/// A lease that this node keeps is given up so long before its end, or a tenth of it.
const MARGIN_MAX: Duration = Duration::from_secs(1);
