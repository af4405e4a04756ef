//! `ring replicas`: shows or changes the replication factor.

use std::time::{Duration, Instant};

use clap::Args;
use libring::Node;
use libring::diagnostics::{Assignment, GroupId, MemberStatus, Standing};
use libring::survey::{await_registry, holders};
use ring_core::ids::len_usize;
use serde_json::json;

use crate::command::majority::{Majorities, await_majority};
use crate::command::members::{LOOK, away, here, names};
use crate::connect::connect_as_admin;
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::flags::absolute::Absolute;
use crate::output;

/// `ring replicas`.
#[derive(Debug, Args)]
pub(crate) struct Replicas {
    /// Set the number of replicas, 1 to 9, and wait until the replicas have moved
    #[arg(value_name = "N", allow_negative_numbers = true)]
    #[arg(value_parser = Absolute(clap::value_parser!(u32).range(1..=9)))]
    number: Option<u32>,
}

/// Prints the replication factor. If a number is given, first sets the factor and waits until the
/// replicas have moved.
pub(crate) async fn run(common: &Common, args: &Replicas) -> Result<(), Stop> {
    let time_limit = common.timeout_or(Duration::from_secs(10));
    let node = connect_as_admin(common, time_limit).await?;
    let asked = match args.number {
        Some(number) => node.set_replication(number).await.map(|()| number),
        None => node.read_replication().await,
    };
    let replicas = asked.map_err(|error| Stop::call("the number of replicas", &error))?;
    await_registry(&node, time_limit).await;
    let Progress { shards, done, missing, .. } = match args.number {
        Some(_) => await_moves(common, &node, replicas, time_limit).await?,
        None => Progress::of(&node, replicas)?,
    };
    if args.number.is_some() {
        await_majority(&node).await.map_err(|problem| {
            Stop::new(
                Code::Unknown,
                format!("the replication factor is now {replicas}, but {problem}"),
            )
        })?;
    }
    if common.json {
        return output::json(&json!({
            "replicas": replicas,
            "shards": shards,
            "done": done,
            "members_missing": missing,
        }));
    }
    let mut line =
        format!("{} of each shard", output::count(len_usize(replicas.into()), "replica"));
    if missing > 0 {
        line += &format!(" once there are enough members: start {missing} more");
    }
    if done < shards {
        line += &format!("; {done} of {shards} shards done");
    }
    output::line(line)
}

/// Waits until all replicas have moved, including those of the registry. Until then, the registry
/// could lose its majority if one member fails.
///
/// Members that are down can block the moves. If such members exist, the wait ends when
/// `time_limit` passes without any shard finishing its move.
async fn await_moves(
    common: &Common,
    node: &Node,
    replicas: u32,
    time_limit: Duration,
) -> Result<Progress, Stop> {
    let mut events = node.events();
    let (mut shown, mut since) = (None, Instant::now());
    loop {
        if node.replication() != replicas {
            let line =
                format!("another call has set the replication factor to {}", node.replication());
            return Err(Stop::new(Code::No, line));
        }
        let progress @ Progress { shards, done, .. } = Progress::of(node, replicas)?;
        if done == shards && progress.is_settled {
            return Ok(progress);
        }
        let is_news = shown.replace(done) != Some(done);
        if is_news && !common.json {
            output::line(format!("{done} of {shards} shards done"))?;
        }
        match awaited(node).await.filter(|_| !is_news) {
            None => since = Instant::now(),
            Some(_) if since.elapsed() < time_limit => {}
            Some(_) if done == shards => return Ok(progress),
            Some(away) => {
                let line = format!(
                    "the replication factor is now {replicas}, but only {done} of {shards} shards \
                     are done, with no progress for {}: start {away}; the replicas then move \
                     automatically",
                    output::span(time_limit)
                );
                return Err(Stop::new(Code::Unknown, line));
            }
        }
        if let Ok(None) = tokio::time::timeout(LOOK, events.next()).await {
            return Err(Stop::new(
                Code::Unknown,
                "the replication factor is set, but contact with the cluster was lost",
            ));
        }
    }
}

/// The names of the members that are down, if they may block moves.
async fn awaited(node: &Node) -> Option<String> {
    let here = here(node, &MemberStatus::default());
    let away = away(node, &here);
    let is_stuck = !Majorities::of(node, |_| true).await.lacking.is_empty();
    (is_stuck || away.iter().any(|member| member.standing != Standing::Lost)).then(|| names(&away))
}

/// The shards' progress towards a replication factor.
#[derive(Clone, Copy)]
struct Progress {
    shards: usize,
    /// The number of shards that have the target number of replicas. If the cluster has fewer
    /// members than the target, a shard counts once it has a replica on each member.
    done: usize,
    /// The number of additional members that are needed to reach the replication factor.
    missing: usize,
    /// Whether all moves have finished, including the moves of the registry's replicas.
    is_settled: bool,
}

impl Progress {
    fn of(node: &Node, replicas: u32) -> Result<Self, Stop> {
        let unknown = || Stop::new(Code::Unreachable, "no member has reported shard placement");
        let table = node.registry().ok_or_else(unknown)?;
        let most = len_usize(replicas.into());
        let least = holders(&table).min(most);
        let shards = table.groups.iter().filter(|group| group.group != GroupId::DIRECTORY);
        // If no member can hold replicas, shards do not move.
        let fits = |voters| least == 0 || (least..=most).contains(&voters);
        let is_done = |shard: &&Assignment| shard.settled && fits(shard.voters.len());
        let done = shards.clone().filter(is_done).count();
        let is_settled = table.groups.iter().all(|group| group.settled);
        Ok(Self { shards: shards.count(), done, missing: most - least, is_settled })
    }
}
