//! A copy of the code with which release 0.7.0 reads a report. Keep it as it is.

use std::str::FromStr;
use std::time::Duration;

use ring_core::disk::{DiskLevel, DiskSpace};
use ring_core::ids::{GroupId, MemberId};
use ring_core::node::{Sickness, Transfer, TransferPhase};

use crate::diagnostics::{Activity, DiskUsage, Histogram, ShardLoad};
use crate::state::store_control::Progress;

pub(super) fn is_sound(info: &str) -> bool {
    let faults = [Sickness::WalStalled, Sickness::StoreStalled, Sickness::DirectoryLost];
    let is_sick = |fault: &Sickness| info.contains(&format!("\"sickness\":\"{}\"", fault.code()));
    !info.contains("\"findings\":[\"")
        && !info.contains("\"defects\":[{")
        && !faults.iter().any(is_sick)
}

/// The number of the start, the usage, whether a compaction runs, and its progress.
pub(super) fn disk(json: &str) -> Option<(u32, DiskUsage, bool, Progress)> {
    let levels = [DiskLevel::Normal, DiskLevel::Full, DiskLevel::Critical, DiskLevel::Exhausted];
    let space = || {
        let disk = DiskSpace::new(field(json, "free_bytes")?, field(json, "total_bytes")?);
        Some((disk, *levels.get(field::<usize>(json, "disk_level")?)?))
    };
    let usage = DiskUsage {
        store_bytes: field(json, "store_bytes")?,
        wal_bytes: field(json, "wal_bytes")?,
        space: space(),
    };
    let progress = Progress {
        done_bytes: field(json, "compaction_done_bytes")?,
        total_bytes: field(json, "compaction_total_bytes")?,
        lacks_space: field(json, "compaction_lacks_space")?,
    };
    Some((field(json, "start")?, usage, field(json, "compacting")?, progress))
}

pub(super) fn activity(json: &str) -> Option<Activity> {
    let histogram = |name: &str| {
        let (_, rest) = json.split_once(&format!("\"{name}_buckets\":["))?;
        let counts = rest.split(']').next()?.split(',').map(|count| count.trim().parse().ok());
        let sum = Duration::from_micros(field(json, &format!("{name}_micros"))?);
        Some(Histogram { counts: counts.collect::<Option<Vec<u64>>>()?.try_into().ok()?, sum })
    };
    let code: String = field(json, "sickness").unwrap_or_default();
    Some(Activity {
        sync: histogram("sync")?,
        commit: histogram("commit")?,
        read_calls: histogram("read_call")?,
        write_calls: histogram("write_call")?,
        reads_served: field(json, "reads_served")?,
        writes_served: field(json, "writes_served")?,
        leader_changes: field(json, "leader_changes")?,
        under_replicated: field(json, "under_replicated")?,
        sickness: Sickness::ALL.iter().copied().find(|it| it.code() == code.trim_matches('"')),
        transfers: transfers(json).unwrap_or_default(),
    })
}

fn transfers(json: &str) -> Option<Vec<Transfer>> {
    let parse_row = |row: &str| {
        let mut transfer =
            Transfer::new(GroupId(field(row, "shard")?), MemberId(field(row, "member")?));
        let code: String = field(row, "phase")?;
        let phase = TransferPhase::ALL.iter().find(|it| it.code() == code.trim_matches('"'));
        transfer.phase = phase.copied().unwrap_or(TransferPhase::Waiting);
        transfer.snapshot_bytes = field(row, "snapshot_bytes")?;
        transfer.behind_bytes = field(row, "behind_bytes")?;
        transfer.receive_rate = field(row, "receive_rate")?;
        transfer.write_rate = field(row, "write_rate")?;
        transfer.restarts = field(row, "restarts")?;
        Some(transfer)
    };
    objects(json, "transfers")?.into_iter().map(parse_row).collect()
}

pub(super) fn loads(json: &str) -> Option<Vec<ShardLoad>> {
    let load = |row: &str| {
        let shard = GroupId(field(row, "shard")?);
        Some(ShardLoad { shard, bytes: field(row, "bytes"), calls: field(row, "calls")? })
    };
    objects(json, "shards")?.into_iter().map(load).collect()
}

fn field<T: FromStr>(json: &str, name: &str) -> Option<T> {
    let (_, rest) = json.split_once(&format!("\"{name}\":"))?;
    rest.split([',', '}']).next()?.parse().ok()
}

fn objects<'a>(json: &'a str, name: &str) -> Option<Vec<&'a str>> {
    let (_, rest) = json.split_once(&format!("\"{name}\":["))?;
    Some(rest.split_once(']')?.0.split_terminator('}').collect())
}
