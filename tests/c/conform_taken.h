/* Taking jobs: a part of conform.c. */

/* The results of all takes, which own their jobs. */
static libring_result_t *takes[NAMED_MAX];
static size_t take_count;

static void free_takes(void) {
  while (take_count > 0) libring_result_free(takes[--take_count]);
}

/* The job that was last taken with the body in `job`. */
static const libring_job_t *taken_job(void) {
  for (size_t take = take_count; take-- > 0;)
    for (size_t k = 0; k < takes[take]->item_count; k++)
      if (has_value("job", takes[take]->items[k]->job->payload)) return takes[take]->items[k]->job;
  fprintf(stderr, "no such taken job: %s\n", text("job"));
  exit(1);
}

static void call_take(node_t *on) {
  libring_op_t *queues[PAIRS_MAX];
  size_t count = 0;
  FOR_EACH_PAIR(pair, "queue") queues[count++] = with_proc(libring_op_job_take(part_text(pair, 0)));
  libring_op_t *op = count == 1 ? queues[0] : libring_op_job_take_any(queues, count);
  int_option(op, LIBRING_LIMIT, "count");
  int_option(op, LIBRING_WAIT_MS, "wait_ms");
  CHECK(take_count < COUNT(takes));
  if (!succeeded(runner->call(on, op, &takes[take_count]))) return;
  const libring_result_t *taken = takes[take_count++];
  for (size_t k = 0; k < taken->item_count; k++) {
    put_attempt(taken->items[k]->job);
    put_flag("delivered", taken->items[k]->job->was_delivered);
  }
}

static void call_taken_held(node_t *on) {
  (void)on;
  put_flag("held", libring_job_held(taken_job()));
}

static void call_taken_complete(node_t *on) {
  const libring_job_t *job = taken_job();
  if (has("result")) CHECK_STATUS(libring_job_set_result(job, bytes("result"), NULL), RING_OK);
  run(on, libring_op_job_complete(job));
}

static void call_taken_fail(node_t *on) { run(on, new_outcome(taken_job())); }

static void call_taken_release(node_t *on) { run(on, libring_op_job_release(taken_job())); }

static const call_t TAKEN_CALLS[] = {
    {"take", "libring_op_job_take", call_take},
    {"taken_held", "libring_job_held", call_taken_held},
    {"taken_complete", "libring_op_job_complete", call_taken_complete},
    {"taken_fail", "libring_op_job_fail", call_taken_fail},
    {"taken_release", "libring_op_job_release", call_taken_release},
    {NULL, NULL, NULL},
};
