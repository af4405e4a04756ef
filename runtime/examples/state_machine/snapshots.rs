//! Stores snapshots in a partition, and trims the commands that they replace.
//!
//! A value has at most 8 MiB, so a snapshot is split into *chunks*. The key `head` names the newest
//! complete snapshot. These rules make a crash or a pause harmless at any step:
//!
//! 1. `head` is written after its chunks, so a reader never sees a partial snapshot.
//! 2. Each put requires the writer's lease. A writer that was paused and has lost the lock can
//!    therefore neither overwrite a chunk nor move `head` back.
//! 3. Chunks and commands are removed only if a `head` has replaced them. That stays true for ever,
//!    so a removal needs no lease.

use libring::{Bytes, Error, Json, Lease, Lock, Node, Offset, Partition, Position};
use libring::{Proc, ProcSettings, Prune, Range, Topic};
use serde::{Deserialize, Serialize};

pub(crate) struct Snapshots {
    node: Node,
    partition: Partition,
    lock: Lock,
    commands: Topic,
    /// A proc that never claims. `gc` cannot trim up to a position, but it spares the records that
    /// a proc has yet to ack, so this proc marks the first command that no snapshot contains.
    trim_limit: Proc,
}

pub(crate) struct Snapshot {
    /// The number of commands that it reflects.
    pub(crate) applied: u64,
    pub(crate) bytes: Vec<u8>,
}

/// The holder of the lock. Dropping it releases the lock.
pub(crate) struct Writer<'a> {
    snapshots: &'a Snapshots,
    lease: Lease,
    head: Head,
}

#[derive(Default, Serialize, Deserialize)]
struct Head {
    applied: u64,
    /// The number of chunks. A writer that crashed may have left more under the same prefix.
    chunks: usize,
}

impl Snapshots {
    pub(crate) fn new(node: &Node, name: &str, commands: &Topic) -> Self {
        Self {
            node: node.clone(),
            partition: node.partition(name),
            // The lock is in the partition's shard, so a fenced put needs no two-phase commit.
            lock: node.lock(&format!("{{{name}}}snapshots")),
            commands: commands.clone(),
            trim_limit: commands.proc_with(&format!("{name}-trim-limit"), ProcSettings::new()),
        }
    }

    /// Loads the newest snapshot, if it reflects more than `applied` commands.
    pub(crate) async fn load_after(&self, applied: u64) -> Result<Option<Snapshot>, Error> {
        loop {
            let head = self.head().await?;
            if head.applied <= applied {
                return Ok(None);
            }
            if let Some(snapshot) = self.load(&head).await? {
                return Ok(Some(snapshot));
            }
        }
    }

    /// Waits until no other replica writes a snapshot.
    pub(crate) async fn lock(&self) -> Result<Writer<'_>, Error> {
        let lease = self.lock.exclusive().await?;
        let head = self.head().await?;
        Ok(Writer { snapshots: self, lease, head })
    }

    async fn head(&self) -> Result<Head, Error> {
        Ok(self.partition.get_json(HEAD).await?.unwrap_or_default())
    }

    /// Returns `None` if a newer snapshot has replaced this one meanwhile.
    async fn load(&self, head: &Head) -> Result<Option<Snapshot>, Error> {
        let mut bytes = Vec::new();
        for index in 0..head.chunks {
            let Some(chunk) = self.partition.get(chunk_key(head.applied, index)).await? else {
                return Ok(None);
            };
            bytes.extend_from_slice(&chunk.value);
        }
        Ok(Some(Snapshot { applied: head.applied, bytes }))
    }
}

impl Writer<'_> {
    /// The number of commands in the newest snapshot, or 0 if there is none.
    pub(crate) fn newest(&self) -> u64 {
        self.head.applied
    }

    /// Saves a snapshot, which must be ahead of the newest one.
    pub(crate) async fn save(
        &mut self,
        snapshot: &Snapshot,
        chunk_bytes: usize,
    ) -> Result<(), Error> {
        assert!(snapshot.applied > self.head.applied, "a snapshot must not go back");
        let chunks = snapshot.bytes.chunks(chunk_bytes);
        let head = Head { applied: snapshot.applied, chunks: chunks.len() };
        for (index, chunk) in chunks.enumerate() {
            self.put(chunk_key(head.applied, index), Bytes::copy_from_slice(chunk)).await?;
        }
        self.put(HEAD.into(), Json(&head).to_bytes()?).await?;
        self.head = head;
        Ok(())
    }

    /// Removes the older snapshots, and the commands that the newest one contains, except for the
    /// topic's last `keep` records.
    pub(crate) async fn trim(&self, keep: u64) -> Result<(), Error> {
        let Snapshots { partition, commands, trim_limit, .. } = self.snapshots;
        let Some(last) = self.head.applied.checked_sub(1) else { return Ok(()) };
        let older = Range::prefix(CHUNKS).to(chunk_key(self.head.applied, 0));
        partition.delete_range(older).await?;

        trim_limit.create().await?;
        trim_limit.seek(Offset::After(Position::Seq(last))).await?;
        // One record always stays. A new replica that has just missed this snapshot would take an
        // empty topic for one without commands, and wait.
        commands.gc(Prune { count: Some(keep.max(1)), ..Prune::default() }).await?;
        Ok(())
    }

    async fn put(&self, key: String, value: Bytes) -> Result<(), Error> {
        let transaction = self.snapshots.node.transaction();
        transaction.expect_held(&self.lease);
        transaction.put(self.snapshots.partition.name(), key, value);
        transaction.commit().await
    }
}

/// The numbers are padded, so that the keys sort by age.
fn chunk_key(applied: u64, index: usize) -> String {
    format!("{CHUNKS}{applied:020}/{index:010}")
}

const HEAD: &str = "head";
const CHUNKS: &str = "chunks/";
