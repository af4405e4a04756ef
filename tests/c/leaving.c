/* A member in memory that leaves when it closes. argv: two free addresses. */
#include "check.h"

#include "libring.h"

int main(int argc, char **argv) {
  ring_error_t err = {sizeof err, 0, 0, ""};
  ring_op_t put = new_op(RING_OP_PUT, 0, "k", "v"), get = new_op(RING_OP_GET, 0, "k", "");
  ring_options_t options;
  ring_node_t *first, *second;
  ring_event_t ev;
  CHECK(argc == 3);
  ring_bytes_t seed = ring_text(argv[1]);

  ring_options_init(&options, sizeof options);
  options.flags = RING_MEMORY | RING_NO_GOSSIP;
  options.shards = 1;
  options.listen = seed;
  options.timeout_ns = options.leave_on_close_ns = 60 * SECONDS;
  CHECK_STATUS(libring_open(&options, &first, &err), RING_OK);

  options.name = ring_text("second");
  options.listen = ring_text(argv[2]);
  options.join = &seed;
  options.n_join = 1;
  CHECK_STATUS(libring_open(&options, &second, &err), RING_OK);
  CHECK_STATUS(ring_call(second, &put, &ev, &err), RING_OK);
  ring_events_release(&ev, 1);

  libring_close(first);
  CHECK_STATUS(ring_call(second, &get, &ev, &err), RING_OK);
  ring_events_release(&ev, 1);
  libring_close(second);
  return 0;
}
