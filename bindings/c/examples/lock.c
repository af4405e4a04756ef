/* Acquires a lock, and makes a write that commits only while the lock is held.
 *
 *   cc lock.c $(pkg-config --cflags --libs ring) -o lock && ./lock
 */
#include <inttypes.h>

#include "example.h"

int main(void) {
  ring_node_t *node = open_in_memory();
  libring_result_t *held;
  call(node, libring_op_lock("backup"), &held);
  for (int part = 1; part <= 2 && libring_lease_held(node, held->lease); part++) {
    // A resource outside the cluster must reject tokens below the highest that it has seen.
    printf("part %d, with token %" PRIu64 "\n", part, held->lease->token);
  }
  libring_op_t *steps[] = {
      libring_op_expect_held(held->lease),
      libring_op_put("backups", ring_text("last"), ring_text("monday")),
  };
  call(node, libring_op_atomic(steps, 2), NULL);
  call(node, libring_op_release(held->lease), NULL);
  libring_result_free(held);
  puts("the backup is recorded");
  libring_close(node);
  return 0;
}
