/*
 * A host is the addon's state for one Node.js environment. This file handles wake-ups from the
 * library's threads, the keep-alive count, and teardown.
 */
#include "addon.h"

#include <stdlib.h>
#include <string.h>

enum { KIND_BITS = 2, LINES_MAX = 10000 };

/* A line of log output on its way to JavaScript. */
typedef struct {
  uint32_t number, lost;
  int32_t level;
  size_t length;
  char text[];
} line_t;

/* Sends a message under the host's lock. Returns false if it is dropped. */
static bool send_word(const queue_t *queue, void *word) {
  host_t *host = queue->host;
  if (!host->wakes) return false;
  if (!queue->is_simulated)
    return napi_call_threadsafe_function(host->wakes, word, napi_tsfn_nonblocking) == napi_ok;
  if (host->n_kept == host->kept_room) {
    void **more = realloc(host->kept, (2 * host->kept_room + 16) * sizeof *more);
    if (!more) return false;
    host->kept = more;
    host->kept_room = 2 * host->kept_room + 16;
  }
  host->kept[host->n_kept++] = word;
  return true;
}

/*
 * Posts a message to the host's thread. A message is one machine word: either a queue's number with
 * the kind in the low bits, or the address of a `line_t`. The low bits of such an address are zero.
 */
void host_post(const queue_t *queue, enum message message) {
  pthread_mutex_lock(&queue->host->lock);
  send_word(queue, (void *)((uintptr_t)queue->number << KIND_BITS | message));
  pthread_mutex_unlock(&queue->host->lock);
}

void host_log(const queue_t *queue, int32_t level, ring_bytes_t text) {
  host_t *host = queue->host;
  line_t *line = malloc(sizeof *line + text.len);
  pthread_mutex_lock(&host->lock);
  if (!line || !host->wakes || host->lines >= LINES_MAX) {
    host->lost++;
    free(line);
  } else {
    *line = (line_t){queue->number, host->lost, level, text.len};
    memcpy(line->text, text.ptr, text.len);
    host->lines++;
    host->lost = 0;
    if (!send_word(queue, line)) free(line);
  }
  pthread_mutex_unlock(&host->lock);
}

/* Calls JavaScript with (kind, number), or (MESSAGE_LINE, number, level, text, lost). */
static void on_message(napi_env env, napi_value callback, void *context, void *word) {
  enum message kind = (uintptr_t)word & ((1 << KIND_BITS) - 1);
  line_t *line = kind == MESSAGE_LINE ? word : NULL;
  napi_value args[5], undefined;
  size_t count = 2;
  if (!env) { /* the environment has ended, and the host may already be freed */
    free(line);
    return;
  }
  args[0] = make_number(env, kind);
  if (line) {
    host_t *host = context;
    pthread_mutex_lock(&host->lock);
    host->lines--;
    pthread_mutex_unlock(&host->lock);
    args[1] = make_number(env, line->number);
    args[2] = make_number(env, line->level);
    args[3] = make_text(env, line->text, line->length);
    args[4] = make_number(env, line->lost);
    count = 5;
    free(line);
  } else {
    args[1] = make_number(env, (double)((uintptr_t)word >> KIND_BITS));
  }
  napi_get_undefined(env, &undefined);
  napi_call_function(env, undefined, callback, count, args, NULL);
}

/* The callback must not call the addon. */
void host_deliver_kept(host_t *host, napi_value callback) {
  for (size_t i = 0; i < host->n_kept; i++) on_message(host->env, callback, host, host->kept[i]);
  host->n_kept = 0;
}

/* Adds `change` to the keep-alive count. The process stays alive while the count is not zero. */
void host_hold(host_t *host, int32_t change) {
  uint32_t before = host->pending;
  /* Code of a simulated process can release a hold after its simulation has ended. */
  host->pending = change < 0 && (uint32_t)-change > before ? 0 : before + (uint32_t)change;
  if (!host->wakes) return; /* the environment is shutting down */
  if (before == 0 && host->pending != 0) napi_ref_threadsafe_function(host->env, host->wakes);
  if (before != 0 && host->pending == 0) napi_unref_threadsafe_function(host->env, host->wakes);
}

