/* An event loop with poll(): it watches a partition, and writes once the watch has started.
 *
 *   cc loop.c $(pkg-config --cflags --libs ring) -o loop && ./loop
 */
#include <errno.h>
#include <poll.h>

#include "example.h"

static libring_loop_t *loop;
static ring_id_t watch_id;
static int pending; // The number of operations that have not ended.

static void on_result(void *arg, libring_result_t *result, const ring_error_t *end) {
  (void)arg;
  libring_result_free(result);
  if (end) {
    check(end->code, end);
    pending--;
  }
}

static ring_id_t start(libring_op_t *op, libring_callback_t *callback) {
  pending++;
  return libring_loop_start(loop, op, callback, NULL);
}

static void on_change(void *arg, libring_result_t *change, const ring_error_t *end) {
  if (change && change->started) {
    start(libring_op_put("settings", ring_text("theme"), ring_text("dark")), on_result);
  } else if (change) {
    printf("%s is %s\n", change->key, change->deleted ? "deleted" : change->value);
    libring_loop_stop(loop, watch_id);
  }
  on_result(arg, change, end);
}

int main(void) {
  ring_node_t *node = open_in_memory();
  ring_error_t err;
  check(libring_loop_open(node, &loop, &err), &err);
  libring_op_t *watch = libring_op_watch("settings");
  libring_set_int(watch, LIBRING_REPORT_START, 1);
  watch_id = start(watch, on_change);

  struct pollfd ready = {libring_loop_fd(loop), POLLIN, 0};
  while (pending > 0) {
    if (poll(&ready, 1, -1) < 0 && errno != EINTR) return 1;
    if (libring_loop_dispatch(loop) < 0) return 1;
  }
  libring_loop_free(loop);
  libring_close(node);
  return 0;
}
