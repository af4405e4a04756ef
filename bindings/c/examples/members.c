/* A second member joins a cluster of one, which reports it as an event.
 *
 *   cc members.c $(pkg-config --cflags --libs ring) -o members && ./members
 */
#include "example.h"

/* Joins the cluster of the member at `address`. With NULL, bootstraps a cluster. */
static ring_node_t *open_member(const char *name, const char *address) {
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY; // A service sets options.data_dir instead.
  options.name = ring_text(name);
  options.listen = ring_text("127.0.0.1:0");
  ring_bytes_t seed = ring_text(address);
  options.join = &seed;
  options.n_join = address ? 1 : 0;
  ring_node_t *node;
  ring_error_t err;
  check(libring_open(&options, &node, &err), &err);
  return node;
}

int main(void) {
  ring_node_t *node = open_member("a", NULL);
  ring_error_t err;
  libring_iter_t *events;
  check(libring_iter_open(node, libring_op_events(), &events, &err), &err);

  libring_result_t *members;
  call(node, libring_op_members(), &members);
  ring_node_t *second = open_member("b", members->items[0]->member->address);
  libring_result_free(members);

  libring_result_t *next;
  while (libring_iter_next(events, LIBRING_FOREVER, &next, &err) == RING_OK) {
    if (next->event->kind == RING_EV_STATE && next->event->change == RING_MEMBER_JOINED) {
      printf("%s has joined\n", next->event->name);
      libring_iter_stop(events);
    }
    libring_result_free(next);
  }
  check(err.code, &err);
  libring_iter_free(events);

  call(second, libring_op_members(), &members);
  for (size_t i = 0; i < members->item_count; i++) puts(members->items[i]->member->name);
  libring_result_free(members);
  libring_close(second);
  libring_close(node);
  return 0;
}
