//! Drives the observers of elections.

use ring_core::call::Reply;
use ring_core::reader::LeaderReader;
use ring_core::shard::semaphore::command::SemaphoreAnswer;

use super::ReaderDriver;
use super::connection::Outcome;
use crate::coverage::CoveragePoint;
use crate::workload::pick;
use crate::world::clock::Nanos;

impl ReaderDriver {
    /// Observes an election until `end`. REPLY has checked the leader in each reply, so the reader
    /// must report it exactly if it differs from the last one.
    pub(super) async fn observe(&mut self, end: Nanos) -> Option<()> {
        let name = pick(&mut self.rng, &self.elections);
        let mut connection = self.connect(&name)?;
        let (mut reader, mut last) = (LeaderReader::default(), None);
        while self.sim.now() < end {
            match connection.next(&reader).await {
                Outcome::Reply(reply) => {
                    let Reply::SemaphoreAnswer(answer) = &reply else { return None };
                    let SemaphoreAnswer::Leader(leader) = (**answer).clone() else { return None };
                    let token = leader.as_ref().map(|leader| leader.token);
                    let due = (last != Some(token)).then_some(leader);
                    let reported = self.accepted(reader.on_reply(reply))?;
                    let problem = || format!("{name}: {reported:?} after {last:?}, not {due:?}");
                    self.require(reported == due, problem);
                    self.reach_if(CoveragePoint::LeaderObserved, last.is_some() && due.is_some());
                    last = Some(token);
                }
                Outcome::Interrupted | Outcome::Transient => {}
                Outcome::Fatal => return None,
            }
            self.consume().await;
        }
        Some(())
    }
}
