/**
 * @file libring.h
 *
 * libring for C and C++ programs. Generated from the sources by `make header`; do not edit.
 * The manual is docs/reference/c.md.
 *
 * A constructor, libring_op_*(), makes an operation, and libring_set_*() adds options to it. Run it
 * with libring_call(), libring_iter_open(), libring_loop_start() or libring_txn_call().
 *
 * OWNERSHIP. A parameter named `owned` passes ownership, even on failure. The caller frees `out`,
 * which is NULL after a failure. Other inputs are copied.
 *
 * ERRORS. Constructors and setters never fail: running the operation reports their errors. `err`
 * needs no initialization, and may be NULL. After RING_OUTCOME_UNKNOWN or RING_PANICKED, an
 * operation may have taken effect.
 *
 * UNWINDING. Every callback must return. A C++ exception that leaves one aborts the process, even
 * with a `catch` around the call. Do not leave a callback with longjmp() or pthread_exit(), and do
 * not pthread_cancel() a thread that calls the library.
 *
 * STACK. A thread that calls the library needs 64 KiB of free stack.
 *
 * Byte streams, backups, transports and simulations are in ring.h, and work on the same node.
 */

#ifndef LIBRING_H
#define LIBRING_H

#include <stdbool.h>
#include "ring.h"

#ifdef __GNUC__
#define LIBRING_MUST_USE __attribute__((warn_unused_result))
#else
#define LIBRING_MUST_USE
#endif

/**
 * The value of a time or a limit that has no bound.
 */
#define LIBRING_FOREVER -1

/**
 * The options of libring_set_int().
 */
typedef enum libring_int_option_t {
  /**
   * The time limit of a call. For a watch, a tail or an observer: the longest outage to
   * tolerate.
   * May be LIBRING_FOREVER.
   */
  LIBRING_TIMEOUT_MS = 1,
  /**
   * How long to wait for a lease, for records or for a job.
   * May be LIBRING_FOREVER.
   */
  LIBRING_WAIT_MS = 2,
  /**
   * The time after which a key expires, or a lease that is not renewed.
   */
  LIBRING_TTL_MS = 3,
  /**
   * When a key expires, in milliseconds since 1970.
   */
  LIBRING_EXPIRES_AT_MS = 4,
  /**
   * The key ends with this node.
   * 0 or 1.
   */
  LIBRING_EPHEMERAL = 5,
  /**
   * The key keeps its expiry.
   * 0 or 1.
   */
  LIBRING_KEEP_TTL = 6,
  /**
   * Reads from any replica, so the result may be stale.
   * 0 or 1.
   */
  LIBRING_LOCAL = 7,
  /**
   * The maximum number of items.
   */
  LIBRING_LIMIT = 8,
  /**
   * Reads from the end to the start.
   * 0 or 1.
   */
  LIBRING_REVERSE = 9,
  /**
   * Watches, or waits for, the changes after this revision.
   */
  LIBRING_AFTER_REVISION = 10,
  /**
   * The first result has `started`, and a watch's `revision`.
   * 0 or 1.
   */
  LIBRING_REPORT_START = 11,
  /**
   * The lowest sum that a transaction allows.
   */
  LIBRING_MIN = 12,
  /**
   * The highest sum that a transaction allows.
   */
  LIBRING_MAX = 13,
  /**
   * Creates a missing semaphore with this number of permits.
   */
  LIBRING_PERMITS = 14,
  /**
   * The program renews and releases the lease, not the node.
   * 0 or 1.
   */
  LIBRING_MANUAL_RENEWAL = 15,
  /**
   * The request is handled at most once.
   * 0 or 1.
   */
  LIBRING_ONCE = 16,
  /**
   * The request is handled at most once, and has no response.
   * 0 or 1.
   */
  LIBRING_ONE_WAY = 17,
  /**
   * The maximum number of requests that are ready for delivery.
   */
  LIBRING_BACKLOG = 18,
  /**
   * Also lists the clients that are connected to this node.
   * 0 or 1.
   */
  LIBRING_WITH_CLIENTS = 19,
  /**
   * Also reports the member that is next in line, and each change of it.
   * 0 or 1.
   */
  LIBRING_WITH_SUCCESSOR = 20,
  /**
   * Leaves even if no majority remains, or deletes a topic with its procs.
   * 0 or 1.
   */
  LIBRING_FORCE = 21,
  /**
   * The delay of a record, a job or a retry.
   */
  LIBRING_DELAY_MS = 22,
  /**
   * When a record or a job is due, in milliseconds since 1970.
   */
  LIBRING_DUE_AT_MS = 23,
  /**
   * How long the deduplication key is remembered.
   */
  LIBRING_DEDUPE_WINDOW_MS = 24,
  /**
   * Also frees the record's deduplication key.
   * 0 or 1.
   */
  LIBRING_FREE_DEDUPE_KEY = 25,
  /**
   * Includes scheduled records.
   * 0 or 1.
   */
  LIBRING_WITH_SCHEDULED = 26,
  /**
   * Removes the records of at least this age.
   */
  LIBRING_MAX_AGE_MS = 27,
  /**
   * Removes the oldest records, or evictable keys, beyond this size. For a mirror: the size at
   * which it ends.
   */
  LIBRING_MAX_BYTES = 28,
  /**
   * Removes the oldest records beyond this number.
   */
  LIBRING_MAX_RECORDS = 29,
  /**
   * The longest delay of a removal.
   */
  LIBRING_INTERVAL_MS = 30,
  /**
   * Removes only records that procs have finished.
   * 0 or 1.
   */
  LIBRING_ONLY_FINISHED = 31,
  /**
   * The proc has many open claims.
   * 0 or 1.
   */
  LIBRING_SHARED = 32,
  /**
   * The proc has one open claim at a time.
   * 0 or 1.
   */
  LIBRING_SERIAL = 33,
  /**
   * Does not create a missing proc.
   * 0 or 1.
   */
  LIBRING_MUST_EXIST = 34,
  /**
   * The number of failed claims after which the proc's policy applies.
   */
  LIBRING_MAX_RECLAIMS = 35,
  /**
   * The policy: the proc delivers the records again.
   * 0 or 1.
   */
  LIBRING_CONTINUE_ON_FAILURE = 36,
  /**
   * The policy: the proc is disabled.
   * 0 or 1.
   */
  LIBRING_DISABLE_ON_FAILURE = 37,
  /**
   * The time after which an open claim fails.
   * May be LIBRING_FOREVER.
   */
  LIBRING_RECLAIM_TIMEOUT_MS = 38,
  /**
   * The maximum number of records in the open claims of a shared proc.
   */
  LIBRING_MAX_PENDING = 39,
  /**
   * The delay of the first retry. It doubles with each failure.
   */
  LIBRING_BACKOFF_MIN_MS = 40,
  /**
   * The longest delay of a retry.
   */
  LIBRING_BACKOFF_MAX_MS = 41,
  /**
   * Treats a disabled proc as empty.
   * 0 or 1.
   */
  LIBRING_SKIP_DISABLED = 42,
  /**
   * The number of claims to fetch in advance.
   */
  LIBRING_PREFETCH = 43,
  /**
   * The time after which a running job is cancelled.
   * May be LIBRING_FOREVER.
   */
  LIBRING_MAX_RUN_TIME_MS = 44,
  /**
   * The time after a stop at which running jobs are cancelled.
   */
  LIBRING_STOP_WITHIN_MS = 45,
  /**
   * The next attempt waits up to 1 minute for the outcome of one that ran too long.
   * 0 or 1.
   */
  LIBRING_WAIT_FOR_CANCELLED = 46,
  /**
   * The job is dead at once.
   * 0 or 1.
   */
  LIBRING_PERMANENT = 47,
  /**
   * The priority of a job, -5 to 5.
   */
  LIBRING_PRIORITY = 48,
  /**
   * The number of failures after which a job is dead.
   * May be LIBRING_FOREVER.
   */
  LIBRING_ATTEMPTS = 49,
  /**
   * The largest part by which a backoff is shortened.
   */
  LIBRING_JITTER_PERCENT = 50,
  /**
   * The time after which the attempt of a silent worker fails.
   */
  LIBRING_STALL_TIMEOUT_MS = 51,
  /**
   * The maximum number of running jobs over all workers.
   */
  LIBRING_MAX_RUNNING = 52,
  /**
   * The maximum number of starts in a period.
   * May be LIBRING_FOREVER.
   */
  LIBRING_RATE_LIMIT = 53,
  /**
   * That period.
   */
  LIBRING_RATE_PER_MS = 54,
  /**
   * The maximum number of starts at one moment.
   */
  LIBRING_RATE_BURST = 55,
  /**
   * The maximum number of running jobs of a key.
   */
  LIBRING_KEY_CONCURRENCY = 56,
  /**
   * As LIBRING_RATE_LIMIT, for the jobs of a key.
   * May be LIBRING_FOREVER.
   */
  LIBRING_KEY_RATE_LIMIT = 57,
  /**
   * As LIBRING_RATE_PER_MS, for the jobs of a key.
   */
  LIBRING_KEY_RATE_PER_MS = 58,
  /**
   * As LIBRING_RATE_BURST, for the jobs of a key.
   */
  LIBRING_KEY_RATE_BURST = 59,
  /**
   * How long a dead job is kept.
   */
  LIBRING_KEEP_DEAD_MS = 60,
  /**
   * How long a completed job is kept.
   */
  LIBRING_KEEP_COMPLETED_MS = 61,
  /**
   * The interval of a schedule.
   */
  LIBRING_EVERY_MS = 62,
  /**
   * The schedule adds a job even if its last job is unfinished.
   * 0 or 1.
   */
  LIBRING_OVERLAP = 63,
  /**
   * A transient error, such as an outage, becomes RING_NOT_FOUND after 100 ms.
   * 0 or 1.
   */
  LIBRING_SKIP_TRANSIENT = 64,
  /**
   * The staleness beyond which the reads of a mirror fail, at least 1 s.
   */
  LIBRING_MAX_STALENESS_MS = 65,
  /**
   * The jobs go on to another scheduler: none runs alone, and an outage cancels none.
   * 0 or 1.
   */
  LIBRING_BRIDGE = 66,
  /**
   * The key must have this revision, or the call fails with RING_CONFLICT.
   */
  LIBRING_IF_REVISION = 67,
} libring_int_option_t;

