//! `bench move`: what a cluster under load does while replicas move, and after its leaders die.
//!
//! Three member processes with 16 shards are filled with values of 16 KiB in 64 partitions. Callers
//! in one client process write small values to all partitions, one call at a time each. Then a
//! fourth member joins, and a quarter of all replicas move to it under load. The move is complete
//! when the registry shows no moves and the new member has applied, in each of its groups, the
//! entries committed by that time. The bytes moved are counted as the size of the prefilled values
//! in the new member's shards.
//!
//! The load is measured again once all stores have finished compacting, so that the rate during the
//! move can be compared with the steady rates of both three and four members. Each rate is shown
//! with the CPU time of the three members, the new member and the load's process.
//!
//! Then the member that leads the most groups is repeatedly killed (SIGKILL). Right after the kill,
//! the client writes to each partition that the member led, and measures the time from the kill
//! until these writes complete. The member is restarted. The next kill waits until the member has
//! caught up and votes again. A member does not vote during the first second after it starts.
//!
//! Not measured: a network (all members share loopback, the disk and the cores, so a move slows the
//! load more than between machines), deletion of moved data, a leader that falls silent.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use libring::diagnostics::{GroupId, LogIndex, Role};
use libring::{MemberId, Node, Options, Timers};
use parking_lot::Mutex;
use ring_core::config::SHARDS_DEFAULT;
use ring_core::rng::Rng;
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster::{self, Servers};
use crate::process::{Directory, Server, free_ports, own_cpu};
use crate::report::{Columns, Section, float, median, range, show};

/// The parameters of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// The approximate bytes of prefilled values that move to the new member.
    pub(crate) moved_bytes: u64,
    pub(crate) callers: usize,
    /// How long the load is watched before the join.
    pub(crate) window: Duration,
    pub(crate) kills: usize,
    pub(crate) data: PathBuf,
}

pub(crate) fn run(plan: &Plan, ring: &Path) -> Result<Section, String> {
    let dir = Directory::new(&plan.data, "move")?;
    let runtime = Runtime::new().map_err(|e| e.to_string())?;
    let mut servers = cluster::ring::start(ring, dir.path())?;
    let (moved, outages) = runtime.block_on(async {
        let client = connect(&mut servers).await?;
        // The fourth member gets a replica of three quarters of the shards.
        let held = fill(&client, plan.moved_bytes * 4 / 3).await?;
        come_to_rest(&servers).await;
        let moved = join(plan, ring, dir.path(), &mut servers, &client, &held).await?;
        let outages = kills(plan, ring, dir.path(), &mut servers, &client).await?;
        client.close().await.map_err(|e| e.to_string())?;
        Ok::<_, String>((moved, outages))
    })?;
    Ok(section(plan, &moved, &outages))
}

/// The measurements of the fourth member's join.
#[derive(Debug)]
struct Moved {
    seconds: f64,
    bytes: u64,
    replicas: usize,
    before: Rates,
    meanwhile: Rates,
    after: Rates,
}

/// The rates of the load in one interval.
#[derive(Debug)]
pub(crate) struct Rates {
    pub(crate) per_second: f64,
    /// The number of writes in the slowest whole second.
    least: f64,
    p50_micros: f64,
    p99_micros: f64,
    errors: u64,
    /// The successful writes in each whole second.
    seconds: Vec<f64>,
    /// The CPU use during the interval, in cores.
    cores: Cores,
}

/// The CPU use of the processes: total CPU seconds in a `Mark`, and cores in `Rates`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cores {
    /// The three initial members together.
    three: f64,
    /// The member that joins.
    new: f64,
    /// This process, which generates the load.
    load: f64,
}

impl Cores {
    fn used(servers: &Servers) -> Self {
        let cpu = |server: &Server| server.cpu().as_secs_f64();
        let three = servers.servers.iter().take(3).map(cpu).sum();
        let new = servers.servers.get(3).map_or(0.0, cpu);
        Self { three, new, load: own_cpu().as_secs_f64() }
    }

    fn since(self, before: Self, seconds: f64) -> Self {
        Self {
            three: (self.three - before.three) / seconds,
            new: (self.new - before.new) / seconds,
            load: (self.load - before.load) / seconds,
        }
    }
}

