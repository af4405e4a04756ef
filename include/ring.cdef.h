/* Made from ring.h by `make header`: only its constants, structs and functions, for tools
 * that read C declarations, such as Python's cffi. Not for C compilers. */
#define RING_UNREADY_STARTING 1
#define RING_UNREADY_NO_MAJORITY 2
#define RING_UNREADY_NO_LEADER 3
#define RING_UNREADY_CATCHING_UP 4
#define RING_UNREADY_QUARANTINED 5
#define RING_UNREADY_LEFT 6
#define RING_UNREADY_STOPPING 7
#define RING_UNREADY_HALTED 8
#define RING_UNREADY_STALLED 9
#define RING_CAUSE_CONNECTION_REFUSED 1
#define RING_CAUSE_CLUSTER_NAME 2
#define RING_CAUSE_OTHER_CLUSTER 3
#define RING_CAUSE_ROLLED_BACK 4
#define RING_CAUSE_CANNOT_LISTEN 5
#define RING_CAUSE_UNPROTECTED 6
#define RING_CAUSE_MIRROR_TOO_LARGE 7
#define RING_CAUSE_MIRROR_STALE 8
#define RING_CAUSE_MIRROR_REPLACED 9
#define RING_CAUSE_MIRROR_CLOSED 10
#define RING_CAUSE_MIRROR_FORKED 11
#define RING_CAUSE_MIRROR_OUT_OF_RANGE 12
#define RING_CAUSE_MALFORMED_OP 13
#define RING_ARG_FROM 1
#define RING_ARG_TO 2
#define RING_ARG_CONCURRENCY 3
#define RING_ARG_MAX_RUN_TIME 4
#define RING_ARG_STOP_WITHIN 5
#define RING_ARG_OUTPUT 6
#define RING_ARG_ERROR 7
#define RING_ARG_DELAY 8
#define RING_ARG_RELEASE 9
#define RING_ARG_AMOUNT 10
#define RING_ARG_MIN 11
#define RING_ARG_MAX 12
#define RING_ARG_FINISHED 13
#define RING_ARG_FREE_KEY 14
#define RING_ARG_PROC 15
#define RING_ARG_SCHEDULED 16
#define RING_ARG_CANCELLED 17
#define RING_ARG_WAIT_FOR_CANCELLED 18
#define RING_ARG_SKIP_TRANSIENT 44
#define RING_ARG_CREATE 54
#define RING_RESULT_NUMBERS 1
#define RING_RESULT_BYTES 2
#define RING_RESULT_JSON 3
#define RING_RESULT_PACKED 4
#define RING_RESULT_EVENTS 5
#define RING_UP 1
#define RING_DOWN 2
#define RING_EV_DONE 1
#define RING_EV_ITEM 2
#define RING_EV_MEMBER 3
#define RING_EV_LEADER 4
#define RING_EV_CLOSED 5
#define RING_EV_OPENED 41
#define RING_EV_MOVE 6
#define RING_EV_STEAL 7
#define RING_EV_LEFT 8
#define RING_EV_STATE 9
#define RING_EV_REQUEST 10
#define RING_EV_BODY 11
#define RING_EV_WRITABLE 12
#define RING_EV_GONE 13
#define RING_EV_WATCHING 14
#define RING_EV_CHANGED 15
#define RING_EV_REMOVED 16
#define RING_EV_NEXT 17
#define RING_EV_HALTED 18
#define RING_EV_STALENESS 19
#define RING_EV_READY 20
#define RING_EV_RECONNECTING 21
#define RING_EV_UNREACHABLE 22
#define RING_EV_REFUSED 23
#define RING_EV_REFUSED_BY 24
#define RING_EV_FAULT 25
#define RING_EV_STAYS 26
#define RING_EV_GATHERING 27
#define RING_EV_LOST 28
#define RING_EV_LEASE_LOST 29
#define RING_EV_ELECTED 30
#define RING_EV_TOPIC_AHEAD 31
#define RING_CODE_TOO_LARGE 4294967295
#define RING_CODE_PANICKED 4294967294
#define RING_CODE_DROPPED 4294967293
#define RING_FIELD_ROUTE 1
#define RING_FIELD_KEY 2
#define RING_FIELD_PARTITION 3
#define RING_FIELD_HEADER 4
#define RING_FIELD_STREAM 5
#define RING_FIELD_REQUEST 6
#define RING_FIELD_TIME_LEFT 7
#define RING_FIELD_ONE_WAY 8
#define RING_MEMBER_JOINED 1
#define RING_MEMBER_SUSPECT 2
#define RING_MEMBER_RECOVERED 3
#define RING_MEMBER_FAILED 4
#define RING_MEMBER_LEFT 5
#define RING_MEMBER_UPDATED 6
#define RING_LOG_ERROR 1
#define RING_LOG_WARN 2
#define RING_LOG_INFO 3
#define RING_LOG_DEBUG 4
#define RING_LOG_TRACE 5
#define RING_CLIENT 1
#define RING_MEMORY 2
#define RING_INSECURE 4
#define RING_NO_GOSSIP 8
#define RING_HOLD 16
#define RING_SINGLE_CONNECTION 32
#define RING_ZERO_WEIGHT 64
#define RING_KEEP_ADMITTED 512
#define RING_REFUSAL_CAUSES 1024
#define RING_PREVIOUS_FORMAT 2048
#define RING_SHARED_MEMBER 4096
#define RING_REPLACE_IF_DAMAGED 8192
#define RING_NO_REPLACE_IF_DAMAGED 16384
#define RING_START_ALONE 32768
#define RING_STEP_EXPECT 1
#define RING_STEP_EXPECT_RANGE 2
#define RING_STEP_PUT 3
#define RING_STEP_DELETE 4
#define RING_STEP_RELEASE 5
#define RING_STEP_INCREMENT 8
#define RING_STEP_EXPECT_HELD 9
#define RING_STEP_EXPIRE 11
#define RING_OP_GET 1
#define RING_OP_PUT 2
#define RING_OP_DELETE 3
#define RING_OP_CAS 4
#define RING_OP_BATCH 5
#define RING_OP_SCAN 6
#define RING_OP_STATUS 7
#define RING_OP_OWNERS 8
#define RING_OP_MEMBERS 9
#define RING_OP_LEAVE 10
#define RING_OP_REQUEST 11
#define RING_OP_HANDLE 12
#define RING_OP_RESPOND 13
#define RING_OP_WATCH 14
#define RING_OP_TRACK 15
#define RING_OP_REPLICA 16
#define RING_OP_INFO 17
#define RING_OP_METRICS 18
#define RING_OP_JOIN 19
#define RING_OP_SERVE 20
#define RING_OP_DRAIN 63
#define RING_OP_ACQUIRE 21
#define RING_OP_RENEW 22
#define RING_OP_RELEASE 23
#define RING_OP_CREATE 24
#define RING_OP_RESIZE 104
#define RING_OP_DESTROY 25
#define RING_OP_HOLDERS 26
#define RING_OP_OBSERVE 27
#define RING_OP_TRANSACT 28
#define RING_OP_REPLICATION 47
#define RING_OP_SET_REPLICATION 48
#define RING_OP_FINALIZE_UPGRADE 96
#define RING_OP_WAIT_UNTIL_READY 100
#define RING_OP_CLUSTER_ID 49
#define RING_OP_SLOT_OWNERS 50
#define RING_OP_VERDICT 105
#define RING_VERDICT_HEALTHY 1
#define RING_VERDICT_AT_RISK 2
#define RING_VERDICT_NOT_WORKING 3
#define RING_EXCLUSIVE 1
#define RING_SHARED 2
#define RING_LEAD 4
#define RING_TRY 8
#define RING_BY_HAND 16
#define RING_WHILE_UP 32
#define RING_PREFIX 1
#define RING_REVERSE 2
#define RING_LOCAL 4
#define RING_IF_VALUE 8
#define RING_REMOVE 16
#define RING_TO_MEMBER 32
#define RING_TO_LEADER 64
#define RING_ONE_WAY 128
#define RING_ONCE 256
#define RING_ERROR 512
#define RING_REST 1024
#define RING_AFTER 2048
#define RING_NEXT 4096
#define RING_FORCE 16384
#define RING_WITH_CLIENTS 32768
#define RING_STREAMS 8192
#define RING_CORE_DURABLE 128
#define RING_CORE_EXTENDED 256
#define RING_CORE_FLOW_CONTROL 4096
#define RING_CORE_NEWEST 8192
#define RING_IN_WAKEUP 1
#define RING_IN_CONNECTED 2
#define RING_IN_CONNECT_FAILED 3
#define RING_IN_BYTES 4
#define RING_IN_DISCONNECTED 5
#define RING_IN_STORED 6
#define RING_IN_STORE_FAILED 7
#define RING_IN_WALL_CLOCK 8
#define RING_IN_DATAGRAM 9
#define RING_IN_SYNCED 10
#define RING_IN_COMPACT_WAL 11
#define RING_IN_SENT 12
#define RING_FX_NONE 0
#define RING_FX_CONNECT 1
#define RING_FX_SEND 2
#define RING_FX_DISCONNECT 3
#define RING_FX_STORE 4
#define RING_FX_DISCARD 5
#define RING_FX_EVENT 6
#define RING_FX_HALT 7
#define RING_FX_DATAGRAM 8
#define RING_FX_WRITE 9
#define RING_FX_SYNC 10
#define RING_FX_DELETE 11
#define RING_OP_TTL 58
#define RING_OP_INCREMENT 59
#define RING_OP_GET_MANY 60
#define RING_OP_DELETE_RANGE 61
#define RING_OP_PARTITIONS 62
#define RING_OP_EXPIRE 103
#define RING_KEEP_TTL 4096
#define RING_PROC_EXISTING 1
#define RING_PROC_CONTINUE 2
#define RING_PROC_SHARED 4
#define RING_PROC_SERIAL 8
#define RING_PROC_DISABLE 16
#define RING_OP_COMMIT 29
#define RING_OP_RANGE 30
#define RING_OP_TAIL 31
#define RING_OP_TOPICS 32
#define RING_OP_GC 33
#define RING_OP_RETAIN 34
#define RING_OP_PROC_CREATE 35
#define RING_OP_SUBSCRIBE 36
#define RING_OP_CLAIM 37
#define RING_OP_ACK 38
#define RING_OP_RECLAIM 39
#define RING_OP_GIVE_BACK 40
#define RING_OP_PROC_INSPECT 41
#define RING_OP_PROC_DISABLE 42
#define RING_OP_PROC_RESUME 43
#define RING_OP_PROC_DESTROY 44
#define RING_OP_PROCS 45
#define RING_OP_WAIT_FOR_PROCS 46
#define RING_OP_UNSCHEDULE 51
#define RING_OP_SCHEDULED 52
#define RING_OP_TOPIC_DELETE 53
#define RING_OP_REPLAY 54
#define RING_OP_EXTEND 55
#define RING_OP_PROC_UPDATE 56
#define RING_OP_PROC_SEEK 57
#define RING_OP_PROC_APPLY 68
#define RING_SKIP_START 64
#define RING_SKIP_END 128
#define RING_SKIP_DISABLED 256
#define RING_BY_AGE 512
#define RING_BY_BYTES 1024
#define RING_BY_COUNT 2048
#define RING_DELAYED 8192
#define RING_WITH_HEADERS 16384
#define RING_CLAIM_HEADERS 4294967296
#define RING_CLAIM_BACKOFF 8589934592
#define RING_STEP_APPEND 6
#define RING_STEP_ACK 7
#define RING_EV_LOG 32
#define RING_EV_PROC_DISABLED 34
#define RING_EV_RECORD 37
#define RING_OP_WORK 64
#define RING_OP_WORK_STOP 65
#define RING_OP_RUN_BEGIN 66
#define RING_OP_RUN_FINISH 67
#define RING_EV_WORKING 38
#define RING_EV_RUN 39
#define RING_EV_RUN_CANCELLED 40
#define RING_OP_JOB_ADD 69
#define RING_OP_JOB_GET 70
#define RING_OP_JOB_LIST 71
#define RING_OP_JOB_RETRY 72
#define RING_OP_JOB_REMOVE 73
#define RING_OP_JOB_RETRY_DEAD 74
#define RING_OP_QUEUE_CONFIGURE 75
#define RING_OP_QUEUE_STATUS 76
#define RING_OP_QUEUE_LIST 77
#define RING_OP_QUEUE_PAUSE 78
#define RING_OP_QUEUE_RESUME 79
#define RING_OP_QUEUE_CLEAR 80
#define RING_OP_QUEUE_DESTROY 81
#define RING_OP_QUEUE_WORK 82
#define RING_ARG_BRIDGE 52
#define RING_OP_QUEUE_WORK_CONCURRENCY 101
#define RING_OP_JOB_TAKE 102
#define RING_ARG_UNRECEIVED 53
#define RING_OP_QUEUE_KEYS 83
#define RING_OP_QUEUE_KEY_CONFIGURE 84
#define RING_OP_QUEUE_KEY_PAUSE 85
#define RING_OP_QUEUE_KEY_RESUME 86
#define RING_OP_QUEUE_KEY_RESET 87
#define RING_OP_SCHEDULE_SET 88
#define RING_OP_SCHEDULE_REMOVE 89
#define RING_OP_SCHEDULE_LIST 90
#define RING_OP_QUEUE_WAIT 91
#define RING_OP_JOB_CANCEL 92
#define RING_OP_JOB_WAIT 93
#define RING_OP_JOB_CHILDREN 94
#define RING_OP_JOB_STAGE_RESULT 95
#define RING_STEP_ADD 10
#define RING_EV_SCHEDULE_STALLED 42
#define RING_FIELD_JOB 9
#define RING_FIELD_STATE 10
#define RING_FIELD_ERROR 11
#define RING_FIELD_SCHEDULE 12
#define RING_FIELD_JSON 13
#define RING_FIELD_REF 14
#define RING_FIELD_PARENT 15
#define RING_FIELD_CHILDREN 16
#define RING_FIELD_CANCELLED 17
#define RING_FIELD_PROGRESS 18
#define RING_FIELD_RESULT 19
#define RING_FIELD_RUN 20
#define RING_FIELD_QUEUE 21
#define RING_FIELD_TOKEN 22
#define RING_FIELD_WAS_DELIVERED 23
#define RING_ARG_KEY 19
#define RING_ARG_PRIORITY 20
#define RING_ARG_STATE 21
#define RING_ARG_ATTEMPTS 22
#define RING_ARG_BACKOFF_MIN 23
#define RING_ARG_BACKOFF_MAX 24
#define RING_ARG_JITTER 25
#define RING_ARG_STALL_TIMEOUT 26
#define RING_ARG_MAX_RUNNING 27
#define RING_ARG_RATE_LIMIT 28
#define RING_ARG_RATE_PER 29
#define RING_ARG_RATE_BURST 30
#define RING_ARG_KEY_CONCURRENCY 31
#define RING_ARG_KEY_RATE_LIMIT 32
#define RING_ARG_KEY_RATE_PER 33
#define RING_ARG_KEY_RATE_BURST 34
#define RING_ARG_KEEP_DEAD 35
#define RING_ARG_KEEP_COMPLETED 36
#define RING_ARG_CRON 37
#define RING_ARG_TIME_ZONE 38
#define RING_ARG_EVERY 39
#define RING_ARG_OVERLAP 40
#define RING_ARG_PERMANENT 41
#define RING_ARG_POSTPONE 42
#define RING_ARG_DISK_FULL 43
#define RING_ARG_REF 45
#define RING_ARG_CHILDREN 46
#define RING_ARG_ERROR_TYPE 47
#define RING_ARG_STACK 48
#define RING_ARG_ELAPSED 49
#define RING_PROGRESS_BYTES_MAX 1024
#define RING_RESULT_BYTES_MAX 65536
#define RING_UNLIMITED 9223372036854775807
#define RING_OP_MIRROR_OPEN 97
#define RING_OP_MIRROR_REFRESH 98
#define RING_OP_MIRROR_CHANGED 99
#define RING_ARG_MAX_BYTES 50
#define RING_ARG_MAX_STALENESS 51
#define RING_BACKUP_TAKE 1
#define RING_BACKUP_CHECK 2
#define RING_BACKUP_LIST 3
#define RING_BACKUP_RESTORE 4
#define RING_BACKUP_RESTORE_PARTITION 5
#define RING_BACKUP_RECOVER 6
#define RING_REPLACE 1
#define RING_MERGE 2
#define RING_EV_PROGRESS 33
#define RING_ABI 0
#define RING_UNIT_COUNT 1
#define RING_UNIT_BYTES 2
#define RING_UNIT_NS 3
#define RING_EV_CONNECT 35
#define RING_EV_CONNECT_CANCELLED 36
#define RING_FAULT_CRASH 1
#define RING_FAULT_POWER_CUT 2
#define RING_FAULT_RESTART 3
#define RING_FAULT_EXIT 4
#define RING_FAULT_PAUSE 5
#define RING_FAULT_STALL 6
#define RING_FAULT_STEP_CLOCK 7
#define RING_FAULT_PARTITION 8
#define RING_FAULT_ONE_WAY 9
#define RING_FAULT_HEAL 10
#define RING_FAULT_CHAOS 11
typedef struct ring_core_t ring_core_t;
typedef struct ring_cq_t ring_cq_t;
typedef struct ring_mirror_iter_t ring_mirror_iter_t;
typedef struct ring_mirror_t ring_mirror_t;
typedef struct ring_node_t ring_node_t;
typedef struct ring_sim_t ring_sim_t;
typedef struct ring_transport_t ring_transport_t;
typedef int32_t ring_status_t;
typedef struct {
  uint32_t size;
  ring_status_t code;
  uint64_t detail;
  char text[240];
} ring_error_t;
typedef struct {
  const uint8_t *ptr;
  size_t len;
} ring_bytes_t;
typedef struct {
  ring_bytes_t symbol;
  ring_bytes_t name;
  ring_bytes_t link;
  uint32_t flags;
  uint32_t more_flags;
  uint32_t result;
  uint32_t reserved;
} ring_op_info_t;
typedef struct {
  ring_bytes_t name;
  uint32_t unit;
  uint32_t reserved;
  uint64_t lowest;
  uint64_t highest;
  uint64_t default_value;
} ring_limit_info_t;
typedef struct {
  uint32_t size;
  uint32_t flags;
  void (*wake)(void *arg);
  void *wake_arg;
} ring_cq_options_t;
typedef uint64_t ring_id_t;
typedef struct {
  uint64_t tag;
  ring_id_t id;
  uint32_t kind;
  ring_status_t status;
  uint64_t a;
  uint64_t b;
  ring_bytes_t data;
  void *owner;
} ring_event_t;
typedef struct {
  ring_bytes_t name;
  ring_bytes_t value;
} ring_pair_t;
typedef struct {
  ring_bytes_t name;
  uint64_t value;
} ring_limit_t;
typedef struct {
  uint32_t size;
  uint32_t flags;
  ring_bytes_t name;
  ring_bytes_t cluster;
  ring_bytes_t listen;
  ring_bytes_t data_dir;
  const ring_bytes_t *members;
  size_t n_members;
  const ring_bytes_t *join;
  size_t n_join;
  uint32_t shards;
  uint32_t replication;
  uint32_t max_inflight;
  uint32_t reserved;
  int64_t timeout_ns;
  int64_t open_timeout_ns;
  ring_bytes_t keys_dir;
  ring_bytes_t advertise;
  uint32_t weight;
  uint32_t reserved2;
  const ring_pair_t *tags;
  size_t n_tags;
  uint32_t expect;
  uint32_t reserved3;
  ring_bytes_t metrics;
  int64_t replace_after_ns;
  int64_t probe_interval_ns;
  int64_t probe_timeout_ns;
  int64_t sync_interval_ns;
  uint32_t suspicion_min;
  uint32_t suspicion_max;
  void (*log)(void *arg, int32_t level, ring_bytes_t line);
  void *log_arg;
  void (*log_free)(void *arg);
  int32_t log_level;
  uint32_t reserved4;
  const ring_limit_t *limits;
  size_t n_limits;
  ring_bytes_t secret;
  ring_transport_t *transport;
  int64_t election_timeout_ns;
  ring_bytes_t zone;
  ring_bytes_t accept_secret;
  int64_t leave_on_close_ns;
} ring_options_t;
typedef struct {
  uint32_t op;
  uint32_t reserved;
  ring_bytes_t key;
  ring_bytes_t value;
} ring_change_t;
typedef struct {
  ring_bytes_t name;
  uint32_t ways;
  uint32_t reserved;
} ring_stream_t;
typedef struct {
  uint16_t kind;
  uint16_t flags;
  uint32_t keys;
  uint64_t expect;
  ring_bytes_t partition;
  ring_bytes_t key;
  ring_bytes_t value;
} ring_step_t;
typedef struct {
  uint32_t flags;
  uint32_t max_reclaims;
  int64_t reclaim_timeout_ns;
  ring_bytes_t topic;
  ring_bytes_t name;
  ring_bytes_t offset;
  ring_bytes_t dead_letter;
} ring_proc_t;
typedef struct {
  uint32_t flags;
  uint32_t reserved;
  int64_t ttl_ns;
  int64_t delay_ns;
  uint64_t at_ms;
  const ring_pair_t *headers;
  size_t n_headers;
} ring_write_options_t;
typedef struct {
  uint32_t max_pending;
  uint32_t reserved;
  int64_t backoff_min_ns;
  int64_t backoff_max_ns;
} ring_proc_options_t;
typedef struct {
  uint32_t name;
  uint32_t index;
  int64_t number;
  ring_bytes_t bytes;
} ring_arg_t;
typedef struct {
  uint32_t size;
  uint16_t op;
  uint16_t flags;
  uint64_t tag;
  int64_t timeout_ns;
  uint64_t target;
  uint64_t expect;
  uint64_t limit;
  ring_bytes_t partition;
  ring_bytes_t key;
  ring_bytes_t value;
  ring_bytes_t compare;
  const ring_change_t *changes;
  size_t n_changes;
  ring_bytes_t route;
  const ring_pair_t *headers;
  size_t n_headers;
  const ring_stream_t *streams;
  size_t n_streams;
  uint32_t code;
  uint32_t reserved;
  uint32_t more_flags;
  uint32_t reserved2;
  int64_t lease_ns;
  const ring_step_t *steps;
  size_t n_steps;
  const ring_pair_t *logs;
  size_t n_logs;
  const ring_proc_t *procs;
  size_t n_procs;
  int64_t wait_ns;
  int64_t age_ns;
  uint64_t max_bytes;
  const ring_write_options_t *write_options;
  size_t n_write_options;
  const ring_proc_options_t *proc_options;
  size_t n_proc_options;
  const ring_bytes_t *keys;
  size_t n_keys;
  ring_bytes_t dedupe;
  int64_t dedupe_window_ns;
  int64_t amount;
  uint32_t ahead;
  uint32_t reserved3;
  const ring_arg_t *args;
  size_t n_args;
} ring_op_t;
typedef struct {
  ring_bytes_t key;
  ring_bytes_t value;
  uint64_t revision;
} ring_mirror_item_t;
typedef struct {
  uint32_t size;
  uint32_t kind;
  uint64_t tag;
  uint32_t flags;
  uint32_t replication;
  ring_bytes_t file;
  ring_bytes_t data_dir;
  ring_bytes_t name;
  ring_bytes_t cluster;
  ring_bytes_t partition;
  ring_bytes_t source;
  const ring_bytes_t *dirs;
  size_t n_dirs;
  uint32_t shards;
  uint32_t reserved;
} ring_backup_t;
typedef struct {
  uint64_t number;
  ring_bytes_t data;
} ring_file_t;
typedef struct {
  uint32_t size;
  uint32_t flags;
  ring_bytes_t name;
  ring_bytes_t cluster;
  const ring_bytes_t *members;
  size_t n_members;
  const ring_bytes_t *join;
  size_t n_join;
  uint32_t shards;
  uint32_t replication;
  uint64_t seed;
  uint64_t now_ns;
  ring_bytes_t address;
  ring_bytes_t gossip;
  const ring_file_t *files;
  size_t n_files;
  const ring_limit_t *limits;
  size_t n_limits;
  const ring_pair_t *tags;
  size_t n_tags;
  ring_bytes_t zone;
  uint32_t weight;
  uint32_t expect;
  int64_t timeout_ns;
  int64_t election_timeout_ns;
  int64_t probe_interval_ns;
  int64_t replace_after_ns;
} ring_core_options_t;
typedef struct {
  uint32_t size;
  uint32_t kind;
  uint64_t peer;
  uint64_t token;
  ring_bytes_t data;
} ring_input_t;
typedef struct {
  uint32_t size;
  uint32_t kind;
  uint64_t peer;
  uint64_t token;
  ring_bytes_t data;
  ring_event_t event;
} ring_effect_t;
typedef struct {
  uint32_t size;
  uint32_t seeds;
  uint64_t seed;
  uint64_t start_ms;
  int64_t limit_ns;
  ring_bytes_t command;
  ring_bytes_t causes;
} ring_sim_options_t;
typedef struct {
  uint32_t size;
  uint32_t kind;
  ring_bytes_t host;
  ring_bytes_t others;
  int64_t time_ns;
} ring_fault_t;
typedef struct {
  ring_bytes_t name;
  uint32_t life;
  uint32_t is_running;
  int64_t resumes_ns;
} ring_host_t;
#define RING_OK 0
#define RING_AGAIN -1
#define RING_CLOSED -2
#define RING_CANCELLED -3
#define RING_TIMEOUT -4
#define RING_INVALID -5
#define RING_MISUSE -6
#define RING_NOT_LEADER -7
#define RING_CONFLICT -8
#define RING_OUTCOME_UNKNOWN -9
#define RING_IO -10
#define RING_FORKED -11
#define RING_PANICKED -12
#define RING_TOO_SMALL -13
#define RING_NOT_FOUND -14
#define RING_HALTED -15
#define RING_INTERRUPTED -16
#define RING_HANDLER_ERROR -17
#define RING_NO_HANDLER -18
#define RING_COMPACTED -19
#define RING_RESET -20
#define RING_UNSUPPORTED -21
#define RING_TAKEN -22
#define RING_FENCED -23
#define RING_NOT_HELD -24
#define RING_OLD_CLUSTER -25
#define RING_LOCKED -26
#define RING_NO_TOPIC -27
#define RING_NO_PROC -28
#define RING_NAME_TAKEN -29
#define RING_DISABLED -30
#define RING_ACKED -31
#define RING_NO_CLAIM -32
#define RING_COLLECTED -33
#define RING_DENIED -34
#define RING_BAD_BACKUP -35
#define RING_EXISTS -36
#define RING_DELETED -37
#define RING_IN_USE -38
#define RING_WRONG_KIND -39
#define RING_NOT_INTEGER -40
#define RING_OVERFLOW -41
#define RING_TOO_LARGE -42
#define RING_OUT_OF_BOUNDS -43
#define RING_DISK_FULL -44
#define RING_RUNNING -45
#define RING_HAS_WORKERS -46
#define RING_DIRECTORY_LOST -47
uint32_t ring_abi(void);
const char *ring_version(void);
const char *ring_status_name(ring_status_t s);
const char *ring_error_message(const ring_error_t *err);
ring_status_t ring_op_info(uint32_t op, ring_op_info_t *out);
uint32_t ring_slot(ring_bytes_t key);
ring_status_t ring_limit_info(uint32_t index, ring_limit_info_t *out);
ring_status_t ring_url_parse(ring_bytes_t url,
                             uint8_t *out,
                             size_t capacity,
                             size_t *len,
                             ring_error_t *err);
