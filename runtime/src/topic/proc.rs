//! Procs, their claims, and subscriptions.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, ClaimWish, Claimed, GivenOptions, Reply, Source, TopicAction};
use ring_core::error::Refused;
use ring_core::ids::RequestId;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::{OnMaxReclaims, ProcOp, ProcRules, TopicError};
use ring_core::shard::topic::id::{ClaimToken, LogId, Offset, is_subscription};
use ring_core::shard::topic::query::{Log, ProcInfo, TopicAnswer, TopicQuery};
use ring_core::time::Instant;
use tokio::sync::{Mutex, oneshot};

use super::{Topic, accepted, nanos, wrong_answer};
use crate::error::Error;
use crate::error::proc_warnings::explain_ignored_offset;
use crate::node::Node;
use crate::shared::calls::{Answer, wrong};
use crate::sys::coop::on_any_executor;

/// A named reader of a topic. It hands out the next logs to one holder at a time, and remembers
/// which are acked. Its name is unique in the cluster. Cheap to clone.
#[derive(Clone, Debug)]
#[doc(alias("consumer", "DurableConsumer"))]
pub struct Proc {
    pub(super) topic: Topic,
    source: Source,
}

/// The options of a proc.
///
/// A claim or a processor applies the fields that differ from their defaults to a proc that exists,
/// and the proc keeps its other options. A field that has its default value counts as not given.
/// To restore a default, use [`Proc::create`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcOptions {
    /// Where a new proc begins. Default: at the first log.
    pub offset: Offset,
    /// After how many failed claims in a row `on_max_reclaims` applies. Default: 10.
    pub max_reclaims: u32,
    /// When a claim fails by itself, 100 ms or more; none: never. Default: 10 s.
    pub reclaim_timeout: Option<Duration>,
    /// What happens to logs that always fail. Default: the proc is disabled.
    pub on_max_reclaims: OnMaxReclaims<Bytes>,
}

/// Logs that the caller alone holds, until it acks or reclaims them, or their time is over. To drop
/// it does nothing: its token may have gone to another process.
#[derive(Clone, Debug)]
#[must_use = "the proc hands out nothing more until the claim has ended"]
pub struct Claim {
    /// One at least, in order.
    pub logs: Vec<Log>,
    /// What ends the claim, from any node.
    pub token: ClaimToken,
    /// How many claims in a row have failed before this one.
    pub reclaims: u32,
    until: Option<Instant>,
    node: Node,
}

/// A proc without a name of its own, for as long as this value lives. If the process dies or is cut
/// off, it ends after a minute.
#[derive(Debug)]
pub struct Subscription {
    proc: Proc,
    count: u32,
    /// The call under way. It outlives a future of `next`, so that a busy `select!` gets logs, too.
    claiming: Mutex<Option<Claiming>>,
    is_cancelled: bool,
}

/// A call for a claim. If this is dropped, the call ends and its claim is given back.
#[derive(Debug)]
struct Claiming {
    node: Node,
    request: RequestId,
    answer: oneshot::Receiver<Answer>,
}

impl Topic {
    /// A proc of this topic. Its first claim makes it with these options, if it does not exist.
    /// For a proc that exists see [`ProcOptions`].
    #[must_use]
    pub fn proc(&self, name: &str, options: ProcOptions) -> Proc {
        let mut proc = self.existing_proc(name);
        proc.source.create = Some((options.offset, options.into()));
        proc
    }

    /// A proc of this topic that no claim makes.
    #[must_use]
    pub fn existing_proc(&self, name: &str) -> Proc {
        let [topic, name] = [self.name(), name].map(|name| Bytes::from(name.to_owned()));
        Proc { topic: self.clone(), source: Source { topic, name, create: None } }
    }

    /// Follows the topic from an offset, in claims of up to `count` logs. Logs that are not acked
    /// within 10 s come again, without a limit.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn subscribe(&self, offset: Offset, count: u32) -> Result<Subscription, Error> {
        let on_max_reclaims = OnMaxReclaims::Continue;
        let options = ProcOptions { offset, on_max_reclaims, ..ProcOptions::default() };
        self.subscribe_with(options, count).await
    }

    /// As [`Topic::subscribe`], with all options of a proc.
    ///
    /// # Errors
    /// See [`Topic`].
    pub async fn subscribe_with(
        &self,
        options: ProcOptions,
        count: u32,
    ) -> Result<Subscription, Error> {
        let proc = self.existing_proc(&self.node.new_subscription());
        let subscription =
            Subscription { proc, count, claiming: Mutex::default(), is_cancelled: false };
        let op = ProcOp::Create { offset: options.offset, rules: options.into(), updates: false };
        subscription.proc.change(op).await?;
        Ok(subscription)
    }
}

