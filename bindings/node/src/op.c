/* Operations, and the streams of requests. */
#include "addon.h"

#include <string.h>

/* Argument positions of `submit`. Trailing arguments may be omitted. */
enum {
  QUEUE, PARTITION, KEY, VALUE, COMPARE, ROUTE, CHANGES, HEADERS, STREAMS, STEPS, LOGS, PROCS,
  WRITES, KEYS, DEDUPE, TAGGED, ARGS
};

/* Reads a batch. For each change, `list` has the key and the new value (undefined to delete). */
static bool read_changes(napi_env env, arena_t *arena, napi_value list, ring_op_t *op) {
  ring_bytes_t *views;
  size_t count;
  if (!read_list(env, arena, list, &views, &count) || count % 2 != 0) return false;
  ring_change_t *changes = arena_take(arena, (count / 2 + 1) * sizeof *changes);
  if (!changes) return false;
  for (size_t i = 0; i < count / 2; i++) {
    napi_value value;
    napi_valuetype type;
    if (napi_get_element(env, list, (uint32_t)(2 * i + 1), &value) != napi_ok) return false;
    if (napi_typeof(env, value, &type) != napi_ok) return false;
    uint32_t what = type == napi_undefined ? RING_OP_DELETE : RING_OP_PUT;
    changes[i] = (ring_change_t){.op = what, .key = views[2 * i], .value = views[2 * i + 1]};
  }
  op->changes = changes;
  op->n_changes = count / 2;
  return true;
}

/* Reads streams. For each, `list` has two strings: the name, and the directions as one digit. */
static bool read_streams(napi_env env, arena_t *arena, napi_value list, ring_op_t *op) {
  ring_bytes_t *views;
  size_t count;
  if (!read_list(env, arena, list, &views, &count) || count % 2 != 0) return false;
  ring_stream_t *streams = arena_take(arena, (count / 2 + 1) * sizeof *streams);
  if (!streams) return false;
  for (size_t i = 0; i < count / 2; i++) {
    ring_bytes_t ways = views[2 * i + 1];
    streams[i].name = views[2 * i];
    streams[i].ways = ways.len == 1 ? ways.ptr[0] - (uint32_t)'0' : 0;
    streams[i].reserved = 0;
  }
  op->streams = streams;
  op->n_streams = count / 2;
  return true;
}

/*
 * Reads the steps of a transaction. `list` starts with one buffer that holds the numeric fields of
 * all steps. The partition, key and value of each step follow.
 */
static bool read_steps(napi_env env, arena_t *arena, napi_value list, ring_op_t *op) {
  struct { double kind, flags, keys, expect; } numbers;
  ring_bytes_t *views;
  size_t count;
  if (!read_list(env, arena, list, &views, &count)) return false;
  if (count == 0) return true;
  if (count % 3 != 1 || views[0].len != count / 3 * sizeof numbers) return false;
  ring_step_t *steps = arena_take(arena, (count / 3 + 1) * sizeof *steps);
  if (!steps) return false;
  for (size_t i = 0; i < count / 3; i++) {
    memcpy(&numbers, views[0].ptr + i * sizeof numbers, sizeof numbers);
    steps[i] = ring_step((uint16_t)numbers.kind, views[3 * i + 1], views[3 * i + 2]);
    steps[i].value = views[3 * i + 3];
    steps[i].flags = (uint16_t)numbers.flags;
    steps[i].keys = (uint32_t)numbers.keys;
    steps[i].expect = (uint64_t)numbers.expect;
  }
  op->steps = steps;
  op->n_steps = count / 3;
  return true;
}

/* Reads records to append. For each, `list` has the topic and the body. */
static bool read_logs(napi_env env, arena_t *arena, napi_value list, ring_op_t *op) {
  ring_bytes_t *views;
  size_t count;
  if (!read_list(env, arena, list, &views, &count) || count % 2 != 0) return false;
  op->logs = (const ring_pair_t *)views;
  op->n_logs = count / 2;
  return true;
}

