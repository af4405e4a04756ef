/* libring.h: the verdict on a cluster whose three members stop one by one. argv[1] to argv[3]:
 * their addresses. */
#include "typed_check.h"

enum { MEMBERS = 3 };

static ring_bytes_t addresses[MEMBERS];
static ring_node_t *members[MEMBERS];

static void *open_one(void *arg) {
  static const char *names[MEMBERS] = {"a", "b", "c"};
  ptrdiff_t index = (ring_node_t **)arg - members;
  ring_options_t options = memory_options();
  options.name = ring_text(names[index]);
  options.listen = addresses[index];
  options.join = addresses;
  options.n_join = options.expect = MEMBERS;
  CHECK_STATUS(libring_open(&options, &members[index], NULL), RING_OK);
  return NULL;
}

/* Repeats the call until the verdict has this level, and a summary that contains `part`. */
static libring_result_t *await_verdict(uint32_t level, const char *part) {
  for (int attempts = 0;; attempts++) {
    CHECK(attempts < 600);
    libring_result_t *result = CALL(members[0], libring_op_verdict());
    if (result->verdict->level == level && strstr(result->verdict->summary, part)) return result;
    libring_result_free(result);
    poll(NULL, 0, 100);
  }
}

int main(int argc, char **argv) {
  CHECK(argc == 1 + MEMBERS);
  pthread_t threads[MEMBERS];
  for (int i = 0; i < MEMBERS; i++) addresses[i] = ring_text(argv[1 + i]);
  for (int i = 0; i < MEMBERS; i++) threads[i] = spawn(open_one, &members[i]);
  for (int i = 0; i < MEMBERS; i++) join(threads[i]);

  libring_result_t *result = await_verdict(RING_VERDICT_HEALTHY, "healthy: 3 members, 4 shards");
  CHECK(result->verdict->problem_count == 0 && strstr(result->json, "\"level\":\"healthy\""));
  libring_result_free(result);

  ring_node_free(members[2]);
  result = await_verdict(RING_VERDICT_AT_RISK, "; c does not answer: start it");
  CHECK(result->verdict->problem_count >= 2);
  CHECK(strstr(result->verdict->problems[0], "c is unreachable"));
  libring_result_free(result);

  ring_node_free(members[1]);
  result = CALL(members[0], with_int(libring_op_verdict(), LIBRING_TIMEOUT_MS, 1000));
  CHECK(result->verdict->level == RING_VERDICT_NOT_WORKING);
  CHECK(strstr(result->json, "no answer within 0.5s") && strstr(result->json, "no majority"));
  libring_result_free(result);

  ring_node_free(members[0]);
  return 0;
}
