//! Runs for jobs that a program has taken. The jobs of one take and one queue share a loop, which
//! claims nothing: it extends and ends their claims, and ends with the last of them.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ring_core::call::{Delivery, Failure};
use ring_core::ordered::OrdMap;
use tokio::sync::oneshot;

use super::state::{Plan, State};
use super::{Driver, Prepared, Run, Timer, WorkLoop, terms_of};
use crate::error::Error;
use crate::node::Node;
use crate::state::takers::{Takers, Taking, Waiter};
use crate::topic::Proc;
use crate::topic::job::Queue;

impl Node {
    /// [`Node::take`] for bindings. Each run comes with the index of its queue. Dropping the
    /// future, or a run before [`Run::receive`], returns the jobs as never delivered.
    ///
    /// # Errors
    /// The same as [`Node::take`].
    #[doc(hidden)]
    pub async fn take_runs(
        &self,
        queues: &[Queue],
        count: usize,
        wait: Duration,
    ) -> Result<Vec<(usize, Run)>, Error> {
        let end = self.inner.shared.clock.instant() + wait;
        loop {
            let mut runs = self.take_once(queues, count, self.time_until(end)).await?;
            if runs.is_empty() {
                return Ok(runs);
            }
            // A claim may have run out while the process was paused, and a closing node holds none.
            runs.retain(|(_, run)| run.is_held());
            if !runs.is_empty() {
                return Ok(runs);
            }
            if self.inner.own_executor().is_none() {
                return Err(Failure::Closed { maybe: false }.into());
            }
        }
    }

    async fn take_once(
        &self,
        queues: &[Queue],
        count: usize,
        wait: Duration,
    ) -> Result<Vec<(usize, Run)>, Error> {
        let list = queues.iter().map(Queue::names).collect();
        let timeout = queues.iter().map(Queue::deadline).max().unwrap_or_default();
        let (node, (sender, receiver)) = (self.clone(), oneshot::channel());
        // The claims are extended from the moment of their arrival, even if this task is blocked.
        let waiter: Waiter = Box::new(move |taking, result| {
            drop(sender.send(result.map(|jobs| hold(&node, taking, jobs))));
        });
        let (_take, timer) =
            Takers::take(&self.inner.shared, list, (count, wait, timeout), waiter)?;
        if let Some(timer) = timer {
            self.spawn(timer.run());
        }
        receiver.await.unwrap_or(Err(Failure::Closed { maybe: false }.into()))
    }
}

impl Run {
    /// Reports that the program has a taken job now, in place of [`Run::begin`]. It calls nothing
    /// back.
    pub fn receive(&self) {
        let Some(driver) = &self.driver else { return };
        driver.inner.lock().state.set_received(self.id, Some(driver.now()));
    }

    /// Returns a taken job that has not reached the program, even after [`Run::receive`].
    pub fn return_unreceived(self) {
        if let Some(driver) = &self.driver {
            driver.inner.lock().state.set_received(self.id, None);
        }
    }

    /// As [`TakenJob::is_held`](crate::TakenJob::is_held).
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.driver.as_ref().is_some_and(|it| it.inner.lock().state.is_held(it.now(), self.id))
    }
}

fn hold(node: &Node, taking: &Arc<Taking>, jobs: Vec<(usize, Box<Delivery>)>) -> Vec<(usize, Run)> {
    let mut drivers: OrdMap<usize, Arc<Driver>> = OrdMap::new();
    let mut runs = Vec::with_capacity(jobs.len());
    for (queue, delivery) in jobs {
        let driver = drivers.entry(queue).or_insert_with(|| new_driver(node, &delivery));
        let terms = terms_of(&delivery, true);
        let until = terms.until.clone();
        let id = driver.inner.lock().state.hold(driver.now(), terms);
        let (driver, node) = (Some(Arc::clone(driver)), node.clone());
        runs.push((queue, Run { driver, id, delivery, until, node, attempt: OnceLock::new() }));
    }
    for driver in drivers.into_values() {
        taking.hold(|holder| {
            driver.inner.lock().on_end = Some(Box::new(move |_| drop(holder)));
            let work = WorkLoop(Arc::clone(&driver));
            move || work.abort()
        });
        driver.step(State::on_timer);
        node.spawn(Timer(driver).run());
    }
    runs
}

fn new_driver(node: &Node, delivery: &Delivery) -> Arc<Driver> {
    let token = &delivery.claimed.token;
    let name = String::from_utf8_lossy(&token.topic).into_owned();
    let proc: Proc = node.topic(&name).existing_proc(&String::from_utf8_lossy(&token.name));
    let plan = Plan {
        slots: 0,
        is_shared: true,
        max_run_time: Some(Duration::MAX),
        outlasts_cancellation: false,
        is_bridge: true,
        is_taken: true,
        timeout: node.inner.shared.options.deadline,
    };
    let (node, lanes) = (node.clone(), vec![vec![proc]]);
    let prepared =
        Prepared { node, name, lanes, count: 1, outputs: Vec::new(), plan, is_queue: true };
    prepared.into_driver(Box::new(drop), None)
}
