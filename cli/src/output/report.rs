//! The output of `ring serve` and `ring dev`: events on stdout and log output on stderr, as text or
//! as JSON lines.

use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::sync::atomic::Ordering;

use ring_cli_bulk::escape::escape_lines;
use serde_json::{Map, Value, json};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer};

use crate::exit::{self, Code, IS_JSON, STDERR, STDOUT, Stop, is_json, json_line};
use crate::flags::Log;

/// Prints events. A reader that stalls or closes stdout does not stop the member.
#[derive(Debug)]
pub(crate) struct Report(());

/// One event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) level: Level,
    /// The field `event` of a JSON line.
    pub(crate) kind: &'static str,
    /// Whether the library logs the event too, if the filter allows its level.
    pub(crate) is_logged: bool,
    pub(crate) text: String,
}

impl Report {
    /// Chooses the format for this process, and sends the library's log output to stderr.
    pub(crate) fn start(log: &Log, json: bool) -> Result<Self, Stop> {
        let filter = EnvFilter::try_new(&log.log)
            .map_err(|e| Stop::new(Code::Usage, format!("--log \"{}\": {e}", log.log)))?;
        STDOUT.detach();
        STDERR.detach();
        IS_JSON.store(json, Ordering::Relaxed);
        let text = tracing_subscriber::fmt::layer().with_ansi(io::stderr().is_terminal());
        let format = if json { JsonLines.boxed() } else { text.with_writer(|| Queued).boxed() };
        // Filter out the library's "majority lost" line. `Report::event` logs that event instead,
        // with a rate limit for a member whose connections flap.
        let others = filter_fn(|event| event.name() != "majority lost");
        tracing_subscriber::registry().with(format).with(filter).with(others).init();
        let mut report = Self(());
        if let Some(word) = mistyped_level(&log.log) {
            let text = format!(
                "the log filter \"{word}\" is not a level, so it selects a module of that name: \
                 use error, warn, info, debug or trace"
            );
            report.print(&Line { level: Level::WARN, kind: "log_filter", is_logged: false, text });
        }
        Ok(report)
    }

    /// Prints a progress message of the command itself, such as "starting".
    pub(crate) fn line(&mut self, kind: &'static str, text: impl Into<String>) {
        self.print(&Line { level: Level::INFO, kind, is_logged: false, text: text.into() });
    }

    /// Prints a member's event on stdout, unless it already appears in the log output as a warning
    /// or an error.
    pub(crate) fn event(&mut self, line: &Line) {
        let is_enabled = match line.level {
            Level::ERROR => tracing::event_enabled!(target: EVENTS, Level::ERROR),
            Level::WARN => tracing::event_enabled!(target: EVENTS, Level::WARN),
            _ => false,
        };
        if !(line.is_logged && is_enabled) {
            self.print(line);
        } else if line.kind == NOT_READY {
            tracing::warn!(target: EVENTS, event = NOT_READY, "{}", line.text.trim());
        }
    }

    fn print(&mut self, Line { level, kind, text, .. }: &Line) {
        let line = match is_json() {
            true => json_line(*level, text.trim(), Map::from_iter([("event".into(), json!(kind))])),
            false => escape_lines(text),
        };
        STDOUT.send(format!("{line}\n").as_bytes());
    }
}

/// Queues log output for stderr. Each write is one whole line.
struct Queued;

impl Write for Queued {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        STDERR.send(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes log output as JSON lines.
struct JsonLines;

impl<S: Subscriber> Layer<S> for JsonLines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields(Map::new());
        event.record(&mut fields);
        let message = fields.0.remove("message").unwrap_or_default();
        let (level, target) = (*event.metadata().level(), event.metadata().target());
        let rest = [("target".into(), target.into()), ("fields".into(), fields.0.into())];
        exit::aside(&json_line(level, message.as_str().unwrap_or_default(), Map::from_iter(rest)));
    }
}

/// Prints the library's warnings about topics and procs, and no other log output.
pub(crate) fn show_topic_warnings() {
    show_warnings("libring::procs");
}

/// Prints the library's warnings of one target, and no other log output.
pub(crate) fn show_warnings(target: &'static str) {
    STDERR.detach();
    let filter = filter_fn(move |metadata| metadata.target() == target);
    let filter = filter.with_max_level_hint(LevelFilter::WARN);
    tracing_subscriber::registry().with(Warnings.with_filter(filter)).init();
}

struct Warnings;

impl<S: Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields(Map::new());
        event.record(&mut fields);
        fields.0.get("message").and_then(Value::as_str).into_iter().for_each(exit::warn);
    }
}

struct Fields(Map<String, Value>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.0.insert(field.name().into(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.0.insert(field.name().into(), value.into());
    }
}

/// The kind of the line that reports a lost majority.
pub(crate) const NOT_READY: &str = "not_ready";
/// The target under which the library logs events.
const EVENTS: &str = "libring::logger";

/// Returns the first word of a log filter that is neither a level nor one of libring's modules.
/// Such a word hides all log output.
fn mistyped_level(filter: &str) -> Option<&str> {
    filter.split(',').map(str::trim).find(|word| {
        let is_module = word.starts_with("libring") || word.starts_with("ring");
        !is_module && !word.contains(['=', ':', '[']) && word.parse::<LevelFilter>().is_err()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_log_level_is_noticed() {
        assert_eq!(mistyped_level("libring=debug,warning"), Some("warning"));
        for filter in ["", "off", "WARN", "libring", "info,rustls=trace", "lsm_tree::tree"] {
            assert_eq!(mistyped_level(filter), None, "{filter}");
        }
    }
}
