//! A damaged member that replaces itself; see `docs/internals/replacement.md`.
//!
//! Invariants:
//! 1. Nothing is moved unless every group commits without this member.
//! 2. Nothing is deleted until every group has all its voters again.
//! 3. A replacement never bootstraps a cluster, and joins only the one that it has checked.
//! 4. A directory has at most one replacement a day.
//!
//! | module | contents |
//! |---|---|
//! | `damage` | whose files are damaged |
//! | `checks` | the decisions, without I/O |
//! | `survey` | the queries to the other members |
//! | `cleanup` | the task that deletes the old files |
//! | [`crate::data_dir::replacement`] | the steps on the disk |

mod checks;
mod cleanup;
mod damage;
mod survey;

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use ring_core::ids::MemberId;
use ring_core::registry::genesis::Genesis;
use tokio::runtime::Handle;

use self::checks::{Damaged, Local, Marks};
use super::Node;
use super::opening::reason_of_wait;
use super::report::{Code, Replacement};
use super::threads::{Startup, Threads};
use crate::data_dir::host_file::HostFile;
use crate::data_dir::replacement::{self, Record};
use crate::data_dir::{Directory, peers, quarantine};
use crate::error::obstacle::ReplacementObstacle as Obstacle;
use crate::error::open::OpenError;
use crate::options::{Data, Options};
use crate::state::replaced::{OldFiles, Replaced};
use crate::state::{Base, Shared};
use crate::sys::time;
use crate::wal::space;

/// Called repeatedly while a start checks the cluster. A break ends the start.
pub(crate) type OnCheck = Box<dyn Fn() -> ControlFlow<()> + Send>;

/// A start that has failed, and may replace its member.
pub(super) struct Attempt<'a> {
    pub(super) base: &'a Base,
    pub(super) directory: &'a Directory,
    pub(super) executor: &'a Handle,
    pub(super) has_left: bool,
    pub(super) on_check: Option<OnCheck>,
}

impl Attempt<'_> {
    /// Begins a replacement if `error` is damage and all checks pass. Otherwise returns the error
    /// with the failed check, or [`OpenError::Closed`] if the start was cancelled.
    pub(super) fn begin(&self, error: OpenError) -> Result<(), OpenError> {
        if !error.is_damage() {
            return Err(error);
        }
        let (record, genesis) = match self.check(error.problem())? {
            Ok(checked) => checked,
            Err(obstacle) => return Err(OpenError::NotReplaced { damage: error.into(), obstacle }),
        };
        let birth = getrandom::u64().map_err(|e| OpenError::System(io::Error::other(e)))?;
        replacement::begin(self.directory, &record, genesis, birth.max(1))?;
        tracing::warn!(
            target: "libring::health",
            "member {:?} replaces itself, and keeps its old files in {} until it has copied its \
             replicas; check its disk: {}",
            self.base.options.name,
            replacement::folder(self.directory.path()).display(),
            record.cause
        );
        Ok(())
    }

    /// Runs all checks. Returns the record of the replacement, and the cluster to join.
    fn check(&self, cause: String) -> Result<Result<(Record, Genesis), Obstacle>, OpenError> {
        if let Err(obstacle) = self.local().check() {
            return Ok(Err(obstacle));
        }
        tracing::warn!("{cause}: checking whether this member can replace itself");
        let damaged = damage::identify(&self.directory.log(), &self.base.options);
        // If the WAL names no cluster, the checks could not tell another one from this member's.
        let hosted = HostFile::read(self.directory.path()).and_then(|file| file.cluster_id);
        let cluster = hosted.filter(|_| damaged.cluster.is_none());
        let startup = Startup { cluster, ..Startup::default() };
        let client = Node::start(client_options(&self.base.options), startup)?;
        let verdict = self.executor.block_on(async {
            tokio::select! {
                biased;
                () = self.cancelled() => None,
                verdict = check_cluster(&client, &damaged) => Some(verdict),
            }
        });
        drop(client);
        Ok(verdict.ok_or(OpenError::Closed)?.and_then(|(member, genesis)| {
            // A volume may have been mounted meanwhile.
            self.local().check()?;
            let record = Record {
                at_ms: self.base.clock.wall_ms(),
                cluster: genesis.cluster.to_string(),
                member,
                is_identified: damaged.birth.is_some(),
                cause,
            };
            Ok((record, genesis))
        }))
    }

    fn local(&self) -> Local {
        let (dir, options) = (self.directory.path(), &self.base.options);
        let now_ms = self.base.clock.wall_ms();
        Local {
            has_seeds: !seeds(options).is_empty(),
            has_transport: options.transport.is_some(),
            has_left: self.has_left,
            has_forgotten: quarantine::may_exist(dir),
            last_age_ms: replacement::last(dir).map(|last| last.at_ms.abs_diff(now_ms)),
            record: replacement::record_path(dir),
            folder: replacement::has_folder(dir).then(|| replacement::folder(dir)),
            immovable: replacement::find_immovable(dir),
            has_empty_store: replacement::has_empty_store(dir),
            data_bytes: replacement::data_bytes(dir),
            space: space::measure(dir),
        }
    }

    async fn cancelled(&self) {
        while self.on_check.as_ref().is_none_or(|on_check| on_check().is_continue()) {
            time::sleep(PAUSE).await;
        }
    }
}

