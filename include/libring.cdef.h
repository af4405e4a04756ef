/* Made from libring.h by `make header`, for tools that read C declarations, such as Python's cffi.
 * Read ring.cdef.h first. Not for C compilers. */
#define LIBRING_FOREVER -1
typedef enum libring_int_option_t {
  LIBRING_TIMEOUT_MS = 1,
  LIBRING_WAIT_MS = 2,
  LIBRING_TTL_MS = 3,
  LIBRING_EXPIRES_AT_MS = 4,
  LIBRING_EPHEMERAL = 5,
  LIBRING_KEEP_TTL = 6,
  LIBRING_LOCAL = 7,
  LIBRING_LIMIT = 8,
  LIBRING_REVERSE = 9,
  LIBRING_AFTER_REVISION = 10,
  LIBRING_REPORT_START = 11,
  LIBRING_MIN = 12,
  LIBRING_MAX = 13,
  LIBRING_PERMITS = 14,
  LIBRING_MANUAL_RENEWAL = 15,
  LIBRING_ONCE = 16,
  LIBRING_ONE_WAY = 17,
  LIBRING_BACKLOG = 18,
  LIBRING_WITH_CLIENTS = 19,
  LIBRING_WITH_SUCCESSOR = 20,
  LIBRING_FORCE = 21,
  LIBRING_DELAY_MS = 22,
  LIBRING_DUE_AT_MS = 23,
  LIBRING_DEDUPE_WINDOW_MS = 24,
  LIBRING_FREE_DEDUPE_KEY = 25,
  LIBRING_WITH_SCHEDULED = 26,
  LIBRING_MAX_AGE_MS = 27,
  LIBRING_MAX_BYTES = 28,
  LIBRING_MAX_RECORDS = 29,
  LIBRING_INTERVAL_MS = 30,
  LIBRING_ONLY_FINISHED = 31,
  LIBRING_SHARED = 32,
  LIBRING_SERIAL = 33,
  LIBRING_MUST_EXIST = 34,
  LIBRING_MAX_RECLAIMS = 35,
  LIBRING_CONTINUE_ON_FAILURE = 36,
  LIBRING_DISABLE_ON_FAILURE = 37,
  LIBRING_RECLAIM_TIMEOUT_MS = 38,
  LIBRING_MAX_PENDING = 39,
  LIBRING_BACKOFF_MIN_MS = 40,
  LIBRING_BACKOFF_MAX_MS = 41,
  LIBRING_SKIP_DISABLED = 42,
  LIBRING_PREFETCH = 43,
  LIBRING_MAX_RUN_TIME_MS = 44,
  LIBRING_STOP_WITHIN_MS = 45,
  LIBRING_WAIT_FOR_CANCELLED = 46,
  LIBRING_PERMANENT = 47,
  LIBRING_PRIORITY = 48,
  LIBRING_ATTEMPTS = 49,
  LIBRING_JITTER_PERCENT = 50,
  LIBRING_STALL_TIMEOUT_MS = 51,
  LIBRING_MAX_RUNNING = 52,
  LIBRING_RATE_LIMIT = 53,
  LIBRING_RATE_PER_MS = 54,
  LIBRING_RATE_BURST = 55,
  LIBRING_KEY_CONCURRENCY = 56,
  LIBRING_KEY_RATE_LIMIT = 57,
  LIBRING_KEY_RATE_PER_MS = 58,
  LIBRING_KEY_RATE_BURST = 59,
  LIBRING_KEEP_DEAD_MS = 60,
  LIBRING_KEEP_COMPLETED_MS = 61,
  LIBRING_EVERY_MS = 62,
  LIBRING_OVERLAP = 63,
  LIBRING_SKIP_TRANSIENT = 64,
  LIBRING_MAX_STALENESS_MS = 65,
  LIBRING_BRIDGE = 66,
  LIBRING_IF_REVISION = 67,
} libring_int_option_t;
typedef enum libring_bytes_option_t {
  LIBRING_PREFIX = 1001,
  LIBRING_FROM = 1002,
  LIBRING_TO = 1003,
  LIBRING_CURSOR = 1004,
  LIBRING_HOLDER = 1005,
  LIBRING_HOLDER_VALUE = 1006,
  LIBRING_DEDUPE_KEY = 1007,
  LIBRING_FIRST_ID = 1008,
  LIBRING_AFTER_ID = 1009,
  LIBRING_LAST_ID = 1010,
  LIBRING_BEFORE_ID = 1011,
  LIBRING_OFFSET = 1012,
  LIBRING_TOPIC = 1013,
  LIBRING_PROC = 1014,
  LIBRING_DEAD_LETTER = 1015,
  LIBRING_INPUT_TOPIC = 1016,
  LIBRING_OUTPUT_TOPIC = 1017,
  LIBRING_OUTPUT = 1018,
  LIBRING_JOB_KEY = 1019,
  LIBRING_JOB_STATE = 1020,
  LIBRING_CRON = 1021,
  LIBRING_TIME_ZONE = 1022,
  LIBRING_JOB_REF = 1023,
  LIBRING_ERROR_TYPE = 1024,
  LIBRING_STACK = 1025,
} libring_bytes_option_t;
typedef struct libring_iter_t libring_iter_t;
typedef struct libring_loop_t libring_loop_t;
typedef struct libring_op_t libring_op_t;
typedef struct libring_txn_t libring_txn_t;
typedef struct libring_header_t {
  const char *name;
  const char *value;
  size_t value_len;
} libring_header_t;
typedef struct libring_lease_t {
  const char *name;
  const char *holder;
  size_t holder_len;
  uint64_t token;
  int64_t ttl_ms;
} libring_lease_t;
typedef struct libring_claim_t {
  const char *token;
  const char *topic;
  const char *proc_name;
  uint32_t failures;
} libring_claim_t;
typedef struct libring_children_t {
  uint32_t pending;
  uint32_t completed;
  uint32_t dead;
  uint32_t cancelled;
  uint32_t removed;
} libring_children_t;
typedef struct libring_failure_t {
  uint64_t attempt;
  const char *error_type;
  const char *error;
  const char *stack;
  const char *worker;
  uint64_t started_ms;
  uint64_t ended_ms;
} libring_failure_t;
typedef struct libring_job_t {
  const char *id;
  const char *payload;
  size_t payload_len;
  const char *key;
  size_t key_len;
  const struct libring_header_t *headers;
  size_t header_count;
  uint32_t failures;
  int32_t priority;
  const char *state;
  const char *last_error;
  uint64_t due_ms;
  const char *schedule;
  uint64_t occurrence_ms;
  const void *internal;
  const char *ref;
  size_t ref_len;
  const char *parent;
  const struct libring_children_t *children;
  bool cancelled;
  const char *progress;
  size_t progress_len;
  const char *result;
  size_t result_len;
  const char *worker;
  uint64_t started_ms;
  uint64_t ended_ms;
  const struct libring_failure_t *last_failures;
  size_t last_failure_count;
  bool was_delivered;
  const char *queue;
  size_t queue_index;
} libring_job_t;
typedef struct libring_request_t {
  const char *id;
  const char *route;
  const char *key;
  size_t key_len;
  const char *partition;
  const char *body;
  size_t body_len;
  const struct libring_header_t *headers;
  size_t header_count;
  uint64_t caller_id;
  int64_t timeout_ms;
  uint64_t attempt;
  bool one_way;
  const void *internal;
} libring_request_t;
typedef struct libring_member_t {
  uint64_t id;
  const char *name;
  const char *address;
  const char *zone;
  const char *state;
  const char *standing;
  uint64_t weight;
  const struct libring_header_t *tags;
  size_t tag_count;
  bool connected;
  bool client;
} libring_member_t;
typedef struct libring_slots_t {
  uint32_t start;
  uint32_t end;
} libring_slots_t;
typedef struct libring_event_t {
  uint32_t kind;
  bool up;
  uint64_t member_id;
  uint64_t change;
  uint64_t shard;
  const char *name;
  const char *topic;
  const char *address;
  const char *message;
  const struct libring_lease_t *lease;
  const struct libring_slots_t *slots;
  size_t range_count;
  uint64_t missed;
} libring_event_t;
typedef struct libring_verdict_t {
  uint32_t level;
  const char *summary;
  const char *const *problems;
  size_t problem_count;
  const char *const *notes;
  size_t note_count;
} libring_verdict_t;
typedef struct libring_result_t {
  const char *key;
  size_t key_len;
  const char *value;
  size_t value_len;
  uint64_t revision;
  const char *id;
  const char *name;
  int64_t sum;
  uint64_t count;
  int64_t ttl_ms;
  int64_t staleness_ms;
  uint64_t due_ms;
  uint64_t member_id;
  uint64_t cluster_id;
  uint64_t token;
  bool changed;
  bool deleted;
  bool ephemeral;
  bool duplicate;
  bool cancelled;
  bool scheduled;
  bool moved;
  bool started;
  const struct libring_header_t *headers;
  size_t header_count;
  const struct libring_result_t *const *items;
  size_t item_count;
  const char *cursor;
  size_t cursor_len;
  const char *json;
  const struct libring_lease_t *lease;
  const struct libring_claim_t *claim;
  const struct libring_job_t *job;
  const struct libring_request_t *request;
  const struct libring_member_t *member;
  const struct libring_event_t *event;
  const char *outcome;
  const ring_mirror_t *mirror;
  bool evictable;
  const struct libring_verdict_t *verdict;
} libring_result_t;
typedef void libring_callback_t(void *arg, struct libring_result_t *owned, const ring_error_t *end);
#define LIBRING_END -1000
#define LIBRING_ABORTED -1001
ring_status_t libring_connect(const char *addresses,
                              const ring_options_t *options,
                              ring_node_t **out,
                              ring_error_t *err);
