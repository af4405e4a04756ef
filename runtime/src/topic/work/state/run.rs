//! One run: the stages of its handler and of its claim, which end independently.

mod job;
mod taken;

use std::collections::VecDeque;
use std::mem;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::Failure;
use ring_core::error::Refused;
use ring_core::shard::topic::command::{PERIOD_MIN, TopicError};
use ring_core::shard::topic::job::command::JobFailure;
use ring_core::shard::ttl::LIFE_MAX;
use ring_core::time::{Instant, nanos};

use self::job::Notes;
use super::{
    ABANDON_TIME, Effect, Host, LAST_TRY, OnCancel, OnReport, Phase, Plan, RETRY_PAUSE, RunId,
    Terms, is_node_stopped, pause_after, read,
};
use crate::error::Error;
use crate::topic::work::{Cancellation, Outcome, Report};

pub(super) struct Run<C> {
    pub(super) id: RunId,
    pub(super) lane: usize,
    /// The run's entry in the loop's timers.
    pub(super) due: Option<Instant>,
    terms: Terms,
    handler: Handler<C>,
    began_at: Option<Instant>,
    claim: Claim,
    notes: Option<Box<Notes>>,
    /// Whether the run's job is known to be cancelled.
    is_cancelled: bool,
    /// The receiver and the content of the report that follows the end of the claim.
    report: Option<(OnReport, Report)>,
}

/// The parts of the loop that a run uses.
pub(super) struct Context<'a, C> {
    pub(super) now: Instant,
    pub(super) plan: &'a Plan,
    pub(super) phase: Phase,
    pub(super) host: &'a mut Host,
    pub(super) effects: &'a mut VecDeque<Effect<C>>,
    /// Set by a run that must stop the loop.
    pub(super) error: Option<Error>,
}

/// What a claim waits for before it is offered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gate {
    Open,
    /// The claim is not wanted.
    Closed,
    /// The claim is not wanted for this time.
    Deferred(Duration),
    OtherClaims,
    /// The node still releases the claims that it has read ahead.
    Until(Instant),
    /// An extension must succeed. It follows all earlier releases in the node's session.
    Extension,
    /// The start is being reported, so that a further stall names its worker.
    Report,
}

enum Handler<C> {
    Waiting(C, Gate),
    Offered {
        since: Instant,
        withdraws_at: Instant,
    },
    Withdrawn {
        since: Instant,
        warns_at: Option<Instant>,
    },
    Running {
        since: Instant,
        on_cancel: OnCancel,
    },
    /// Cancelled, but its outcome still counts: see `Plan::outlasts_cancellation`.
    Overdue {
        abandons_at: Instant,
        cause: Cancellation,
    },
    Cancelled {
        abandons_at: Instant,
    },
    Ended,
}

enum Claim {
    /// `extends_at` is `None` while an extension is in flight, and if claims are not extended.
    Open {
        extends_at: Option<Instant>,
        last_error: Option<Error>,
    },
    AckedByHandler,
    /// A job's claim was refused. That of a cancelled job stays open until the run releases it.
    Fenced,
    /// `sends_at` is `None` while the call is in flight.
    Ending {
        ending: Ending,
        since: Instant,
        sends_at: Option<Instant>,
    },
    Ended,
}

enum Ending {
    Ack { output: Vec<Bytes>, is_repeated: bool, fallback: Fallback },
    Fail { error: String, failure: JobFailure },
    Release,
    Defer(Duration),
}

/// Releases a claim whose ack is held up by its output, so that an outage of the output's shard
/// costs no attempt. Only the first of the two calls to commit takes effect.
///
/// An extension first shows that the claim's own shard is available. After an outage of that shard,
/// a release would precede the repeated ack, and finished work would run again.
///
/// A job's result is in the claim's own shard, so that claim is only extended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fallback {
    None,
    ExtendsAt(Instant),
    Extending,
    ReleasesAt(Instant),
    /// The extension of a job's claim was refused. A full disk hides that from the completion.
    Refused(TopicError),
}

impl<C> Run<C> {
    pub(super) fn new(
        (id, lane): (RunId, usize),
        terms: Terms,
        content: C,
        gate: Gate,
        (now, plan): (Instant, &Plan),
    ) -> Self {
        let is_short = left(&terms, now).is_some_and(|left| left < period(&terms) / 2);
        let needs_extension = gate == Gate::Open && plan.max_run_time.is_some() && is_short;
        let gate = if needs_extension { Gate::Extension } else { gate };
        let mut run =
            Self::with_handler((id, lane), terms, Handler::Waiting(content, gate), (now, plan));
        if needs_extension {
            run.claim = Claim::Open { extends_at: Some(now), last_error: None };
        }
        run
    }

