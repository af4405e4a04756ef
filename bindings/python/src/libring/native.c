/* The package's C helpers. They build operations from plain arguments, so that submitting takes
 * one call from Python. They also send log output to a socket, so that no library thread runs
 * Python. */
#include <pthread.h>
#include <stdint.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <ring.h>

/* The forks since this module was loaded. Only a child writes it, while it has one thread. */
static uint32_t forks;

static void count_fork(void) {
  forks++;
}

__attribute__((constructor)) static void register_fork_count(void) {
  pthread_atfork(NULL, NULL, count_fork);
}

static const uint32_t *py_forks(void) {
  return &forks;
}

/* A node that one thread may free while others call it. */
typedef struct {
  pthread_rwlock_t lock;
  ring_node_t *node; /* NULL: not open */
  uint32_t forks; /* differs in a child, where a thread of the parent may hold the lock */
} py_node_t;

static void py_node_init(py_node_t *n) {
  pthread_rwlock_init(&n->lock, NULL);
  n->node = NULL;
  n->forks = forks;
}

static ring_status_t py_node_start(py_node_t *n, const ring_options_t *o, ring_cq_t *events,
                                   uint64_t tag, ring_error_t *err) {
  ring_node_t *node = NULL;
  ring_status_t status = ring_node_start(o, events, tag, &node, err);
  pthread_rwlock_wrlock(&n->lock);
  n->node = node;
  pthread_rwlock_unlock(&n->lock);
  return status;
}

/* Blocks until the node's threads have ended. Later calls return RING_CLOSED. */
static void py_node_free(py_node_t *n) {
  if (n->forks != forks) return;
  pthread_rwlock_wrlock(&n->lock);
  ring_node_t *node = n->node;
  n->node = NULL;
  pthread_rwlock_unlock(&n->lock);
  ring_node_free(node);
}

#define CALL(n, call) \
  ring_status_t status = RING_FORKED; \
  if ((n)->forks == forks) { \
    pthread_rwlock_rdlock(&(n)->lock); \
    status = (n)->node ? (call) : RING_CLOSED; \
    pthread_rwlock_unlock(&(n)->lock); \
  }

static ring_status_t py_node_close(py_node_t *n, ring_cq_t *cq, uint64_t tag,
                                   int64_t timeout_ns) {
  CALL(n, ring_node_close(n->node, cq, tag, timeout_ns));
  return status;
}

static ring_status_t py_node_withdraw(py_node_t *n, ring_cq_t *cq, uint64_t tag) {
  CALL(n, ring_node_withdraw(n->node, cq, tag));
  return status;
}

static _Thread_local ring_error_t refusal;

/* Why the library last refused an operation of this thread. */
static const ring_error_t *py_refusal(void) {
  return &refusal;
}

/* Returns the operation's id, or a refusal's status cast to uint64_t, which exceeds every id. */
static uint64_t py_submit(py_node_t *n, ring_cq_t *cq, const ring_op_t *op) {
  ring_id_t id = 0;
  refusal.size = sizeof refusal;
  CALL(n, ring_submit_explained(n->node, cq, op, &id, &refusal));
  return status == RING_OK ? id : (uint64_t)(int64_t)status;
}

/* For operations that end at once. */
static ring_status_t py_call(py_node_t *n, const ring_op_t *op, ring_event_t *out, ring_error_t *err) {
  CALL(n, ring_call(n->node, op, out, err));
  return status;
}

/* `n` may be NULL. */
static ring_status_t py_backup_start(py_node_t *n, ring_cq_t *cq, const ring_backup_t *job,
                                     ring_error_t *err) {
  if (!n) return ring_backup_start(NULL, cq, job, NULL, err);
  CALL(n, ring_backup_start(n->node, cq, job, NULL, err));
  return status;
}

static ring_status_t py_cancel(py_node_t *n, ring_id_t id) {
  CALL(n, ring_cancel(n->node, id));
  return status;
}

static ring_status_t py_stream_credit(py_node_t *n, ring_id_t s, uint64_t bytes) {
  CALL(n, ring_stream_credit(n->node, s, bytes));
  return status;
}

static ring_status_t py_stream_reset(py_node_t *n, ring_id_t s, uint32_t ways) {
  CALL(n, ring_stream_reset(n->node, s, ways));
  return status;
}

static ring_bytes_t py_view(const char *bytes, size_t len) {
  ring_bytes_t view = {(const uint8_t *)bytes, len};
  return view;
}

static ring_status_t py_stream_write(py_node_t *n, ring_id_t s, const char *chunk, size_t len,
                                     uint32_t fin, size_t *taken) {
  CALL(n, ring_stream_write(n->node, s, py_view(chunk, len), fin, taken));
  return status;
}

static ring_status_t py_run_set_progress(py_node_t *n, ring_id_t run, const char *progress,
                                         size_t len) {
  CALL(n, ring_run_set_progress(n->node, run, py_view(progress, len), NULL));
  return status;
}

static ring_status_t py_run_set_result(py_node_t *n, ring_id_t run, const char *result, size_t len,
                                       ring_error_t *err) {
  CALL(n, ring_run_set_result(n->node, run, py_view(result, len), err));
  return status;
}

