//! `ring status`: a one-sentence summary, then the problems; with `--all`, every shard.

pub(super) mod in_doubt;
pub(super) mod jobs;
pub(super) mod load;
mod procs;
mod report;
#[cfg(test)]
pub(super) mod tests;
mod transfers;

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use libring::diagnostics::{Assignment, DiskUsage, GroupId, Replica, Sickness, Standing};
use libring::survey::{BLIND, Shard, await_registry};
use libring::{MemberId, Node, SLOTS};
use ring_cli_bulk::escape::escape_lines;
use serde_json::{Value, json};

pub(crate) use self::report::Report;
use crate::command::sem;
use crate::command::status::in_doubt::Open;
use crate::command::status::load::Load;
use crate::connect::connect_as_admin;
use crate::exit::{Code, Stop, warn};
use crate::flags::Common;
use crate::output::{self, events};

/// `ring status`.
#[derive(Debug, Args)]
pub(crate) struct Status {
    /// Show every shard, not only those with a problem
    #[arg(long)]
    pub(crate) all: bool,
    /// Also show each shard's approximate size, and its calls during one second
    #[arg(long)]
    pub(crate) load: bool,
    /// Refresh the status until interrupted
    #[arg(long)]
    pub(crate) watch: bool,
}

/// Shows the cluster once, or until interrupted.
pub(crate) async fn run(common: &Common, args: &Status) -> Result<(), Stop> {
    let time_limit = common.timeout_or(Duration::from_secs(3));
    let node = connect_as_admin(common, time_limit).await?;
    await_registry(&node, time_limit).await;
    // Ctrl-C also ends a report, which takes all of its time limit while a member is down.
    tokio::select! {
        shown = show(&node, common, args, time_limit) => shown,
        () = crate::signal::ctrl_c(), if args.watch => Ok(()),
    }
}

async fn show(
    node: &Node,
    common: &Common,
    args: &Status,
    time_limit: Duration,
) -> Result<(), Stop> {
    let mut every = tokio::time::interval(Duration::from_secs(1));
    every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        every.tick().await;
        let mut report = Report::of(node, time_limit, args.all || common.json, |_| true).await;
        if report.is_blind {
            if !args.watch {
                return Err(Stop::new(Code::Unreachable, BLIND));
            }
            warn(BLIND);
            continue;
        }
        report.add_info(node, time_limit).await;
        if args.load {
            report.load = Some(Load::of(node, &report, time_limit).await);
        }
        if common.json {
            output::json(&report.json())?;
        } else if args.watch && io::stdout().is_terminal() {
            output::write(format!("{CLEAR}{}", escape_lines(&report.text(args.all))).as_bytes())?;
        } else {
            output::write(escape_lines(&report.text(args.all)).as_bytes())?;
        }
        if !args.watch {
            return report.failure().map_or(Ok(()), |why| Err(Stop::new(Code::No, why)));
        }
        if !common.json {
            output::line("")?;
        }
    }
}

impl Report {
    /// The share of the hash ring's slots that a member owns, in percent.
    fn share(&self, member: MemberId) -> f64 {
        f64::from(self.ring.load(member)) * 100.0 / f64::from(SLOTS)
    }

    fn holds(&self, member: MemberId) -> usize {
        let shards = self.assignments().filter(|group| group.group != GroupId::DIRECTORY);
        shards.filter(|group| group.on_member(member).is_some()).count()
    }

    fn free_bytes(&self, member: MemberId) -> Option<u64> {
        Some(self.disk.get(&member)?.space?.0.free_bytes)
    }

    fn leads(&self, member: MemberId) -> usize {
        self.shards.iter().filter(|shard| shard.leader == Some(member)).count()
    }

