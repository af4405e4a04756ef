//! The subcommands of `ring topic` that manage procs.

use std::time::{Duration, UNIX_EPOCH};

use clap::{Args, Subcommand};
use libring::diagnostics::ProcStatus;
use libring::errors::TopicError;
use libring::survey::is_full;
use libring::{ClaimToken, Error, Node, Offset, ProcSettings, status_json};
use ring_cli_bulk::escape::escape;
use ring_cli_bulk::record::{json_of_record, show_record};
use ring_core::shard::command::show_name;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::failed;
use super::options::ProcFlags;
use crate::exit::{Code, Stop};
use crate::flags::time::{parse_duration, parse_wait};
use crate::output;

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// List procs and their lag
    Procs {
        /// The topic [default: all]
        topic: Option<String>,
    },
    /// Claim the next records of a proc, and print the claim's token and the records
    Claim(Claim),
    /// Create a proc, or change the given options of one that exists
    #[command(visible_alias = "create")]
    Configure(Configure),
    /// Acknowledge a claim: its records are processed
    Ack(Held),
    /// Fail a claim: its records are delivered again
    Reclaim {
        #[command(flatten)]
        held: Held,
        /// Time until the next delivery [default: the proc's backoff]
        #[arg(long, value_name = "TIME", value_parser = parse_wait)]
        delay: Option<Duration>,
        /// The error for the dead letter, if this was the record's last attempt
        #[arg(long, value_name = "TEXT")]
        error: Option<String>,
    },
    /// Keep a claim open for longer
    Extend {
        #[command(flatten)]
        held: Held,
        /// The claim stays open for at least this time from now
        #[arg(value_name = "TIME", value_parser = parse_duration)]
        time: Duration,
    },
    /// Move a proc to another record. This ends its claims and drops its retries
    Seek {
        #[command(flatten)]
        named: Named,
        /// Position: > for the first record, $> for the next one, or after MS-SEQ, MS or :SEQ
        offset: Offset,
    },
    /// Stop a proc from delivering records
    Disable(Named),
    /// Resume a disabled proc
    Resume(Named),
    /// Remove a proc
    Destroy(Named),
}

#[derive(Debug, Args)]
pub(super) struct Claim {
    /// The topic
    topic: String,
    /// The proc; created if it does not exist
    proc: String,
    /// Maximum number of records
    #[arg(long, value_name = "N", default_value_t = 1)]
    count: u32,
    /// How long to wait for records
    #[arg(long, value_name = "TIME", value_parser = parse_wait, default_value = "0")]
    wait: Duration,
    #[command(flatten)]
    options: ProcFlags,
}

#[derive(Debug, Args)]
pub(super) struct Configure {
    /// The topic
    topic: String,
    /// The proc; created if it does not exist
    proc: String,
    #[command(flatten)]
    options: ProcFlags,
}

#[derive(Debug, Args)]
pub(super) struct Held {
    /// The token that `claim` or `procs` printed
    #[arg(value_parser = output::parse_token)]
    token: ClaimToken,
}

#[derive(Debug, Args)]
pub(super) struct Named {
    /// The proc
    proc: String,
}

pub(super) async fn run(node: &Node, verb: &Verb, json: bool) -> Result<(), Stop> {
    let (call, name, done, result): (_, &[u8], _, Result<(), Error>) = match verb {
        Verb::Procs { topic } => return list(node, topic.as_deref(), json).await,
        Verb::Claim(args) => return claim(node, args, json).await,
        Verb::Configure(Configure { topic, proc, options }) => {
            let result = options.apply(&node.topic(topic), proc).await;
            ("configuration of proc", proc.as_bytes(), "configured", result)
        }
        Verb::Ack(Held { token }) => ("ack for proc", &token.name, "acked", node.ack(token).await),
        Verb::Reclaim { held: Held { token }, delay, error } => {
            let result = node.reclaim_with(token, *delay, error.as_deref()).await;
            ("reclaim for proc", &token.name, "reclaimed", result)
        }
        Verb::Extend { held: Held { token }, time } => {
            ("extend for proc", &token.name, "extended", node.extend(token, *time).await)
        }
        Verb::Seek { named, offset } => {
            let result = named.find(node).await?.seek(*offset).await;
            ("seek of proc", named.proc.as_bytes(), "moved", result)
        }
        Verb::Disable(it) => {
            let result = it.find(node).await?.disable().await;
            ("disable of proc", it.proc.as_bytes(), "disabled", result)
        }
        Verb::Resume(it) => {
            ("resume of proc", it.proc.as_bytes(), "resumed", it.find(node).await?.resume().await)
        }
        Verb::Destroy(it) => {
            ("destroy of proc", it.proc.as_bytes(), "removed", it.find(node).await?.destroy().await)
        }
    };
    result.map_err(|e| refused(call, name, &e))?;
    output::emit(json, || String::from(done), || json!({ done: true }))
}

impl Named {
    async fn find(&self, node: &Node) -> Result<libring::Proc, Stop> {
        let refused = |error| refused("lookup of proc", self.proc.as_bytes(), &error);
        if !self.proc.starts_with('~') {
            return node.find_proc(&self.proc).await.map_err(refused);
        }
        // A name that starts with `~` is a subscription. `find_proc` does not find subscriptions,
        // so search the list of all procs.
        let all = node.proc_statuses().await.map_err(refused)?;
        let info = all.iter().map(|it| &it.info).find(|info| info.name == self.proc);
        let info = info.ok_or_else(|| refused(TopicError::NoProc.into()))?;
        Ok(node.topic(&String::from_utf8_lossy(&info.topic)).existing_proc(&self.proc))
    }
}