    fn with_handler(
        (id, lane): (RunId, usize),
        terms: Terms,
        handler: Handler<C>,
        (now, plan): (Instant, &Plan),
    ) -> Self {
        let extends_at = plan.max_run_time.map(|_| next_extension(&terms, now));
        let claim = Claim::Open { extends_at, last_error: None };
        Self {
            id,
            lane,
            due: None,
            terms,
            handler,
            began_at: None,
            claim,
            notes: None,
            is_cancelled: false,
            report: None,
        }
    }

    pub(super) fn is_offered(&self) -> bool {
        matches!(self.handler, Handler::Offered { .. })
    }

    /// When the run was offered, if its handler has not begun.
    pub(super) fn offered_at(&self) -> Option<Instant> {
        if let Handler::Offered { since, .. } | Handler::Withdrawn { since, .. } = self.handler {
            Some(since)
        } else {
            None
        }
    }

    pub(super) fn expects_outcome(&self) -> bool {
        matches!(
            self.handler,
            Handler::Offered { .. } | Handler::Running { .. } | Handler::Overdue { .. }
        )
    }

    /// Whether the handler has begun, and has not ended.
    fn is_handling(&self) -> bool {
        matches!(
            self.handler,
            Handler::Running { .. } | Handler::Overdue { .. } | Handler::Cancelled { .. }
        )
    }

    pub(super) fn running_for(&self, now: Instant) -> Option<Duration> {
        if let Handler::Running { since, .. } = self.handler {
            Some(now.since(since))
        } else {
            None
        }
    }

    /// A serial proc offers nothing before its claim has ended, so its slot waits for that too.
    pub(super) fn occupies_slot(&self, plan: &Plan) -> bool {
        if plan.is_shared {
            !matches!(self.handler, Handler::Ended) || self.is_completing()
        } else {
            !self.is_over()
        }
    }

    pub(super) fn is_over(&self) -> bool {
        matches!((&self.handler, &self.claim), (Handler::Ended, Claim::Ended))
    }

    /// When `advance` must next be called.
    pub(super) fn next_due(&self, plan: &Plan) -> Option<Instant> {
        let handler = match self.handler {
            Handler::Waiting(_, Gate::Until(at)) => Some(at),
            Handler::Waiting(..) => self.until(),
            Handler::Offered { withdraws_at, .. } => Some(withdraws_at),
            Handler::Withdrawn { warns_at, .. } => warns_at,
            Handler::Running { since, .. } => {
                let until = self.until().filter(|_| !plan.is_bridge);
                earliest(plan.max_run_time.map(|limit| since + limit), until)
            }
            Handler::Overdue { abandons_at, .. } | Handler::Cancelled { abandons_at } => {
                Some(abandons_at)
            }
            Handler::Ended => None,
        };
        let claim = match self.claim {
            Claim::Open { extends_at, .. } => earliest(extends_at, self.progress_due()),
            Claim::Ending { ending: Ending::Ack { fallback, .. }, sends_at, .. } => {
                earliest(fallback.due(), sends_at)
            }
            Claim::Ending { sends_at, .. } => sends_at,
            Claim::AckedByHandler | Claim::Fenced | Claim::Ended => None,
        };
        earliest(handler, claim)
    }

    pub(super) fn begin(&mut self, now: Instant, on_cancel: OnCancel) {
        self.began_at = Some(now);
        self.handler = Handler::Running { since: now, on_cancel };
    }

    pub(super) fn finish(
        &mut self,
        context: &mut Context<C>,
        mut outcome: Outcome,
        report: OnReport,
    ) {
        let is_expected = self.expects_outcome();
        self.handler = Handler::Ended;
        if !is_expected {
            return context.effects.push_back(Effect::Report(report, Report::Ignored));
        }
        if let (Outcome::Succeeded(output), Some(result)) = (&mut outcome, self.unstaged_result()) {
            output.push(result);
        }
        let has_output = matches!(&outcome, Outcome::Succeeded(output) if !output.is_empty());
        let is_discarded = has_output && matches!(self.claim, Claim::AckedByHandler);
        self.report =
            Some((report, if is_discarded { Report::OutputDiscarded } else { Report::Done }));
        match outcome {
            Outcome::Succeeded(output) => {
                let now = context.now;
                let left = left(&self.terms, now).filter(|_| has_output);
                let fallback = left.map_or(Fallback::None, |it| Fallback::ExtendsAt(now + it / 2));
                self.end(context, Ending::Ack { output, is_repeated: false, fallback });
            }
            Outcome::Failed { error, delay } => {
                self.end(
                    context,
                    Ending::Fail { error, failure: JobFailure::Retry(delay.map(delay_of)) },
                );
            }
            Outcome::FailedPermanently { error } => {
                self.end(context, Ending::Fail { error, failure: JobFailure::Permanent });
            }
            Outcome::Postponed(delay) => {
                let failure = JobFailure::Postponed(delay_of(delay));
                self.end(context, Ending::Fail { error: String::new(), failure });
            }
            Outcome::Released => self.end(context, Ending::Release),
        }
    }

