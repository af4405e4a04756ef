/* Takes a job from whichever of two queues has one.
 *
 *   cc take.c $(pkg-config --cflags --libs ring) -o take && ./take
 */
#include "example.h"

static void serve_one(ring_node_t *node) {
  libring_result_t *taken;
  libring_op_t *queues[] = {libring_op_job_take("mails"), libring_op_job_take("alerts")};
  libring_op_t *take = libring_op_job_take_any(queues, 2);
  libring_set_int(take, LIBRING_WAIT_MS, 5000);
  call(node, take, &taken);
  for (size_t i = 0; i < taken->item_count; i++) {
    const libring_job_t *job = taken->items[i]->job;
    printf("%s: %s\n", job->queue, job->payload);
    call(node, libring_op_job_complete(job), NULL);
  }
  libring_result_free(taken);
}

int main(void) {
  ring_node_t *node = open_in_memory();
  call(node, libring_op_job_add("mails", ring_text("welcome")), NULL);
  serve_one(node);
  call(node, libring_op_job_add("alerts", ring_text("disk full")), NULL);
  serve_one(node);
  libring_close(node);
  return 0;
}
