//! The options of operations, and the kinds of values that options and parameters have. The numbers
//! of the options are released, so a new option goes to the end of its list.

use super::draft::Place;
use super::types::LIBRING_FOREVER;
use crate::header::job::RING_UNLIMITED;

/// These are enums in the header, but a program may pass any number.
pub type libring_int_option_t = u32;
pub type libring_bytes_option_t = u32;

/// One option.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Setting {
    pub(super) number: u32,
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    #[cfg(test)]
    pub(super) doc: &'static str,
}

/// An option that a constructor accepts, and its place in that constructor's operations.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accepted {
    pub(super) setting: &'static Setting,
    pub(super) place: Place,
    /// A flag that `ring.h` needs beside the value.
    pub(super) flag: Option<Place>,
}

/// The valid values of an option or a parameter. `arguments.rs` has the C type of each parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Switch,
    Integer,
    Natural,
    /// A natural number of 32 bits.
    Count,
    /// A slot of the ring.
    Slot,
    Positive,
    /// Positive, or unlimited.
    Limit,
    Percent,
    /// Milliseconds.
    Time,
    /// A positive time.
    Period,
    /// A positive time, or forever.
    Timeout,
    /// A time, or forever.
    Wait,
    Data,
    /// Data that is not empty.
    SomeData,
    Text,
    /// Text that is not empty.
    Name,
    /// A name, or NULL if the job is named by its ref.
    JobId,
    /// Text that need not be valid UTF-8.
    Message,
    Lease,
    Job,
    Request,
    Mirror,
    Keys,
    Ops,
    /// The length of the array before it.
    Length,
}

impl Setting {
    pub(super) const fn at(&'static self, place: Place) -> Accepted {
        Accepted { setting: self, place, flag: None }
    }
}

impl Accepted {
    pub(super) const fn with(self, flag: Place) -> Self {
        Self { flag: Some(flag), ..self }
    }
}

impl Kind {
    /// Validates a number, and converts it to the unit of `ring.h`. Forever stays negative.
    pub(super) fn convert(self, number: i128) -> Result<i128, String> {
        let is_forever = number == LIBRING_FOREVER.into();
        let expected = match (self, number) {
            (Self::Limit, _) if is_forever => return Ok(RING_UNLIMITED.into()),
            (Self::Timeout | Self::Wait, _) if is_forever => return Ok(number),
            (Self::Switch, ..0 | 2..) => "0 or 1",
            (Self::Slot, 65_536..) => "0 to 65,535",
            (Self::Percent, ..0 | 101..) => "0 to 100",
            (Self::Natural | Self::Time, ..0) => "at least 0",
            (Self::Positive | Self::Period, ..1) => "at least 1",
            (Self::Wait, ..0) => "at least 0, or LIBRING_FOREVER",
            (Self::Limit | Self::Timeout, ..1) => "at least 1, or LIBRING_FOREVER",
            (Self::Percent, _) => return Ok(number * 10_000),
            (Self::Time | Self::Period | Self::Timeout | Self::Wait, _) => {
                return Ok(number * 1_000_000);
            }
            (_, _) => return Ok(number),
        };
        Err(format!("must be {expected}, not {number}"))
    }

    /// Validates bytes. `ring.h` would take an empty name or bound as "all".
    pub(super) fn check(self, bytes: &[u8]) -> Result<(), String> {
        if matches!(self, Self::SomeData | Self::Name | Self::JobId) && bytes.is_empty() {
            return Err("must not be empty".into());
        }
        if matches!(self, Self::Text | Self::Name | Self::JobId) && str::from_utf8(bytes).is_err() {
            return Err("must be UTF-8".into());
        }
        Ok(())
    }
}

