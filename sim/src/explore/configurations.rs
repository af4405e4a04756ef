//! The configurations of the exhaustive Raft state search, each with its own bounds.
//! `cargo run --release -p sim --bin explore` searches all of them, and a test searches the quick
//! ones.

use std::time::Duration;

use super::{Bounds, Start, Times};

/// Bounds with a name.
#[derive(Clone, Debug)]
pub struct Configuration {
    /// The name.
    pub name: &'static str,
    /// A short description.
    pub about: &'static str,
    /// Whether the search finishes in seconds.
    pub quick: bool,
    /// The bounds.
    pub bounds: Bounds,
}

/// All configurations.
#[must_use]
pub fn configurations() -> Vec<Configuration> {
    let fresh = Bounds {
        start: vec![Start { term: 0, log: vec![] }; 3],
        term: 2,
        in_flight: 3,
        unstored: 2,
        append_entries: 1024,
        timeout: Duration::ZERO,
        times: Times { timeouts: 2, ..Times::CALM },
    };
    [with_sound_stores(fresh.clone()), with_damage(&fresh)].concat()
}

fn with_sound_stores(fresh: Bounds) -> Vec<Configuration> {
    let times = fresh.times;
    // Figure 3.7(b) of Ongaro's dissertation, without the two servers that only follow. The first
    // replica has an entry of term 2, the third has an entry of term 3, and both replicas were
    // leaders.
    let crossed = |log: &[u64]| Start { term: 3, log: log.to_vec() };
    let crossed = Bounds {
        start: vec![crossed(&[2]), crossed(&[]), crossed(&[3])],
        term: 5,
        append_entries: 1,
        ..fresh.clone()
    };
    let with = |bounds: &Bounds, times| Bounds { times, ..bounds.clone() };
    let named = |name, about, quick, bounds| Configuration { name, about, quick, bounds };
    vec![
        named(
            "election",
            "one term, three timeouts, a power cut",
            true,
            Bounds { term: 1, ..with(&fresh, Times { timeouts: 3, crashes: 1, ..times }) },
        ),
        named(
            "elections",
            "two terms, a power cut, a duplicated message",
            false,
            with(&fresh, Times { crashes: 1, repeats: 1, ..times }),
        ),
        named(
            "replication",
            "two terms, an entry, a power cut",
            false,
            with(&fresh, Times { proposals: 1, crashes: 1, ..times }),
        ),
        named(
            "repetition",
            "two terms, an entry, a duplicated message",
            false,
            with(&fresh, Times { proposals: 1, repeats: 1, ..times }),
        ),
        named("crossed", "entries of crossed terms, two more leaders", true, with(&crossed, times)),
        named(
            "beats",
            "one term, three timeouts, a heartbeat tick",
            false,
            Bounds { term: 1, ..with(&fresh, Times { timeouts: 3, beats: 1, ..times }) },
        ),
        named("reads", "two terms, a read", false, with(&fresh, Times { reads: 1, ..times })),
        named(
            "transfer",
            "two terms, an entry, a leadership transfer",
            true,
            with(&fresh, Times { timeouts: 1, proposals: 1, transfers: 1, ..times }),
        ),
        named(
            "appends",
            "one leader, two entries one by one, a duplicated message",
            false,
            Bounds {
                term: 1,
                append_entries: 1,
                ..with(&fresh, Times { timeouts: 1, proposals: 2, repeats: 1, ..times })
            },
        ),
    ]
}

fn with_damage(fresh: &Bounds) -> Vec<Configuration> {
    let times = Times { timeouts: 1, damages: 1, ..Times::CALM };
    let named = |name, about, quick, timeout, times| {
        let bounds = Bounds { in_flight: 2, timeout, times, ..fresh.clone() };
        Configuration { name, about, quick, bounds }
    };
    let (none, second) = (Duration::ZERO, Duration::from_secs(1));
    vec![
        named(
            "refill",
            "a damaged replica, a power cut",
            true,
            second,
            Times { crashes: 1, ..times },
        ),
        named(
            "refills",
            "two damaged replicas, an entry, a duplicated message",
            false,
            second,
            Times { damages: 2, proposals: 1, repeats: 1, ..times },
        ),
        named(
            "damaged-elections",
            "a damaged replica, two terms, an entry, a power cut",
            false,
            none,
            Times { timeouts: 2, proposals: 1, crashes: 1, ..times },
        ),
    ]
}
