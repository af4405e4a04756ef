/* What the examples share. They exit after a failure, where a service would handle it. */
#ifndef EXAMPLE_H
#define EXAMPLE_H

#include <libring.h>
#include <stdio.h>
#include <stdlib.h>

static inline void check(ring_status_t status, const ring_error_t *err) {
  if (status == RING_OK || status == LIBRING_END) return;
  fprintf(stderr, "%s: %s\n", ring_status_name(status), err->text);
  exit(1);
}

static inline void call(ring_node_t *node, libring_op_t *op, libring_result_t **out) {
  ring_error_t err;
  check(libring_call(node, op, out, &err), &err);
}

/* Opens a cluster of one. */
static inline ring_node_t *open_in_memory(void) {
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  ring_node_t *node;
  ring_error_t err;
  check(libring_open(&options, &node, &err), &err);
  return node;
}

#endif
