//! Formats plans and faults for reports.

use std::fmt;
use std::time::Duration;

use super::{Fault, Plan, Scheduled, Target};
use crate::world::clock::Nanos;

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let w = &self.workload;
        writeln!(
            f,
            "seed {}: {} members, {} more may join, {} client nodes, {} shards x {}; links {}, \
             {:?} to {:?}; sync {:?}, store {:?}",
            self.seed,
            self.members,
            self.spares,
            self.clients,
            self.shards,
            self.replication,
            if self.unreliable { "wild" } else { "tame" },
            self.latency.0,
            self.latency.1,
            Duration::from_nanos(self.pace.sync),
            Duration::from_nanos(self.pace.store),
        )?;
        let flags = [
            (self.single_connection, "each client node has a single connection"),
            (self.enlarges_disks, "the disks grow if a replica cannot catch up"),
            (self.recovers_without_leader, "a leader dies when the faults end"),
        ];
        flags.iter().filter(|(is_set, _)| *is_set).try_for_each(|it| writeln!(f, "  {}", it.1))?;
        if let Some(shards) = self.restored_shards {
            writeln!(f, "  a backup is restored with {shards} shards")?;
        }
        writeln!(
            f,
            "  turns of {}, window {} B, queue {} B; {} clients ({} only read; {} watch, {} read \
             locally, {} transact, {} use topics, {} back up, {} hold leases, {} are named \
             holders and {} put expiring keys {} them), {} ops/s on {} partitions x {} keys, \
             padding {}, mix {:?}, stale {} %, timeout {:?}",
            self.pace.turn_inputs,
            self.pace.window_bytes,
            self.pace.queue_bytes,
            w.clients,
            w.readers,
            w.watchers,
            w.stale_readers,
            w.transactors,
            w.topic_users,
            w.operators,
            w.holders,
            w.repeaters,
            w.keepers,
            if w.is_mixed { "among" } else { "beside" },
            w.rate,
            w.partitions,
            w.keys,
            w.padding,
            w.mix,
            w.local,
            w.timeout
        )?;
        self.show_users(f)?;
        if self.pace.polls_readiness {
            writeln!(f, "  processes poll readiness")?;
        }
        if self.releases.has_older() {
            writeln!(f, "  {}", self.releases)?;
        }
        self.show_readers(f)?;
        if w.sharers > 0 {
            writeln!(f, "  {} groups of callers share names and tokens", w.sharers)?;
        }
        if w.resizers > 0 {
            writeln!(f, "  {} operators resize semaphores", w.resizers)?;
        }
        self.show_tuning(f)?;
        self.show_limits(f)?;
        self.show_small_limits(f)?;
        if let Some(birth) = &self.birth {
            writeln!(f, "  peer discovery; join lists, starting with n1: {:?}", birth.join_lists)?;
        }
        write!(f, "  {} faults:", self.faults.len())?;
        for (n, scheduled) in self.faults.iter().enumerate() {
            let line = if n % 4 == 0 { "\n    " } else { "; " };
            write!(f, "{line}{scheduled}")?;
        }
        Ok(())
    }
}

impl Plan {
    fn show_users(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let w = &self.workload;
        if w.queue_users + w.key_users > 0 {
            let (queues, keys) = (w.queue_users, w.key_users);
            writeln!(f, "  {queues} use shared procs, {keys} use new key operations")?;
        }
        if w.cache_users > 0 {
            writeln!(f, "  {} write evictable keys", w.cache_users)?;
        }
        if self.pace.caches_reads {
            writeln!(f, "  reads go through read caches")?;
        }
        if w.job_users > 0 {
            writeln!(f, "  {} use job queues, with the load {:?}", w.job_users, w.job_load)?;
        }
        Ok(())
    }

    fn show_limits(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.zones.is_empty() {
            writeln!(f, "  zones, starting with n1: {:?}", self.zones)?;
        }
        if !self.drills.is_empty() {
            writeln!(f, "  drills: {:?}", self.drills)?;
        }
        if !self.weights.is_empty() {
            writeln!(f, "  weights, starting with n1: {:?}", self.weights)?;
        }
        if let Some(bytes) = self.disk_bytes {
            writeln!(f, "  each disk has {bytes} B")?;
        }
        let l = &self.limits;
        writeln!(
            f,
            "  limits: segment {} log {} tail {} chunk {} transfer {} append {}/{} flight {} \
             window {} page {}/{} cursors {} proposals {} reads {} responses {} calls {}/{}; \
             drift {:?}",
            l.segment_bytes,
            l.log_bytes,
            l.log_tail_bytes,
            l.chunk_bytes,
            l.transfer_bytes,
            l.append_entries,
            l.append_bytes,
            l.appends_in_flight,
            l.session_window,
            l.scan_keys,
            l.scan_bytes,
            l.cursors,
            l.proposal_bytes,
            l.reads,
            l.response_bytes,
            l.calls,
            l.calls_bytes,
            self.clocks.iter().map(|c| c.0).collect::<Vec<_>>()
        )
    }
}

