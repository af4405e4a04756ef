//! Makes the data directory of a new cluster's first member.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use ring_core::backup::{Founded, NewCluster, Settled, Summary, found};
use ring_core::ids::GroupId;
use ring_core::raft::message::Entry;
use ring_core::storage::{encode_batch, segment_name};
use ring_core::{Config, Node, Restored};

use super::control::Job;
use super::read::Input;
use super::take::draw;
use super::{BackupError, Control, Source};
use crate::clock::Clock;
use crate::closed;
use crate::directory::{Unfinished, create_private, sync_directory};
use crate::error::OpenError;
use crate::store::{Loader, store_error};

/// The first member of a new cluster. It is started with these names and without a list of
/// `members`; others then `join` it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewMember {
    /// Its data directory, new or empty.
    pub data: PathBuf,
    /// Its name. Default: `one`.
    pub name: String,
    /// The cluster's name. None: that of the old one.
    pub cluster: Option<String>,
    /// Replicas of each shard. None: as in the old cluster.
    pub replication: Option<u32>,
}

/// Founds a cluster of one member from a backup. No node of the old cluster can join it.
///
/// Keys keep their revisions, and logs their ids. All leases, claims and subscriptions have ended.
/// New revisions and tokens are greater than any that the old cluster has given.
///
/// # Errors
/// See [`BackupError`]. No member starts on an unfinished directory, and a restore may use it
/// again.
pub async fn restore(
    from: impl Into<Source>,
    member: NewMember,
    control: Control,
) -> Result<Summary, BackupError> {
    let source = from.into();
    let restore = move |job: &mut Job<'_>| {
        let input = Input::open(source)?;
        let old = input.reader.summary().header;
        let mut site = Site::open(member, old.cluster, old.shards, old.replication)?;
        let summary = input.read(job, |piece, _| Ok(site.loader.add(piece)?))?;
        site.found(BTreeMap::new())?;
        Ok(summary)
    };
    control.run(restore).await
}

impl NewMember {
    /// The defaults, with this directory.
    pub fn at(data: impl Into<PathBuf>) -> Self {
        Self { data: data.into(), name: Config::default().name, cluster: None, replication: None }
    }
}

/// A data directory that is being filled.
pub(super) struct Site {
    pub(super) loader: Loader,
    pub(super) new: NewCluster,
    /// Dropped after the loader, whose files it removes.
    directory: Unfinished,
}

impl Site {
    /// With name and numbers of the old cluster.
    pub(super) fn open(
        member: NewMember,
        cluster: String,
        shards: u32,
        replication: u32,
    ) -> Result<Self, BackupError> {
        let now = Clock::start().now();
        let (name, cluster) = (member.name, member.cluster.unwrap_or(cluster));
        let replication = member.replication.unwrap_or(replication);
        let config = Config { cluster, name, shards, replication, ..Config::default() };
        Node::new(config.clone(), Restored::default(), 0, now).map_err(OpenError::from)?;
        let (Config { cluster, name, .. }, birth) = (config, draw()?);
        let new = NewCluster { cluster, name, shards, replication, birth, wall_ms: now.wall_ms };
        let directory = Unfinished::open(&member.data)?.ok_or(BackupError::Exists(member.data))?;
        Ok(Self { loader: Loader::open(&directory.store())?, new, directory })
    }

    /// The loader has all pieces, and `tails` follow them.
    pub(super) fn found(
        self,
        tails: BTreeMap<GroupId, Vec<Entry>>,
    ) -> Result<Vec<Settled>, OpenError> {
        let founded = found(&mut self.loader.finish()?, &self.new, tails);
        let Founded { log, shards } = founded.map_err(store_error(&self.directory.store()))?;
        let (dir, mut bytes) = (self.directory.log(), Vec::new());
        encode_batch(&log, &mut bytes);
        let write = || -> io::Result<()> {
            create_private(&dir)?;
            let mut file = File::create(dir.join(segment_name(log.segment)))?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            sync_directory(&dir)?;
            closed::mark(self.directory.path(), &dir)
        };
        write().map_err(OpenError::directory(&dir, "write to"))?;
        self.directory.finish().map(|()| shards)
    }
}