/*
 * Reads procs. For each, `list` has five elements: a buffer of numeric fields, the topic, the name,
 * the offset and the dead-letter topic.
 */
static bool read_procs(napi_env env, arena_t *arena, napi_value list, ring_op_t *op) {
  struct { double flags, max_reclaims, timeout, max_pending, backoff_min, backoff_max; } numbers;
  ring_bytes_t *views;
  size_t count;
  if (!read_list(env, arena, list, &views, &count) || count % 5 != 0) return false;
  if (count == 0) return true;
  ring_proc_t *procs = arena_take(arena, count / 5 * sizeof *procs);
  ring_proc_options_t *options = arena_take(arena, count / 5 * sizeof *options);
  if (!procs || !options) return false;
  for (size_t i = 0; i < count / 5; i++, views += 5) {
    if (views[0].len != sizeof numbers) return false;
    memcpy(&numbers, views[0].ptr, sizeof numbers);
    procs[i] = ring_proc(views[1], views[2]);
    procs[i].offset = views[3];
    procs[i].dead_letter = views[4];
    procs[i].flags = (uint32_t)numbers.flags;
    procs[i].max_reclaims = (uint32_t)numbers.max_reclaims;
    procs[i].reclaim_timeout_ns = nanoseconds(numbers.timeout);
    options[i] = (ring_proc_options_t){.max_pending = (uint32_t)numbers.max_pending,
                                       .backoff_min_ns = nanoseconds(numbers.backoff_min),
                                       .backoff_max_ns = nanoseconds(numbers.backoff_max)};
    if (numbers.max_pending != 0 || numbers.backoff_min != 0) {
      op->proc_options = options;
      op->n_proc_options = count / 5;
    }
  }
  op->procs = procs;
  op->n_procs = count / 5;
  return true;
}

/*
 * Reads the options of each change, step or record. `list` starts with one buffer that holds the
 * numeric fields of all items. The names and values of each item's headers follow, in item order.
 */
static bool read_writes(napi_env env, arena_t *arena, napi_value list, ring_op_t *op) {
  struct { double flags, ttl, delay, at, n_headers; } numbers;
  ring_bytes_t *views;
  size_t count, used = 1;
  if (!read_list(env, arena, list, &views, &count)) return false;
  if (count == 0) return true;
  size_t n_writes = views[0].len / sizeof numbers;
  ring_write_options_t *writes = arena_take(arena, (n_writes + 1) * sizeof *writes);
  if (!writes) return false;
  for (size_t i = 0; i < n_writes; i++) {
    memcpy(&numbers, views[0].ptr + i * sizeof numbers, sizeof numbers);
    size_t n_headers = (size_t)numbers.n_headers;
    if (n_headers > (count - used) / 2) return false;
    writes[i] = (ring_write_options_t){.flags = (uint32_t)numbers.flags,
                                       .ttl_ns = nanoseconds(numbers.ttl),
                                       .delay_ns = nanoseconds(numbers.delay),
                                       .at_ms = (uint64_t)numbers.at,
                                       .headers = (const ring_pair_t *)(views + used),
                                       .n_headers = n_headers};
    used += 2 * n_headers;
  }
  op->write_options = writes;
  op->n_write_options = n_writes;
  return true;
}

/*
 * Reads the tagged arguments. `list` starts with one buffer that holds the numeric fields of all
 * arguments. The bytes of each argument follow.
 */
static bool read_tagged(napi_env env, arena_t *arena, napi_value list, ring_op_t *op) {
  struct { int64_t name, index, number; } numbers;
  ring_bytes_t *views;
  size_t count;
  if (!read_list(env, arena, list, &views, &count)) return false;
  if (count <= 1) return true;
  ring_arg_t *args = arena_take(arena, (count - 1) * sizeof *args);
  if (!args || views[0].len != (count - 1) * sizeof numbers) return false;
  for (size_t i = 0; i < count - 1; i++) {
    memcpy(&numbers, views[0].ptr + i * sizeof numbers, sizeof numbers);
    args[i] = (ring_arg_t){(uint32_t)numbers.name, (uint32_t)numbers.index, numbers.number, views[i + 1]};
  }
  op->args = args;
  op->n_args = count - 1;
  return true;
}

