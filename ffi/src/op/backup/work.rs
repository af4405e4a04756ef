//! The work of a backup, restore or recovery job: one call of the Rust API, and the mapping of its
//! errors to status codes.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use libring::backup::{
    self, BackupError, Control, FileError, NewMember, PartitionRestore, TakeError,
};
use libring::raw::Operation;
use libring::{Error, Failure, OpenError};
use serde_json::json;

use super::encode::{listing, merged, recovered};
use crate::error::Fault;
use crate::header::status;
use crate::node::Handle;

/// An owned copy of a `ring_backup_t`.
pub(crate) struct Work {
    /// The backup file; empty for a recovery.
    pub(crate) file: PathBuf,
    pub(crate) kind: Kind,
}

pub(crate) enum Kind {
    Take(Arc<Handle>),
    Check,
    List,
    /// A restore, with the new number of shards; `None` keeps the backup's number.
    Restore(NewMember, Option<u32>),
    RestorePartition(Arc<Handle>, String, PartitionRestore),
    /// A merge into a partition, with its name in the backup if that differs.
    Merge(Arc<Handle>, String, Option<String>),
    Recover(Vec<String>, NewMember),
}

impl Work {
    /// The node that the job needs, if any.
    pub(super) fn handle(&self) -> Option<&Arc<Handle>> {
        match &self.kind {
            Kind::Take(handle) | Kind::RestorePartition(handle, ..) | Kind::Merge(handle, ..) => {
                Some(handle)
            }
            Kind::Check | Kind::List | Kind::Restore(..) | Kind::Recover(..) => None,
        }
    }

    /// Runs the job, and returns the fields `a` and `data` of its completion event.
    pub(super) async fn run(&self, control: Control) -> Result<(u64, Bytes), Fault> {
        if self.file.metadata().is_ok_and(|found| !found.is_file()) {
            let text = format!("{} is not a plain file: name one", self.file.display());
            return Err(Fault::invalid(text));
        }
        self.call(control).await.map_err(|error| self.fault(error))
    }

    async fn call(&self, control: Control) -> Result<(u64, Bytes), BackupError> {
        let file = &self.file;
        let json = match &self.kind {
            Kind::Take(handle) => json!(handle.node.backup(file, control).await?),
            Kind::Check => json!(backup::check(file, control).await?),
            Kind::List => listing(&backup::list(file, control).await?),
            Kind::Restore(first, None) => {
                json!(backup::restore(file, first.clone(), control).await?)
            }
            Kind::Restore(first, Some(shards)) => {
                json!(backup::restore_with_shards(file, first.clone(), *shards, control).await?)
            }
            Kind::Recover(dirs, first) => {
                recovered(&backup::recover(dirs, first.clone(), control).await?)
            }
            Kind::RestorePartition(handle, name, how) => {
                let keys = handle.node.partition(name).restore(file, how.clone(), control).await?;
                return Ok((keys, Bytes::new()));
            }
            Kind::Merge(handle, name, from) => {
                let into = handle.node.partition(name);
                let counts = into.restore_merging(file, from.as_deref(), control).await?;
                return Ok((counts.written, merged(counts).to_string().into()));
            }
        };
        Ok((0, json.to_string().into()))
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "`BackupError` is not exhaustive")]
    fn fault(&self, error: BackupError) -> Fault {
        let text = error.to_string();
        let code = match error {
            // Some keys may have changed, and any other status code would claim that none did.
            BackupError::Partly(_) | BackupError::PartlyMerged(_) => status::RING_OUTCOME_UNKNOWN,
            BackupError::Call(Error::Failed(Failure::Closed { .. })) => {
                return self.fault_of_call(Failure::Closed { maybe: false }.into());
            }
            BackupError::Call(error) => return self.fault_of_call(error),
            BackupError::Cancelled => status::RING_CANCELLED,
            BackupError::File(FileError::Later { .. }) => status::RING_UNSUPPORTED,
            BackupError::File(_) => status::RING_BAD_BACKUP,
            BackupError::Take(TakeError::Open(_)) => status::RING_LOCKED,
            BackupError::Take(TakeError::Lost(_)) => status::RING_INTERRUPTED,
            BackupError::Take(_) => status::RING_TIMEOUT,
            BackupError::Busy(_) | BackupError::Open(OpenError::InUse { .. }) => status::RING_AGAIN,
            BackupError::Open(error) => Fault::from(error).code,
            BackupError::Exists(_) | BackupError::NotEmpty(_) => status::RING_EXISTS,
            BackupError::NoPartition(_) | BackupError::NoMember(_) => status::RING_NOT_FOUND,
            BackupError::TwoClusters(..) | BackupError::SameMember(..) => status::RING_CONFLICT,
            _ => status::RING_IO,
        };
        Fault::new(code, text)
    }

    /// Converts a call's error. The node knows whether a bug or a halt caused the error.
    fn fault_of_call(&self, error: Error) -> Fault {
        match &self.kind {
            Kind::Take(handle) => handle.fault(error).of(&Operation::new("backup")),
            Kind::RestorePartition(handle, name, _) | Kind::Merge(handle, name, _) => {
                handle.fault(error).of(&Operation::on("restore into", name))
            }
            Kind::Check | Kind::List | Kind::Restore(..) | Kind::Recover(..) => error.into(),
        }
    }
}
