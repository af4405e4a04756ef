//! The workloads of a run.

use super::{Failure, broken, stuck, watched};

pub(super) mod availability;
pub(super) mod backup;
pub(super) mod jobs;
pub(super) mod limits;
pub(super) mod semaphore;
pub(super) mod topic;
pub(super) mod transaction;
