//! Tests of whole simulated clusters. They form one executable, so that the simulator is linked
//! once and the tests of all files run concurrently.

mod common {
    pub(crate) mod seeds;
}

mod cluster;
mod explore;
mod failovers;
mod gossip;
mod guards;
mod jobs;
mod manual;
mod plans;
mod reach;
mod replay;
mod suites;
mod variants;