impl Node {
    /// The proc with this name, of whichever topic.
    ///
    /// # Errors
    /// [`TopicError::NoProc`]; see [`Topic`].
    pub async fn find_proc(&self, name: &str) -> Result<Proc, Error> {
        let answer = self.topic(name).ask(TopicQuery::Find).await?;
        let TopicAnswer::Found(topic) = answer else { return wrong_answer(answer) };
        Ok(self.topic(&show_name(&topic)).existing_proc(name))
    }

    /// As [`Proc::claim`], from any of these procs. Those that have logs take turns. One that has
    /// none, is disabled or cannot be reached holds up no other.
    ///
    /// # Errors
    /// As [`Proc::claim`].
    pub async fn available(
        &self,
        procs: &[Proc],
        count: u32,
        wait: Duration,
    ) -> Result<Option<Claim>, Error> {
        let deadline = procs.iter().map(|proc| proc.topic.deadline).max().unwrap_or_default();
        let procs = procs.iter().map(|proc| proc.source.clone()).collect();
        self.claim(ClaimWish { procs, count, wait, skips_disabled: true }, deadline)?.answer().await
    }

    /// As [`Claim::ack`], by token.
    ///
    /// # Errors
    /// As [`Claim::ack`].
    pub async fn ack(&self, token: &ClaimToken) -> Result<(), Error> {
        self.ack_commit(token, None::<(&str, Bytes)>).await.map(|_| ())
    }

    /// As [`Claim::ack_commit`], by token.
    ///
    /// # Errors
    /// As [`Claim::ack`].
    pub async fn ack_commit(
        &self,
        token: &ClaimToken,
        logs: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>)>,
    ) -> Result<Vec<LogId>, Error> {
        let transaction = self.transaction();
        transaction.ack(token);
        logs.into_iter().for_each(|(topic, body)| transaction.append(topic.as_ref(), body));
        match transaction.commit_with_ids().await {
            Err(Error::Topic(TopicError::Acked)) => Ok(Vec::new()),
            result => result,
        }
    }

    /// As [`Claim::reclaim`], by token.
    ///
    /// # Errors
    /// As [`Claim::reclaim`].
    pub async fn reclaim(&self, token: &ClaimToken) -> Result<(), Error> {
        let action = TopicAction::Proc { name: token.name.clone(), op: ProcOp::Reclaim(token.id) };
        self.topic(&show_name(&token.topic)).call(action).await.map(|_| ())
    }

    /// Ends a claim whose logs nobody has tried. It counts as no failure. It does not wait.
    #[doc(alias("release", "nack"))]
    pub fn give_back(&self, token: &ClaimToken) {
        self.inner.shared.calls.return_claim(token);
    }

    /// A name that no other subscription has. For a binding.
    #[must_use]
    pub fn new_subscription(&self) -> String {
        format!("~{:016x}", RandomState::new().hash_one(self.new_holder()))
    }

    /// How long it is until a moment of this node's clock, such as the end of a claim.
    /// For a binding.
    #[must_use]
    pub fn time_until(&self, moment: Instant) -> Duration {
        moment.since(self.inner.shared.clock.instant())
    }

    fn claim(&self, wish: ClaimWish, deadline: Duration) -> Result<Claiming, Error> {
        let deadline = Some(deadline.saturating_add(wish.wait));
        let given = |source: &Source| {
            let create = source.create.clone();
            create.map(|(at, rules)| GivenOptions::non_default(at, rules)).unwrap_or_default()
        };
        let action = TopicAction::ClaimWith { given: wish.procs.iter().map(given).collect(), wish };
        let ((sender, answer), shared) = (oneshot::channel(), self.inner.shared.clone());
        let done = move |_, result| {
            if let Err(unheard) = sender.send(result) {
                shared.calls.on_unheard(&unheard);
            }
        };
        let request = self.submit("", Action::Topic(action), deadline, done)?;
        Ok(Claiming { node: self.clone(), request, answer })
    }
}

