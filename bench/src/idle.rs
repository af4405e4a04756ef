//! `bench idle`: the cost of an idle cluster.
//!
//! Three member processes with 16 shards run on this machine, beside three etcd nodes and one redis
//! server if those are installed. Each system gets one write and is left to settle. Then all are
//! measured at the same time.
//!
//! Not measured: memory after long use, other numbers of shards.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use ring_core::config::SHARDS_DEFAULT;
use serde_json::json;

use crate::cluster::load::Client;
use crate::cluster::{self, Servers, System, Use};
use crate::process::{Directory, Memory, Server};
use crate::report::{Columns, Section, float, show};

/// The empty task. An idle cluster gets only one write, which checks that the cluster is up.
struct Nothing;

impl Use for Nothing {
    type Output = ();

    async fn call(self, _: &impl Client, _: &Servers) -> Result<(), String> {
        Ok(())
    }
}

/// Waits for `settle`, and then measures for `watch`.
pub(crate) fn run(
    ring: &Path,
    data: &Path,
    settle: Duration,
    watch: Duration,
) -> Result<Section, String> {
    let mut notes = Vec::new();
    let all = [System::Ring, System::Etcd, System::Redis];
    let mut running: Vec<(System, Servers, Directory)> = Vec::new();
    for system in cluster::available(&all, &mut notes) {
        let dir = Directory::new(data, &format!("idle-{}", system.name()))?;
        let (servers, ()) = cluster::with_client(system, ring, dir.path(), Nothing)?;
        running.push((system, servers, dir));
    }
    thread::sleep(settle);

    let look = |running: &[(System, Servers, Directory)]| -> Vec<Vec<Duration>> {
        let of = |servers: &Servers| servers.servers.iter().map(Server::cpu).collect();
        running.iter().map(|(_, servers, _)| of(servers)).collect()
    };
    let (before, begin) = (look(&running), Instant::now());
    thread::sleep(watch);
    let (after, watched) = (look(&running), begin.elapsed());

    let mut table =
        Columns::new(&["system", "processes", "CPU % of a core, each", "RSS MiB", "PSS MiB"]);
    let mut figures = Vec::new();
    for (k, (system, servers, _)) in running.iter_mut().enumerate() {
        let mut cells = vec![Vec::new(); 3];
        for (n, server) in servers.servers.iter_mut().enumerate() {
            server.check()?;
            let used = after[k][n].saturating_sub(before[k][n]).as_secs_f64();
            let percent = used / watched.as_secs_f64() * 100.0;
            let Memory { rss, pss } = server.memory();
            for (cell, figure) in
                cells.iter_mut().zip([percent, float(rss) / 1024.0, float(pss) / 1024.0])
            {
                cell.push(show(figure));
            }
            figures.push(json!({
                "system": system.name(), "process": n, "cpu_percent": percent,
                "rss_kib": rss, "pss_kib": pss,
            }));
        }
        let mut row = vec![String::from(system.name()), servers.servers.len().to_string()];
        row.extend(cells.iter().map(|cell| cell.join(", ")));
        table.rows.push(row);
    }
    Ok(Section {
        name: String::from("idle"),
        title: String::from("an idle cluster"),
        about: vec![format!(
            "Three members with {SHARDS_DEFAULT} shards settle for {} s and are then measured for \
             {} s.",
            settle.as_secs(),
            watch.as_secs()
        )],
        tables: vec![table],
        notes,
        figures: figures.into(),
    })
}
