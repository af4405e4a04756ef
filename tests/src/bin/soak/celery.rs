//! The program `bindings/python/tests/soak.py`, which runs Celery and checks its results. It does
//! so on the five members, and on a sole shared member of its own, which has a read cache.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use tokio::time::sleep;

use crate::Checked;
use crate::cluster::Cluster;
use crate::output::note;
use crate::wait::until;

/// The program stops its workers and exits when its input ends, so also when the soak test does.
pub(crate) struct Celery {
    child: Child,
    output: PathBuf,
    log: PathBuf,
}

impl Celery {
    pub(crate) fn start(python: &Path, cluster: &Cluster, seed: u64) -> Checked<Self> {
        let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../bindings/python/tests/soak.py");
        let [output, log] = ["celery.txt", "celery.log"].map(|name| cluster.dir().join(name));
        let create = |path: &Path| File::create(path).expect("the directory can be written");
        let mut command = Command::new(python);
        command.arg(program).arg(cluster.dir().join("celery"));
        command.args([cluster.addresses().join(","), seed.to_string()]);
        let child = command.stdin(Stdio::piped()).stdout(create(&output)).stderr(create(&log));
        let child = child.spawn().map_err(|error| format!("{}: {error}", python.display()))?;
        Ok(Self { child, output, log })
    }

    /// Waits until a check fails.
    pub(crate) async fn failure(&mut self) -> String {
        loop {
            if let Some(status) = self.exit() {
                return self.problem(status);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the tasks that were sent, and prints the program's report.
    pub(crate) async fn stop(&mut self) -> Checked {
        drop(self.child.stdin.take());
        let status = until("Celery's tasks have completed", || self.exit()).await?;
        fs::read_to_string(&self.output).expect("the output is readable").lines().for_each(note);
        if status.success() { Ok(()) } else { Err(self.problem(status)) }
    }

    fn exit(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child can be waited for")
    }

    fn problem(&self, status: ExitStatus) -> String {
        format!("the check of Celery has failed ({status}): see {}", self.log.display())
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