/**
 * The options of libring_set_bytes().
 */
typedef enum libring_bytes_option_t {
  /**
   * Only the keys or names that begin with these bytes.
   */
  LIBRING_PREFIX = 1001,
  /**
   * The first key of a range.
   */
  LIBRING_FROM = 1002,
  /**
   * The key before which a range ends.
   */
  LIBRING_TO = 1003,
  /**
   * Continues a list with the `cursor` of its last page.
   */
  LIBRING_CURSOR = 1004,
  /**
   * The name of a lease's holder. Use it for one lease at a time.
   */
  LIBRING_HOLDER = 1005,
  /**
   * Data that other nodes can read about the holder.
   */
  LIBRING_HOLDER_VALUE = 1006,
  /**
   * Adds nothing if the topic or queue remembers this key.
   */
  LIBRING_DEDUPE_KEY = 1007,
  /**
   * The first record of a range.
   */
  LIBRING_FIRST_ID = 1008,
  /**
   * The record after which a range begins.
   */
  LIBRING_AFTER_ID = 1009,
  /**
   * The last record of a range.
   */
  LIBRING_LAST_ID = 1010,
  /**
   * The record before which a range ends.
   */
  LIBRING_BEFORE_ID = 1011,
  /**
   * The start: ">" for the first record, "$>" for the next commit, or after an id.
   */
  LIBRING_OFFSET = 1012,
  /**
   * Only this topic.
   */
  LIBRING_TOPIC = 1013,
  /**
   * The proc of a queue or of dead letters. A wait takes several.
   */
  LIBRING_PROC = 1014,
  /**
   * The policy: failed records move to this topic.
   */
  LIBRING_DEAD_LETTER = 1015,
  /**
   * A further topic to process. May be repeated.
   */
  LIBRING_INPUT_TOPIC = 1016,
  /**
   * The topic that receives the records. A processor takes several.
   */
  LIBRING_OUTPUT_TOPIC = 1017,
  /**
   * A record for a processor's output topics. May be repeated.
   */
  LIBRING_OUTPUT = 1018,
  /**
   * The key of a job.
   */
  LIBRING_JOB_KEY = 1019,
  /**
   * Only the jobs in this state.
   */
  LIBRING_JOB_STATE = 1020,
  /**
   * The cron expression of a schedule.
   */
  LIBRING_CRON = 1021,
  /**
   * The IANA time zone of that expression.
   */
  LIBRING_TIME_ZONE = 1022,
  /**
   * A job's ref. Pass NULL for any `id`.
   */
  LIBRING_JOB_REF = 1023,
  /**
   * The type of a failure.
   */
  LIBRING_ERROR_TYPE = 1024,
  /**
   * Its stack.
   */
  LIBRING_STACK = 1025,
} libring_bytes_option_t;

/**
 * The results of one operation.
 */
typedef struct libring_iter_t libring_iter_t;

/**
 * The operations of one event loop on one node.
 */
typedef struct libring_loop_t libring_loop_t;

/**
 * An operation that has not run yet. One thread at a time may use it.
 */
typedef struct libring_op_t libring_op_t;

/**
 * One attempt of a transaction. Only its body may use it, on its own thread.
 */
typedef struct libring_txn_t libring_txn_t;

/**
 * A header, or a tag of a member.
 */
typedef struct libring_header_t {
  /**
   * The name.
   */
  const char *name;
  /**
   * The value.
   */
  const char *value;
  /**
   * The length of `value`.
   */
  size_t value_len;
} libring_header_t;

/**
 * A permit, a lock or a leadership. Freeing its result does not release it.
 */
typedef struct libring_lease_t {
  /**
   * The name of the semaphore, lock or election.
   */
  const char *name;
  /**
   * The name of the holder.
   */
  const char *holder;
  /**
   * The length of `holder`.
   */
  size_t holder_len;
  /**
   * The fencing token, which is greater than that of every earlier holder.
   */
  uint64_t token;
  /**
   * How long the lease lasts without a renewal, from the delivery of the result.
   */
  int64_t ttl_ms;
} libring_lease_t;

/**
 * A claim of records.
 */
typedef struct libring_claim_t {
  /**
   * The token for libring_op_ack() and its relatives.
   */
  const char *token;
  /**
   * The topic of the records.
   */
  const char *topic;
  /**
   * The name of the proc.
   */
  const char *proc_name;
  /**
   * The number of earlier claims of these records that have failed.
   */
  uint32_t failures;
} libring_claim_t;

/**
 * The number of a job's children with each outcome.
 */
typedef struct libring_children_t {
  /**
   * They have not ended.
   */
  uint32_t pending;
  /**
   * They have succeeded.
   */
  uint32_t completed;
  /**
   * They have no attempts left.
   */
  uint32_t dead;
  /**
   * They were cancelled.
   */
  uint32_t cancelled;
  /**
   * They were removed before they ended.
   */
  uint32_t removed;
} libring_children_t;

/**
 * A failed attempt of a job. An unknown value is 0 or NULL.
 */
typedef struct libring_failure_t {
  /**
   * The number of the attempt, from 1.
   */
  uint64_t attempt;
  /**
   * The type of the error, or "stall" if the claim timed out.
   */
  const char *error_type;
  /**
   * The first KiB of the error.
   */
  const char *error;
  /**
   * The stack, which loses its middle above 4 KiB.
   */
  const char *stack;
  /**
   * The name of the worker's node.
   */
  const char *worker;
  /**
   * When the attempt began, in milliseconds since 1970.
   */
  uint64_t started_ms;
  /**
   * When it ended.
   */
  uint64_t ended_ms;
} libring_failure_t;

/**
 * A job of a queue, or a run of a processor with its first record.
 */
