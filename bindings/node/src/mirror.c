/* The synchronous calls of mirrors. JavaScript holds a mirror as an external value, whose finalizer
 * frees it. A failure is the array [status, text, cause]. */
#include "addon.h"

#include <stdlib.h>
#include <string.h>

/* The most items that one call of `mirrorNext` returns. */
enum { PAGE_ITEMS = 64 };

/* A sweep is due when the number of iterations exceeds twice that after the last one by this. */
enum { SWEEP_MARGIN = 1024 };

/* An iteration that has not ended. Finalizers run only from the event loop, which a synchronous
 * loop never reaches. So an iteration that ends removes its finalizer, and `sweep` frees those that
 * were abandoned and collected. */
struct iteration {
  ring_mirror_iter_t *iter;
  host_t *host;
  napi_ref handle; /* weak: the object that wraps this iteration */
  iteration_t *next, **link; /* in `host->iterations`; `link` is the pointer to this iteration */
};

/* The head of an item in a page. The key and the value follow it, without padding. */
typedef struct {
  uint64_t revision, key_length, value_length;
} item_head_t;

static napi_value make_caused_failure(napi_env env, const ring_error_t *error) {
  napi_value failure = make_failure(env, error);
  napi_set_element(env, failure, 2, make_number(env, (double)error->detail));
  return failure;
}

static napi_value make_out_of_memory(napi_env env) {
  ring_error_t error = {.code = RING_IO, .text = "out of memory"};
  return make_caused_failure(env, &error);
}

static void *to_external(napi_env env, napi_value value) {
  void *pointer = NULL;
  return napi_get_value_external(env, value, &pointer) == napi_ok ? pointer : NULL;
}

static napi_value read_argument(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value arg;
  napi_get_cb_info(env, info, &argc, &arg, NULL, NULL);
  return arg;
}

/* Returns the external value that is the call's only argument. */
static void *read_external(napi_env env, napi_callback_info info) {
  return to_external(env, read_argument(env, info));
}

static void on_mirror_collected(napi_env env, void *mirror, void *hint) {
  (void)env;
  (void)hint;
  ring_mirror_free(mirror);
}

/* (queue) => a mirror that is not yet open, or a failure. Its id is stored in the slate. */
napi_value mirror_new(napi_env env, napi_callback_info info) {
  ring_error_t error = {.size = sizeof error, .code = RING_CLOSED};
  ring_mirror_t *mirror;
  napi_value result;
  queue_t *queue = read_queue(env, info);
  if (!queue || !queue->node->handle) return make_caused_failure(env, &error);
  if (ring_mirror_new(queue->node->handle, &mirror, &error) != RING_OK)
    return make_caused_failure(env, &error);
  queue->host->slate->id = ring_mirror_id(mirror);
  napi_create_external(env, mirror, on_mirror_collected, NULL, &result);
  return result;
}

/* (mirror): ends the mirror. It stays valid, and reports its end. */
napi_value mirror_close(napi_env env, napi_callback_info info) {
  ring_mirror_close(read_external(env, info));
  return NULL;
}

/* (mirror, key, bodies) => whether the key exists, or a failure. As `ask` does, it writes a record
 * after the part of `host->records` that `drain` uses. `a` is the key's revision. */
napi_value mirror_get(napi_env env, napi_callback_info info) {
  size_t argc = 3;
  napi_value args[3], body = NULL, result;
  host_t *host = NULL;
  ring_bytes_t key;
  ring_error_t error; /* clearing its text would take a noticeable part of the call */
  error.size = sizeof error;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  napi_get_instance_data(env, (void **)&host);
  const ring_mirror_t *mirror = to_external(env, args[0]);
  if (!read_bytes(env, &host->scratch, args[1], &key)) return make_out_of_memory(env);

  record_t record = {0};
  unsigned char *to = host->records + RECORDS_SIZE;
  int64_t length =
      ring_mirror_get(mirror, key.ptr, key.len, to + sizeof record, INLINE_MAX, &record.a, &error);
  /* A large value needs a buffer of its exact length, and may change between two reads. */
  for (int64_t room = -1; length >= 0 && (body ? length != room : length > INLINE_MAX);) {
    void *bytes;
    room = length;
    if (napi_create_buffer(env, (size_t)room, &bytes, &body) != napi_ok) {
      arena_clear(&host->scratch);
      return make_out_of_memory(env);
    }
    length = ring_mirror_get(mirror, key.ptr, key.len, bytes, (size_t)room, &record.a, &error);
  }
  arena_clear(&host->scratch);
  if (length < 0 && length != RING_NOT_FOUND) return make_caused_failure(env, &error);

  if (length >= 0) {
    record.length = (uint32_t)length;
    record.body = body != NULL;
    if (body) napi_set_element(env, args[2], 0, body);
    memcpy(to, &record, sizeof record);
  }
  napi_get_boolean(env, length >= 0, &result);
  return result;
}

static napi_value read_number(napi_env env, napi_callback_info info,
                              int64_t (*read)(const ring_mirror_t *, ring_error_t *)) {
  ring_error_t error = {.size = sizeof error};
  int64_t number = read(read_external(env, info), &error);
  return number < 0 ? make_caused_failure(env, &error) : make_number(env, (double)number);
}

/* (mirror) => the number of keys, or a failure. */
napi_value mirror_size(napi_env env, napi_callback_info info) {
  return read_number(env, info, ring_mirror_size);
}

