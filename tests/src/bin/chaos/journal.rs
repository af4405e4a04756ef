//! What the programs of a run have seen, in the order in which it happened. The suites of all
//! languages write this format.
//!
//! A *life* is the time for which a program has one node open. Ids, values and jobs are numbers
//! that are unique in the run. Times are virtual milliseconds.

use std::sync::{Arc, Mutex};

use libring::Error;
use libring::simulation::Sim;
use serde::Deserialize;

#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Entry {
    pub(crate) at: u64,
    #[serde(flatten)]
    pub(crate) event: Event,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub(crate) enum Event {
    /// A call begins. Its id is also the value, element or job that it writes.
    Call { id: u64, call: Call },
    /// A call has succeeded.
    Ok { id: u64, result: Vec<Vec<u64>> },
    /// A call has failed, and its error says whether it may have had an effect.
    Failed {
        id: u64,
        is_unknown: bool,
        #[expect(dead_code, reason = "for reports")]
        error: String,
    },
    /// A watch has reported a put.
    Change { watch: u64, revision: u64, value: u64 },
    /// A program has received a lease on the only permit of a name, or has read its `left` again.
    Held { id: u64, life: u64, name: String, token: u64, left: u64 },
    /// The program no longer relies on the lease.
    Released { id: u64 },
    /// The program is about to close its node. From here on, a lease promises only the moment at
    /// which its `left` is read.
    Closing { life: u64 },
    /// An observer has reported the leader with this token.
    Observed { token: u64 },
    /// A handler has received a request.
    Handled { request: u64 },
    /// A processor's handler begins. `charged` is the job's number of failed attempts.
    Run { id: u64, life: u64, job: u64, charged: u64 },
    /// The handler has ended.
    Ran { id: u64 },
    /// A queue's handler begins.
    Attempt(Attempt),
    /// The handler is about to complete its job, or to make it dead.
    Finishing { claim: u64 },
    /// The handler postpones its job.
    Postponed { claim: u64 },
    /// The results of a queue at the end: the `seq` and the claim of each effect, and the `seq` of
    /// each dead job.
    Outcomes { effects: Vec<(u64, u64)>, dead: Vec<u64> },
    /// From here on the only faults are clean closes and stalled applications.
    Calm,
    /// The bodies in the output topic at the end.
    Output { jobs: Vec<u64> },
}

#[derive(Clone, Copy, Debug, Deserialize)]
pub(crate) struct Attempt {
    /// The number of the claim. The shard grants claims in the order of their numbers.
    pub(crate) claim: u64,
    /// The second part of the job's id.
    pub(crate) seq: u64,
    /// The call that has added the job, unless a schedule has.
    pub(crate) call: Option<u64>,
    /// The time for which a schedule has added the job.
    pub(crate) occurrence: Option<u64>,
    /// The job's number of failed attempts.
    pub(crate) charged: u64,
}

/// The comments give each call's result.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Call {
    /// `[[revision]]`
    Put(u64),
    /// `[[value, revision]]`, or `[]` if the key is absent
    Get(u64),
    /// Reads both lists, and appends to the second in one transaction. The lists as they were read.
    Append(u64, u64),
    /// Whether the request is sent at most once. `[]`
    Request(bool),
    /// `[]`
    Commit,
    /// Adds a job to a queue. Each key is ordered. `[[seq]]`
    Add { key: Option<u64>, is_delayed: bool },
}

/// The number of handlers that a processor may run at once.
pub(crate) const CONCURRENCY: usize = 2;

/// Records the events of a run. Clones share them.
#[derive(Clone)]
pub(crate) struct Journal {
    pub(crate) sim: Sim,
    state: Arc<Mutex<(u64, Vec<Entry>)>>,
}

/// Records an event when it is dropped.
pub(crate) struct Finally(pub(crate) Journal, pub(crate) Event);

impl Journal {
    pub(crate) fn new(sim: Sim) -> Self {
        Self { sim, state: Arc::default() }
    }

    pub(crate) fn next_id(&self) -> u64 {
        let (last, _) = &mut *self.state.lock().unwrap();
        *last += 1;
        *last
    }

    pub(crate) fn record(&self, event: Event) {
        let at = self.sim.now().as_millis().try_into().unwrap();
        self.state.lock().unwrap().1.push(Entry { at, event });
    }

    /// Performs and records a call. Returns whether it has succeeded.
    pub(crate) async fn call(
        &self,
        call: Call,
        perform: impl AsyncFnOnce(u64) -> Result<Vec<Vec<u64>>, Error>,
    ) -> bool {
        let id = self.next_id();
        self.record(Event::Call { id, call });
        let result = perform(id).await;
        let is_ok = result.is_ok();
        self.record(match result {
            Ok(result) => Event::Ok { id, result },
            Err(error) => Event::Failed {
                id,
                is_unknown: error.is_outcome_unknown(),
                error: error.to_string(),
            },
        });
        is_ok
    }

    pub(crate) fn entries(&self) -> Vec<Entry> {
        self.state.lock().unwrap().1.clone()
    }
}

impl Drop for Finally {
    fn drop(&mut self) {
        self.0.record(self.1.clone());
    }
}
