//! Moves dead letters back to their topics.

use std::time::Duration;

use ring_core::error::Refused;
use ring_core::ids::len_u64;
use ring_core::shard::command::show_name;
use ring_core::shard::topic::command::{APPENDS_MAX, OnMaxReclaims, ProcOp, TopicError};
use ring_core::shard::topic::headers::Headers;

use super::{CommitOptions, ProcSettings, Topic};
use crate::error::Error;

impl Topic {
    /// Moves the records of this dead-letter topic back to their source topics, and returns the
    /// number of records moved. If `to` is given, all records move to that topic instead. Every
    /// proc (durable consumer) of the destination receives them as new records, with their original
    /// headers. Records that arrive after the call has started are not moved.
    ///
    /// The serial proc `replay:{topic}` stores the progress, so each record moves once, even if
    /// calls are repeated or concurrent. The original records stay in the dead-letter topic until
    /// they are pruned.
    ///
    /// # Errors
    /// [`Refused::Invalid`] if a record names no source topic and `to` is `None`. See also
    /// [`Topic::info`]. A failure after the first record has moved is [`Error::Incomplete`].
    pub async fn replay(&self, to: Option<&str>) -> Result<u64, Error> {
        let mut moved = 0;
        let result = self.move_records(to, &mut moved).await;
        result.map(|()| moved).map_err(|error| error.after(moved, "records moved"))
    }

    async fn move_records(&self, to: Option<&str>, moved: &mut u64) -> Result<(), Error> {
        if to == Some(self.name()) {
            return Err(
                Refused::Invalid { what: "a replay into the same topic: name another" }.into()
            );
        }
        let end = self.info().await?.last.seq + 1;
        let settings = ProcSettings::new().on_max_reclaims(OnMaxReclaims::Continue);
        let proc = self.proc_with(&proc_name(self.name()), settings);
        if matches!(proc.inspect().await, Err(Error::Topic(TopicError::NoProc))) {
            // A proc prevents pruning, so do not create the proc if no record can be moved.
            let mut records = self.range(..).limit(1);
            let Some((_, headers)) = records.next_with_headers().await? else { return Ok(()) };
            if to.is_none() && headers.get(Headers::DEAD_TOPIC).is_none() {
                return Err(Refused::Invalid { what: NO_SOURCE }.into());
            }
        }
        proc.create().await?;
        let mut batch = APPENDS_MAX;
        while let left @ 1.. = end.saturating_sub(proc.inspect().await?.next) {
            let count = u32::try_from(left.min(len_u64(batch))).expect("at most APPENDS_MAX");
            let Some(claim) = proc.claim(count, WAIT).await? else { continue };
            let letters = claim.logs.iter().enumerate().map_while(|(at, log)| {
                let headers = claim.headers(at);
                let source = || headers.get(Headers::DEAD_TOPIC).map(show_name);
                let topic = to.map(String::from).or_else(source).filter(|_| log.id.seq < end)?;
                Some((
                    topic,
                    log.body.clone(),
                    CommitOptions::new().headers(headers.without_origin()),
                ))
            });
            let letters: Vec<_> = letters.collect();
            if letters.len() < claim.logs.len() {
                // A claim (a batch of records held for processing) is acked as a whole, so release
                // this claim and then claim only the records that can be moved.
                proc.change(ProcOp::Return { id: claim.token.id, holder: None }).await?;
                if letters.is_empty() && claim.logs[0].id.seq < end {
                    return Err(Refused::Invalid { what: NO_SOURCE }.into());
                }
                batch = letters.len().max(1);
                continue;
            }
            batch = APPENDS_MAX;
            match claim.ack_commit_with(letters).await {
                Ok(ids) => *moved += len_u64(ids.len()),
                Err(Error::Topic(TopicError::Fenced)) => {}
                Err(error) => {
                    self.node.give_back(&claim.token);
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}

const NO_SOURCE: &str = "a replay of a record without the header dead.topic: \
                         replay a dead-letter topic, or name a destination with `to`";

/// How long a replay waits for the claim of a concurrent replay before it checks the replay's
/// progress again.
const WAIT: Duration = Duration::from_millis(250);

/// The name of the proc that stores the progress of a topic's replays.
pub(super) fn proc_name(topic: &str) -> String {
    format!("replay:{topic}")
}