ring_status_t ring_cq_open(const ring_cq_options_t *o, ring_cq_t **out, ring_error_t *err);
ring_status_t ring_cq_open_without_fd(const ring_cq_options_t *o,
                                      ring_cq_t **out,
                                      ring_error_t *err);
int32_t ring_cq_fd(const ring_cq_t *cq);
ring_status_t ring_cq_wait(ring_cq_t *cq, int64_t timeout_ns);
ring_status_t ring_cq_notify(ring_cq_t *cq, ring_cq_t *to, uint64_t tag);
void ring_cq_wakeup(ring_cq_t *cq);
int32_t ring_cq_drain(ring_cq_t *cq, ring_event_t *out, uint32_t max);
void ring_events_release(ring_event_t *ev, uint32_t n);
int64_t ring_cq_drain_packed(ring_cq_t *cq, void *buf, size_t cap);
void ring_cq_free(ring_cq_t *cq);
void ring_options_init(ring_options_t *o, uint32_t size);
ring_status_t ring_node_open(const ring_options_t *o,
                             ring_cq_t *events,
                             ring_node_t **out,
                             ring_error_t *err);
ring_status_t ring_node_start(const ring_options_t *o,
                              ring_cq_t *events,
                              uint64_t tag,
                              ring_node_t **out,
                              ring_error_t *err);
