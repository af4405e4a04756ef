//! `ring topic`: appends, reads and removes records, manages procs, and runs workers.

mod commit;
pub(crate) mod input;
pub(crate) mod options;
mod procs;
pub(crate) mod typos;
pub(crate) mod work;

pub(crate) use procs::{json_of as json_of_proc, last_errors, table as table_of_procs};

use std::ops::Bound;
use std::time::Duration;

use clap::{Args, Subcommand};
use libring::diagnostics::{Diagnostics, TopicStatus};
use libring::errors::TopicError;
use libring::units::parse_size;
use libring::{Error, Logs, Node, Offset, Position, Prune, ScheduleId, status_json};
use ring_cli_bulk::record::{Format, read_page};
use serde_json::{Value, json};

use crate::connect::connect;
use crate::exit::{self, Code, Stop};
use crate::flags::time::{parse_age, parse_duration};
use crate::flags::{Common, DEADLINE};
use crate::output;

/// `ring topic`.
#[derive(Debug, Args)]
pub(crate) struct Topic {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Append records and print their ids
    Commit(commit::Commit),
    /// Show how many records are scheduled, and when the first is due
    Scheduled {
        /// The topic
        topic: String,
    },
    /// Remove a scheduled record before it is due
    Cancel {
        /// The topic
        topic: String,
        /// The id that `commit` printed
        schedule_id: ScheduleId,
        /// Also free the --dedupe key with which the record was committed
        #[arg(long)]
        free_key: bool,
    },
    /// Print the records between two bounds
    Range(Range),
    /// Print the last records; with -f, also print new ones
    Tail {
        /// The topic
        topic: String,
        /// Number of records to print
        #[arg(short = 'n', long, value_name = "N", default_value_t = 10)]
        logs: u64,
        /// Print new records until Ctrl-C. The topic need not exist yet
        #[arg(short, long)]
        follow: bool,
    },
    /// Show length, size and retention of topics
    List {
        /// The topic [default: all]
        topic: Option<String>,
    },
    /// Remove records that exceed any given limit and that all procs have acked
    #[command(mut_group("Limits", |group| group.required(true)))]
    Gc {
        /// The topic
        #[arg(required_unless_present = "all")]
        topic: Option<String>,
        /// All topics, except those with dead letters that were never replayed
        #[arg(long, conflicts_with = "topic")]
        all: bool,
        #[command(flatten)]
        limits: Limits,
    },
    /// Set a retention policy that applies `gc` continuously; without a limit, all records are kept
    Retain {
        /// The topic
        topic: String,
        #[command(flatten)]
        limits: Limits,
        /// Maximum delay before an eligible record is removed
        #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "30s")]
        interval: Duration,
        /// Remove only finished records, and so nothing while the topic has no proc
        #[arg(long, requires = "Limits")]
        finished: bool,
    },
    /// Remove a topic with its records and its schedule
    Delete {
        /// The topic
        topic: String,
        /// Destroy its procs and subscriptions first
        #[arg(long)]
        force: bool,
    },
    /// Move dead letters back to their source topics, each once
    Replay {
        /// The dead-letter topic
        topic: String,
        /// Move all of them to this topic instead
        #[arg(long, value_name = "TOPIC")]
        to: Option<String>,
        /// Move only the letters of this proc
        #[arg(long, value_name = "PROC")]
        proc: Option<String>,
    },
    /// Run a command for each record of a proc
    Work(work::Work),
    #[command(flatten)]
    Proc(procs::Verb),
}

#[derive(Debug, Args)]
struct Range {
    /// The topic
    topic: String,
    /// The older bound: MS-SEQ, MS or :SEQ [default: the first record]
    #[arg(long, value_name = "BOUND")]
    from: Option<Position>,
    /// The newer bound [default: the last record]
    #[arg(long, value_name = "BOUND")]
    to: Option<Position>,
    /// Exclude the records at the bounds
    #[arg(long)]
    exclusive: bool,
    /// Print the newest record first
    #[arg(long)]
    reverse: bool,
    /// Print only the dead letters that have not been replayed
    #[arg(long, conflicts_with_all = ["from", "to", "exclusive", "reverse"])]
    unreplayed: bool,
    /// Stop after N records
    #[arg(long, value_name = "N")]
    limit: Option<u64>,
    /// Print exactly the bytes of the bodies, with nothing between them
    #[arg(long, conflicts_with = "json")]
    raw: bool,
}