/// Returns a `map_err` adapter for a failed start with these options. It advises no replacement to
/// a member whose options and WAL name no peer.
pub(super) fn suit_remedy(options: &Options) -> impl FnOnce(OpenError) -> OpenError + use<> {
    let unseeded = seeds(options).is_empty().then(|| options.data.clone());
    move |mut error| {
        let has_remedy = error.remedy().is_some() || matches!(error, OpenError::NotReplaced { .. });
        if let Some(Data::Dir(dir)) = unseeded
            && has_remedy
            && peers::are_listed(&dir) != Some(true)
        {
            error.suit_sole_member();
        }
        error
    }
}

/// Publishes the directory's last replacement, if any, and deletes its old files in time.
pub(super) fn follow(threads: &Threads, shared: &Arc<Shared>, directory: &Directory) {
    let dir = directory.path();
    let (Some(disk), Some(record)) = (&shared.disk, replacement::last(dir)) else { return };
    let has_files = replacement::has_folder(dir);
    let old_files = if has_files { OldFiles::Needed } else { OldFiles::Deleted };
    *disk.replaced.lock() = Some(Replaced { record: record.clone(), old_files });
    let requests = Arc::clone(&threads.requests);
    threads.spawn(cleanup::run(Arc::clone(shared), requests, dir.into(), record));
}

/// The last replacement, for the response to `monitoring/info`.
pub(crate) fn report(shared: &Shared) -> Option<Replacement> {
    let disk = shared.disk.as_ref()?;
    let Replaced { record, old_files } = disk.replaced.lock().clone()?;
    Some(Replacement {
        age_ms: shared.clock.wall_ms().saturating_sub(record.at_ms),
        cause: record.cause,
        old_files: Code::Known(old_files),
        folder: replacement::folder(&disk.root).to_string_lossy().into(),
    })
}

/// Repeats the checks until they pass, or the deadline of calls is over.
async fn check_cluster(client: &Node, damaged: &Damaged) -> Result<(MemberId, Genesis), Obstacle> {
    let (shared, began) = (&client.inner.shared, time::now());
    let (mut marks, mut last) = (Marks::default(), None);
    while time::now() - began < shared.options.deadline {
        let survey = survey::take(shared, &client.inner.requests).await;
        match (survey.map(|it| it.check(damaged, &mut marks)), shared.events.genesis()) {
            (Some(Ok(member)), Some(genesis)) => return Ok((member, genesis.clone())),
            (Some(Err(obstacle)), _) => last = Some(obstacle),
            (Some(Ok(_)) | None, _) => {}
        }
        time::sleep(PAUSE).await;
    }
    Err(last.unwrap_or_else(|| Obstacle::Unreachable(reason_of_wait(shared))))
}

fn client_options(member: &Options) -> Options {
    Options {
        name: Options::default().name,
        client: true,
        data: Data::Memory,
        join: seeds(member),
        members: Vec::new(),
        expect: None,
        listen: None,
        advertise: None,
        metrics: None,
        // The keys of a secret are issued again, for a client.
        keys: member.keys.clone().filter(|_| member.secret.is_none()),
        ..member.clone()
    }
}

/// The configured addresses of the other members.
fn seeds(options: &Options) -> Vec<String> {
    let own = [options.reached_at(), options.listen.as_deref()];
    let listed = options.members.iter().filter(|(name, _)| *name != options.name);
    let all = listed.map(|(_, address)| address).chain(&options.join);
    all.filter(|address| !own.contains(&Some(address))).cloned().collect()
}

/// The time between two rounds of checks.
const PAUSE: Duration = Duration::from_millis(100);