ring_status_t ring_node_cancel_open(ring_cq_t *events);
ring_status_t ring_node_withdraw(ring_node_t *n, ring_cq_t *cq, uint64_t tag);
ring_status_t ring_node_close(ring_node_t *n, ring_cq_t *cq, uint64_t tag, int64_t timeout_ns);
void ring_node_free(ring_node_t *n);
ring_status_t ring_submit(ring_node_t *n, ring_cq_t *cq, const ring_op_t *op, ring_id_t *id);
ring_status_t ring_submit_explained(ring_node_t *n,
                                    ring_cq_t *cq,
                                    const ring_op_t *op,
                                    ring_id_t *id,
                                    ring_error_t *err);
ring_status_t ring_cancel(ring_node_t *n, ring_id_t id);
int64_t ring_lease_left(ring_node_t *n, ring_bytes_t holder);
ring_status_t ring_node_readiness(ring_node_t *n, ring_error_t *err);
ring_status_t ring_node_liveness(ring_node_t *n, ring_error_t *err);
int32_t ring_node_is_host(ring_node_t *n);
int32_t ring_node_format(ring_node_t *n);
int32_t ring_node_is_cluster_replaced(ring_node_t *n);
ring_status_t ring_call(ring_node_t *n, const ring_op_t *op, ring_event_t *out, ring_error_t *err);
ring_status_t ring_stream_write(ring_node_t *n,
                                ring_id_t s,
                                ring_bytes_t chunk,
                                uint32_t fin,
                                size_t *taken);