#[derive(Clone, Copy, Debug, Args)]
struct Limits {
    /// Remove records of at least this age, like 0s, 90m, 12h or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_age)]
    age: Option<Duration>,
    /// Remove the oldest records beyond this total size, like 4096, 64KiB, 10MiB or 2GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    bytes: Option<u64>,
    /// Remove all but the newest N records
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

/// Runs a subcommand of `ring topic`.
pub(crate) async fn run(common: &Common, args: &Topic) -> Result<(), Stop> {
    if let Verb::Commit(commit) = &args.verb {
        commit.check()?; // Report usage errors before connecting.
    }
    output::report::show_topic_warnings();
    let (node, json) = (connect(common, common.timeout_or(DEADLINE)).await?, common.json);
    let format = if json { Format::Json } else { Format::Text };
    match &args.verb {
        Verb::Commit(commit) => commit.run(&node, json).await,
        Verb::Scheduled { topic } => scheduled(&node.topic(topic), json).await,
        Verb::Cancel { topic, schedule_id, free_key } => {
            cancel(&node.topic(topic), *schedule_id, *free_key, json).await
        }
        Verb::Delete { topic, force } => delete(&node.topic(topic), *force, json).await,
        Verb::Replay { topic, to, proc } => {
            let moved = replay(&node.topic(topic), proc.as_deref(), to.as_deref()).await;
            // If the response to a claim call was lost, closing the node releases that claim.
            drop(node.close().await);
            let moved = moved.map_err(failed("replay of", topic))?;
            output::emit(json, || format!("moved {moved}"), || json!({ "moved": moved }))
        }
        Verb::Work(args) => work::run(&node, common, args).await,
        Verb::Range(range) => {
            let format = if range.raw { Format::Raw } else { format };
            let logs = range.logs(&node).await.map_err(failed("range of", &range.topic))?;
            print(&range.topic, logs, false, format).await
        }
        Verb::Tail { topic, logs, follow } => {
            let logs =
                tail(&node.topic(topic), *logs, *follow).await.map_err(failed("tail of", topic))?;
            tokio::select! {
                result = print(topic, logs, *follow, format) => result,
                () = crate::signal::ctrl_c() => Ok(()),
            }
        }
        Verb::List { topic } => {
            let all = match topic {
                Some(topic) => {
                    vec![node.topic(topic).status().await.map_err(failed("info of", topic))?]
                }
                None => {
                    node.topic_statuses().await.map_err(|e| Stop::call("list of topics", &e))?
                }
            };
            let value = || json!({ "topics": all.iter().map(json_of).collect::<Value>() });
            output::emit(json, || table(&all), value)
        }
        Verb::Gc { topic, limits, .. } => {
            let removed = match topic {
                Some(topic) => {
                    node.topic(topic).gc(limits.into()).await.map_err(failed("gc of", topic))?
                }
                None => node.gc(limits.into()).await.map_err(|e| Stop::call("gc", &e))?,
            };
            output::emit(json, || format!("removed {removed}"), || json!({ "removed": removed }))
        }
        Verb::Retain { topic, limits, interval, finished } => {
            retain(&node.topic(topic), (limits.into(), *finished), *interval, json).await
        }
        Verb::Proc(verb) => {
            let result = procs::run(&node, verb, json).await;
            if result.is_err() {
                // If the response to a claim call was lost, closing the node releases that claim.
                // The claim would otherwise block its proc.
                drop(node.close().await);
            }
            result
        }
    }
}

impl Range {
    async fn logs(&self, node: &Node) -> Result<Logs, Error> {
        let bound = if self.exclusive { Bound::Excluded } else { Bound::Included };
        let [from, to] = [self.from, self.to].map(|at| at.map_or(Bound::Unbounded, bound));
        let topic = node.topic(&self.topic);
        let logs = match (self.unreplayed, self.reverse) {
            (true, _) => topic.unreplayed().await?,
            (false, true) => topic.revrange((from, to)),
            (false, false) => topic.range((from, to)),
        };
        Ok(logs.limit(self.limit.unwrap_or(u64::MAX)))
    }
}

impl From<&Limits> for Prune {
    fn from(&Limits { age, bytes, count }: &Limits) -> Self {
        Self { age, bytes, count }
    }
}

async fn scheduled(topic: &libring::Topic, json: bool) -> Result<(), Stop> {
    let info = topic.scheduled().await.map_err(failed("schedule of", topic.name()))?;
    let text = || match info.next_due_ms {
        Some(due) => format!("{} scheduled, the first for {}", info.records, output::date(due)),
        None => format!("{} scheduled", info.records),
    };
    output::emit(json, text, || json!({ "records": info.records, "next_due_ms": info.next_due_ms }))
}

/// Moves the letters of `proc`, or all letters.
pub(crate) async fn replay(
    letters: &libring::Topic,
    proc: Option<&str>,
    to: Option<&str>,
) -> Result<u64, Error> {
    match proc {
        Some(proc) => letters.replay_of(proc, to).await,
        None => letters.replay(to).await,
    }
}

async fn retain(
    topic: &libring::Topic,
    (prune, only_finished): (Prune, bool),
    interval: Duration,
    json: bool,
) -> Result<(), Stop> {
    let set = match only_finished {
        true => topic.retain_finished(prune, interval).await,
        false => topic.retain(prune, interval).await,
    };
    set.map_err(failed("retain of", topic.name()))?;
    output::emit(
        json,
        || format!("keeps {}", kept(prune, only_finished)),
        || json!({ "set": true }),
    )
}

async fn cancel(
    topic: &libring::Topic,
    id: ScheduleId,
    frees_key: bool,
    json: bool,
) -> Result<(), Stop> {
    let name = topic.name();
    let removed =
        if frees_key { topic.cancel_and_free_key(id).await } else { topic.cancel(id).await };
    if !removed.map_err(failed("cancel in", name))? {
        let text = format!(
            "no scheduled record {id} in topic \"{name}\": it has been appended or cancelled, or \
             was never scheduled"
        );
        return Err(Stop::new(Code::No, text));
    }
    output::emit(json, || String::from("cancelled"), || json!({ "cancelled": true }))
}

async fn delete(topic: &libring::Topic, force: bool, json: bool) -> Result<(), Stop> {
    let deleted = if force { topic.force_delete().await } else { topic.delete().await };
    if let Err(error @ Error::Topic(TopicError::InUse)) = &deleted {
        let procs = topic.proc_statuses().await.unwrap_or_default();
        let names: Vec<String> = procs.iter().map(|proc| output::show(&proc.info.name)).collect();
        if !names.is_empty() {
            let (topic, names) = (topic.name(), names.join(", "));
            return Err(Stop::call(
                &format!("deletion of topic \"{topic}\", used by {names}"),
                error,
            ));
        }
    }
    deleted.map_err(failed("deletion of", topic.name()))?;
    output::emit(json, || String::from("deleted"), || json!({ "deleted": true }))
}

async fn tail(topic: &libring::Topic, count: u64, follows: bool) -> Result<Logs, Error> {
    // A topic that has only scheduled records has no last record yet.
    let appended = topic.status().await.and_then(|status| match status.is_only_scheduled() {
        true => Err(TopicError::NoTopic.into()),
        false => Ok(status.info),
    });
    let before = match appended {
        // A start at the oldest record would fail if that record were removed meanwhile.
        Ok(info) if count >= info.length && !follows => None,
        Ok(info) => info.last.seq.checked_sub(count.min(info.length)).map(Position::Seq),
        Err(Error::Topic(TopicError::NoTopic)) if follows => None,
        Err(error) => return Err(error),
    };
    if follows {
        // `print` retries by itself, so that it can report the outage.
        return topic
            .tail(before.map_or(Offset::All, Offset::After))
            .await
            .map(Logs::without_retry);
    }
    Ok(topic
        .range((before.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
        .limit(count))
}

/// Prints records, with one write for each page.
async fn print(topic: &str, mut logs: Logs, follows: bool, format: Format) -> Result<(), Stop> {
    loop {
        match read_page(&mut logs, format).await {
            Ok(Some(page)) => output::write(&page)?,
            Ok(None) => return Ok(()),
            Err(error) if follows && crate::exit::is_transient(&error) => {
                exit::aside("ring: the topic's shard does not answer: still trying");
                tokio::time::sleep(Diagnostics::RETRY_PAUSE).await;
            }
            Err(error) => return Err(failed("read of", topic)(error)),
        }
    }
}

fn table(all: &[TopicStatus]) -> String {
    let row = |topic: &TopicStatus| {
        let info = &topic.info;
        let excess = info.retention.map(|retention| retention.excess).unwrap_or_default();
        let age = excess.age.map(Duration::from_nanos);
        vec![
            output::show(&info.topic),
            info.length.to_string(),
            output::bytes(info.bytes),
            info.last.to_string(),
            kept(
                Prune { age, bytes: excess.bytes, count: excess.count },
                topic.removes_only_finished,
            ),
            topic.scheduled.to_string(),
        ]
    };
    let head = ["TOPIC", "LENGTH", "SIZE", "LAST", "KEEPS", "SCHEDULED"];
    output::table(&head, all.iter().map(row).collect()).trim_end().to_owned()
}

fn kept(Prune { age, bytes, count }: Prune, only_finished: bool) -> String {
    let limits =
        [age.map(output::span), bytes.map(output::bytes), count.map(|n| format!("{n} records"))];
    let unfinished = only_finished.then(|| String::from("all unfinished"));
    let limits: Vec<String> = limits.into_iter().chain([unfinished]).flatten().collect();
    if limits.is_empty() { String::from("all") } else { limits.join(", ") }
}

pub(crate) fn json_of(topic: &TopicStatus) -> Value {
    let mut json = status_json::topic(topic);
    if topic.info.retention.is_some() {
        json["retention"]["finished"] = json!(topic.removes_only_finished);
    }
    json["scheduled"] = json!(topic.scheduled);
    json
}

fn failed(call: &str, topic: &str) -> impl Fn(Error) -> Stop {
    move |error| Stop::call(&format!("{call} topic \"{topic}\""), &error)
}
