//! `bench growth`: the CPU time of a put, as a cluster gets more members and shards.
//!
//! `ring bench` calls a new cluster of each size, with a load that grows with the cluster. The
//! sizes alternate in rounds. The busiest member's CPU time shows how well the work is divided.
//!
//! Not measured: the rate on several machines. All members share this machine's cores and disk, and
//! a member that waits for a core collects larger batches. The times include idle work.

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::{Value, json};

use crate::process::{Directory, Server, free_ports};
use crate::report::{Columns, Section, median, show};

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// Numbers of members.
    #[arg(long, value_delimiter = ',', default_values = ["3", "9", "24"])]
    members: Vec<NonZeroUsize>,
    /// Numbers of shards.
    #[arg(long, value_delimiter = ',', default_values_t = [16, 48, 96])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    shards: Vec<u32>,
}

/// One measurement, in microseconds of CPU time per put.
#[derive(Serialize)]
struct Sample {
    members: usize,
    shards: u32,
    total_us: f64,
    busiest_us: f64,
}

/// Measures each size in each round, for `seconds`.
pub(crate) fn run(
    sizes: &Arguments,
    rounds: usize,
    seconds: u32,
    ring: &Path,
    data: &Path,
) -> Result<Section, String> {
    let mut samples = Vec::new();
    for _ in 0..rounds {
        for members in &sizes.members {
            for &shards in &sizes.shards {
                let dir = Directory::new(data, "growth")?;
                let mut cluster = Cluster::start(ring, members.get(), shards, dir.path())?;
                cluster.wait_until_healthy()?;
                cluster.put_for(seconds.div_ceil(2))?;
                samples.push(cluster.measure(seconds)?);
            }
        }
    }
    Ok(Section {
        name: String::from("growth"),
        title: String::from("the CPU time of a put in larger clusters"),
        about: vec![format!(
            "Microseconds of the members' CPU time per put, on one machine, from `ring bench \
             --partitions {PARTITIONS}` with {CALLERS_PER_MEMBER} callers for each member. \
             Medians of {rounds} rounds of {seconds} s."
        )],
        tables: vec![table(sizes, &samples)],
        notes: Vec::new(),
        figures: json!(samples),
    })
}

fn table(sizes: &Arguments, samples: &[Sample]) -> Columns {
    let mut table = Columns::new(&["members"]);
    for shards in &sizes.shards {
        table.header.push(format!("{shards} shards: all members"));
        table.header.push(String::from("the busiest"));
    }
    for members in &sizes.members {
        let mut row = vec![members.to_string()];
        for &shards in &sizes.shards {
            let rounds =
                samples.iter().filter(|it| it.members == members.get() && it.shards == shards);
            row.push(show(median(rounds.clone().map(|sample| sample.total_us))));
            row.push(show(median(rounds.map(|sample| sample.busiest_us))));
        }
        table.rows.push(row);
    }
    table
}

struct Cluster<'a> {
    ring: &'a Path,
    shards: u32,
    members: Vec<Server>,
    address: String,
}

impl<'a> Cluster<'a> {
    fn start(ring: &'a Path, size: usize, shards: u32, dir: &Path) -> Result<Self, String> {
        let ports = free_ports(size)?;
        let mut common = vec![ring.display().to_string(), String::from("serve")];
        common.extend([String::from("--log=warn"), format!("--shards={shards}")]);
        for (number, port) in ports.iter().enumerate() {
            common.push(format!("--member=m{number}=127.0.0.1:{port}"));
        }
        let mut members = Vec::new();
        for number in 0..size {
            let name = format!("m{number}");
            let mut words = common.clone();
            words.push(format!("--name={name}"));
            words.push(format!("--data={}", dir.join(&name).display()));
            members.push(Server::spawn(&name, &words, dir)?);
        }
        Ok(Self { ring, shards, members, address: format!("127.0.0.1:{}", ports[0]) })
    }

    fn wait_until_healthy(&mut self) -> Result<(), String> {
        let deadline = Instant::now() + Duration::from_secs(120);
        while let Err(problem) = self.command(&["status"]) {
            self.members.iter_mut().try_for_each(Server::check)?;
            if Instant::now() > deadline {
                return Err(problem);
            }
            thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    fn measure(&mut self, seconds: u32) -> Result<Sample, String> {
        let before: Vec<Duration> = self.members.iter().map(Server::thread_cpu).collect();
        let puts = self.put_for(seconds)?;
        let members = self.members.len();
        let mut sample = Sample { members, shards: self.shards, total_us: 0.0, busiest_us: 0.0 };
        for (member, before) in self.members.iter_mut().zip(before) {
            member.check()?;
            let micros = member.thread_cpu().saturating_sub(before).as_secs_f64() * 1e6 / puts;
            sample.total_us += micros;
            sample.busiest_us = sample.busiest_us.max(micros);
        }
        Ok(sample)
    }

    /// Returns the number of puts. Fails if any put has failed.
    fn put_for(&self, seconds: u32) -> Result<f64, String> {
        let report = self.command(&[
            "bench",
            "--warmup=0",
            &format!("--seconds={seconds}"),
            &format!("--partitions={PARTITIONS}"),
            &format!("--callers={}", CALLERS_PER_MEMBER * self.members.len()),
        ])?;
        let puts = report["put"]["count"].as_f64().filter(|_| report["errors"] == json!({}));
        puts.ok_or_else(|| format!("puts have failed: {report}"))
    }

    fn command(&self, words: &[&str]) -> Result<Value, String> {
        let output = Command::new(self.ring)
            .args(words)
            .args(["--json", "--connect", &self.address])
            .output()
            .map_err(|e| format!("cannot run {}: {e}", self.ring.display()))?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(format!("`ring {}` failed ({}):\n{stderr}", words[0], output.status));
        }
        serde_json::from_slice(&output.stdout).map_err(|e| format!("`ring {}`: {e}", words[0]))
    }
}

const PARTITIONS: u32 = 2048;
const CALLERS_PER_MEMBER: usize = 64;