typedef struct libring_job_t {
  /**
   * The id.
   */
  const char *id;
  /**
   * The payload.
   */
  const char *payload;
  /**
   * The length of `payload`.
   */
  size_t payload_len;
  /**
   * The key, or NULL.
   */
  const char *key;
  /**
   * The length of `key`.
   */
  size_t key_len;
  /**
   * The headers.
   */
  const struct libring_header_t *headers;
  /**
   * The number of headers.
   */
  size_t header_count;
  /**
   * The number of attempts that have failed.
   */
  uint32_t failures;
  /**
   * The priority.
   */
  int32_t priority;
  /**
   * "delayed", "waiting", "running", "retrying", "dead" or "completed".
   */
  const char *state;
  /**
   * The error of the last failed attempt, or NULL.
   */
  const char *last_error;
  /**
   * When a delayed or retrying job is due, in milliseconds since 1970; otherwise 0.
   */
  uint64_t due_ms;
  /**
   * The schedule that added the job, or NULL.
   */
  const char *schedule;
  /**
   * The occurrence of that schedule, in milliseconds since 1970.
   */
  uint64_t occurrence_ms;
  /**
   * Private to the library.
   */
  const void *internal;
  /**
   * The ref, or NULL.
   */
  const char *ref;
  /**
   * The length of `ref`.
   */
  size_t ref_len;
  /**
   * The id of the parent, or NULL.
   */
  const char *parent;
  /**
   * The outcomes of a parent's children, or NULL.
   */
  const struct libring_children_t *children;
  /**
   * The job was cancelled. A worker uses libring_job_cancelled() instead.
   */
  bool cancelled;
  /**
   * The progress of the running attempt, or NULL.
   */
  const char *progress;
  /**
   * The length of `progress`.
   */
  size_t progress_len;
  /**
   * The result of the attempt that completed the job, or NULL. Lists omit it.
   */
  const char *result;
  /**
   * The length of `result`.
   */
  size_t result_len;
  /**
   * The node of the attempt that is running or has ended the job; NULL if it is unknown.
   */
  const char *worker;
  /**
   * When that attempt began, in milliseconds since 1970; otherwise 0.
   */
  uint64_t started_ms;
  /**
   * When the job completed or died, in milliseconds since 1970; otherwise 0.
   */
  uint64_t ended_ms;
  /**
   * The last three failed attempts, oldest first. Lists and workers omit them.
   */
  const struct libring_failure_t *last_failures;
  /**
   * The number of those attempts.
   */
  size_t last_failure_count;
  /**
   * A program may have worked on this job before. Only workers and takes report it.
   */
  bool was_delivered;
  /**
   * The queue of a taken job; otherwise NULL.
   */
  const char *queue;
  /**
   * The index of that queue in libring_op_job_take_any().
   */
  size_t queue_index;
} libring_job_t;

/**
 * A request for a handler.
 */
typedef struct libring_request_t {
  /**
   * An id that is unique in the cluster, and the same in every attempt.
   */
  const char *id;
  /**
   * The route.
   */
  const char *route;
  /**
   * The key to whose owner it was sent, or NULL.
   */
  const char *key;
  /**
   * The length of `key`.
   */
  size_t key_len;
  /**
   * The partition to whose leader it was sent, or NULL.
   */
  const char *partition;
  /**
   * The body.
   */
  const char *body;
  /**
   * The length of `body`.
   */
  size_t body_len;
  /**
   * The headers.
   */
  const struct libring_header_t *headers;
  /**
   * The number of headers.
   */
  size_t header_count;
  /**
   * The node that sent it.
   */
  uint64_t caller_id;
  /**
   * How long the caller still waits.
   */
  int64_t timeout_ms;
  /**
   * The attempt, from 1. After the first, the request may have been handled before.
   */
  uint64_t attempt;
  /**
   * The caller expects no response.
   */
  bool one_way;
  /**
   * Private to the library.
   */
  const void *internal;
} libring_request_t;

/**
 * A member, or a client, which has only an id.
 */
typedef struct libring_member_t {
  /**
   * The id.
   */
  uint64_t id;
  /**
   * The name.
   */
  const char *name;
  /**
   * The address.
   */
  const char *address;
  /**
   * The zone, or NULL.
   */
  const char *zone;
  /**
   * "alive", "suspect", "failed", "left" or "unknown", as this node sees it.
   */
  const char *state;
  /**
   * "Active", "Leaving" or "Lost", as the registry has it.
   */
  const char *standing;
  /**
   * The weight.
   */
  uint64_t weight;
  /**
   * The tags.
   */
  const struct libring_header_t *tags;
  /**
   * The number of tags.
   */
  size_t tag_count;
  /**
   * This node has a connection to it.
   */
  bool connected;
  /**
   * It is a client.
   */
  bool client;
} libring_member_t;

/**
 * A range of the slots of ring_slot().
 */
typedef struct libring_slots_t {
  /**
   * The first slot.
   */
  uint32_t start;
  /**
   * The slot after the last.
   */
  uint32_t end;
} libring_slots_t;

/**
 * An event of a node. Fields that do not apply to its kind are 0 or NULL.
 */
typedef struct libring_event_t {
  /**
   * One of RING_EV_*. Ignore unknown kinds.
   */
  uint32_t kind;
  /**
   * RING_EV_MEMBER: the connection is up. RING_EV_READY: a majority is connected.
   */
  bool up;
  /**
   * The member that the event concerns.
   */
  uint64_t member_id;
  /**
   * RING_EV_STATE: one of RING_MEMBER_*.
   */
  uint64_t change;
  /**
   * RING_EV_LEADER: the shard.
   */
  uint64_t shard;
  /**
   * The name of the member, the proc or the schedule.
   */
  const char *name;
  /**
   * The topic or the queue.
   */
  const char *topic;
  /**
   * The address of the peer.
   */
  const char *address;
  /**
   * The cause and the remedy of a problem.
   */
  const char *message;
  /**
   * RING_EV_LEASE_LOST: the lease.
   */
  const struct libring_lease_t *lease;
  /**
   * RING_EV_MOVE, RING_EV_STEAL: the ranges of slots.
   */
  const struct libring_slots_t *slots;
  /**
   * The number of those ranges.
   */
  size_t range_count;
  /**
   * The number of events that were dropped so far, because the program did not keep up.
   */
  uint64_t missed;
} libring_event_t;

/**
 * The health of a whole cluster. The texts are for people, and may change between releases.
 */
typedef struct libring_verdict_t {
  /**
   * One of RING_VERDICT_*.
   */
  uint32_t level;
  /**
   * One sentence with the level, the members that respond, and the worst problem.
   */
  const char *summary;
  /**
   * Each problem with its remedy, the worst first.
   */
  const char *const *problems;
  /**
   * The number of problems.
   */
  size_t problem_count;
  /**
   * Advice that does not affect the level.
   */
  const char *const *notes;
  /**
   * The number of notes.
   */
  size_t note_count;
} libring_verdict_t;

/**
 * A result. Each constructor names the fields that its results have; the others are 0 or NULL. All
 * data is NUL-terminated, and is valid until the result is freed.
 */
typedef struct libring_result_t {
  /**
   * A key.
   */
  const char *key;
  /**
   * The length of `key`.
   */
  size_t key_len;
  /**
   * The value of a key or a leader, a child's result, or the body of a record, a response or a
   * schedule.
   */
  const char *value;
  /**
   * The length of `value`.
   */
  size_t value_len;
  /**
   * The revision of a key's last change.
   */
  uint64_t revision;
  /**
   * The id of a record, a scheduled record or a job.
   */
  const char *id;
  /**
   * The name of a partition or a subscription.
   */
  const char *name;
  /**
   * The value of a counter.
   */
  int64_t sum;
  /**
   * The number of things that the operation has counted or changed.
   */
  uint64_t count;
  /**
   * The time that a key or a claim has left, or LIBRING_FOREVER.
   */
  int64_t ttl_ms;
  /**
   * The read sees every write that is older than this time. LIBRING_FOREVER: unknown.
   */
  int64_t staleness_ms;
  /**
   * The first due time, in milliseconds since 1970.
   */
  uint64_t due_ms;
  /**
   * A member; 0: none.
   */
  uint64_t member_id;
  /**
   * The cluster.
   */
  uint64_t cluster_id;
  /**
   * The fencing token of a leader; 0: no leader.
   */
  uint64_t token;
  /**
   * The operation found its object, and has changed or removed it.
   */
  bool changed;
  /**
   * The watched key was deleted.
   */
  bool deleted;
  /**
   * The key ends with its node.
   */
  bool ephemeral;
  /**
   * The deduplication key or the ref was known, so nothing was added.
   */
  bool duplicate;
  /**
   * The record that this one duplicates was cancelled.
   */
  bool cancelled;
  /**
   * The deduplicated record was scheduled, so `id` is an id for libring_op_topic_cancel().
   */
  bool scheduled;
  /**
   * The tracked key has a new owner.
   */
  bool moved;
  /**
   * This is the result that LIBRING_REPORT_START requests.
   */
  bool started;
  /**
   * The headers of a record or a response.
   */
  const struct libring_header_t *headers;
  /**
   * The number of headers.
   */
  size_t header_count;
  /**
   * The elements of a list. They are freed with this result.
   */
  const struct libring_result_t *const *items;
  /**
   * The number of items.
   */
  size_t item_count;
  /**
   * The LIBRING_CURSOR of the next page; NULL after the last page.
   */
  const char *cursor;
  /**
   * The length of `cursor`.
   */
  size_t cursor_len;
  /**
   * An administrative report.
   */
  const char *json;
  /**
   * A lease.
   */
  const struct libring_lease_t *lease;
  /**
   * A claim, whose records are the items.
   */
  const struct libring_claim_t *claim;
  /**
   * A job.
   */
  const struct libring_job_t *job;
  /**
   * A request.
   */
  const struct libring_request_t *request;
  /**
   * A member.
   */
  const struct libring_member_t *member;
  /**
   * An event of the node.
   */
  const struct libring_event_t *event;
  /**
   * The outcome of a child: "pending", "completed", "dead", "cancelled" or "removed".
   */
  const char *outcome;
  /**
   * A mirror. Freeing the result closes it.
   */
  const ring_mirror_t *mirror;
  /**
   * The key counts towards its partition's budget, and may be evicted before it expires.
   */
  bool evictable;
  /**
   * The health of the cluster.
   */
  const struct libring_verdict_t *verdict;
} libring_result_t;

