/* The lifecycle of a node: opened and closed by the library, and freed on the thread of its
 * environment. */
#include "addon.h"

#include <stdlib.h>

void node_forget(node_t *node) {
  if (atomic_fetch_sub(&node->references, 1) != 1) return;
  host_forget(node->host);
  free(node);
}

/* Stops a node and joins its threads. A node that was not closed first stops abruptly. */
void node_end(node_t *node) {
  loop_detach(node);
  ring_node_free(node->handle);
  node->handle = NULL;
  transport_end(node);
  queue_end(&node->queue);
  queue_forget(node->host, node);
}

static void *free_abandoned(void *arg) {
  node_t *node = arg;
  ring_node_free(node->handle);
  transport_end(node);
  ring_cq_free(node->queue.cq);
  node_forget(node);
  return NULL;
}

/* Frees a node that is still opening on another thread, because a recovery cannot be interrupted.
 * Returns false if the caller must free the node. */
bool node_abandon(node_t *node) {
  pthread_t thread;
  if (node->has_opened || node->queue.is_simulated) return false;
  atomic_fetch_add(&node->references, 1);
  if (pthread_create(&thread, NULL, free_abandoned, node) == 0) return !pthread_detach(thread);
  atomic_fetch_sub(&node->references, 1);
  return false;
}

static void on_log(void *arg, int32_t level, ring_bytes_t line) {
  host_log(arg, level, line);
}

/* Positions in the argument `numbers` of `openNode`, in the order of lib/options.js. */
enum {
  FLAGS, SHARDS, REPLICATION, MAX_INFLIGHT, TIMEOUT, OPEN_TIMEOUT, WEIGHT, EXPECT, REPLACE_AFTER,
  ELECTION_TIMEOUT, PROBE_INTERVAL, PROBE_TIMEOUT, SYNC_INTERVAL, SUSPICION_MIN, SUSPICION_MAX,
  LEAVE_ON_CLOSE, LOG_LEVEL, NUMBERS
};
/* Positions in the argument `texts` of `openNode`. */
enum { NAME, CLUSTER, LISTEN, DATA, KEYS, ADVERTISE, METRICS, ZONE, SECRET, ACCEPT_SECRET, TEXTS };

/* `list` has a value for each limit, in the order of ring_limit_info(). -1 means not set. */
static bool read_limits(napi_env env, arena_t *arena, napi_value list, ring_options_t *o) {
  size_t count;
  void *data;
  napi_typedarray_type type;
  if (napi_get_typedarray_info(env, list, &type, &count, &data, NULL, NULL) != napi_ok)
    return false;
  ring_limit_t *limits = arena_take(arena, count * sizeof *limits);
  if (type != napi_float64_array || !limits) return false;
  const double *values = data;
  ring_limit_info_t info;
  for (uint32_t i = 0; i < count && ring_limit_info(i, &info) == RING_OK; i++)
    if (values[i] >= 0)
      limits[o->n_limits++] = (ring_limit_t){info.name, (uint64_t)values[i]};
  o->limits = limits;
  return true;
}

/* `args` are those of `openNode`, from `numbers` on. The options are valid during this call from
 * JavaScript, until `arena` is cleared. */
bool read_options(napi_env env, arena_t *arena, napi_value *args, ring_options_t *o) {
  ring_bytes_t *texts, *members, *join, *tags;
  size_t n_texts, n_tags, n_numbers;
  void *data;
  napi_typedarray_type type;
  if (napi_get_typedarray_info(env, args[0], &type, &n_numbers, &data, NULL, NULL) != napi_ok) return false;
  if (type != napi_float64_array || n_numbers != NUMBERS) return false;
  ring_options_init(o, sizeof *o);
  if (!read_list(env, arena, args[1], &texts, &n_texts) || n_texts != TEXTS) return false;
  if (!read_list(env, arena, args[2], &members, &o->n_members)) return false;
  if (!read_list(env, arena, args[3], &join, &o->n_join)) return false;
  if (!read_list(env, arena, args[4], &tags, &n_tags) || n_tags % 2 != 0) return false;
  const double *numbers = data;
  o->flags = (uint32_t)numbers[FLAGS];
  o->shards = (uint32_t)numbers[SHARDS];
  o->replication = (uint32_t)numbers[REPLICATION];
  o->max_inflight = (uint32_t)numbers[MAX_INFLIGHT];
  o->timeout_ns = nanoseconds(numbers[TIMEOUT]);
  o->open_timeout_ns = nanoseconds(numbers[OPEN_TIMEOUT]);
  o->weight = (uint32_t)numbers[WEIGHT];
  o->expect = (uint32_t)numbers[EXPECT];
  o->replace_after_ns = nanoseconds(numbers[REPLACE_AFTER]);
  o->election_timeout_ns = nanoseconds(numbers[ELECTION_TIMEOUT]);
  o->probe_interval_ns = nanoseconds(numbers[PROBE_INTERVAL]);
  o->probe_timeout_ns = nanoseconds(numbers[PROBE_TIMEOUT]);
  o->sync_interval_ns = nanoseconds(numbers[SYNC_INTERVAL]);
  o->suspicion_min = (uint32_t)numbers[SUSPICION_MIN];
  o->suspicion_max = (uint32_t)numbers[SUSPICION_MAX];
  o->leave_on_close_ns = numbers[LEAVE_ON_CLOSE] < 0 ? -1 : nanoseconds(numbers[LEAVE_ON_CLOSE]);
  o->log_level = (int32_t)numbers[LOG_LEVEL];
  o->name = texts[NAME];
  o->cluster = texts[CLUSTER];
  o->listen = texts[LISTEN];
  o->data_dir = texts[DATA];
  o->keys_dir = texts[KEYS];
  o->advertise = texts[ADVERTISE];
  o->metrics = texts[METRICS];
  o->zone = texts[ZONE];
  if (texts[SECRET].len > 0) o->secret = texts[SECRET];
  if (texts[ACCEPT_SECRET].len > 0) o->accept_secret = texts[ACCEPT_SECRET];
  o->members = members;
  o->join = join;
  o->tags = (const ring_pair_t *)tags; /* a pair is two views */
  o->n_tags = n_tags / 2;
  return read_limits(env, arena, args[5], o);
}

