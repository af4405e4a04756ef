//! Tests of the tables. The programs in `tests/c` test the API on running nodes.
//!
//! | module | contents |
//! |---|---|
//! | `generate` | what the generators of both headers share |
//! | `header` | checks that `libring.h` matches the sources |
//! | `completeness` | checks that all of `ring.h` has a typed form, and that no option is ignored |

mod completeness;
#[path = "../../../tests/generate/mod.rs"]
mod generate;
mod header;

use super::constructors::{Constructor, cluster, jobs, keys, leases, mirrors, topics};

/// The constructors, by their headings in `libring.h`.
const GROUPS: [(&str, &[&Constructor]); 6] = [
    ("Keys and transactions", keys::ROWS),
    ("Mirrored ranges", mirrors::ROWS),
    ("Leases", leases::ROWS),
    ("The cluster and requests", cluster::ROWS),
    ("Topics and procs", topics::ROWS),
    ("Job queues", jobs::ROWS),
];

fn constructors() -> impl Iterator<Item = &'static Constructor> {
    GROUPS.into_iter().flat_map(|(_, rows)| rows).copied()
}