ring_status_t libring_open(const ring_options_t *options, ring_node_t **out, ring_error_t *err);
void libring_close(ring_node_t *owned);
ring_status_t libring_call(ring_node_t *node,
                           struct libring_op_t *owned,
                           struct libring_result_t **out,
                           ring_error_t *err);
ring_status_t libring_iter_open(ring_node_t *node,
                                struct libring_op_t *owned,
                                struct libring_iter_t **out,
                                ring_error_t *err);
ring_status_t libring_iter_next(struct libring_iter_t *iter,
                                int64_t timeout_ms,
                                struct libring_result_t **out,
                                ring_error_t *err);
void libring_iter_stop(struct libring_iter_t *iter);
ring_status_t libring_iter_set_concurrency(struct libring_iter_t *iter,
                                           uint32_t concurrency,
                                           ring_error_t *err);
void libring_iter_free(struct libring_iter_t *owned);
ring_status_t libring_transact(ring_node_t *node,
                               ring_status_t (*body)(struct libring_txn_t *txn, void *arg),
                               void *arg,
                               ring_error_t *err);
ring_status_t libring_txn_call(struct libring_txn_t *txn,
                               struct libring_op_t *owned,
                               const struct libring_result_t **borrowed);
ring_status_t libring_loop_open(ring_node_t *node, struct libring_loop_t **out, ring_error_t *err);
int32_t libring_loop_fd(const struct libring_loop_t *event_loop);
ring_id_t libring_loop_start(struct libring_loop_t *event_loop,
                             struct libring_op_t *owned,
                             libring_callback_t *callback,
                             void *arg);