    /// Called while the loop holds no other claim and has no claim call in flight.
    pub(super) fn on_alone(&mut self, context: &mut Context<C>) {
        if let Handler::Waiting(_, gate @ Gate::OtherClaims) = &mut self.handler {
            *gate = Gate::Until(context.now + SETTLE_TIME);
        }
    }

    /// Ends the wait of a run that is not yet alone.
    pub(super) fn defer(&mut self, delay: Duration) {
        if let Handler::Waiting(_, gate) = &mut self.handler {
            *gate = Gate::Deferred(delay);
        }
    }

    pub(super) fn is_deferring(&self) -> bool {
        matches!(self.claim, Claim::Ending { ending: Ending::Defer(_), .. })
    }

    pub(super) fn on_stopping(&mut self, context: &mut Context<C>) {
        let is_aborted = context.phase == Phase::Aborted;
        if is_aborted || !self.is_handling() {
            if let Handler::Running { on_cancel, .. } =
                mem::replace(&mut self.handler, Handler::Ended)
            {
                context.effects.push_back(Effect::Cancel(on_cancel, Cancellation::Aborted));
            }
            self.end(context, Ending::Release);
        }
        if let Claim::Ending { sends_at: Some(at), .. } = &mut self.claim {
            *at = context.now;
        }
    }

    pub(super) fn on_extended(&mut self, context: &mut Context<C>, result: Result<Instant, Error>) {
        if let Claim::Ending { ending: Ending::Ack { fallback, .. }, .. } = &mut self.claim
            && *fallback == Fallback::Extending
        {
            *fallback = match result {
                Err(Error::Topic(error)) if self.terms.job.is_some() => Fallback::Refused(error),
                _ if self.terms.job.is_some() => {
                    Fallback::ExtendsAt(context.now + period(&self.terms) / 4)
                }
                Ok(_) => Fallback::ReleasesAt(context.now + period(&self.terms) / 4),
                Err(Error::Failed(Failure::Deadline | Failure::OutcomeUnknown)) => {
                    Fallback::ExtendsAt(context.now + RETRY_PAUSE)
                }
                Err(_) => Fallback::ReleasesAt(context.now),
            };
        }
        if !matches!(self.claim, Claim::Open { .. }) {
            return;
        }
        match (result, &mut self.handler) {
            (Ok(until), handler) => {
                if let Handler::Waiting(_, gate @ Gate::Extension) = handler {
                    *gate = Gate::Open;
                }
                self.raise(until);
                let extends_at = Some(next_extension(&self.terms, context.now));
                self.claim = Claim::Open { extends_at, last_error: None };
            }
            (Err(_), Handler::Waiting(_, gate)) => *gate = Gate::Closed,
            (Err(Error::Topic(TopicError::Acked)), _) => {
                self.raise(NEVER);
                self.claim = Claim::AckedByHandler;
            }
            (Err(error @ Error::Topic(_)), Handler::Running { .. }) => {
                self.claim = self.lost_claim(&error);
                let cause = match self.is_cancelled {
                    true => Cancellation::JobCancelled,
                    false => Cancellation::Lost(error),
                };
                self.cancel(context, cause);
            }
            (Err(Error::Topic(_)), Handler::Offered { withdraws_at, .. }) => {
                *withdraws_at = context.now;
            }
            (Err(error @ Error::Topic(_)), Handler::Overdue { .. }) => {
                self.claim = self.lost_claim(&error);
            }
            (Err(error), _) => {
                let extends_at = Some(context.now + RETRY_PAUSE);
                self.claim = Claim::Open { extends_at, last_error: Some(error) };
            }
        }
    }

