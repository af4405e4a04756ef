/* Byte streams, which only ring.h has: a part of conform.c.
 *
 * The caller and the handler share one queue, so the handler runs during the call `stream`. */

enum { CALLER_TAG = 1, HANDLER_TAG, RESPONSE_TAG };

/* The data that remains to be written to a stream before it ends. */
typedef struct {
  ring_node_t *node;
  ring_id_t id;
  uint8_t bytes[TEXT_MAX];
  size_t written, len;
  bool is_complete;
} writer_t;

static ring_cq_t *stream_queue;
static writer_t echo_writer;
static ring_id_t echo_request;

static ring_bytes_t upper_case(const void *data, size_t len, uint8_t buffer[TEXT_MAX]) {
  CHECK(len <= TEXT_MAX);
  for (size_t k = 0; k < len; k++) buffer[k] = (uint8_t)toupper(((const uint8_t *)data)[k]);
  return libring_bytes(buffer, len);
}

/* Returns false if the operation was refused. The failure then becomes the response. */
static bool submit(ring_node_t *node, const ring_op_t *op, ring_id_t *id) {
  if (!stream_queue) stream_queue = new_queue();
  ring_status_t status = ring_submit(node, stream_queue, op, id);
  if (status != RING_OK) put_failure(status);
  return status == RING_OK;
}

static void flush_writer(writer_t *writer) {
  ring_bytes_t rest = {writer->bytes + writer->written, writer->len - writer->written};
  size_t taken = 0;
  ring_status_t status =
      ring_stream_write(writer->node, writer->id, rest, writer->is_complete, &taken);
  CHECK(status == RING_OK || status == RING_AGAIN); /* then RING_EV_WRITABLE follows */
  writer->written += taken;
}

static void write_more(writer_t *writer, ring_bytes_t more, bool is_last) {
  CHECK(writer->len + more.len <= sizeof writer->bytes);
  if (more.len) memcpy(writer->bytes + writer->len, more.ptr, more.len);
  writer->len += more.len;
  writer->is_complete = is_last;
  flush_writer(writer);
}

static void handle_streams(node_t *on) {
  ring_op_t op = ring_op(RING_OP_HANDLE);
  op.route = bytes("route");
  op.tag = HANDLER_TAG;
  CHECK(!echo_writer.node);
  if (submit(on->handle, &op, NULL)) echo_writer.node = on->handle;
}

static void begin_echo(const ring_event_t *request) {
  ring_field_t field;
  echo_request = request->id;
  echo_writer = (writer_t){.node = echo_writer.node};
  for (ring_bytes_t rest = ring_fields(request); ring_field_next(&rest, &field);)
    if (field.kind == RING_FIELD_STREAM) echo_writer.id = field.stream;
  CHECK_STATUS(ring_stream_credit(echo_writer.node, echo_writer.id, TEXT_MAX), RING_OK);
}

static void echo(const ring_event_t *body) {
  uint8_t buffer[TEXT_MAX];
  bool is_last = ring_event_last(body);
  write_more(&echo_writer, upper_case(body->data.ptr, body->data.len, buffer), is_last);
  if (!is_last) return;
  ring_op_t op = ring_op(RING_OP_RESPOND);
  op.tag = RESPONSE_TAG;
  op.target = echo_request;
  CHECK(submit(echo_writer.node, &op, NULL));
}

/* Runs the handler until the caller has an event, which it must release. */
static ring_event_t next_caller_event(void) {
  for (;;) {
    ring_event_t event;
    while (ring_cq_drain(stream_queue, &event, 1) != 1)
      CHECK_STATUS(ring_cq_wait(stream_queue, 60 * SECONDS), RING_OK);
    if (event.tag == CALLER_TAG) return event;
    if (event.kind == RING_EV_REQUEST) begin_echo(&event);
    if (event.kind == RING_EV_BODY) echo(&event);
    if (event.kind == RING_EV_WRITABLE) flush_writer(&echo_writer);
    ring_events_release(&event, 1);
  }
}

static void call_stream(node_t *on) {
  ring_stream_t both = {ring_text("text"), RING_UP | RING_DOWN, 0};
  ring_op_t op = ring_op(RING_OP_REQUEST);
  op.tag = CALLER_TAG;
  op.key = bytes("key");
  op.route = bytes("route");
  op.streams = &both;
  op.n_streams = 1;
  ring_id_t request;
  if (!submit(on->handle, &op, &request)) return;

  writer_t writer = {.node = on->handle, .id = request + 1};
  CHECK_STATUS(ring_stream_credit(writer.node, writer.id, TEXT_MAX), RING_OK);
  write_more(&writer, bytes("up"), true);
  put_format(" down=");
  for (bool has_ended = false, has_response = false; !has_ended || !has_response;) {
    ring_event_t event = next_caller_event();
    CHECK_STATUS(event.status, RING_OK);
    if (event.kind == RING_EV_BODY) {
      put_encoded(event.data.ptr, event.data.len);
      has_ended = ring_event_last(&event);
    }
    if (event.kind == RING_EV_WRITABLE) flush_writer(&writer);
    if (event.kind == RING_EV_DONE) has_response = true;
    ring_events_release(&event, 1);
  }
}

static const call_t STREAM_CALLS[] = {
    {"stream", "ring_stream_write", call_stream},
    {NULL, NULL, NULL},
};
