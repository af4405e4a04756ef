//! Checks that the commands that a job costs do not grow with the number of idle workers (check
//! HERD). In the healthy cluster, a worker waits on every node while single jobs are added.

use bytes::Bytes;
use ring_core::shard::command::{Command, Outcome};

use super::{Checked, violated};
use crate::coverage::{CoveragePoint, Reached};

/// The measurements of one run.
#[derive(Debug, Default)]
pub(crate) struct JobCosts {
    /// The topic whose job is being measured, and the steps of its workers so far.
    open: Option<(Bytes, u64)>,
    /// The steps for each measured job.
    steps: Vec<u64>,
    reached: Reached,
}

impl JobCosts {
    /// Call it before a job is added to a queue whose workers are all idle.
    pub(crate) fn begin(&mut self, topic: &Bytes) {
        self.open = Some((topic.clone(), 0));
    }

    /// Call it when all workers have had time to respond to that job.
    pub(crate) fn end(&mut self) {
        self.steps.extend(self.open.take().map(|(_, steps)| steps));
    }

    /// Checks that most jobs cost one `Take`. That number may double for each of the `heartbeats`
    /// that fit into the time of a `Take`. A transfer of leadership may make single jobs cost more.
    pub(crate) fn check(&mut self, workers: u64, heartbeats: u64) -> Checked {
        let steps_max = 1 << heartbeats.min(32);
        let steps = std::mem::take(&mut self.steps);
        self.reached.add_if(CoveragePoint::JobCostChecked, workers > steps_max);
        if 2 * steps.iter().filter(|steps| **steps > steps_max).count() > steps.len() {
            let problem =
                format!("{workers} idle workers wrote {steps:?} commands to take single jobs");
            return violated("HERD", format!("{problem}, instead of at most {steps_max}"));
        }
        Ok(())
    }

    pub(super) fn count(&mut self, commands: &[(Command<Bytes>, Outcome)]) {
        let Some((measured, steps)) = &mut self.open else { return };
        for (command, _) in commands {
            *steps +=
                u64::from(matches!(command, Command::Proc { topic, .. } if topic == measured));
        }
    }

    pub(super) fn reached(&self) -> &Reached {
        &self.reached
    }
}
