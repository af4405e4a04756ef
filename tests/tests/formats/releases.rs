//! The three members of a cluster of each release open whole, and so do only two of them.
//!
//! Each archive in `tests/formats/releases` was written by the real release. From 0.2.0 on, the
//! members `b` and `c` were killed, and `a` was then stopped. The text file beside an archive is
//! its [`inventory`]. The test of a new archive writes that file if `RING_WRITE_FORMAT` is set.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use libring::{Data, Error, Node, Options, ProcSettings, Range};
use ring_core::shard::PAYLOAD_VERSION;
use tempfile::TempDir;
use tests::WAIT_TIMEOUT;
use tests::ports::Ports;
use tests::program::{Program, run_ring};
use tests::recovery::wait_recovered;
use tokio::task::JoinSet;

use super::inventory::inventory;

macro_rules! releases {
    ($($name:ident: $release:expr,)*) => {$(
        mod $name {
            use super::*;

            #[tokio::test]
            async fn three_members_open_whole() -> Result<(), Error> {
                check($release, &NAMES).await
            }

            #[tokio::test]
            async fn two_members_open_whole() -> Result<(), Error> {
                check($release, &NAMES[1..]).await
            }
        }
    )*};
}

releases! {
    v0_1: Release {
        archive: "0.1.0.tar.gz",
        cluster: "released",
        shards: 4,
        initial_members: 2,
        has_zones: false,
    },
    v0_2: Release { archive: "0.2.0.tar.xz", has_zones: false, ..USUAL },
    v0_3: Release { archive: "0.3.0.tar.xz", has_zones: false, ..USUAL },
    v0_4: Release { archive: "0.4.0.tar.xz", ..USUAL },
    v0_5: Release { archive: "0.5.0.tar.xz", ..USUAL },
    v0_6: Release { archive: "0.6.0.tar.xz", ..USUAL },
    v0_7: Release { archive: "0.7.0.tar.xz", ..USUAL },
    v0_8: Release { archive: "0.8.0.tar.xz", ..USUAL },
}

/// An archive, and the options with which its cluster ran.
struct Release {
    archive: &'static str,
    cluster: &'static str,
    shards: u32,
    /// The members after these have joined.
    initial_members: usize,
    has_zones: bool,
}

/// A copy of a release's directories, with new addresses.
struct Cluster {
    release: Release,
    dir: TempDir,
    ports: Ports,
}

/// The members `first` serve the old data and new calls. After a restart all three do, and their
/// replicas match.
async fn check(release: Release, first: &[&str]) -> Result<(), Error> {
    let cluster = Cluster::unpack(release);
    for (round, names) in [first, &NAMES].into_iter().enumerate() {
        let members = cluster.open(names).await;
        let client = Node::open(cluster.client_options()).await.expect("the client connects");
        cluster.check_inventory(&client).await?;
        check_new_calls(&client, round).await?;
        if round == 1 {
            cluster.check_replicas(&client).await;
        }
        for node in [client].into_iter().chain(members) {
            node.close().await.expect("the node closes");
        }
    }
    Ok(())
}

/// Uses a key, a lock, a topic and a queue, and finds what the earlier rounds have written.
async fn check_new_calls(node: &Node, round: usize) -> Result<(), Error> {
    let body = round.to_string();
    let lease = node.lock(NEW).exclusive().await?;
    let transaction = node.transaction();
    transaction.expect_held(&lease);
    transaction.put(NEW, body.clone(), "value");
    transaction.commit().await?;
    let mut scan = node.partition(NEW).scan(Range::all());
    for earlier in 0..=round {
        let item = scan.next().await.expect("the scan succeeds").expect("no key is lost");
        assert_eq!(item.key, earlier.to_string());
    }

    let (topic, queue) = (node.topic(NEW), node.queue::<String>(&format!("{NEW}-jobs")));
    topic.commit(body.clone()).await?;
    queue.add(body.clone()).await?;
    for proc in [topic.proc_with(NEW, ProcSettings::new()), queue.proc()] {
        let claim = proc.claim(1, WAIT_TIMEOUT).await?.expect("a record waits");
        assert_eq!(claim.records()[0].body, body);
        claim.ack().await?;
    }
    Ok(())
}

