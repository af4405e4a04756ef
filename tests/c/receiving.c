/* A client's thread or event loop reads its own replies. argv[1]: an address to listen on. */
#include <poll.h>
#include <unistd.h>

#include "check.h"

static ring_node_t *member, *client;
static pthread_t main_thread;
static int wakes_here; /* only the main thread uses it */

static void on_wake(void *arg) {
  (void)arg;
  if (pthread_equal(pthread_self(), main_thread)) wakes_here++;
}

static ring_node_t *open_node(uint32_t flags, const char *address) {
  ring_bytes_t join = ring_text(address);
  ring_node_t *node = NULL;
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = flags;
  options.timeout_ns = 60 * SECONDS;
  if (flags & RING_CLIENT) {
    options.join = &join;
    options.n_join = 1;
  } else {
    options.listen = join;
    options.shards = 1;
  }
  CHECK_STATUS(ring_node_open(&options, NULL, &node, NULL), RING_OK);
  return node;
}

static void submit(ring_cq_t *cq) {
  ring_op_t op = new_op(RING_OP_PUT, 1, "key", "value");
  CHECK_STATUS(ring_submit(client, cq, &op, NULL), RING_OK);
}

static void call(void) {
  ring_op_t op = new_op(RING_OP_PUT, 1, "key", "value");
  ring_event_t done;
  CHECK_STATUS(ring_call(client, &op, &done, NULL), RING_OK);
  ring_events_release(&done, 1);
}

/* On a busy machine a loan can end before the reply, so only some call must be completed here. */
static void a_wait_reads(ring_cq_t *cq) {
  for (int calls = 0; wakes_here == 0; calls++) {
    CHECK(calls < 100000);
    submit(cq);
    CHECK(next_event(cq, NULL, 0).status == RING_OK);
  }
  /* The queue may have a loan that nobody uses. */
  submit(cq);
  call();
  CHECK(next_event(cq, NULL, 0).status == RING_OK);
}

static void run_loop(ring_cq_t *cq, int replies, int pending) {
  struct pollfd ready[] = {{replies, POLLIN, 0}, {ring_cq_fd(cq), POLLIN, 0}};
  ring_event_t done;
  while (pending > 0) {
    CHECK(poll(ready, 2, 60000) > 0);
    if (ready[0].revents) CHECK_STATUS(ring_node_receive(client), RING_OK);
    for (; ring_cq_drain(cq, &done, 1) == 1; pending--) {
      CHECK(done.status == RING_OK);
      ring_events_release(&done, 1);
    }
  }
}

static void a_loop_reads(ring_cq_t *cq) {
  CHECK_STATUS(ring_node_attach_loop(member), RING_UNSUPPORTED);
  int replies = ring_node_attach_loop(client);
  CHECK(replies >= 0);
  for (int calls = 0; wakes_here == 0; calls++) {
    CHECK(calls < 100000);
    submit(cq);
    run_loop(cq, replies, 1);
  }
  for (int i = 0; i < 100; i++) submit(cq);
  run_loop(cq, replies, 100);

  /* Calls complete without the loop too. */
  close(replies);
  for (int i = 0; i < 3; i++) submit(cq);
  run_loop(cq, -1, 3);
}

/* The thread-local values of the main thread are destroyed by now. */
static void call_at_exit(void) {
  for (int i = 0; i < 20; i++) call();
  ring_node_free(client);
  ring_node_free(member);
}

static void with_queue(void (*test)(ring_cq_t *cq)) {
  ring_cq_options_t options = {sizeof options, 0, on_wake, NULL};
  ring_cq_t *cq = NULL;
  CHECK_STATUS(ring_cq_open(&options, &cq, NULL), RING_OK);
  test(cq);
  ring_cq_free(cq);
  wakes_here = 0;
}

int main(int argc, char **argv) {
  CHECK(argc == 2);
  main_thread = pthread_self();
  member = open_node(RING_MEMORY, argv[1]);
  client = open_node(RING_CLIENT, argv[1]);
  with_queue(a_wait_reads);
  with_queue(a_loop_reads);
  CHECK(atexit(call_at_exit) == 0);
  return 0;
}
