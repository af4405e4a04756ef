//! The format gates: each constant names a rule, and holds the format that introduced it.
//!
//! Test a gate by name, as in `version >= format::REPAIRS`, against the version that decides:
//!
//! - When applying an entry, the shard's version (`Applier::has`), so that all replicas agree.
//! - When proposing a command, the cluster version, so that every member can apply it.
//! - When sending a message that a supported release lacks, the peer's version (`Peers::decodes`).
//!
//! Formats and protocol versions share their numbers. The value of a released gate never changes.

/// The oldest format of new entries, which an existing cluster adopts without a finalization. The
/// previous release has the same floor.
pub const AUTOMATIC: u8 = 9;
/// The newest format of the previous release, to which members can return until a finalization.
pub const PREVIOUS: u8 = 11;
/// The newest format that added or changed a stored row, including the outcomes in sessions.
pub const ROWS: u8 = 12;

// Format 1, of release 0.1.0.

/// Keys and requests. Every node supports them.
pub const BASE: u8 = 1;

// Format 2, of release 0.2.0.

/// Semaphores, locks, elections, keys with a TTL and ephemeral keys.
pub const LEASES: u8 = 2;

// Format 3, of release 0.2.0.

/// Transactions, and their rows.
pub const TRANSACTIONS: u8 = 3;

// Format 4, of release 0.2.0.

/// Topics and serial procs, and their rows.
pub const TOPICS: u8 = 4;
/// The leader's wall clock follows an entry's payload.
pub const WALL_CLOCK: u8 = 4;

// Format 5, of release 0.2.0.

/// Backups, and their rows.
pub const BACKUPS: u8 = 5;

// Format 6, of release 0.3.0.

/// `KeyAction` and `Expiry`: counters, calls on many keys, and a TTL in any write.
pub const KEY_COMMANDS: u8 = 6;
/// Commands treat an expired key as absent.
pub const HIDES_EXPIRED_KEYS: u8 = 6;
/// A shard holds more than 1,048,576 keys with a TTL.
pub const MORE_EXPIRING_KEYS: u8 = 6;
/// The store may keep values in tables of their own.
pub const VALUE_TABLES: u8 = 6;
/// An acquire has a call id, by which it is withdrawn if it fails.
pub const UNDOES_ACQUIRES: u8 = 6;
/// Shared procs, and `Command::Proc`.
pub const SHARED_PROCS: u8 = 6;
/// A proc's further options, seeks, and extending a claim or failing it with a delay.
pub const PROC_CONTROL: u8 = 6;
/// `Publish`, which carries headers, a due time and a deduplication key.
pub const PUBLISH: u8 = 6;
/// The rows of scheduled records, and their cancellation.
pub const SCHEDULED_RECORDS: u8 = 6;
/// The rows of deduplication keys.
pub const DEDUPLICATION: u8 = 6;
/// A topic can be deleted.
pub const DELETES_TOPICS: u8 = 6;
/// A topic's name may contain `.` and `:`.
pub const PUNCTUATED_NAMES: u8 = 6;

// Format 7, of release 0.4.0.

/// Job queues and their schedules.
pub const QUEUES: u8 = 7;
/// A key can expire at a wall-clock time.
pub const EXPIRES_AT: u8 = 7;
/// `Op::Increment`.
pub const TRANSACTION_INCREMENTS: u8 = 7;
/// `Op::ExpectHeld`.
pub const EXPECT_HELD: u8 = 7;
/// A grant that follows a wait is provisional until its holder confirms it.
pub const PROVISIONAL_GRANTS: u8 = 7;
/// A shard stores its partitions' last changes, so that watches survive a restart.
pub const LAST_CHANGES: u8 = 7;
/// Deleted topics do not count towards their shard's limit.
pub const EVICTS_DORMANT_TOPICS: u8 = 7;
/// A retention rule for finished records.
pub const RETAINS_FINISHED: u8 = 7;
/// A scheduled record stores its deduplication key, which a cancellation can free.
pub const FREES_DEDUPE_KEYS: u8 = 7;
/// An entry appends the due records of a bounded number of topics.
pub const LIMITS_DUE_TOPICS: u8 = 7;
/// New procs add jitter to their backoff.
pub const JITTER: u8 = 7;
/// A proc stores why its last claim failed.
pub const STORES_FAILURES: u8 = 7;
/// A shared proc distinguishes the timeout of a claim from other failures.
pub const COUNTS_TIMEOUTS: u8 = 7;

// Format 8, of release 0.5.0.

