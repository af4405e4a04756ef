//! The replication factor: the number of replicas of each shard.

use ring_core::call::{Action, Reply};

use super::Node;
use crate::error::Error;
use crate::state::calls::wrong;

impl Node {
    /// This node's cached value of the replication factor. Just after startup it may still be the
    /// cluster's initial value; [`Node::read_replication`] queries the cluster. A shard has fewer
    /// replicas if there are too few members.
    #[doc(hidden)]
    #[must_use]
    pub fn replication(&self) -> u32 {
        let shared = &self.inner.shared;
        shared.events.replication().unwrap_or(shared.options.replication)
    }

    /// Reads the replication factor linearizably from the registry.
    ///
    /// # Errors
    /// Fails if the registry does not respond within the default deadline, or if this node has
    /// stopped.
    pub async fn read_replication(&self) -> Result<u32, Error> {
        self.call_replication(Action::Replication).await
    }

    /// Sets the replication factor, from 1 to 9, and resolves once it is durable. Replicas then
    /// move in the background; [`Node::registry`] shows the progress. With fewer members than
    /// `replicas`, each member holds every shard until more join.
    ///
    /// # Errors
    /// [`Refused::Invalid`] for a number out of range, and [`Failure::Deadline`] if the registry
    /// has no majority; nothing changes in these cases. After [`Failure::OutcomeUnknown`] the value
    /// may still take effect, but it never overwrites the value of a later call.
    ///
    /// [`Refused::Invalid`]: crate::Refused::Invalid
    /// [`Failure::Deadline`]: crate::Failure::Deadline
    /// [`Failure::OutcomeUnknown`]: crate::Failure::OutcomeUnknown
    pub async fn set_replication(&self, replicas: u32) -> Result<(), Error> {
        self.call_replication(Action::SetReplication { replicas }).await.map(drop)
    }

    async fn call_replication(&self, action: Action) -> Result<u32, Error> {
        let shared = &self.inner.shared;
        let reply = shared.calls.ask("", action, shared.options.deadline).await?;
        let Reply::Replication(replicas) = reply else { return wrong(&reply) };
        Ok(replicas)
    }
}