ring_status_t ring_stream_credit(ring_node_t *n, ring_id_t s, uint64_t bytes);
ring_status_t ring_stream_reset(ring_node_t *n, ring_id_t s, uint32_t ways);
ring_status_t ring_run_set_progress(ring_node_t *n,
                                    ring_id_t run,
                                    ring_bytes_t progress,
                                    ring_error_t *err);
ring_status_t ring_run_set_result(ring_node_t *n,
                                  ring_id_t run,
                                  ring_bytes_t result,
                                  ring_error_t *err);
int32_t ring_run_is_held(ring_node_t *n, ring_id_t run);
ring_status_t ring_cached(ring_node_t *n,
                          uint16_t op,
                          ring_bytes_t partition,
                          const ring_bytes_t *keys,
                          size_t n_keys,
                          ring_event_t *out);
int32_t ring_node_attach_loop(ring_node_t *n);
ring_status_t ring_node_receive(ring_node_t *n);
ring_status_t ring_mirror_new(ring_node_t *n, ring_mirror_t **out, ring_error_t *err);
ring_id_t ring_mirror_id(const ring_mirror_t *m);
int64_t ring_mirror_get(const ring_mirror_t *m,
                        const void *key,
                        size_t key_len,
                        void *buf,
                        size_t cap,
                        uint64_t *revision,
                        ring_error_t *err);