/// An entry may carry an allowance, which limits its background work.
pub const ALLOWANCES: u8 = 8;
/// Progress, results, and the details of failed attempts.
pub const JOB_REPORTS: u8 = 8;
/// The refs and children of jobs.
pub const JOB_RELATIONS: u8 = 8;
/// `JobCommand::Cancel`.
pub const CANCELS_JOBS: u8 = 8;
/// `JobCommand::Defer`.
pub const DEFERS_CLAIMS: u8 = 8;
/// Retention copies active jobs too, so that they keep no finished ones on disk.
pub const COPIES_ACTIVE_JOBS: u8 = 8;
/// A copied job stores its record's time and size.
pub const MEASURES_COPIES: u8 = 8;
/// Meters keep their last start, to refund an unhandled claim and to convert to a new rate.
pub const REFUNDS_RATES: u8 = 8;
/// A seek keeps a queue's meters and the copies of its active jobs.
pub const SEEK_KEEPS_STATE: u8 = 8;
/// Destroying a queue stores the topic's end, where its successor starts.
pub const STORES_DESTROYED_END: u8 = 8;
/// A job that is due when it is added or indexed waits at once.
pub const DUE_JOBS_WAIT: u8 = 8;
/// A long retry delay has a second timer on the wall clock.
pub const WALL_CLOCK_RETRIES: u8 = 8;
/// A command on a job fails as `Locked` while a prepared transaction adds or acks the job.
pub const LOCKS_PREPARED_JOBS: u8 = 8;
/// A schedule can be rewound, and counts its missed occurrences.
pub const REWINDS_SCHEDULES: u8 = 8;

// Format 9, of release 0.6.0. It adds and changes no row.

/// New commands, queries and responses end with tagged fields.
pub const EXTENSIONS: u8 = 9;
/// The messages that finalize an upgrade.
pub const FINALIZATION: u8 = 9;
/// A data directory's marker names the format, so that earlier releases refuse it unopened.
pub const MARKS_DIRECTORY: u8 = 9;
/// An unfinished job reserves its ref in all queues of its topic.
pub const TOPIC_WIDE_REFS: u8 = 9;
/// The store may compress its tables.
pub const COMPRESSED_TABLES: u8 = 9;
/// The store may have holes, and `Body::NeedSnapshot` refills a damaged replica.
pub const REPAIRS: u8 = 9;
/// `Item::Verify` and `Message::Comparison`.
pub const COMPARISONS: u8 = 9;

// Protocol version 10, of release 0.7.0.

/// No format has this number: the release added no command, query, message or row.
pub const SKIPPED: u8 = 10;

// Format 11, of release 0.8.0.

/// The TTLs of keys and the deduplication windows count the time that their shard has missed.
pub const REAL_TIME: u8 = 11;
/// `Expiry::Evictable`, and the values of its expiry rows.
pub const EVICTION: u8 = 11;
/// `Op::IncrementWith`.
pub const EXPIRING_INCREMENTS: u8 = 11;
/// The files of a sans-IO member have a marker too, and that of a directory names this format.
pub const MARKS_FILES: u8 = 11;

// Format 12, of release 0.9.0. It is not frozen yet.

/// The markers name this format, so that 0.8.0 refuses the files unopened.
pub const MARKS_FORMAT_12: u8 = 12;
/// `Message::RollCall` and its response.
pub const ROLL_CALLS: u8 = 12;
/// `Message::Isolation`.
pub const ISOLATION_REPORTS: u8 = 12;
/// `Message::Clock`. It needs only a peer that decodes it.
pub const CLOCK_READINGS: u8 = 12;
/// A shard stores how far its latest wall time was set back, and credits no return from that.
pub const SETBACK: u8 = 12;
/// `JobQuery::Next`.
pub const TAKING: u8 = 12;
/// A returned job keeps its place.
pub const RETURNS_KEEP_PLACES: u8 = 12;
/// A job without a key waits for no later backlog after a delay or a postponement.
pub const DELAYS_KEEP_PLACES: u8 = 12;
/// A job stores that a program has received it. `JobAnswer::GrantedMarked` reports that, and needs
/// only a peer that decodes it.
pub const MARKS_DELIVERIES: u8 = 12;
/// `SemaphoreCommand::Resize`, and the earlier numbers of permits in a semaphore's row.
pub const RESIZES: u8 = 12;
/// `KeyCommand::Expire` and `Op::Expire`, and an entry's `RewriteLimit`.
pub const CHANGES_EXPIRIES: u8 = 12;
/// Eviction skips small keys while they take at most half of their budget.
pub const SPARES_SMALL_KEYS: u8 = 12;
/// `Answer::Budgeted` and `KeyAnswer::EvictableTtl`, which need only a peer that decodes them, and
/// the fields of `ExpiringAnswer`.
pub const REPORTS_BUDGETS: u8 = 12;

/// Whether `format` exists, and is not newer than `newest`.
#[must_use]
pub const fn is_known(format: u8, newest: u8) -> bool {
    BASE <= format && format <= newest && format != SKIPPED
}

/// The format of a shard's rows, given its version. A backup holds only rows, so it has this
/// format, and the release that introduced it reads the file.
#[must_use]
pub fn of_rows(version: u8) -> u8 {
    if version == WITHOUT_ROWS { WITHOUT_ROWS - 1 } else { version }
}

/// What a cluster of `format` lacks, for the notices of a pending finalization.
#[must_use]
pub const fn features_after(format: u8) -> &'static str {
    if format < PREVIOUS {
        "eviction, TTLs in real time, increments with an expiry, `expire`, `resize`, the newest \
         rules of queues and the newest safeguards against wrong clocks"
    } else {
        "`expire`, `resize`, the newest rules of queues and eviction, and the newest safeguards \
         against wrong clocks"
    }
}

/// The only format that changed no row.
const WITHOUT_ROWS: u8 = 9;
