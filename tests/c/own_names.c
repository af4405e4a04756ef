/* A program that uses only ring.h, and has its own functions ring_put and ring_lock. */
#include "check.h"

#if defined(LIBRING_H) || defined(LIBRING_END)
#error "ring.h must not declare the names of libring.h"
#endif

static int lock_count;
static int put_count;

void ring_lock(void) {
  lock_count++;
}

void ring_put(void) {
  put_count++;
}

int main(void) {
  ring_node_t *node = new_node();
  ring_op_t op = new_op(RING_OP_PUT, 0, "key", "value");
  ring_event_t done;
  CHECK_STATUS(ring_call(node, &op, &done, NULL), RING_OK);
  ring_events_release(&done, 1);
  ring_node_free(node);

  ring_lock();
  ring_put();
  printf("%d lock, %d put\n", lock_count, put_count);
  return 0;
}
