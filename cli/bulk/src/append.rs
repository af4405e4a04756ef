//! Appends records and jobs, and formats their ids.

use libring::{Added, Bytes, CommitOptions, Committed, Error, JobOptions, Queue, Topic};
use serde_json::json;

use crate::Boxed;

/// As [`Topic::commit_all_with`].
pub fn commit(
    topic: &Topic,
    bodies: Vec<Bytes>,
    options: CommitOptions,
) -> Boxed<'_, Result<Committed, Error>> {
    Box::pin(topic.commit_all_with(bodies, options))
}

/// One job for each payload, all with the same options.
pub fn jobs_of(payloads: &[Bytes], options: &JobOptions) -> Vec<(Bytes, JobOptions)> {
    payloads.iter().map(|payload| (payload.clone(), options.clone())).collect()
}

/// As [`Queue::add_many`].
pub fn add(queue: &Queue, jobs: Vec<(Bytes, JobOptions)>) -> Boxed<'_, Result<Added, Error>> {
    Box::pin(queue.add_many(jobs))
}

/// How each id is printed.
#[derive(Clone, Copy, Debug)]
pub struct IdFormat {
    /// Whether a line is a JSON object.
    pub is_json: bool,
    /// Whether the call had a deduplication key or a ref, so that the object reports duplicates.
    pub is_deduplicated: bool,
}

impl IdFormat {
    /// One line for each record of a commit.
    pub fn of_records(self, done: &Committed) -> String {
        let appended = done.ids.iter().map(|id| ("id", id.to_string()));
        let scheduled = done.scheduled.iter().map(|id| ("schedule_id", id.to_string()));
        let line = |(field, id)| self.line(field, id, done.is_duplicate, done.is_cancelled);
        appended.chain(scheduled).map(line).collect()
    }

    /// One line for each job of an addition.
    pub fn of_jobs(self, added: &Added) -> String {
        let ids = added.ids.iter().map(ToString::to_string);
        ids.map(|id| self.line("id", id, added.is_duplicate, false)).collect()
    }

    fn line(self, field: &str, id: String, is_duplicate: bool, is_cancelled: bool) -> String {
        if !self.is_json {
            return id + "\n";
        }
        let mut line = json!({ field: id });
        if self.is_deduplicated {
            line["duplicate"] = is_duplicate.into();
            if is_cancelled {
                line["cancelled"] = true.into();
            }
        }
        format!("{line}\n")
    }
}
