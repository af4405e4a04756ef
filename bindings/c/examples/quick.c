/* Opens a cluster of one in memory, and writes and reads a key.
 *
 *   cc quick.c $(pkg-config --cflags --libs ring) -o quick && ./quick
 */
#include <libring.h>
#include <stdio.h>

int main(void) {
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY;
  ring_node_t *node;
  ring_error_t err;
  libring_result_t *user = NULL;
  ring_bytes_t key = ring_text("ada");
  bool failed = libring_open(&options, &node, &err) ||
      libring_call(node, libring_op_put("users", key, ring_text("countess")), NULL, &err) ||
      libring_call(node, libring_op_get("users", key), &user, &err);
  printf("ada: %s\n", failed ? err.text : user->value);
  libring_result_free(user);
  libring_close(node);
  return failed;
}
