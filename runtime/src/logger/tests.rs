use std::sync::Arc;

use ring_core::ids::ConnId;
use ring_core::wire::Message;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Metadata, Subscriber};

use crate::net::Link;
use crate::node::threads::{Threads, start};
use crate::options::{Data, Options};
use crate::state::Shared;
use crate::state::events::Phase;
use crate::state::inbox::Item;
use crate::sys::locks::Mutex;

/// Records the callsite and thread of each of the library's log lines.
#[derive(Clone, Default)]
struct LogCapture(Arc<Mutex<Vec<(&'static str, String)>>>);

impl Subscriber for LogCapture {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("libring")
    }
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }
    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, event: &tracing::Event<'_>) {
        // The lines about leadership may or may not appear, depending on when the first elections
        // end.
        let fields = event.metadata().fields();
        if fields.field("leader").is_some() || fields.field("led").is_some() {
            return;
        }
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        self.0.lock().push((event.metadata().name(), thread));
    }
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

fn memory(logger: Option<Dispatch>) -> (Arc<Shared>, Threads) {
    let options = Options { data: Data::Memory, shards: 2, logger, ..Options::default() };
    let (shared, threads, _) = start(options, Default::default()).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(shared.events.phase().until(|phase| (*phase == Phase::Up).then_some(())));
    (shared, threads)
}

/// Checks two guarantees. The test needs a process with only one subscriber, because a second
/// subscriber would hide a violation.
///
/// First, although `tracing` caches whether each callsite is enabled, the first thread to reach a
/// callsite must not disable it for other threads. Second, if an application thread runs a turn,
/// one of the node's own threads logs that turn's output, exactly once.
#[test]
fn a_line_is_logged_whichever_thread_reached_it_first() {
    let captured = LogCapture::default();
    let (shared, threads) = memory(Some(Dispatch::new(captured.clone())));
    let (_, others) = memory(None);
    assert!(others.stop_here(true)); // reaches the shutdown's log callsites first
    // Discard the output of the startup, which ran on this thread.
    let started = std::mem::take(&mut *captured.0.lock());
    assert!(!started.is_empty());

    let conn = ConnId(u64::MAX);
    let link = Arc::new(Link::new(conn, None, 1));
    shared.inbox.put_here(Item::Connected { link, dial: None }, 0).unwrap();
    // This is not a valid first message, so the peer is rejected.
    let messages = vec![Message::Beats(Vec::new())];
    shared.inbox.put_here(Item::Messages { conn, messages }, 0).unwrap();
    assert!(threads.stop_here(true));
    let captured = captured.0.lock();
    assert_eq!(captured.len(), 2, "refused, closed: {captured:?}");
    assert!(captured.iter().all(|(_, thread)| thread.starts_with("ring-")), "{captured:?}");
}