    /// Formats the summary, the problems, the members, and the shards that are moving or failing;
    /// with `all`, every shard.
    fn text(&self, all: bool) -> String {
        let mut text = self.summary();
        text.push('\n');
        for problem in self.problems() {
            text.push_str(&format!("! {problem}\n"));
        }
        text.extend(self.advice().into_iter().map(|note| note + "\n"));
        text.extend(self.zone_summary().map(|summary| summary + "\n"));
        text.push_str(&format!("data format {}\n", self.format));
        text.extend(self.pending_upgrade().map(|lines| lines.join("\n") + "\n"));
        text.extend(self.scrub_summary());
        text.extend(self.replacement_notes().map(|note| note + "\n"));
        text.push_str(&self.member_table());
        text.push_str(&self.moves(all));
        text.push_str(&self.transfer_table(all));
        let is_shown = |shard: &&Shard| all || self.is_odd(shard);
        let mut shards: Vec<&Shard> = self.shards.iter().filter(is_shown).collect();
        let hidden = shards.len().saturating_sub(if all { usize::MAX } else { SHOWN });
        shards.truncate(shards.len() - hidden);
        if !shards.is_empty() {
            text.push('\n');
            text.push_str(&self.shard_table(&shards));
        }
        text.push_str(&more(hidden));
        text.extend(self.load.as_ref().map(|load| load.text(self)));
        let open = Open::of(self.transactions.as_deref().unwrap_or_default(), all);
        let (tables, hidden) = open.text(if all { usize::MAX } else { SHOWN });
        text.push_str(&(tables + &more(hidden)));
        if let Some(queues) = &self.queues {
            let (table, hidden) = jobs::text(queues, if all { usize::MAX } else { SHOWN });
            text.push_str(&(table + &more(hidden)));
        }
        if let Some(procs) = &self.procs {
            let (table, hidden) =
                procs::text(procs, if all { usize::MAX } else { SHOWN }, self.queues.as_ref());
            text.push_str(&(table + &more(hidden)));
        }
        text.push_str(&self.contended(all));
        text
    }

    /// Formats the semaphores, locks and elections that have waiters.
    fn contended(&self, all: bool) -> String {
        let contended = self.contended.as_deref().unwrap_or_default();
        if contended.is_empty() {
            return String::new();
        }
        let shown = if all { contended.len() } else { contended.len().min(SHOWN) };
        format!("\n{}{}", sem::table(&contended[..shown]), more(contended.len() - shown))
    }

    /// A line about the member whose last scrub is the oldest. `None` before the first scrub.
    fn scrub_summary(&self) -> Option<String> {
        let ages = self.integrity.iter().filter_map(|(id, it)| Some((it.scrub_age_ms?, *id)));
        let (age_ms, member) = ages.clone().max()?;
        let age = output::span(Duration::from_millis(age_ms));
        let rest = match self.integrity.len() - ages.count() {
            0 => String::new(),
            count => format!("; none yet on {}", output::count(count, "member")),
        };
        Some(format!("oldest scrub: {age} ago, on {}{rest}\n", self.names.name(member)))
    }

    /// Whether a shard has no leader or a lagging replica.
    fn is_odd(&self, shard: &Shard) -> bool {
        let mut behind = self.behind.values();
        shard.leader.is_none() || behind.any(|groups| groups.contains(&shard.group))
    }

