//! Procs, their claims, and subscriptions.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use ring_core::call::{
    Action, ClaimRequest, Claimed, Delivery, GivenOptions, Reply, Source, TopicAction,
};
use ring_core::error::Refused;
use ring_core::ids::RequestId;
use ring_core::shard::command::show_name;
use ring_core::shard::semaphore::command::countable;
use ring_core::shard::topic::command::{OnMaxReclaims, ProcOp, ProcRules, TopicError};
use ring_core::shard::topic::headers::{ERROR_BYTES_MAX, Headers};
use ring_core::shard::topic::id::{ClaimToken, LogId, Offset, is_subscription, is_topic};
use ring_core::shard::topic::job::command::DEFAULT_PREFIX;
use ring_core::shard::topic::query::{
    LastFailure, Log, ProcInfo, ProcStatus, TopicAnswer, TopicQuery,
};
use ring_core::time::Instant;
use tokio::sync::{Mutex, oneshot};

use super::{
    CommitOptions, ProcOptions, ProcSettings, Topic, accepted, nanos, unless_gone, wrong_answer,
};
use crate::error::Error;
use crate::node::Node;
use crate::node::fetch::RetryPause;
use crate::state::calls::{Answer, wrong};
use crate::sys::coop::on_any_executor;
use crate::sys::stream::try_unfold;
use crate::transaction::Transaction;

/// A durable consumer of a topic. It tracks which records have been acked. A serial proc delivers
/// its records in order, to one holder at a time. A [shared](ProcSettings::shared) proc delivers
/// different records to many holders at once. A proc's name is unique in the cluster. Cheap to
/// clone.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// use std::time::Duration;
///
/// let orders = node.topic("orders");
/// orders.commit_all(["apples", "plums"]).await?;
///
/// let billing = orders.proc_with("billing", libring::ProcSettings::new());
/// for expected in ["apples", "plums"] {
///     let claim = billing.claim(1, Duration::from_secs(5)).await?.expect("a record waits");
///     assert_eq!(claim.records()[0].body, expected);
///     claim.ack().await?;
/// }
/// # Ok(node.close().await?) }
/// ```
#[derive(Clone, Debug)]
#[doc(alias("consumer", "DurableConsumer"))]
pub struct Proc {
    pub(super) topic: Topic,
    source: Source,
    given: GivenOptions,
}

/// Records that the caller holds exclusively. The claim ends when it is acked, is *reclaimed*
/// (marked as failed), or times out. Dropping a claim has no effect, because its token may have
/// been passed to another process.
///
/// # Examples
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// use std::time::Duration;
///
/// let orders = node.topic("orders");
/// orders.commit("plums").await?;
/// let billing = orders.proc_with("billing", libring::ProcSettings::new());
/// let claim = billing.claim(1, Duration::from_secs(5)).await?.expect("a record waits");
///
/// // The invoice and the ack are atomic, so each order is billed once.
/// claim.ack_commit([("invoices", claim.records()[0].body.clone())]).await?;
/// assert_eq!(node.topic("invoices").length().await?, 1);
/// # Ok(node.close().await?) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the records stay unfinished until the claim has ended"]
pub struct Claim {
    pub(super) logs: Vec<Log>,
    /// The token with which any node can ack or reclaim the claim.
    pub token: ClaimToken,
    /// The number of consecutive failed claims before this one. For a shared proc, this is the
    /// number of failed attempts to process the record.
    pub reclaims: u32,
    headers: Vec<Headers>,
    /// The earliest [`Instant`] at which the claim can time out. All clones share this value, so
    /// they all see an extension.
    until: Option<Arc<AtomicU64>>,
    /// Whether this value or a clone has reclaimed the claim.
    pub(super) is_reclaimed: Arc<AtomicBool>,
    node: Node,
}

/// An anonymous proc that lasts as long as this value. If the process dies or is disconnected, the
/// proc expires after 60 s.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = libring::Options { data: libring::Data::Memory, ..Default::default() };
/// # let node = libring::Node::open(options).await?;
/// let orders = node.topic("orders");
/// let subscription = orders.subscribe(libring::Offset::Live, 10).await?;
///
/// orders.commit("tea").await?;
/// let claim = subscription.next().await?;
/// assert_eq!(claim.records()[0].body, "tea");
/// claim.ack().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a subscription ends when it is dropped"]
pub struct Subscription {
    proc: Proc,
    count: u32,
    polling: Mutex<Polling>,
    is_cancelled: bool,
}