    /// Handles the result of an ack, a failure or a release.
    pub(super) fn on_ended(&mut self, context: &mut Context<C>, result: Result<(), Error>) {
        let is_completing = self.is_completing();
        let Claim::Ending { mut ending, since, .. } = mem::replace(&mut self.claim, Claim::Ended)
        else {
            return;
        };
        let Err(mut error) = result else { return };
        if let Ending::Ack { fallback: Fallback::Refused(refusal), .. } = ending
            && error.is_storage_refusal()
        {
            error = refusal.into();
        }
        if let Ending::Defer(_) = ending {
            return context.effects.push_back(Effect::ReleaseUnawaited(self.terms.token.clone()));
        }
        // The node itself repeats a release.
        let repeats = !matches!(ending, Ending::Release) && !context.time_for(since).is_zero();
        let limit = self.began_at.zip(context.plan.max_run_time).map(|(at, time)| at + time);
        let is_overdue = is_completing
            && error.is_storage_refusal()
            && limit.is_some_and(|limit| limit <= context.now);
        if error.is_transient() && repeats && !is_overdue {
            let mut pause = pause_after(&error);
            if let Ending::Ack { is_repeated, .. } = &mut ending {
                *is_repeated |= !is_completing || error.is_outcome_unknown();
                pause = if is_completing { pause } else { RETRY_PAUSE };
            }
            self.claim = Claim::Ending { ending, since, sends_at: Some(context.now + pause) };
            return;
        }
        let Ending::Ack { output, is_repeated, .. } = ending else { return };
        let report = if error == TopicError::Acked.into() {
            // After a repetition, the earlier call may have committed the output.
            if output.is_empty() || is_repeated { Report::Done } else { Report::OutputDiscarded }
        } else if error == TopicError::NoProc.into() {
            Report::Done
        } else if error == TopicError::Fenced.into() || is_node_stopped(&error) {
            self.claim = self.lost_claim(&error);
            Report::NotAcked(error)
        } else if error.is_transient() && !is_overdue {
            context.effects.push_back(Effect::ReleaseUnawaited(self.terms.token.clone()));
            Report::NotAcked(error)
        } else {
            self.start_ending(context, Ending::Fail { error: error.to_string(), failure: BACKOFF });
            Report::OutputRejected(error)
        };
        self.report.iter_mut().for_each(|(_, content)| *content = report.clone());
    }

    /// Acts on the deadlines that have passed.
    pub(super) fn advance(&mut self, context: &mut Context<C>) {
        self.advance_handler(context);
        self.advance_job(context);
        self.advance_claim(context);
        if let Claim::Ended = self.claim
            && let Some((receiver, report)) = self.report.take()
        {
            let report = if self.is_cancelled { Report::JobCancelled } else { report };
            // Each further record would lose its output in the same way.
            if report == Report::OutputDiscarded && self.terms.job.is_none() {
                context.error = Some(Refused::Invalid { what: OUTPUT_AFTER_ACK }.into());
            }
            context.effects.push_back(Effect::Report(receiver, report));
        }
    }

    fn advance_handler(&mut self, context: &mut Context<C>) {
        let now = context.now;
        let has_timed_out = self.until().is_some_and(|until| until <= now);
        match &mut self.handler {
            Handler::Waiting(_, gate) if has_timed_out || *gate == Gate::Closed => {
                self.handler = Handler::Ended;
                self.end(context, Ending::Release);
            }
            &mut Handler::Waiting(_, Gate::Deferred(delay)) => {
                self.handler = Handler::Ended;
                self.end(context, Ending::Defer(delay));
            }
            Handler::Waiting(_, Gate::Open) => self.offer(context),
            Handler::Waiting(_, gate) if matches!(*gate, Gate::Until(at) if at <= now) => {
                *gate = Gate::Extension;
                if let Claim::Open { extends_at: Some(at), .. } = &mut self.claim {
                    *at = now;
                }
            }
            &mut Handler::Offered { since, withdraws_at } if withdraws_at <= now => {
                let warns_at = (!context.plan.is_bridge).then(|| since + period(&self.terms));
                self.handler = Handler::Withdrawn { since, warns_at };
                self.end(context, Ending::Release);
                self.advance_handler(context);
            }
            Handler::Withdrawn { warns_at, .. } if warns_at.is_some_and(|at| at <= now) => {
                *warns_at = None;
                if !mem::replace(&mut context.host.is_stalled, true) {
                    context.effects.push_back(Effect::WarnOfStall(period(&self.terms)));
                }
            }
            &mut Handler::Running { since, .. } => match context.plan.max_run_time {
                Some(limit) if since + limit <= now => {
                    self.cancel(context, Cancellation::TooLong(limit));
                }
                // A claim's time stands still while its shard is down, so it may still be open.
                Some(_) if has_timed_out && !context.plan.is_bridge => {
                    let last = if let Claim::Open { last_error, .. } = &self.claim {
                        last_error.clone()
                    } else {
                        None
                    };
                    self.cancel(
                        context,
                        Cancellation::Lost(last.unwrap_or(Failure::Deadline.into())),
                    );
                }
                None if has_timed_out => self.cancel(context, Cancellation::TimedOut),
                Some(_) | None => {}
            },
            &mut Handler::Overdue { abandons_at, ref cause } if abandons_at <= now => {
                let ending = Ending::Fail { error: cause.to_string(), failure: BACKOFF };
                self.handler = Handler::Cancelled { abandons_at };
                self.end(context, ending);
                self.advance_handler(context);
            }
            &mut Handler::Cancelled { abandons_at } if abandons_at <= now => {
                self.handler = Handler::Ended;
                if !context.plan.is_taken {
                    context.effects.push_back(Effect::WarnOfAbandoned(self.terms.token.clone()));
                }
            }
            Handler::Waiting(..)
            | Handler::Offered { .. }
            | Handler::Withdrawn { .. }
            | Handler::Overdue { .. }
            | Handler::Cancelled { .. }
            | Handler::Ended => {}
        }
    }