    fn member_table(&self) -> String {
        let members = self.members.iter().map(|(registered, status)| {
            let mut row = vec![
                registered.name.clone(),
                registered.id.to_string(),
                short_address(&registered.address),
            ];
            match status {
                Ok(status) => row.extend([
                    String::from(match registered.standing {
                        Standing::Active | Standing::Lost => "up",
                        Standing::Leaving => "leaving",
                    }),
                    status.boot.count().to_string(),
                    output::span(Duration::from_nanos(status.uptime)),
                    self.name_all(&status.connected),
                    status.clients.to_string(),
                    output::bytes(status.log_bytes),
                    self.leads(registered.id).to_string(),
                ]),
                Err(_) => {
                    row.push(String::from("no answer"));
                    row.extend((0..6).map(|_| String::from("-")));
                }
            }
            row.push(self.holds(registered.id).to_string());
            row.push(format!("{:.1} %", self.share(registered.id)));
            let disk = self.disk.get(&registered.id);
            row.push(disk.map_or_else(|| String::from("-"), |disk| output::bytes(disk.bytes())));
            row.push(
                self.free_bytes(registered.id).map_or_else(|| String::from("-"), output::bytes),
            );
            if !self.zones.is_empty() {
                row.push(String::from(self.zones.of(registered.id).unwrap_or("-")));
            }
            row
        });
        let mut head = vec![
            "MEMBER",
            "ID",
            "ADDRESS",
            "STATE",
            "BOOT",
            "UPTIME",
            "CONNECTED",
            "CLIENTS",
            "WAL",
            "LEADS",
            "HOLDS",
            "RING",
            "DISK",
            "FREE",
        ];
        head.extend((!self.zones.is_empty()).then_some("ZONE"));
        output::table(&head, members.collect())
    }

    /// Formats the moves in progress.
    fn moves(&self, all: bool) -> String {
        let Some(table) = &self.directory else { return String::new() };
        let moving: Vec<&Assignment> = table.groups.iter().filter(|group| !group.settled).collect();
        if moving.is_empty() && !all {
            return String::new();
        }
        let mut text = match moving.len() {
            0 => format!("registry: version {}, nothing on the move\n", table.version),
            n => format!("registry: version {}, {n} on the move\n", table.version),
        };
        let shown = if all { moving.len() } else { moving.len().min(SHOWN) };
        for group in &moving[..shown] {
            text.push_str(&format!("  {}\n", self.describe_move(group)));
        }
        text.push_str(&more(moving.len() - shown));
        text
    }

    fn shard_table(&self, shards: &[&Shard]) -> String {
        let rows = shards.iter().map(|shard| {
            let lag = shard.lag.iter().map(|(member, lag)| match lag {
                0 => self.names.name(*member),
                lag => format!("{}(-{lag})", self.names.name(*member)),
            });
            vec![
                shard.group.0.to_string(),
                self.leader_name(shard).unwrap_or_else(|| String::from("NONE")),
                shard.term.0.to_string(),
                shard.commit.to_string(),
                shard.lag.values().max().map_or_else(String::new, u64::to_string),
                lag.collect::<Vec<_>>().join(" "),
            ]
        });
        output::table(&["SHARD", "LEADER", "TERM", "COMMIT", "LAG", "REPLICAS"], rows.collect())
    }

    /// The members, the shards and the health as JSON. Application data is left out.
    pub(crate) fn json_of_health(&self) -> Value {
        let members = self.members.iter().map(|(registered, status)| match status {
            Ok(status) => json!({
                "name": registered.name,
                "id": registered.id.0,
                "address": registered.address,
                "zone": self.zones.of(registered.id),
                "up": true,
                "sickness": self.activity.get(&registered.id).and_then(|it| it.sickness).map(Sickness::code),
                "clock_error_ms": self.activity.get(&registered.id).and_then(|it| it.clock_error_ms),
                "integrity": self.integrity.get(&registered.id),
                "replacement": self.replacements.get(&registered.id),
                "boot": status.boot.count(),
                "uptime_ms": status.uptime / 1_000_000,
                "connected": status.connected.iter().map(|m| m.0).collect::<Vec<_>>(),
                "clients": status.clients,
                "log_bytes": status.log_bytes,
                "store_bytes": self.disk.get(&registered.id).map(|disk| disk.store_bytes),
                "disk_bytes": self.disk.get(&registered.id).map(DiskUsage::bytes),
                "free_bytes": self.free_bytes(registered.id),
                "leads": self.leads(registered.id),
                "holds": self.holds(registered.id),
                "slots": self.ring.load(registered.id),
            }),
            Err(why) => json!({
                "name": registered.name,
                "id": registered.id.0,
                "address": registered.address,
                "zone": self.zones.of(registered.id),
                "up": false,
                "why": why.to_string(),
            }),
        });
        let shards = self.shards.iter().map(|shard| {
            let lag =
                shard.lag.iter().map(|(member, lag)| json!({ "member": member.0, "lag": lag }));
            json!({
                "shard": shard.group.0,
                "leader": shard.leader.map(|leader| leader.0),
                "term": shard.term.0,
                "commit": shard.commit,
                "replicas": lag.collect::<Vec<_>>(),
            })
        });
        let mut health = json!({
            "members": members.collect::<Vec<_>>(),
            "shards": shards.collect::<Vec<_>>(),
            "directory": self.directory.as_ref().map(|table| json!({
                "version": table.version,
                "moving": table.moving(),
            })),
            "transfers": self.transfers_json(),
            "format": self.format,
            "format_available": self.format_available,
            "zones": self.zones_json(),
            "healthy": self.failure().is_none(),
            "state": self.level().as_str(),
            "summary": self.summary(),
            "problems": self.problems(),
        });
        let notes = self.notes();
        if !notes.is_empty() {
            health["notes"] = notes.into();
        }
        health
    }