/// What a subscription waits for. It is kept when the future returned by `next` is dropped, so that
/// a busy `select!` loop still makes progress.
#[derive(Debug, Default)]
struct Polling {
    call: Option<Claiming>,
    pause: RetryPause,
}

/// A claim call in flight. Dropping it cancels the call and returns its claim to the proc.
#[derive(Debug)]
pub(super) struct Claiming {
    node: Node,
    request: RequestId,
    answer: oneshot::Receiver<Answer>,
}

/// How a claim call treats disabled procs, and whether it may prefetch claims.
#[derive(Clone, Copy, Debug)]
pub(super) enum Claimer {
    /// A disabled proc is an error.
    One,
    /// A disabled proc counts as empty. The node may prefetch up to `ahead` additional claims.
    Any { ahead: u32 },
}

impl Topic {
    /// Returns a handle to a proc of this topic. If the proc does not exist, the first claim
    /// creates it with these settings. For an existing proc, see [`ProcSettings`].
    #[must_use]
    pub fn proc_with(&self, name: &str, ProcSettings(given): ProcSettings) -> Proc {
        let mut proc = self.existing_proc(name);
        proc.source.create =
            Some((given.offset.unwrap_or_default(), given.over(&ProcRules::default())));
        Proc { given, ..proc }
    }

    /// Returns a handle to an existing proc of this topic. Claims do not create the proc.
    #[must_use]
    pub fn existing_proc(&self, name: &str) -> Proc {
        let [topic, name] = [self.name(), name].map(|name| Bytes::from(name.to_owned()));
        let source = Source { topic, name, create: None };
        Proc { topic: self.clone(), source, given: GivenOptions::default() }
    }

    /// Subscribes to the topic from `offset`, in claims of up to `count` records. Records that are
    /// not acked within 10 s are redelivered, any number of times.
    ///
    /// # Errors
    /// [`TopicError::Collected`] if `offset` is an id or a `seq`, and the record after it has been
    /// removed. See also [`Topic`].
    pub async fn subscribe(&self, offset: Offset, count: u32) -> Result<Subscription, Error> {
        let on_max_reclaims = OnMaxReclaims::Continue;
        let options = ProcOptions { offset, on_max_reclaims, ..ProcOptions::default() };
        self.subscribe_with(options, count).await
    }

    /// Like [`Topic::subscribe`], with the options of a serial proc.
    ///
    /// # Errors
    /// The same as [`Topic::subscribe`].
    pub async fn subscribe_with(
        &self,
        options: ProcOptions,
        count: u32,
    ) -> Result<Subscription, Error> {
        let proc = self.existing_proc(&self.node.new_subscription());
        let subscription =
            Subscription { proc, count, polling: Mutex::default(), is_cancelled: false };
        let op = ProcOp::Create { offset: options.offset, rules: options.into(), updates: false };
        subscription.proc.change(op).await?;
        Ok(subscription)
    }
}

impl Node {
    /// Looks up a proc by name, in any topic.
    ///
    /// # Errors
    /// [`TopicError::NoProc`] if the proc does not exist. See also [`Topic`].
    pub async fn find_proc(&self, name: &str) -> Result<Proc, Error> {
        let answer = self.topic(name).ask(TopicQuery::Find).await;
        // A queue creates its proc without registering the name.
        let queue = name.strip_prefix(DEFAULT_PREFIX).filter(|topic| is_topic(topic.as_bytes()));
        if let (Err(Error::Topic(TopicError::NoProc)), Some(topic)) = (&answer, queue) {
            let proc = self.topic(topic).existing_proc(name);
            return proc.info().await.map(|_| proc);
        }
        let answer = answer?;
        let TopicAnswer::Found(topic) = answer else { return wrong_answer(answer) };
        Ok(self.topic(&show_name(&topic)).existing_proc(name))
    }

