//! `ring queue schedule`, `unschedule` and `schedules`.

use std::ffi::OsString;
use std::iter::successors;
use std::time::{Duration, UNIX_EPOCH};

use clap::Args;
use libring::{BUNDLED_CALENDAR, Node};
use ring_core::shard::topic::job::cron::{Moment, Recurrence};
use serde_json::{Value, json};

use super::add::parse_priority;
use super::{Name, bytes_of, show};
use crate::exit::{self, Code, Stop};
use crate::flags::lenient::{Leniency, broken_json};
use crate::flags::time::parse_age;
use crate::output;

#[derive(Debug, Args)]
pub(super) struct Schedule {
    #[command(flatten)]
    name: Name,
    /// The schedule's name
    schedule: String,
    /// The payload of its jobs
    #[arg(allow_negative_numbers = true)]
    payload: OsString,
    /// A cron expression in quotes: five fields, or six with seconds
    #[arg(long, value_name = "EXPRESSION", required_unless_present = "every")]
    cron: Option<String>,
    /// The time zone of --cron, like Europe/Paris [default: UTC]
    #[arg(long, value_name = "ZONE", conflicts_with = "every")]
    time_zone: Option<String>,
    /// Occur at the multiples of this interval since 1970
    #[arg(long, value_name = "TIME", value_parser = parse_age, conflicts_with = "cron")]
    every: Option<Duration>,
    /// The key of its jobs
    #[arg(long)]
    key: Option<OsString>,
    /// The priority of its jobs, from -5 to 5 [default: 0]
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = parse_priority)]
    priority: Option<i8>,
    /// Add a job even while the previous one is unfinished
    #[arg(long)]
    overlap: bool,
    #[command(flatten)]
    leniency: Leniency,
}

impl Schedule {
    pub(super) fn check(&self) -> Result<(), Stop> {
        self.leniency.check(broken_json(self.payload.as_encoded_bytes()))
    }

    pub(super) async fn run(&self, node: &Node, json: bool) -> Result<(), Stop> {
        let expression = self.cron.as_deref().unwrap_or_default();
        let rule = match (self.every, &self.time_zone) {
            (Some(interval), _) => libring::Schedule::every(interval),
            (None, Some(zone)) => libring::Schedule::cron_in(expression, zone),
            (None, None) => libring::Schedule::cron(expression),
        };
        let rule = self.key.iter().map(bytes_of).fold(rule, libring::Schedule::key);
        let rule = self.priority.into_iter().fold(rule, libring::Schedule::priority);
        let rule = if self.overlap { rule.overlap() } else { rule };
        let queue = self.name.handle(node);
        let set = queue.schedule(&self.schedule, rule, bytes_of(&self.payload)).await;
        set.map_err(self.name.failed("schedule of"))?;
        let next = self.next_occurrences();
        if !json && !next.is_empty() {
            exit::aside(&format!("(next: {})", next.join(", ")));
        }
        Ok(())
    }

    /// Computes them here, because the shard's leader does so only after the call has returned.
    fn next_occurrences(&self) -> Vec<String> {
        let millis = |time: Duration| time.as_millis().try_into().unwrap_or(u64::MAX);
        let rule = match self.every {
            Some(interval) => Recurrence::Every(millis(interval)),
            None => Recurrence::Cron {
                expression: self.cron.clone().unwrap_or_default(),
                time_zone: self.time_zone.as_deref().map_or("UTC", str::trim).into(),
            },
        };
        let now = Moment::at(UNIX_EPOCH.elapsed().map_or(0, millis));
        let all = successors(Some(now), |last| rule.next(*last, BUNDLED_CALENDAR).ok()).skip(1);
        all.take(OCCURRENCES_SHOWN).map(|next| output::date(next.ms)).collect()
    }
}

pub(super) async fn remove(node: &Node, name: &Name, schedule: &str) -> Result<(), Stop> {
    let queue = name.existing(node).await?;
    if queue.unschedule(schedule).await.map_err(name.failed("unschedule in"))? {
        return Ok(());
    }
    let (schedule, queue) = (output::show(schedule.as_bytes()), name.describe());
    let text = format!("no schedule \"{schedule}\" in {queue}: `ring queue schedules` lists them");
    Err(Stop::new(Code::No, text))
}

pub(super) async fn list(node: &Node, name: &Name, json: bool) -> Result<(), Stop> {
    let all = name.existing(node).await?.schedules().await.map_err(name.failed("schedules of"))?;
    let rows = || all.iter().map(show::json_of_schedule).collect::<Value>();
    output::emit(json, || show::schedules(&all), || json!({ "schedules": rows() }))
}

const OCCURRENCES_SHOWN: usize = 3;
