/* A worker with four threads, which shuts down when its queue is done.
 *
 *   cc queue.c $(pkg-config --cflags --libs ring) -pthread -o queue && ./queue
 */
#include <pthread.h>

#include "example.h"

enum { THREADS = 4 };

static ring_node_t *node;

static void *work(void *jobs) {
  ring_error_t err;
  libring_result_t *next;
  while (libring_iter_next((libring_iter_t *)jobs, LIBRING_FOREVER, &next, &err) == RING_OK) {
    printf("attempt %u: %s\n", next->job->failures + 1, next->job->payload);
    if (libring_call(node, libring_op_job_complete(next->job), NULL, &err) != RING_OK) {
      fprintf(stderr, "%s\n", err.text);
    }
    libring_result_free(next);
  }
  check(err.code, &err);
  return NULL;
}

int main(void) {
  node = open_in_memory();
  ring_error_t err;
  libring_iter_t *jobs;
  check(libring_iter_open(node, libring_op_queue_work("mails", THREADS), &jobs, &err), &err);
  pthread_t threads[THREADS];
  for (int i = 0; i < THREADS; i++) {
    if (pthread_create(&threads[i], NULL, work, jobs) != 0) return 1;
  }
  call(node, libring_op_job_add("mails", ring_text("welcome")), NULL);
  call(node, libring_op_queue_wait("mails"), NULL); // A service calls sigwait() here.

  libring_iter_stop(jobs);
  for (int i = 0; i < THREADS; i++) pthread_join(threads[i], NULL);
  libring_iter_free(jobs);
  libring_close(node);
  return 0;
}