    /// Like [`Proc::claim`], but claims from any of these procs, rotating among those that have
    /// records. A proc that is empty, disabled or unreachable does not block the others.
    ///
    /// # Errors
    /// The same as [`Proc::claim`].
    pub async fn available(
        &self,
        procs: &[Proc],
        count: u32,
        wait: Duration,
    ) -> Result<Option<Claim>, Error> {
        self.claim(procs, count, wait, Claimer::Any { ahead: 0 })?.answer().await
    }

    /// Like [`Claim::ack`], given only the token.
    ///
    /// # Errors
    /// The same as [`Claim::ack`].
    pub async fn ack(&self, token: &ClaimToken) -> Result<(), Error> {
        self.ack_commit(token, None::<(&str, Bytes)>).await.map(|_| ())
    }

    /// Like [`Claim::ack_commit`], given only the token.
    ///
    /// # Errors
    /// The same as [`Claim::ack`].
    pub async fn ack_commit(
        &self,
        token: &ClaimToken,
        logs: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>)>,
    ) -> Result<Vec<LogId>, Error> {
        let transaction = self.transaction();
        logs.into_iter().for_each(|(topic, body)| transaction.append(topic.as_ref(), body));
        commit_with_ack(transaction, token).await
    }

    /// Like [`Claim::ack_commit_with`], given only the token.
    ///
    /// # Errors
    /// The same as [`Claim::ack_commit_with`].
    pub async fn ack_commit_with(
        &self,
        token: &ClaimToken,
        records: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>, CommitOptions)>,
    ) -> Result<Vec<LogId>, Error> {
        let transaction = self.transaction();
        for (topic, body, options) in records {
            transaction.append_with(topic.as_ref(), body, options)?;
        }
        commit_with_ack(transaction, token).await
    }

    /// Like [`Claim::reclaim`], given only the token.
    ///
    /// # Errors
    /// The same as [`Claim::reclaim`].
    pub async fn reclaim(&self, token: &ClaimToken) -> Result<(), Error> {
        let action = TopicAction::Proc { name: token.name.clone(), op: ProcOp::Reclaim(token.id) };
        self.topic(&show_name(&token.topic)).call(action).await.map(|_| ())
    }

    /// Like [`Claim::reclaim_with`], given only the token.
    ///
    /// # Errors
    /// The same as [`Claim::reclaim`].
    pub async fn reclaim_with(
        &self,
        token: &ClaimToken,
        delay: Option<Duration>,
        error: Option<&str>,
    ) -> Result<(), Error> {
        let error = error.map(|text| text[..text.floor_char_boundary(ERROR_BYTES_MAX)].into());
        let action = TopicAction::Fail { name: token.name.clone(), id: token.id, delay, error };
        self.topic(&show_name(&token.topic)).call(action).await.map(|_| ())
    }

    /// Like [`Claim::extend`], given only the token.
    ///
    /// # Errors
    /// The same as [`Claim::extend`].
    pub async fn extend(&self, token: &ClaimToken, time: Duration) -> Result<(), Error> {
        let action = TopicAction::Extend { name: token.name.clone(), id: token.id, time };
        self.topic(&show_name(&token.topic)).call(action).await.map(|_| ())
    }

    /// Returns the earliest instant at which a claim can time out after a successful extension by
    /// `time`. Call this before requesting the extension. Used by bindings.
    pub(crate) fn extended_until(&self, time: Duration) -> Instant {
        self.inner.shared.clock.instant() + countable(nanos(time))
    }

    /// Releases a claim whose records have not been processed, without counting a failure. Does not
    /// wait for the result.
    #[doc(alias = "nack")]
    pub fn release_claim(&self, token: &ClaimToken) {
        self.inner.shared.calls.return_claim(token);
    }

    /// Generates a unique subscription name. Used by bindings.
    #[doc(hidden)]
    #[must_use]
    pub fn new_subscription(&self) -> String {
        format!("~{:016x}", self.inner.shared.random())
    }

    /// The time until an instant of this node's clock, such as a claim's expiry. Used by bindings.
    #[doc(hidden)]
    #[must_use]
    pub fn time_until(&self, moment: Instant) -> Duration {
        moment.since(self.inner.shared.clock.instant())
    }

    pub(super) fn claim(
        &self,
        procs: &[Proc],
        count: u32,
        wait: Duration,
        claimer: Claimer,
    ) -> Result<Claiming, Error> {
        let (action, deadline) = claim_action(procs, count, wait, claimer);
        let ((sender, answer), shared) = (oneshot::channel(), self.inner.shared.clone());
        let done = move |_, result| {
            if let Err(undelivered) = sender.send(result) {
                shared.calls.on_undelivered(&undelivered);
            }
        };
        let request = self.submit("", action, Some(deadline), done)?;
        Ok(Claiming { node: self.clone(), request, answer })
    }
}

