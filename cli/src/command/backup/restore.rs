//! `ring restore` and `ring recover`.

use std::path::{Path, PathBuf};

use clap::Args;
use libring::Options;
use libring::backup::{self, Merged, Missing, NewMember, PartitionRestore, RecoveredShard};
use serde_json::json;

use super::{count, is_stream, source, watched};
use crate::connect::connect;
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output;
use crate::process::raise_descriptor_limit;

/// `ring restore`.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// The backup; `-` reads it from stdin
    file: PathBuf,
    /// A new or empty directory for the first member of the new cluster; with --partition, the
    /// directory of a shared member, instead of --connect. A libring:// URL also gives the names
    #[arg(long, value_name = "DIR|URL", required_unless_present = "partition")]
    pub(crate) data: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) first: First,
    /// Number of shards of the new cluster, 1 to 65536 [default: as in the old cluster]
    #[arg(long, value_name = "S", conflicts_with = "partition")]
    shards: Option<u32>,
    /// Restore only this partition, into a running cluster
    #[arg(long, value_name = "NAME", conflicts_with_all = ["name", "replication"])]
    pub(crate) partition: Option<String>,
    /// Restore the partition under this name
    #[arg(long, value_name = "NAME", requires = "partition")]
    into: Option<String>,
    /// Replace the keys that the partition holds
    #[arg(long, requires = "partition")]
    replace: bool,
    /// Keep the keys that the partition holds, and write only the absent ones. Keys that were
    /// deleted since the backup return
    #[arg(long, requires = "partition", conflicts_with = "replace")]
    merge: bool,
}

/// `ring recover`.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// The surviving data directories; their members must be stopped
    #[arg(required = true, value_name = "DIR")]
    pub(crate) dirs: Vec<PathBuf>,
    /// A new or empty directory for the first member of the new cluster, or its libring:// URL
    #[arg(long, value_name = "NEW")]
    pub(crate) data: PathBuf,
    #[command(flatten)]
    pub(crate) first: First,
}

/// The first member of the new cluster.
#[derive(Debug, Args)]
pub(crate) struct First {
    /// The first member's name [default: one]. The cluster keeps its name unless --cluster is given
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Replicas of each shard [default: as in the old cluster]
    #[arg(long, value_name = "R")]
    replication: Option<u32>,
}

impl First {
    fn member(&self, common: &Common, data: &Path) -> NewMember {
        let NewMember { data, name, .. } = NewMember::at(data);
        let (name, cluster) = (self.name.clone().unwrap_or(name), common.cluster.clone());
        NewMember { data, name, cluster, replication: self.replication }
    }
}

pub(crate) async fn restore(common: &Common, args: &Restore) -> Result<(), Stop> {
    let (Some(data), None) = (&args.data, &args.partition) else {
        return restore_partition(common, args).await;
    };
    raise_descriptor_limit();
    let (source, member) = (source(&args.file)?, args.first.member(common, data));
    let what = format!("restore {}", args.file.display());
    let restore = async |control| match args.shards {
        Some(shards) => backup::restore_with_shards(source, member.clone(), shards, control).await,
        None => backup::restore(source, member.clone(), control).await,
    };
    let summary = watched(what, restore).await?;
    let cluster = member.cluster.as_ref().unwrap_or(&summary.header.cluster);
    let (old, shards) = (summary.header.shards, args.shards.unwrap_or(summary.header.shards));
    if shards > libring::SHARDS_ADVISED {
        crate::exit::warn(&libring::explain_many_shards(shards));
    }
    let moved = match shards == old {
        true => String::new(),
        false => format!("the number of shards has changed from {old} to {shards}\n"),
    };
    output::emit(
        common.json,
        || {
            format!(
                "restored: {}\n{moved}{}",
                super::text(&summary),
                how_to_start(common, cluster, &member)
            )
        },
        || json!({ "cluster": cluster, "name": member.name, "shards": shards, "backup": summary }),
    )
}

async fn restore_partition(common: &Common, args: &Restore) -> Result<(), Stop> {
    if is_stream(&args.file) {
        let why = "--partition checks the whole backup before it writes: name a file, not `-`";
        return Err(Stop::new(Code::Usage, why));
    }
    let into = args
        .into
        .as_ref()
        .or(args.partition.as_ref())
        .expect("clap requires --partition or --data");
    let node = connect(common, common.timeout_or(Options::default().deadline)).await?;
    let (partition, what) = (node.partition(into), format!("restore {}", args.file.display()));
    if args.merge {
        let merge =
            |control| partition.restore_merging(&args.file, args.partition.as_deref(), control);
        return print_merged(common, into, watched(what, merge).await?);
    }
    let how = PartitionRestore { from: args.partition.clone(), replace: args.replace };
    let keys = watched(what, |control| partition.restore(&args.file, how, control)).await?;
    output::emit(
        common.json,
        || format!("restored {} into \"{into}\"", count(keys, "key")),
        || json!({ "partition": into, "keys": keys }),
    )
}

