//! The built-in monitoring routes of every member: identity, memory use, compaction, verification,
//! backups and requested keys. Responses are JSON.

use std::collections::VecDeque;
use std::fmt::Write;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ring_core::ids::len_u64;
use ring_core::node::Sickness;
use ring_core::ring::slot_of;
use serde::Serialize;
use serde_json::json;

use super::{Handler, HandlerError, Incoming, Response, StreamWriter};
use crate::error::handle::HandleError;
use crate::node::activity::Activity;
use crate::node::integrity::{self, Integrity};
use crate::node::metrics::look;
use crate::node::report::{DiskReport, MemberReport, SharingReport};
use crate::node::{Inner, load, replacement};
use crate::state::Shared;
use crate::sys::locks::Mutex;
use crate::sys::platform::{self, Memory};
use crate::sys::task::boxed;

/// Reports the process's memory use in bytes: `{"resident":…,"virtual":…}`.
const MEMORY: &str = "monitoring/memory";
/// Responds with a [`MemberReport`]. The body `shards` adds each shard's size and call counter.
pub(crate) const INFO: &str = "monitoring/info";
/// Starts a full compaction or reports its progress.
pub(crate) const COMPACT: &str = "monitoring/compact";
/// Starts a scrub, comparisons or a refill, or reports their progress.
pub(crate) const VERIFY: &str = "monitoring/verify";
/// Records that a backup has just been completed.
pub(crate) const BACKUP: &str = "monitoring/backup";
/// Reports the keys of incoming requests on the stream `keys`, one `{"key":…,"slot":…}` line each.
/// Every 500 ms it sends the keys that were requested since the last report. A report holds at most
/// the 100 newest keys.
const TRACE: &str = "monitoring/trace";

/// The most recently requested keys.
#[derive(Debug, Default)]
pub(crate) struct Trace {
    readers: AtomicUsize,
    newest: Mutex<Newest>,
}

#[derive(Debug, Default)]
struct Newest {
    /// The number of keys recorded before the first one in `keys`.
    before: u64,
    keys: VecDeque<Bytes>,
}

impl Trace {
    /// Records a key if the trace has a reader.
    pub(super) fn note(&self, key: &Bytes) {
        if self.readers.load(Ordering::Relaxed) == 0 {
            return;
        }
        let mut newest = self.newest.lock();
        newest.keys.push_back(key.clone());
        if newest.keys.len() > TRACED {
            newest.keys.pop_front();
            newest.before += 1;
        }
    }

    /// Formats the retained keys from position `from` as lines, and returns the next position.
    fn lines(&self, from: u64) -> (String, u64) {
        let newest = self.newest.lock();
        let end = newest.before + len_u64(newest.keys.len());
        let skip = from.saturating_sub(newest.before);
        let mut lines = String::new();
        for (place, key) in (newest.before..).zip(&newest.keys) {
            if place >= newest.before + skip {
                let line = json!({ "key": String::from_utf8_lossy(key), "slot": slot_of(key) });
                let _: std::fmt::Result = writeln!(lines, "{line}");
            }
        }
        (lines, end)
    }
}

/// Registers the monitoring routes.
pub(crate) fn add(inner: &Inner) -> Result<(), HandleError> {
    let routes = &inner.requests.routes;
    let own = || inner.own_executor();
    routes.add(Some(MEMORY), Handler::new(|_| async { memory() }, own()))?;
    routes.add(Some(INFO), Handler::new(info, own()))?;
    routes.add(Some(COMPACT), Handler::new(compact, own()))?;
    routes.add(Some(VERIFY), Handler::new(verify, own()))?;
    routes.add(Some(BACKUP), Handler::new(backup, own()))?;
    routes.add(Some(TRACE), Handler::new(trace, own()))
}

fn memory() -> Result<Response, HandlerError> {
    let unknown = || HandlerError::new(HandlerError::UNNAMED, "the system reports no memory use");
    let Memory { resident, mapped } = platform::memory().ok_or_else(unknown)?;
    respond(&json!({ "resident": resident, "virtual": mapped }))
}

fn respond(report: &impl Serialize) -> Result<Response, HandlerError> {
    Ok(Response::new(serde_json::to_vec(report)?))
}

/// Returns the node's shared state. A waiting handler can hold it without keeping the node open.
fn shared_of(incoming: &Incoming) -> Result<Arc<Shared>, HandlerError> {
    Ok(Arc::clone(incoming.node().ok_or_else(gone)?.inner.shared()))
}

