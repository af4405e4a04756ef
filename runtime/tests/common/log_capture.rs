//! A subscriber that records log output.

use std::cell::Cell;
use std::fmt::{Debug, Write as _};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use libring::raw::Action;
use libring::{Bytes, Dispatch, Node};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Metadata, Subscriber};

/// Records the library's log output.
#[derive(Clone, Default)]
pub(crate) struct LogCapture {
    lines: Arc<(Mutex<Vec<String>>, Condvar)>,
    /// The name and the fields of each span. An event's line ends with those of its span.
    spans: Arc<Mutex<Vec<String>>>,
    /// If set, the subscriber makes a call on this node for each log event.
    pub(crate) calls: Arc<Mutex<Option<Node>>>,
}

impl LogCapture {
    pub(crate) fn dispatch(&self) -> Dispatch {
        Dispatch::new(self.clone())
    }

    pub(crate) fn lines(&self, of: &str) -> Vec<String> {
        let lines = self.lines.0.lock().unwrap();
        lines.iter().filter(|line| line.starts_with(of)).cloned().collect()
    }

    /// Waits for a line with this prefix, without blocking the thread.
    pub(crate) async fn until(&self, of: &str) {
        super::until(of, Duration::from_secs(30), async || !self.lines(of).is_empty()).await;
    }

    /// Waits for a line with this prefix.
    pub(crate) fn wait(&self, of: &str) {
        let (lines, came) = &*self.lines;
        let is_missing = |lines: &mut Vec<String>| !lines.iter().any(|line| line.starts_with(of));
        let limit = Duration::from_secs(30);
        let (lines, late) =
            came.wait_timeout_while(lines.lock().unwrap(), limit, is_missing).unwrap();
        assert!(!late.timed_out(), "{of} is not in {lines:#?}");
    }
}

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("libring")
    }
    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let mut line = Line::default();
        span.record(&mut line);
        let mut spans = self.spans.lock().unwrap();
        spans.push(format!(" in {}{}", span.metadata().name(), line.fields));
        Id::from_u64(spans.len().try_into().unwrap())
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, event: &tracing::Event<'_>) {
        let mut line = Line::default();
        event.record(&mut line);
        if let Some(span) = ENTERED.get() {
            line.fields += &self.spans.lock().unwrap()[span - 1];
        }
        self.lines.0.lock().unwrap().push(line.message + &line.fields);
        self.lines.1.notify_all();
        if let Some(node) = &*self.calls.lock().unwrap() {
            node.submit("p", put(), None, |_, _| {}).unwrap();
        }
    }
    fn enter(&self, span: &Id) {
        ENTERED.set(span.into_u64().try_into().ok());
    }
    fn exit(&self, _: &Id) {
        ENTERED.set(None);
    }
}

thread_local! {
    /// The id of the span that this thread has entered last.
    static ENTERED: Cell<Option<usize>> = const { Cell::new(None) };
}

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            write!(self.message, "{value:?}").unwrap();
        } else {
            write!(self.fields, " {}={value:?}", field.name()).unwrap();
        }
    }
}

pub(crate) fn put() -> Action {
    Action::Put { key: Bytes::from("k"), value: Bytes::from("v") }
}
