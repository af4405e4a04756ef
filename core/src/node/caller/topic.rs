//! Translates calls on topics and procs into commands, queries and transactions.

use alloc::vec::Vec;

use bytes::Bytes;

use super::calls::within;
use super::{Caller, Context, Purpose, job};
use crate::call::{ClaimRequest, Failure, GivenOptions, Reply, TopicAction};
use crate::config::Limits;
use crate::error::Refused;
use crate::event::Event;
use crate::ids::{GroupId, RequestId};
use crate::io::Output;
use crate::node::workers::noted;
use crate::shard::command::{Command, Query, show_name};
use crate::shard::topic::command::{
    DEDUPE_KEY_BYTES_MAX, DEDUPE_WINDOW_MAX, DELAY_MS_MAX, Dedupe, Due, Ending, Excess, LOGS_MAX,
    PERIOD_MIN, ProcOp, ProcRules, ProcStep, Publish, TopicCommand, TopicOp,
};
use crate::shard::topic::headers::Headers;
use crate::shard::topic::id::{Offset, is_proc, is_subscription, is_topic};
use crate::shard::topic::job::command::JobCommand;
use crate::shard::topic::job::query::JobQuery;
use crate::shard::topic::query::TopicQuery;
use crate::shard::transaction::command::Op;
use crate::shard::ttl::LIFE_MAX;
use crate::time::{Instant, nanos};
use crate::topic::consumer::{Failing, Positioning, ProcKey, Step, ops_of};
use crate::transaction::coordinator::STEP_TIME;

impl Caller {
    pub(super) fn route_topic(
        &mut self,
        cx: &mut Context<'_>,
        (request, deadline, group): (RequestId, Instant, GroupId),
        topic: Bytes,
        action: TopicAction,
    ) {
        let now = cx.now;
        match action {
            TopicAction::Write(command) => {
                self.router.write(
                    now,
                    request,
                    deadline,
                    group,
                    &Command::Topic { topic, command },
                );
            }
            TopicAction::Ask { query: TopicQuery::Job { name, query }, .. }
                if matches!(query, JobQuery::WorkerStarted | JobQuery::WorkerStopped) =>
            {
                self.workers.on_change(group, (topic, name), query == JobQuery::WorkerStarted);
                self.send_worker_lists(cx);
                let result = Ok(Reply::TopicAnswer(noted()));
                cx.reply(request, result);
            }
            TopicAction::Ask { query, shard } => {
                let query = Query::Topic { topic, query: query.into() };
                self.router.query(now, request, deadline, shard.unwrap_or(group), query, true);
            }
            TopicAction::Proc { name, op: ProcOp::Reclaim(id) } if id.is_shared() => {
                let failing =
                    Failing { claim: ((topic, name), id), delay: None, error: None, deadline };
                self.consumer.fail(request, failing);
            }
            TopicAction::Proc { name, op } => match (Positioning::start_of(&op), (topic, name)) {
                (Some(start), proc) => {
                    self.consumer.position(request, Positioning { proc, op, deadline, start });
                }
                (None, proc) => self.change_proc(cx, (request, deadline), proc, op),
            },
            TopicAction::Fail { name, id, delay, error } => {
                let (claim, delay) = (((topic, name), id), delay.map(nanos));
                self.consumer.fail(request, Failing { claim, delay, error, deadline });
            }
            TopicAction::Extend { name, id, time } => {
                let step = ProcStep::Extend { id, time: nanos(time) };
                self.router.write(
                    now,
                    request,
                    deadline,
                    group,
                    &Command::Proc { topic, name, step },
                );
            }
            TopicAction::Job { name, command: JobCommand::Defer { id, delay: 0 } } => {
                self.consumer.withdraw(request, deadline, (topic, name), id);
            }
            TopicAction::Job { name, command } => {
                let command = Command::Job { topic, name, command };
                self.router.write(now, request, deadline, group, &command);
            }
            TopicAction::ClaimWith { wish: spec, given, ahead } => {
                self.consumer.claim(now, request, deadline, spec, (given, ahead));
            }
            TopicAction::Close => {
                self.consumer.begin_closing(request, deadline);
                self.workers.on_close();
                self.send_worker_lists(cx);
                for proc in self.subscriptions.take_all() {
                    let request = self.own.begin(Purpose::Subscription);
                    self.commit(cx, request, deadline, ops_of(proc, ProcOp::Destroy));
                }
            }
            TopicAction::Cancel(claim) => {
                self.consumer.cancel(claim);
                self.early.time_out(now, claim);
                cx.reply(request, Ok(Reply::Committed));
            }
        }
    }