/**
 * Receives a result, the end of an operation, or both; the other is NULL. Only the last call has
 * `end`, whose code is RING_OK with a single result, LIBRING_END after many, or a failure.
 */
typedef void libring_callback_t(void *arg, struct libring_result_t *owned, const ring_error_t *end);

/**
 * An operation with many results has ended without a failure.
 */
#define LIBRING_END -1000

/**
 * The body of a transaction has aborted it. Nothing happened.
 */
#define LIBRING_ABORTED -1001

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * Opens a client of the members at `addresses`, "host:port,host:port", and waits until it is
 * connected. `options` may be NULL. Close *out with libring_close().
 */
RING_API
ring_status_t libring_connect(const char *addresses,
                              const ring_options_t *options,
                              ring_node_t **out,
                              ring_error_t *err);

/**
 * Opens a member or a client, and waits until it is up. Initialize `options` with
 * ring_options_init(). Close *out with libring_close().
 */
RING_API ring_status_t libring_open(const ring_options_t *options, ring_node_t **out, ring_error_t *err);

/**
 * Closes and frees a node. It ends iterators and waits, gives other operations the node's timeout
 * to finish, and releases the leases that the node renews. Results, iterators and loops may
 * outlive their node. NULL is ignored. It blocks, so a simulation needs ring_node_close().
 */
RING_API void libring_close(ring_node_t *owned);

/**
 * Runs an operation that has one result, and waits for it. `out` may be NULL, except for a new
 * lease, a claim, a take or a subscription. Any number of threads may call at once.
 */
RING_API
ring_status_t libring_call(ring_node_t *node,
                           struct libring_op_t *owned,
                           struct libring_result_t **out,
                           ring_error_t *err);

/**
 * Starts an operation that has many results. It waits until a watch, a tail or a worker is
 * established. Free *out with libring_iter_free().
 */
RING_API
ring_status_t libring_iter_open(ring_node_t *node,
                                struct libring_op_t *owned,
                                struct libring_iter_t **out,
                                ring_error_t *err);

/**
 * Waits for the next result. Returns RING_AGAIN if none came in time. After the last result,
 * every call returns LIBRING_END or the operation's failure. Threads may share an iterator.
 */
RING_API
ring_status_t libring_iter_next(struct libring_iter_t *iter,
                                int64_t timeout_ms,
                                struct libring_result_t **out,
                                ring_error_t *err);

/**
 * Ends an iterator with LIBRING_END, once its running jobs are answered. Does not block. Any
 * thread may call it, but not a signal handler. NULL is ignored.
 */
RING_API void libring_iter_stop(struct libring_iter_t *iter);

/**
 * Changes the concurrency of libring_op_queue_work(), 0 to 4,096. Jobs that were delivered are not
 * affected. Does not block. Any thread may call it, but not a signal handler.
 */
RING_API
ring_status_t libring_iter_set_concurrency(struct libring_iter_t *iter,
                                           uint32_t concurrency,
                                           ring_error_t *err);

/**
 * Frees an iterator. It cancels running jobs, and fails unanswered requests. NULL is ignored.
 */
RING_API void libring_iter_free(struct libring_iter_t *owned);

/**
 * Runs `body` on this thread, and commits its steps if it returns RING_OK. Any other status, such
 * as LIBRING_ABORTED, aborts the transaction and is returned. `body` runs again if something that
 * it has read has changed, until the node's timeout. An exception that leaves `body` aborts the
 * process.
 */
RING_API
ring_status_t libring_transact(ring_node_t *node,
                               ring_status_t (*body)(struct libring_txn_t *txn, void *arg),
                               void *arg,
                               ring_error_t *err);

/**
 * Adds a step to a transaction, or runs a get or a scan in it. A get has a `value`, and a scan has
 * `items` with `key` and `value`; *borrowed lasts until the body returns. `borrowed` may be NULL.
 * After any failure but RING_NOT_FOUND, libring_transact() commits nothing, and reports it.
 */
RING_API
ring_status_t libring_txn_call(struct libring_txn_t *txn,
                               struct libring_op_t *owned,
                               const struct libring_result_t **borrowed);

/**
 * Creates a loop for a node, which may still be starting. Free *out with libring_loop_free().
 */
RING_API ring_status_t libring_loop_open(ring_node_t *node, struct libring_loop_t **out, ring_error_t *err);

/**
 * Returns a descriptor that is readable while callbacks may be due, or a negative status. Poll it
 * level-triggered; never read or close it.
 */
RING_API int32_t libring_loop_fd(const struct libring_loop_t *event_loop);

/**
 * Starts an operation, and returns its id. `callback` reports a refusal too. Any thread may call
 * it. Returns 0, and no callback follows, only for a NULL loop or callback, in a child of fork(),
 * or while the loop is being freed.
 */
RING_API
ring_id_t libring_loop_start(struct libring_loop_t *event_loop,
                             struct libring_op_t *owned,
                             libring_callback_t *callback,
                             void *arg);

/**
 * Stops an operation as libring_iter_stop() does, or cancels one that has a single result. Its
 * last callback follows. An operation that has ended is ignored.
 */
RING_API void libring_loop_stop(struct libring_loop_t *event_loop, ring_id_t id);

/**
 * As libring_iter_set_concurrency(). An operation that has ended is ignored.
 */
RING_API
ring_status_t libring_loop_set_concurrency(struct libring_loop_t *event_loop,
                                           ring_id_t id,
                                           uint32_t concurrency,
                                           ring_error_t *err);

/**
 * Runs up to 256 callbacks that are due, without blocking. Returns their number, or a negative
 * status: RING_MISUSE if the loop is dispatching already.
 */
RING_API int32_t libring_loop_dispatch(struct libring_loop_t *event_loop);

/**
 * Cancels all operations and their jobs, runs their last callbacks, and frees the loop. Call it on
 * the thread that dispatches. Inside a callback, it acts when the callback has returned. NULL is
 * ignored.
 */
RING_API void libring_loop_free(struct libring_loop_t *owned);

/**
 * Returns a view of `len` bytes. ring_text() does that for a string.
 */
RING_API ring_bytes_t libring_bytes(const void *data, size_t len);

/**
 * Sets a numeric option, or a switch to 0 or 1.
 */
RING_API void libring_set_int(struct libring_op_t *op, enum libring_int_option_t option, int64_t value);

/**
 * Sets an option whose value is bytes or text.
 */
RING_API
void libring_set_bytes(struct libring_op_t *op,
                       enum libring_bytes_option_t option,
                       ring_bytes_t value);

/**
 * Adds a header to a record, a job, a request or a response.
 */
RING_API void libring_set_header(struct libring_op_t *op, const char *name, ring_bytes_t value);

/**
 * Gives the job of a libring_op_job_add() up to 999 children, which are such operations on the
 * same queue. The job is delayed until all of them have ended. A further call adds children.
 */
RING_API void libring_set_children(struct libring_op_t *op, struct libring_op_t *const *owned, size_t count);

/**
 * Frees an operation that will not run. NULL is ignored.
 */
RING_API void libring_op_free(struct libring_op_t *owned);

/**
 * Frees a result. An unanswered job or request then fails, once no operation refers to it; a taken
 * job is released instead. NULL is ignored.
 */
RING_API void libring_result_free(struct libring_result_t *owned);

/**
 * Whether this node may still rely on a lease, by its own clock. Does not block. False for NULL.
 */