/// A time, and the CPU time used until then.
type Mark = (Instant, Cores);

pub(crate) fn mark(servers: &Servers) -> Mark {
    (Instant::now(), Cores::used(servers))
}

/// The completed writes of the load: end time, latency and success.
type Ended = Vec<(Instant, Duration, bool)>;

/// Callers that write until this value is dropped.
pub(crate) struct Load {
    callers: JoinSet<()>,
    ended: Arc<Mutex<Ended>>,
    error: Arc<Mutex<Option<String>>>,
}

impl Load {
    pub(crate) fn start(client: &Node, callers: usize) -> Self {
        let (ended, error) =
            (Arc::<Mutex<Ended>>::default(), Arc::<Mutex<Option<String>>>::default());
        let mut set = JoinSet::new();
        for caller in 0..callers {
            let (client, ended, error) = (client.clone(), Arc::clone(&ended), Arc::clone(&error));
            let mut rng = Rng::new(u64::try_from(caller).unwrap_or(0));
            set.spawn(async move {
                loop {
                    let partition = client.partition(&partition(rng.below(PARTITIONS)));
                    let key = Bytes::from(format!("load-{:06}", rng.below(LOAD_KEYS)));
                    let value = Bytes::from(vec![b'x'; LOAD_BYTES]);
                    let began = Instant::now();
                    let put = partition.put(key, value).await;
                    let now = Instant::now();
                    ended.lock().push((now, now - began, put.is_ok()));
                    if let Err(problem) = put {
                        error.lock().get_or_insert(problem.to_string());
                    }
                }
            });
        }
        Self { callers: set, ended, error }
    }

    /// The rates of the writes that completed in this interval.
    pub(crate) fn rates(
        &self,
        (from, used_before): Mark,
        (to, used): Mark,
    ) -> Result<Rates, String> {
        let ended = self.ended.lock();
        let within = ended.iter().filter(|(at, _, _)| (from..to).contains(at));
        let mut micros = Vec::new();
        let mut seconds: BTreeMap<u64, u64> = (0..(to - from).as_secs()).map(|s| (s, 0)).collect();
        let mut errors = 0;
        for (at, took, is_well) in within {
            if *is_well {
                micros.push(took.as_secs_f64() * 1e6);
                seconds.entry((*at - from).as_secs()).and_modify(|count| *count += 1);
            } else {
                errors += 1;
            }
        }
        micros.sort_by(f64::total_cmp);
        let Some(last) = micros.len().checked_sub(1) else {
            let why = self.error.lock().clone();
            return Err(format!("no write of the load succeeded: {why:?}"));
        };
        let place = |permille: usize| micros[(micros.len() * permille / 1000).min(last)];
        let count = float(u64::try_from(micros.len()).unwrap_or(u64::MAX));
        let seconds: Vec<f64> = seconds.into_values().map(float).collect();
        let passed = (to - from).as_secs_f64();
        Ok(Rates {
            per_second: count / passed,
            least: range(seconds.iter().copied()).0,
            seconds,
            cores: used.since(used_before, passed),
            p50_micros: place(500),
            p99_micros: place(990),
            errors,
        })
    }

    pub(crate) async fn stop(mut self) {
        self.callers.shutdown().await;
    }
}

pub(crate) async fn connect(servers: &mut Servers) -> Result<Node, String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        for server in &mut servers.servers {
            server.check()?;
        }
        let options = Options {
            name: String::from("bench"),
            client: true,
            join: servers.addresses.clone(),
            deadline: Duration::from_secs(30),
            ..Options::default()
        };
        let problem = match Node::open(options).await {
            Ok(client) => match client.partition("up").put("k", "v").await {
                Ok(_) => return Ok(client),
                Err(problem) => problem.to_string(),
            },
            Err(problem) => problem.to_string(),
        };
        if Instant::now() >= deadline {
            return Err(problem);
        }
        sleep(PAUSE).await;
    }
}

