//! The table of operations: what each accepts, its reader, and how error messages name it. The
//! packages read it through `ring_op_info`.

use libring::raw::Operation;

use self::Field::*;
use super::input::{Input, Read};
use super::job::{read as job, take};
use super::loops::Loop;
use super::options::KEY_FLAGS;
use super::request::read as request;
use super::topic::{read as topic, work};
use super::{Command, cluster, keys, mirror, semaphore, transaction};
use crate::error::Fault;
use crate::header::args::*;
use crate::header::job::*;
use crate::header::keys::*;
use crate::header::mirror::*;
use crate::header::topic::*;
use crate::header::types::*;
use crate::header::work::*;

/// One operation.
#[derive(Clone, Copy)]
pub(crate) struct Row {
    code: u16,
    pub(super) symbol: &'static str,
    name: &'static str,
    /// The words between the name and the subject.
    link: &'static str,
    /// The name and the link.
    prefix: &'static str,
    result: u32,
    flags: u16,
    more_flags: u32,
    fields: &'static [Field],
    /// The tagged arguments.
    pub(super) args: &'static [u32],
    pub(super) reader: Reader,
}

type Reader = fn(&mut Input<'_>) -> Read;

/// A field of `ring_op_t` that is refused unless the operation's row lists it. Operations ignore
/// the other fields that they do not use, except for the conditions of a write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
    Lease,
    Steps,
    Code,
    WriteOptions,
    Keys,
    Amount,
    Logs,
    Procs,
    ProcOptions,
    Ahead,
    Dedupe,
    Wait,
}

impl Row {
    pub(crate) fn of(code: u16) -> Option<&'static Self> {
        ROWS.get(usize::from(code).checked_sub(1)?).filter(|row| row.code == code)
    }

    pub(crate) fn info(&self) -> ring_op_info_t {
        let [symbol, name, link] =
            [self.symbol, self.name, self.link].map(|text| ring_bytes_t::lend(text.as_bytes()));
        let (flags, more_flags, result) = (self.flags.into(), self.more_flags, self.result);
        ring_op_info_t { symbol, name, link, flags, more_flags, result, reserved: 0 }
    }

    /// The operation's name for error messages.
    pub(super) fn operation(&self, subject: impl AsRef<[u8]>) -> Operation {
        match self.link {
            "" => Operation::new(self.name),
            _ => Operation::on(self.prefix, subject),
        }
    }

    /// Whether the operation has steps or jobs, to which the `index` of an argument refers.
    pub(super) fn has_elements(&self) -> bool {
        matches!(self.code, RING_OP_TRANSACT | RING_OP_JOB_ADD)
    }

    /// Returns an error if the host has set a flag or a field that the operation would ignore.
    pub(super) fn check(&self, op: &ring_op_t) -> Result<(), Fault> {
        let flags = u32::from(op.flags & !self.flags);
        for (what, unknown) in [("flags", flags), ("more_flags", op.more_flags & !self.more_flags)]
        {
            if unknown != 0 {
                return Err(Fault::invalid(format!("op {}: unknown {what} {unknown:#x}", op.op)));
            }
        }
        let fields = [
            (Lease, "lease_ns", op.lease_ns != 0),
            (Steps, "steps", op.n_steps != 0),
            (Code, "code", op.code != 0),
            (WriteOptions, "write_options", op.n_write_options != 0),
            (Keys, "keys", op.n_keys != 0),
            (Amount, "amount", op.amount != 0),
            (Logs, "logs", op.n_logs != 0),
            (Procs, "procs", op.n_procs != 0),
            (ProcOptions, "proc_options", op.n_proc_options != 0),
            (Ahead, "ahead", op.ahead != 0),
            (Dedupe, "dedupe", op.dedupe.len != 0),
            (Wait, "wait_ns", op.wait_ns != 0),
        ];
        match fields.iter().find(|(field, _, is_set)| *is_set && !self.fields.contains(field)) {
            Some((field, name, _)) => Err(only_with(name, |row| row.fields.contains(field))),
            None => Ok(()),
        }
    }

    const fn flags(self, flags: u16) -> Self {
        Self { flags, ..self }
    }

    const fn more_flags(self, more_flags: u32) -> Self {
        Self { more_flags, ..self }
    }

    const fn fields(self, fields: &'static [Field]) -> Self {
        Self { fields, ..self }
    }

    const fn args(self, args: &'static [u32]) -> Self {
        Self { args, ..self }
    }
}