async fn claim(node: &Node, args: &Claim, json: bool) -> Result<(), Stop> {
    let topic = node.topic(&args.topic);
    let refused = |e| refused("claim from proc", args.proc.as_bytes(), &e);
    if !args.options.is_empty() {
        args.options.apply(&topic, &args.proc).await.map_err(refused)?;
    }
    let proc = topic.proc_with(&args.proc, ProcSettings::new());
    let Some(claim) = proc.claim(args.count, args.wait).await.map_err(refused)? else {
        let text =
            format!("proc \"{}\": all records are acked, or another claim is open", args.proc);
        return Err(Stop::new(Code::No, text));
    };
    let token = claim.token.to_string();
    let records = || claim.records().iter().enumerate().map(|(at, log)| (log, claim.headers(at)));
    let lines = records().map(|(log, headers)| show_record(log, &headers));
    let logs = records().map(|(log, headers)| json_of_record(log, &headers));
    output::emit(
        json,
        || lines.fold(escape(&token), |text, line| text + "\n" + &line),
        || json!({ "token": token, "logs": logs.collect::<Value>(), "reclaims": claim.reclaims }),
    )
}

async fn list(node: &Node, topic: Option<&str>, json: bool) -> Result<(), Stop> {
    let all = match topic {
        Some(topic) => {
            node.topic(topic).proc_statuses().await.map_err(failed("list of procs of", topic))?
        }
        None => node.proc_statuses().await.map_err(|e| Stop::call("list of procs", &e))?,
    };
    let errors = last_errors(node, &all).await;
    let text = || {
        let lines = all.iter().zip(&errors).filter_map(|(proc, error)| {
            let (name, error) = (output::show(&proc.info.name), escape(error.as_ref()?));
            Some(format!("\nlast error of {name}: {error}"))
        });
        table(&all).trim_end().to_owned() + &lines.collect::<String>()
    };
    let rows = all.iter().zip(&errors).map(|(proc, error)| {
        let mut row = json_of(proc);
        row["last_error"] = json!(error);
        row
    });
    output::emit(json, text, || json!({ "procs": rows.collect::<Value>() }))
}

/// Why the last claim of each proc failed. Only the first `DIAGNOSED_MAX` failing procs are
/// queried.
pub(crate) async fn last_errors(node: &Node, all: &[ProcStatus]) -> Vec<Option<String>> {
    let is_failing = |proc: &ProcStatus| proc.info.is_disabled || proc.info.reclaims > 0;
    let failing = all.iter().enumerate().filter(|(_, proc)| !proc.is_shared && is_failing(proc));
    let mut queries = JoinSet::new();
    for (at, ProcStatus { info, .. }) in failing.take(DIAGNOSED_MAX) {
        let proc = node.topic(&show_name(&info.topic)).existing_proc(&show_name(&info.name));
        queries.spawn(async move { Some((at, proc.diagnose().await.ok()?.1?)) });
    }
    let mut errors = vec![None; all.len()];
    for (at, failure) in queries.join_all().await.into_iter().flatten() {
        errors[at] = Some(failure.to_string());
    }
    errors
}

pub(crate) fn table(all: &[ProcStatus]) -> String {
    let row = |proc: &ProcStatus| {
        let info = &proc.info;
        vec![
            output::show(&info.topic),
            output::show(&info.name),
            String::from(status(proc)),
            format!(":{}", info.next),
            info.lag.to_string(),
            info.reclaims.to_string(),
            status_json::claim_token(info).unwrap_or_else(|| String::from("-")),
            String::from(if proc.is_shared { "shared" } else { "serial" }),
            proc.pending.to_string(),
            proc.retries.to_string(),
            oldest_age(proc).map_or_else(|| String::from("-"), output::span),
        ]
    };
    let head = "TOPIC PROC STATUS NEXT LAG RECLAIMS CLAIM KIND PENDING RETRIES OLDEST";
    output::table(&head.split(' ').collect::<Vec<_>>(), all.iter().map(row).collect())
}

pub(crate) fn json_of(proc: &ProcStatus) -> Value {
    let mut json = status_json::proc(proc);
    json["status"] = json!(status(proc));
    json["claim"] = json!(status_json::claim_token(&proc.info));
    json["oldest_age_ms"] = json!(oldest_age(proc).map(|age| age.as_millis()));
    json
}

/// The age of the oldest unfinished record, by this machine's clock.
fn oldest_age(proc: &ProcStatus) -> Option<Duration> {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    proc.oldest.map(|id| now.saturating_sub(Duration::from_millis(id.ms)))
}

fn status(proc: &ProcStatus) -> &'static str {
    match (proc.info.is_disabled, is_full(proc)) {
        (true, _) => "disabled",
        (false, true) => "full",
        (false, false) => "active",
    }
}

pub(super) fn refused(call: &str, name: &[u8], error: &Error) -> Stop {
    Stop::call(&format!("{call} \"{}\"", output::show(name)), error)
}

const DIAGNOSED_MAX: usize = 256;