    fn advance_claim(&mut self, context: &mut Context<C>) {
        let (id, token) = (self.id, || self.terms.token.clone());
        let is_due = |at: &mut Option<Instant>| at.take_if(|at| *at <= context.now).is_some();
        match &mut self.claim {
            Claim::Open { extends_at, .. } => {
                if is_due(extends_at) {
                    let time = period(&self.terms);
                    context.effects.push_back(Effect::Extend { id, token: token(), time });
                }
            }
            Claim::Ending { ending, since, sends_at } => {
                if is_due(sends_at) {
                    let (token, timeout) = (token(), context.time_for(*since).max(LAST_TRY));
                    context.effects.push_back(match ending {
                        Ending::Ack { output, .. } => {
                            Effect::Ack { id, token, output: output.clone(), timeout }
                        }
                        Ending::Fail { error, failure } => Effect::Fail {
                            id,
                            token,
                            error: error.clone(),
                            failure: *failure,
                            timeout,
                        },
                        Ending::Release => Effect::Release {
                            id,
                            token,
                            has_begun: self.began_at.is_some(),
                            timeout,
                        },
                        &mut Ending::Defer(delay) => {
                            // If the call fails, a release must still follow before the claim ends.
                            let left = left(&self.terms, context.now).unwrap_or(timeout);
                            Effect::Defer { id, token, delay, timeout: timeout.min(left / 3) }
                        }
                    });
                }
                if let Ending::Ack { fallback, .. } = ending
                    && is_due(&mut fallback.due())
                {
                    if let Fallback::ExtendsAt(_) = mem::replace(fallback, Fallback::None) {
                        *fallback = Fallback::Extending;
                        let time = period(&self.terms);
                        context.effects.push_back(Effect::Extend { id, token: token(), time });
                    } else {
                        context.effects.push_back(Effect::ReleaseUnawaited(token()));
                    }
                }
            }
            Claim::AckedByHandler | Claim::Fenced | Claim::Ended => {}
        }
    }

    fn offer(&mut self, context: &mut Context<C>) {
        if mem::take(&mut self.terms.follows_stall)
            && let Handler::Waiting(_, gate) = &mut self.handler
        {
            *gate = Gate::Report;
            let token = self.terms.token.clone();
            return context.effects.push_back(Effect::Progress { id: self.id, token, value: None });
        }
        let since = context.now;
        let left = left(&self.terms, since).unwrap_or(Duration::MAX);
        let is_extended = context.plan.max_run_time.is_some();
        let longest =
            period(&self.terms).min(if is_extended { Duration::MAX } else { left / 3 * 2 });
        let wait = OFFER_TIME.min(left / 3).max(longest.min(2 * context.host.lag));
        let offered = Handler::Offered { since, withdraws_at: since + wait };
        if let Handler::Waiting(claim, _) = mem::replace(&mut self.handler, offered) {
            let until = self.terms.until.clone();
            context.effects.push_back(Effect::Offer { id: self.id, claim, until });
        }
    }