void libring_loop_stop(struct libring_loop_t *event_loop, ring_id_t id);
ring_status_t libring_loop_set_concurrency(struct libring_loop_t *event_loop,
                                           ring_id_t id,
                                           uint32_t concurrency,
                                           ring_error_t *err);
int32_t libring_loop_dispatch(struct libring_loop_t *event_loop);
void libring_loop_free(struct libring_loop_t *owned);
ring_bytes_t libring_bytes(const void *data, size_t len);
void libring_set_int(struct libring_op_t *op, enum libring_int_option_t option, int64_t value);
void libring_set_bytes(struct libring_op_t *op,
                       enum libring_bytes_option_t option,
                       ring_bytes_t value);
void libring_set_header(struct libring_op_t *op, const char *name, ring_bytes_t value);
void libring_set_children(struct libring_op_t *op, struct libring_op_t *const *owned, size_t count);
void libring_op_free(struct libring_op_t *owned);
void libring_result_free(struct libring_result_t *owned);
bool libring_lease_held(ring_node_t *node, const struct libring_lease_t *lease);
bool libring_job_cancelled(const struct libring_job_t *job);
bool libring_job_held(const struct libring_job_t *job);
ring_status_t libring_job_set_progress(const struct libring_job_t *job,
                                       ring_bytes_t progress,
                                       ring_error_t *err);
