//! The constants of `ring.h` for job queues. "DONE:" introduces the fields of an operation's
//! completion event, RING_EV_DONE.

/// Adds the job `value` to the job queue `partition`, or adds `logs` atomically: up to 1,000 jobs,
/// whose names must be empty. Additions keep their submission order. `write_options` and `dedupe`
/// are as for RING_OP_COMMIT. Arguments, with the job's place as `index`: RING_ARG_KEY,
/// RING_ARG_PRIORITY; for a single job also RING_ARG_REF and RING_ARG_CHILDREN. DONE:
/// ring_event_log_id() returns the id of each job that is no child, and `a` is 1 for a duplicate.
///
/// These rules apply to all operations on a job queue. RING_ARG_PROC names the queue's proc, in
/// place of "queue:NAME". A missing queue is empty; an operation that adds a job, sets an option or
/// starts a worker creates it, or fails with RING_HAS_WORKERS. An argument that is out of range is
/// RING_INVALID, from ring_submit() or in DONE. An operation that takes a job's id in `key` also
/// accepts an empty `key` with RING_ARG_REF.
pub const RING_OP_JOB_ADD: u16 = 69;
/// Reads the job with the id `key`, "MS-SEQ". DONE: a page as for RING_OP_JOB_LIST, which is empty
/// if the job is unknown, removed or no longer kept.
pub const RING_OP_JOB_GET: u16 = 70;
/// Reads one page of up to `limit` jobs (0: 256, the maximum), from the cursor `key` (empty: the
/// start). Arguments, which select jobs: RING_ARG_STATE, RING_ARG_KEY. DONE: ring_records() returns
/// one record for each job, which ring_job() reads, and ring_event_cursor() the cursor of the next
/// page. A page can be empty and still have a cursor. The pages are not a consistent snapshot.
pub const RING_OP_JOB_LIST: u16 = 71;
/// Makes the delayed or retrying job with the id `key` due now, or restarts a dead job with no
/// attempts. DONE: `a` is 1, or 0 for any other job, a cancelled job, a blocked parent, and a child
/// whose parent is waiting, running, retrying or cancelled.
pub const RING_OP_JOB_RETRY: u16 = 72;
/// Removes the job with the id `key`. DONE: `a` is 1 if it was removed and never starts again, and
/// 0 if there is no such job. Errors: RING_RUNNING.
pub const RING_OP_JOB_REMOVE: u16 = 73;
/// Retries the jobs that are dead when the operation begins. `timeout_ns` applies to each batch.
/// DONE: `a` is their number. After a failure or a cancellation some jobs may have been retried.
pub const RING_OP_JOB_RETRY_DEAD: u16 = 74;
/// Changes the options of the job queue `partition` that are given as arguments: RING_ARG_ATTEMPTS,
/// RING_ARG_BACKOFF_*, RING_ARG_JITTER, RING_ARG_STALL_TIMEOUT, RING_ARG_MAX_RUNNING,
/// RING_ARG_RATE_*, RING_ARG_KEEP_*, and for all keys RING_ARG_KEY_CONCURRENCY and
/// RING_ARG_KEY_RATE_*.
pub const RING_OP_QUEUE_CONFIGURE: u16 = 75;
/// Returns the state of the job queue `partition`. DONE: `data` is JSON: null for a missing queue,
/// or an object: name, proc, paused, options, counts (delayed, waiting, running, retrying, dead,
/// completed), totals (completed, failed, dead, skipped), waiting_since_ms (or null), schedules,
/// next_occurrence_ms (or null), bytes (or null), oldest_job (an id as text, or null), cancelled
/// (the cancelled jobs among the dead), workers (null: unknown). `bytes` omits the jobs' results.
///
/// The options are attempts (null: no limit), backoff (min_ms, max_ms), jitter, stall_timeout_ms,
/// max_running, rate, per_key (concurrency, rate), keep_dead_ms, keep_completed_ms and dead_letter
/// (or null). A rate is null or an object: limit, per_ms, burst.
pub const RING_OP_QUEUE_STATUS: u16 = 76;
/// Lists all job queues by name. DONE: `a` is their number, `data` a JSON array of the objects of
/// RING_OP_QUEUE_STATUS.
pub const RING_OP_QUEUE_LIST: u16 = 77;
/// Stops new starts in the job queue `partition`. Running jobs finish, and jobs can still be added.
pub const RING_OP_QUEUE_PAUSE: u16 = 78;
/// Ends the pause of the job queue `partition`.
pub const RING_OP_QUEUE_RESUME: u16 = 79;
/// Removes all jobs of the job queue `partition`, and cancels those that are running. Options and
/// schedules stay.
pub const RING_OP_QUEUE_CLEAR: u16 = 80;
/// Removes the job queue `partition` with its jobs, options and schedules, and then its topic
/// unless that has another proc. DONE: `a` is 1 if the queue existed.
pub const RING_OP_QUEUE_DESTROY: u16 = 81;
/// Starts a worker loop on the job queue `partition`. Its events, its DONE and the operations on
/// its runs are those of RING_OP_WORK. Each RING_EV_RUN has one record, which ring_job() reads.
/// Arguments: RING_ARG_CONCURRENCY, RING_ARG_MAX_RUN_TIME, RING_ARG_WAIT_FOR_CANCELLED,
/// RING_ARG_BRIDGE.
pub const RING_OP_QUEUE_WORK: u16 = 82;
/// RING_OP_QUEUE_WORK, a switch for hosts that pass their jobs on to another scheduler: no job runs
/// alone, an outage cancels no run, and runs that are not begun in time cause no warning.
pub const RING_ARG_BRIDGE: u32 = 52;
/// Sets the concurrency of the queue's worker loop `target` to `limit`, 0 to 4,096. Runs that are
/// offered or have begun continue. DONE: at once, also if the loop has ended.
pub const RING_OP_QUEUE_WORK_CONCURRENCY: u16 = 101;
/// Takes up to `limit` jobs (0: 1; at most 4,096) from 1 to 1,024 distinct job queues. Each of
/// `procs` has a queue's name as `topic`, its proc or nothing as `name`, and no other field. Repeat
/// the same list, because the node keeps its state for a list. A missing queue is created. The
/// operation waits up to `wait_ns` for the first job, also through outages; negative: no limit.
///
/// DONE: a single page as for RING_OP_JOB_LIST, which is empty if no job came in time. Each record
/// has the fields of a RING_EV_RUN, and RING_FIELD_RUN, RING_FIELD_QUEUE and RING_FIELD_TOKEN.
/// Errors: RING_NO_PROC, once, after a queue was destroyed; RING_TIMEOUT if a queue is unreachable.
///
/// The host receives the jobs when it drains the DONE. After ring_cancel(), or if the completion
/// queue is freed first, they return as never received. The run of a received job needs no
/// RING_OP_RUN_BEGIN. The node's threads extend its claim until RING_OP_RUN_FINISH, without a time
/// limit. No event reports its loss: see ring_run_is_held(). ring_node_close() releases the jobs,
/// and turns a DONE that is not drained into RING_CANCELLED.
pub const RING_OP_JOB_TAKE: u16 = 102;
/// RING_OP_RUN_FINISH with RING_ARG_RELEASE, a switch for a taken job that a binding has drained
/// but could not pass to the program: the job keeps its place, and does not count as delivered.
/// DONE: at once.
pub const RING_ARG_UNRECEIVED: u32 = 53;
/// Reads one page of the keys that have unfinished jobs other than delayed ones, overrides, or a
/// pause. `key`, `limit` and DONE are as for RING_OP_JOB_LIST. Each record has only the fields
/// RING_FIELD_KEY and RING_FIELD_JSON: waiting, running, retrying, paused, limits (concurrency,
/// rate) and overrides (those of the limits that the key overrides).
pub const RING_OP_QUEUE_KEYS: u16 = 83;
/// Overrides limits for the jobs of `key`. Arguments: RING_ARG_KEY_CONCURRENCY,
/// RING_ARG_KEY_RATE_*.
pub const RING_OP_QUEUE_KEY_CONFIGURE: u16 = 84;
/// Stops new starts of the jobs of `key`.
pub const RING_OP_QUEUE_KEY_PAUSE: u16 = 85;
/// Ends the pause of `key`.
pub const RING_OP_QUEUE_KEY_RESUME: u16 = 86;
/// Removes the overrides and the pause of `key`.
pub const RING_OP_QUEUE_KEY_RESET: u16 = 87;
/// Creates or replaces the schedule named `key`, which adds the job `value` to the job queue
/// `partition` at each occurrence. An unchanged rule keeps its next occurrence. Arguments:
/// RING_ARG_CRON and RING_ARG_TIME_ZONE, or RING_ARG_EVERY; RING_ARG_KEY, RING_ARG_PRIORITY,
/// RING_ARG_OVERLAP.
pub const RING_OP_SCHEDULE_SET: u16 = 88;
/// Removes the schedule named `key`, but not the jobs that it has added. DONE: `a` is 1 if it
/// existed.
pub const RING_OP_SCHEDULE_REMOVE: u16 = 89;
/// Lists the schedules of the job queue `partition` by name. DONE: a single page as for
/// RING_OP_JOB_LIST. Each record has the payload as its body, RING_FIELD_KEY if the jobs have a
/// key, and RING_FIELD_JSON: name, cron, time_zone, every_ms, priority, overlap, next_ms, last_job,
/// added, skipped. A value that does not apply is null.
pub const RING_OP_SCHEDULE_LIST: u16 = 90;
/// Waits until no job of the job queue `partition` is due, waiting, running or retrying. A missing
/// queue is done. Without `timeout_ns` the wait has no limit. Fails with RING_DISABLED if the
/// queue's proc is disabled while it has such jobs.
pub const RING_OP_QUEUE_WAIT: u16 = 91;
/// Cancels the job with the id `key`, and its unfinished children. It becomes dead once its handler
/// has ended. DONE: `a` is 1 if the job is cancelled: it never starts again or completes, and no
/// transaction that acks it commits. `a` is 0 if it is unknown or has ended otherwise. Errors:
/// RING_RUNNING if a processor has claimed it together with other records.
pub const RING_OP_JOB_CANCEL: u16 = 92;
/// Waits until the job with the id `key` is completed, dead or unknown, also through outages.
/// Without `timeout_ns` the wait has no limit. DONE: as for RING_OP_JOB_GET. Errors: RING_INVALID
/// unless the queue keeps its completed and dead jobs.
pub const RING_OP_JOB_WAIT: u16 = 93;
/// Reads one page of the children of the job with the id `key`, in order, from the cursor `value`
/// (empty: the start). DONE: a page as for RING_OP_JOB_LIST, which is empty for an unknown job.
/// Each record has only its id, RING_FIELD_RESULT, and the outcome as RING_FIELD_STATE: "pending",
/// "completed", "dead", "cancelled" or "removed". Errors: RING_INTERRUPTED if the job has gone
/// since the previous page.
pub const RING_OP_JOB_CHILDREN: u16 = 94;
/// Stores `value` as the result of the job whose claim has the token `key`. An ack of the claim
/// publishes it, and any other end deletes it. It replaces ring_run_set_result() for a handler that
/// acks its job outside the worker loop's process. Argument: RING_ARG_ELAPSED. Errors: RING_FENCED.
pub const RING_OP_JOB_STAGE_RESULT: u16 = 95;