static bool read_op(napi_env env, host_t *host, size_t argc, const napi_value *args, ring_op_t *op) {
  const slate_t *slate = host->slate;
  arena_t *arena = &host->scratch;
  ring_bytes_t *headers, *keys;
  *op = (ring_op_t){.size = sizeof *op, .op = (uint16_t)slate->op, .flags = (uint16_t)slate->flags};
  op->more_flags = slate->flags >> 16;
  op->tag = slate->tag;
  op->code = slate->code;
  op->timeout_ns = nanoseconds(slate->timeout);
  op->lease_ns = nanoseconds(slate->lease);
  op->wait_ns = nanoseconds(slate->wait);
  op->age_ns = nanoseconds(slate->age);
  op->dedupe_window_ns = nanoseconds(slate->window);
  op->ahead = (uint32_t)slate->ahead;
  op->amount = slate->amount;
  op->max_bytes = (uint64_t)slate->bytes;
  op->limit = (uint64_t)slate->limit;
  op->target = slate->target;
  op->expect = (uint64_t)slate->expect;
  ring_bytes_t *views[] = {[PARTITION] = &op->partition, &op->key, &op->value, &op->compare, &op->route};
  for (size_t i = PARTITION; i <= ROUTE && i < argc; i++)
    if (!read_bytes(env, arena, args[i], views[i])) return false;
  if (argc <= CHANGES) return true;
  if (!read_changes(env, arena, args[CHANGES], op)) return false;
  if (!read_list(env, arena, args[HEADERS], &headers, &op->n_headers) || op->n_headers % 2 != 0) return false;
  op->headers = (const ring_pair_t *)headers; /* a pair is two views */
  op->n_headers /= 2;
  if (!read_list(env, arena, args[KEYS], &keys, &op->n_keys)) return false;
  op->keys = keys;
  return read_streams(env, arena, args[STREAMS], op) && read_steps(env, arena, args[STEPS], op) &&
         read_logs(env, arena, args[LOGS], op) && read_procs(env, arena, args[PROCS], op) &&
         read_writes(env, arena, args[WRITES], op) && read_tagged(env, arena, args[TAGGED], op) &&
         read_bytes(env, arena, args[DEDUPE], &op->dedupe);
}

/* Submits an operation. Its numeric arguments are in the slate, a buffer shared with JavaScript.
 * Returns the status, or [status, text, isNamed] if an argument is invalid or a limit is reached.
 * `isNamed` is 1 if the text names the call. On success, the operation's id is stored in the
 * slate. */
napi_value op_submit(napi_env env, napi_callback_info info) {
  size_t argc = ARGS;
  napi_value args[ARGS], result;
  ring_op_t op;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[QUEUE]);
  if (!queue || !queue->cq || !queue->node->handle) return make_number(env, RING_CLOSED);
  host_t *host = queue->node->host;
  if (!read_op(env, host, argc, args, &op)) {
    arena_clear(&host->scratch);
    ring_error_t wrong = {.code = RING_INVALID, .text = "an argument is neither text nor bytes"};
    return make_failure(env, &wrong);
  }
  ring_error_t error;
  error.size = sizeof error;
  ring_status_t status =
      ring_submit_explained(queue->node->handle, queue->cq, &op, &host->slate->id, &error);
  if (status == RING_OK) {
    queue->pending++;
    host_hold(host, 1);
  }
  bool has_text = status == RING_INVALID || status == RING_AGAIN;
  result = has_text ? make_failure(env, &error) : make_number(env, status);
  if (has_text) napi_set_element(env, result, 2, make_number(env, error.detail != RING_CAUSE_MALFORMED_OP));
  arena_clear(&host->scratch);
  return result;
}