impl fmt::Display for Scheduled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3} s {}", Duration::from_nanos(self.at).as_secs_f64(), self.fault)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Machine(m) => write!(f, "n{}", m + 1),
            Self::Leader(group) => write!(f, "leader of {group}"),
            Self::Sender => write!(f, "sender of a snapshot"),
            Self::Receiver => write!(f, "receiver of a snapshot"),
            Self::Damaged => write!(f, "member with a damaged replica"),
            Self::Candidate => write!(f, "candidate"),
            Self::Proposer => write!(f, "proposer of the cluster"),
            Self::Founder => write!(f, "holder of a bootstrap proposal"),
            Self::Party(party, phase) => write!(f, "{party:?} of a transaction that is {phase:?}"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let s = |t: &Nanos| format!("{:.2} s", Duration::from_nanos(*t).as_secs_f64());
        match self {
            Self::Crash(target, long) => write!(f, "crash {target} for {}", s(long)),
            Self::PowerCut(target, long) => write!(f, "power cut {target} for {}", s(long)),
            Self::Relapse(target, long, again) => {
                write!(f, "power cut {target} for {}, again {} after", s(long), s(again))
            }
            Self::Forget(target, forgets, down) => {
                write!(
                    f,
                    "disk of {target} loses the last {} of writes, back after {}",
                    s(forgets),
                    s(down)
                )
            }
            Self::Tear(target, tear, down) => {
                write!(f, "WAL of {target} is torn ({tear:?}), back after {}", s(down))
            }
            Self::Blackout(long) => write!(f, "power cut of all for {}", s(long)),
            Self::Pause(target, long) => write!(f, "pause {target} for {}", s(long)),
            Self::Split(side, long) => {
                let side: Vec<String> = side.iter().map(|m| format!("n{}", m + 1)).collect();
                write!(f, "split off [{}] for {}", side.join(" "), s(long))
            }
            Self::OneWay(from, to, long) => {
                write!(f, "n{} does not reach n{} for {}", from + 1, to + 1, s(long))
            }
            Self::Isolate(target, long) => write!(f, "isolate {target} for {}", s(long)),
            Self::Island(target, with, long) => {
                let with: String = with.iter().map(|m| format!(" n{}", m + 1)).collect();
                write!(f, "isolate [{target}{with}] for {}", s(long))
            }
            Self::Storm(link, long) => write!(f, "all links {link} for {}", s(long)),
            Self::BadLink(m, link, long) => write!(f, "links of n{} {link} for {}", m + 1, s(long)),
            Self::Drop(fault, long) => write!(f, "{fault} for {}", s(long)),
            Self::Reset(a, b) => write!(f, "reset n{} n{}", a + 1, b + 1),
            Self::Slow(target, times, long) => {
                write!(f, "disk of {target} {times}x slow for {}", s(long))
            }
            Self::Hang(target, part, long) => {
                write!(f, "{target} hangs ({part:?}) for {}", s(long))
            }
            Self::SyncFails(target) => write!(f, "WAL sync fails at {target}"),
            Self::WriteFails(target) => write!(f, "WAL write fails at {target}"),
            Self::Full(target, long) => write!(f, "disk of {target} full for {}", s(long)),
            Self::Shortage(target, percent, long) => {
                write!(f, "disk of {target} has {percent} % of its reserve for {}", s(long))
            }
            Self::StoreWriteFails(target) => write!(f, "store write fails at {target}"),
            Self::StoreSyncFails(target) => write!(f, "store sync fails at {target}"),
            Self::Unreadable(target, long) => {
                write!(f, "disk of {target} unreadable for {}", s(long))
            }
            Self::Jump(m, ms) => write!(f, "wall clock of n{} jumps {ms} ms", m + 1),
            Self::Reshape(group, voters, learners, long) => {
                let names = |members: &[usize]| {
                    let names: Vec<String> =
                        members.iter().map(|m| format!("n{}", m + 1)).collect();
                    names.join(" ")
                };
                let (voters, learners) = (names(voters), names(learners));
                write!(f, "{group} has voters [{voters}], learners [{learners}] for {}", s(long))
            }
            Self::Lose(m, loss) => write!(f, "disk of n{} {loss:?}", m + 1),
            Self::Shutdown(target, long) => write!(f, "shut down {target} for {}", s(long)),
            Self::Upgrade(m, format, long) => {
                write!(f, "upgrade n{} to format {format}, down for {}", m + 1, s(long))
            }
            Self::Downgrade(m, long) => write!(f, "downgrade n{}, down for {}", m + 1, s(long)),
            Self::Finalize(m, long) => write!(f, "n{} finalizes within {}", m + 1, s(long)),
            Self::Integrity(target, step) => write!(f, "{step} on {target}"),
            Self::RollingRestart(restart) => restart.fmt(f),
            Self::Churn(change) => change.fmt(f),
            Self::Seek(scenario, long) => write!(f, "{scenario}, for {}", s(long)),
        }
    }
}