/// Adds the job `value` to the job queue `partition`; `key` must be empty. Arguments, with the
/// step's place as `index`: RING_ARG_KEY, RING_ARG_PRIORITY, RING_ARG_PROC, RING_ARG_REF,
/// RING_ARG_CHILDREN. `write_options` and the id in DONE are as for RING_STEP_APPEND.
pub const RING_STEP_ADD: u16 = 10;

/// This member leads the shard of a job queue, and cannot compute the next occurrence of a
/// schedule, which adds no job until it can. `data` is a JSON object: queue, name, problem. Emitted
/// once a minute for each shard.
pub const RING_EV_SCHEDULE_STALLED: u32 = 42;

/// The numbers of a job: its failed attempts (uint32_t), its priority (int32_t), and its due time
/// and its schedule's occurrence (each a uint64_t, in milliseconds since 1970; 0: none).
pub const RING_FIELD_JOB: u32 = 9;
/// The state of a job, as for RING_ARG_STATE. RING_EV_RUN does not have this field.
pub const RING_FIELD_STATE: u32 = 10;
/// The first KiB of the error of a job's last failed attempt, UTF-8.
pub const RING_FIELD_ERROR: u32 = 11;
/// The name of the schedule that added a job.
pub const RING_FIELD_SCHEDULE: u32 = 12;
/// A JSON object, which the operation's description explains. For a job in a page: worker,
/// started_at_ms, ended_at_ms, and failures, which lists leave empty. These are the last three
/// failed attempts, oldest first: attempt, type, error, stack, worker, started_at_ms, ended_at_ms.
/// An unknown value is null.
pub const RING_FIELD_JSON: u32 = 13;
/// The ref of a job. ring_field() reads this and the following fields from a job's `headers`; the
/// view's `ptr` is NULL if the job has no such value.
pub const RING_FIELD_REF: u32 = 14;
/// The id of a job's parent, "MS-SEQ".
pub const RING_FIELD_PARENT: u32 = 15;
/// How many of a parent's children are pending, completed, dead, cancelled and removed, each a
/// uint32_t.
pub const RING_FIELD_CHILDREN: u32 = 16;
/// The byte 1: the job was cancelled.
pub const RING_FIELD_CANCELLED: u32 = 17;
/// The progress of a job's running attempt.
pub const RING_FIELD_PROGRESS: u32 = 18;
/// The result of the attempt that completed a job. RING_OP_JOB_LIST omits it.
pub const RING_FIELD_RESULT: u32 = 19;
/// The id of a taken job's run, a uint64_t.
pub const RING_FIELD_RUN: u32 = 20;
/// The index of a taken job's queue in `procs`, a uint32_t.
pub const RING_FIELD_QUEUE: u32 = 21;
/// The token of a taken job's claim, for RING_STEP_ACK.
pub const RING_FIELD_TOKEN: u32 = 22;
/// Empty; present in RING_EV_RUN and in a taken job if a program may have worked on the job before:
/// an attempt has failed or stalled, or, from format 12, was released or postponed.
pub const RING_FIELD_WAS_DELIVERED: u32 = 23;