/* (queue, key, bodies) => status. Runs a synchronous operation, and packs its completion event
 * into `host->records`, after the part of that buffer that `drain` uses. */
napi_value op_ask(napi_env env, napi_callback_info info) {
  size_t argc = 3;
  napi_value args[3];
  ring_op_t op;
  ring_event_t event;
  uint32_t n_bodies = 0;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  if (!queue || !queue->node->handle) return make_number(env, RING_CLOSED);
  host_t *host = queue->node->host;
  ring_status_t status = RING_INVALID;
  if (read_op(env, host, 0, args, &op) && read_bytes(env, &host->scratch, args[1], &op.key)) {
    status = ring_call(queue->node->handle, &op, &event, NULL);
    pack(env, &event, host->records + RECORDS_SIZE, args[2], &n_bodies);
    ring_events_release(&event, 1);
  }
  arena_clear(&host->scratch);
  return make_number(env, status);
}

/* (queue, partition, key, bodies) => whether the read cache has answered the read whose code is in
 * the slate. If so, its completion event is packed as by `ask`. */
napi_value op_cached(napi_env env, napi_callback_info info) {
  size_t argc = 4;
  napi_value args[4], is_hit;
  ring_bytes_t partition, key;
  ring_event_t event;
  uint32_t n_bodies = 0;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  ring_status_t status = RING_AGAIN;
  if (queue && queue->node->handle) {
    host_t *host = queue->node->host;
    if (read_bytes(env, &host->scratch, args[1], &partition) &&
        read_bytes(env, &host->scratch, args[2], &key))
      status = ring_cached(queue->node->handle, (uint16_t)host->slate->op, partition, &key, 1, &event);
    arena_clear(&host->scratch);
    if (status == RING_OK) {
      pack(env, &event, host->records + RECORDS_SIZE, args[3], &n_bodies);
      ring_events_release(&event, 1);
    }
  }
  napi_get_boolean(env, status == RING_OK, &is_hit);
  return is_hit;
}

/* The results of gets in one buffer, as the data of RING_OP_GET_MANY. NULL if out of memory. */
static napi_value join_values(napi_env env, const ring_event_t *events, size_t count) {
  napi_value buffer;
  void *bytes;
  size_t size = 0;
  for (size_t i = 0; i < count; i++) size += 2 * sizeof(uint64_t) + events[i].data.len;
  if (napi_create_buffer(env, size, &bytes, &buffer) != napi_ok) return NULL;
  unsigned char *to = bytes;
  for (size_t i = 0; i < count; i++) {
    uint64_t head[] = {events[i].a, events[i].data.len};
    memcpy(to, head, sizeof head);
    if (head[1] != 0) memcpy(to + sizeof head, events[i].data.ptr, head[1]);
    to += sizeof head + head[1];
  }
  return buffer;
}

/* (queue, partition, keys) => the data of RING_OP_GET_MANY after a hit, or else undefined */
napi_value op_cached_many(napi_env env, napi_callback_info info) {
  size_t argc = 3, n_keys;
  napi_value args[3], values = NULL;
  ring_bytes_t partition, *keys;
  ring_event_t *events;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  if (!queue || !queue->node->handle) return NULL;
  arena_t *scratch = &queue->node->host->scratch;
  if (read_bytes(env, scratch, args[1], &partition) &&
      read_list(env, scratch, args[2], &keys, &n_keys) &&
      (events = arena_take(scratch, (n_keys + 1) * sizeof *events)) &&
      ring_cached(queue->node->handle, RING_OP_GET_MANY, partition, keys, n_keys, events) == RING_OK) {
    values = join_values(env, events, n_keys);
    ring_events_release(events, n_keys);
  }
  arena_clear(scratch);
  return values;
}

/* Reads the arguments (queue, id) of the functions below. Returns the queue's node, or NULL. */
static ring_node_t *read_id(napi_env env, const napi_value *args, ring_id_t *id) {
  bool is_whole;
  queue_t *queue = to_queue(env, args[0]);
  if (napi_get_value_bigint_uint64(env, args[1], id, &is_whole) != napi_ok) return NULL;
  return queue ? queue->node->handle : NULL;
}

