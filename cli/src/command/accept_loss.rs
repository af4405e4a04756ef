//! `ring accept-loss`: continues without writes that only a damaged WAL or an absent member had.

use std::path::{Path, PathBuf};

use clap::Args;
use libring::diagnostics::MemberStatus;
use libring::raw::{accept_lost_end, holds_member};
use libring::{ErrorKind, Node};
use ring_cli_bulk::escape::escape;
use ring_core::ordered::Order as _;
use serde_json::json;
use tokio::task::JoinSet;

use crate::command::members::connect_and_learn;
use crate::exit::{Code, Stop};
use crate::flags::Common;
use crate::output::{self, events::shards};

/// `ring accept-loss`.
#[derive(Debug, Args)]
pub(crate) struct AcceptLoss {
    /// The data directory of a member that refuses to start [default: the running members]
    #[arg(value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
}

/// Lets a stopped member start although its WAL has lost its end.
pub(crate) fn run_on_directory(common: &Common, dir: &Path) -> Result<(), Stop> {
    let shown = dir.display();
    if !holds_member(dir) {
        return Err(Stop::new(Code::Member, format!("{shown} is not a member's data directory")));
    }
    let lost = accept_lost_end(dir).map_err(|error| Stop::open(&shown.to_string(), &error))?;
    let Some(lost) = lost else {
        let line = format!(
            "{shown}: its WAL has all that was marked as synced; if its member waits for another, \
             start it, and run `ring accept-loss` with --connect or --data"
        );
        return Err(Stop::new(Code::No, line));
    };
    if common.json {
        return output::json(&json!({ "lost": lost.to_string() }));
    }
    output::line(format!("{lost}: the member can now start without those writes; {REPEATS}"))
}

/// Asks each running member directly, because the registry may be waiting too.
pub(crate) async fn run(common: &Common) -> Result<(), Stop> {
    let node = connect_and_learn(common).await?;
    let running = survey(&node).await;
    refuse_if_split(&running)?;
    let mut rows = Vec::new();
    for member in &running {
        let groups = match node.verify_step(member.member, "accept-loss").await {
            Ok(report) => report.queued,
            // A member of 0.8.0 lacks the step, and is never in doubt.
            Err(error) if error.kind() == ErrorKind::HandlerError => continue,
            Err(error) => return Err(Stop::call(&format!("member {:?}", member.name), &error)),
        };
        if groups.is_empty() {
            continue;
        }
        if !common.json {
            let (name, groups) = (escape(&member.name), shards(&groups));
            output::line(format!("{name}: continues without the absent members in {groups}"))?;
        }
        rows.push(json!({ "name": member.name, "id": member.member.0, "shard_ids": groups }));
    }
    if common.json {
        output::json(&json!({ "members": rows }))?;
    }
    if rows.is_empty() {
        return Err(Stop::new(Code::No, "no member waits for lost writes: see `ring status`"));
    }
    if common.json {
        return Ok(());
    }
    output::line(format!(
        "the writes that only absent members had are lost, and {REPEATS}. To read them, copy such \
         a member's directory before it starts again, and run `ring recover` on the copy"
    ))
}

/// The statuses of the members that answer.
async fn survey(node: &Node) -> Vec<MemberStatus> {
    let mut queries = JoinSet::new();
    for member in node.members() {
        let node = node.clone();
        queries.spawn(async move { node.status(member.id).await });
    }
    let mut running: Vec<_> = queries.join_all().await.into_iter().flatten().collect();
    running.order_by_key(|status| status.member);
    running
}

/// A member that runs may have the writes, although the waiting one considers it absent.
fn refuse_if_split(running: &[MemberStatus]) -> Result<(), Stop> {
    for status in running {
        let mut others = running.iter().filter(|other| other.member != status.member);
        if let Some(peer) = others.find(|other| !status.connected.contains(&other.member)) {
            let line = format!(
                "{:?} is not connected to {:?}, which runs and may have the writes: repair the \
                 network between them",
                status.name, peer.name
            );
            return Err(Stop::new(Code::Refused, line));
        }
    }
    Ok(())
}

const REPEATS: &str = "counters and fencing tokens may repeat values";