/// The error for a field or an argument that only some other operations accept.
pub(super) fn only_with(name: &str, accepts: impl Fn(&Row) -> bool) -> Fault {
    let symbols: Vec<&str> = ROWS.iter().filter(|row| accepts(row)).map(|row| row.symbol).collect();
    Fault::invalid(format!("{name}: only with {}", symbols.join(", ")))
}

macro_rules! row {
    ($code:ident, $name:literal, $link:literal, $result:ident, $reader:expr) => {
        Row {
            code: $code,
            symbol: stringify!($code),
            name: $name,
            link: $link,
            prefix: concat!($name, " ", $link),
            result: $result,
            flags: 0,
            more_flags: 0,
            fields: &[],
            args: &[],
            reader: $reader,
        }
    };
}

#[cfg(feature = "test-ops")]
impl Row {
    pub(super) const fn of_test(reader: Reader) -> Self {
        const TEST: u16 = 0;
        row!(TEST, "test", "", RING_RESULT_BYTES, reader)
    }
}

const BY_ANY: u32 = RING_BY_AGE | RING_BY_BYTES | RING_BY_COUNT;
const BUDGET: &[u32] = &[RING_ARG_MAX_BYTES];
const ONE_JOB: &[u32] = &[RING_ARG_PROC, RING_ARG_REF];

