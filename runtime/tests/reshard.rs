//! Restores with another number of shards, through the Rust API.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use libring::backup::{self, BackupError, Control, FileError, NewMember};
use libring::errors::{Refusal, TopicError};
use libring::{
    Bytes, ClaimToken, Data, Error, Event, Limits, LogId, Node, OpenError, Options, ProcOptions,
    Prune,
};
use ring_core::backup::{Found, Reader};
use ring_core::ids::{Revision, Token};
use ring_core::ring::shard_of;

use crate::common::{alone, free_addresses, open_all, quick, until};

const HOUR: Duration = Duration::from_secs(3600);
/// Entries carry whole milliseconds, and a shard allows for drift.
const ROUNDING: Duration = Duration::from_millis(50);
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The data of one partition, with a semaphore, a topic and a proc of its own.
struct Tenant {
    name: String,
    revision: Revision,
    token: Token,
    ids: Vec<LogId>,
    claim: ClaimToken,
}

impl Tenant {
    /// Writes the data. A tenant with an even number has its semaphore and topic in the shard of
    /// its partition.
    async fn new(node: &Node, number: usize) -> Self {
        let name = format!("p{number}");
        let (partition, beside) = (node.partition(&name), beside(&name));
        let revision = partition.put("plain", name.clone()).await.unwrap();
        partition.put_with_ttl("hour", "x", HOUR).await.unwrap();
        partition.put_while_up("ephemeral", "x").await.unwrap();
        let semaphore = node.semaphore(&beside, 1).with_lease(HOUR);
        let token = semaphore.acquire_as("ada").await.unwrap().token;
        let ids = node.topic(&beside).commit_all(["a", "b", "c"]).await.unwrap();
        let options = ProcOptions { reclaim_timeout: None, ..ProcOptions::default() };
        let proc = node.topic(&beside).proc_with(&format!("proc-{name}"), options.into());
        proc.claim(1, HOUR).await.unwrap().unwrap().ack().await.unwrap();
        let claim = proc.claim(1, HOUR).await.unwrap().unwrap().token.clone();
        Self { name, revision, token, ids, claim }
    }

    async fn goes_on_in(&self, node: &Node, shards: u32) {
        let Self { name, ids, .. } = self;
        let (partition, beside) = (node.partition(name), beside(name));
        assert_eq!(partition.info().await.unwrap().shard, shard_of(name.as_bytes(), shards));
        let plain = partition.get("plain").await.unwrap().unwrap();
        assert_eq!((&plain.value[..], plain.revision), (name.as_bytes(), self.revision));
        assert_eq!(partition.get("ephemeral").await, Ok(None));
        assert!(partition.put("plain", "new").await.unwrap() > self.revision);

        let semaphore = node.semaphore(&beside, None);
        assert!(semaphore.try_acquire().await.unwrap().expect("it is free").token() > self.token);

        let (proc, topic) =
            (node.find_proc(&format!("proc-{name}")).await.unwrap(), node.topic(&beside));
        assert_eq!(node.ack(&self.claim).await, Err(Error::Topic(TopicError::Fenced)));
        let claim = proc.claim(9, Duration::ZERO).await.unwrap().expect("no claim is open");
        let logs: Vec<_> = claim.records().iter().map(|log| (log.id, &log.body[..])).collect();
        assert_eq!(logs, [(ids[1], &b"b"[..]), (ids[2], b"c")]);
        claim.ack_commit([("output", "x")]).await.unwrap();
        let next = topic.commit("d").await.unwrap();
        assert!(next.seq == 3 && next.ms >= ids[2].ms, "{next}");
        let older_than = |age| Prune { age: Some(age), ..Prune::default() };
        assert_eq!(topic.gc(older_than(HOUR)).await, Ok(0), "records keep their age");
        assert_eq!(topic.gc(older_than(Duration::ZERO)).await, Ok(3));
    }
}

fn beside(partition: &str) -> String {
    match partition.ends_with(['0', '2', '4', '6', '8']) {
        true => format!("{{{partition}}}own"),
        false => format!("own-{partition}"),
    }
}

/// The remaining TTL of each key of this name in a backup, by partition.
fn remaining(file: &Path, name: &str) -> BTreeMap<Vec<u8>, Duration> {
    let (mut bytes, mut all) = (Bytes::from(fs::read(file).unwrap()), BTreeMap::new());
    let read = |requested: usize| Ok::<_, FileError>(bytes.split_to(requested.min(bytes.len())));
    let mut reader = Reader::open(read).unwrap();
    while let Some(piece) = reader.next_piece().unwrap() {
        for found in piece.found() {
            if let Found::End { partition, key, left } = found
                && key == name.as_bytes()
            {
                all.insert(partition.to_vec(), left);
            }
        }
    }
    all
}

async fn restore(file: &Path, member: NewMember, shards: u32) -> Result<(), BackupError> {
    backup::restore_with_shards(file, member, shards, Control::default()).await.map(drop)
}