impl Cluster {
    fn unpack(release: Release) -> Self {
        let dir = tempfile::tempdir().expect("the temporary directory can be written");
        let mut tar = Command::new("tar");
        tar.arg("-xf").arg(release.path()).arg("-C").arg(dir.path()).arg("three");
        Program::spawn(tar).wait_exit().ok();
        Self { release, dir, ports: Ports::reserve(3) }
    }

    async fn open(&self, names: &[&str]) -> Vec<Node> {
        let mut opening = JoinSet::new();
        for k in (0..NAMES.len()).filter(|&k| names.contains(&NAMES[k])) {
            opening.spawn(Node::open(self.member_options(k)));
        }
        let opened = opening.join_all().await.into_iter();
        opened.map(|member| member.expect("the member opens")).collect()
    }

    fn member_options(&self, k: usize) -> Options {
        let name = NAMES[k];
        let options = Options {
            name: name.into(),
            client: false,
            data: Data::Dir(self.dir.path().join("three").join(name)),
            listen: Some(self.ports.address(k)),
            zone: self.release.has_zones.then(|| format!("zone-{name}")),
            ..self.client_options()
        };
        if k >= self.release.initial_members {
            return options;
        }
        let initial = 0..self.release.initial_members;
        let members = initial.map(|k| (NAMES[k].into(), self.ports.address(k))).collect();
        Options { members, join: Vec::new(), ..options }
    }

    fn client_options(&self) -> Options {
        Options {
            cluster: self.release.cluster.into(),
            client: true,
            join: (0..NAMES.len()).map(|k| self.ports.address(k)).collect(),
            deadline: WAIT_TIMEOUT,
            ..Options::default()
        }
    }

    async fn check_inventory(&self, node: &Node) -> Result<(), Error> {
        let found = inventory(node, |name| name.starts_with(NEW) || name == EXPIRED).await?;
        let file = self.release.path().with_extension("").with_extension("txt");
        if env::var_os("RING_WRITE_FORMAT").is_some() && !file.exists() {
            fs::write(&file, found.join("\n") + "\n").expect("the checkout can be written");
        }
        let expected = fs::read_to_string(file).expect("each archive has an inventory");
        for (found, expected) in found.iter().zip(expected.lines()) {
            assert_eq!(found, expected);
        }
        assert_eq!(found.len(), expected.lines().count(), "{found:#?}");
        Ok(())
    }

    /// The clients read only the leaders, so the replicas are compared, in the newest format.
    async fn check_replicas(&self, client: &Node) {
        let Release { cluster, shards, .. } = self.release;
        wait_recovered(client, shards, &NAMES).await;
        client.finalize_upgrade(PAYLOAD_VERSION).await.expect("all members are up");
        let address = self.ports.address(0);
        let verify = move || run_ring(&["--connect", &address, "--cluster", cluster, "verify"]);
        let exit = tokio::task::spawn_blocking(verify).await.expect("the command runs");
        let expected =
            format!("sound: scrubbed 3 members, compared {shards} shards and the registry\n");
        assert_eq!(exit.ok(), expected);
    }
}

impl Release {
    fn path(&self) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("formats/releases").join(self.archive)
    }
}

const USUAL: Release =
    Release { archive: "", cluster: "ring", shards: 16, initial_members: 3, has_zones: true };
const NAMES: [&str; 3] = ["a", "b", "c"];
/// The name, or its beginning, of all that the tests write.
const NEW: &str = "new";
/// A partition whose only key expired just after its archive was written. The time of its removal
/// varies.
const EXPIRED: &str = "expired";
