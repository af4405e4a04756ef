//! Backups, and calls on the cluster as a whole.

use std::time::Duration;

use libring::backup::{self, BackupError, Control, Missing, NewMember, PartitionRestore, Summary};
use libring::{Error, Failure, Node, Unready};

use crate::{Answer, Call, Failed};

/// Each call and its name in Rust.
pub(crate) const CALLS: &[(&str, &str)] = &[
    ("backup", "Node::backup"),
    ("check_backup", "backup::check"),
    ("list_backup", "backup::list"),
    ("restore", "backup::restore"),
    ("restore_partition", "Partition::restore"),
    ("restore_merging", "Partition::restore_merging"),
    ("recover", "backup::recover"),
    ("replication", "Node::read_replication"),
    ("set_replication", "Node::set_replication"),
    ("finalize_upgrade", "Node::finalize_upgrade"),
    ("wait_until_ready", "Node::wait_until_ready"),
    ("verdict", "Node::verdict"),
];

pub(crate) async fn call(node: &Node, call: &Call) -> Result<Answer, Failed> {
    let (done, file, control) = (Answer::default(), call.text("file"), Control::default());
    let first = NewMember { name: call.text("name"), ..NewMember::at(call.text("data")) };
    Ok(match &*call.name {
        "backup" => checksum(&node.backup(file, control).await?),
        "check_backup" => checksum(&backup::check(file, control).await?),
        "list_backup" => checksum(&backup::list(file, control).await?.0),
        "restore" => checksum(&backup::restore(file, first, control).await?),
        "restore_partition" => {
            let (from, replace) = (Some(call.text("source")), call.is("replace"));
            let (into, how) =
                (node.partition(&call.text("in")), PartitionRestore { from, replace });
            done.with("keys", into.restore(file, how, control).await?)
        }
        "restore_merging" => {
            let (into, from) = (node.partition(&call.text("in")), call.text("source"));
            let merged = into.restore_merging(file, Some(&from), control).await?;
            let done = done.with("written", merged.written).with("kept", merged.kept);
            done.with("skipped", merged.skipped)
        }
        "recover" => {
            let found = backup::recover([call.text("dir")], first, control).await?;
            found.shards.iter().fold(done, |done, shard| match shard.missing {
                Missing::Nothing => done.with("missing", "nothing"),
                Missing::LastWrites => done.with("missing", "last_writes"),
                Missing::All => done.with("missing", "all"),
            })
        }
        "replication" => done.with("replicas", node.read_replication().await?),
        "wait_until_ready" => {
            let waited = match call.number("wait_ms") {
                Some(ms) => node.wait_until_ready_within(Duration::from_millis(ms)).await,
                None => node.wait_until_ready().await,
            };
            waited.map_err(|reason| match reason == Unready::Stopping {
                true => Error::from(Failure::Closed { maybe: false }),
                false => Error::from(Failure::Deadline),
            })?;
            done
        }
        "verdict" => {
            let verdict = match call.number("wait_ms") {
                Some(ms) => node.verdict_within(Duration::from_millis(ms)).await?,
                None => node.verdict().await?,
            };
            done.with("level", verdict.level).with("problems", verdict.problems.len())
        }
        "finalize_upgrade" => {
            let format = call.text("format").parse().expect("a number");
            node.finalize_upgrade(format).await.map_err(|error| error.error().clone())?;
            done
        }
        _ => {
            node.set_replication(call.text("replicas").parse().expect("a number")).await?;
            done
        }
    })
}

fn checksum(summary: &Summary) -> Answer {
    Answer::default().with("checksum", format!("{:016x}", summary.checksum))
}

impl From<BackupError> for Failed {
    #[expect(clippy::wildcard_enum_match_arm, reason = "the suite causes no other error")]
    fn from(error: BackupError) -> Self {
        let code = match error {
            BackupError::Io { .. } => "io",
            BackupError::Exists(_) | BackupError::NotEmpty(_) => "exists",
            BackupError::NoPartition(_) => "not_found",
            other => panic!("{other}"),
        };
        Self(code, Answer::default())
    }
}
