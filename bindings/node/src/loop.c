/* Lets the event loop read the replies to its own calls. */
#include "addon.h"

#include <stdlib.h>
#include <unistd.h>

/* From libuv 1, whose header the package node-api-headers lacks. They are weak, so that the addon
 * also loads in Bun and Deno. A `uv_poll_t` begins with a pointer for its user. */
typedef void (*uv_poll_cb)(struct poll_handle *handle, int status, int events);
enum { UV_POLL = 8, UV_READABLE = 1 };
#pragma weak uv_handle_size
#pragma weak uv_poll_init
#pragma weak uv_poll_start
#pragma weak uv_unref
#pragma weak uv_close
size_t uv_handle_size(int type);
int uv_poll_init(struct uv_loop_s *loop, struct poll_handle *handle, int fd);
int uv_poll_start(struct poll_handle *handle, int events, uv_poll_cb callback);
void uv_unref(struct poll_handle *handle);
void uv_close(struct poll_handle *handle, void (*on_closed)(void *handle));

struct poll_handle {
  node_t *node;
};

static void on_readable(struct poll_handle *handle, int status, int events) {
  (void)status;
  (void)events;
  ring_node_receive(handle->node->handle);
}

/* (queue): makes the event loop read for a node that has opened, if the node permits that. */
napi_value loop_attach(napi_env env, napi_callback_info info) {
  queue_t *queue = read_queue(env, info);
  node_t *node = queue ? queue->node : NULL;
  struct uv_loop_s *loop;
  if (!node || !node->handle || node->poll || napi_get_uv_event_loop(env, &loop) != napi_ok)
    return NULL;
  struct poll_handle *poll = malloc(uv_handle_size(UV_POLL));
  int fd = poll ? ring_node_attach_loop(node->handle) : -1;
  if (fd < 0 || uv_poll_init(loop, poll, fd) != 0) {
    if (fd >= 0) close(fd);
    free(poll);
    return NULL;
  }
  poll->node = node;
  node->poll = poll;
  node->poll_fd = fd;
  uv_poll_start(poll, UV_READABLE, on_readable);
  uv_unref(poll); /* pending operations keep the process alive, not this handle */
  return NULL;
}

void loop_detach(node_t *node) {
  if (!node->poll) return;
  /* The loop calls back later, perhaps after a Worker has unloaded this addon. */
  uv_close(node->poll, free);
  close(node->poll_fd);
  node->poll = NULL;
}