ring_status_t libring_job_set_result(const struct libring_job_t *job,
                                     ring_bytes_t result,
                                     ring_error_t *err);
bool libring_request_cancelled(const struct libring_request_t *request);
ring_status_t libring_mirror_get(const ring_mirror_t *mirror,
                                 ring_bytes_t key,
                                 struct libring_result_t **out,
                                 ring_error_t *err);
ring_status_t libring_mirror_scan(const ring_mirror_t *mirror,
                                  ring_bytes_t from,
                                  ring_bytes_t to,
                                  uint32_t flags,
                                  uint64_t limit,
                                  struct libring_result_t **out,
                                  ring_error_t *err);
int64_t libring_mirror_size(const ring_mirror_t *mirror, ring_error_t *err);
int64_t libring_mirror_revision(const ring_mirror_t *mirror, ring_error_t *err);
int64_t libring_mirror_staleness_ms(const ring_mirror_t *mirror, ring_error_t *err);
void libring_mirror_close(const ring_mirror_t *mirror);
ring_status_t libring_core_submit(ring_core_t *core,
                                  uint64_t now_ns,
                                  struct libring_op_t *owned,
                                  uint64_t tag,
                                  ring_id_t *id,
                                  ring_error_t *err);
ring_status_t libring_core_result(ring_core_t *core,
                                  struct libring_result_t **out,
                                  ring_error_t *err);
bool libring_core_lease_held(ring_core_t *core,
                             uint64_t now_ns,
                             const struct libring_lease_t *lease);
struct libring_op_t *libring_op_get(const char *partition, ring_bytes_t key);
struct libring_op_t *libring_op_get_many(const char *partition,
                                         const ring_bytes_t *keys,
                                         size_t count);
struct libring_op_t *libring_op_put(const char *partition,
                                    ring_bytes_t key,
                                    ring_bytes_t value);
struct libring_op_t *libring_op_delete(const char *partition, ring_bytes_t key);
struct libring_op_t *libring_op_compare_and_set(const char *partition,
                                                ring_bytes_t key,
                                                uint64_t revision,
                                                ring_bytes_t value);
struct libring_op_t *libring_op_compare_value_and_set(const char *partition,
                                                      ring_bytes_t key,
                                                      ring_bytes_t expected,
                                                      ring_bytes_t value);
struct libring_op_t *libring_op_compare_and_delete(const char *partition,
                                                   ring_bytes_t key,
                                                   uint64_t revision);
struct libring_op_t *libring_op_compare_value_and_delete(const char *partition,
                                                         ring_bytes_t key,
                                                         ring_bytes_t expected);
struct libring_op_t *libring_op_batch(struct libring_op_t *const *owned,
                                      size_t count);
struct libring_op_t *libring_op_increment(const char *partition,
                                          ring_bytes_t key,
                                          int64_t amount);
struct libring_op_t *libring_op_ttl(const char *partition, ring_bytes_t key);
struct libring_op_t *libring_op_expire(const char *partition, ring_bytes_t key);
struct libring_op_t *libring_op_persist(const char *partition, ring_bytes_t key);
struct libring_op_t *libring_op_scan(const char *partition);
struct libring_op_t *libring_op_watch(const char *partition);
struct libring_op_t *libring_op_delete_range(const char *partition);
struct libring_op_t *libring_op_clear(const char *partition);
struct libring_op_t *libring_op_info(const char *partition);
struct libring_op_t *libring_op_partitions(void);
struct libring_op_t *libring_op_atomic(struct libring_op_t *const *owned,
                                       size_t count);
struct libring_op_t *libring_op_expect(const char *partition,
                                       ring_bytes_t key,
                                       uint64_t revision);
struct libring_op_t *libring_op_expect_value(const char *partition,
                                             ring_bytes_t key,
                                             ring_bytes_t value);
struct libring_op_t *libring_op_expect_range(const char *partition,
                                             uint32_t count,
                                             uint64_t revision);
