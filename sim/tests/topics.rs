//! Topics and procs under faults. `long/topics.rs` runs generated plans.

use crate::common;

/// Replays saved plans that once failed:
///
/// - 824: while a commit waited for a lock, it used up a busy leader's capacity. This blocked the
///   transaction steps queued behind it.
/// - 10: a worker got no records from a recreated proc, although the proc had some.
#[test]
fn plans_that_failed_once_pass() {
    common::plans::every_plan_passes("topics");
}
