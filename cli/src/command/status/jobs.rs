//! The part of `ring status` about job queues.

use std::cmp::Reverse;

use libring::diagnostics::QueueStatus;
use libring::survey::Queues;
use ring_core::ordered::Order as _;
use serde_json::{Value, json};

use crate::command::queue::show;

/// Formats up to `most` queues that have unfinished or dead jobs. Also returns the number
/// omitted.
pub(super) fn text(queues: &Queues, most: usize) -> (String, usize) {
    let busy = busy(queues);
    let shown: Vec<QueueStatus> = busy.iter().take(most).copied().cloned().collect();
    let table = (!shown.is_empty()).then(|| format!("\n{}\n", show::queues(&shown)));
    (table.unwrap_or_default(), busy.len() - shown.len())
}

/// Whether a proc is that of a queue.
pub(super) fn has(queues: &Queues, topic: &[u8], proc: &[u8]) -> bool {
    queues.all.binary_search_by(|it| (&it.name[..], &it.proc[..]).cmp(&(topic, proc))).is_ok()
}

/// The number of queues that have waiting, running or retrying jobs.
pub(super) fn count_behind(queues: &Queues) -> usize {
    queues.all.iter().filter(|queue| is_behind(queue)).count()
}

/// The sums over all queues.
pub(crate) fn json_of_sums(queues: &Queues) -> Value {
    let counts = || queues.all.iter().map(|queue| queue.counts);
    json!({
        "count": queues.all.len(),
        "waiting": counts().map(|counts| counts.waiting).sum::<u64>(),
        "dead": counts().map(|counts| counts.dead).sum::<u64>(),
        "cancelled": queues.all.iter().map(|queue| queue.cancelled).sum::<u64>(),
        "unanswered_shards": queues.unanswered.iter().map(|shard| shard.0).collect::<Value>(),
    })
}

pub(super) fn json(queues: &Queues) -> Value {
    let mut all = json_of_sums(queues);
    all["busy"] = busy(queues).into_iter().map(show::json_of_queue).collect();
    all
}

/// The queues that have waiting, running, retrying or dead jobs: most dead jobs first, then
/// most waiting jobs. Cancelled jobs do not count.
fn busy(queues: &Queues) -> Vec<&QueueStatus> {
    let is_busy = |queue: &&QueueStatus| is_behind(queue) || show::failed(queue) > 0;
    let mut busy: Vec<_> = queues.all.iter().filter(is_busy).collect();
    busy.order_by_key(|queue| Reverse((show::failed(queue), queue.counts.waiting)));
    busy
}

fn is_behind(QueueStatus { counts, .. }: &QueueStatus) -> bool {
    counts.waiting + counts.running + counts.retrying > 0
}
