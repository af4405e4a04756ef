//! `ring queue add`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use libring::{Bytes, JobOptions, Node, Refused};
use ring_cli_bulk::append::{self, IdFormat};
use ring_cli_bulk::lines::is_broken_json;
use ring_core::shard::topic::job::command::JOBS_MAX;

use super::{Name, bytes_of};
use crate::command::topic::input::{self, Framing};
use crate::exit::{self, Code, Stop, warn};
use crate::flags::lenient::{Leniency, broken_json};
use crate::flags::limits;
use crate::flags::time::parse_duration;
use crate::flags::write::RecordFlags;
use crate::output;

#[derive(Debug, Args)]
#[command(
    mut_arg("header", |arg| arg.help("A header of each job; may be given several times")),
    mut_arg("delay", |arg| arg.help("Delay the jobs by this time")),
    mut_arg("at", |arg| arg.help("Delay the jobs until a date, like 2030-01-31T08:00:00Z"))
)]
pub(super) struct Add {
    #[command(flatten)]
    name: Name,
    /// The payloads of jobs that are added atomically; with none or `-`, each line of stdin is
    /// added as it arrives
    #[arg(value_name = "PAYLOAD", allow_negative_numbers = true)]
    body: Vec<OsString>,
    /// Add all of stdin as one job, byte for byte
    #[arg(long)]
    whole: bool,
    /// The key of the jobs. By default the jobs of a key run one at a time, in order
    #[arg(long)]
    key: Option<OsString>,
    /// From -5 to 5; higher runs first [default: 0]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_priority)]
    priority: Option<i8>,
    #[command(flatten)]
    record: RecordFlags,
    /// Add nothing if the queue has recently had an addition with this deduplication key
    #[arg(long, value_name = "TEXT")]
    dedupe: Option<OsString>,
    /// How long the queue remembers --dedupe, at most 24h [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "dedupe")]
    dedupe_window: Option<Duration>,
    /// A name for the job, by which other subcommands find it. Nothing is added while the queue has
    /// a job with this ref. Needs `configure --keep-completed`
    #[arg(long = "ref", id = "ref", value_name = "REF", conflicts_with = "dedupe")]
    reference: Option<OsString>,
    /// Add up to 999 jobs as the children of a job with this payload, which runs when all have
    /// ended. Prints only the parent's id. --ref names the parent, and --delay delays the children
    #[arg(long, value_name = "PAYLOAD", allow_negative_numbers = true)]
    then: Option<OsString>,
    #[command(flatten)]
    leniency: Leniency,
}

impl Add {
    pub(super) fn check(&self) -> Result<(), Stop> {
        let usage = |text| Err(Stop::new(Code::Usage, text));
        if self.whole && !self.is_stdin() {
            return usage("--whole reads stdin, and cannot be used with a PAYLOAD");
        }
        let has_lines = self.is_stdin() && !self.whole;
        if self.reference.is_some() && self.then.is_none() && (has_lines || self.body.len() > 1) {
            return usage("--ref names one job: give one PAYLOAD, or use --whole or --then");
        }
        if self.dedupe.is_some() && self.then.is_none() && has_lines {
            return usage(
                "--dedupe covers one addition, and the lines of stdin take several: give the \
                 payloads as arguments, or use --whole",
            );
        }
        self.record.headers().map_err(invalid_header)?;
        let parent = self.then.as_ref().map(|payload| payload.as_encoded_bytes());
        self.leniency.check(parent.and_then(broken_json))?;
        self.leniency
            .check(input::missing_body("payload").filter(|_| has_lines && self.body.is_empty()))
    }

    pub(super) async fn run(&self, node: &Node, json: bool) -> Result<(), Stop> {
        if self.is_stdin() {
            return self.add_stdin(node, json).await;
        }
        self.add(node, &self.body.iter().map(bytes_of).collect::<Vec<_>>(), json).await
    }

    fn is_stdin(&self) -> bool {
        self.body.is_empty() || self.body == ["-"]
    }

    async fn add_stdin(&self, node: &Node, json: bool) -> Result<(), Stop> {
        let framing = match (self.whole, &self.then) {
            (true, _) => Framing::Whole,
            (false, Some(_)) => Framing::Collected,
            (false, None) => Framing::Stream,
        };
        let mut batches = input::read_stdin(framing, self.leniency, "job");
        let mut children = Vec::new();
        let mut bytes = 0;
        let bytes_max = limits::options().limits.batch_bytes;
        while let Some(batch) = batches.recv().await {
            let batch = batch?;
            let is_broken = self.whole && batch.iter().any(|payload| is_broken_json(payload));
            self.leniency.check(is_broken.then_some(
                "stdin is not one valid JSON value: correct it, or leave out --whole for JSON Lines",
            ))?;
            if self.then.is_none() {
                for payloads in batch.chunks(JOBS_MAX) {
                    self.add(node, payloads, json).await?;
                }
                continue;
            }
            bytes += batch.iter().map(Bytes::len).sum::<usize>();
            children.extend(batch);
            if children.len() >= JOBS_MAX || bytes > bytes_max {
                break; // The addition is refused, however long the input is.
            }
        }
        if self.then.is_none() {
            return Ok(());
        }
        if children.is_empty() {
            warn("warning: stdin is empty, so the job of --then has no children");
        }
        self.add(node, &children, json).await
    }

    async fn add(&self, node: &Node, payloads: &[Bytes], json: bool) -> Result<(), Stop> {
        let queue = self.name.handle(node);
        let jobs = self.jobs(payloads).map_err(invalid_header)?;
        let added = append::add(&queue, jobs).await.map_err(self.name.failed("add to"))?;
        if added.is_duplicate && !json {
            exit::aside("(a duplicate: nothing was added, and the ids are the first addition's)");
        }
        let is_deduplicated = self.dedupe.is_some() || self.reference.is_some();
        let format = IdFormat { is_json: json, is_deduplicated };
        match output::write(format.of_jobs(&added).as_bytes()) {
            // A closed stdout must not cause the rest of the input to be lost.
            Err(Stop::Unread) => Ok(()),
            result => result,
        }
    }

    /// The jobs of one addition: one for each payload, or their parent.
    fn jobs(&self, payloads: &[Bytes]) -> Result<Vec<(Bytes, JobOptions)>, Refused> {
        let each = |options| append::jobs_of(payloads, &options);
        let options = self.with_order(self.record.options()?.into());
        let Some(parent) = &self.then else { return Ok(each(self.with_name(options))) };
        let family = JobOptions::new().headers(self.record.headers()?).children(each(options));
        Ok(vec![(bytes_of(parent), self.with_name(self.with_order(family)))])
    }

    /// Sets the key and the priority.
    fn with_order(&self, options: JobOptions) -> JobOptions {
        let options = self.key.iter().map(bytes_of).fold(options, JobOptions::key);
        self.priority.into_iter().fold(options, JobOptions::priority)
    }

    /// Sets the ref or the deduplication key.
    fn with_name(&self, options: JobOptions) -> JobOptions {
        let options = self.reference.iter().map(bytes_of).fold(options, JobOptions::reference);
        let options = self.dedupe.iter().map(bytes_of).fold(options, JobOptions::dedupe);
        self.dedupe_window.into_iter().fold(options, JobOptions::dedupe_window)
    }
}

fn invalid_header(refused: Refused) -> Stop {
    Stop::call("--header", &refused.into())
}

/// The library checks the range of a number that fits its type.
pub(super) fn parse_priority(text: &str) -> Result<i8, &'static str> {
    text.parse().map_err(|_| "expected a whole number from -5 to 5")
}
