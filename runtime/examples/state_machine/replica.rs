//! Replicates any deterministic state machine. A topic orders the commands, and each replica
//! applies all of them to its own copy. A replica can run on a member or on a client, and stores
//! nothing: after a restart, it loads the newest snapshot and applies the commands that follow.
//!
//! # Limits
//!
//! - The topic remembers a command's id for [`DEDUPE_WINDOW`]. A later retry is a new command.
//! - The state and one snapshot must fit in memory. A replica applies nothing while it encodes one.
//! - A replica stops at a command that it cannot decode, because skipping it would diverge. Upgrade
//!   all replicas before you send a new kind of command.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error;
use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use libring::errors::TopicError;
use libring::{Bytes, CommitOptions, Json, Node, Offset, Position, Topic};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::snapshots::{Snapshot, Snapshots};

/// The application. Its `default` is the state before the first command.
pub(crate) trait StateMachine: Default {
    type Command: Serialize + DeserializeOwned;
    type Output: Clone + Serialize + DeserializeOwned;

    /// Applies a command. The new state and the output must depend only on the old state and the
    /// command, and not on a clock, a random number or the order of a `HashMap`. If a command needs
    /// the time, its caller puts the time into it.
    fn apply(&mut self, command: Self::Command) -> Self::Output;

    /// Encodes the whole state.
    fn snapshot(&self) -> Bytes;

    /// Decodes the result of `snapshot`.
    fn restore(snapshot: &[u8]) -> Result<Self, Box<dyn Error + Send + Sync>>;
}

/// One copy of a state machine. Its calls make progress only while [`Replica::run`] runs. To call
/// it from several tasks, put it into an `Arc`.
pub(crate) struct Replica<M: StateMachine> {
    commands: Topic,
    snapshots: Snapshots,
    settings: Settings,
    state: Mutex<State<M>>,
    /// Notified when `state.applied` grows.
    advanced: Notify,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    /// The number of commands between two snapshots. At least 1.
    pub(crate) snapshot_interval: u64,
    /// The size of the values into which a snapshot is split. From 1 byte to 8 MiB.
    pub(crate) chunk_bytes: usize,
    /// The number of recent commands whose outputs are kept for their callers.
    pub(crate) outputs_max: usize,
}

struct State<M: StateMachine> {
    machine: M,
    /// The number of commands that `machine` reflects, which is also the `seq` of the next one.
    applied: u64,
    /// The outputs of the latest commands, by `seq`. They are part of a snapshot, because a restore
    /// may skip a command whose caller still waits, or will retry.
    outputs: BTreeMap<u64, M::Output>,
    restores: u64,
}

#[derive(Debug)]
pub(crate) enum ReplicaError {
    /// A command may have been committed, and is safe to repeat with the same id.
    TimedOut,
    /// The command was applied, but more than `outputs_max` commands ago.
    OutputExpired,
    Restore(Box<dyn Error + Send + Sync>),
    Ring(libring::Error),
}

impl<M: StateMachine> Replica<M> {
    /// All replicas with the same `name` have the same state.
    pub(crate) fn new(node: &Node, name: &str, settings: Settings) -> Self {
        // The prefix `{name}` puts the topic into the shard of the partition `name`.
        let commands = node.topic(&format!("{{{name}}}commands"));
        let snapshots = Snapshots::new(node, name, &commands);
        let state = Mutex::new(State::new());
        Self { commands, snapshots, settings, state, advanced: Notify::new() }
    }

    /// Commits a command, and returns its output. Calls with the same `id`, on any replicas, apply
    /// the command once and return the same output.
    pub(crate) async fn execute(
        &self,
        id: &str,
        command: &M::Command,
    ) -> Result<M::Output, ReplicaError> {
        let body = Json(command).to_bytes()?;
        let options = CommitOptions::new().dedupe(id.to_owned()).dedupe_window(DEDUPE_WINDOW);
        with_timeout(async {
            // A duplicate returns the position of the original, even if that has been trimmed.
            let commit = || self.commands.commit_with(body.clone(), options.clone());
            let seq = retry(commit).await?.ids[0].seq;
            self.wait_until_applied(seq + 1).await;
            self.state().outputs.get(&seq).cloned().ok_or(ReplicaError::OutputExpired)
        })
        .await
    }

    /// Reads the state linearizably: it reflects every command that was committed before this call.
    /// This is Raft's read index (section 6.4 of Ongaro's dissertation), and writes nothing.
    pub(crate) async fn read<T>(&self, query: impl FnOnce(&M) -> T) -> Result<T, ReplicaError> {
        with_timeout(async {
            let committed = match retry(|| self.commands.status()).await {
                Ok(status) => status.info.last.seq + 1,
                Err(libring::Error::Topic(TopicError::NoTopic)) => 0,
                Err(error) => return Err(error.into()),
            };
            self.wait_until_applied(committed).await;
            Ok(query(&self.state().machine))
        })
        .await
    }

    /// The number of commands that this replica reflects.
    pub(crate) fn applied(&self) -> u64 {
        self.state().applied
    }

    /// The number of snapshots that this replica has loaded.
    pub(crate) fn restores(&self) -> u64 {
        self.state().restores
    }

    /// Applies commands and takes snapshots. It waits through outages, and returns only after a
    /// permanent error.
    pub(crate) async fn run(&self) -> ReplicaError {
        tokio::select! {
            biased; // A simulation cannot replay a random order.
            error = self.follow() => error,
            never = self.take_snapshots() => match never {},
        }
    }

    /// Like [`Replica::run`], but leaves the snapshots to other replicas.
    pub(crate) async fn follow(&self) -> ReplicaError {
        loop {
            if let Err(error) = self.restore().await {
                return error;
            }
            if let Err(error) = self.apply_until_gap().await {
                return error.into();
            }
        }
    }

