//! The caller's side of topics. Their replicated state is in [`crate::shard::topic`].
//!
//! | module | what it is |
//! |---|---|
//! | [`consumer`] | claims records for procs (durable consumers) |
//! | [`subscriptions`] | renews and ends this node's subscriptions |

pub(crate) mod consumer;
pub(crate) mod subscriptions;