    /// Starts the transaction that changes a proc.
    fn change_proc(
        &mut self,
        cx: &mut Context<'_>,
        (request, deadline): (RequestId, Instant),
        proc: ProcKey,
        op: ProcOp<Bytes>,
    ) {
        let ops = ops_of(proc.clone(), op.clone());
        if matches!(op, ProcOp::Return { .. } | ProcOp::End { ending: Ending::Return, .. }) {
            let what = self.consumer.on_returning(proc, op);
            self.own.note(request, Purpose::Claim(what));
        } else if op == ProcOp::Destroy {
            self.own.note(request, Purpose::Subscription);
            self.subscriptions.forget(&proc);
            self.consumer.on_destroying(&proc);
        } else if matches!(op, ProcOp::Create { .. } | ProcOp::Configure { .. }) {
            self.consumer.on_creating(&proc);
            if is_subscription(&proc.1) && op.may_create() {
                self.subscriptions.on_begun(cx.now, request, proc);
            }
        }
        self.commit(cx, request, deadline, ops);
    }

    /// Executes the pending steps of claims and subscriptions. Returns true if there were any.
    pub(super) fn drive_topics(&mut self, cx: &mut Context<'_>) -> bool {
        let now = cx.now;
        self.consumer.drive(now);
        let holds = |purpose: &Purpose| {
            matches!(purpose, Purpose::Subscription | Purpose::Workers(_))
                || matches!(purpose, Purpose::Claim(what) if what.holds_claims())
        };
        self.consumer.end_closing(now, || self.own.any(holds));
        let (steps, renewed) = (self.consumer.take_steps(), self.subscriptions.take_due(now));
        let is_busy = !steps.is_empty() || !renewed.is_empty();
        for step in steps {
            match step {
                Step::Ask { topic, query, deadline, what } => {
                    let request = self.own.begin(Purpose::Claim(what));
                    let group = crate::ring::home_shard(&topic, cx.cluster.shards());
                    let query = Query::Topic { topic, query: query.into() };
                    self.router.query(now, request, deadline, group, query, true);
                }
                Step::Write { proc: (topic, name), step, deadline, what } => {
                    let request = self.own.begin(Purpose::Claim(what));
                    let group = crate::ring::home_shard(&topic, cx.cluster.shards());
                    let command = Command::Proc { topic, name, step };
                    self.router.write(now, request, deadline, group, &command);
                }
                Step::Withdraw { proc: (topic, name), id, deadline, what } => {
                    let request = self.own.begin(Purpose::Claim(what));
                    let group = crate::ring::home_shard(&topic, cx.cluster.shards());
                    let command = Command::Job { topic, name, command: JobCommand::defer(id, 0) };
                    self.router.write(now, request, deadline, group, &command);
                }
                Step::Commit { ops, deadline, what } => {
                    let request = self.own.begin(Purpose::Claim(what));
                    self.commit(cx, request, deadline, ops);
                }
                Step::Change(request, call) => {
                    self.change_proc(cx, (request, call.deadline), call.proc, call.op);
                }
                Step::Reply { request, result } => {
                    cx.reply(request, result);
                }
                Step::Disabled((topic, name)) => {
                    let (topic, name) = (show_name(&topic), show_name(&name));
                    cx.event(Event::ProcDisabled { topic, name });
                }
                Step::OffsetIgnored { name, offset } => {
                    cx.event(Event::OffsetIgnored { name: show_name(&name), offset });
                }
            }
        }
        for proc in renewed {
            let request = self.own.begin(Purpose::Subscription);
            self.subscriptions.on_begun(now, request, proc.clone());
            self.commit(cx, request, now + STEP_TIME, ops_of(proc, ProcOp::Keep));
        }
        is_busy
    }

    /// Fails all pending claim calls after a halt.
    pub(super) fn close_topics(&mut self, out: &mut Vec<Output>) {
        self.consumer.close();
        self.consumer.end_closing(Instant(u64::MAX), || false);
        for step in self.consumer.take_steps() {
            if let Step::Reply { request, result } = step {
                out.push(Output::Reply { request, result });
            } else if let Step::Change(request, _) = step {
                out.push(Output::Reply { request, result: Err(Failure::Closed { maybe: false }) });
            }
        }
    }
}