/// The key of a job, 1 to 255 bytes. Keys take turns, and each has its own concurrency and rate. By
/// default the jobs of a key run one at a time, in order.
pub const RING_ARG_KEY: u32 = 19;
/// The priority of a job, -5 to 5. A job starts only while none of a higher priority can. Default:
/// 0.
pub const RING_ARG_PRIORITY: u32 = 20;
/// The name of a job's state: "delayed", "waiting", "running", "retrying", "dead" or "completed".
pub const RING_ARG_STATE: u32 = 21;
/// The number of failed attempts after which a job is dead, or RING_UNLIMITED. Default: 10.
pub const RING_ARG_ATTEMPTS: u32 = 22;
/// The nanoseconds before the first retry of a job. The delay doubles with each further failure.
/// Default: 1 s. Give it together with RING_ARG_BACKOFF_MAX.
pub const RING_ARG_BACKOFF_MIN: u32 = 23;
/// The upper limit of that delay, in nanoseconds. Default: 10 min.
pub const RING_ARG_BACKOFF_MAX: u32 = 24;
/// The largest fraction by which a backoff is shortened, in millionths. Default: 200,000.
pub const RING_ARG_JITTER: u32 = 25;
/// The nanoseconds after which the attempt of a silent worker fails, at least 100 ms. Default:
/// 10 s.
pub const RING_ARG_STALL_TIMEOUT: u32 = 26;
/// The maximum number of jobs that run at once over all workers, 1 to 100,000. Default: 10,000.
pub const RING_ARG_MAX_RUNNING: u32 = 27;
/// The maximum number of starts in each RING_ARG_RATE_PER, 1 to 1,000,000. RING_UNLIMITED, without
/// a period, removes the limit. Default: no limit.
pub const RING_ARG_RATE_LIMIT: u32 = 28;
/// The period of RING_ARG_RATE_LIMIT in nanoseconds, 1 ms to 10 years.
pub const RING_ARG_RATE_PER: u32 = 29;
/// With RING_ARG_RATE_LIMIT: the maximum number of starts at one moment. Default: 1 plus the whole
/// starts of 100 ms.
pub const RING_ARG_RATE_BURST: u32 = 30;
/// The maximum number of a key's jobs that run at once, 1 to 100,000. Default: 1.
pub const RING_ARG_KEY_CONCURRENCY: u32 = 31;
/// As RING_ARG_RATE_LIMIT, for the jobs of a key.
pub const RING_ARG_KEY_RATE_LIMIT: u32 = 32;
/// As RING_ARG_RATE_PER, for the jobs of a key.
pub const RING_ARG_KEY_RATE_PER: u32 = 33;
/// As RING_ARG_RATE_BURST, for the jobs of a key.
pub const RING_ARG_KEY_RATE_BURST: u32 = 34;
/// The nanoseconds for which a dead job is kept. Default: 30 days.
pub const RING_ARG_KEEP_DEAD: u32 = 35;
/// The nanoseconds for which a completed job is kept. Default: 0.
pub const RING_ARG_KEEP_COMPLETED: u32 = 36;
/// A cron expression: five fields, or six with seconds.
pub const RING_ARG_CRON: u32 = 37;
/// With RING_ARG_CRON: the name of a zone of the IANA database. Default: "UTC".
pub const RING_ARG_TIME_ZONE: u32 = 38;
/// A schedule occurs at the multiples of these nanoseconds since 1970; at least 1 s.
pub const RING_ARG_EVERY: u32 = 39;
/// A switch: a schedule adds a job at each occurrence, even while its previous job is unfinished.
pub const RING_ARG_OVERLAP: u32 = 40;
/// RING_OP_RUN_FINISH with RING_ARG_ERROR, a switch: the job is dead at once.
pub const RING_ARG_PERMANENT: u32 = 41;
/// RING_OP_RUN_FINISH: the job runs again after these nanoseconds, without counting an attempt.
pub const RING_ARG_POSTPONE: u32 = 42;
/// RING_OP_RUN_FINISH, a switch: the handler has failed with RING_DISK_FULL, so the job is
/// postponed by 5 s.
pub const RING_ARG_DISK_FULL: u32 = 43;
/// The ref of a job: a name of 1 to 255 bytes, unique among a queue's unfinished and kept jobs. If
/// it is taken, RING_OP_JOB_ADD returns the earlier job as a duplicate, and a transaction fails
/// with RING_NAME_TAKEN. The queue must keep its completed and dead jobs. Not with `dedupe`.
pub const RING_ARG_REF: u32 = 45;
/// Makes a job the parent of the next 0 to 999 jobs in `logs` or `steps`. It is delayed until all
/// of them have ended, and has no other delay. A child is in its parent's queue, has no ref,
/// children or id in DONE, and does not count towards the limit of steps.
pub const RING_ARG_CHILDREN: u32 = 46;
/// RING_OP_RUN_FINISH of a job, with RING_ARG_ERROR: the name of the error's type.
pub const RING_ARG_ERROR_TYPE: u32 = 47;
/// Likewise, the error's stack. It loses its middle above 4 KiB.
pub const RING_ARG_STACK: u32 = 48;
/// RING_OP_JOB_STAGE_RESULT: the nanoseconds since the handler began. Default: 0.
pub const RING_ARG_ELAPSED: u32 = 49;

/// The maximum size of a job's progress.
pub const RING_PROGRESS_BYTES_MAX: usize = 1024;
/// The maximum size of a job's result.
pub const RING_RESULT_BYTES_MAX: usize = 65_536;

/// The value of an argument that removes a limit.
pub const RING_UNLIMITED: i64 = 9_223_372_036_854_775_807;