impl Claiming {
    pub(super) async fn answer(&mut self) -> Result<Option<Claim>, Error> {
        let reply =
            on_any_executor(&mut self.answer).await.unwrap_or(Err(Refused::Halted.into()))?;
        Ok(delivery_in(reply)?.map(|delivery| {
            let until = delivery.claimed.until.map(|until| Arc::new(until.0.into()));
            Claim::new(&self.node, *delivery, until)
        }))
    }
}

impl Proc {
    /// The proc's name.
    #[must_use]
    pub fn name(&self) -> &str {
        str::from_utf8(&self.source.name).expect("the name was created from a string")
    }

    /// The proc's topic.
    #[must_use]
    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// Creates the proc now, so that it protects unacked records from pruning. If the proc already
    /// exists, it keeps its position, and all other fields of [`ProcOptions`] are applied to it,
    /// even fields with default values. `max_pending` and `backoff` change only if they are set.
    ///
    /// # Errors
    /// [`TopicError::NameTaken`] if another topic has a proc with this name. If the options are for
    /// a different kind of proc (serial or shared) than the existing one, the error is `NameTaken`
    /// or [`TopicError::WrongKind`]. [`TopicError::Collected`] if a new proc would start after an
    /// id or a `seq`, at a record that has been removed. See also [`Topic`].
    pub async fn create(&self) -> Result<(), Error> {
        let (offset, rules) = self.options()?;
        if self.given.exceeds_rules() {
            return self.configure(self.given.clone().with_default_rules(&self.source.topic)).await;
        }
        self.change(ProcOp::Create { offset, rules, updates: true }).await
    }

    /// Changes the options that are set in `settings`, and keeps the others.
    ///
    /// # Errors
    /// [`TopicError::WrongKind`] if an option is not valid for this kind of proc (serial or
    /// shared), and [`Refused::Invalid`] if `settings` has an offset. See also [`Proc::status`].
    pub async fn update(&self, settings: ProcSettings) -> Result<(), Error> {
        self.change(ProcOp::Configure { options: settings.0.into(), creates: false }).await
    }

    /// Creates the proc, or applies this handle's options to it and keeps its other options. Unlike
    /// [`Proc::update`], it works with every version of the cluster's data format. Returns the
    /// proc's state before the call, if it existed.
    ///
    /// # Errors
    /// The same as [`Proc::create`].
    pub async fn apply_options(&self) -> Result<Option<ProcStatus>, Error> {
        self.apply(|found| !self.given.are_in(found)).await
    }

    /// Moves the proc to a position among the retained records. All open claims end, and all
    /// retries and failure counts are dropped.
    ///
    /// # Errors
    /// [`TopicError::Collected`] if `offset` is an id or a `seq`, and the proc would move back to a
    /// record that has been removed. See also [`Proc::status`].
    pub async fn seek(&self, offset: Offset) -> Result<(), Error> {
        self.change(ProcOp::Seek(offset)).await
    }

    /// Claims the next records: up to `count`, and at most one scan page (4,096 records or 1 MiB).
    /// If there is no record, or another claim of a serial proc is open, the call waits for up to
    /// `wait`. Dropping the future releases any claim that the call has obtained.
    ///
    /// # Errors
    /// [`TopicError::Disabled`] or [`TopicError::NoProc`], and the errors of [`Proc::create`].
    pub async fn claim(&self, count: u32, wait: Duration) -> Result<Option<Claim>, Error> {
        self.topic.node.claim(slice::from_ref(self), count, wait, Claimer::One)?.answer().await
    }

