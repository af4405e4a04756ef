//! Creates or updates the procs of a worker loop.

use std::fmt;

use bytes::Bytes;
use ring_core::call::GivenOptions;
use ring_core::shard::topic::command::TopicError;

use super::state::Plan;
use crate::error::Error;
use crate::error::operation::Operation;
use crate::error::proc_warnings::explain_ignored_offset;
use crate::node::Node;
use crate::topic::lists::source_proc_name;
use crate::topic::{Proc, ProcessorSettings};

/// A worker loop whose procs exist, and that has not claimed anything yet.
#[derive(Debug)]
#[must_use = "nothing is claimed before `start`"]
pub struct Prepared {
    pub(super) node: Node,
    pub(super) name: String,
    pub(super) lanes: Vec<Vec<Proc>>,
    pub(super) count: u32,
    pub(super) outputs: Vec<Bytes>,
    pub(super) plan: Plan,
    pub(super) is_queue: bool,
}

/// Why a worker loop cannot start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetupError {
    /// The cause.
    pub error: Error,
    /// A more precise text, if the proc belongs to another topic or is of the other kind.
    pub explanation: Option<String>,
}

impl Node {
    /// Creates or updates the procs of the processor `name`.
    ///
    /// # Errors
    /// [`TopicError::WrongKind`] if a proc exists and differs in `shared`. See also
    /// [`Node::processor`].
    #[doc(hidden)]
    pub async fn prepare_work(
        &self,
        name: &str,
        settings: ProcessorSettings,
    ) -> Result<Prepared, SetupError> {
        settings.check().map_err(Error::from)?;
        self.wait_to_start(Operation::on("processor", name)).await?;
        let (is_shared, mut procs) = (settings.is_shared(), Vec::new());
        for topic in &settings.from {
            let name = self.proc_name(name, topic, settings.from.len() > 1).await?;
            let given = GivenOptions { shared: Some(is_shared), ..settings.proc.0.clone() };
            let found =
                match self.topic(topic).proc_with(&name, given.clone().into()).prepare().await {
                    Ok(found) => found,
                    Err(error) => return Err(self.explain(error, (topic, &name), is_shared).await),
                };
            if let Some(offset) = found.and_then(|found| given.ignored_offset(&found.info)) {
                self.warn_of_proc(&explain_ignored_offset(&name, offset));
            }
            procs.push(self.topic(topic).existing_proc(&name));
        }
        let slots = settings.slots();
        if !is_shared && slots > procs.len() && settings.concurrency.is_some() {
            self.warn_of_proc(&format!(
                "the processor {name:?} has a concurrency of {slots}, but each of its {} proc(s) \
                 allows one run at a time: set the option `shared` if order does not matter",
                procs.len()
            ));
        }
        // Serial procs get a lane each, unless they must share fewer slots.
        let (lanes, slots) = match is_shared || slots < procs.len() {
            true => (vec![procs], slots),
            false => (procs.into_iter().map(|proc| vec![proc]).collect(), 1),
        };
        let plan = self.plan(&settings, slots);
        let outputs = settings.to.into_iter().map(Bytes::from).collect();
        let (node, name, count) = (self.clone(), name.to_owned(), settings.count);
        Ok(Prepared { node, name, lanes, count, outputs, plan, is_queue: false })
    }

    fn plan(&self, settings: &ProcessorSettings, slots: usize) -> Plan {
        Plan {
            slots,
            is_shared: settings.is_shared(),
            max_run_time: settings.run_time(),
            outlasts_cancellation: false,
            is_bridge: false,
            is_taken: false,
            timeout: self.inner.shared.options.deadline,
        }
    }

    /// A topic keeps its proc when other sources are added to the processor or removed from it.
    async fn proc_name(&self, name: &str, topic: &str, has_others: bool) -> Result<String, Error> {
        let long = source_proc_name(name, topic);
        let (usual, other) = if has_others { (&*long, name) } else { (name, &*long) };
        let known = self.topic(topic).proc_statuses().await?;
        let exists = |name: &str| known.iter().any(|proc| proc.info.name == name);
        Ok(if exists(other) && !exists(usual) { other } else { usual }.to_owned())
    }

    async fn explain(&self, error: Error, (topic, name): (&str, &str), shared: bool) -> SetupError {
        let is_in_use =
            matches!(error, Error::Topic(TopicError::NameTaken | TopicError::WrongKind));
        let found = if is_in_use { self.find_proc(name).await.ok() } else { None };
        let explanation = match found {
            Some(found) if found.topic().name() != topic => {
                let owner = found.topic().name();
                Some(format!("the proc {name:?} belongs to the topic {owner:?}, not to {topic:?}"))
            }
            Some(found) if found.status().await.is_ok_and(|it| it.is_shared != shared) => {
                let (kind, remedy) = if shared { ("serial", "omit") } else { ("shared", "set") };
                Some(format!(
                    "the proc {name:?} is {kind}: {remedy} the option `shared`, or choose \
                     another name"
                ))
            }
            Some(_) | None => None,
        };
        SetupError { error, explanation }
    }
}

impl Prepared {
    pub(in crate::topic) fn of_queue(
        proc: Proc,
        settings: &ProcessorSettings,
        is_bridge: bool,
    ) -> Self {
        let (node, name) = (proc.topic.node.clone(), proc.topic.name().to_owned());
        let plan = Plan { is_bridge, ..node.plan(settings, settings.slots()) };
        Self {
            node,
            name,
            lanes: vec![vec![proc]],
            count: 1,
            outputs: Vec::new(),
            plan,
            is_queue: true,
        }
    }

    /// The procs, in the order of the input topics.
    #[must_use]
    pub fn procs(&self) -> Vec<Proc> {
        self.lanes.concat()
    }

    /// The maximum number of concurrent runs.
    #[must_use]
    pub fn concurrency(&self) -> usize {
        self.lanes.len() * self.plan.slots
    }

    /// Replaces the concurrency of a queue's worker with one that
    /// [`WorkLoop::check_concurrency`](super::WorkLoop::check_concurrency) has accepted.
    pub fn with_concurrency(mut self, runs: usize) -> Self {
        self.plan.slots = runs;
        self
    }

    /// Keeps the claim of a run that exceeds `max_run_time` open until the host finishes the run,
    /// whose outcome then applies, or for at most a minute. This suits a host that kills its
    /// handlers: the next attempt then never overlaps the cancelled one.
    pub fn wait_for_cancelled_runs(mut self) -> Self {
        self.plan.outlasts_cancellation = true;
        self
    }
}

impl From<Error> for SetupError {
    fn from(error: Error) -> Self {
        Self { error, explanation: None }
    }
}

impl fmt::Display for SetupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.explanation {
            Some(text) => f.write_str(text),
            None => self.error.fmt(f),
        }
    }
}

impl std::error::Error for SetupError {}