/// Rewrites an `Ack` or a `Return` as `ProcOp::End` if the claim belongs to a *shared* proc (a
/// work queue). Shared procs accept only that form.
pub(super) fn convert_ending(op: &mut Op<Bytes>) {
    let Op::Topic { op: TopicOp::Proc { op, .. }, .. } = op else { return };
    let (ProcOp::Ack(id) | ProcOp::Return { id, holder: None }) = *op else { return };
    if id.is_shared() {
        let ending = if *op == ProcOp::Ack(id) { Ending::Ack } else { Ending::Return };
        *op = ProcOp::End { id, ending };
    }
}

/// Validates a topic call.
pub(super) fn check(topic: &[u8], action: &TopicAction, limits: &Limits) -> Result<(), Refused> {
    match action {
        TopicAction::ClaimWith { wish: spec, given, .. } => {
            demand(given.len() == spec.procs.len(), "a claim without options for each proc")?;
            check_claim(spec)?;
            let mut all = spec.procs.iter().zip(given).filter(|(_, given)| !given.is_empty());
            return all.try_for_each(|(it, given)| check_options(&it.topic, &it.name, given));
        }
        TopicAction::Ask { query: TopicQuery::Find, .. } => return check_name(topic),
        TopicAction::Ask { query: TopicQuery::Job { name, query }, shard: Some(_) }
            if query.problem().is_some() =>
        {
            return job::check_query((topic, name), query);
        }
        TopicAction::Ask { query, shard: Some(_) } => {
            return within("proc's name", query.proc().len(), limits.name_bytes).map(|_| ());
        }
        TopicAction::Cancel(_) | TopicAction::Close => return Ok(()),
        TopicAction::Job { name, command } => return job::check((topic, name), command, limits),
        TopicAction::Ask { query: TopicQuery::Job { name, query }, .. } => {
            return job::check_query((topic, name), query);
        }
        TopicAction::Write(TopicCommand::Commit { bodies }) => check_bodies(bodies, limits)?,
        TopicAction::Write(TopicCommand::Publish { records, dedupe }) => {
            check_records(records, limits)?;
            dedupe.iter().try_for_each(check_dedupe)?;
        }
        TopicAction::Fail { name, delay, .. } => {
            check_name(name)?;
            demand(delay.is_none_or(|it| nanos(it) <= LIFE_MAX), "a delay of more than 10 years")?;
        }
        TopicAction::Extend { name, time, .. } => {
            check_name(name)?;
            let is_time = (PERIOD_MIN..=LIFE_MAX).contains(&nanos(*time));
            demand(is_time, "an extension of less than 100 ms or more than 10 years")?;
        }
        TopicAction::Write(
            TopicCommand::Retain(Some(retention)) | TopicCommand::RetainFinished(retention),
        ) => {
            demand(retention.interval >= PERIOD_MIN, "a retention interval below 100 ms")?;
            let is_new = matches!(action, TopicAction::Write(TopicCommand::RetainFinished(_)));
            let what = "a rule for finished records without a limit: give an age, such as 0";
            demand(!is_new || retention.excess != Excess::default(), what)?;
        }
        TopicAction::Ask { query, .. } if !query.proc().is_empty() => check_name(query.proc())?,
        TopicAction::Write(_) | TopicAction::Ask { .. } => {}
        TopicAction::Proc { name, op } => {
            check_name(name)?;
            let is_own = matches!(
                op,
                ProcOp::Claim { .. }
                    | ProcOp::Bury(_)
                    | ProcOp::Keep
                    | ProcOp::End { .. }
                    | ProcOp::StoreError(_)
            );
            demand(!is_own, "a proc operation that is reserved for internal use")?;
            if let ProcOp::Create { rules, .. } = op {
                check_rules(topic, name, rules)?;
            }
            if let ProcOp::Configure { options, creates } = op {
                demand(*creates || options.offset.is_none(), "an offset in an update: use seek")?;
                check_options(topic, name, options)?;
            }
        }
    }
    check_topic(topic)
}