    /// The part of [`Proc::status`] that costs the shard no search.
    pub(super) async fn info(&self) -> Result<ProcInfo, Error> {
        let answer = self.topic.ask(self.question(false)).await?;
        if let TopicAnswer::Proc(info) = answer { Ok(info) } else { wrong_answer(answer) }
    }

    /// Returns the proc's state and options, the numbers of pending records and retries, and the
    /// oldest unfinished record.
    ///
    /// # Errors
    /// [`TopicError::NoProc`] if the proc does not exist. See also [`Topic`].
    pub async fn status(&self) -> Result<ProcStatus, Error> {
        let query = TopicQuery::Inspect { name: self.source.name.clone() };
        let answer = self.topic.ask(query).await?;
        if let TopicAnswer::Status(status) = answer { Ok(status) } else { wrong_answer(answer) }
    }

    /// Like [`Proc::status`], but also returns why a serial proc's last claim failed. The cause is
    /// kept until the proc moves on or is resumed.
    ///
    /// # Errors
    /// The same as [`Proc::status`].
    pub async fn diagnose(&self) -> Result<(ProcStatus, Option<LastFailure>), Error> {
        let query = TopicQuery::Diagnose { name: self.source.name.clone() };
        let answer = self.topic.ask(query).await?;
        let TopicAnswer::Diagnosis(status, failure) = answer else { return wrong_answer(answer) };
        Ok((status, failure))
    }

    /// Stops delivery. Unacked records are retained, and an open claim stays valid.
    ///
    /// # Errors
    /// The same as [`Proc::status`].
    pub async fn disable(&self) -> Result<(), Error> {
        self.change(ProcOp::Disable).await
    }

    /// Resumes delivery and resets the failure count.
    ///
    /// # Errors
    /// The same as [`Proc::status`].
    pub async fn resume(&self) -> Result<(), Error> {
        self.change(ProcOp::Resume).await
    }

    /// Removes the proc, ends its claims, and frees its name.
    ///
    /// # Errors
    /// The same as [`Proc::status`].
    pub async fn destroy(&self) -> Result<(), Error> {
        self.change(ProcOp::Destroy).await
    }

    pub(super) fn question(&self, waits: bool) -> TopicQuery {
        TopicQuery::Proc { name: self.source.name.clone(), waits }
    }

    /// Like [`Proc::apply_options`], for a processor that starts. It always writes, so that the
    /// node reports a disabled proc again.
    pub(super) async fn prepare(&self) -> Result<Option<ProcStatus>, Error> {
        self.apply(|_| true).await
    }

    async fn apply(
        &self,
        must_write: impl FnOnce(&ProcStatus) -> bool,
    ) -> Result<Option<ProcStatus>, Error> {
        self.options()?;
        let query = TopicQuery::Inspect { name: self.source.name.clone() };
        let answer = unless_gone(self.topic.ask(query).await)?;
        let found = match answer {
            Some(TopicAnswer::Status(found)) => Some(found),
            Some(other) => return wrong_answer(other),
            None => None,
        };
        if let Some(found) = &found {
            if self.given.shared.is_some_and(|shared| shared != found.is_shared) {
                return Err(TopicError::WrongKind.into());
            }
            if !must_write(found) {
                return Ok(Some(found.clone()));
            }
        }
        let op = ProcOp::Configure { options: self.given.clone().into(), creates: true };
        self.change(op).await.map(|()| found)
    }

    /// Creates or changes the proc. Like `ProcOp::Create`, this fails on an existing shared proc,
    /// unless `given` sets `shared`.
    async fn configure(&self, given: GivenOptions) -> Result<(), Error> {
        let options = GivenOptions { shared: given.shared.or(Some(false)), ..given };
        self.change(ProcOp::Configure { options: options.into(), creates: true }).await
    }

    fn options(&self) -> Result<(Offset, ProcRules<Bytes>), Refused> {
        let create = self.source.create.clone().filter(|_| !is_subscription(&self.source.name));
        let what = "creating a proc without options, or with a name that begins with ~";
        create.ok_or(Refused::Invalid { what })
    }

