//! Cluster bootstrap: the initial members agree on one [`Genesis`], exactly once.
//!
//! | module | what it is |
//! |---|---|
//! | [`fixed`] | bootstrap from a configured list of the initial members |
//! | [`discovery`] | bootstrap by peer discovery, from join addresses and an expected count |
//!
//! [`Genesis`]: crate::registry::genesis::Genesis

pub(crate) mod discovery;
pub(crate) mod fixed;
