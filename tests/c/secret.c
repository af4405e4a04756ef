/* A shared secret: any bytes, never empty or weak. argv: a free address. */
#include "check.h"

static ring_error_t err = {sizeof err, 0, 0, ""};
static ring_bytes_t accepted;

static ring_status_t open_with(ring_bytes_t secret, ring_bytes_t address, uint32_t flags,
                               ring_node_t **node) {
  ring_options_t options;
  ring_options_init(&options, sizeof options);
  options.flags = flags;
  options.secret = secret;
  options.accept_secret = accepted;
  options.timeout_ns = 60 * SECONDS;
  if (flags & RING_CLIENT) {
    options.join = &address;
    options.n_join = 1;
  } else {
    options.listen = address;
    options.shards = 1;
  }
  return ring_node_open(&options, NULL, node, &err);
}

int main(int argc, char **argv) {
  static const uint8_t bytes[] = {0xff, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12, 14, 15, 16, 17};
  ring_bytes_t secret = {bytes, 17}, prefix = {bytes, 16}, dangling = {NULL, 3};
  ring_op_t put = new_op(RING_OP_PUT, 0, "k", "v");
  ring_node_t *member, *client;
  ring_event_t ev;
  CHECK(argc == 2);
  ring_bytes_t address = ring_text(argv[1]);

  CHECK_STATUS(open_with(ring_text(""), address, RING_MEMORY, &member), RING_INVALID);
  CHECK(strstr(err.text, "secret: empty"));
  CHECK_STATUS(open_with(dangling, address, RING_MEMORY, &member), RING_INVALID);

  ring_bytes_t path = ring_text("/run/secrets/ring");
  CHECK_STATUS(open_with(path, address, RING_MEMORY, &member), RING_INVALID);
  CHECK(strstr(err.text, "looks like the path") && strstr(err.text, "then rotate the secret"));
  CHECK_STATUS(open_with(path, address, RING_MEMORY | RING_INSECURE, &member), RING_OK);
  ring_node_free(member);

  CHECK_STATUS(open_with(secret, address, RING_MEMORY, &member), RING_OK);
  CHECK_STATUS(open_with(prefix, address, RING_CLIENT, &client), RING_TIMEOUT);
  CHECK(strstr(err.text, "it has another secret"));
  CHECK_STATUS(open_with(secret, address, RING_CLIENT, &client), RING_OK);
  CHECK_STATUS(ring_call(client, &put, &ev, &err), RING_OK);
  ring_events_release(&ev, 1);
  ring_node_free(client);
  ring_node_free(member);

  /* An empty accepted secret is none. */
  accepted = ring_text("");
  CHECK_STATUS(open_with(secret, address, RING_MEMORY, &member), RING_OK);
  ring_node_free(member);
  CHECK_STATUS(open_with(none(), address, RING_MEMORY, &member), RING_OK);
  ring_node_free(member);
  accepted = prefix;
  CHECK_STATUS(open_with(none(), address, RING_MEMORY, &member), RING_INVALID);
  CHECK(strstr(err.text, "accept_secret: also set `secret`"));

  /* The member is at step 1 of a rotation, and the client at step 2. */
  CHECK_STATUS(open_with(secret, address, RING_MEMORY, &member), RING_OK);
  accepted = secret;
  CHECK_STATUS(open_with(prefix, address, RING_CLIENT, &client), RING_OK);
  ring_node_free(client);
  ring_node_free(member);
  return 0;
}
