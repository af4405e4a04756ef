//! Three members with the option, and a client that keeps writing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use libring::{Data, Node, Options, Range, Secret};
use tests::members::Members;
use tests::program::Exit;
use tests::recovery::wait_recovered;
use tests::wait::until;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

pub(super) struct Cluster {
    pub(super) setup: Setup,
    /// The first member of [`Setup::Shared`], which runs in this process.
    shared: Option<Node>,
    client: Node,
    writer: JoinHandle<()>,
    /// The keys below this number are acknowledged.
    acknowledged: Arc<AtomicU64>,
    pub(super) runtime: Runtime,
    pub(super) members: Members,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setup {
    /// `members`.
    List,
    /// `join` with `expect`.
    Expect,
    /// `members` and a secret.
    Secret,
    /// `members` and TLS keys.
    Keys,
    /// `members`, of which the first is shared.
    Shared,
}

impl Cluster {
    pub(super) fn start(setup: Setup) -> Self {
        let members = match setup {
            Setup::Expect => Members::expecting(3, 3, SHARDS).replaced_after("5m"),
            Setup::Keys => Members::new(3, SHARDS).with_keys(),
            Setup::List | Setup::Secret | Setup::Shared => Members::new(3, SHARDS),
        };
        let timers = ["--election-timeout", "250ms", "--probe-interval", "250ms"];
        let mut members = members.with_args(&timers).with_metrics();
        members.set_env("RING_REPLACE_IF_DAMAGED", "true");
        let mut options = members.client_options(&[0, 1, 2]);
        if setup == Setup::Secret {
            let path = members.dir().join("secret");
            fs::write(&path, "5f0c3b6e9a1d4c7f8e2b5a6d9c0f3e1b").expect("the folder is writable");
            options.secret = Some(Secret::read(&path).expect("the secret is valid"));
            members = members.with_args(&["--secret-file", &path.to_string_lossy()]);
        }
        members.start_all();
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().expect("a runtime starts");
        let client = runtime.block_on(members.client_with(options));
        let acknowledged = Arc::new(AtomicU64::new(0));
        let writer = runtime.spawn(write(client.clone(), Arc::clone(&acknowledged)));
        let mut cluster =
            Self { setup, shared: None, client, writer, acknowledged, runtime, members };
        if setup == Setup::Shared {
            cluster.members.stop(0);
            cluster.start_member(0).expect("the member starts");
        }
        cluster.check_sound();
        cluster
    }

    pub(super) fn shared_options(&self) -> Options {
        let members = (0..3).map(|k| (self.members.name(k), self.members.address(k))).collect();
        let (name, data) = (self.members.name(0), Data::Dir(self.members.data(0)));
        let mut options = Options { name, members, data, ..Options::default() };
        options
            .timers
            .set_election_timeout(Duration::from_millis(250))
            .expect("the timeout is valid");
        options
    }

    /// Starts a member, and returns its error unless it comes up.
    pub(super) fn start_member(&mut self, k: usize) -> Result<(), String> {
        if self.setup != Setup::Shared || k > 0 {
            let is_up = self.members.start(k).prints_before_exit(" is up: ");
            return if is_up { Ok(()) } else { Err(self.members.take(k).wait_exit().stderr) };
        }
        let opened =
            self.runtime.block_on(Node::builder(self.shared_options()).shared(true).open());
        let node = opened.map_err(|error| error.to_string())?;
        let host = || fs::read_to_string(self.members.data(0).join("HOST")).unwrap_or_default();
        let mut failure = None;
        until("the host has tried", || {
            failure = Some(host()).filter(|host| host.contains("state failed"));
            node.is_host() || failure.is_some()
        });
        self.shared = node.is_host().then_some(node);
        failure.filter(|_| self.shared.is_none()).map_or(Ok(()), Err)
    }

    pub(super) fn stop_member(&mut self, k: usize) {
        match self.shared.take_if(|_| k == 0) {
            Some(node) => self.runtime.block_on(node.close()).expect("the member closes"),
            None => self.members.stop(k),
        }
    }

    /// Stops a member, removes a file without which it cannot start, and returns its directory.
    pub(super) fn stop_and_damage(&mut self, k: usize) -> PathBuf {
        self.stop_member(k);
        fs::remove_file(self.members.data(k).join("store/current")).expect("the file exists");
        self.members.data(k)
    }

    /// Returns the number of acknowledged writes.
    pub(super) fn stop_writes(&self) -> u64 {
        self.writer.abort();
        self.acknowledged.load(Ordering::SeqCst)
    }

    pub(super) fn run(&self, words: &[&str]) -> Exit {
        let path = self.members.dir().join("secret").display().to_string();
        let secret = if self.setup == Setup::Secret { &["--secret-file", &path][..] } else { &[] };
        self.members.run(&[secret, words].concat())
    }

    /// Waits until all shards have three current voters, and checks the acknowledged writes.
    pub(super) fn check_sound(&self) {
        self.runtime.block_on(wait_recovered(&self.client, SHARDS, &NAMES));
        until("a write is acknowledged", || self.acknowledged.load(Ordering::SeqCst) > 0);
        let acknowledged = self.acknowledged.load(Ordering::SeqCst);
        self.runtime.block_on(check_writes(&self.client, acknowledged));
    }
}

async fn write(client: Node, acknowledged: Arc<AtomicU64>) {
    let mut pace = tokio::time::interval(Duration::from_millis(100));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let n = acknowledged.load(Ordering::SeqCst);
        let partition = client.partition(&format!("p{}", n % PARTITIONS));
        if partition.put(n.to_string(), value(n)).await.is_ok() {
            acknowledged.store(n + 1, Ordering::SeqCst);
        }
        pace.tick().await;
    }
}

pub(super) async fn check_writes(node: &Node, acknowledged: u64) {
    let mut found = BTreeSet::new();
    for partition in 0..PARTITIONS {
        let mut scan = node.partition(&format!("p{partition}")).scan(Range::all());
        while let Some(item) = scan.next().await.expect("the scan works") {
            let n: u64 = str::from_utf8(&item.key)
                .expect("a key is text")
                .parse()
                .expect("a key is a number");
            assert_eq!(item.value, value(n));
            found.insert(n);
        }
    }
    assert_eq!((0..acknowledged).find(|n| !found.contains(n)), None, "a write is lost");
}

fn value(n: u64) -> String {
    (1..=16).map(|k: u64| format!("{:x}", (n + k).wrapping_mul(0x9e37_79b9_7f4a_7c15))).collect()
}

/// The contents of all files below a directory, by their relative paths.
pub(super) fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).into_iter().flatten() {
        let (entry, name) =
            entry.map(|it| (it.path(), PathBuf::from(it.file_name()))).expect("it is readable");
        if entry.is_dir() {
            all.extend(files(&entry).into_iter().map(|(path, bytes)| (name.join(path), bytes)));
        } else {
            all.insert(name, fs::read(entry).expect("the file is readable"));
        }
    }
    all
}

pub(super) const NAMES: [&str; 3] = ["member-1", "member-2", "member-3"];
const SHARDS: u32 = 2;
const PARTITIONS: u64 = 4;
