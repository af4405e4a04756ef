//! Two-phase commit across shards. The replicated state of the participants is in
//! [`crate::shard::transaction`].
//!
//! | module | what it is |
//! |---|---|
//! | [`coordinator`] | runs the transactions that this node commits |
//! | [`resolver`] | completes in-doubt transactions for the shards that this member leads |

pub(crate) mod coordinator;
pub(crate) mod resolver;
#[cfg(test)]
mod tests;