int64_t ring_mirror_size(const ring_mirror_t *m, ring_error_t *err);
int64_t ring_mirror_revision(const ring_mirror_t *m, ring_error_t *err);
int64_t ring_mirror_staleness(const ring_mirror_t *m, ring_error_t *err);
ring_status_t ring_mirror_scan(const ring_mirror_t *m,
                               ring_bytes_t from,
                               ring_bytes_t to,
                               uint32_t flags,
                               uint64_t limit,
                               ring_mirror_iter_t **out,
                               ring_error_t *err);
int64_t ring_mirror_iter_next(ring_mirror_iter_t *it,
                              ring_mirror_item_t *out,
                              uint32_t max,
                              ring_error_t *err);
uint64_t ring_mirror_iter_revision(const ring_mirror_iter_t *it);
void ring_mirror_iter_free(ring_mirror_iter_t *it);
void ring_mirror_close(const ring_mirror_t *m);
void ring_mirror_free(ring_mirror_t *m);
ring_status_t ring_backup_start(ring_node_t *n,
                                ring_cq_t *cq,
                                const ring_backup_t *job,
                                ring_id_t *id,
                                ring_error_t *err);
ring_status_t ring_backup_cancel(ring_cq_t *cq, ring_id_t id);
ring_status_t ring_transport_open(ring_cq_t *cq,
                                  uint64_t tag,
                                  ring_transport_t **out,
                                  ring_error_t *err);