/* (queue, id) => status */
napi_value op_cancel(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2];
  ring_id_t id;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  ring_node_t *node = read_id(env, args, &id);
  return make_number(env, node ? ring_cancel(node, id) : RING_CLOSED);
}

/* (queue, holder) => the remaining milliseconds of the holder's lease, or 0 if it has none. */
napi_value op_lease_left(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2];
  ring_bytes_t holder;
  int64_t left = 0;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  if (!queue || !queue->node->handle) return make_number(env, 0);
  host_t *host = queue->node->host;
  if (read_bytes(env, &host->scratch, args[1], &holder)) left = ring_lease_left(queue->node->handle, holder);
  arena_clear(&host->scratch);
  return make_number(env, left > 0 ? (double)left / 1e6 : 0);
}

/* (queue, run, value, isResult) => status, or [status, text]. Sets a job's progress or result. */
napi_value run_report(napi_env env, napi_callback_info info) {
  size_t argc = 4;
  napi_value args[4];
  ring_id_t run;
  ring_bytes_t value;
  ring_error_t error = {.size = sizeof error};
  bool is_result = false;
  host_t *host = NULL;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  napi_get_instance_data(env, (void **)&host);
  ring_node_t *node = read_id(env, args, &run);
  if (!node) return make_number(env, RING_CLOSED);
  if (!read_bytes(env, &host->scratch, args[2], &value)) return make_number(env, RING_INVALID);
  napi_get_value_bool(env, args[3], &is_result);
  ring_status_t status = is_result ? ring_run_set_result(node, run, value, &error)
                                   : ring_run_set_progress(node, run, value, &error);
  arena_clear(&host->scratch);
  return status == RING_OK ? make_number(env, status) : make_failure(env, &error);
}

/* (queue, run) => whether the node holds the run's job. */
napi_value run_is_held(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2], is_held = NULL;
  ring_id_t run;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  ring_node_t *node = read_id(env, args, &run);
  napi_get_boolean(env, node && ring_run_is_held(node, run) == 1, &is_held);
  return is_held;
}

/* (queue, id, chunk, fin) => status. The number of bytes accepted is stored in `slate->taken`. */
napi_value stream_write(napi_env env, napi_callback_info info) {
  size_t argc = 4, taken = 0;
  napi_value args[4];
  ring_id_t id;
  ring_bytes_t chunk;
  bool fin = false;
  host_t *host = NULL;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  napi_get_instance_data(env, (void **)&host);
  ring_node_t *node = read_id(env, args, &id);
  if (!node) return make_number(env, RING_CLOSED);
  if (!read_bytes(env, &host->scratch, args[2], &chunk)) return make_number(env, RING_INVALID);
  napi_get_value_bool(env, args[3], &fin);
  ring_status_t status = ring_stream_write(node, id, chunk, fin, &taken);
  host->slate->taken = (double)taken;
  arena_clear(&host->scratch);
  return make_number(env, status);
}

/* (queue, id, bytes) => status */
napi_value stream_credit(napi_env env, napi_callback_info info) {
  size_t argc = 3;
  napi_value args[3];
  ring_id_t id;
  uint32_t bytes = 0;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  ring_node_t *node = read_id(env, args, &id);
  napi_get_value_uint32(env, args[2], &bytes);
  return make_number(env, node ? ring_stream_credit(node, id, bytes) : RING_CLOSED);
}

/* (queue, id, ways) => status */
napi_value stream_reset(napi_env env, napi_callback_info info) {
  size_t argc = 3;
  napi_value args[3];
  ring_id_t id;
  uint32_t ways = 0;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  ring_node_t *node = read_id(env, args, &id);
  napi_get_value_uint32(env, args[2], &ways);
  return make_number(env, node ? ring_stream_reset(node, id, ways) : RING_CLOSED);
}
