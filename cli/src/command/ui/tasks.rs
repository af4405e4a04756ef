//! Celery's queues and tasks in JSON.

use libring::JobInfo;
use ring_cli_bulk::task::{Call, Successor, Task};
use serde_json::{Value, json};

use super::shown::{self, Extent};
use crate::command::queue::celery::{self, CeleryQueue};

/// The texts with which the page explains a queue.
pub(super) fn json_of_queue(queue: CeleryQueue) -> Value {
    json!({ "worker": queue.worker_command(), "counts": celery::COUNTS, "gone": celery::GONE })
}

/// A list shows the sender's summary of the arguments, which omits what the sender has masked.
pub(super) fn json(job: &JobInfo, task: &Task, extent: Extent) -> Value {
    let label = |text: &String| shown::label(text.as_bytes());
    let content = |text: &String| shown::content(text.as_bytes(), extent.bytes_max());
    let call = task.call.as_ref().filter(|_| extent == Extent::Alone || task.summary.is_none());
    let json_of_call = |Call { args, kwargs, successors }: &Call| {
        let most = if extent == Extent::Alone { SUCCESSORS_MAX } else { 0 };
        let rows = successors.iter().take(most).map(|successor| {
            let Successor { relation, name, id, arguments } = successor;
            json!({
                "relation": relation,
                "name": label(name),
                "id": id.as_ref().map(label),
                "arguments": shown::content(arguments.as_bytes(), Extent::Listed.bytes_max()),
            })
        });
        let rows: Value = rows.collect();
        json!({ "args": content(args), "kwargs": content(kwargs), "successors": rows })
    };
    json!({
        "name": task.name.as_ref().map(label),
        "id": label(&task.id),
        "eta": task.eta.as_ref().map(label),
        "awaits_eta": celery::awaits_eta(task),
        "retries": task.retries,
        "format": label(&task.format),
        "summary": task.summary.as_ref().map(content),
        "call": call.map(json_of_call),
        "successors": task.call.as_ref().map(|call| call.successors.len()),
        "note": celery::note(job, task),
    })
}

/// The maximum number of later tasks that the page of a job lists.
const SUCCESSORS_MAX: usize = 100;
