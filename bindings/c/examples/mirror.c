/* Feature flags that are read from memory.
 *
 *   cc mirror.c $(pkg-config --cflags --libs ring) -o mirror && ./mirror
 */
#include "example.h"

int main(void) {
  ring_node_t *node = open_in_memory();
  ring_error_t err;

  libring_result_t *flags;
  call(node, libring_op_mirror("flags"), &flags);

  call(node, libring_op_put("flags", ring_text("search"), ring_text("on")), NULL);
  call(node, libring_op_mirror_refresh(flags->mirror), NULL);

  libring_result_t *search;
  check(libring_mirror_get(flags->mirror, ring_text("search"), &search, &err), &err);
  printf("search is %s\n", search->value);
  libring_result_free(search);
  libring_result_free(flags);

  libring_close(node);
  return 0;
}
