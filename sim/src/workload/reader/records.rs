//! Drives ranges and tails of topics.

use std::ops::Bound;

use bytes::Bytes;
use ring_core::call::Reply;
use ring_core::ids::len_u64;
use ring_core::reader::{Reader, RecordReader};
use ring_core::shard::topic::command::TopicOutcome;
use ring_core::shard::topic::id::{LogId, Offset, Position};
use ring_core::shard::topic::query::TopicAnswer;

use super::ReaderDriver;
use super::connection::{Connection, Outcome};
use crate::coverage::CoveragePoint;
use crate::jobs::cluster::is_queue;
use crate::oracle::{RecordRead, RecordSpec};
use crate::workload::pick;
use crate::world::clock::Nanos;

impl ReaderDriver {
    /// Reads a range of a topic to its end or its limit.
    pub(super) async fn record_range(&mut self) -> Option<()> {
        let topic = self.a_topic();
        let mut connection = self.connect(&String::from_utf8_lossy(&topic))?;
        let (from, to) = (self.a_bound(&topic), self.a_bound(&topic));
        let (reverse, limit) = (self.rng.chance(1, 2), pick(&mut self.rng, &[3, 8, 500, 500]));
        let spec = RecordSpec::Range { from, to, reverse };
        let mut read = self.sim.oracle(|oracle| oracle.begin_record_read(&topic, spec));
        let mut reader = RecordReader::range(from, to, reverse);
        reader.set_limit(limit);
        let (mut count, mut pages) = (0, 0);
        while !reader.is_done() {
            if topic == self.own_topic() && self.rng.chance(1, 2) {
                self.change_topic(&mut connection).await?;
            }
            count += self.read_records(&mut connection, &mut reader, &mut read).await?;
            pages += 1;
            self.consume().await;
        }
        self.require(count <= limit, || format!("{count} records exceed {limit}: {read:?}"));
        if count < limit {
            self.sim.check(|oracle| oracle.on_records_ended(&read));
        }
        self.reach_if(CoveragePoint::RangePaged, pages > 1);
        Some(())
    }

    /// Follows a topic until it has received the records that were committed at `end`.
    pub(super) async fn tail(&mut self, end: Nanos) -> Option<()> {
        let topic = self.a_topic();
        let mut connection = self.connect(&String::from_utf8_lossy(&topic))?;
        let after = Offset::After(self.a_position(&topic));
        let offset = pick(&mut self.rng, &[Offset::All, Offset::Live, after, after]);
        let spec = RecordSpec::Tail(offset);
        let mut read = self.sim.oracle(|oracle| oracle.begin_record_read(&topic, spec));
        let (mut reader, mut goal) = (RecordReader::tail(offset), None);
        loop {
            let was_open = !reader.is_opening();
            // Without a change, the call of an open tail would only wait.
            let changes = was_open || self.rng.chance(1, 3);
            if topic == self.own_topic() && goal.is_none() && changes {
                self.change_topic(&mut connection).await?;
            }
            let count = self.read_records(&mut connection, &mut reader, &mut read).await?;
            self.reach_if(CoveragePoint::TailDelivered, count > 0);
            if self.sim.now() >= end && was_open {
                let goal = *goal.get_or_insert(self.sim.oracle(|oracle| oracle.kept(&topic).end));
                if !self.sim.oracle(|oracle| oracle.is_tail_behind(&read, goal)) {
                    return Some(());
                }
            }
            self.consume().await;
        }
    }

    /// Makes one call. Returns the number of records delivered, or `None` if the read has failed.
    async fn read_records(
        &self,
        connection: &mut Connection,
        reader: &mut RecordReader,
        read: &mut RecordRead,
    ) -> Option<u64> {
        let reply = match connection.next(reader).await {
            Outcome::Reply(reply) => reply,
            Outcome::Transient if reader.resumes() => {
                self.reach_if(CoveragePoint::ReaderResumed, true);
                return Some(0);
            }
            Outcome::Transient | Outcome::Interrupted | Outcome::Fatal => return None,
        };
        let is_refusal = matches!(reply, Reply::Topic(TopicOutcome::Refused(_)));
        let is_again = matches!(&reply, Reply::TopicAnswer(it) if **it == TopicAnswer::Again);
        let result = reader.on_reply(reply);
        let batch = if is_refusal { result.ok() } else { self.accepted(result) }?;
        if !reader.is_opening() && !is_again {
            self.sim.check(|oracle| oracle.on_records(read, &batch));
        }
        self.reach_if(CoveragePoint::GapReported, batch.follows_gap);
        Some(len_u64(batch.records.len()))
    }

    /// Mostly the driver's own topic, or else any, including a deleted one. Queues have a model
    /// of their own.
    fn a_topic(&mut self) -> Bytes {
        let mut topics = self.sim.oracle(|oracle| oracle.topic_names());
        topics.retain(|topic| !is_queue(topic));
        let is_own = topics.is_empty() || self.rng.chance(2, 3);
        if is_own { self.own_topic() } else { pick(&mut self.rng, &topics) }
    }

    fn a_bound(&mut self, topic: &Bytes) -> Bound<Position> {
        let (at, open) = (self.a_position(topic), Bound::Unbounded);
        pick(&mut self.rng, &[Bound::Included(at), Bound::Excluded(at), open, open, open])
    }

    /// A position at a record, which may be pruned, next to one, or in the future.
    fn a_position(&mut self, topic: &Bytes) -> Position {
        let last = self.sim.oracle(|oracle| oracle.last_record(topic)).unwrap_or_default();
        let seq = self.rng.below(last.seq + 3);
        let near = self.sim.oracle(|oracle| oracle.log_at(topic, seq)).unwrap_or(last);
        let ms = near.ms.saturating_add_signed(pick(&mut self.rng, &[0, 0, 0, -1, 1, 2_000]));
        pick(
            &mut self.rng,
            &[Position::Seq(seq), Position::Ms(ms), Position::Id(LogId { ms, seq })],
        )
    }
}