    fn zones_json(&self) -> Value {
        let indispensable = self.indispensable_zones();
        json!(self.zone_summary().map(|summary| json!({
            "count": self.zone_count(),
            "survives_any_loss": indispensable.as_ref().map(Vec::is_empty),
            "indispensable": indispensable,
            "summary": summary,
        })))
    }

    fn json(&self) -> Value {
        let mut report = self.json_of_health();
        if let Some(load) = &self.load {
            report["load"] = load.json(self);
        }
        if let Some(contended) = &self.contended {
            report["contended"] = sem::json_of_all(contended);
        }
        if let Some(shards) = &self.transactions {
            report["transactions"] = Open::of(shards, true).json();
        }
        if let Some(procs) = &self.procs {
            report["procs"] = procs::json(procs);
        }
        if let Some(queues) = &self.queues {
            report["queues"] = jobs::json(queues);
        }
        report
    }

    /// Describes a shard's target replicas and its outgoing ones.
    pub(crate) fn describe_move(&self, group: &Assignment) -> String {
        let name = |replica: Replica| self.names.name(replica.member);
        let target: Vec<String> = group.target().map(name).collect();
        let retiring: Vec<String> = group.retiring.iter().copied().map(name).collect();
        let target = target.join(" ");
        let of = events::shards(&[group.group]);
        match retiring.is_empty() {
            true => format!("{of}: to {target}"),
            false => format!("{of}: to {target}, away from {}", retiring.join(" ")),
        }
    }

    fn leader_name(&self, shard: &Shard) -> Option<String> {
        shard.leader.map(|leader| self.names.name(leader))
    }

    fn name_all(&self, members: &[MemberId]) -> String {
        if members.is_empty() {
            return String::from("none");
        }
        let names: Vec<String> = members.iter().map(|m| self.names.name(*m)).collect();
        names.join(",")
    }
}

/// Omits the directory of a Unix socket, which could be wider than the rest of its row.
fn short_address(address: &str) -> String {
    match address.strip_prefix("unix:/").and_then(|path| path.rsplit_once('/')) {
        Some((_, file)) => format!("unix:/.../{file}"),
        None => String::from(address),
    }
}

/// A note on the number of hidden rows.
fn more(hidden: usize) -> String {
    match hidden {
        0 => String::new(),
        hidden => format!("  and {hidden} more: `ring status --all` shows them\n"),
    }
}

/// The maximum number of table rows without `--all`.
const SHOWN: usize = 8;
/// Moves a terminal's cursor home and clears what it shows.
const CLEAR: &str = "\x1b[H\x1b[2J";