    /// Cancels the running handler, and fails the attempt.
    fn cancel(&mut self, context: &mut Context<C>, cause: Cancellation) {
        let waits = context.plan.outlasts_cancellation && matches!(cause, Cancellation::TooLong(_));
        let abandons_at = context.now + ABANDON_TIME;
        let next = if waits {
            Handler::Overdue { abandons_at, cause: cause.clone() }
        } else {
            Handler::Cancelled { abandons_at }
        };
        let Handler::Running { on_cancel, .. } = mem::replace(&mut self.handler, next) else {
            return;
        };
        if !waits {
            self.end(context, Ending::Fail { error: cause.to_string(), failure: BACKOFF });
        }
        context.effects.push_back(Effect::Cancel(on_cancel, cause));
    }

    /// Ends the claim, unless it is ending or has ended already.
    fn end(&mut self, context: &Context<C>, ending: Ending) {
        match self.claim {
            Claim::Open { .. } => self.start_ending(context, ending),
            Claim::AckedByHandler => self.claim = Claim::Ended,
            Claim::Ending { .. } | Claim::Fenced | Claim::Ended => {}
        }
    }

    fn start_ending(&mut self, context: &Context<C>, ending: Ending) {
        // Without a backoff, keep the failed claim for a moment. Other nodes would otherwise use up
        // the record's attempts at once.
        let pauses = matches!(ending, Ending::Fail { failure: BACKOFF, .. })
            && !self.terms.has_backoff
            && context.phase == Phase::Working;
        let since = context.now;
        let pause = RETRY_PAUSE * (1 << self.terms.failures.min(DOUBLINGS_MAX));
        let pause = left(&self.terms, since).map_or(pause, |left| pause.min(left / 4 * 3));
        let sends_at = Some(if pauses { since + pause } else { since });
        self.claim = Claim::Ending { ending, since, sends_at };
    }

    fn until(&self) -> Option<Instant> {
        self.terms.until.as_deref().map(read).filter(|&until| until != NEVER)
    }

    fn raise(&self, to: Instant) {
        if let Some(until) = &self.terms.until {
            until.fetch_max(to.0, Ordering::Relaxed);
        }
    }
}

impl Fallback {
    fn due(self) -> Option<Instant> {
        if let Self::ExtendsAt(at) | Self::ReleasesAt(at) = self { Some(at) } else { None }
    }
}

impl<C> Context<'_, C> {
    /// The time left for the next call to end a claim, if the first such call began at `first`.
    fn time_for(&self, first: Instant) -> Duration {
        match self.phase {
            Phase::Working => self.plan.timeout,
            Phase::Stopping { since, .. } => (first.max(since) + self.plan.timeout).since(self.now),
            Phase::Aborted | Phase::Ended => Duration::ZERO,
        }
    }
}

fn left(terms: &Terms, now: Instant) -> Option<Duration> {
    terms.until.as_deref().map(|until| read(until).since(now))
}

/// The time by which each extension prolongs a claim.
fn period(terms: &Terms) -> Duration {
    let [least, most] = [PERIOD_MIN, LIFE_MAX].map(Duration::from_nanos);
    terms.timeout.unwrap_or(2 * CHECK_INTERVAL).clamp(least, most)
}

/// A claim is extended whenever a third of its timeout has passed.
fn next_extension(terms: &Terms, now: Instant) -> Instant {
    let spare = left(terms, now).map(|left| left.saturating_sub(period(terms) / 3 * 2));
    now + spare.unwrap_or(CHECK_INTERVAL).clamp(RETRY_PAUSE, CHECK_INTERVAL)
}

fn delay_of(delay: Duration) -> u64 {
    nanos(delay).min(LIFE_MAX)
}

fn earliest(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    one.into_iter().chain(other).min()
}

const BACKOFF: JobFailure = JobFailure::Retry(None);
/// The end of a claim that its handler has acked.
const NEVER: Instant = Instant(u64::MAX);
/// The time for which a host without lag may leave an offer untaken.
const OFFER_TIME: Duration = Duration::from_secs(1);
/// The longest time between two extensions. Each also checks that the claim has not ended.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a run that must be alone waits for the node to release the claims that it has read
/// ahead, which the node keeps for 100 ms.
const SETTLE_TIME: Duration = Duration::from_millis(150);
/// The pause after a failure doubles up to 2.56 s.
const DOUBLINGS_MAX: u32 = 7;
const OUTPUT_AFTER_ACK: &str = "output from a handler that has acked its claim itself: that output \
                                is lost. Append it in the transaction that acks, and return nothing";
