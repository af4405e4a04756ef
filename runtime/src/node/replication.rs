//! The number of replicas of each shard.

use ring_core::call::{Action, Reply};

use super::Node;
use crate::error::Error;
use crate::shared::calls::wrong;

impl Node {
    /// How many replicas a shard is to have, given enough members, as far as this node has heard.
    /// Just after its start that may still be the number that the cluster was created with:
    /// [`Node::read_replication`] asks the cluster.
    #[must_use]
    pub fn replication(&self) -> u32 {
        let shared = &self.inner.shared;
        shared.events.replication().unwrap_or(shared.options.replication)
    }

    /// How many replicas a shard is to have, read linearizably from the registry.
    ///
    /// # Errors
    /// The registry did not answer within the default deadline, or this node has ended.
    pub async fn read_replication(&self) -> Result<u32, Error> {
        self.ask_replication(Action::Replication).await
    }

    /// Sets how many replicas each shard is to have, 1 to 9. Resolves when the number is durable.
    /// Replicas move afterwards while calls go on; [`Node::directory`] shows how far they are.
    /// With fewer members than `replicas`, each holds every shard until more join.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for another number, [`Failure::Older`] while a member runs an older
    /// release, [`Failure::Deadline`] without a majority of the registry: nothing changed. After
    /// [`Failure::OutcomeUnknown`] the number may still be set, but never after a later call's.
    ///
    /// [`Refused::Invalid`]: crate::Refused::Invalid
    /// [`Failure::Older`]: crate::Failure::Older
    /// [`Failure::Deadline`]: crate::Failure::Deadline
    /// [`Failure::OutcomeUnknown`]: crate::Failure::OutcomeUnknown
    pub async fn set_replication(&self, replicas: u32) -> Result<(), Error> {
        self.ask_replication(Action::SetReplication { replicas }).await.map(drop)
    }

    async fn ask_replication(&self, action: Action) -> Result<u32, Error> {
        let shared = &self.inner.shared;
        let reply = shared.calls.ask("", action, shared.options.deadline).await?;
        let Reply::Replication(replicas) = reply else { return wrong(&reply) };
        Ok(replicas)
    }
}
