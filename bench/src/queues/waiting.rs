//! How scheduled records and pending retries affect the claim rate, memory use and idle CPU time.
//!
//! Each case has its own cluster. The scheduled records or retries belong to the same topic and
//! proc that the workers use. Writing any records fills a member's caches, so a control case writes
//! ordinary records to another topic. The control case writes as many records as the case with
//! scheduled records.

use std::path::Path;
use std::time::{Duration, Instant};

use libring::{Proc, Topic};
use serde_json::json;
use tokio::time::sleep;

use super::{DAY, Members, Plan, RUN, Run, cells, claim, fill, ratio, repeat, shared, text, turns};
use crate::cluster::load::Caller;
use crate::process::Server;
use crate::report::{Columns, Section, float, show};

/// The kind of records that a cluster holds in addition to the jobs.
#[derive(Clone, Copy, Debug)]
enum Kind {
    Nothing,
    Ordinary,
    Scheduled,
    Retries,
}

struct Case {
    name: &'static str,
    records: u64,
    members: Members,
    topic: Topic,
    proc: Proc,
    runs: Vec<Run>,
}

/// A worker that fails each job.
struct Failing(Proc);

pub(super) async fn run(plan: &Plan, ring: &Path, section: &mut Section) -> Result<(), String> {
    let mut cases = Vec::new();
    for kind in [Kind::Nothing, Kind::Ordinary, Kind::Scheduled, Kind::Retries] {
        cases.push(Case::start(plan, ring, kind).await?);
    }
    for (_, k) in turns(plan.rounds, cases.len()) {
        let Case { members, topic, proc, runs, .. } = &mut cases[k];
        fill(topic, plan.jobs, None).await?;
        runs.push(members.work(proc, plan.jobs).await?);
    }

    sleep(plan.window * 4).await; // Let the stores finish their background work.
    let (before, begun): (Vec<_>, _) = (cases.iter().map(Case::cpu).collect(), Instant::now());
    sleep(plan.window * 4).await;
    let costs = ["time / none", "CPU / none", "PSS MiB, each", "idle CPU % of a core, each"];
    let mut table = Columns::new(&[&["beside the jobs", "records"][..], &RUN, &costs].concat());
    for (case, before) in cases.iter().zip(before) {
        let servers = &case.members.servers.servers;
        let idle =
            case.cpu().saturating_sub(before).div_duration_f64(begun.elapsed()) * 100.0 / 3.0;
        let pss = float(servers.iter().map(|server| server.memory().pss).sum()) / 1024.0 / 3.0;
        let mut row = vec![String::from(case.name), case.records.to_string()];
        row.extend(cells(&case.runs));
        row.push(ratio(&cases[0].runs, &case.runs, |run| run.per_second));
        row.extend([ratio(&case.runs, &cases[0].runs, |run| run.cpu_us), show(pss), show(idle)]);
        table.rows.push(row);
        section.figures["waiting"][case.name] =
            json!({ "runs": case.runs, "pss_mib": pss, "idle_cpu_percent": idle });
    }
    section.tables.push(table);
    for case in cases {
        case.members.client.close().await?;
    }
    Ok(())
}

impl Case {
    async fn start(plan: &Plan, ring: &Path, kind: Kind) -> Result<Self, String> {
        let members = Members::start(plan, ring, &format!("{kind:?}")).await?;
        let topic = members.client.topic(0, "jobs");
        let proc = shared(&topic, "workers").await?;
        // The number of records is read back, so that the report shows what the cluster holds.
        let (name, records) = match kind {
            Kind::Nothing => ("none", 0),
            Kind::Ordinary => {
                let other = members.client.topic(0, "other");
                fill(&other, plan.scheduled, None).await?;
                ("ordinary records", other.length().await.map_err(text)?)
            }
            Kind::Scheduled => {
                fill(&topic, plan.scheduled, Some(DAY)).await?;
                ("scheduled records", topic.scheduled().await.map_err(text)?.records)
            }
            Kind::Retries => {
                fill(&topic, plan.retries, None).await?;
                repeat(plan.retries, || Failing(proc.clone())).await?;
                ("retries", proc.status().await.map_err(text)?.retries)
            }
        };
        Ok(Self { name, records, members, topic, proc, runs: Vec::new() })
    }

    /// The CPU time of all members.
    fn cpu(&self) -> Duration {
        self.members.servers.servers.iter().map(Server::thread_cpu).sum()
    }
}

impl Caller for Failing {
    async fn call(&mut self) -> Result<(), String> {
        claim(&self.0).await?.reclaim().await.map_err(text)
    }
}
