//! libring: three `ring serve` processes, and a client in this process.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use libring::{Data, Lock, Node, Options, Partition, Topic};
use ring_core::config::SHARDS_DEFAULT;
use ring_core::ring::shard_of;

use super::load::Client;
use super::{Servers, key_name, relays_to};
use crate::process::{Server, free_ports};
use crate::transactions::Transacts;

/// Starts three members with all defaults.
pub(crate) fn start(ring: &Path, dir: &Path) -> Result<Servers, String> {
    start_with(ring, &[], dir)
}

/// Starts three members with further flags.
pub(super) fn start_with(ring: &Path, flags: &[String], dir: &Path) -> Result<Servers, String> {
    start_apart(ring, flags, dir, Duration::ZERO)
}

/// Starts three members that reach each other through relays, unless `round_trip` is zero.
pub(crate) fn start_apart(
    ring: &Path,
    flags: &[String],
    dir: &Path,
    round_trip: Duration,
) -> Result<Servers, String> {
    let addresses = addresses()?;
    let (relays, advertised) = relays_to(&addresses, round_trip)?;
    let mut servers = Vec::new();
    for (name, listen) in NAMES.into_iter().zip(&addresses) {
        let data = dir.join(name);
        let mut words = vec![ring.display().to_string(), String::from("serve")];
        words.extend(["--log", "warn", "--name", name].map(String::from));
        words.extend([String::from("--data"), data.display().to_string()]);
        for (name, address) in NAMES.iter().zip(&advertised) {
            words.extend([String::from("--member"), format!("{name}={address}")]);
        }
        if !relays.is_empty() {
            words.extend(["--listen", listen, "--no-gossip"].map(String::from));
        }
        words.extend_from_slice(flags);
        servers.push(Server::spawn(&format!("ring-{name}"), &words, dir)?);
    }
    Ok(Servers { servers, addresses, relays })
}

/// The names of the three members.
pub(super) const NAMES: [&str; 3] = ["a", "b", "c"];

/// Free addresses for the three members.
pub(super) fn addresses() -> Result<Vec<String>, String> {
    Ok(free_ports(NAMES.len())?.iter().map(|port| format!("127.0.0.1:{port}")).collect())
}

/// A node that makes calls.
#[derive(Clone, Debug)]
pub(crate) struct Ring {
    node: Node,
    /// The partitions that the keys are spread over.
    partitions: Vec<Partition>,
}

impl Ring {
    /// Opens a client that connects to every member.
    pub(crate) async fn connect(addresses: &[String], partitions: u64) -> Result<Self, String> {
        Self::open(addresses, partitions, false).await
    }

    pub(super) async fn open(
        addresses: &[String],
        partitions: u64,
        single_connection: bool,
    ) -> Result<Self, String> {
        let options = Options {
            name: String::from("bench"),
            client: true,
            single_connection,
            join: addresses.to_vec(),
            deadline: Duration::from_secs(10),
            ..Options::default()
        };
        Self::open_with(options, partitions).await
    }

    /// Opens the member whose name is the last component of its data directory.
    pub(super) async fn embed(addresses: &[String], data: &Path) -> Result<Self, String> {
        let options = Options {
            name: data.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            members: NAMES.map(String::from).into_iter().zip(addresses.to_vec()).collect(),
            data: Data::Dir(data.into()),
            ..Options::default()
        };
        Self::open_with(options, super::SPREAD).await
    }

    async fn open_with(options: Options, partitions: u64) -> Result<Self, String> {
        let node = Node::open(options).await.map_err(|e| e.to_string())?;
        let partitions = (0..partitions).map(|k| node.partition(&format!("bench-{k}"))).collect();
        Ok(Self { node, partitions })
    }

    pub(crate) async fn close(self) -> Result<(), String> {
        self.node.close().await.map_err(|e| e.to_string())
    }

    pub(crate) fn node(&self) -> &Node {
        &self.node
    }

    /// A lock in the same shard as the key with this number.
    pub(crate) fn lock(&self, number: u64) -> Lock {
        let partition = self.partition(number).name();
        self.node.lock(&format!("{{{partition}}}lock-{number}"))
    }

    /// A topic in the same shard as the key with this number.
    pub(crate) fn topic(&self, number: u64, name: &str) -> Topic {
        self.node.topic(&format!("{{{}}}{name}", self.partition(number).name()))
    }

    /// The partition of the key with this number.
    pub(crate) fn partition(&self, key: u64) -> &Partition {
        let count = u64::try_from(self.partitions.len()).expect("few");
        &self.partitions[usize::try_from(key % count).expect("less than `count`")]
    }
}

impl Transacts for Ring {
    async fn put_both(&self, keys: [u64; 2], value: Bytes) -> Result<(), String> {
        let transaction = self.node.transaction();
        for key in keys {
            transaction.put(self.partition(key).name(), key_name(key), value.clone());
        }
        transaction.commit().await.map_err(|e| e.to_string())
    }

    fn are_apart(&self, [one, other]: [u64; 2]) -> bool {
        let shard = |key| shard_of(self.partition(key).name().as_bytes(), SHARDS_DEFAULT);
        shard(one) != shard(other)
    }
}

impl Client for Ring {
    async fn put(&self, key: u64, value: Bytes) -> Result<(), String> {
        let put = self.partition(key).put(key_name(key), value).await;
        put.map(drop).map_err(|e| e.to_string())
    }

    async fn get(&self, key: u64) -> Result<(), String> {
        let found = self.partition(key).get(key_name(key)).await;
        match found.map_err(|e| e.to_string())? {
            Some(_) => Ok(()),
            None => Err(String::from("a key is missing")),
        }
    }
}