/// Checks an operation of an application's transaction.
pub(super) fn check_op(topic: &[u8], op: &TopicOp<Bytes>, limits: &Limits) -> Result<(), Refused> {
    if let TopicOp::Add { ms: None, name, jobs } = op {
        return job::check_added((topic, name), jobs, limits);
    }
    check_topic(topic)?;
    if let TopicOp::Append { ms: None, bodies } = op {
        return check_bodies(bodies, limits);
    }
    if let TopicOp::Publish { ms: None, records, .. } = op {
        return check_records(records, limits);
    }
    let TopicOp::Proc { name, op: ProcOp::Ack(_) } = op else {
        return Err(Refused::Invalid { what: "a transaction may only add records and ack claims" });
    };
    check_name(name)
}

fn check_claim(spec: &ClaimRequest) -> Result<(), Refused> {
    demand(spec.count > 0, "a claim of no records: request at least one")?;
    demand(!spec.procs.is_empty(), "an empty list of procs")?;
    within("list of procs", spec.procs.len(), SOURCES_MAX)?;
    spec.procs.iter().try_for_each(|source| {
        check_topic(&source.topic)?;
        check_name(&source.name)?;
        let Some((_, rules)) = &source.create else { return Ok(()) };
        demand(!is_subscription(&source.name), "a proc's name that begins with ~")?;
        check_rules(&source.topic, &source.name, rules)
    })
}

fn check_bodies(bodies: &[Bytes], limits: &Limits) -> Result<(), Refused> {
    demand(!bodies.is_empty(), "a commit without records")?;
    within("commit (logs)", bodies.len(), LOGS_MAX)?;
    within("body", bodies.iter().map(Bytes::len).max().unwrap_or(0), limits.value_bytes)?;
    within("commit", bodies.iter().map(Bytes::len).sum(), limits.batch_bytes).map(|_| ())
}

fn check_records(records: &Publish<Bytes>, limits: &Limits) -> Result<(), Refused> {
    let Publish { bodies, headers, due } = records;
    check_bodies(bodies, limits)?;
    demand(headers.is_empty() || headers.len() == bodies.len(), "headers for only some records")?;
    for encoded in headers {
        Headers::from_encoded(encoded.clone()).check()?;
    }
    within("commit", bodies.iter().chain(headers).map(Bytes::len).sum(), limits.batch_bytes)?;
    check_due(*due)
}

pub(super) fn check_due(due: Option<Due>) -> Result<(), Refused> {
    match due {
        Some(Due::After(delay)) => demand(delay <= DELAY_MS_MAX, "a delay of more than 10 years"),
        Some(Due::At(at)) => demand(
            at < YEAR_3000_MS,
            "a due time after the year 2999: give milliseconds since 1970",
        ),
        None => Ok(()),
    }
}

fn check_dedupe(Dedupe { key, window }: &Dedupe<Bytes>) -> Result<(), Refused> {
    demand(!key.is_empty(), "an empty deduplication key")?;
    within("deduplication key", key.len(), DEDUPE_KEY_BYTES_MAX)?;
    demand((1..=DEDUPE_WINDOW_MAX).contains(window), "a deduplication window of 0 or above 24 h")
}

fn check_rules(topic: &[u8], name: &[u8], rules: &ProcRules<Bytes>) -> Result<(), Refused> {
    check_options(topic, name, &GivenOptions::non_default(Offset::All, rules.clone()))
}

fn check_options(topic: &[u8], name: &[u8], options: &GivenOptions) -> Result<(), Refused> {
    options.problem(topic, name).map_or(Ok(()), |what| Err(Refused::Invalid { what }))
}

fn check_topic(topic: &[u8]) -> Result<(), Refused> {
    let what = "a topic's name: use up to 255 letters, digits and _-.:, perhaps after {partition}";
    demand(is_topic(topic), what)
}

fn check_name(name: &[u8]) -> Result<(), Refused> {
    demand(is_proc(name), "a proc's name: use 1 to 255 bytes, without @ and control characters")
}

fn demand(holds: bool, what: &'static str) -> Result<(), Refused> {
    if holds { Ok(()) } else { Err(Refused::Invalid { what }) }
}

/// Maximum number of procs in one claim call.
const SOURCES_MAX: usize = 1024;
/// The limit for due times. A larger value was almost certainly given in a unit smaller than
/// milliseconds by mistake.
pub(super) const YEAR_3000_MS: u64 = 32_503_680_000_000;