RING_API bool libring_lease_held(ring_node_t *node, const struct libring_lease_t *lease);

/**
 * Whether the work on a running job should stop, because the job was cancelled or may run
 * elsewhere. Does not block. True for NULL.
 */
RING_API bool libring_job_cancelled(const struct libring_job_t *job);

/**
 * Whether the node holds a running job: its claim cannot have timed out by the node's clock, and
 * is not known to be ended or cancelled. Does not block. False for NULL.
 */
RING_API bool libring_job_held(const struct libring_job_t *job);

/**
 * Sets the progress of a running job, up to 1 KiB, from any thread. Does not block. The queue
 * receives the first value at once, and then the latest at most once a second.
 */
RING_API
ring_status_t libring_job_set_progress(const struct libring_job_t *job,
                                       ring_bytes_t progress,
                                       ring_error_t *err);

/**
 * Sets the result of a running job, up to 64 KiB, from any thread. Does not block. It appears with
 * the job's completion. A second, different result is RING_INVALID, and a late one RING_FENCED.
 */
RING_API
LIBRING_MUST_USE
ring_status_t libring_job_set_result(const struct libring_job_t *job,
                                     ring_bytes_t result,
                                     ring_error_t *err);

/**
 * Whether the caller of a request no longer waits. Does not block. True for NULL.
 */
RING_API bool libring_request_cancelled(const struct libring_request_t *request);

/**
 * Reads a key of a mirror, or fails with RING_NOT_FOUND. The result has `value` and `revision`.
 * `out` may be NULL. Like all reads of a mirror, it works on any thread and never waits for I/O.
 */
RING_API
ring_status_t libring_mirror_get(const ring_mirror_t *mirror,
                                 ring_bytes_t key,
                                 struct libring_result_t **out,
                                 ring_error_t *err);

/**
 * Copies the mirrored keys from `from` (inclusive) to `to` (exclusive; empty: no end) out of one
 * state. `flags` may have RING_REVERSE, and RING_PREFIX, which makes `from` a prefix. A `limit` of
 * 0 means all. The result has `revision`, and `items` with `key`, `value` and `revision`.
 */
RING_API
ring_status_t libring_mirror_scan(const ring_mirror_t *mirror,
                                  ring_bytes_t from,
                                  ring_bytes_t to,
                                  uint32_t flags,
                                  uint64_t limit,
                                  struct libring_result_t **out,
                                  ring_error_t *err);

/**
 * Returns the number of a mirror's keys, or a negative status.
 */
RING_API int64_t libring_mirror_size(const ring_mirror_t *mirror, ring_error_t *err);

/**
 * Returns the revision of a mirror's state, or a negative status.
 */
RING_API int64_t libring_mirror_revision(const ring_mirror_t *mirror, ring_error_t *err);

/**
 * Returns a bound on staleness, or a negative status. The mirror has every write that was
 * acknowledged longer ago.
 */
RING_API int64_t libring_mirror_staleness_ms(const ring_mirror_t *mirror, ring_error_t *err);

/**
 * Ends a mirror before its result is freed: waits and reads on other threads then fail with
 * RING_CLOSED. Does not block. NULL is ignored.
 */
RING_API void libring_mirror_close(const ring_mirror_t *mirror);

/**
 * Starts an operation on a sans-IO member. Its events arrive as RING_FX_EVENT with this `tag`, and
 * the last is RING_EV_DONE. None follows a refusal. `id`, for ring_core_cancel(), may be NULL.
 */
RING_API
ring_status_t libring_core_submit(ring_core_t *core,
                                  uint64_t now_ns,
                                  struct libring_op_t *owned,
                                  uint64_t tag,
                                  ring_id_t *id,
                                  ring_error_t *err);

/**
 * Decodes the event in the last effect of ring_core_next(), once. It must belong to the member or
 * to libring_core_submit(). Returns RING_OK with a result, RING_AGAIN for an event without one,
 * LIBRING_END after many results, or the operation's failure. `out` may be NULL.
 */
RING_API
ring_status_t libring_core_result(ring_core_t *core,
                                  struct libring_result_t **out,
                                  ring_error_t *err);

/**
 * Whether a sans-IO member certainly holds the lease at `now_ns`. False for NULL.
 */
RING_API
bool libring_core_lease_held(ring_core_t *core,
                             uint64_t now_ns,
                             const struct libring_lease_t *lease);

/* Keys and transactions */

/**
 * Reads a key, or fails with RING_NOT_FOUND.
 * Options: LIBRING_LOCAL, LIBRING_TIMEOUT_MS.
 * Result: value, revision, staleness_ms.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_get(const char *partition, ring_bytes_t key);

/**
 * Reads keys from one snapshot. The `value` of a missing key is NULL.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: items (value, revision).
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_get_many(const char *partition,
                                         const ring_bytes_t *keys,
                                         size_t count);

/**
 * Sets a key.
 * Options: LIBRING_TTL_MS, LIBRING_EXPIRES_AT_MS, LIBRING_EPHEMERAL, LIBRING_MAX_BYTES,
 * LIBRING_KEEP_TTL, LIBRING_TIMEOUT_MS.
 * Result: revision; also a step.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_put(const char *partition,
                                    ring_bytes_t key,
                                    ring_bytes_t value);

/**
 * Deletes a key.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: revision, changed; also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_delete(const char *partition, ring_bytes_t key);

/**
 * Sets a key that has this revision (0: is missing), or fails with RING_CONFLICT.
 * Options: LIBRING_TTL_MS, LIBRING_EXPIRES_AT_MS, LIBRING_EPHEMERAL, LIBRING_MAX_BYTES,
 * LIBRING_KEEP_TTL, LIBRING_TIMEOUT_MS.
 * Result: revision.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_compare_and_set(const char *partition,
                                                ring_bytes_t key,
                                                uint64_t revision,
                                                ring_bytes_t value);

/**
 * Sets a key that has the expected value.
 * Options: LIBRING_TTL_MS, LIBRING_EXPIRES_AT_MS, LIBRING_EPHEMERAL, LIBRING_MAX_BYTES,
 * LIBRING_KEEP_TTL, LIBRING_TIMEOUT_MS.
 * Result: revision.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_compare_value_and_set(const char *partition,
                                                      ring_bytes_t key,
                                                      ring_bytes_t expected,
                                                      ring_bytes_t value);

/**
 * Deletes a key that has this revision.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_compare_and_delete(const char *partition,
                                                   ring_bytes_t key,
                                                   uint64_t revision);

/**
 * Deletes a key that has the expected value.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_compare_value_and_delete(const char *partition,
                                                         ring_bytes_t key,
                                                         ring_bytes_t expected);

/**
 * Applies puts and deletes of one partition atomically. Its puts share one budget.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: revision.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_batch(struct libring_op_t *const *owned,
                                      size_t count);

/**
 * Adds to a decimal counter. Bounds apply only in a transaction.
 * Options: LIBRING_TTL_MS, LIBRING_EXPIRES_AT_MS, LIBRING_EPHEMERAL, LIBRING_MAX_BYTES,
 * LIBRING_MIN, LIBRING_MAX, LIBRING_TIMEOUT_MS.
 * Result: sum, revision; also a step.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_increment(const char *partition,
                                          ring_bytes_t key,
                                          int64_t amount);

/**
 * Reads the expiry of a key.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: ttl_ms, ephemeral, evictable.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_ttl(const char *partition, ring_bytes_t key);

/**
 * Changes only the expiry of a key. A missing key is RING_NOT_FOUND, except in a step.
 * Options: LIBRING_TTL_MS, LIBRING_EXPIRES_AT_MS, LIBRING_MAX_BYTES, LIBRING_IF_REVISION,
 * LIBRING_TIMEOUT_MS.
 * Result: revision; also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_expire(const char *partition, ring_bytes_t key);

/**
 * Removes the expiry of a key. A missing key is RING_NOT_FOUND, except in a step.
 * Options: LIBRING_IF_REVISION, LIBRING_TIMEOUT_MS.
 * Result: revision; also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_persist(const char *partition, ring_bytes_t key);

/**
 * Reads a range of keys from one snapshot.
 * Options: LIBRING_PREFIX, LIBRING_FROM, LIBRING_TO, LIBRING_LIMIT, LIBRING_REVERSE,
 * LIBRING_LOCAL, LIBRING_TIMEOUT_MS.
 * Result: many: key, value, revision, staleness_ms.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_scan(const char *partition);

/**
 * Follows the changes of a range.
 * Options: LIBRING_PREFIX, LIBRING_FROM, LIBRING_TO, LIBRING_AFTER_REVISION,
 * LIBRING_REPORT_START, LIBRING_TIMEOUT_MS.
 * Result: many: key, value, revision, deleted.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_watch(const char *partition);

/**
 * Deletes a range of keys, in batches.
 * Options: LIBRING_PREFIX, LIBRING_FROM, LIBRING_TO, LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_delete_range(const char *partition);

/**
 * Deletes all keys, in batches.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_clear(const char *partition);

/**
 * Describes a partition, and counts its keys.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: json, count, revision.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_info(const char *partition);

/**
 * Lists the partitions that have keys.
 * Options: LIBRING_PREFIX, LIBRING_LIMIT, LIBRING_CURSOR, LIBRING_TIMEOUT_MS.
 * Result: items (name), cursor.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_partitions(void);

/**
 * Commits steps atomically. The ids are those of its records and jobs.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: id, items (id).
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_atomic(struct libring_op_t *const *owned,
                                       size_t count);

/**
 * Requires that a key has this revision (0: is missing).
 * Result: only a step.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_expect(const char *partition,
                                       ring_bytes_t key,
                                       uint64_t revision);

/**
 * Requires that a key has this value.
 * Result: only a step.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_expect_value(const char *partition,
                                             ring_bytes_t key,
                                             ring_bytes_t value);

/**
 * Requires that a range has `count` keys, and none changed after `revision`.
 * Options: LIBRING_PREFIX, LIBRING_FROM, LIBRING_TO.
 * Result: only a step.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_expect_range(const char *partition,
                                             uint32_t count,
                                             uint64_t revision);

/* Mirrored ranges */

