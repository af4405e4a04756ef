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
//! 2. An answer that is lost leaves a holder that nobody knows of. It is released by its holder's
//!    name, behind the command in its session; if that fails too, it ends with its lease.
//! 3. A place that was not kept in time is asked for again, at the queue's end. If the semaphore
//!    was removed meanwhile, the caller hears that there is none: it is not made anew.

mod transactions;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use bytes::Bytes;

use crate::call::{Failure, Reply};
use crate::ids::{GroupId, RequestId, Token};
use crate::shard::command::Command;
use crate::shard::ending::Life;
use crate::shard::semaphore::command::{
    Acquire, PLACE, SemaphoreAnswer, SemaphoreCommand, SemaphoreOutcome, Want, countable,
};
use crate::time::Instant;
use crate::wire::bounded::TOKENS_MAX;

/// All of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Leases {
    all: BTreeMap<u64, Lease>,
    next: u64,
    /// By token, once there is one.
    tokens: BTreeMap<(GroupId, Token), u64>,
    /// When each of them wants to be looked at.
    due: BTreeSet<(Instant, u64)>,
    keeping: BTreeMap<GroupId, Keeping>,
    /// The leases to which living keys of this node are bound.
    lives: BTreeMap<GroupId, Lives>,
    /// Who wants to know when all is given back, until when, and how much is left.
    releasing: Option<(RequestId, Instant, usize)>,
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
    Write { group: GroupId, command: Command<Bytes>, deadline: Instant, what: Asked },
    /// Asks whether a place has become a holding.
    Await { group: GroupId, token: Token, deadline: Instant, what: Asked },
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
pub(crate) enum Asked {
    Acquire(u64),
    Turn(u64),
    Keep(GroupId),
    Renew { group: GroupId, request: RequestId, sent: Instant, lease: u64 },
    Release { request: Option<RequestId> },
    HurriedRelease(Instant, RequestId),
    ReleaseAll,
}

/// What an application asks for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Wish {
    pub(crate) name: Bytes,
    pub(crate) holder: Bytes,
    pub(crate) want: Want,
    pub(crate) lease: u64,
    pub(crate) value: Bytes,
    /// How long it waits for its turn.
    pub(crate) wait: Duration,
    /// Whether this node renews the lease.
    pub(crate) keep: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lease {
    group: GroupId,
    wish: Wish,
    /// Who waits for it.
    request: Option<RequestId>,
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
    key: LivingKey,
}

/// A key that lives as long as its writer.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct LivingKey {
    pub(crate) partition: Bytes,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

