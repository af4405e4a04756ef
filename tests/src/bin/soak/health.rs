//! Observes the cluster with `ring status`, which changes nothing, and checks it with `ring verify`
//! after the last fault.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::time::sleep;

use crate::cluster::{Cluster, MEMBERS};
use crate::output::{note, seconds};
use crate::{Checked, WAIT_LIMIT};

/// Waits until two consecutive statuses show a cluster that tolerates the next fault.
pub(crate) async fn wait_healed(cluster: &Cluster) -> Checked {
    let began = Instant::now();
    let (mut was_healed, mut next_line) = (false, began + LINE_INTERVAL);
    loop {
        let exit = cluster.run(&["status", "--json"]).await?;
        let status: Value = serde_json::from_str(&exit.stdout).unwrap_or_default();
        let is_healed = is_healed(&status);
        if is_healed && was_healed {
            return Ok(());
        }
        was_healed = is_healed;
        let summary = status["summary"].as_str().unwrap_or(exit.stderr.trim_end());
        if !is_healed && began.elapsed() > WAIT_LIMIT {
            return Err(format!("the cluster has not healed in {WAIT_LIMIT:?}: {summary}"));
        }
        if !is_healed && Instant::now() > next_line {
            next_line += LINE_INTERVAL;
            note(&format!("  not healed after {}: {summary}", seconds(began.elapsed())));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Requires a sound result without a repair, because every flipped bit was repaired before.
pub(crate) async fn verify(cluster: &Cluster) -> Checked {
    for _ in 0..VERIFY_ATTEMPTS {
        let exit = cluster.run(&["verify"]).await?;
        let output = format!("ring verify: {}{}", exit.stdout, exit.stderr);
        note(output.trim_end());
        match exit.code {
            Some(0) if !exit.stdout.contains("repaired") => return Ok(()),
            // The command has timed out, as it may on an overloaded machine.
            Some(3) if !exit.stdout.contains("repaired") => wait_healed(cluster).await?,
            _ => return Err(output),
        }
    }
    Err(format!("ring verify was incomplete {VERIFY_ATTEMPTS} times"))
}

pub(crate) async fn describe(cluster: &Cluster) -> String {
    let exit = cluster.run(&["status", "--all"]).await;
    exit.map_or_else(|problem| problem, |exit| exit.stdout + &exit.stderr)
}

fn is_healed(status: &Value) -> bool {
    let is_sound = |member: &Value| {
        let integrity = &member["integrity"];
        member["up"] == true
            && integrity["defects"] == json!([])
            && integrity["findings"] == json!([])
    };
    let members = status["members"].as_array();
    status["state"] == "healthy"
        && status["directory"]["moving"] == 0
        && status["transfers"] == json!([])
        && members.is_some_and(|members| members.len() == MEMBERS && members.iter().all(is_sound))
}

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const LINE_INTERVAL: Duration = Duration::from_secs(60);
const VERIFY_ATTEMPTS: usize = 3;