fn print_merged(common: &Common, into: &str, merged: Merged) -> Result<(), Stop> {
    let Merged { written, kept, skipped, .. } = merged;
    let mut text =
        format!("merged {} into \"{into}\", and kept {kept} existing", count(written, "key"));
    if skipped > 0 {
        text += &format!("; skipped {skipped} (expired, ephemeral, or no room in the budget)");
    }
    if written > 0 {
        crate::exit::warn(
            "keys that were deleted since the backup have returned, such as ended sessions: \
             delete again those that must stay deleted",
        );
    }
    output::emit(
        common.json,
        || text,
        || json!({ "partition": into, "written": written, "kept": kept, "skipped": skipped }),
    )
}

pub(crate) async fn recover(common: &Common, args: &Recover) -> Result<(), Stop> {
    raise_descriptor_limit();
    let member = args.first.member(common, &args.data);
    let found =
        watched("recover", |control| backup::recover(&args.dirs, member.clone(), control)).await?;
    if common.json {
        return output::json(&json!({
            "cluster": found.cluster,
            "name": member.name,
            "shards": found.shards,
            "damage": found.damage,
        }));
    }
    for problem in &found.damage {
        crate::exit::warn(&format!("skipped damaged data: {problem}"));
    }
    let head = ["SHARD", "FROM", "ENTRY", "MAY BE MISSING"];
    let table = output::table(&head, found.shards.iter().map(shard_row).collect());
    output::write(table.as_bytes())?;
    for shard in &found.shards {
        for loss in &shard.lost {
            output::line(format!("shard {}: {loss}", shard.shard.0))?;
        }
    }
    output::line(summary(&found.shards))?;
    output::line(how_to_start(common, &found.cluster, &member))
}

fn summary(shards: &[RecoveredShard]) -> String {
    let with = |test: fn(&RecoveredShard) -> bool| shards.iter().filter(|it| test(it)).count();
    let whole = with(|it| it.missing == Missing::Nothing);
    let late = with(|it| it.missing == Missing::LastWrites && !it.is_current);
    let (empty, damaged) = (with(|it| it.missing == Missing::All), with(|it| !it.lost.is_empty()));
    let all = output::count(shards.len(), "shard");
    let mut text =
        format!("recovered {all}: {whole} whole, {late} may lack their last writes, {empty} empty");
    if damaged > 0 {
        text += &format!(", {damaged} with the losses above; restore that data from a backup");
    }
    if late > 0 {
        text += "\na shard without its last writes has an older state, in which deleted and \
                 overwritten values are back";
    }
    if whole < shards.len() {
        text += "\na transaction over several shards may be partly applied";
    }
    text
}

fn shard_row(shard: &RecoveredShard) -> Vec<String> {
    let mut missing = match (shard.missing, shard.last_ms) {
        (Missing::Nothing, _) => String::from("nothing"),
        (Missing::LastWrites, _) if shard.is_current => String::from("the damaged data below"),
        (Missing::LastWrites, Some(ms)) => format!("writes from about {} on", output::date(ms)),
        (Missing::LastWrites, None) => String::from("writes after this entry"),
        (Missing::All, _) => String::from("everything: no directory has a usable copy"),
    };
    if !shard.is_current && !shard.lost.is_empty() {
        missing += "; the damaged data below";
    }
    if !shard.dropped.is_empty() {
        missing +=
            &format!("; dropped {}", output::count(shard.dropped.len(), "undecided transaction"));
    }
    let from = shard.source.as_deref().unwrap_or(Path::new("-")).display();
    vec![shard.shard.0.to_string(), from.to_string(), shard.index.0.to_string(), missing]
}

fn how_to_start(common: &Common, cluster: &str, member: &NewMember) -> String {
    if let Some(url) = &common.url {
        let others = match url.addresses().is_empty() {
            true => "",
            false => ", and then the other members with empty directories and without `expect`",
        };
        // A restored cluster has no fixed list of members.
        let first = match url.settings().iter().any(|setting| setting.option == "members") {
            true => "replace `members.NAME` in every URL by `listen` and `join`, then ",
            false => "",
        };
        return format!(
            "{first}start the service with this URL, or `ring serve` with the URL in \
             RING_DATA{others}"
        );
    }
    let data = member.data.to_string_lossy();
    let words = shlex::try_join(["--cluster", cluster, "--name", &member.name, "--data", &data]);
    let words = words.unwrap_or_default();
    format!(
        "start it with `ring serve {words} --listen ADDR`, and start the other members with --join \
         ADDR"
    )
}
