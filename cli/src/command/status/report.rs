//! The library's survey of a cluster, and the further queries for the tables of the command.

use std::ops::Deref;
use std::time::Duration;

use libring::diagnostics::{OpenTransactions, SemaphoreInfo};
use libring::survey::{Scope, Survey, Vantage};
use libring::{Member, Node};
use tokio::time::timeout;

use super::load::Load;

/// All that `ring status` shows.
#[derive(Debug)]
pub(crate) struct Report {
    pub(super) survey: Survey,
    /// Semaphores, locks and elections that have waiters. `None` if the query got no answer in
    /// time, for example because there is no majority.
    pub(crate) contended: Option<Vec<SemaphoreInfo>>,
    /// The open transactions of the shards that respond. `None` if the query fails.
    pub(crate) transactions: Option<Vec<OpenTransactions>>,
    /// `None` unless it was requested.
    pub(crate) load: Option<Load>,
}

impl Report {
    /// Runs all queries concurrently. [`Scope`] describes the arguments.
    pub(crate) async fn of(
        node: &Node,
        time_limit: Duration,
        lists_all_procs: bool,
        is_asked: impl Fn(&Member) -> bool + Sync,
    ) -> Self {
        let asked = node.clone();
        let contended = tokio::spawn(async move { asked.contended().await });
        let asked = node.clone();
        let transactions =
            tokio::spawn(async move { asked.open_transactions(time_limit / 3).await });
        let (vantage, is_asked) = (Vantage::Command, &is_asked);
        let scope = Scope { vantage, time_limit, end: None, lists_all_procs, is_asked };
        let survey = Survey::of(node, scope).await;
        // This optional query has been running in the background. The rest of the report is
        // complete, so wait only briefly.
        let contended = timeout(EXTRA, contended).await.ok().and_then(|asked| asked.ok()?.ok());
        let transactions = transactions.await.ok().and_then(Result::ok);
        Self { survey, contended, transactions, load: None }
    }

    /// Adds what the members report within `time_limit`.
    pub(crate) async fn add_info(&mut self, node: &Node, time_limit: Duration) {
        self.survey.add_info(node, time_limit).await;
    }
}

impl Deref for Report {
    type Target = Survey;

    fn deref(&self) -> &Survey {
        &self.survey
    }
}

/// The extra time for which a report waits for optional data.
const EXTRA: Duration = Duration::from_millis(300);