/* Tears down the environment. Its nodes are stopped, and no thread calls into it any more. */
static void on_end(void *arg) {
  host_t *host = arg;
  pthread_mutex_lock(&host->lock);
  host->wakes = NULL;
  pthread_mutex_unlock(&host->lock);
  simulation_end(host);
  for (node_t *node = host->nodes; node; node = node->next)
    if (!node_abandon(node)) node_end(node);
  while (host->queues) queue_end(host->queues);
}

void host_add_node(node_t *node) {
  atomic_fetch_add(&node->host->references, 1);
  node->next = node->host->nodes;
  node->host->nodes = node;
}

void host_remove_node(node_t *node) {
  node_t **place = &node->host->nodes;
  while (*place && *place != node) place = &(*place)->next;
  if (*place) *place = node->next;
}

/*
 * Drops one reference to the host, and frees the host if no reference remains. The environment and
 * each node and iteration hold a reference.
 */
void host_forget(host_t *host) {
  if (atomic_fetch_sub(&host->references, 1) != 1) return;
  for (size_t i = 0; i < host->n_kept; i++) on_message(NULL, NULL, host, host->kept[i]);
  free(host->kept);
  arena_free(&host->scratch);
  pthread_mutex_destroy(&host->lock);
  free(host);
}

static void on_data_end(napi_env env, void *host, void *hint) {
  (void)env;
  (void)hint;
  host_forget(host);
}

/* (callback, async resource) => [slate, records, offset]. C and JavaScript share both buffers:
 * `slate` holds an operation's numeric arguments, and `records` holds packed events. `ask` writes
 * its event at `offset`. A second call throws, as it would replace the host of open nodes. */
napi_value host_start(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2], name, buffer, shared;
  host_t *host = NULL;
  napi_ref kept;
  napi_get_instance_data(env, (void **)&host);
  if (host) {
    napi_throw_error(env, NULL, "libring: this instance of the addon was already started");
    return NULL;
  }
  host = calloc(1, sizeof *host);
  if (!host || napi_get_cb_info(env, info, &argc, args, NULL, NULL) != napi_ok) {
    free(host);
    return NULL;
  }
  host->env = env;
  host->references = 1;
  pthread_mutex_init(&host->lock, NULL);
  napi_set_instance_data(env, host, on_data_end, NULL);
  napi_create_array_with_length(env, 3, &shared);
  napi_create_arraybuffer(env, sizeof *host->slate, (void **)&host->slate, &buffer);
  napi_set_element(env, shared, 0, buffer);
  napi_create_arraybuffer(env, RECORDS_SIZE + RECORD_SIZE, (void **)&host->records, &buffer);
  napi_set_element(env, shared, 1, buffer);
  napi_set_element(env, shared, 2, make_number(env, RECORDS_SIZE));
  napi_create_reference(env, shared, 1, &kept); /* ends with the environment */
  name = make_text(env, "libring", 7);
  napi_create_threadsafe_function(env, args[0], args[1], name, 0, 1, NULL, NULL, host, on_message,
                                  &host->wakes);
  napi_unref_threadsafe_function(env, host->wakes);
  /* Hooks run in reverse order, so `on_end` runs while `wakes` and the host still exist. */
  napi_add_env_cleanup_hook(env, on_end, host);
  return shared;
}

/* (change) => the keep-alive count after `change` has been added to it. */
napi_value host_hold_more(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value arg;
  int32_t change = 0;
  host_t *host = NULL;
  napi_get_cb_info(env, info, &argc, &arg, NULL, NULL);
  napi_get_instance_data(env, (void **)&host);
  if (host && napi_get_value_int32(env, arg, &change) == napi_ok) host_hold(host, change);
  return make_number(env, host ? host->pending : 0);
}