fn gone() -> HandlerError {
    HandlerError::new(HandlerError::DROPPED, "the node is being dropped")
}

async fn compact(incoming: Incoming) -> Result<Response, HandlerError> {
    let shared = shared_of(&incoming)?;
    // Such a member compacts nothing, so the caller would wait forever.
    if let Some(lost @ Sickness::DirectoryLost) = look(&shared, |view, _| view.sickness()).await? {
        let text = format!("the member is sick: {lost}");
        return Err(HandlerError::new(HandlerError::UNNAMED, text));
    }
    respond(&DiskReport::after_compact(&shared, incoming.body()).await?)
}

async fn verify(incoming: Incoming) -> Result<Response, HandlerError> {
    let shared = shared_of(&incoming)?;
    let body = String::from_utf8_lossy(incoming.body()).into_owned();
    respond(&integrity::verify(&shared, incoming.caller(), &body).await?)
}

async fn backup(incoming: Incoming) -> Result<Response, HandlerError> {
    let shared = shared_of(&incoming)?;
    let now_ms = look(&shared, |view, _| view.wall_ms()).await?;
    shared.meters.last_backup_ms.store(now_ms, Ordering::Relaxed);
    Ok(Response::new(String::from("{}")))
}

async fn info(incoming: Incoming) -> Result<Response, HandlerError> {
    let shared = shared_of(&incoming)?;
    let disk = DiskReport::of(&shared).await?;
    let activity = Activity::of(&shared).await?;
    let integrity = Integrity::of(&shared).await?.into_report();
    let has_loads = incoming.body()[..] == *load::SHARDS.as_bytes();
    let shards = if has_loads { Some(load::measure(&shared).await?) } else { None };
    let node = incoming.node().ok_or_else(gone)?;
    respond(&MemberReport {
        id: node.whoami().to_string(),
        name: shared.options.name.clone(),
        cluster: shared.options.cluster.clone(),
        version: env!("CARGO_PKG_VERSION").into(),
        address: node.address().map(|address| address.to_string()),
        routes: node.inner.requests.routes.len(),
        disk,
        activity: (&activity).into(),
        shards,
        integrity,
        replacement: replacement::report(&shared),
        other_cluster: shared.events.other_cluster.recent(crate::sys::time::now()),
        sharing: SharingReport::of(&shared),
    })
}

async fn trace(mut incoming: Incoming) -> Result<Response, HandlerError> {
    let missing = || {
        HandlerError::new(
            HandlerError::UNNAMED,
            "the request needs a stream \"keys\" that the handler can write to",
        )
    };
    let keys = incoming.writer("keys").ok_or_else(missing)?;
    let requests = Arc::clone(&incoming.requests);
    tokio::spawn(boxed(async move {
        requests.trace.readers.fetch_add(1, Ordering::Relaxed);
        trace_to(&requests.trace, keys).await;
        requests.trace.readers.fetch_sub(1, Ordering::Relaxed);
    }));
    Ok(Response::default())
}

/// Writes the traced keys to the stream until its reader is gone.
async fn trace_to(trace: &Trace, mut keys: StreamWriter) {
    let mut from = trace.lines(0).1;
    loop {
        tokio::select! {
            biased;
            _ = keys.broken() => return,
            () = crate::sys::time::sleep(EVERY) => {}
        }
        let (lines, next) = trace.lines(from);
        from = next;
        if keys.write(lines).await.is_err() {
            return;
        }
    }
}

const TRACED: usize = 100;
const EVERY: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_holds_the_newest_keys_while_it_has_a_reader() {
        let trace = Trace::default();
        trace.note(&Bytes::from("nobody looks"));
        assert_eq!(trace.lines(0), (String::new(), 0));
        trace.readers.store(1, Ordering::Relaxed);
        for n in 0..150 {
            trace.note(&Bytes::from(format!("k{n}")));
        }
        let (lines, end) = trace.lines(0);
        assert_eq!((lines.lines().count(), end), (100, 150));
        let slot = slot_of(b"k149");
        assert_eq!(trace.lines(149).0, format!("{{\"key\":\"k149\",\"slot\":{slot}}}\n"));
        assert_eq!(trace.lines(150), (String::new(), 150));
    }
}