ring_status_t ring_transport_connected(ring_transport_t *t,
                                       ring_id_t id,
                                       int32_t fd,
                                       ring_error_t *err);
ring_status_t ring_transport_failed(ring_transport_t *t, ring_id_t id, ring_bytes_t reason);
ring_status_t ring_transport_accept(ring_transport_t *t,
                                    int32_t fd,
                                    ring_bytes_t from,
                                    ring_error_t *err);
void ring_transport_free(ring_transport_t *t);
ring_status_t ring_core_open(const ring_core_options_t *o, ring_core_t **out, ring_error_t *err);
ring_status_t ring_core_input(ring_core_t *c, uint64_t now_ns, const ring_input_t *input);
ring_status_t ring_core_submit(ring_core_t *c, uint64_t now_ns, const ring_op_t *op, ring_id_t *id);
ring_status_t ring_core_cancel(ring_core_t *c, uint64_t now_ns, ring_id_t id);
int64_t ring_core_lease_left(ring_core_t *c,
                             uint64_t now_ns,
                             ring_bytes_t name,
                             ring_bytes_t holder);
ring_status_t ring_core_error(const ring_core_t *c, ring_error_t *err);
int64_t ring_core_deadline(const ring_core_t *c);
ring_status_t ring_core_next(ring_core_t *c, ring_effect_t *out);
uint64_t ring_core_digest(const ring_core_t *c);
void ring_core_free(ring_core_t *c);
ring_status_t ring_sim_open(uint64_t seed, ring_sim_t **out, ring_error_t *err);
ring_status_t ring_sim_open_series(const ring_sim_options_t *o, ring_sim_t **out, ring_error_t *err);
ring_status_t ring_sim_next(ring_sim_t *sim, uint64_t *seed);
void ring_sim_end(ring_sim_t *sim);
void ring_sim_free(ring_sim_t *sim);
ring_bytes_t ring_sim_message(ring_sim_t *sim);
ring_status_t ring_sim_cluster(ring_sim_t *sim, uint32_t count, const ring_options_t *o);
ring_status_t ring_sim_host(ring_sim_t *sim, ring_bytes_t name);
ring_status_t ring_sim_zone(ring_sim_t *sim, ring_bytes_t zone, ring_bytes_t host);
ring_status_t ring_sim_enter(ring_sim_t *sim, ring_bytes_t host);
int64_t ring_sim_run(ring_sim_t *sim, int64_t until_ns);
ring_status_t ring_sim_fault(ring_sim_t *sim, const ring_fault_t *fault);
ring_status_t ring_sim_lose_responses(ring_sim_t *sim, ring_bytes_t host, double probability);
ring_status_t ring_sim_changed(ring_sim_t *sim, ring_host_t *out);
ring_status_t ring_sim_note(ring_sim_t *sim, ring_bytes_t text);
ring_status_t ring_sim_fail(ring_sim_t *sim, ring_bytes_t text);
ring_status_t ring_sim_explain_limit(ring_sim_t *sim, ring_bytes_t text);
uint64_t ring_sim_random(ring_sim_t *sim);
uint64_t ring_sim_wall_ms(ring_sim_t *sim);
uint64_t ring_sim_host_wall_ms(ring_sim_t *sim, ring_bytes_t host);
uint64_t ring_sim_digest(ring_sim_t *sim);
ring_bytes_t ring_sim_timeline(ring_sim_t *sim);
