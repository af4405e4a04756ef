//! The calls of one read. A reader lives in the process of its node, and so ends with it.

use std::sync::Arc;
use std::time::Duration;

use ring_core::call::{Action, Failure, Reply};
use ring_core::error::Refused;
use ring_core::ids::CursorId;
use ring_core::ordered::OrdSet;
use ring_core::reader::Reader;

use crate::world::Sim;
use crate::world::call::{Ask, Ended, Pending};

/// Makes calls on one partition, through one process.
pub(super) struct Connection {
    sim: Arc<Sim>,
    pub(super) machine: usize,
    /// The number of the machine's starts. A later process would reuse the ids of cursors.
    starts: u64,
    partition: String,
    timeout: Duration,
    /// The cursors that the reader has received, and has neither continued nor closed.
    cursors: OrdSet<CursorId>,
}

/// The result of a call, as a driver sees it.
pub(super) enum Outcome {
    Reply(Reply),
    /// The snapshot of a scan is gone.
    Interrupted,
    /// The call may succeed if it is repeated.
    Transient,
    /// The read cannot continue.
    Fatal,
}

impl Connection {
    pub(super) fn new(sim: &Arc<Sim>, machine: usize, partition: &str, timeout: Duration) -> Self {
        Self {
            sim: Arc::clone(sim),
            machine,
            starts: sim.machines[machine].inbox.starts(),
            partition: partition.to_owned(),
            timeout,
            cursors: OrdSet::new(),
        }
    }

    /// Makes the next call of a reader.
    pub(super) async fn next(&mut self, reader: &impl Reader) -> Outcome {
        match self.submit(reader.action(), reader.wait()) {
            Some(call) => self.on_ended(call.await),
            None => Outcome::Fatal,
        }
    }

    /// Submits a call that a replica may hold for `wait`, unless the process has ended.
    pub(super) fn submit(&mut self, action: Action, wait: Duration) -> Option<Pending> {
        if let Action::ScanNext { cursor, .. } | Action::ScanClose { cursor } = &action {
            self.cursors.remove(cursor);
        }
        let ask = Ask { timeout: self.timeout + wait, partition: self.partition.clone(), action };
        self.is_open().then(|| self.sim.machines[self.machine].inbox.call(ask))
    }

    pub(super) fn on_ended(&mut self, ended: Ended) -> Outcome {
        match ended {
            Ended::Answered(Ok(reply)) => {
                if let Reply::Page { cursor: Some(cursor), .. } = reply {
                    self.cursors.insert(cursor);
                }
                Outcome::Reply(reply)
            }
            Ended::Answered(Err(Failure::Interrupted)) => Outcome::Interrupted,
            Ended::Answered(Err(Failure::Deadline | Failure::Locked))
            | Ended::Refused(Refused::Full { .. }) => Outcome::Transient,
            Ended::Answered(Err(_)) | Ended::Refused(_) | Ended::Lost { .. } => Outcome::Fatal,
        }
    }

    /// Submits the reader's last actions, which must release all its snapshots.
    pub(super) fn close(mut self, actions: impl IntoIterator<Item = Action>) {
        for action in actions {
            self.submit(action, Duration::ZERO);
        }
        if let Some(cursor) = self.cursors.first() {
            let problem = format!("a read of {} never releases {cursor:?}", self.partition);
            self.sim.oracle(|oracle| oracle.fail("READER", problem));
        }
    }

    fn is_open(&self) -> bool {
        let machine = &self.sim.machines[self.machine];
        let state = machine.state();
        machine.inbox.starts() == self.starts && !state.left && !state.lost
    }
}
