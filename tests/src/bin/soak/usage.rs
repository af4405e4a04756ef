//! Samples of each member's memory, descriptors and disk, and whether they are level.
//!
//! A quantity is *level* if its median in the last quarter of the run exceeds that in the third
//! quarter by at most a tenth, plus [`Resource::slack`]. Medians ignore the peaks of merges, and
//! only samples of a healed cluster count. Three quantities are judged:
//!
//! - The memory and the descriptors of the witness, which has one process in the second half.
//!   Those of the other members depend on the time since their last restart.
//! - The disk of all members together, because a replacement redistributes the replicas.

use std::fmt;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::Checked;
use crate::cluster::{Cluster, MEMBERS, name};
use crate::output::print;

pub(crate) struct Usage {
    began: Instant,
    samples: Vec<Sample>,
}

pub(crate) struct Sample {
    at: Duration,
    is_calm: bool,
    pids: [Option<u32>; MEMBERS],
    /// Resident memory in MiB.
    memory: [u64; MEMBERS],
    descriptors: [u64; MEMBERS],
    /// The allocated blocks of the data directory in MiB.
    disk: [u64; MEMBERS],
}

#[derive(Clone, Copy)]
enum Resource {
    Memory,
    Descriptors,
    Disk,
}

impl Usage {
    pub(crate) fn new() -> Self {
        Self { began: Instant::now(), samples: Vec::new() }
    }

    pub(crate) fn sample(&mut self, cluster: &Cluster, is_calm: bool) -> &Sample {
        let pids = std::array::from_fn(|member| cluster.pid(member));
        self.samples.push(Sample {
            at: self.began.elapsed(),
            is_calm,
            pids,
            memory: pids.map(|pid| pid.and_then(resident_kib).unwrap_or(0) >> 10),
            descriptors: pids.map(|pid| pid.and_then(descriptors).unwrap_or(0)),
            disk: std::array::from_fn(|member| allocated_bytes(&cluster.data(member)) >> 20),
        });
        self.samples.last().expect("pushed above")
    }

    /// Prints the medians over time and the verdicts. Fails unless all three quantities are level.
    pub(crate) fn report(&self, witness: usize) -> Checked {
        for resource in Resource::ALL {
            print(&format!(
                "\n{}: the median in each twelfth of the run; the peak",
                resource.name()
            ));
            for member in 0..MEMBERS {
                self.print_row(&name(member), |sample| sample.of(resource)[member]);
            }
            self.print_row("all", |sample| sample.of(resource).iter().sum());
        }
        print("");
        let mut pids = Vec::from_iter(self.part(1, 2).map(|sample| sample.pids[witness]));
        pids.dedup();
        let of_witness = |resource: Resource| {
            let subject = format!("{} of {}", resource.name(), name(witness));
            if pids.len() > 1 {
                return Err(format!("{subject}: unknown, because it restarted in the second half"));
            }
            self.judge(&subject, resource, |sample| sample.of(resource)[witness])
        };
        let verdicts = [
            of_witness(Resource::Memory),
            of_witness(Resource::Descriptors),
            self.judge("disk (MiB) of all", Resource::Disk, |sample| sample.disk.iter().sum()),
        ];
        for Ok(verdict) | Err(verdict) in &verdicts {
            print(verdict);
        }
        verdicts.into_iter().try_for_each(|verdict| verdict.map(drop))
    }

    fn print_row(&self, subject: &str, read: impl Fn(&Sample) -> u64) {
        let mut row = format!("{subject:<10}");
        for twelfth in 0..12 {
            let median = median(self.part(twelfth, 12).map(&read));
            row += &format!("{:>6}", median.map_or(String::from("-"), |it| it.to_string()));
        }
        print(&format!("{row};{:>6}", self.samples.iter().map(read).max().unwrap_or(0)));
    }

    fn judge(
        &self,
        subject: &str,
        resource: Resource,
        read: impl Fn(&Sample) -> u64,
    ) -> Checked<String> {
        let quarter = |index| median(self.part(index, 4).filter(|it| it.is_calm).map(&read));
        let (Some(third), Some(fourth)) = (quarter(2), quarter(3)) else {
            return Err(format!("{subject}: unknown, because a quarter has no healed cluster"));
        };
        let limit = third + third / 10 + resource.slack();
        let figures = format!("{third} in the third quarter, {fourth} in the last, limit {limit}");
        if fourth <= limit {
            Ok(format!("{subject}: level: {figures}"))
        } else {
            Err(format!("{subject}: GROWS: {figures}"))
        }
    }

    /// The samples in one of `count` equal parts of the run.
    fn part(&self, index: u32, count: u32) -> impl Iterator<Item = &Sample> {
        let total = self.samples.last().map_or(Duration::ZERO, |last| last.at);
        let times = total * index / count..=total * (index + 1) / count;
        self.samples.iter().filter(move |sample| times.contains(&sample.at))
    }
}

impl Sample {
    fn of(&self, resource: Resource) -> [u64; MEMBERS] {
        match resource {
            Resource::Memory => self.memory,
            Resource::Descriptors => self.descriptors,
            Resource::Disk => self.disk,
        }
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = Resource::ALL.map(|it| format!("{} {:?}", it.name(), self.of(it)));
        f.write_str(&parts.join(", "))
    }
}

impl Resource {
    const ALL: [Self; 3] = [Self::Memory, Self::Descriptors, Self::Disk];

    fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory (MiB)",
            Self::Descriptors => "descriptors",
            Self::Disk => "disk (MiB)",
        }
    }

    /// The size of a sawtooth: one memtable, the tables of level 0, and one member's full WAL.
    fn slack(self) -> u64 {
        match self {
            Self::Memory => 16,
            Self::Descriptors => 8,
            Self::Disk => 256,
        }
    }
}

fn median(values: impl Iterator<Item = u64>) -> Option<u64> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    values.get(values.len() / 2).copied()
}

fn resident_kib(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()
}

fn descriptors(pid: u32) -> Option<u64> {
    fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count().try_into().ok()
}

/// Skips the files that are removed meanwhile.
fn allocated_bytes(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => allocated_bytes(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    });
    sizes.sum()
}
