/* A processor on a shared proc. The first attempt of each record fails.
 *
 *   cc pool.c $(pkg-config --cflags --libs ring) -pthread -o pool && ./pool
 */
#include <pthread.h>

#include "example.h"

static ring_node_t *node;

static libring_op_t *send_mail(const libring_job_t *job) {
  if (job->failures == 0) return libring_op_job_fail(job, "the mail server is busy");
  // The output is appended to `sent`, atomically with the ack.
  libring_op_t *complete = libring_op_job_complete(job);
  libring_set_bytes(complete, LIBRING_OUTPUT, libring_bytes(job->payload, job->payload_len));
  return complete;
}

static void *work(void *jobs) {
  ring_error_t err;
  libring_result_t *next;
  while (libring_iter_next((libring_iter_t *)jobs, LIBRING_FOREVER, &next, &err) == RING_OK) {
    call(node, send_mail(next->job), NULL);
    libring_result_free(next);
  }
  check(err.code, &err);
  return NULL;
}

static void print_sent(int64_t count) {
  libring_op_t *tail = libring_op_topic_tail("sent");
  libring_set_bytes(tail, LIBRING_OFFSET, ring_text(">"));
  libring_set_int(tail, LIBRING_LIMIT, count);
  ring_error_t err;
  libring_iter_t *records;
  check(libring_iter_open(node, tail, &records, &err), &err);
  libring_result_t *record;
  while (libring_iter_next(records, LIBRING_FOREVER, &record, &err) == RING_OK) {
    puts(record->value);
    libring_result_free(record);
  }
  check(err.code, &err);
  libring_iter_free(records);
}

int main(void) {
  node = open_in_memory();
  libring_op_t *pool = libring_op_topic_work("emails", "mail", 1);
  libring_set_int(pool, LIBRING_SHARED, 1);
  libring_set_int(pool, LIBRING_BACKOFF_MIN_MS, 50);
  libring_set_int(pool, LIBRING_BACKOFF_MAX_MS, 60000);
  libring_set_bytes(pool, LIBRING_OUTPUT_TOPIC, ring_text("sent"));
  ring_error_t err;
  libring_iter_t *jobs;
  check(libring_iter_open(node, pool, &jobs, &err), &err);
  pthread_t worker;
  if (pthread_create(&worker, NULL, work, jobs) != 0) return 1;

  // The user and the record are stored together, or not at all.
  libring_op_t *steps[] = {
      libring_op_put("users", ring_text("ada"), ring_text("ada@example.com")),
      libring_op_topic_commit("emails", ring_text("welcome ada")),
  };
  call(node, libring_op_atomic(steps, 2), NULL);
  libring_op_t *later = libring_op_topic_commit("emails", ring_text("remind ada"));
  libring_set_int(later, LIBRING_DELAY_MS, 200);
  call(node, later, NULL);
  print_sent(2);

  libring_iter_stop(jobs);
  pthread_join(worker, NULL);
  libring_iter_free(jobs);
  libring_close(node);
  return 0;
}