    pub(super) async fn change(&self, op: ProcOp<Bytes>) -> Result<(), Error> {
        self.topic.call(TopicAction::Proc { name: self.source.name.clone(), op }).await.map(drop)
    }
}

impl Claim {
    pub(super) fn new(node: &Node, delivery: Delivery, until: Option<Arc<AtomicU64>>) -> Self {
        let Delivery { claimed: Claimed { token, logs, reclaims, .. }, headers, .. } = delivery;
        let (is_reclaimed, node) = (Arc::default(), node.clone());
        Self { logs, token, reclaims, headers, until, is_reclaimed, node }
    }

    /// The records, in order. There is at least one.
    #[must_use]
    pub fn records(&self) -> &[Log] {
        &self.logs
    }

    /// A lower bound on the time until the claim expires, or `None` if it has no timeout.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        let until = self.until.as_ref()?.load(Ordering::Relaxed);
        Some(self.node.time_until(Instant(until)))
    }

    /// The headers of `self.records()[index]`. They are empty if there is no such record.
    #[must_use]
    pub fn headers(&self, index: usize) -> Headers {
        self.headers.get(index).cloned().unwrap_or_default()
    }

    /// Keeps the claim open for at least `time` from now. `time` must be between 100 ms and 10
    /// years. The call never shortens the claim. [`Claim::left`] reflects the extension, in this
    /// value and in its clones.
    ///
    /// # Errors
    /// The same as [`Claim::reclaim`].
    pub async fn extend(&self, time: Duration) -> Result<(), Error> {
        let extended = self.node.extended_until(time);
        self.node.extend(&self.token, time).await?;
        if let Some(until) = &self.until {
            until.fetch_max(extended.0, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Acknowledges the records as processed, which advances the proc. It is safe to retry after an
    /// unknown outcome.
    ///
    /// # Errors
    /// [`TopicError::Fenced`] if the claim has ended. See also [`Topic`].
    pub async fn ack(&self) -> Result<(), Error> {
        self.node.ack(&self.token).await
    }

    /// Atomically acks the claim and appends records to any topics, and returns their ids. The call
    /// is idempotent: if the claim was already acked, it appends nothing and returns no ids.
    ///
    /// # Errors
    /// The same as [`Claim::ack`].
    pub async fn ack_commit(
        &self,
        logs: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>)>,
    ) -> Result<Vec<LogId>, Error> {
        self.node.ack_commit(&self.token, logs).await
    }

    /// Like [`Claim::ack_commit`], with headers or a due time for each record. The id of a
    /// scheduled record converts into a [`ScheduleId`](crate::ScheduleId).
    ///
    /// # Errors
    /// The same as [`Claim::ack`] and [`Transaction::append_with`].
    pub async fn ack_commit_with(
        &self,
        records: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>, CommitOptions)>,
    ) -> Result<Vec<LogId>, Error> {
        self.node.ack_commit_with(&self.token, records).await
    }

    /// Marks the claim as failed. Its records are redelivered, and the failure counts towards
    /// `max_reclaims`.
    ///
    /// # Errors
    /// [`TopicError::Acked`] if the claim was already acked. See also [`Claim::ack`].
    pub async fn reclaim(&self) -> Result<(), Error> {
        self.node.reclaim(&self.token).await?;
        self.is_reclaimed.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Like [`Claim::reclaim`]. `delay` replaces the proc's backoff for this failure. If the record
    /// becomes a dead letter, the first KiB of `error` is stored in the dead letter's header
    /// `dead.error`. A handler passed to `Node::processor` may call this as its last step: the
    /// processor then sends no ack.
    ///
    /// # Errors
    /// The same as [`Claim::reclaim`].
    pub async fn reclaim_with(
        &self,
        delay: Option<Duration>,
        error: Option<&str>,
    ) -> Result<(), Error> {
        self.node.reclaim_with(&self.token, delay, error).await?;
        self.is_reclaimed.store(true, Ordering::Relaxed);
        Ok(())
    }
}

impl Subscription {
    /// Waits for the next records, which are delivered once the previous claim has ended. The call
    /// is cancel safe and waits through outages.
    ///
    /// # Errors
    /// [`TopicError::NoProc`] if the subscription has ended. Otherwise the same as [`Logs::next`].
    ///
    /// [`Logs::next`]: crate::Logs::next
    pub async fn next(&self) -> Result<Claim, Error> {
        let mut polling = on_any_executor(self.polling.lock()).await;
        loop {
            polling.pause.elapsed().await;
            match self.claim(&mut polling.call).await {
                Ok(Some(claim)) if claim.left() != Some(Duration::ZERO) => return Ok(claim),
                Ok(_) => {}
                Err(error) => polling.pause.begin(&self.proc.topic.node.inner, error)?,
            }
        }
    }

    /// Converts the subscription to a [`Stream`], which ends after its first error. Dropping the
    /// stream removes the subscription, so ack its last claim first.
    pub fn into_stream(self) -> impl Stream<Item = Result<Claim, Error>> + Send + Unpin + 'static {
        try_unfold(
            self,
            |subscription| async move { (Some(subscription.next().await), subscription) },
        )
    }

    async fn claim(&self, claiming: &mut Option<Claiming>) -> Result<Option<Claim>, Error> {
        let node = &self.proc.topic.node;
        let procs = slice::from_ref(&self.proc);
        let call = match claiming.take() {
            Some(call) => call,
            None => node.claim(procs, self.count, LONG_WAIT, Claimer::Any { ahead: 0 })?,
        };
        let claimed = claiming.insert(call).answer().await;
        *claiming = None;
        claimed
    }

    /// The subscription's proc, which can be inspected, disabled or resumed.
    #[must_use]
    pub fn proc(&self) -> &Proc {
        &self.proc
    }

    /// Removes the subscription and waits for the result. Dropping it also removes it.
    ///
    /// # Errors
    /// See [`Topic`]. After an error, the subscription expires in 60 s.
    pub async fn cancel(mut self) -> Result<(), Error> {
        let result = self.proc.destroy().await;
        self.is_cancelled = matches!(result, Ok(()) | Err(Error::Topic(TopicError::NoProc)));
        if self.is_cancelled { Ok(()) } else { result }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if !self.is_cancelled {
            let Proc { topic, source, .. } = &self.proc;
            let action = TopicAction::Proc { name: source.name.clone(), op: ProcOp::Destroy };
            topic.node.inner.shared.calls.submit_detached(&topic.name, action);
        }
    }
}