/// In the order of the codes.
const ROWS: &[Row] = &[
    row!(RING_OP_GET, "get", "in", RING_RESULT_BYTES, keys::get).flags(RING_LOCAL),
    row!(RING_OP_PUT, "put", "in", RING_RESULT_NUMBERS, keys::put)
        .more_flags(KEY_FLAGS)
        .fields(&[Lease, WriteOptions])
        .args(BUDGET),
    row!(RING_OP_DELETE, "delete", "in", RING_RESULT_NUMBERS, keys::delete),
    row!(RING_OP_CAS, "compare-and-set", "in", RING_RESULT_NUMBERS, keys::compare_and_set)
        .flags(RING_IF_VALUE | RING_REMOVE)
        .more_flags(KEY_FLAGS)
        .fields(&[Lease, WriteOptions])
        .args(BUDGET),
    row!(RING_OP_BATCH, "batch", "in", RING_RESULT_NUMBERS, keys::batch)
        .fields(&[WriteOptions])
        .args(BUDGET),
    row!(RING_OP_SCAN, "scan", "of", RING_RESULT_EVENTS, keys::scan)
        .flags(RING_PREFIX | RING_REVERSE | RING_LOCAL),
    row!(RING_OP_STATUS, "status", "", RING_RESULT_JSON, cluster::status),
    row!(RING_OP_OWNERS, "owners", "of key", RING_RESULT_PACKED, cluster::owners),
    row!(RING_OP_MEMBERS, "list of members", "", RING_RESULT_JSON, cluster::members)
        .flags(RING_WITH_CLIENTS),
    row!(RING_OP_LEAVE, "leave", "", RING_RESULT_JSON, cluster::leave).flags(RING_FORCE),
    row!(RING_OP_REQUEST, "request", "to route", RING_RESULT_PACKED, request::request)
        .flags(RING_TO_MEMBER | RING_TO_LEADER | RING_ONE_WAY | RING_ONCE | RING_STREAMS),
    row!(RING_OP_HANDLE, "handler", "of route", RING_RESULT_EVENTS, request::handle)
        .flags(RING_REST),
    row!(RING_OP_RESPOND, "response to a request", "", RING_RESULT_NUMBERS, request::respond)
        .flags(RING_ERROR)
        .fields(&[Code]),
    row!(RING_OP_WATCH, "watch", "of", RING_RESULT_EVENTS, keys::watch)
        .flags(RING_PREFIX | RING_AFTER),
    row!(RING_OP_TRACK, "track", "of key", RING_RESULT_NUMBERS, request::track).flags(RING_NEXT),
    row!(RING_OP_REPLICA, "replica", "of key", RING_RESULT_NUMBERS, request::replica),
    row!(RING_OP_INFO, "info", "of", RING_RESULT_JSON, keys::info),
    row!(RING_OP_METRICS, "metrics", "", RING_RESULT_BYTES, |_| Ok(Command::Metrics)),
    row!(RING_OP_JOIN, "join", "", RING_RESULT_NUMBERS, cluster::join),
    row!(RING_OP_SERVE, "serve", "", RING_RESULT_NUMBERS, |_| Ok(Command::Serve)),
    row!(RING_OP_ACQUIRE, "acquire", "of", RING_RESULT_BYTES, semaphore::acquire)
        .more_flags(RING_EXCLUSIVE | RING_SHARED | RING_LEAD | RING_TRY | RING_BY_HAND)
        .fields(&[Lease]),
    row!(RING_OP_RENEW, "renew", "of a lease on", RING_RESULT_BYTES, semaphore::renew)
        .fields(&[Lease]),
    row!(RING_OP_RELEASE, "release", "of a lease on", RING_RESULT_NUMBERS, semaphore::release),
    row!(RING_OP_CREATE, "create", "of semaphore", RING_RESULT_NUMBERS, semaphore::create),
    row!(RING_OP_DESTROY, "destroy", "of semaphore", RING_RESULT_NUMBERS, semaphore::destroy),
    row!(RING_OP_HOLDERS, "read of the holders", "of", RING_RESULT_JSON, semaphore::holders),
    row!(RING_OP_OBSERVE, "observe", "of election", RING_RESULT_EVENTS, semaphore::observe),
    row!(RING_OP_TRANSACT, "transaction", "on", RING_RESULT_PACKED, transaction::read)
        .fields(&[Steps, WriteOptions])
        .args(&[
            RING_ARG_AMOUNT,
            RING_ARG_MIN,
            RING_ARG_MAX,
            RING_ARG_MAX_BYTES,
            RING_ARG_KEY,
            RING_ARG_PRIORITY,
            RING_ARG_PROC,
            RING_ARG_REF,
            RING_ARG_CHILDREN,
        ]),
    row!(RING_OP_COMMIT, "commit", "to topic", RING_RESULT_PACKED, topic::commit)
        .fields(&[WriteOptions, Logs, Dedupe])
        .args(&[RING_ARG_CANCELLED]),
    row!(RING_OP_RANGE, "range", "of topic", RING_RESULT_EVENTS, topic::range)
        .flags(RING_REVERSE)
        .more_flags(RING_SKIP_START | RING_SKIP_END | RING_WITH_HEADERS),
    row!(RING_OP_TAIL, "tail", "of topic", RING_RESULT_EVENTS, topic::tail)
        .more_flags(RING_WITH_HEADERS),
    row!(RING_OP_TOPICS, "info", "of topic", RING_RESULT_JSON, topic::topics)
        .args(&[RING_ARG_SCHEDULED]),
    row!(RING_OP_GC, "gc", "of topic", RING_RESULT_NUMBERS, topic::gc).more_flags(BY_ANY),
    row!(RING_OP_RETAIN, "retain", "of topic", RING_RESULT_NUMBERS, topic::retain)
        .more_flags(BY_ANY)
        .fields(&[Wait])
        .args(&[RING_ARG_FINISHED]),
    row!(RING_OP_PROC_CREATE, "create", "of proc", RING_RESULT_NUMBERS, topic::create)
        .fields(&[Procs, ProcOptions]),
    row!(RING_OP_SUBSCRIBE, "subscribe", "to topic", RING_RESULT_BYTES, topic::subscribe)
        .fields(&[Procs, ProcOptions]),
    row!(RING_OP_CLAIM, "claim", "from proc", RING_RESULT_PACKED, topic::claim)
        .more_flags(RING_SKIP_DISABLED | RING_WITH_HEADERS)
        .fields(&[Procs, ProcOptions, Ahead, Wait])
        .args(&[RING_ARG_SKIP_TRANSIENT]),
    row!(RING_OP_ACK, "ack", "of claim", RING_RESULT_PACKED, topic::commit)
        .fields(&[WriteOptions, Logs]),
    row!(RING_OP_RECLAIM, "reclaim", "of claim", RING_RESULT_NUMBERS, topic::reclaim)
        .more_flags(RING_DELAYED)
        .fields(&[Wait]),
    row!(RING_OP_GIVE_BACK, "give-back", "of claim", RING_RESULT_NUMBERS, topic::release),
    row!(RING_OP_PROC_INSPECT, "inspect", "of proc", RING_RESULT_JSON, topic::inspect),
    row!(RING_OP_PROC_DISABLE, "disable", "of proc", RING_RESULT_NUMBERS, topic::disable),
    row!(RING_OP_PROC_RESUME, "resume", "of proc", RING_RESULT_NUMBERS, topic::resume),
    row!(RING_OP_PROC_DESTROY, "destroy", "of proc", RING_RESULT_NUMBERS, topic::destroy),
    row!(RING_OP_PROCS, "list of procs", "of topic", RING_RESULT_JSON, topic::procs),
    row!(RING_OP_WAIT_FOR_PROCS, "wait", "for proc", RING_RESULT_NUMBERS, topic::wait)
        .fields(&[Procs]),
    row!(
        RING_OP_REPLICATION,
        "read of the number of replicas",
        "",
        RING_RESULT_NUMBERS,
        cluster::replication
    ),
    row!(
        RING_OP_SET_REPLICATION,
        "change of the number of replicas",
        "",
        RING_RESULT_NUMBERS,
        cluster::set_replication
    ),
    row!(RING_OP_CLUSTER_ID, "id of the cluster", "", RING_RESULT_NUMBERS, cluster::id),
    row!(RING_OP_SLOT_OWNERS, "owners of a slot", "", RING_RESULT_PACKED, cluster::slot_owners),
    row!(RING_OP_UNSCHEDULE, "cancel", "in topic", RING_RESULT_NUMBERS, topic::unschedule)
        .args(&[RING_ARG_FREE_KEY]),
    row!(
        RING_OP_SCHEDULED,
        "read of the schedule",
        "of topic",
        RING_RESULT_NUMBERS,
        topic::scheduled
    ),
    row!(RING_OP_TOPIC_DELETE, "delete", "of topic", RING_RESULT_NUMBERS, topic::delete)
        .flags(RING_FORCE),
    row!(RING_OP_REPLAY, "replay", "of topic", RING_RESULT_NUMBERS, topic::replay)
        .args(&[RING_ARG_PROC]),
    row!(RING_OP_EXTEND, "extend", "of claim", RING_RESULT_NUMBERS, topic::extend).fields(&[Lease]),
    row!(RING_OP_PROC_UPDATE, "update", "of proc", RING_RESULT_NUMBERS, topic::update)
        .fields(&[Procs, ProcOptions]),
    row!(RING_OP_PROC_SEEK, "seek", "of proc", RING_RESULT_NUMBERS, topic::seek),
    row!(RING_OP_TTL, "ttl", "in", RING_RESULT_NUMBERS, keys::ttl),
    row!(RING_OP_INCREMENT, "increment", "in", RING_RESULT_BYTES, keys::increment)
        .more_flags(RING_WHILE_UP)
        .fields(&[Lease, WriteOptions, Amount])
        .args(BUDGET),
    row!(RING_OP_GET_MANY, "get of many keys", "in", RING_RESULT_PACKED, keys::get_many)
        .fields(&[Keys]),
    row!(RING_OP_DELETE_RANGE, "delete of a range", "in", RING_RESULT_NUMBERS, keys::delete_range)
        .flags(RING_PREFIX),
    row!(
        RING_OP_PARTITIONS,
        "list of partitions",
        "with prefix",
        RING_RESULT_JSON,
        keys::partitions
    ),
    row!(RING_OP_DRAIN, "drain", "", RING_RESULT_NUMBERS, |_| Ok(Command::Drain)),
    row!(RING_OP_WORK, "processor", "for proc", RING_RESULT_EVENTS, topic::work)
        .fields(&[Procs, ProcOptions])
        .args(&[
            RING_ARG_FROM,
            RING_ARG_TO,
            RING_ARG_CONCURRENCY,
            RING_ARG_MAX_RUN_TIME,
            RING_ARG_WAIT_FOR_CANCELLED,
        ]),
    row!(RING_OP_WORK_STOP, "stop of a processor", "", RING_RESULT_NUMBERS, work::read_stop)
        .args(&[RING_ARG_STOP_WITHIN]),
    row!(RING_OP_RUN_BEGIN, "start of a run", "", RING_RESULT_NUMBERS, work::read_begin),
    row!(RING_OP_RUN_FINISH, "end of a run", "", RING_RESULT_NUMBERS, work::read_finish).args(&[
        RING_ARG_OUTPUT,
        RING_ARG_ERROR,
        RING_ARG_DELAY,
        RING_ARG_RELEASE,
        RING_ARG_PERMANENT,
        RING_ARG_POSTPONE,
        RING_ARG_DISK_FULL,
        RING_ARG_ERROR_TYPE,
        RING_ARG_STACK,
        RING_ARG_UNRECEIVED,
    ]),
    row!(RING_OP_PROC_APPLY, "update", "of proc", RING_RESULT_JSON, topic::apply)
        .fields(&[Procs, ProcOptions]),
    row!(RING_OP_JOB_ADD, "add", "to queue", RING_RESULT_PACKED, job::add)
        .fields(&[WriteOptions, Logs, Dedupe])
        .args(&[RING_ARG_PROC, RING_ARG_KEY, RING_ARG_PRIORITY, RING_ARG_REF, RING_ARG_CHILDREN]),
    row!(RING_OP_JOB_GET, "get of a job", "in queue", RING_RESULT_PACKED, job::get).args(ONE_JOB),
    row!(RING_OP_JOB_LIST, "list of jobs", "in queue", RING_RESULT_PACKED, job::jobs).args(&[
        RING_ARG_PROC,
        RING_ARG_STATE,
        RING_ARG_KEY,
    ]),
    row!(RING_OP_JOB_RETRY, "retry of a job", "in queue", RING_RESULT_NUMBERS, job::retry)
        .args(ONE_JOB),
    row!(RING_OP_JOB_REMOVE, "removal of a job", "from queue", RING_RESULT_NUMBERS, job::remove)
        .args(ONE_JOB),
    row!(
        RING_OP_JOB_RETRY_DEAD,
        "retry of the dead jobs",
        "in queue",
        RING_RESULT_NUMBERS,
        job::retry_dead
    )
    .args(&[RING_ARG_PROC]),
    row!(RING_OP_QUEUE_CONFIGURE, "configuration", "of queue", RING_RESULT_NUMBERS, job::configure)
        .args(&[
            RING_ARG_PROC,
            RING_ARG_ATTEMPTS,
            RING_ARG_BACKOFF_MIN,
            RING_ARG_BACKOFF_MAX,
            RING_ARG_JITTER,
            RING_ARG_STALL_TIMEOUT,
            RING_ARG_MAX_RUNNING,
            RING_ARG_RATE_LIMIT,
            RING_ARG_RATE_PER,
            RING_ARG_RATE_BURST,
            RING_ARG_KEY_CONCURRENCY,
            RING_ARG_KEY_RATE_LIMIT,
            RING_ARG_KEY_RATE_PER,
            RING_ARG_KEY_RATE_BURST,
            RING_ARG_KEEP_DEAD,
            RING_ARG_KEEP_COMPLETED,
        ]),
    row!(RING_OP_QUEUE_STATUS, "status", "of queue", RING_RESULT_JSON, job::status)
        .args(&[RING_ARG_PROC]),
    row!(RING_OP_QUEUE_LIST, "list of queues", "", RING_RESULT_JSON, job::queues),
    row!(RING_OP_QUEUE_PAUSE, "pause", "of queue", RING_RESULT_NUMBERS, job::pause)
        .args(&[RING_ARG_PROC]),
    row!(RING_OP_QUEUE_RESUME, "resume", "of queue", RING_RESULT_NUMBERS, job::resume)
        .args(&[RING_ARG_PROC]),
    row!(RING_OP_QUEUE_CLEAR, "clear", "of queue", RING_RESULT_NUMBERS, job::clear)
        .args(&[RING_ARG_PROC]),
    row!(RING_OP_QUEUE_DESTROY, "destroy", "of queue", RING_RESULT_NUMBERS, job::destroy)
        .args(&[RING_ARG_PROC]),
    row!(RING_OP_QUEUE_WORK, "worker", "of queue", RING_RESULT_EVENTS, job::work).args(&[
        RING_ARG_PROC,
        RING_ARG_CONCURRENCY,
        RING_ARG_MAX_RUN_TIME,
        RING_ARG_WAIT_FOR_CANCELLED,
        RING_ARG_BRIDGE,
    ]),
    row!(RING_OP_QUEUE_KEYS, "list of keys", "in queue", RING_RESULT_PACKED, job::keys)
        .args(&[RING_ARG_PROC]),
    row!(
        RING_OP_QUEUE_KEY_CONFIGURE,
        "configuration of a key",
        "in queue",
        RING_RESULT_NUMBERS,
        job::configure_key
    )
    .args(&[
        RING_ARG_PROC,
        RING_ARG_KEY_CONCURRENCY,
        RING_ARG_KEY_RATE_LIMIT,
        RING_ARG_KEY_RATE_PER,
        RING_ARG_KEY_RATE_BURST,
    ]),
    row!(
        RING_OP_QUEUE_KEY_PAUSE,
        "pause of a key",
        "in queue",
        RING_RESULT_NUMBERS,
        job::pause_key
    )
    .args(&[RING_ARG_PROC]),
    row!(
        RING_OP_QUEUE_KEY_RESUME,
        "resume of a key",
        "in queue",
        RING_RESULT_NUMBERS,
        job::resume_key
    )
    .args(&[RING_ARG_PROC]),
    row!(
        RING_OP_QUEUE_KEY_RESET,
        "reset of a key",
        "in queue",
        RING_RESULT_NUMBERS,
        job::reset_key
    )
    .args(&[RING_ARG_PROC]),
    row!(RING_OP_SCHEDULE_SET, "schedule", "in queue", RING_RESULT_NUMBERS, job::set_schedule)
        .args(&[
            RING_ARG_PROC,
            RING_ARG_CRON,
            RING_ARG_TIME_ZONE,
            RING_ARG_EVERY,
            RING_ARG_KEY,
            RING_ARG_PRIORITY,
            RING_ARG_OVERLAP,
        ]),
    row!(
        RING_OP_SCHEDULE_REMOVE,
        "removal of a schedule",
        "from queue",
        RING_RESULT_NUMBERS,
        job::remove_schedule
    )
    .args(&[RING_ARG_PROC]),
    row!(
        RING_OP_SCHEDULE_LIST,
        "list of schedules",
        "in queue",
        RING_RESULT_PACKED,
        job::schedules
    )
    .args(&[RING_ARG_PROC]),
    row!(RING_OP_QUEUE_WAIT, "wait", "for queue", RING_RESULT_NUMBERS, job::wait)
        .args(&[RING_ARG_PROC]),
    row!(RING_OP_JOB_CANCEL, "cancellation of a job", "in queue", RING_RESULT_NUMBERS, job::cancel)
        .args(ONE_JOB),
    row!(RING_OP_JOB_WAIT, "wait for a job", "in queue", RING_RESULT_PACKED, job::wait_for_job)
        .args(ONE_JOB),
    row!(RING_OP_JOB_CHILDREN, "list of children", "in queue", RING_RESULT_PACKED, job::children)
        .args(ONE_JOB),
    row!(RING_OP_JOB_STAGE_RESULT, "result of a job", "", RING_RESULT_NUMBERS, job::stage_result)
        .args(&[RING_ARG_ELAPSED]),
    row!(
        RING_OP_FINALIZE_UPGRADE,
        "finalization of the upgrade",
        "",
        RING_RESULT_NUMBERS,
        cluster::finalize
    ),
    row!(RING_OP_MIRROR_OPEN, "mirror", "of", RING_RESULT_NUMBERS, mirror::open)
        .flags(RING_PREFIX)
        .args(&[RING_ARG_MAX_BYTES, RING_ARG_MAX_STALENESS]),
    row!(RING_OP_MIRROR_REFRESH, "refresh of a mirror", "", RING_RESULT_NUMBERS, mirror::refresh),
    row!(
        RING_OP_MIRROR_CHANGED,
        "wait for a change of a mirror",
        "",
        RING_RESULT_NUMBERS,
        mirror::changed
    )
    .flags(RING_AFTER),
    row!(
        RING_OP_WAIT_UNTIL_READY,
        "wait until the node is ready",
        "",
        RING_RESULT_NUMBERS,
        |_| Ok(Command::Loop(Loop::UntilReady))
    ),
    row!(
        RING_OP_QUEUE_WORK_CONCURRENCY,
        "change of a concurrency",
        "",
        RING_RESULT_NUMBERS,
        work::read_concurrency
    ),
    row!(RING_OP_JOB_TAKE, "take", "from queue", RING_RESULT_PACKED, take::read)
        .fields(&[Procs, Wait]),
    row!(RING_OP_EXPIRE, "expire", "in", RING_RESULT_NUMBERS, keys::expire)
        .fields(&[Lease, WriteOptions])
        .args(BUDGET),
    row!(RING_OP_RESIZE, "resize", "of semaphore", RING_RESULT_NUMBERS, semaphore::resize)
        .args(&[RING_ARG_CREATE]),
    row!(RING_OP_VERDICT, "verdict", "", RING_RESULT_JSON, |_| Ok(Command::Verdict)),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_of_the_header_has_a_row() {
        let header = include_str!("../../../include/ring.h");
        let defined = header.lines().filter_map(|line| line.strip_prefix("#define RING_OP_"));
        assert_eq!(defined.clone().count(), ROWS.len());
        for (name, code) in defined.filter_map(|line| line.split_once(' ')) {
            let symbol = Row::of(code.parse().unwrap()).map(|row| row.symbol);
            assert_eq!(symbol, Some(&*format!("RING_OP_{name}")));
        }
    }
}