/// Fills all partitions evenly, and returns the bytes written to each shard.
pub(crate) async fn fill(client: &Node, bytes: u64) -> Result<BTreeMap<GroupId, u64>, String> {
    let mut shards = BTreeMap::new();
    let each = bytes / PARTITIONS;
    let mut fillers = JoinSet::new();
    for number in 0..PARTITIONS {
        let partition = client.partition(&partition(number));
        let info = partition.info().await.map_err(|e| e.to_string())?;
        *shards.entry(info.shard).or_insert(0) += each;
        fillers.spawn(async move {
            let mut rng = Rng::new(number);
            for key in 0..each.div_ceil(FILL_BYTES) {
                let mut value = vec![0; usize::try_from(FILL_BYTES).unwrap_or(0)];
                value
                    .chunks_mut(8)
                    .for_each(|part| part.copy_from_slice(&rng.next().to_le_bytes()));
                let put = partition.put(format!("fill-{key:08}"), value).await;
                put.map_err(|e| e.to_string())?;
            }
            Ok::<_, String>(())
        });
    }
    while let Some(filled) = fillers.join_next().await {
        filled.map_err(|e| e.to_string()).flatten()?;
    }
    Ok(shards)
}

/// Waits until the stores have compacted the prefilled data. Compaction would skew the measurement.
pub(crate) async fn come_to_rest(servers: &Servers) {
    let deadline = Instant::now() + TIMEOUT * 2;
    while Instant::now() < deadline {
        let before = Cores::used(servers);
        sleep(Duration::from_secs(2)).await;
        let used = Cores::used(servers).since(before, 2.0);
        if used.three + used.new < CORES_AT_REST {
            return;
        }
    }
}

/// A fourth member joins under load.
async fn join(
    plan: &Plan,
    ring: &Path,
    dir: &Path,
    servers: &mut Servers,
    client: &Node,
    held: &BTreeMap<GroupId, u64>,
) -> Result<Moved, String> {
    let load = Load::start(client, plan.callers);
    sleep(plan.window / 4).await;
    let before = mark(servers);
    sleep(plan.window).await;
    let joined = mark(servers);
    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let data = dir.join(NEW).display().to_string();
    let first = servers.addresses[0].clone();
    let mut words = vec![ring.display().to_string(), String::from("serve")];
    words.extend(["--log", "warn", "--name", NEW, "--data", &data].map(String::from));
    words.extend(["--listen", &address, "--join", &first].map(String::from));
    servers.servers.push(Server::spawn("ring-d", &words, dir)?);
    servers.addresses.push(address);

    let deadline = Instant::now() + MOVE_TIMEOUT;
    let (member, shards) = loop {
        for server in &mut servers.servers {
            server.check()?;
        }
        if let Some(found) = arrived(client).await {
            break found;
        }
        if Instant::now() > deadline {
            return Err(String::from("the new member does not get its replicas"));
        }
        sleep(PAUSE).await;
    };
    caught_up(client, member).await?;
    let done = mark(servers);
    let (before, meanwhile) = (load.rates(before, joined)?, load.rates(joined, done)?);
    load.stop().await;
    come_to_rest(servers).await;
    let load = Load::start(client, plan.callers);
    sleep(plan.window / 4).await;
    let settled = mark(servers);
    sleep(plan.window).await;
    let after = mark(servers);
    let moved = Moved {
        seconds: (done.0 - joined.0).as_secs_f64(),
        bytes: shards.iter().filter_map(|shard| held.get(shard)).sum(),
        replicas: shards.len(),
        before,
        meanwhile,
        after: load.rates(settled, after)?,
    };
    load.stop().await;
    Ok(moved)
}

/// Returns the new member and its groups, or `None` until all moves are complete.
async fn arrived(client: &Node) -> Option<(MemberId, BTreeSet<GroupId>)> {
    let table = client.registry()?;
    let new = table.members.iter().find(|member| member.name == NEW)?.id;
    let is_there = |group: &&libring::diagnostics::Assignment| group.on_member(new).is_some();
    let groups: BTreeSet<GroupId> =
        table.groups.iter().filter(is_there).map(|group| group.group).collect();
    // A member without shards has only just been registered: its moves have not begun.
    let is_settled = table.moving() == 0 && groups.iter().any(|group| *group != GroupId::DIRECTORY);
    is_settled.then_some((new, groups))
}

