//! The constants and structs of simulations.

use super::types::ring_bytes_t;

/// The host's process ends, and its peers see closed connections.
pub const RING_FAULT_CRASH: u32 = 1;
/// The host's process ends, and its peers see only silence.
pub const RING_FAULT_POWER_CUT: u32 = 2;
/// The host gets a new process, on the same disk. A running process crashes first.
pub const RING_FAULT_RESTART: u32 = 3;
/// The host's program has ended by itself. RING_FAULT_CHAOS leaves such a host alone.
pub const RING_FAULT_EXIT: u32 = 4;
/// Nothing on the host gets a turn for `time_ns`.
pub const RING_FAULT_PAUSE: u32 = 5;
/// The host's program gets no turn for `time_ns`, while its nodes run on.
pub const RING_FAULT_STALL: u32 = 6;
/// The host's wall clock moves by `time_ns`, which may be negative.
pub const RING_FAULT_STEP_CLOCK: u32 = 7;
/// No packet passes between the hosts in `host` and those in `others`.
pub const RING_FAULT_PARTITION: u32 = 8;
/// No packet passes from the hosts in `host` to those in `others`.
pub const RING_FAULT_ONE_WAY: u32 = 9;
/// All partitions end.
pub const RING_FAULT_HEAL: u32 = 10;
/// Faults are drawn from the seed for `time_ns`. Afterwards all links are healed, and all hosts
/// run. Only the hosts of ring_sim_host() and ring_sim_cluster() crash. A time of 0 ends
/// the faults early.
pub const RING_FAULT_CHAOS: u32 = 11;

/// A fault, for ring_sim_fault().
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_fault_t {
    /// sizeof(ring_fault_t).
    pub size: u32,
    /// One of RING_FAULT_*.
    pub kind: u32,
    /// The name of a host or a zone. For a partition, any number of names, separated by spaces.
    pub host: ring_bytes_t,
    /// The other side of a partition.
    pub others: ring_bytes_t,
    /// The length of the fault, or the size of a clock step.
    pub time_ns: i64,
}

/// The settings of ring_sim_open_series(). 0 and empty texts select the defaults.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_sim_options_t {
    /// sizeof(ring_sim_options_t).
    pub size: u32,
    /// The seeds from 1 to this number run. Default: 1. The variable RING_SEEDS overrides it.
    pub seeds: u32,
    /// The only seed to run. The variable RING_SEED overrides it.
    pub seed: u64,
    /// The wall clock at the start of a run, in milliseconds since 1970. Default: 2026-01-01.
    pub start_ms: u64,
    /// The virtual time at which a run fails. Default: 1 day.
    pub limit_ns: i64,
    /// The shell command that runs this test, for the report.
    pub command: ring_bytes_t,
    /// The usual causes of nondeterminism in the program's language, for the report. Further lines
    /// are advice, which the report prints as it is.
    pub causes: ring_bytes_t,
}

/// The state of a host, filled by ring_sim_changed().
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct ring_host_t {
    /// The host's name, valid until the next call on the simulation.
    pub name: ring_bytes_t,
    /// The number of its processes that have ended. If it has grown, drop the program's state.
    pub life: u32,
    /// 1 if the host has a process. If the program has no state for it, start it.
    pub is_running: u32,
    /// The virtual time before which the host's program must not run.
    pub resumes_ns: i64,
}