impl Drop for Claiming {
    fn drop(&mut self) {
        self.answer.close();
        match self.answer.try_recv() {
            Ok(undelivered) => self.node.inner.shared.calls.on_undelivered(&undelivered),
            Err(_) => drop(self.node.abandon(self.request)),
        }
    }
}

/// The call that claims from these procs, and its timeout.
pub(super) fn claim_action(
    procs: &[Proc],
    count: u32,
    wait: Duration,
    claimer: Claimer,
) -> (Action, Duration) {
    let deadline = procs.iter().map(|proc| proc.topic.deadline).max().unwrap_or_default();
    let (procs, given) = procs.iter().map(|it| (it.source.clone(), it.given.clone())).unzip();
    let (skips_disabled, ahead) = match claimer {
        Claimer::One => (false, 0),
        Claimer::Any { ahead } => (true, ahead),
    };
    let claim_request = ClaimRequest { procs, count, wait, skips_disabled };
    (
        Action::Topic(TopicAction::ClaimWith { wish: claim_request, given, ahead }),
        deadline.saturating_add(wait),
    )
}

pub(super) fn delivery_in(reply: Reply) -> Result<Option<Box<Delivery>>, Error> {
    let reply = accepted(reply)?;
    if matches!(reply, Reply::Unclaimed) {
        return Ok(None);
    }
    if let Reply::Delivered(delivery) = reply { Ok(Some(delivery)) } else { wrong(&reply) }
}

/// Commits a transaction together with an ack. Returns no ids if the claim was already acked.
async fn commit_with_ack(
    transaction: Transaction,
    token: &ClaimToken,
) -> Result<Vec<LogId>, Error> {
    transaction.ack(token);
    match transaction.commit_with_ids().await {
        Err(Error::Topic(TopicError::Acked)) => Ok(Vec::new()),
        result => result,
    }
}

/// The duration of one long poll in an unbounded wait for records.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(30);
