//! A workload that writes and deletes large values while the members compact their storage. It runs
//! alongside a test's main workload.

use std::collections::BTreeMap;
use std::time::Duration;

use libring::{Error, Node};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::WAIT_TIMEOUT;

/// A client that deletes all but its latest few values, and asks one member after another to
/// compact.
#[derive(Debug)]
pub struct Churn {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Outcome>,
}

/// The results of the calls of a [`Churn`].
#[derive(Debug, Default)]
pub struct Outcome {
    /// Whether each value must exist. A value is not listed if its last put or delete failed.
    exists: BTreeMap<u64, bool>,
    compactions: usize,
}

impl Churn {
    /// Starts the client.
    #[must_use]
    pub fn start(runtime: &Runtime, client: &Node) -> Self {
        let (stop, stopped) = oneshot::channel();
        let client = client.clone();
        let task = runtime.spawn(async move {
            let mut outcome = Outcome::default();
            tokio::select! {
                () = write(&client, &mut outcome.exists) => {}
                () = compact(&client, &mut outcome.compactions) => {}
                _ = stopped => {}
            }
            outcome
        });
        Self { stop, task }
    }

    /// Stops the client.
    ///
    /// # Panics
    /// When the client has panicked.
    #[must_use]
    pub fn stop(self, runtime: &Runtime) -> Outcome {
        drop(self.stop);
        runtime.block_on(self.task).expect("the client does not panic")
    }
}

impl Outcome {
    /// Reads all values back, and compares them with the acknowledged puts and deletes.
    ///
    /// # Panics
    /// When a value is lost or changed, a deleted one is back, or nothing was tested.
    pub async fn check(&self, client: &Node) {
        let partition = client.partition(PARTITION).with_deadline(WAIT_TIMEOUT);
        for (&number, &exists) in &self.exists {
            let found = partition.get(number.to_string()).await;
            let found = found.unwrap_or_else(|e| panic!("large value {number}: {e}"));
            let is_right = found.map(|found| found.value.to_vec()) == exists.then(|| value(number));
            assert!(is_right, "large value {number} is wrong; it must exist: {exists}");
        }
        eprintln!("{} large values, {} compactions", self.exists.len(), self.compactions);
        assert!(!self.exists.is_empty() && self.compactions > 0, "{self:?}");
    }
}

/// A value that begins with `number`, and is large enough to be stored separately from its key.
#[must_use]
pub fn value(number: u64) -> Vec<u8> {
    number.to_be_bytes().repeat(8200)
}

async fn write(client: &Node, exists: &mut BTreeMap<u64, bool>) {
    let partition = client.partition(PARTITION);
    for number in 0..u64::MAX {
        if partition.put(number.to_string(), value(number)).await.is_ok() {
            exists.insert(number, true);
        }
        // A put that has failed may still take effect, so its key is left alone.
        if let Some(old) = number.checked_sub(KEPT)
            && exists.remove(&old).is_some()
            && partition.delete(old.to_string()).await.is_ok()
        {
            exists.insert(old, false);
        }
        tokio::time::sleep(WRITE_PAUSE).await;
    }
}

async fn compact(client: &Node, compactions: &mut usize) {
    for member in client.members().iter().cycle() {
        let compaction = tokio::time::timeout(COMPACT_WAIT, client.compact(member.id, |_| ()));
        // A compaction fails when the member is down.
        let ended: Option<Result<_, Error>> = compaction.await.ok();
        *compactions += usize::from(ended.is_some_and(|ended| ended.is_ok()));
        tokio::time::sleep(COMPACT_PAUSE).await;
    }
}

const PARTITION: &str = "large";
const KEPT: u64 = 8;
/// These pauses leave most of the machine's capacity to the main workload.
const WRITE_PAUSE: Duration = Duration::from_millis(50);
const COMPACT_PAUSE: Duration = Duration::from_millis(200);
const COMPACT_WAIT: Duration = Duration::from_secs(3);