/* 1, 0 or a status. */
static int32_t py_run_is_held(py_node_t *n, ring_id_t run) {
  CALL(n, ring_run_is_held(n->node, run));
  return status;
}

static ring_status_t py_health(py_node_t *n, int is_readiness, ring_error_t *err) {
  CALL(n, (is_readiness ? ring_node_readiness : ring_node_liveness)(n->node, err));
  return status;
}

/* A descriptor or a status. */
static int32_t py_attach_loop(py_node_t *n) {
  CALL(n, ring_node_attach_loop(n->node));
  return status;
}

static ring_status_t py_receive(py_node_t *n) {
  CALL(n, ring_node_receive(n->node));
  return status;
}

/* 1, 0 or a status. */
static int32_t py_is_host(py_node_t *n) {
  CALL(n, ring_node_is_host(n->node));
  return status;
}

/* 1, 0 or a status. */
static int32_t py_is_cluster_replaced(py_node_t *n) {
  CALL(n, ring_node_is_cluster_replaced(n->node));
  return status;
}

/* The format or a status. */
static int32_t py_format(py_node_t *n) {
  CALL(n, ring_node_format(n->node));
  return status;
}

/* Nanoseconds; 0 if the lease or the node has ended. */
static int64_t py_lease_left(py_node_t *n, const char *holder, size_t len) {
  int64_t left = 0;
  if (n->forks != forks) return 0;
  pthread_rwlock_rdlock(&n->lock);
  if (n->node) left = ring_lease_left(n->node, py_view(holder, len));
  pthread_rwlock_unlock(&n->lock);
  return left > 0 ? left : 0;
}

static ring_status_t py_mirror_new(py_node_t *n, ring_mirror_t **out, ring_error_t *err) {
  CALL(n, ring_mirror_new(n->node, out, err));
  return status;
}

/* An operation on a key of a partition. */
static uint64_t py_op(py_node_t *n, ring_cq_t *cq, uint64_t tag, uint16_t code, uint16_t flags,
                      int64_t timeout_ns, const char *partition, size_t partition_len,
                      const char *key, size_t key_len, const char *value, size_t value_len) {
  ring_op_t op = ring_op(code);
  op.flags = flags;
  op.tag = tag;
  op.timeout_ns = timeout_ns;
  op.partition = py_view(partition, partition_len);
  op.key = py_view(key, key_len);
  op.value = py_view(value, value_len);
  return py_submit(n, cq, &op);
}

/* A request without headers and streams. `to` is its key, or its partition with RING_TO_LEADER. */
static uint64_t py_request(py_node_t *n, ring_cq_t *cq, uint64_t tag, uint16_t flags,
                           int64_t timeout_ns, uint64_t member, const char *to, size_t to_len,
                           const char *route, size_t route_len, const char *body,
                           size_t body_len) {
  ring_op_t op = ring_op(RING_OP_REQUEST);
  op.flags = flags;
  op.tag = tag;
  op.timeout_ns = timeout_ns;
  op.target = member;
  if (flags & RING_TO_LEADER) op.partition = py_view(to, to_len);
  else op.key = py_view(to, to_len);
  op.route = py_view(route, route_len);
  op.value = py_view(body, body_len);
  return py_submit(n, cq, &op);
}

/* A response without headers and streams; an error response if `flags` has RING_ERROR. */
static uint64_t py_respond(py_node_t *n, ring_cq_t *cq, uint64_t tag, uint64_t request,
                           uint16_t flags, uint32_t code, const char *body, size_t body_len) {
  ring_op_t op = ring_op(RING_OP_RESPOND);
  op.flags = flags;
  op.tag = tag;
  op.target = request;
  op.code = code;
  op.value = py_view(body, body_len);
  return py_submit(n, cq, &op);
}

static int py_log_fd(void *arg) {
  return (int)(intptr_t)arg;
}

/* Sends one frame, as _native/log.py describes. Lines are dropped if they are not read in time,
 * because the library must not block. The limit on their length keeps a frame in one piece when
 * several threads write. */
static void py_log(void *arg, int32_t level, ring_bytes_t line) {
  uint8_t start[2] = {0xff, (uint8_t)level}, end = 0xfe;
  size_t len = line.len < 8192 ? line.len : 8192;
  struct iovec parts[3] = {{start, sizeof start}, {(void *)(uintptr_t)line.ptr, len}, {&end, 1}};
  struct msghdr message;
  memset(&message, 0, sizeof message);
  message.msg_iov = parts;
  message.msg_iovlen = 3;
  (void)!sendmsg(py_log_fd(arg), &message, MSG_NOSIGNAL);
}

static void py_log_free(void *arg) {
  close(py_log_fd(arg));
}

/* Lines go to the non-blocking socket `fd`, which is closed after the last one. */
static void py_log_to(ring_options_t *o, int fd, int32_t level) {
  o->log = py_log;
  o->log_free = py_log_free;
  o->log_arg = (void *)(intptr_t)fd;
  o->log_level = level;
}