/**
 * Loads a range of keys into memory, and keeps it current until the result is freed.
 * Options: LIBRING_PREFIX, LIBRING_FROM, LIBRING_TO, LIBRING_MAX_BYTES,
 * LIBRING_MAX_STALENESS_MS, LIBRING_TIMEOUT_MS.
 * Result: mirror, revision.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_mirror(const char *partition);

/**
 * Waits until the mirror has every write that was acknowledged before this call.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: revision.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_mirror_refresh(const ring_mirror_t *mirror);

/**
 * Waits for a state that is newer than the one that this call last reported, or than the load.
 * Options: LIBRING_AFTER_REVISION, LIBRING_TIMEOUT_MS.
 * Result: revision.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_mirror_changed(const ring_mirror_t *mirror);

/* Leases */

/**
 * Acquires an exclusive lock, or fails with RING_TAKEN after the wait.
 * Options: LIBRING_WAIT_MS, LIBRING_TTL_MS, LIBRING_HOLDER, LIBRING_MANUAL_RENEWAL,
 * LIBRING_HOLDER_VALUE.
 * Result: lease.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_lock(const char *name);

/**
 * Acquires a shared lock.
 * Options: LIBRING_WAIT_MS, LIBRING_TTL_MS, LIBRING_HOLDER, LIBRING_MANUAL_RENEWAL,
 * LIBRING_HOLDER_VALUE.
 * Result: lease.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_lock_shared(const char *name);

/**
 * Acquires a permit of a semaphore.
 * Options: LIBRING_WAIT_MS, LIBRING_TTL_MS, LIBRING_HOLDER, LIBRING_MANUAL_RENEWAL,
 * LIBRING_HOLDER_VALUE, LIBRING_PERMITS.
 * Result: lease.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_acquire(const char *name);

/**
 * Campaigns until this node leads the election.
 * Options: LIBRING_WAIT_MS, LIBRING_TTL_MS, LIBRING_HOLDER, LIBRING_MANUAL_RENEWAL.
 * Result: lease.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_elect(const char *name, ring_bytes_t value);

/**
 * Follows the leader of an election.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: many: token, value.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_observe(const char *name);

/**
 * Releases a lease. As a step, it also requires that the lease is held.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_release(const struct libring_lease_t *lease);

/**
 * Releases the lease of a named holder. Outside a transaction, token 0 means any.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: also a step.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_release_as(const char *name,
                                           ring_bytes_t holder,
                                           uint64_t token);

/**
 * Extends a lease, by default to 10 s from now.
 * Options: LIBRING_TTL_MS, LIBRING_TIMEOUT_MS.
 * Result: lease.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_renew(const struct libring_lease_t *lease);

/**
 * Extends the lease of a named holder.
 * Options: LIBRING_TTL_MS, LIBRING_TIMEOUT_MS.
 * Result: lease.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_renew_as(const char *name,
                                         ring_bytes_t holder,
                                         uint64_t token);

/**
 * Requires that a lease is held.
 * Result: only a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_expect_held(const struct libring_lease_t *lease);

/**
 * Requires that a named holder has its lease.
 * Result: only a step.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_expect_held_as(const char *name,
                                               ring_bytes_t holder,
                                               uint64_t token);

/**
 * Creates a semaphore.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_semaphore_create(const char *name,
                                                 uint32_t permits);

/**
 * Changes the number of permits of a semaphore. `count` is the previous number.
 * Options: LIBRING_PERMITS, LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_semaphore_resize(const char *name,
                                                 uint32_t permits);

/**
 * Removes a semaphore.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_semaphore_destroy(const char *name);

/**
 * Describes and counts the holders.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: json, count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_holders(const char *name);

/**
 * Describes the semaphores with the most waiters.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: json.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_contended(void);

/* The cluster and requests */

/**
 * Lists the members. `member_id` is this node.
 * Options: LIBRING_WITH_CLIENTS.
 * Result: items (member), member_id.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_members(void);

/**
 * Follows the node's events from now on.
 * Result: many: event.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_events(void);

/**
 * Describes a member (0: this one).
 * Options: LIBRING_TIMEOUT_MS.
 * Result: json, member_id.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_status(uint64_t member_id);

/**
 * Reads this node's metrics, in the text format of Prometheus.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: value.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_metrics(void);

/**
 * Returns the verdict of `ring status`. An outage is a verdict, not a failure.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: verdict, json.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_verdict(void);

/**
 * Waits until this node is connected to a majority, and has caught up.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_wait_until_ready(void);

/**
 * Reads the id of the cluster.
 * Result: cluster_id.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_cluster_id(void);

/**
 * Adds an address at which to look for members.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_join(const char *address);

/**
 * Requests that a member (0: this one) leave. It then emits RING_EV_LEFT or RING_EV_STAYS.
 * Options: LIBRING_FORCE, LIBRING_TIMEOUT_MS.
 * Result: json, member_id.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_leave(uint64_t member_id);

/**
 * Reads the number of replicas of each shard.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_replication(void);

/**
 * Sets the number of replicas of each shard.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_set_replication(uint32_t replicas);

/**
 * Switches to a new data format, after which no member can be rolled back.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_finalize_upgrade(uint32_t format);

/**
 * Lists the owner of a key, and its successors.
 * Result: member_id, items (member_id).
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_owners(ring_bytes_t key, uint32_t count);

/**
 * Lists the owner of a slot, and its successors.
 * Result: member_id, items (member_id).
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_slot_owners(uint32_t slot, uint32_t count);

/**
 * Reports the new owner when a key moves away from this member, and ends.
 * Options: LIBRING_WITH_SUCCESSOR.
 * Result: many: member_id, moved.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_track(ring_bytes_t key);

/**
 * Reports when a key moves to this member, and ends.
 * Result: many: member_id, moved.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_replica(ring_bytes_t key);

/**
 * Sends a request to the owner of a key.
 * Options: libring_set_header, LIBRING_ONCE, LIBRING_ONE_WAY, LIBRING_TIMEOUT_MS.
 * Result: value, headers.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_request(ring_bytes_t key,
                                        const char *route,
                                        ring_bytes_t body);

/**
 * Sends a request to a member.
 * Options: libring_set_header, LIBRING_ONCE, LIBRING_ONE_WAY, LIBRING_TIMEOUT_MS.
 * Result: value, headers.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_request_to(uint64_t member_id,
                                           const char *route,
                                           ring_bytes_t body);

/**
 * Sends a request to the leader of a partition.
 * Options: libring_set_header, LIBRING_ONCE, LIBRING_ONE_WAY, LIBRING_TIMEOUT_MS.
 * Result: value, headers.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_partition_request(const char *partition,
                                                  const char *route,
                                                  ring_bytes_t body);

/**
 * Receives the requests of a route.
 * Options: LIBRING_BACKLOG.
 * Result: many: request.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_handle(const char *route);

/**
 * Receives the requests of all routes without a handler.
 * Options: LIBRING_BACKLOG.
 * Result: many: request.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_handle_rest(void);

/**
 * Responds to a request. RING_CANCELLED: the caller no longer waits.
 * Options: libring_set_header.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_respond(const struct libring_request_t *request,
                                        ring_bytes_t body);

/**
 * Responds with an error, which the caller gets as RING_HANDLER_ERROR.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_respond_error(const struct libring_request_t *request,
                                              uint32_t code,
                                              const char *message);

/**
 * Declares that all handlers exist, which ends the effect of RING_HOLD.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_serve(void);

/**
 * Leaves the ring before a close, so that new requests go to other members.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_drain(void);

/* Topics and procs */