impl Claiming {
    async fn answer(&mut self) -> Result<Option<Claim>, Error> {
        let reply = accepted(
            on_any_executor(&mut self.answer).await.unwrap_or(Err(Refused::Halted.into()))?,
        )?;
        let Reply::Claimed(claimed) = reply else { return wrong(&reply) };
        Ok(claimed.map(|claimed| {
            let Claimed { token, logs, reclaims, until } = *claimed;
            Claim { logs, token, reclaims, until, node: self.node.clone() }
        }))
    }
}

impl Proc {
    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        str::from_utf8(&self.source.name).expect("it was made of text")
    }

    /// Its topic.
    #[must_use]
    pub fn topic(&self) -> &Topic {
        &self.topic
    }

    /// Makes it now, so that it keeps logs from being removed. One that exists keeps its place, and
    /// takes all other options, including those that have their default values.
    ///
    /// # Errors
    /// [`TopicError::NameTaken`]; see [`Topic`].
    pub async fn create(&self) -> Result<(), Error> {
        let (offset, rules) = self.options()?;
        self.change(ProcOp::Create { offset, rules, updates: true }).await
    }

    /// Claims the next logs: up to `count`, and no more than a page of a scan (4,096 logs, 1 MiB).
    /// If there are none, or another claim is open, it waits for up to `wait`.
    /// To drop the future gives its claim back.
    ///
    /// # Errors
    /// [`TopicError::Disabled`], [`TopicError::NameTaken`], [`TopicError::NoProc`]; see [`Topic`].
    pub async fn claim(&self, count: u32, wait: Duration) -> Result<Option<Claim>, Error> {
        let wish =
            ClaimWish { procs: vec![self.source.clone()], count, wait, skips_disabled: false };
        self.topic.node.claim(wish, self.topic.deadline)?.answer().await
    }

    /// Its state.
    ///
    /// # Errors
    /// [`TopicError::NoProc`]; see [`Topic`].
    pub async fn inspect(&self) -> Result<ProcInfo, Error> {
        let answer = self.topic.ask(self.question(false)).await?;
        if let TopicAnswer::Proc(info) = answer { Ok(info) } else { wrong_answer(answer) }
    }

    /// It hands out no more logs, and keeps those that it has not acked. An open claim goes on.
    ///
    /// # Errors
    /// As [`Proc::inspect`].
    pub async fn disable(&self) -> Result<(), Error> {
        self.change(ProcOp::Disable).await
    }

    /// It hands out logs again, and counts failures from 0.
    ///
    /// # Errors
    /// As [`Proc::inspect`].
    pub async fn resume(&self) -> Result<(), Error> {
        self.change(ProcOp::Resume).await
    }

    /// Removes it, ends its claim, and frees its name.
    ///
    /// # Errors
    /// As [`Proc::inspect`].
    pub async fn destroy(&self) -> Result<(), Error> {
        self.change(ProcOp::Destroy).await
    }

    pub(super) fn question(&self, waits: bool) -> TopicQuery {
        TopicQuery::Proc { name: self.source.name.clone(), waits }
    }

    /// Creates the proc of a processor. If it was `found`, it takes only the given options.
    pub(super) async fn prepare(&self, found: Option<&ProcInfo>) -> Result<(), Error> {
        let (offset, rules) = self.options()?;
        let given = GivenOptions::non_default(offset, rules);
        if let Some(offset) = found.and_then(|info| given.ignored_offset(info)) {
            self.topic.node.warn_of_proc(&explain_ignored_offset(self.name(), offset));
        }
        let before = found.map(|info| info.rules.clone()).unwrap_or_default();
        let rules = given.over(&before);
        self.change(ProcOp::Create { offset, updates: rules != before, rules }).await
    }

    fn options(&self) -> Result<(Offset, ProcRules<Bytes>), Refused> {
        let create = self.source.create.clone().filter(|_| !is_subscription(&self.source.name));
        let what = "a proc that is to be made without options, or with a name that begins with ~";
        create.ok_or(Refused::Invalid { what })
    }

    async fn change(&self, op: ProcOp<Bytes>) -> Result<(), Error> {
        self.topic.call(TopicAction::Proc { name: self.source.name.clone(), op }).await.map(|_| ())
    }
}

impl Claim {
    /// How much longer it lasts at least; none: it has no time-out.
    #[must_use]
    pub fn left(&self) -> Option<Duration> {
        self.until.map(|until| self.node.time_until(until))
    }