static void on_collected(napi_env env, void *queue, void *hint) {
  (void)env;
  (void)hint;
  node_forget(((queue_t *)queue)->node);
}

/* (number, numbers, texts, members, join, tags, limits, has a transport) => the node's queue, or
 * [status, text]. RING_EV_OPENED and then MESSAGE_OPENED follow. */
napi_value node_open(napi_env env, napi_callback_info info) {
  size_t argc = 8;
  napi_value args[8], queue;
  ring_error_t error = {.size = sizeof error, .code = RING_INVALID, .text = "the options cannot be read"};
  ring_options_t options;
  host_t *host = NULL;
  node_t *node = calloc(1, sizeof *node);
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  napi_get_instance_data(env, (void **)&host);
  if (!node || !host || napi_get_value_uint32(env, args[0], &node->queue.number) != napi_ok) {
    free(node);
    return make_failure(env, &error);
  }
  node->references = 1;
  node->host = node->queue.host = host;
  node->queue.node = node;
  host_add_node(node);
  if (read_options(env, &host->scratch, args + 1, &options) &&
      queue_begin(&node->queue, &error) == RING_OK) {
    options.log = options.log_level != 0 ? on_log : NULL;
    options.log_arg = &node->queue;
    if (transport_begin(env, node, args[7], &error)) {
      options.transport = node->transport;
      ring_node_start(&options, node->queue.cq, 0, &node->handle, &error);
    }
    if (!node->handle) node_end(node);
  }
  arena_clear(&host->scratch);
  if (node->handle) {
    napi_create_external(env, &node->queue, on_collected, NULL, &queue);
    return queue;
  }
  host_remove_node(node);
  node_forget(node);
  return make_failure(env, &error);
}

/* (queue): cancels the opening of a node. Its messages still follow. */
napi_value node_cancel_open(napi_env env, napi_callback_info info) {
  queue_t *queue = read_queue(env, info);
  if (queue) ring_node_cancel_open(queue->cq);
  return NULL;
}

/* (queue) => status: undoes an open that has succeeded. MESSAGE_OPENED follows again. */
napi_value node_withdraw(napi_env env, napi_callback_info info) {
  queue_t *queue = read_queue(env, info);
  if (!queue || !queue->node->handle) return make_number(env, RING_CLOSED);
  return make_number(env, ring_node_withdraw(queue->node->handle, queue->cq, 0));
}

/* (queue, milliseconds) => status. RING_EV_CLOSED follows. A negative time means no limit. */
napi_value node_close(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2];
  double timeout = -1;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  napi_get_value_double(env, args[1], &timeout);
  if (!queue || !queue->node->handle) return make_number(env, RING_CLOSED);
  int64_t timeout_ns = timeout < 0 ? -1 : nanoseconds(timeout);
  return make_number(env, ring_node_close(queue->node->handle, queue->cq, 0, timeout_ns));
}

/* (queue): frees a node that was closed, or did not open. MESSAGE_FREED follows its last log
 * line. */
napi_value node_free(napi_env env, napi_callback_info info) {
  queue_t *queue = read_queue(env, info);
  if (!queue || !queue->node->handle) return NULL;
  node_end(queue->node);
  host_remove_node(queue->node);
  host_post(queue, MESSAGE_FREED);
  return NULL;
}

/* The node of the queue that is a call's only argument, or NULL if it is closed. */
static ring_node_t *node_of_argument(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value args[1];
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  return queue ? queue->node->handle : NULL;
}

/* (queue) => whether this process runs the member of a shared node. */
napi_value node_is_host(napi_env env, napi_callback_info info) {
  napi_value result;
  ring_node_t *node = node_of_argument(env, info);
  napi_get_boolean(env, node && ring_node_is_host(node) == 1, &result);
  return result;
}

/* (queue) => whether another cluster answers in place of the node's. */
napi_value node_is_cluster_replaced(napi_env env, napi_callback_info info) {
  napi_value result;
  ring_node_t *node = node_of_argument(env, info);
  napi_get_boolean(env, node && ring_node_is_cluster_replaced(node) == 1, &result);
  return result;
}

/* (queue) => the cluster's data format, or 0 if the node is closed. */
napi_value node_format(napi_env env, napi_callback_info info) {
  napi_value result;
  ring_node_t *node = node_of_argument(env, info);
  int32_t format = node ? ring_node_format(node) : 0;
  napi_create_int32(env, format > 0 ? format : 0, &result);
  return result;
}

/* (queue, isReadiness) => undefined if the check passes, else [RING_UNREADY_*, text]. */
napi_value node_health(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2];
  bool is_readiness = false;
  ring_error_t error = {sizeof error, RING_AGAIN, RING_UNREADY_STOPPING, "this node is closed"};
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  napi_get_value_bool(env, args[1], &is_readiness);
  queue_t *queue = to_queue(env, args[0]);
  ring_node_t *node = queue ? queue->node->handle : NULL;
  if (node && (is_readiness ? ring_node_readiness : ring_node_liveness)(node, &error) == RING_OK)
    return NULL;
  /* A code other than RING_AGAIN indicates a defect, which halts the node. */
  error.code = error.code == RING_AGAIN ? (ring_status_t)error.detail : RING_UNREADY_HALTED;
  return make_failure(env, &error);
}
