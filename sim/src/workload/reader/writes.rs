//! Writes the readers' own data. Other clients change theirs too seldom to race with a read.

use std::time::Duration;

use bytes::Bytes;
use ring_core::call::{Action, Consistency, Failure, KeyAction, Reply, TopicAction};
use ring_core::shard::command::Change;
use ring_core::shard::kv::command::{Expiry, KeyCommand, Write};
use ring_core::shard::topic::command::{Excess, TopicCommand};

use super::ReaderDriver;
use super::connection::{Connection, Outcome};
use crate::check::history::Done;
use crate::lock;
use crate::world::call::Ended;
use crate::world::clock::Nanos;
use crate::world::net::nanos;

/// The partition that only the drivers write.
pub(super) const PARTITION: &str = "readers";

impl ReaderDriver {
    /// Makes a few batches, each of which sets one key, and sets or removes another. Reads the
    /// expiries of some, for check REPLY.
    pub(super) async fn write_keys(&mut self) -> Option<()> {
        let mut connection = self.connect(PARTITION)?;
        for _ in 0..8 {
            let first = self.rng.below(KEYS);
            let second = (first + 1 + self.rng.below(KEYS - 1)) % KEYS;
            let values = [Some(self.unique()), self.rng.chance(2, 3).then(|| self.unique())];
            let keys = [first, second].map(|key| Bytes::from(format!("k{key}")));
            let changes = keys.iter().cloned().zip(values);
            let action = if self.has_expiries && self.rng.chance(2, 3) {
                let writes = changes.map(|(key, value)| self.expiring(&connection, key, value));
                Action::Key(KeyAction::Write(KeyCommand::Batch { writes: writes.collect() }))
            } else {
                Action::Batch {
                    changes: changes.map(|(key, value)| Change { key, value }).collect(),
                }
            };
            let question = self.sim.oracle(|oracle| oracle.on_question(PARTITION, self.sim.now()));
            let ended = connection.submit(action, Duration::ZERO)?.await;
            let Outcome::Reply(Reply::Written { revision }) = connection.on_ended(ended) else {
                return None;
            };
            let done = Done::Written { revision: Some(revision.0) };
            self.sim.oracle(|oracle| oracle.on_acknowledged(question, &done, self.sim.now()));
            self.pause(Duration::from_millis(100)).await;
            if self.changes_expiries && self.rng.chance(1, 2) {
                self.change_expiry(&mut connection).await?;
            }
            if self.has_expiries && self.rng.chance(1, 4) {
                let get = Action::Key(KeyAction::GetExpiring { keys: keys.into() });
                connection.submit(get, Duration::ZERO)?.await;
            }
        }
        Some(())
    }

    /// Changes only the expiry of a key, unless its value names a TTL.
    async fn change_expiry(&mut self, connection: &mut Connection) -> Option<()> {
        let key = Bytes::from(format!("k{}", self.rng.below(KEYS)));
        let get = Action::Get { key: key.clone(), consistency: Consistency::Linearizable };
        let ended = connection.submit(get, Duration::ZERO)?.await;
        let Outcome::Reply(Reply::Value(found)) = connection.on_ended(ended) else { return None };
        let Some((_, revision)) = found.filter(|(value, _)| ttl_of(value).is_none()) else {
            return Some(());
        };
        let ttl = self.rng.duration(Duration::from_millis(50), Duration::from_secs(3));
        let expiry = if self.rng.chance(1, 2) { Expiry::Never } else { Expiry::After(ttl) };
        let action = Action::Key(KeyAction::Write(KeyCommand::expire(key, Some(revision), expiry)));
        let question = self.sim.oracle(|oracle| oracle.on_question(PARTITION, self.sim.now()));
        let ended = connection.submit(action, Duration::ZERO)?.await;
        let is_older = matches!(ended, Ended::Answered(Err(Failure::Older)));
        self.require(!is_older, || format!("a change of an expiry ends with {ended:?}"));
        if let Outcome::Reply(Reply::Compared { swapped: true, revision }) =
            connection.on_ended(ended)
        {
            let done = Done::Written { revision: Some(revision.0) };
            self.sim.oracle(|oracle| oracle.on_acknowledged(question, &done, self.sim.now()));
        }
        Some(())
    }

    /// A write with a random expiry. The value of one with a TTL ends with what [`ttl_of`] reads.
    fn expiring(
        &mut self,
        connection: &Connection,
        key: Bytes,
        value: Option<Bytes>,
    ) -> Write<Bytes> {
        let Some(value) = value else { return Write::Delete { key } };
        let ttl = self.rng.duration(Duration::from_millis(50), Duration::from_secs(3));
        let (now, ttl_ns) = (self.sim.now(), nanos(ttl));
        match self.rng.below(4) {
            0 => Write::Put { key, value, expiry: Expiry::Keep },
            1 => {
                let wall_ms = lock(&self.sim.machines[connection.machine].clock).now(now).wall_ms;
                Write::Put { key, value, expiry: Expiry::At(wall_ms + ttl_ns / 1_000_000) }
            }
            _ => {
                let value = [&value[..], format!("@{now}+{ttl_ns}").as_bytes()].concat().into();
                Write::Put { key, value, expiry: Expiry::After(ttl) }
            }
        }
    }

    /// The topic that only this driver writes.
    pub(super) fn own_topic(&self) -> Bytes {
        format!("read{}", self.number).into()
    }

    /// Appends to the driver's own topic. Then sometimes prunes it, or deletes it.
    pub(super) async fn change_topic(&mut self, connection: &mut Connection) -> Option<()> {
        let bodies = (0..=self.rng.below(16)).map(|_| self.unique()).collect();
        self.write_topic(connection, TopicCommand::Commit { bodies }).await?;
        let excess = Excess { count: Some(self.rng.below(12)), ..Excess::default() };
        match self.rng.below(16) {
            0 => self.write_topic(connection, TopicCommand::Delete).await,
            1..=6 => self.write_topic(connection, TopicCommand::Collect(excess)).await,
            _ => Some(()),
        }
    }

    async fn write_topic(
        &self,
        connection: &mut Connection,
        command: TopicCommand<Bytes>,
    ) -> Option<()> {
        let (sim, machine) = (&self.sim, connection.machine);
        let (action, topic) = (Action::Topic(TopicAction::Write(command)), self.own_topic());
        let call = connection.submit(action.clone(), Duration::ZERO)?;
        let number = sim.oracle(|oracle| oracle.on_topic_call(&topic, &action));
        let ended = call.await;
        let clock = lock(&sim.machines[machine].clock).clone();
        sim.oracle(|oracle| oracle.on_topic_ended(number, &ended, &clock, sim.now()));
        Some(())
    }

    fn unique(&mut self) -> Bytes {
        self.values += 1;
        format!("read{}.{}", self.number, self.values).into()
    }
}

/// The true time at which a driver has submitted this value, and its TTL.
pub(super) fn ttl_of(value: &[u8]) -> Option<(Nanos, Nanos)> {
    let (_, times) = str::from_utf8(value).ok()?.strip_prefix("read")?.split_once('@')?;
    let (submitted, ttl) = times.split_once('+')?;
    Some((submitted.parse().ok()?, ttl.parse().ok()?))
}

const KEYS: u64 = 8;