/**
 * Appends or schedules a record.
 * Options: libring_set_header, LIBRING_DELAY_MS, LIBRING_DUE_AT_MS, LIBRING_DEDUPE_KEY,
 * LIBRING_DEDUPE_WINDOW_MS, LIBRING_TIMEOUT_MS.
 * Result: id, items (id), duplicate, cancelled, scheduled; also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_commit(const char *topic, ring_bytes_t body);

/**
 * Runs several libring_op_topic_commit() atomically.
 * Options: LIBRING_DEDUPE_KEY, LIBRING_DEDUPE_WINDOW_MS, LIBRING_TIMEOUT_MS.
 * Result: id, items (id), duplicate, cancelled, scheduled.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_topic_commit_many(struct libring_op_t *const *owned,
                                                  size_t count);

/**
 * Cancels a scheduled record.
 * Options: LIBRING_FREE_DEDUPE_KEY, LIBRING_TIMEOUT_MS.
 * Result: changed.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_cancel(const char *topic, const char *id);

/**
 * Counts the scheduled records.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: count, due_ms.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_scheduled(const char *topic);

/**
 * Reads a range of records.
 * Options: LIBRING_FIRST_ID, LIBRING_AFTER_ID, LIBRING_LAST_ID, LIBRING_BEFORE_ID,
 * LIBRING_LIMIT, LIBRING_REVERSE, LIBRING_TIMEOUT_MS.
 * Result: many: id, value, headers.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_range(const char *topic);

/**
 * Reads records, and then follows new ones.
 * Options: LIBRING_OFFSET, LIBRING_LIMIT, LIBRING_REPORT_START, LIBRING_TIMEOUT_MS.
 * Result: many: id, value, headers.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_tail(const char *topic);

/**
 * Describes a topic, and counts its records.
 * Options: LIBRING_WITH_SCHEDULED, LIBRING_TIMEOUT_MS.
 * Result: json, count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_info(const char *topic);

/**
 * Describes all topics.
 * Options: LIBRING_WITH_SCHEDULED, LIBRING_TIMEOUT_MS.
 * Result: json, count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topics(void);

/**
 * Removes the old records that no proc needs.
 * Options: LIBRING_MAX_AGE_MS, LIBRING_MAX_BYTES, LIBRING_MAX_RECORDS, LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_gc(const char *topic);

/**
 * Removes such records from all topics.
 * Options: LIBRING_MAX_AGE_MS, LIBRING_MAX_BYTES, LIBRING_MAX_RECORDS, LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_gc(void);

/**
 * Sets the retention policy.
 * Options: LIBRING_MAX_AGE_MS, LIBRING_MAX_BYTES, LIBRING_MAX_RECORDS, LIBRING_INTERVAL_MS,
 * LIBRING_ONLY_FINISHED, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_retain(const char *topic);

/**
 * Removes the retention policy.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_retain_all(const char *topic);

/**
 * Deletes a topic.
 * Options: LIBRING_FORCE, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_delete(const char *topic);

/**
 * Moves dead letters back to their topics.
 * Options: LIBRING_OUTPUT_TOPIC, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_topic_replay(const char *topic);

/**
 * Creates a proc, or replaces its options.
 * Options: LIBRING_SHARED, LIBRING_SERIAL, LIBRING_MAX_RECLAIMS, LIBRING_CONTINUE_ON_FAILURE,
 * LIBRING_DISABLE_ON_FAILURE, LIBRING_DEAD_LETTER, LIBRING_RECLAIM_TIMEOUT_MS,
 * LIBRING_MAX_PENDING, LIBRING_BACKOFF_MIN_MS, LIBRING_BACKOFF_MAX_MS, LIBRING_OFFSET,
 * LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_create(const char *topic, const char *name);

/**
 * Creates a proc, or changes the given options and reports its earlier state.
 * Options: LIBRING_SHARED, LIBRING_SERIAL, LIBRING_MAX_RECLAIMS, LIBRING_CONTINUE_ON_FAILURE,
 * LIBRING_DISABLE_ON_FAILURE, LIBRING_DEAD_LETTER, LIBRING_RECLAIM_TIMEOUT_MS,
 * LIBRING_MAX_PENDING, LIBRING_BACKOFF_MIN_MS, LIBRING_BACKOFF_MAX_MS, LIBRING_OFFSET,
 * LIBRING_TIMEOUT_MS.
 * Result: json.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_apply(const char *topic, const char *name);

/**
 * Changes the given options of an existing proc.
 * Options: LIBRING_SHARED, LIBRING_SERIAL, LIBRING_MAX_RECLAIMS, LIBRING_CONTINUE_ON_FAILURE,
 * LIBRING_DISABLE_ON_FAILURE, LIBRING_DEAD_LETTER, LIBRING_RECLAIM_TIMEOUT_MS,
 * LIBRING_MAX_PENDING, LIBRING_BACKOFF_MIN_MS, LIBRING_BACKOFF_MAX_MS, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_update(const char *topic, const char *name);

/**
 * Moves a proc to an offset.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_proc_seek(const char *topic,
                                          const char *name,
                                          const char *offset);

/**
 * Disables a proc.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_disable(const char *topic, const char *name);

/**
 * Resumes a proc.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_resume(const char *topic, const char *name);

/**
 * Removes a proc or a subscription.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_destroy(const char *topic, const char *name);

/**
 * Describes a proc, and counts its unacked records.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: json, count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_inspect(const char *topic, const char *name);

/**
 * Inspects a proc of any topic.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: json, count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_proc_find(const char *name);

/**
 * Describes all procs.
 * Options: LIBRING_TOPIC, LIBRING_TIMEOUT_MS.
 * Result: json, count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_procs(void);

/**
 * Waits until all procs, or the given ones, have acked all records.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_wait_for_procs(void);

/**
 * Creates a proc that ends with this node.
 * Options: LIBRING_SHARED, LIBRING_SERIAL, LIBRING_MAX_RECLAIMS, LIBRING_CONTINUE_ON_FAILURE,
 * LIBRING_DISABLE_ON_FAILURE, LIBRING_DEAD_LETTER, LIBRING_RECLAIM_TIMEOUT_MS,
 * LIBRING_MAX_PENDING, LIBRING_BACKOFF_MIN_MS, LIBRING_BACKOFF_MAX_MS, LIBRING_OFFSET,
 * LIBRING_TIMEOUT_MS.
 * Result: name.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_subscribe(const char *topic);

/**
 * Claims records, or fails with RING_NOT_FOUND after the wait.
 * Options: LIBRING_SHARED, LIBRING_SERIAL, LIBRING_MAX_RECLAIMS, LIBRING_CONTINUE_ON_FAILURE,
 * LIBRING_DISABLE_ON_FAILURE, LIBRING_DEAD_LETTER, LIBRING_RECLAIM_TIMEOUT_MS,
 * LIBRING_MAX_PENDING, LIBRING_BACKOFF_MIN_MS, LIBRING_BACKOFF_MAX_MS, LIBRING_OFFSET,
 * LIBRING_LIMIT, LIBRING_WAIT_MS, LIBRING_PREFETCH, LIBRING_SKIP_TRANSIENT,
 * LIBRING_SKIP_DISABLED, LIBRING_MUST_EXIST, LIBRING_TIMEOUT_MS.
 * Result: claim, ttl_ms, items (id, value, headers).
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_claim(const char *topic, const char *name);

/**
 * Runs one of several libring_op_claim() whose proc has records.
 * Options: LIBRING_LIMIT, LIBRING_WAIT_MS, LIBRING_PREFETCH, LIBRING_SKIP_TRANSIENT,
 * LIBRING_SKIP_DISABLED, LIBRING_TIMEOUT_MS.
 * Result: claim, ttl_ms, items (id, value, headers).
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_claim_any(struct libring_op_t *const *owned,
                                          size_t count);

/**
 * Acks a claim.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_ack(const char *token);

/**
 * Acks a claim, and runs several libring_op_topic_commit() exactly once.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: id, items (id).
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_ack_commit(const char *token,
                                           struct libring_op_t *const *owned,
                                           size_t count);

/**
 * Fails a claim.
 * Options: LIBRING_DELAY_MS, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_reclaim(const char *token, const char *message);

/**
 * Returns a claim without counting a failure.
 * Options: LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_give_back(const char *token);

/**
 * Keeps a claim open.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: ttl_ms.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_extend(const char *token, int64_t ttl_ms);

/**
 * Runs a processor. Each claim is answered like a job.
 * Options: LIBRING_SHARED, LIBRING_SERIAL, LIBRING_MAX_RECLAIMS, LIBRING_CONTINUE_ON_FAILURE,
 * LIBRING_DISABLE_ON_FAILURE, LIBRING_DEAD_LETTER, LIBRING_RECLAIM_TIMEOUT_MS,
 * LIBRING_MAX_PENDING, LIBRING_BACKOFF_MIN_MS, LIBRING_BACKOFF_MAX_MS, LIBRING_OFFSET,
 * LIBRING_INPUT_TOPIC, LIBRING_OUTPUT_TOPIC, LIBRING_LIMIT, LIBRING_MAX_RUN_TIME_MS,
 * LIBRING_WAIT_FOR_CANCELLED, LIBRING_STOP_WITHIN_MS, LIBRING_REPORT_START.
 * Result: many: job, claim, items (id, value, headers).
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_topic_work(const char *topic,
                                           const char *name,
                                           uint32_t concurrency);

/* Job queues */