    /// Loads the newest snapshot, if it is ahead of this replica.
    async fn restore(&self) -> Result<(), ReplicaError> {
        let Some(snapshot) = retry(|| self.snapshots.load_after(self.applied())).await? else {
            return Ok(());
        };
        self.state().restore(&snapshot).map_err(ReplicaError::Restore)?;
        self.advanced.notify_waiters();
        Ok(())
    }

    /// Applies commands as they are committed. Returns `Ok` if the next one has been trimmed.
    async fn apply_until_gap(&self) -> Result<(), libring::Error> {
        let offset = match self.applied().checked_sub(1) {
            Some(last) => Offset::After(Position::Seq(last)),
            None => Offset::All,
        };
        let mut tail = retry(|| self.commands.tail(offset)).await?;
        loop {
            // `Offset::All` begins at the oldest record that is left, and reports no gap before it.
            let record = match tail.next().await {
                Ok(Some(record)) if record.id.seq == self.applied() => record,
                Ok(_) | Err(libring::Error::Topic(TopicError::Collected)) => return Ok(()),
                Err(error) => return Err(error),
            };
            let Json(command) = Json::from_bytes(&record.body)?;
            self.state().apply(command, self.settings.outputs_max);
            self.advanced.notify_waiters();
        }
    }

    async fn take_snapshots(&self) -> Infallible {
        let mut newest = 0;
        loop {
            self.wait_until_applied(newest + self.settings.snapshot_interval).await;
            match self.take_snapshot().await {
                Ok(applied) => newest = applied,
                // Without a snapshot, the topic grows, but commands and reads still work.
                Err(error) => {
                    eprintln!("a snapshot failed, and will be retried: {error}");
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Saves a snapshot, unless another replica has just done so, and trims the topic. Returns the
    /// number of commands in the newest snapshot.
    async fn take_snapshot(&self) -> Result<u64, libring::Error> {
        let Settings { snapshot_interval, chunk_bytes, .. } = self.settings;
        let mut writer = self.snapshots.lock().await?;
        if self.applied() >= writer.newest() + snapshot_interval {
            let snapshot = self.state().snapshot()?;
            writer.save(&snapshot, chunk_bytes).await?;
        }
        // The previous writer may have crashed before this step, so it runs in either case. The
        // records that stay let a replica that is slightly behind catch up without a restore.
        writer.trim(snapshot_interval).await?;
        Ok(writer.newest())
    }

    async fn wait_until_applied(&self, count: u64) {
        loop {
            let advanced = self.advanced.notified(); // before the check, so that no wakeup is lost
            if self.applied() >= count {
                return;
            }
            advanced.await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State<M>> {
        self.state.lock().expect("the state machine does not panic")
    }
}

impl<M: StateMachine> State<M> {
    fn new() -> Self {
        Self { machine: M::default(), applied: 0, outputs: BTreeMap::new(), restores: 0 }
    }

    fn apply(&mut self, command: M::Command, outputs_max: usize) {
        let output = self.machine.apply(command);
        self.outputs.insert(self.applied, output);
        self.applied += 1;
        while self.outputs.len() > outputs_max {
            self.outputs.pop_first();
        }
    }

    /// Encodes the outputs as one line of JSON, which the machine's own bytes follow.
    fn snapshot(&self) -> Result<Snapshot, libring::Error> {
        let mut bytes = Vec::from(Json(&self.outputs).to_bytes()?);
        bytes.push(b'\n');
        bytes.extend_from_slice(&self.machine.snapshot());
        Ok(Snapshot { applied: self.applied, bytes })
    }

    fn restore(&mut self, snapshot: &Snapshot) -> Result<(), Box<dyn Error + Send + Sync>> {
        let bytes = &snapshot.bytes;
        let newline = bytes.iter().position(|&byte| byte == b'\n').ok_or("it has no outputs")?;
        let Json(outputs) = Json::from_bytes(&bytes[..newline])?;
        let machine = M::restore(&bytes[newline + 1..])?;
        *self = Self { machine, applied: snapshot.applied, outputs, restores: self.restores + 1 };
        Ok(())
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self { snapshot_interval: 10_000, chunk_bytes: 1 << 20, outputs_max: 10_000 }
    }
}

impl fmt::Display for ReplicaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TimedOut => f.write_str("timed out: repeat the call, a command with the same id"),
            Self::OutputExpired => {
                f.write_str("the command was applied, but its output has expired: read the state")
            }
            Self::Restore(error) => write!(f, "the snapshot cannot be decoded: {error}"),
            Self::Ring(error) => error.fmt(f),
        }
    }
}

impl Error for ReplicaError {}

impl From<libring::Error> for ReplicaError {
    fn from(error: libring::Error) -> Self {
        Self::Ring(error)
    }
}

/// Repeats an idempotent call until it succeeds or fails permanently.
async fn retry<T, F>(call: impl Fn() -> F) -> Result<T, libring::Error>
where
    F: Future<Output = Result<T, libring::Error>>,
{
    loop {
        match call().await {
            Err(error) if error.is_retryable() || error.is_outcome_unknown() => {
                sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}

async fn with_timeout<T>(
    call: impl Future<Output = Result<T, ReplicaError>>,
) -> Result<T, ReplicaError> {
    tokio::select! {
        // The timer comes first, so that a process that was paused does not retry a commit after
        // the topic has forgotten its id.
        biased;
        () = sleep(CALL_TIMEOUT) => Err(ReplicaError::TimedOut),
        result = call => result,
    }
}

const DEDUPE_WINDOW: Duration = Duration::from_secs(600);
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(200);