impl LivingKey {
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
        wish: Wish,
    ) -> u64 {
        let id = self.next;
        self.next += 1;
        let until = deadline.min(now + wish.wait);
        let stage = Stage::Asking;
        let lease =
            Lease { group, wish, request, until, deadline, sent: now, at: 0, stage, due: None };
        self.all.insert(id, lease);
        self.ask(now, id, deadline);
        id
    }

    /// How many this node has or waits for.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    fn ask(&mut self, now: Instant, id: u64, deadline: Instant) {
        let lease = self.all.get_mut(&id).expect("it is asked for one that is there");
        (lease.sent, lease.stage) = (now, Stage::Asking);
        let wish = lease.wish.clone();
        let command = Command::Semaphore(SemaphoreCommand::Acquire(Acquire {
            name: wish.name,
            holder: wish.holder,
            want: wish.want,
            lease: wish.lease,
            waits: !wish.wait.is_zero(),
            value: wish.value,
        }));
        let (group, what) = (lease.group, Asked::Acquire(id));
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
        let what = Asked::Renew { group, request, sent: now, lease };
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
            lease.group == group && lease.wish.name == name && lease.wish.holder == holder
        };
        let id = match token {
            // Who names another's token gives back nothing.
            Some(token) => {
                let id = self.tokens.get(&(group, token)).copied();
                id.filter(|id| is_it(&self.all[id]))
            }
            None => self.all.iter().find(|(_, lease)| is_it(lease)).map(|(&id, _)| id),
        };
        if let Some(lease) = id.and_then(|id| self.remove(id))
            && let Some(waiting) = lease.request
        {
            let result = Ok(Reply::Semaphore(SemaphoreOutcome::Taken));
            self.steps.push(Step::Reply { request: waiting, result });
        }
        let command = Command::Semaphore(SemaphoreCommand::Release { name, holder, token });
        let mut what = Asked::Release { request: Some(request) };
        // Given up with a short deadline, it would leave the others waiting for a whole lease.
        if deadline < now + RELEASE_MIN {
            self.hurried.insert((deadline, request));
            what = Asked::HurriedRelease(deadline, request);
        }
        let deadline = deadline.max(now + RELEASE_MIN);
        self.steps.push(Step::Write { group, command, deadline, what });
    }

    /// A key is to live as long as this node.
    pub(crate) fn put_living(
        &mut self,
        now: Instant,
        request: RequestId,
        deadline: Instant,
        group: GroupId,
        key: LivingKey,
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
        let wish = Wish {
            name: Bytes::new(),
            holder: holder(),
            want: Want::Life,
            lease: LIFE,
            value: Bytes::new(),
            wait: PLACE,
            keep: true,
        };
        let lease = self.acquire(now, None, now + PLACE, group, wish);
        let early = Vec::from([Early { request, deadline, key }]);
        self.lives.insert(group, Lives { lease, early });
    }

    /// A call of the node's own has ended.
    pub(crate) fn on_answer(&mut self, now: Instant, what: Asked, result: Result<Reply, Failure>) {
        match what {
            Asked::Acquire(id) => self.on_acquired(now, id, result),
            Asked::Turn(id) => self.on_turn(now, id, result),
            Asked::Keep(group) => self.on_kept(now, group, result),
            Asked::Renew { group, request, sent, lease } => {
                self.on_renewed(now, group, request, (sent, lease), result);
            }
            Asked::HurriedRelease(deadline, request) => {
                if self.hurried.remove(&(deadline, request)) {
                    self.steps.push(Step::Reply { request, result });
                }
            }
            Asked::ReleaseAll => self.on_all_released(1),
            Asked::Release { request } => {
                if let Some(request) = request {
                    self.steps.push(Step::Reply { request, result });
                }
            }
        }
    }

    fn on_acquired(&mut self, now: Instant, id: u64, result: Result<Reply, Failure>) {
        let is_wanted = self.is_wanted(id);
        let Some(lease) = self.all.get_mut(&id) else {
            // Released before it was answered: that command stands behind this one.
            return;
        };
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
            Err(Failure::OutcomeUnknown) => {
                self.free(id, now + PLACE, Asked::Release { request: None });
                // Its caller holds nothing, and that is certain.
                self.end(id, Err(Failure::Deadline));
            }
            other => self.end(id, other),
        }
    }

    fn await_turn(&mut self, now: Instant, id: u64) {
        let lease = &self.all[&id];
        let Stage::Waiting(token) = lease.stage else { return };
        // Asked anew until the lease itself is given up.
        let deadline = lease.until.max(now + Duration::from_millis(1));
        let (group, what) = (lease.group, Asked::Turn(id));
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
        let (group, request, keep) = (lease.group, lease.request.take(), lease.wish.keep);
        let next = lease.sent + Duration::from_nanos(lease.wish.lease / 3);
        // A holder that asked twice has it twice, and it is kept and counted once.
        if let Some(other) = self.tokens.insert((group, token), id).filter(|&other| other != id)
            && matches!(self.all[&other].stage, Stage::Held(..))
        {
            self.remove(other);
        }
        self.look_at(id, self.over_at(id));
        if keep {
            self.keep_from(group, next);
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

    /// Its place or its lease is over before it was any use.
    fn ask_again(&mut self, now: Instant, id: u64) {
        let lease = &self.all[&id];
        if let Stage::Waiting(token) | Stage::Held(token, _) = lease.stage {
            self.forget_token(id, (lease.group, token));
        }
        let lease = self.all.get_mut(&id).expect("its caller has it");
        if let Want::Permit { create } = &mut lease.wish.want {
            *create = None;
        }
        if now >= lease.until {
            if !self.is_wanted(id) {
                return self.give_up(now, id);
            }
            self.all.get_mut(&id).expect("its caller has it").until = now + PLACE;
        }
        let Lease { until, deadline, .. } = self.all[&id];
        self.look_at(id, None);
        self.ask(now, id, until.max(deadline));
    }

    /// Whether writes of living keys wait for this lease. As long as any does it is asked for.
    fn is_wanted(&self, id: u64) -> bool {
        self.lives.values().any(|lives| lives.lease == id && !lives.early.is_empty())
    }

    /// Nobody waits for it any more.
    fn give_up(&mut self, now: Instant, id: u64) {
        self.free(id, now + PLACE, Asked::Release { request: None });
        self.end(id, Ok(Reply::Semaphore(SemaphoreOutcome::Taken)));
    }

    /// Gives back whatever the holder may have.
    fn free(&mut self, id: u64, deadline: Instant, what: Asked) {
        let lease = &self.all[&id];
        let (name, holder) = (lease.wish.name.clone(), lease.wish.holder.clone());
        let command = SemaphoreCommand::Release { name, holder, token: None };
        let (group, command) = (lease.group, Command::Semaphore(command));
        self.steps.push(Step::Write { group, command, deadline, what });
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
        let (name, holder) = (lease.wish.name.clone(), lease.wish.holder.clone());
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
                    (lease.sent, lease.at, lease.wish.lease) = (sent, at, nanos);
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
                Stage::Held(..) if lease.wish.keep => {
                    Some((token, lease, Duration::from_nanos(lease.wish.lease / 3)))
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
        self.steps.push(Step::Write { group, command, deadline, what: Asked::Keep(group) });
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
                    let until = before.max(sent + countable(lease.wish.lease));
                    lease.stage = Stage::Held(token, until);
                    (lease.sent, lease.at) = (sent, at);
                    let holder = lease.wish.holder.clone();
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
        let margin = Duration::from_nanos(lease.wish.lease / 10).min(MARGIN_MAX);
        Some(if lease.wish.keep { until - margin } else { until })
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
        if let Some((.., left)) = self.releasing.filter(|&(_, deadline, _)| deadline <= now) {
            self.on_all_released(left);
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
                Stage::Waiting(_) => self.give_up(now, id),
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
        let releasing = self.releasing.map(|(_, deadline, _)| deadline);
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

    /// Gives back all that this node has, and says when that is done or the deadline has come.
    pub(crate) fn release_all(&mut self, now: Instant, request: RequestId, deadline: Instant) {
        // Who asked before is told with this one's beginning: all that it knew of is on its way.
        if let Some((earlier, ..)) = self.releasing.take() {
            let result = Ok(Reply::Semaphore(SemaphoreOutcome::Released));
            self.steps.push(Step::Reply { request: earlier, result });
        }
        // What a holder renews by itself stays its own: it may go on elsewhere.
        let is_ours = |lease: &Lease| lease.wish.keep || !matches!(lease.stage, Stage::Held(..));
        let all = self.all.iter().filter(|(_, lease)| is_ours(lease));
        let all: Vec<u64> = all.map(|(&id, _)| id).collect();
        self.releasing = Some((request, deadline, all.len()));
        for id in all {
            self.free(id, deadline.max(now + RELEASE_MIN), Asked::ReleaseAll);
            self.end(id, Err(Failure::Closed { maybe: false }));
        }
        self.on_all_released(0);
    }

    fn on_all_released(&mut self, count: usize) {
        let Some((request, _, left)) = &mut self.releasing else { return };
        *left -= count;
        if *left == 0 {
            let result = Ok(Reply::Semaphore(SemaphoreOutcome::Released));
            self.steps.push(Step::Reply { request: *request, result });
            self.releasing = None;
        }
    }

    /// The node has halted: every call ends.
    pub(crate) fn close(&mut self) {
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            self.end(id, Err(Failure::Closed { maybe: true }));
        }
        self.keeping.clear();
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