macro_rules! settings {
    ($list:ident; $($(#[doc = $doc:literal])+ $name:ident: $kind:ident = $number:literal;)+) => {
        $(pub(super) const $name: &Setting = &Setting {
            number: $number,
            name: concat!("LIBRING_", stringify!($name)),
            kind: Kind::$kind,
            #[cfg(test)]
            doc: concat!($($doc),+),
        };)+
        pub(super) const $list: &[&Setting] = &[$($name),+];
    };
}

settings! {
    INT_SETTINGS;
    /// The time limit of a call. For a watch, a tail or an observer: the longest outage to
    /// tolerate.
    TIMEOUT_MS: Timeout = 1;
    /// How long to wait for a lease, for records or for a job.
    WAIT_MS: Wait = 2;
    /// The time after which a key expires, or a lease that is not renewed.
    TTL_MS: Period = 3;
    /// When a key expires, in milliseconds since 1970.
    EXPIRES_AT_MS: Positive = 4;
    /// The key ends with this node.
    EPHEMERAL: Switch = 5;
    /// The key keeps its expiry.
    KEEP_TTL: Switch = 6;
    /// Reads from any replica, so the result may be stale.
    LOCAL: Switch = 7;
    /// The maximum number of items.
    LIMIT: Positive = 8;
    /// Reads from the end to the start.
    REVERSE: Switch = 9;
    /// Watches, or waits for, the changes after this revision.
    AFTER_REVISION: Natural = 10;
    /// The first result has `started`, and a watch's `revision`.
    REPORT_START: Switch = 11;
    /// The lowest sum that a transaction allows.
    MIN: Integer = 12;
    /// The highest sum that a transaction allows.
    MAX: Integer = 13;
    /// Creates a missing semaphore with this number of permits.
    PERMITS: Positive = 14;
    /// The program renews and releases the lease, not the node.
    MANUAL_RENEWAL: Switch = 15;
    /// The request is handled at most once.
    ONCE: Switch = 16;
    /// The request is handled at most once, and has no response.
    ONE_WAY: Switch = 17;
    /// The maximum number of requests that are ready for delivery.
    BACKLOG: Positive = 18;
    /// Also lists the clients that are connected to this node.
    WITH_CLIENTS: Switch = 19;
    /// Also reports the member that is next in line, and each change of it.
    WITH_SUCCESSOR: Switch = 20;
    /// Leaves even if no majority remains, or deletes a topic with its procs.
    FORCE: Switch = 21;
    /// The delay of a record, a job or a retry.
    DELAY_MS: Time = 22;
    /// When a record or a job is due, in milliseconds since 1970.
    DUE_AT_MS: Positive = 23;
    /// How long the deduplication key is remembered.
    DEDUPE_WINDOW_MS: Period = 24;
    /// Also frees the record's deduplication key.
    FREE_DEDUPE_KEY: Switch = 25;
    /// Includes scheduled records.
    WITH_SCHEDULED: Switch = 26;
    /// Removes the records of at least this age.
    MAX_AGE_MS: Time = 27;
    /// Removes the oldest records, or evictable keys, beyond this size. For a mirror: the size at
    /// which it ends.
    MAX_BYTES: Natural = 28;
    /// Removes the oldest records beyond this number.
    MAX_RECORDS: Natural = 29;
    /// The longest delay of a removal.
    INTERVAL_MS: Period = 30;
    /// Removes only records that procs have finished.
    ONLY_FINISHED: Switch = 31;
    /// The proc has many open claims.
    SHARED: Switch = 32;
    /// The proc has one open claim at a time.
    SERIAL: Switch = 33;
    /// Does not create a missing proc.
    MUST_EXIST: Switch = 34;
    /// The number of failed claims after which the proc's policy applies.
    MAX_RECLAIMS: Positive = 35;
    /// The policy: the proc delivers the records again.
    CONTINUE_ON_FAILURE: Switch = 36;
    /// The policy: the proc is disabled.
    DISABLE_ON_FAILURE: Switch = 37;
    /// The time after which an open claim fails.
    RECLAIM_TIMEOUT_MS: Timeout = 38;
    /// The maximum number of records in the open claims of a shared proc.
    MAX_PENDING: Positive = 39;
    /// The delay of the first retry. It doubles with each failure.
    BACKOFF_MIN_MS: Time = 40;
    /// The longest delay of a retry.
    BACKOFF_MAX_MS: Time = 41;
    /// Treats a disabled proc as empty.
    SKIP_DISABLED: Switch = 42;
    /// The number of claims to fetch in advance.
    PREFETCH: Natural = 43;
    /// The time after which a running job is cancelled.
    MAX_RUN_TIME_MS: Timeout = 44;
    /// The time after a stop at which running jobs are cancelled.
    STOP_WITHIN_MS: Time = 45;
    /// The next attempt waits up to 1 minute for the outcome of one that ran too long.
    WAIT_FOR_CANCELLED: Switch = 46;
    /// The job is dead at once.
    PERMANENT: Switch = 47;
    /// The priority of a job, -5 to 5.
    PRIORITY: Integer = 48;
    /// The number of failures after which a job is dead.
    ATTEMPTS: Limit = 49;
    /// The largest part by which a backoff is shortened.
    JITTER_PERCENT: Percent = 50;
    /// The time after which the attempt of a silent worker fails.
    STALL_TIMEOUT_MS: Period = 51;
    /// The maximum number of running jobs over all workers.
    MAX_RUNNING: Positive = 52;
    /// The maximum number of starts in a period.
    RATE_LIMIT: Limit = 53;
    /// That period.
    RATE_PER_MS: Period = 54;
    /// The maximum number of starts at one moment.
    RATE_BURST: Positive = 55;
    /// The maximum number of running jobs of a key.
    KEY_CONCURRENCY: Positive = 56;
    /// As LIBRING_RATE_LIMIT, for the jobs of a key.
    KEY_RATE_LIMIT: Limit = 57;
    /// As LIBRING_RATE_PER_MS, for the jobs of a key.
    KEY_RATE_PER_MS: Period = 58;
    /// As LIBRING_RATE_BURST, for the jobs of a key.
    KEY_RATE_BURST: Positive = 59;
    /// How long a dead job is kept.
    KEEP_DEAD_MS: Time = 60;
    /// How long a completed job is kept.
    KEEP_COMPLETED_MS: Time = 61;
    /// The interval of a schedule.
    EVERY_MS: Period = 62;
    /// The schedule adds a job even if its last job is unfinished.
    OVERLAP: Switch = 63;
    /// A transient error, such as an outage, becomes RING_NOT_FOUND after 100 ms.
    SKIP_TRANSIENT: Switch = 64;
    /// The staleness beyond which the reads of a mirror fail, at least 1 s.
    MAX_STALENESS_MS: Period = 65;
    /// The jobs go on to another scheduler: none runs alone, and an outage cancels none.
    BRIDGE: Switch = 66;
    /// The key must have this revision, or the call fails with RING_CONFLICT.
    IF_REVISION: Positive = 67;
}

settings! {
    BYTES_SETTINGS;
    /// Only the keys or names that begin with these bytes.
    PREFIX: Data = 1001;
    /// The first key of a range.
    FROM: Data = 1002;
    /// The key before which a range ends.
    TO: SomeData = 1003;
    /// Continues a list with the `cursor` of its last page.
    CURSOR: Data = 1004;
    /// The name of a lease's holder. Use it for one lease at a time.
    HOLDER: SomeData = 1005;
    /// Data that other nodes can read about the holder.
    HOLDER_VALUE: Data = 1006;
    /// Adds nothing if the topic or queue remembers this key.
    DEDUPE_KEY: SomeData = 1007;
    /// The first record of a range.
    FIRST_ID: Name = 1008;
    /// The record after which a range begins.
    AFTER_ID: Name = 1009;
    /// The last record of a range.
    LAST_ID: Name = 1010;
    /// The record before which a range ends.
    BEFORE_ID: Name = 1011;
    /// The start: ">" for the first record, "$>" for the next commit, or after an id.
    OFFSET: Name = 1012;
    /// Only this topic.
    TOPIC: Name = 1013;
    /// The proc of a queue or of dead letters. A wait takes several.
    PROC: Name = 1014;
    /// The policy: failed records move to this topic.
    DEAD_LETTER: Name = 1015;
    /// A further topic to process. May be repeated.
    INPUT_TOPIC: Name = 1016;
    /// The topic that receives the records. A processor takes several.
    OUTPUT_TOPIC: Name = 1017;
    /// A record for a processor's output topics. May be repeated.
    OUTPUT: Data = 1018;
    /// The key of a job.
    JOB_KEY: SomeData = 1019;
    /// Only the jobs in this state.
    JOB_STATE: Name = 1020;
    /// The cron expression of a schedule.
    CRON: Name = 1021;
    /// The IANA time zone of that expression.
    TIME_ZONE: Name = 1022;
    /// A job's ref. Pass NULL for any `id`.
    JOB_REF: SomeData = 1023;
    /// The type of a failure.
    ERROR_TYPE: Data = 1024;
    /// Its stack.
    STACK: Data = 1025;
}

/// Stands for libring_set_header() among the options of a constructor.
pub(super) const HEADER: &Setting = &Setting {
    number: 0,
    name: "libring_set_header",
    kind: Kind::Data,
    #[cfg(test)]
    doc: "",
};

/// An operation has at most one option of each of these groups.
pub(super) const ALTERNATIVES: &[&[&Setting]] = &[
    &[TTL_MS, EXPIRES_AT_MS, EPHEMERAL, KEEP_TTL],
    &[DELAY_MS, DUE_AT_MS, PERMANENT],
    &[PREFIX, FROM],
    &[PREFIX, TO],
    &[FIRST_ID, AFTER_ID],
    &[LAST_ID, BEFORE_ID],
    &[SHARED, SERIAL],
    &[MUST_EXIST, OFFSET],
    &[CONTINUE_ON_FAILURE, DISABLE_ON_FAILURE, DEAD_LETTER],
    &[CRON, EVERY_MS],
    &[DEDUPE_KEY, JOB_REF],
];

/// The first option of each pair needs the second.
pub(super) const PREREQUISITES: &[[&Setting; 2]] = &[
    [DEDUPE_WINDOW_MS, DEDUPE_KEY],
    [BACKOFF_MIN_MS, BACKOFF_MAX_MS],
    [BACKOFF_MAX_MS, BACKOFF_MIN_MS],
    [RATE_PER_MS, RATE_LIMIT],
    [RATE_BURST, RATE_PER_MS],
    [KEY_RATE_PER_MS, KEY_RATE_LIMIT],
    [KEY_RATE_BURST, KEY_RATE_PER_MS],
    [TIME_ZONE, CRON],
];
