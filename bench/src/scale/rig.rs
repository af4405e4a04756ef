//! The test rig of `bench scale` and `bench disk`: the member under test, its client, and shared
//! helpers that generate load and measure it.

use std::error::Error;
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::{Change, Node, Options, Partition, Range};
use ring_core::ids::len_usize;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::process::{Server, free_ports};
use crate::report::{float, median};

pub(crate) type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;
/// Each figure with its label and unit.
pub(crate) type Figures = Vec<(&'static str, f64)>;

pub(crate) struct Rig {
    /// The client.
    pub(crate) node: Node,
    /// The member processes. All later members joined through the first member.
    servers: Vec<Server>,
    launcher: Launcher,
    quick: bool,
}

impl Rig {
    pub(crate) async fn start(ring: &Path, dir: &Path, quick: bool) -> Outcome<Self> {
        let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
        let launcher = Launcher { ring: ring.into(), dir: dir.into(), address, limits: None };
        let mut server = launcher.first(false)?;
        let node = launcher.connect(&mut server).await?;
        let rig = Self { node, servers: vec![server], launcher, quick };
        rig.warm_up().await?;
        Ok(rig)
    }

    /// Kills the member and starts it again, either on its data directory or as an empty in-memory
    /// member.
    pub(super) async fn restart(&mut self, in_memory: bool) -> Outcome<()> {
        self.servers.clear();
        self.servers.push(self.launcher.first(in_memory)?);
        self.node = self.launcher.connect(&mut self.servers[0]).await?;
        self.warm_up().await
    }

    /// Restarts the member with these `--limits`, which members that are added later get too.
    pub(super) async fn set_limits(&mut self, limits: String) -> Outcome<()> {
        self.launcher.limits = Some(limits);
        self.restart(false).await
    }

    /// Adds members until the cluster has `count`.
    pub(super) async fn grow(&mut self, count: usize) -> Outcome<()> {
        for port in free_ports(count - 1)? {
            let (listen, join) = (format!("127.0.0.1:{port}"), &self.launcher.address);
            let name = format!("m{port}");
            let data = self.launcher.dir.join(&name).display().to_string();
            let flags = ["--listen", &listen, "--join", join, "--data", &data];
            self.servers.push(self.launcher.spawn(&name, &flags)?);
        }
        while self.node.members().len() < count {
            self.check()?;
            sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Waits until the shards have leaders.
    async fn warm_up(&self) -> Outcome<()> {
        self.node.topic_statuses().await?;
        Ok(())
    }

    /// The options of a further client.
    pub(super) fn client(&self) -> Options {
        self.launcher.client()
    }

    /// Fails if a member has ended.
    pub(super) fn check(&mut self) -> Result<(), String> {
        self.servers.iter_mut().try_for_each(Server::check)
    }

    /// Returns `quick` in a run with `--quick`, and `usual` otherwise.
    pub(super) fn pick<T>(&self, usual: T, quick: T) -> T {
        if self.quick { quick } else { usual }
    }

    /// Converts `seconds` to a duration, which is a hundred times shorter in a quick run.
    pub(super) fn seconds(&self, seconds: u64) -> Duration {
        Duration::from_millis(seconds * self.pick(1000, 10))
    }

    /// CPU time of all members, in microseconds.
    pub(super) fn cpu(&self) -> f64 {
        self.servers.iter().map(Server::thread_cpu).sum::<Duration>().as_secs_f64() * 1e6
    }

    /// Runs `work`, and returns the members' CPU time in µs divided by `count`.
    pub(crate) async fn cost<T, E>(
        &self,
        count: u64,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<f64, E> {
        let before = self.cpu();
        work.await?;
        Ok((self.cpu() - before) / float(count))
    }

    /// Repeats a call sequentially, and returns its median cost.
    pub(super) async fn typical<T, E>(
        &self,
        mut call: impl AsyncFnMut(u64) -> Result<T, E>,
    ) -> Result<f64, E> {
        let mut costs = Vec::new();
        for k in 0..self.pick(41, 3) {
            costs.push(self.cost(1, call(k)).await?);
        }
        Ok(median(costs))
    }

    /// The share of a core that each member uses during a wait, in percent.
    pub(crate) async fn busy(&self, wait: Duration) -> f64 {
        let (before, begin) = (self.cpu(), Instant::now());
        sleep(wait).await;
        (self.cpu() - before) / begin.elapsed().as_secs_f64() / 1e4 / self.members()
    }

    /// Waits up to 10 s for background work to end.
    pub(crate) async fn settle(&self) {
        for _ in 0..self.pick(20, 1) {
            if self.busy(self.seconds(1) / 2).await < 3.0 {
                return;
            }
        }
    }

    /// The mean resident memory of a member, in MiB.
    pub(crate) fn rss(&self) -> f64 {
        float(self.servers.iter().map(|server| server.memory().rss).sum()) / 1024.0 / self.members()
    }

    /// The peak resident memory of the first member, in MiB.
    pub(crate) fn peak_rss(&self) -> f64 {
        float(self.servers[0].peak_rss()) / 1024.0
    }

    /// MiB on disk in a directory of the first member: `store` or `log`.
    pub(crate) fn disk(&self, part: &str) -> f64 {
        float(bytes_in(&self.launcher.dir.join("data").join(part))) / float(MIB)
    }

    /// The bytes that the first member has written to the disk.
    pub(crate) fn written_bytes(&self) -> Outcome<u64> {
        Ok(self.servers[0].written_bytes().ok_or("cannot read the member's /proc/PID/io")?)
    }

    /// The number of open file descriptors of the first member.
    pub(super) fn descriptors(&self) -> Outcome<usize> {
        Ok(self.servers[0].descriptors()?)
    }

    fn members(&self) -> f64 {
        self.servers.iter().map(|_| 1.0).sum()
    }
}

struct Launcher {
    ring: PathBuf,
    dir: PathBuf,
    /// The address of the first member.
    address: String,
    limits: Option<String>,
}

impl Launcher {
    fn first(&self, in_memory: bool) -> Result<Server, String> {
        let data = format!("--data={}", self.dir.join("data").display());
        self.spawn(
            "first",
            &["--listen", &self.address, if in_memory { "--memory" } else { &data }],
        )
    }

    fn spawn(&self, name: &str, flags: &[&str]) -> Result<Server, String> {
        let ring = self.ring.display().to_string();
        let mut words = [&[&ring, "serve", "--log", "warn", "--name", name], flags].concat();
        words.extend(self.limits.iter().flat_map(|limits| ["--limits", limits]));
        Server::spawn(name, &words.into_iter().map(String::from).collect::<Vec<_>>(), &self.dir)
    }

    /// Opens a client once the member listens.
    async fn connect(&self, server: &mut Server) -> Outcome<Node> {
        let begin = Instant::now();
        while TcpStream::connect(&self.address).is_err() && begin.elapsed() < DEADLINE {
            server.check()?;
            sleep(Duration::from_millis(5)).await;
        }
        Ok(Node::open(self.client()).await?)
    }

    fn client(&self) -> Options {
        let (join, deadline) = (vec![self.address.clone()], DEADLINE);
        Options { name: String::from("bench"), client: true, join, deadline, ..Options::default() }
    }
}

/// The bytes on disk below a directory. A file that is removed during the walk counts as empty.
fn bytes_in(dir: &Path) -> u64 {
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(file) if file.is_dir() => bytes_in(&entry.path()),
        Ok(file) => file.blocks() * 512,
        Err(_) => 0,
    };
    fs::read_dir(dir).into_iter().flatten().flatten().map(size).sum()
}

/// Runs `work(0)` to `work(count - 1)`, `width` at once, and returns the results in any order.
pub(crate) async fn each<T, E, F>(
    count: u64,
    width: usize,
    work: impl Fn(u64) -> F,
) -> Outcome<Vec<T>>
where
    F: Future<Output = Result<T, E>> + Send + 'static,
    T: Send + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + Send + 'static,
{
    let (mut running, mut results) = (JoinSet::new(), Vec::new());
    let mut left = 0..count;
    loop {
        running.extend(left.by_ref().take(width - running.len()).map(&work));
        let Some(result) = running.join_next().await else { return Ok(results) };
        results.push(result?.map_err(Into::into)?);
    }
}

/// Writes the keys `name(0)` to `name(count - 1)` in batches, with values of `bytes` bytes. Deletes
/// the keys if `bytes` is `None`.
pub(super) async fn fill(
    partition: &Partition,
    count: u64,
    name: fn(u64) -> Bytes,
    bytes: Option<u64>,
) -> Outcome<()> {
    let step = (MIB / 2 / bytes.unwrap_or(1)).clamp(1, 2000);
    let batch = |k: u64| {
        let change = |n| Change { key: name(n), value: bytes.map(|bytes| noise(n, bytes)) };
        let changes = (k * step..count.min((k + 1) * step)).map(change).collect();
        let partition = partition.clone();
        async move { partition.batch(changes).await }
    };
    each(count.div_ceil(step), 4, batch).await.map(drop)
}

/// Reads the first `limit` keys of a range, and counts them.
pub(super) async fn scan(partition: &Partition, range: Range, limit: u64) -> Outcome<u64> {
    let (mut scan, mut count) = (partition.scan(range.limit(limit)), 0);
    while scan.next().await?.is_some() {
        count += 1;
    }
    Ok(count)
}

/// The key with number `n`. Keys sort in the order of their numbers.
pub(super) fn key(n: u64) -> Bytes {
    format!("k{n:016x}").into()
}

/// The key with number `n` in a pseudo-random sequence of distinct keys.
pub(super) fn scattered(n: u64) -> Bytes {
    key(n.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// A value of up to 8 MiB that does not compress, and differs from the values for nearby `n`.
pub(super) fn noise(n: u64, bytes: u64) -> Bytes {
    static NOISE: LazyLock<Bytes> = LazyLock::new(|| {
        let next = |x: &u64| Some(x.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
        let numbers = std::iter::successors(Some(1), next).take(len_usize(12 * MIB));
        numbers.map(|x| x.to_be_bytes()[0]).collect()
    });
    let from = len_usize(n * 70_001 % (4 * MIB));
    NOISE.slice(from..from + len_usize(bytes))
}

const DEADLINE: Duration = Duration::from_secs(30);
pub(super) const KIB: u64 = 1 << 10;
pub(crate) const MIB: u64 = 1 << 20;