async fn old_cluster() -> Node {
    let limits = Limits { chunk_bytes: 1024, ..Limits::default() };
    Node::open(Options { data: Data::Memory, shards: 16, limits, ..quick() }).await.unwrap()
}

async fn everything_moves_to(shards: u32) {
    let (dir, old, mut tenants) = (tempfile::tempdir().unwrap(), old_cluster().await, Vec::new());
    let (file, data) = (dir.path().join("file"), dir.path().join("new"));
    let began = Instant::now();
    for number in 0..12 {
        tenants.push(Tenant::new(&old, number).await);
    }
    let (long, large) = (vec![b'k'; 65_000], vec![7; 300_000]);
    old.partition("large").put(long.clone(), large.clone()).await.unwrap();
    // On a slow machine the key may expire before the backup reads it, so retry with longer TTLs.
    let mut end = Instant::now();
    for ttl in (0..).map(|tries| Duration::from_secs(1 << tries)) {
        end = Instant::now() + ttl;
        old.partition("brief").put_with_ttl("brief", "x", ttl).await.unwrap();
        old.backup(&file, Control::default()).await.unwrap();
        if !remaining(&file, "brief").is_empty() {
            break;
        }
    }

    restore(&file, NewMember::at(&data), shards).await.unwrap();
    let new = Node::open(alone(&data)).await.unwrap();
    let brief = new.partition("brief");
    until("the key expires", WAIT_TIMEOUT, async || brief.get("brief").await.unwrap().is_none())
        .await;
    assert!(Instant::now() + ROUNDING >= end, "it has expired early");
    assert!(new.partition("large").get(long).await.unwrap().unwrap().value == large);
    for tenant in &tenants {
        tenant.goes_on_in(&new, shards).await;
    }

    let before = remaining(&file, "hour");
    new.backup(&file, Control::default()).await.unwrap();
    let (after, passed) = (remaining(&file, "hour"), began.elapsed() + ROUNDING);
    assert_eq!((before.len(), after.len()), (tenants.len(), tenants.len()));
    for (before, after) in before.into_values().zip(after.into_values()) {
        assert!((before - passed..=before).contains(&after), "{before:?} became {after:?}");
    }
}

#[tokio::test]
async fn everything_moves_from_16_shards_to_64() {
    everything_moves_to(64).await;
}

#[tokio::test]
async fn everything_moves_from_16_shards_to_4() {
    everything_moves_to(4).await;
}

#[tokio::test]
async fn everything_moves_from_16_shards_to_21() {
    everything_moves_to(21).await;
}

#[tokio::test]
async fn a_bad_number_changes_nothing_and_a_cut_backup_leaves_no_member() {
    let (dir, old) = (tempfile::tempdir().unwrap(), old_cluster().await);
    let (file, data) = (dir.path().join("file"), dir.path().join("new"));
    old.backup(&file, Control::default()).await.unwrap();
    for shards in [0, 65_537, u32::MAX] {
        let refused = restore(&file, NewMember::at(&data), shards).await;
        let Err(BackupError::Open(OpenError::Config(error))) = refused else {
            panic!("{refused:?}")
        };
        assert_eq!((error.field, data.exists()), ("shards", false));
    }

    let whole = fs::read(&file).unwrap();
    fs::write(&file, &whole[..whole.len() - 1]).unwrap();
    for shards in [4, 64] {
        let cut = restore(&file, NewMember::at(&data), shards).await;
        assert!(matches!(cut, Err(BackupError::File(FileError::CutOff { .. }))), "{cut:?}");
        assert!(Node::open(alone(&data)).await.is_err());
    }
}

#[tokio::test]
async fn members_restored_with_different_numbers_refuse_each_other() {
    let (dir, old) = (tempfile::tempdir().unwrap(), old_cluster().await);
    let (file, addresses, mut options) = (dir.path().join("file"), free_addresses(2), Vec::new());
    old.backup(&file, Control::default()).await.unwrap();
    for (shards, address) in [2, 3].into_iter().zip(&addresses) {
        let (name, data) = (format!("n{shards}"), dir.path().join(shards.to_string()));
        let member = NewMember { name: name.clone(), ..NewMember::at(&data) };
        restore(&file, member, shards).await.unwrap();
        options.push(Options { name, listen: Some(address.clone()), ..alone(&data) });
    }
    let nodes = open_all(&options).await;

    let mut events = nodes[0].events();
    nodes[0].join(addresses.last()).await.unwrap();
    let reason = loop {
        if let Event::PeerRefused { reason, .. } = events.next().await.unwrap() {
            break reason;
        }
    };
    assert!(matches!(reason, Refusal::Cluster { .. }), "{reason:?}");
    assert!(nodes.iter().all(|node| node.members().len() == 1 && node.halt().is_none()));
}