    /// The logs are done, and the proc goes on. After an unknown outcome it is safe to ask again.
    ///
    /// # Errors
    /// [`TopicError::Fenced`] when the claim has ended; see [`Topic`].
    pub async fn ack(&self) -> Result<(), Error> {
        self.node.ack(&self.token).await
    }

    /// Acks the claim and adds logs to any topics, in one atomic step. Answers their ids. If the
    /// claim was acked before, it adds nothing and answers no ids, so it is safe to ask again.
    ///
    /// # Errors
    /// As [`Claim::ack`].
    pub async fn ack_commit(
        &self,
        logs: impl IntoIterator<Item = (impl AsRef<str>, impl Into<Bytes>)>,
    ) -> Result<Vec<LogId>, Error> {
        self.node.ack_commit(&self.token, logs).await
    }

    /// The claim has failed: its logs are handed out again, and it counts towards `max_reclaims`.
    ///
    /// # Errors
    /// [`TopicError::Acked`]; see [`Claim::ack`].
    pub async fn reclaim(&self) -> Result<(), Error> {
        self.node.reclaim(&self.token).await
    }
}

impl Subscription {
    /// Waits for the next logs. They come once the last claim has ended. The future may be dropped
    /// without loss. It waits through an outage.
    ///
    /// # Errors
    /// [`TopicError::NoProc`] when the subscription has ended; otherwise as [`Logs::next`].
    ///
    /// [`Logs::next`]: crate::Logs::next
    pub async fn next(&self) -> Result<Claim, Error> {
        loop {
            match self.claim().await {
                Ok(claim) => return Ok(claim),
                Err(error) => self.proc.topic.node.inner.before_retry(error).await?,
            }
        }
    }

    async fn claim(&self) -> Result<Claim, Error> {
        let (Proc { topic, source }, count) = (&self.proc, self.count);
        let mut claiming = on_any_executor(self.claiming.lock()).await;
        loop {
            let call = claiming.take().map(Ok).unwrap_or_else(|| {
                let procs = vec![source.clone()];
                let wish = ClaimWish { procs, count, wait: LONG_WAIT, skips_disabled: true };
                topic.node.claim(wish, topic.deadline)
            })?;
            let claimed = claiming.insert(call).answer().await;
            *claiming = None;
            if let Some(claim) = claimed?.filter(|claim| claim.left() != Some(Duration::ZERO)) {
                return Ok(claim);
            }
        }
    }

    /// Its proc, to inspect, disable or resume.
    #[must_use]
    pub fn proc(&self) -> &Proc {
        &self.proc
    }

    /// Removes it, and waits for that. To drop it removes it, too.
    ///
    /// # Errors
    /// See [`Topic`]. It then ends after a minute.
    pub async fn cancel(mut self) -> Result<(), Error> {
        let result = self.proc.destroy().await;
        self.is_cancelled = matches!(result, Ok(()) | Err(Error::Topic(TopicError::NoProc)));
        if self.is_cancelled { Ok(()) } else { result }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if !self.is_cancelled {
            let Proc { topic, source } = &self.proc;
            let action = TopicAction::Proc { name: source.name.clone(), op: ProcOp::Destroy };
            topic.node.inner.shared.calls.submit_detached(&topic.name, action);
        }
    }
}

impl Drop for Claiming {
    fn drop(&mut self) {
        self.answer.close();
        match self.answer.try_recv() {
            Ok(unheard) => self.node.inner.shared.calls.on_unheard(&unheard),
            Err(_) => drop(self.node.abandon(self.request)),
        }
    }
}

impl Default for ProcOptions {
    fn default() -> Self {
        let ProcRules { max_reclaims, reclaim_timeout, on_max_reclaims } = ProcRules::default();
        let reclaim_timeout = reclaim_timeout.map(Duration::from_nanos);
        Self { offset: Offset::All, max_reclaims, reclaim_timeout, on_max_reclaims }
    }
}

impl From<ProcOptions> for ProcRules<Bytes> {
    fn from(options: ProcOptions) -> Self {
        let ProcOptions { offset: _, max_reclaims, reclaim_timeout, on_max_reclaims } = options;
        Self { max_reclaims, reclaim_timeout: reclaim_timeout.map(nanos), on_max_reclaims }
    }
}

/// How long one call waits where logs are awaited without end.
pub(super) const LONG_WAIT: Duration = Duration::from_secs(30);