/* (mirror) => the revision, or a failure. */
napi_value mirror_revision(napi_env env, napi_callback_info info) {
  return read_number(env, info, ring_mirror_revision);
}

/* (mirror) => the staleness in nanoseconds, or a failure. */
napi_value mirror_staleness(napi_env env, napi_callback_info info) {
  return read_number(env, info, ring_mirror_staleness);
}

/* Deleting the reference also cancels the finalizer. */
static void free_iteration(napi_env env, void *arg, void *hint) {
  iteration_t *iteration = arg;
  (void)hint;
  *iteration->link = iteration->next;
  if (iteration->next) iteration->next->link = iteration->link;
  iteration->host->n_iterations--;
  host_forget(iteration->host);
  napi_delete_reference(env, iteration->handle);
  ring_mirror_iter_free(iteration->iter);
  free(iteration);
}

static void end_iteration(napi_env env, napi_value handle) {
  void *iteration;
  if (napi_remove_wrap(env, handle, &iteration) == napi_ok) free_iteration(env, iteration, NULL);
}

/* Frees the iterations whose handles were collected. */
static void sweep(napi_env env, host_t *host) {
  for (iteration_t *iteration = host->iterations, *next; iteration; iteration = next) {
    napi_value handle;
    next = iteration->next;
    if (napi_get_reference_value(env, iteration->handle, &handle) == napi_ok && !handle)
      free_iteration(env, iteration, NULL);
  }
  host->n_iterations_swept = host->n_iterations;
}

/* Returns the handle of a new iteration, which takes ownership of `iter`. */
static napi_value make_iteration(napi_env env, host_t *host, ring_mirror_iter_t *iter) {
  if (host->n_iterations >= 2 * host->n_iterations_swept + SWEEP_MARGIN) sweep(env, host);
  napi_value handle;
  iteration_t *iteration = malloc(sizeof *iteration);
  if (!iteration || napi_create_object(env, &handle) != napi_ok ||
      napi_wrap(env, handle, iteration, free_iteration, NULL, &iteration->handle) != napi_ok) {
    ring_mirror_iter_free(iter);
    free(iteration);
    return make_out_of_memory(env);
  }
  iteration->iter = iter;
  iteration->host = host;
  iteration->next = host->iterations;
  if (iteration->next) iteration->next->link = &iteration->next;
  iteration->link = &host->iterations;
  *iteration->link = iteration;
  host->n_iterations++;
  atomic_fetch_add(&host->references, 1);
  return handle;
}

/* (mirror, from, to, flags, limit) => an iteration, or a failure. The revision of its state is
 * stored in the slate's `id`. */
napi_value mirror_scan(napi_env env, napi_callback_info info) {
  size_t argc = 5;
  napi_value args[5];
  host_t *host = NULL;
  ring_bytes_t from, to;
  uint32_t flags = 0;
  int64_t limit = 0;
  ring_error_t error = {.size = sizeof error, .code = RING_IO, .text = "out of memory"};
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  napi_get_instance_data(env, (void **)&host);
  napi_get_value_uint32(env, args[3], &flags);
  napi_get_value_int64(env, args[4], &limit);
  ring_mirror_iter_t *iter;
  bool is_open = read_bytes(env, &host->scratch, args[1], &from) &&
                 read_bytes(env, &host->scratch, args[2], &to) &&
                 ring_mirror_scan(to_external(env, args[0]), from, to, flags, (uint64_t)limit,
                                  &iter, &error) == RING_OK;
  arena_clear(&host->scratch);
  if (!is_open) return make_caused_failure(env, &error);
  host->slate->id = ring_mirror_iter_revision(iter);
  return make_iteration(env, host, iter);
}

static unsigned char *append(unsigned char *to, const void *bytes, size_t length) {
  if (length != 0) memcpy(to, bytes, length);
  return to + length;
}

/* (iteration) => a buffer with the next items, undefined at the end, or a failure. */
napi_value mirror_next(napi_env env, napi_callback_info info) {
  ring_mirror_item_t items[PAGE_ITEMS];
  ring_error_t error = {.size = sizeof error};
  napi_value handle = read_argument(env, info);
  iteration_t *iteration;
  if (napi_unwrap(env, handle, (void **)&iteration) != napi_ok) return NULL;
  int64_t count = ring_mirror_iter_next(iteration->iter, items, PAGE_ITEMS, &error);
  if (count < 0) return make_caused_failure(env, &error);
  if (count == 0) return NULL;

  size_t size = 0;
  for (int64_t i = 0; i < count; i++)
    size += sizeof(item_head_t) + items[i].key.len + items[i].value.len;
  void *bytes;
  napi_value page;
  if (napi_create_buffer(env, size, &bytes, &page) != napi_ok) return make_out_of_memory(env);
  unsigned char *to = bytes;
  for (int64_t i = 0; i < count; i++) {
    item_head_t head = {items[i].revision, items[i].key.len, items[i].value.len};
    to = append(to, &head, sizeof head);
    to = append(to, items[i].key.ptr, items[i].key.len);
    to = append(to, items[i].value.ptr, items[i].value.len);
  }
  if (count < PAGE_ITEMS) end_iteration(env, handle);
  return page;
}

/* (iteration): releases the iteration's state. */
napi_value mirror_end_scan(napi_env env, napi_callback_info info) {
  end_iteration(env, read_argument(env, info));
  return NULL;
}
