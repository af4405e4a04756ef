/* Completion queues, and the records (packed events) that JavaScript reads. */
#include "addon.h"

#include <stdlib.h>
#include <string.h>

static void on_wake(void *arg) {
  host_post(arg, MESSAGE_WAKE);
}

ring_status_t queue_begin(queue_t *queue, ring_error_t *error) {
  ring_cq_options_t options = {.size = sizeof options, .wake = on_wake, .wake_arg = queue};
  queue->is_simulated = queue->host->is_simulated;
  return ring_cq_open_without_fd(&options, &queue->cq, error);
}

/* Frees the completion queue. Its operations in flight end without an event. */
void queue_end(queue_t *queue) {
  host_t *host = queue->host;
  ring_cq_free(queue->cq);
  queue->cq = NULL;
  host_hold(host, -(int32_t)queue->pending);
  queue->pending = 0;
  if (!queue->link) return;
  *queue->link = queue->next;
  if (queue->next) queue->next->link = queue->link;
  queue->link = NULL;
}

/*
 * Removes the pending operations of a stopped node's queues from the keep-alive count, whether or
 * not those queues have been drained.
 */
void queue_forget(host_t *host, const node_t *node) {
  for (queue_t *queue = host->queues; queue; queue = queue->next) {
    if (queue->node != node) continue;
    host_hold(host, -(int32_t)queue->pending);
    queue->pending = 0;
  }
}

static void on_collected(napi_env env, void *arg, void *hint) {
  queue_t *queue = arg;
  node_t *node = queue->node;
  (void)env;
  (void)hint;
  if (queue->cq) queue_end(queue);
  free(queue);
  if (node) node_forget(node);
}

/* (queue, number) => a new queue for the node of `queue`, or undefined if it cannot be created.
 * Without the first argument, the new queue belongs to no node. */
napi_value queue_open(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2], result;
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *first = to_queue(env, args[0]), *queue = calloc(1, sizeof *queue);
  if (!queue || napi_get_value_uint32(env, args[1], &queue->number) != napi_ok) {
    free(queue);
    return NULL;
  }
  napi_get_instance_data(env, (void **)&queue->host);
  queue->node = first ? first->node : NULL;
  if (queue_begin(queue, NULL) != RING_OK) {
    free(queue);
    return NULL;
  }
  if (first) atomic_fetch_add(&queue->node->references, 1);
  queue->next = queue->host->queues;
  if (queue->next) queue->next->link = &queue->next;
  queue->link = &queue->host->queues;
  *queue->link = queue;
  /* Unlike that of an external value, this finalizer can be removed. */
  napi_create_object(env, &result);
  napi_wrap(env, result, queue, on_collected, NULL, NULL);
  return result;
}

/* (queue): frees the queue. Its operations in flight are cancelled without an event. */
napi_value queue_free(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value arg;
  void *queue;
  napi_get_cb_info(env, info, &argc, &arg, NULL, NULL);
  if (napi_remove_wrap(env, arg, &queue) == napi_ok) on_collected(env, queue, NULL);
  return NULL;
}

/* Writes a record at `to` and returns its length. Large data becomes its own buffer in `bodies`,
 * so it is copied only once. Small data follows the record, because creating a buffer costs more
 * than a second copy. */
size_t pack(napi_env env, const ring_event_t *event, unsigned char *to, napi_value bodies,
            uint32_t *n_bodies) {
  record_t record = {.tag = event->tag,
                     .id = event->id,
                     .kind = event->kind,
                     .status = event->status,
                     .a = event->a,
                     .b = event->b,
                     .length = (uint32_t)event->data.len};
  size_t length = 0;
  if (event->data.len > INLINE_MAX) {
    napi_value body;
    if (napi_create_buffer_copy(env, event->data.len, event->data.ptr, NULL, &body) != napi_ok)
      napi_get_undefined(env, &body); /* out of memory */
    napi_set_element(env, bodies, *n_bodies, body);
    record.body = ++*n_bodies;
  } else if (event->data.len != 0) {
    length = event->data.len;
    memcpy(to + sizeof record, event->data.ptr, length);
  }
  memcpy(to, &record, sizeof record);
  return sizeof record + ((length + 7) & ~(size_t)7);
}

/* (queue, bodies) => the number of records written. If it equals EVENTS, more may be waiting. */
napi_value queue_drain(napi_env env, napi_callback_info info) {
  size_t argc = 2;
  napi_value args[2];
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  queue_t *queue = to_queue(env, args[0]);
  if (!queue || !queue->cq) return make_number(env, 0);
  host_t *host = queue->host;
  unsigned char *to = host->records;
  uint32_t n_bodies = 0, ended = 0;
  int32_t count = ring_cq_drain(queue->cq, host->events, EVENTS);
  for (int32_t i = 0; i < count; i++) {
    to += pack(env, &host->events[i], to, args[1], &n_bodies);
    ended += host->events[i].kind == RING_EV_DONE;
    if (host->events[i].kind != RING_EV_OPENED) continue;
    queue->node->has_opened = true;
    host_post(queue, MESSAGE_OPENED); /* it follows the log lines of the open */
  }
  if (count > 0) ring_events_release(host->events, (uint32_t)count);
  if (ended > queue->pending) ended = queue->pending; /* see `queue_forget` */
  queue->pending -= ended;
  if (ended != 0) host_hold(host, -(int32_t)ended);
  return make_number(env, count);
}
