//! Tests of whole simulated clusters. They form one executable, so that the simulator is linked
//! once and the tests of all files run concurrently.

mod common {
    pub(crate) mod plans;
    pub(crate) mod seeds;
}

mod chaos;
mod churn;
mod cluster;
mod explore;
mod gossip;
mod leases;
mod limits;
mod mixed;
mod planted;
mod replay;
mod restarts;
mod sharing;
mod topics;
mod torn;
mod transactions;