/// Waits until a member has applied, in each of its groups, the entries committed before this call.
async fn caught_up(client: &Node, member: MemberId) -> Result<(), String> {
    let mut commits: BTreeMap<GroupId, LogIndex> = BTreeMap::new();
    for other in client.members() {
        // A member that has just died does not respond.
        let Ok(status) = client.status(other.id).await else { continue };
        for replica in status.groups {
            let commit = commits.entry(replica.group).or_default();
            *commit = replica.commit.max(*commit);
        }
    }
    let deadline = Instant::now() + MOVE_TIMEOUT;
    loop {
        let behind = match client.status(member).await {
            Ok(status) => status.groups.iter().any(|replica| {
                let commit = commits.get(&replica.group);
                commit.is_some_and(|commit| replica.applied < *commit)
            }),
            Err(_) => true,
        };
        if !behind {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("{member} does not catch up"));
        }
        sleep(PAUSE).await;
    }
}

/// Kills leaders. Returns the seconds from each kill until a write to each affected partition
/// succeeded.
async fn kills(
    plan: &Plan,
    ring: &Path,
    dir: &Path,
    servers: &mut Servers,
    client: &Node,
) -> Result<Vec<f64>, String> {
    let mut shards = BTreeMap::new();
    for number in 0..PARTITIONS {
        let info = client.partition(&partition(number)).info().await;
        shards.insert(number, info.map_err(|e| e.to_string())?.shard);
    }
    let mut outages = Vec::new();
    for _ in 0..plan.kills {
        let (place, member, led) = busiest(client).await?;
        let partitions: Vec<u64> = shards
            .iter()
            .filter(|(_, shard)| led.contains(shard))
            .map(|(&number, _)| number)
            .collect();
        // Dropping a `Server` kills its process.
        drop(servers.servers.remove(place));
        let killed = Instant::now();
        let mut writes = JoinSet::new();
        for number in partitions {
            let partition = client.partition(&partition(number));
            writes.spawn(async move {
                let put = partition.put("after", "kill").await;
                put.map(|_| killed.elapsed().as_secs_f64()).map_err(|e| e.to_string())
            });
        }
        while let Some(write) = writes.join_next().await {
            outages.push(write.map_err(|e| e.to_string()).flatten()?);
        }
        let server = restart(ring, dir, place, &servers.addresses)?;
        servers.servers.insert(place, server);
        caught_up(client, member).await?;
        // Wait until the restarted member votes again. An earlier kill would leave its shards with
        // only one of three replicas able to vote.
        sleep(Timers::default().election_max).await;
    }
    Ok(outages)
}

/// Finds the server that leads the most groups. Returns its index, its member id and those groups.
async fn busiest(client: &Node) -> Result<(usize, MemberId, BTreeSet<GroupId>), String> {
    let deadline = Instant::now() + MOVE_TIMEOUT;
    loop {
        let mut found = Vec::new();
        let members = client.members();
        for member in &members {
            let Ok(status) = client.status(member.id).await else { continue };
            let led = status.groups.iter().filter(|replica| replica.role == Role::Leader);
            let led: BTreeSet<GroupId> = led.map(|replica| replica.group).collect();
            let place = NAMES.iter().position(|name| *name == member.name);
            found.push((place.ok_or("the leader has an unknown name")?, member.id, led));
        }
        let all: usize = found.iter().map(|(_, _, led)| led.len()).sum();
        let busiest = found.into_iter().max_by_key(|(_, _, led)| led.len());
        // All groups, including the registry, have a leader.
        if let Some(busiest) =
            busiest.filter(|_| all > usize::try_from(SHARDS_DEFAULT).expect("few"))
        {
            return Ok(busiest);
        }
        if Instant::now() > deadline {
            return Err(format!("only {all} groups have a leader"));
        }
        sleep(PAUSE).await;
    }
}

