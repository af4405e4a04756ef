//! `ring topic commit`.

use std::ffi::OsString;
use std::time::Duration;

use clap::Args;
use libring::{Bytes, CommitOptions, Node};
use ring_cli_bulk::append::{self, IdFormat};

use super::failed;
use super::input::{self, Framing};
use crate::exit::{self, Code, Stop};
use crate::flags::lenient::Leniency;
use crate::flags::time::parse_duration;
use crate::flags::write::RecordFlags;
use crate::output;

#[derive(Debug, Args)]
pub(super) struct Commit {
    /// The topic
    topic: String,
    /// The records, which commit atomically; with none or `-`, each line of stdin is appended as it
    /// arrives
    #[arg(allow_negative_numbers = true)]
    body: Vec<OsString>,
    /// Append all of stdin as one record, byte for byte
    #[arg(long)]
    whole: bool,
    #[command(flatten)]
    record: RecordFlags,
    /// Append nothing if the topic has recently had a commit with this key
    #[arg(long, value_name = "KEY")]
    dedupe: Option<OsString>,
    /// How long the topic remembers the key of --dedupe, at most 24h [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "dedupe")]
    dedupe_window: Option<Duration>,
    #[command(flatten)]
    leniency: Leniency,
}

impl Commit {
    pub(super) fn check(&self) -> Result<(), Stop> {
        drop(self.options()?);
        let has_lines = self.body.is_empty() && !self.whole;
        self.leniency.check(input::missing_body("record").filter(|_| has_lines))
    }

    /// Checks the flags, and returns the options of each commit.
    fn options(&self) -> Result<CommitOptions, Stop> {
        let usage = |text| Err(Stop::new(Code::Usage, text));
        if self.whole && !self.is_stdin() {
            return usage("--whole reads stdin, and cannot be used with a BODY");
        }
        if self.dedupe.is_some() && self.is_stdin() && !self.whole {
            return usage(
                "--dedupe covers one commit, and the lines of stdin take several: give the records \
                 as arguments, or use --whole",
            );
        }
        let options = self.record.options();
        let mut options = options.map_err(|e| Stop::call("--header", &e.into()))?;
        if let Some(key) = &self.dedupe {
            options = options.dedupe(Bytes::copy_from_slice(key.as_encoded_bytes()));
        }
        if let Some(window) = self.dedupe_window {
            options = options.dedupe_window(window);
        }
        Ok(options)
    }

    pub(super) async fn run(&self, node: &Node, json: bool) -> Result<(), Stop> {
        if self.is_stdin() {
            let framing = if self.whole { Framing::Whole } else { Framing::Stream };
            let mut commits = input::read_stdin(framing, self.leniency, "record");
            while let Some(bodies) = commits.recv().await {
                self.commit(node, bodies?, json).await?;
            }
            return Ok(());
        }
        let bodies = self.body.iter().map(|body| Bytes::copy_from_slice(body.as_encoded_bytes()));
        self.commit(node, bodies.collect(), json).await
    }

    fn is_stdin(&self) -> bool {
        self.body.is_empty() || self.body == ["-"]
    }

    async fn commit(&self, node: &Node, bodies: Vec<Bytes>, json: bool) -> Result<(), Stop> {
        let done = append::commit(&node.topic(&self.topic), bodies, self.options()?).await;
        let done = done.map_err(failed("commit to", &self.topic))?;
        if done.is_duplicate && !json {
            exit::aside("(a duplicate: nothing was added, and the ids are the first commit's)");
        }
        let format = IdFormat { is_json: json, is_deduplicated: self.dedupe.is_some() };
        match output::write(format.of_records(&done).as_bytes()) {
            // A closed stdout must not cause the rest of the input to be lost.
            Err(Stop::Unread) => Ok(()),
            result => result,
        }
    }
}
