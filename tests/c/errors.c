/* Error messages, and event streams such as watches during an outage. argv[1]: a directory;
 * argv[2]: an address. */
#include "check.h"

static void fails(ring_node_t *node, ring_op_t op, ring_status_t status, const char *start) {
  ring_error_t err = {sizeof err, 0, 0, ""};
  ring_event_t ev;
  CHECK_STATUS(ring_call(node, &op, &ev, &err), status);
  ring_events_release(&ev, 1);
  if (strncmp(err.text, start, strlen(start)) != 0) fprintf(stderr, "%s\n", err.text);
  CHECK(strncmp(err.text, start, strlen(start)) == 0);
}

static ring_node_t *open_member(char **argv) {
  ring_options_t options;
  ring_node_t *node = NULL;
  ring_options_init(&options, sizeof options);
  options.data_dir = ring_text(argv[1]);
  options.listen = ring_text(argv[2]);
  options.shards = 2;
  CHECK_STATUS(ring_node_open(&options, NULL, &node, NULL), RING_OK);
  return node;
}

static void subjects(ring_node_t *node) {
  ring_op_t op = new_op(RING_OP_GET, 0, "none", "");
  op.partition = ring_text("a\n\"b");
  fails(node, op, RING_NOT_FOUND, "get in \"a\\n\\\"b\": there is no such key");
  fails(node, new_op(RING_OP_TOPICS, 0, "", ""), RING_NO_TOPIC, "info of topic \"test\": ");
  fails(node, new_op(RING_OP_PROC_RESUME, 0, "p", ""), RING_NO_PROC, "resume of proc \"p\": ");
  fails(node, new_op(RING_OP_PROC_INSPECT, 0, "p", ""), RING_NO_PROC, "inspect of proc \"p\": ");
  fails(node, new_op(RING_OP_ACQUIRE, 0, "", ""), RING_NOT_FOUND, "acquire of semaphore \"test\"");
  fails(node, new_op(RING_OP_SCAN, 0, "", ""), RING_INVALID,
        "scan of \"test\": this operation needs a queue");
  op = new_op(RING_OP_REQUEST, 0, "key", "");
  op.route = ring_text("resize");
  fails(node, op, RING_NO_HANDLER, "request to route \"resize\": ");
}

/* A message that is too long loses its middle, and the log and ring_error_message() have it all. */
static char logged[2000];

static void on_log(void *arg, int32_t level, ring_bytes_t line) {
  (void)arg;
  if (level == RING_LOG_ERROR) snprintf(logged, sizeof logged, "%.*s", (int)line.len, line.ptr);
}

static void a_long_message_keeps_its_remedy(void) {
  char dir[400] = "/dev/null/";
  memset(dir + strlen(dir), 'd', 250);
  ring_options_t options;
  ring_node_t *node = NULL;
  ring_error_t err = {sizeof err, 0, 0, ""}, other = {sizeof other, 0, 0, "short"};
  ring_options_init(&options, sizeof options);
  options.data_dir = ring_text(dir);
  options.log = on_log;
  CHECK_STATUS(ring_node_open(&options, NULL, &node, &err), RING_IO);
  const char *whole = ring_error_message(&err), *remedy = "check its permissions and its disk";
  CHECK(strstr(err.text, "cannot create") && strstr(err.text, "…") && strstr(err.text, remedy));
  CHECK(strstr(whole, dir) && strstr(whole, remedy) && strstr(logged, whole));
  CHECK(ring_error_message(&other) == other.text && !*ring_error_message(NULL));
}

int main(int argc, char **argv) {
  CHECK(argc == 3);
  char text[240];
  ring_node_t *member = open_member(argv), *client = NULL;
  subjects(member);
  a_long_message_keeps_its_remedy();

  ring_options_t options;
  ring_bytes_t address = ring_text(argv[2]);
  ring_options_init(&options, sizeof options);
  options.flags = RING_CLIENT;
  options.join = &address;
  options.n_join = 1;
  options.timeout_ns = 2 * SECONDS;
  CHECK_STATUS(ring_node_open(&options, NULL, &client, NULL), RING_OK);
  ring_cq_t *cq = new_queue();
  ring_op_t streams[] = {new_op(RING_OP_WATCH, 0, "", ""), new_op(RING_OP_OBSERVE, 1, "", ""),
                         new_op(RING_OP_TAIL, 2, "", ""), new_op(RING_OP_WATCH, 3, "", ""),
                         new_op(RING_OP_TAIL, 4, "", "")};
  streams[4].timeout_ns = 3 * SECONDS; /* Ends after the others have timed out once. */
  ring_id_t ids[5];
  for (int i = 0; i < 5; i++) {
    CHECK_STATUS(ring_submit(client, cq, &streams[i], &ids[i]), RING_OK);
    CHECK(next_event(cq, NULL, 0).kind == (i == 1 ? RING_EV_ELECTED : RING_EV_WATCHING));
  }

  close_all(member, new_queue());
  ring_event_t ev = next_event(cq, text, sizeof text);
  CHECK(ev.id == ids[4] && ev.status == RING_TIMEOUT);
  CHECK(!strcmp(text, "tail of topic \"test\": no member is reachable; the call had no effect"));
  ring_op_t put = new_op(RING_OP_PUT, 0, "k", "v");
  put.timeout_ns = SECONDS / 20;
  fails(client, put, RING_TIMEOUT,
        "put in \"test\": no member is reachable; the call had no effect");
  CHECK_STATUS(ring_cancel(client, ids[3]), RING_OK);
  ev = next_event(cq, text, sizeof text);
  CHECK(ev.id == ids[3] && ev.status == RING_CANCELLED);
  CHECK(!strcmp(text, "watch of \"test\": cancelled"));

  member = open_member(argv);
  ring_op_t causes[] = {new_op(RING_OP_PUT, 0, "k", "v"), new_op(RING_OP_ACQUIRE, 0, "", "boss"),
                        new_op(RING_OP_COMMIT, 0, "", "body")};
  causes[1].more_flags = RING_LEAD;
  const uint32_t kinds[] = {RING_EV_CHANGED, RING_EV_ELECTED, RING_EV_LOG};
  for (int i = 0; i < 3; i++) {
    CHECK_STATUS(ring_call(member, &causes[i], &ev, NULL), RING_OK);
    ring_events_release(&ev, 1);
    ev = next_event(cq, NULL, 0);
    CHECK(ev.id == ids[i] && ev.kind == kinds[i]);
  }
  close_all(client, cq);
  close_all(member, new_queue());
  return 0;
}
