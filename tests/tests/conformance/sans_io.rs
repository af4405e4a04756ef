//! The suite on a sans-IO member and on sans-IO clients.
//!
//! Later cases depend on the calls that need a node, so an ordinary client in a second driver makes
//! those. The constants below list them. Any other refusal fails the test, and so does a listed
//! call that is accepted or never occurs.

use std::collections::BTreeSet;

use tests::ports::Ports;

use super::{CALLS, Driver, c, c_command, check_calls};

#[test]
fn c_without_io_answers_as_all_do() {
    let Some((dir, command)) = c("c_without_io_answers_as_all_do", "sans-io") else { return };
    let mut drivers = Drivers {
        sans_io: Driver::start(command),
        ordinary: Driver::start(c_command(dir.path(), "loop")),
        restored_port: Ports::reserve(1),
        unused: [UNSUPPORTED, BACKUPS, TAKEN].concat().into_iter().collect(),
    };
    for omitted in OMITTED {
        assert_eq!(CALLS.lines().filter(|line| line == omitted).count(), 1, "{omitted}");
    }
    check_calls("C, sans-IO", OMITTED, |call| drivers.call(call));
    assert!(drivers.unused.is_empty(), "needless exceptions: {:?}", drivers.unused);
    drivers.sans_io.end();
    drivers.ordinary.end();
}

struct Drivers {
    sans_io: Driver,
    ordinary: Driver,
    restored_port: Ports,
    /// The exceptions that no call has needed so far.
    unused: BTreeSet<&'static str>,
}

impl Drivers {
    fn call(&mut self, call: &str) -> String {
        if let Some(entry) = find(BACKUPS, call).or_else(|| find(TAKEN, call)) {
            self.unused.remove(entry);
            return self.ordinary.call(call);
        }
        if let Some(entry) = find(UNSUPPORTED, call) {
            let response = self.sans_io.call(call);
            if response == "failed invalid" {
                return response; // Arguments are checked first.
            }
            assert_eq!(response, "failed unsupported", "{call} is listed in UNSUPPORTED");
            self.unused.remove(entry);
            return self.ordinary.call(&call.replace(" on=d", " on=c"));
        }
        if call.starts_with("open on=r ") {
            // Only a node opens a restored directory, so a sans-IO client of it makes the calls.
            let address = self.restored_port.address(0);
            self.prepare(&format!("{call} listen={address}"));
            return self.sans_io.call(&format!("open on=r client=true join={address}"));
        }
        if find(&["open on=c", "close on=c", "close on=r"], call).is_some() {
            self.prepare(call);
        }
        self.sans_io.call(call)
    }

    /// Opens or closes an ordinary node.
    fn prepare(&mut self, call: &str) {
        let response = self.ordinary.call(call);
        assert!(response.starts_with("ok"), "{call}: {response}");
    }
}

/// Finds the entry that consists of the first words of `call`.
fn find(entries: &[&'static str], call: &str) -> Option<&'static str> {
    entries.iter().copied().find(|entry| format!("{call} ").starts_with(&format!("{entry} ")))
}

/// The calls that `docs/reference/sans-io.md` reserves for nodes.
const UNSUPPORTED: &[&str] = &[
    "metrics",
    "verdict",
    // Worker loops and subscriptions.
    "processor",
    "work",
    "worker_ended",
    "subscribe",
    // Calls of several steps.
    "delete_range",
    "clear",
    "replay",
    "wait_until_ready",
    "topic_delete on=d topic=jobs force=true",
    // Calls across shards.
    "partitions",
    "contended",
    "topics",
    "procs",
    "find_proc",
    "wait_for_procs",
    "gc on=c age_ms=3600000",
    "gc on=c count=3",
    // Queues.
    "job_get",
    "jobs",
    "job_retry",
    "job_retry_dead",
    "job_remove",
    "job_cancel",
    "job_wait",
    "job_children",
    "take",
    "queues",
    "queue_configure",
    "queue_status",
    "queue_pause",
    "queue_resume",
    "queue_clear",
    "queue_wait",
    "queue_destroy",
    "queue_keys",
    "key_configure",
    "key_pause",
    "key_resume",
    "key_reset",
    "schedule_set",
    "schedule_remove",
    "schedules",
];

/// No function for backups takes a sans-IO member.
const BACKUPS: &[&str] = &[
    "backup",
    "check_backup",
    "list_backup",
    "restore",
    "restore_partition",
    "restore_merging",
    "recover",
];

/// Only the ordinary client has taken jobs.
const TAKEN: &[&str] = &["taken_held", "taken_complete", "taken_fail", "taken_release"];

/// The lines that do not apply to a sans-IO member.
const OMITTED: &[&str] = &[
    // `sans_calls.c` checks that byte streams are refused.
    "handle on=d route=stream does=stream => ok",
    "stream on=c key=$mine route=stream up=hello => ok down=HELLO",
    "stream on=d key=ada route=stream up=hello => ok down=HELLO",
    // Freeing a member is a crash. `sans_calls.c` checks that its ephemeral keys then expire.
    "get on=c in=services key=web => ok",
    // A freed member takes no calls.
    "get on=c in=users key=ada => failed closed",
];