/// Starts a killed member again, on its directory.
fn restart(ring: &Path, dir: &Path, place: usize, addresses: &[String]) -> Result<Server, String> {
    let name = NAMES[place];
    let data = dir.join(name).display().to_string();
    let mut words = vec![ring.display().to_string(), String::from("serve")];
    words.extend(["--log", "warn", "--name", name, "--data", &data].map(String::from));
    if name == NEW {
        words.extend(["--listen", &addresses[place], "--join", &addresses[0]].map(String::from));
    } else {
        for (name, address) in NAMES.iter().zip(addresses).filter(|(name, _)| **name != NEW) {
            words.extend([String::from("--member"), format!("{name}={address}")]);
        }
    }
    Server::spawn(&format!("ring-{name}-again"), &words, dir)
}

fn section(plan: &Plan, moved: &Moved, outages: &[f64]) -> Section {
    let Moved { seconds, bytes, replicas, before, meanwhile, after } = moved;
    let mib = float(bytes >> 20);
    let mut load = Columns::new(&[
        "load",
        "writes/s",
        "slowest second",
        "p50 µs",
        "p99 µs",
        "errors",
        "rate / before",
        "rate / after",
        "cores: initial members",
        "new",
        "load",
    ]);
    let phases = [("before", before), ("while replicas move", meanwhile), ("after", after)];
    for (name, rates) in phases {
        let mut row = vec![String::from(name)];
        let Rates { per_second, least, p50_micros, p99_micros, errors, cores, .. } = rates;
        row.extend([*per_second, *least, *p50_micros, *p99_micros].map(show));
        row.push(errors.to_string());
        row.extend([before, after].map(|other| show(per_second / other.per_second)));
        row.extend([cores.three, cores.new, cores.load].map(show));
        load.rows.push(row);
    }
    let mut join = Columns::new(&["replicas", "MiB", "seconds", "MiB/s"]);
    join.rows.push(vec![replicas.to_string(), show(mib), show(*seconds), show(mib / seconds)]);
    let mut sorted = outages.to_vec();
    sorted.sort_by(f64::total_cmp);
    let last = sorted.len().saturating_sub(1);
    let place = |permille: usize| sorted.get((sorted.len() * permille / 1000).min(last)).copied();
    let figure = |figure: Option<f64>| show(figure.unwrap_or(f64::NAN) * 1e3);
    let mut killed = Columns::new(&["kills", "partitions", "p50 ms", "p99 ms", "max ms"]);
    killed.rows.push(vec![
        plan.kills.to_string(),
        outages.len().to_string(),
        figure(Some(median(sorted.iter().copied()))),
        figure(place(990)),
        figure(sorted.last().copied()),
    ]);
    let rates = |rates: &Rates| {
        json!({ "per_second": rates.per_second, "slowest_second": rates.least, "errors": rates.errors,
            "p50_micros": rates.p50_micros, "p99_micros": rates.p99_micros, "seconds": rates.seconds,
            "cores": { "three": rates.cores.three, "new": rates.cores.new, "load": rates.cores.load } })
    };
    Section {
        name: String::from("move"),
        title: String::from("a member joins under load, and leaders die"),
        about: vec![
            format!(
                "Three members with {SHARDS_DEFAULT} shards, and {} callers that write \
                 {LOAD_BYTES} bytes. First, a fourth member joins.",
                plan.callers
            ),
            String::from(
                "Then the member that leads the most groups is killed (SIGKILL). The last table \
                 shows the time until a write completes in each partition that it led.",
            ),
        ],
        tables: vec![load, join, killed],
        notes: Vec::new(),
        figures: json!({
            "before": rates(before), "meanwhile": rates(meanwhile), "after": rates(after), "seconds": seconds,
            "bytes": bytes, "replicas": replicas, "outages": outages,
        }),
    }
}

fn partition(number: u64) -> String {
    format!("bench-{number}")
}

/// Names of the members, in the order of their servers.
const NAMES: [&str; 4] = ["a", "b", "c", NEW];
/// The name of the member that joins.
const NEW: &str = "d";
const PARTITIONS: u64 = 64;
const FILL_BYTES: u64 = 16 << 10;
const LOAD_BYTES: usize = 64;
const LOAD_KEYS: u64 = 10_000;
/// The CPU use, as a share of a core, below which the four members count as idle.
const CORES_AT_REST: f64 = 0.08;
const PAUSE: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(60);
const MOVE_TIMEOUT: Duration = Duration::from_secs(600);
