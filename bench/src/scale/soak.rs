//! Creates and deletes every kind of named thing many times, and compares the member with a fresh
//! one afterwards.

use std::fmt;
use std::time::Duration;

use libring::{Error, Node, Offset, ProcSettings};
use tokio::time::{Instant, sleep};

use super::bounds::Verdict;
use super::rig::{MIB, Outcome, Rig, each};
use crate::report::{float, show};

/// What a member occupies.
struct Footprint {
    rss_mib: f64,
    disk_mib: f64,
    descriptors: usize,
    /// The CPU time from the start of a process until it is idle after a write.
    restart_ms: f64,
}

pub(super) async fn soak(rig: &mut Rig, names: u64) -> Outcome<Verdict> {
    let fresh = Footprint::of(rig).await?;
    each(names, 2048, |k| cycle(rig.node.clone(), format!("name-{k}"))).await?;
    let rows_mib = float(names * ROW_BYTES_MAX) / float(MIB);
    let disk_max = fresh.disk_mib + SLACK_MIB + rows_mib;
    let deadline = Instant::now() + rig.seconds(120);
    while rig.disk("") > disk_max && Instant::now() < deadline {
        sleep(rig.seconds(1)).await;
    }
    let used = Footprint::of(rig).await?;
    Ok(Verdict {
        bound: "at most 64 B of disk for each topic; otherwise within 128 MiB of memory, 32 MiB \
                of disk, 32 descriptors and 0.5 s of restart of a fresh member",
        measured: format!("{used}; fresh: {fresh}"),
        holds: used.rss_mib <= fresh.rss_mib + 4.0 * SLACK_MIB
            && used.disk_mib <= disk_max
            && used.descriptors <= fresh.descriptors + 32
            && used.restart_ms <= fresh.restart_ms + 500.0,
    })
}

/// Uses the name once for each kind of thing, and leaves nothing behind.
async fn cycle(node: Node, name: String) -> Result<(), Error> {
    let partition = node.partition(&name);
    partition.put_with_ttl(name.clone(), "v", Duration::from_secs(3600)).await?;
    partition.delete(name.clone()).await?;

    node.lock(&name).exclusive().await?.release().await?;
    node.election(&format!("{name}.election")).elect("v").await?.release().await?;
    let semaphore = node.semaphore(&format!("{name}.semaphore"), 3);
    semaphore.create().await?;
    semaphore.destroy().await?;

    let topic = node.topic(&name);
    let proc = topic.proc_with(&name, ProcSettings::new());
    proc.create().await?;
    topic.commit("v").await?;
    topic.subscribe(Offset::All, 1).await?.cancel().await?;
    proc.destroy().await?;
    topic.delete().await
}

impl Footprint {
    /// Measures the running member, and then restarts it.
    async fn of(rig: &mut Rig) -> Outcome<Self> {
        rig.settle().await;
        let (rss_mib, disk_mib, descriptors) = (rig.rss(), rig.disk(""), rig.descriptors()?);
        rig.restart(false).await?;
        rig.node.partition("p").put("k", "v").await?;
        rig.settle().await;
        Ok(Self { rss_mib, disk_mib, descriptors, restart_ms: rig.cpu() / 1e3 })
    }
}

impl fmt::Display for Footprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [rss, disk, restart] = [self.rss_mib, self.disk_mib, self.restart_ms].map(show);
        let descriptors = self.descriptors;
        write!(f, "RSS {rss} MiB, disk {disk} MiB, {descriptors} descriptors, restart {restart} ms")
    }
}

/// The row that remains of a deleted topic with a short name.
const ROW_BYTES_MAX: u64 = 64;
const SLACK_MIB: f64 = 32.0;