struct libring_op_t *libring_op_mirror(const char *partition);
struct libring_op_t *libring_op_mirror_refresh(const ring_mirror_t *mirror);
struct libring_op_t *libring_op_mirror_changed(const ring_mirror_t *mirror);
struct libring_op_t *libring_op_lock(const char *name);
struct libring_op_t *libring_op_lock_shared(const char *name);
struct libring_op_t *libring_op_acquire(const char *name);
struct libring_op_t *libring_op_elect(const char *name, ring_bytes_t value);
struct libring_op_t *libring_op_observe(const char *name);
struct libring_op_t *libring_op_release(const struct libring_lease_t *lease);
struct libring_op_t *libring_op_release_as(const char *name,
                                           ring_bytes_t holder,
                                           uint64_t token);
struct libring_op_t *libring_op_renew(const struct libring_lease_t *lease);
struct libring_op_t *libring_op_renew_as(const char *name,
                                         ring_bytes_t holder,
                                         uint64_t token);
struct libring_op_t *libring_op_expect_held(const struct libring_lease_t *lease);
struct libring_op_t *libring_op_expect_held_as(const char *name,
                                               ring_bytes_t holder,
                                               uint64_t token);
struct libring_op_t *libring_op_semaphore_create(const char *name,
                                                 uint32_t permits);
struct libring_op_t *libring_op_semaphore_resize(const char *name,
                                                 uint32_t permits);
struct libring_op_t *libring_op_semaphore_destroy(const char *name);
struct libring_op_t *libring_op_holders(const char *name);
struct libring_op_t *libring_op_contended(void);
struct libring_op_t *libring_op_members(void);
struct libring_op_t *libring_op_events(void);
struct libring_op_t *libring_op_status(uint64_t member_id);
struct libring_op_t *libring_op_metrics(void);
struct libring_op_t *libring_op_verdict(void);
struct libring_op_t *libring_op_wait_until_ready(void);
struct libring_op_t *libring_op_cluster_id(void);
struct libring_op_t *libring_op_join(const char *address);
struct libring_op_t *libring_op_leave(uint64_t member_id);
struct libring_op_t *libring_op_replication(void);
struct libring_op_t *libring_op_set_replication(uint32_t replicas);
struct libring_op_t *libring_op_finalize_upgrade(uint32_t format);
struct libring_op_t *libring_op_owners(ring_bytes_t key, uint32_t count);
struct libring_op_t *libring_op_slot_owners(uint32_t slot, uint32_t count);
struct libring_op_t *libring_op_track(ring_bytes_t key);
struct libring_op_t *libring_op_replica(ring_bytes_t key);
struct libring_op_t *libring_op_request(ring_bytes_t key,
                                        const char *route,
                                        ring_bytes_t body);
struct libring_op_t *libring_op_request_to(uint64_t member_id,
                                           const char *route,
                                           ring_bytes_t body);
struct libring_op_t *libring_op_partition_request(const char *partition,
                                                  const char *route,
                                                  ring_bytes_t body);
struct libring_op_t *libring_op_handle(const char *route);
struct libring_op_t *libring_op_handle_rest(void);
struct libring_op_t *libring_op_respond(const struct libring_request_t *request,
                                        ring_bytes_t body);
struct libring_op_t *libring_op_respond_error(const struct libring_request_t *request,
                                              uint32_t code,
                                              const char *message);
struct libring_op_t *libring_op_serve(void);
struct libring_op_t *libring_op_drain(void);
struct libring_op_t *libring_op_topic_commit(const char *topic, ring_bytes_t body);
struct libring_op_t *libring_op_topic_commit_many(struct libring_op_t *const *owned,
                                                  size_t count);
struct libring_op_t *libring_op_topic_cancel(const char *topic, const char *id);
struct libring_op_t *libring_op_topic_scheduled(const char *topic);
struct libring_op_t *libring_op_topic_range(const char *topic);
struct libring_op_t *libring_op_topic_tail(const char *topic);
struct libring_op_t *libring_op_topic_info(const char *topic);
struct libring_op_t *libring_op_topics(void);
struct libring_op_t *libring_op_topic_gc(const char *topic);
struct libring_op_t *libring_op_gc(void);
struct libring_op_t *libring_op_topic_retain(const char *topic);
struct libring_op_t *libring_op_topic_retain_all(const char *topic);
struct libring_op_t *libring_op_topic_delete(const char *topic);
struct libring_op_t *libring_op_topic_replay(const char *topic);
struct libring_op_t *libring_op_proc_create(const char *topic, const char *name);
struct libring_op_t *libring_op_proc_apply(const char *topic, const char *name);
struct libring_op_t *libring_op_proc_update(const char *topic, const char *name);
struct libring_op_t *libring_op_proc_seek(const char *topic,
                                          const char *name,
                                          const char *offset);