/**
 * Adds a job, and those of libring_set_children().
 * Options: LIBRING_JOB_KEY, LIBRING_PRIORITY, LIBRING_JOB_REF, libring_set_header,
 * LIBRING_DELAY_MS, LIBRING_DUE_AT_MS, LIBRING_DEDUPE_KEY, LIBRING_DEDUPE_WINDOW_MS,
 * LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: id, items (id), duplicate; also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_add(const char *queue, ring_bytes_t payload);

/**
 * Runs several libring_op_job_add() of one queue atomically.
 * Options: LIBRING_DEDUPE_KEY, LIBRING_DEDUPE_WINDOW_MS, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: id, items (id), duplicate.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_job_add_many(struct libring_op_t *const *owned,
                                             size_t count);

/**
 * Runs a worker, which has at most `concurrency` unanswered jobs.
 * Options: LIBRING_MAX_RUN_TIME_MS, LIBRING_WAIT_FOR_CANCELLED, LIBRING_STOP_WITHIN_MS,
 * LIBRING_BRIDGE, LIBRING_REPORT_START, LIBRING_PROC.
 * Result: many: job.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_work(const char *queue, uint32_t concurrency);

/**
 * Takes jobs, which the node holds until they are answered. Freeing the result releases those
 * without an answer.
 * Options: LIBRING_LIMIT, LIBRING_WAIT_MS, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: items (job).
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_take(const char *queue);

/**
 * Takes jobs from the queues of several libring_op_job_take(), by priority.
 * Options: LIBRING_LIMIT, LIBRING_WAIT_MS, LIBRING_TIMEOUT_MS.
 * Result: items (job).
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_job_take_any(struct libring_op_t *const *owned,
                                             size_t count);

/**
 * Completes a running job.
 * Options: LIBRING_OUTPUT.
 * Result: also a step.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_complete(const struct libring_job_t *job);

/**
 * Fails the attempt of a running job.
 * Options: LIBRING_DELAY_MS, LIBRING_PERMANENT, LIBRING_ERROR_TYPE, LIBRING_STACK.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_job_fail(const struct libring_job_t *job,
                                         const char *message);

/**
 * Runs a queue's job again later, without counting a failure.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_job_postpone(const struct libring_job_t *job,
                                             int64_t delay_ms);

/**
 * Returns a running job without counting a failure.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_release(const struct libring_job_t *job);

/**
 * Reads a job, or fails with RING_NOT_FOUND.
 * Options: LIBRING_JOB_REF, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: job.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_get(const char *queue, const char *id);

/**
 * Reads a job once it is completed or dead.
 * Options: LIBRING_JOB_REF, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: job.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_wait(const char *queue, const char *id);

/**
 * Reads a page of children, with their results.
 * Options: LIBRING_CURSOR, LIBRING_JOB_REF, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: items (id, outcome, value), cursor.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_children(const char *queue, const char *id);

/**
 * Cancels a job and its children.
 * Options: LIBRING_JOB_REF, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: changed.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_cancel(const char *queue, const char *id);

/**
 * Reads a page of jobs.
 * Options: LIBRING_JOB_STATE, LIBRING_JOB_KEY, LIBRING_LIMIT, LIBRING_CURSOR, LIBRING_PROC,
 * LIBRING_TIMEOUT_MS.
 * Result: items (job), cursor.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_jobs(const char *queue);

/**
 * Makes a delayed, retrying or dead job due now.
 * Options: LIBRING_JOB_REF, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: changed.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_retry(const char *queue, const char *id);

/**
 * Retries all dead jobs.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_retry_dead(const char *queue);

/**
 * Removes a job that is not running.
 * Options: LIBRING_JOB_REF, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: changed.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_job_remove(const char *queue, const char *id);

/**
 * Changes the given options of a queue.
 * Options: LIBRING_ATTEMPTS, LIBRING_BACKOFF_MIN_MS, LIBRING_BACKOFF_MAX_MS,
 * LIBRING_JITTER_PERCENT, LIBRING_STALL_TIMEOUT_MS, LIBRING_MAX_RUNNING, LIBRING_RATE_LIMIT,
 * LIBRING_RATE_PER_MS, LIBRING_RATE_BURST, LIBRING_KEEP_DEAD_MS, LIBRING_KEEP_COMPLETED_MS,
 * LIBRING_KEY_CONCURRENCY, LIBRING_KEY_RATE_LIMIT, LIBRING_KEY_RATE_PER_MS,
 * LIBRING_KEY_RATE_BURST, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_configure(const char *queue);

/**
 * Describes a queue.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: json.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_status(const char *queue);

/**
 * Describes all queues.
 * Options: LIBRING_TIMEOUT_MS.
 * Result: json, count.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queues(void);

/**
 * Pauses a queue.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_pause(const char *queue);

/**
 * Resumes a queue.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_resume(const char *queue);

/**
 * Removes all jobs.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_clear(const char *queue);

/**
 * Removes a queue.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: changed.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_destroy(const char *queue);

/**
 * Waits until no job is due, waiting, running or retrying.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_wait(const char *queue);

/**
 * Reads a page of the keys in use.
 * Options: LIBRING_LIMIT, LIBRING_CURSOR, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: items (key, json), cursor.
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_queue_keys(const char *queue);

/**
 * Overrides the limits of a key.
 * Options: LIBRING_KEY_CONCURRENCY, LIBRING_KEY_RATE_LIMIT, LIBRING_KEY_RATE_PER_MS,
 * LIBRING_KEY_RATE_BURST, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_queue_key_configure(const char *queue,
                                                    ring_bytes_t key);

/**
 * Pauses a key.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_queue_key_pause(const char *queue,
                                                ring_bytes_t key);

/**
 * Resumes a key.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_queue_key_resume(const char *queue,
                                                 ring_bytes_t key);

/**
 * Removes the overrides and the pause of a key.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_queue_key_reset(const char *queue,
                                                ring_bytes_t key);

/**
 * Creates or replaces a schedule.
 * Options: LIBRING_CRON, LIBRING_TIME_ZONE, LIBRING_EVERY_MS, LIBRING_OVERLAP,
 * LIBRING_JOB_KEY, LIBRING_PRIORITY, LIBRING_PROC, LIBRING_TIMEOUT_MS.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_schedule_set(const char *queue,
                                             const char *name,
                                             ring_bytes_t payload);

/**
 * Removes a schedule.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: changed.
 */
RING_API
LIBRING_MUST_USE
struct libring_op_t *libring_op_schedule_remove(const char *queue,
                                                const char *name);

/**
 * Lists the schedules.
 * Options: LIBRING_PROC, LIBRING_TIMEOUT_MS.
 * Result: items (key, value, json).
 */
RING_API LIBRING_MUST_USE struct libring_op_t *libring_op_schedules(const char *queue);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* LIBRING_H */