struct libring_op_t *libring_op_proc_disable(const char *topic, const char *name);
struct libring_op_t *libring_op_proc_resume(const char *topic, const char *name);
struct libring_op_t *libring_op_proc_destroy(const char *topic, const char *name);
struct libring_op_t *libring_op_proc_inspect(const char *topic, const char *name);
struct libring_op_t *libring_op_proc_find(const char *name);
struct libring_op_t *libring_op_procs(void);
struct libring_op_t *libring_op_wait_for_procs(void);
struct libring_op_t *libring_op_subscribe(const char *topic);
struct libring_op_t *libring_op_claim(const char *topic, const char *name);
struct libring_op_t *libring_op_claim_any(struct libring_op_t *const *owned,
                                          size_t count);
struct libring_op_t *libring_op_ack(const char *token);
struct libring_op_t *libring_op_ack_commit(const char *token,
                                           struct libring_op_t *const *owned,
                                           size_t count);
struct libring_op_t *libring_op_reclaim(const char *token, const char *message);
struct libring_op_t *libring_op_give_back(const char *token);
struct libring_op_t *libring_op_extend(const char *token, int64_t ttl_ms);
struct libring_op_t *libring_op_topic_work(const char *topic,
                                           const char *name,
                                           uint32_t concurrency);
struct libring_op_t *libring_op_job_add(const char *queue, ring_bytes_t payload);
struct libring_op_t *libring_op_job_add_many(struct libring_op_t *const *owned,
                                             size_t count);
struct libring_op_t *libring_op_queue_work(const char *queue, uint32_t concurrency);
struct libring_op_t *libring_op_job_take(const char *queue);
struct libring_op_t *libring_op_job_take_any(struct libring_op_t *const *owned,
                                             size_t count);
struct libring_op_t *libring_op_job_complete(const struct libring_job_t *job);
struct libring_op_t *libring_op_job_fail(const struct libring_job_t *job,
                                         const char *message);
struct libring_op_t *libring_op_job_postpone(const struct libring_job_t *job,
                                             int64_t delay_ms);
struct libring_op_t *libring_op_job_release(const struct libring_job_t *job);
struct libring_op_t *libring_op_job_get(const char *queue, const char *id);
struct libring_op_t *libring_op_job_wait(const char *queue, const char *id);
struct libring_op_t *libring_op_job_children(const char *queue, const char *id);
struct libring_op_t *libring_op_job_cancel(const char *queue, const char *id);
struct libring_op_t *libring_op_jobs(const char *queue);
struct libring_op_t *libring_op_job_retry(const char *queue, const char *id);
struct libring_op_t *libring_op_job_retry_dead(const char *queue);
struct libring_op_t *libring_op_job_remove(const char *queue, const char *id);
struct libring_op_t *libring_op_queue_configure(const char *queue);
struct libring_op_t *libring_op_queue_status(const char *queue);
struct libring_op_t *libring_op_queues(void);
struct libring_op_t *libring_op_queue_pause(const char *queue);
struct libring_op_t *libring_op_queue_resume(const char *queue);
struct libring_op_t *libring_op_queue_clear(const char *queue);
struct libring_op_t *libring_op_queue_destroy(const char *queue);
struct libring_op_t *libring_op_queue_wait(const char *queue);
struct libring_op_t *libring_op_queue_keys(const char *queue);
struct libring_op_t *libring_op_queue_key_configure(const char *queue,
                                                    ring_bytes_t key);
struct libring_op_t *libring_op_queue_key_pause(const char *queue,
                                                ring_bytes_t key);
struct libring_op_t *libring_op_queue_key_resume(const char *queue,
                                                 ring_bytes_t key);
struct libring_op_t *libring_op_queue_key_reset(const char *queue,
                                                ring_bytes_t key);
struct libring_op_t *libring_op_schedule_set(const char *queue,
                                             const char *name,
                                             ring_bytes_t payload);
struct libring_op_t *libring_op_schedule_remove(const char *queue,
                                                const char *name);
struct libring_op_t *libring_op_schedules(const char *queue);
