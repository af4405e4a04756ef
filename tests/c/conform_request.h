/* Requests and their handlers: a part of conform.c. */

/* The calls `noted` and `cancel` take these requests themselves. */
static running_t *noted_requests, *waiting_requests;

static libring_op_t *respond_in_upper_case(const libring_result_t *delivery) {
  const libring_request_t *request = delivery->request;
  uint8_t buffer[TEXT_MAX];
  ring_bytes_t body = upper_case(request->body, request->body_len, buffer);
  libring_op_t *op = libring_op_respond(request, body);
  for (size_t k = 0; k < request->header_count; k++) {
    const libring_header_t *header = &request->headers[k];
    libring_set_header(op, header->name, libring_bytes(header->value, header->value_len));
  }
  return op;
}

static libring_op_t *respond_with_error(const libring_result_t *delivery) {
  return libring_op_respond_error(delivery->request, 7, delivery->request->body);
}

static libring_op_t *respond_with_route(const libring_result_t *delivery) {
  return libring_op_respond(delivery->request, ring_text(delivery->request->route));
}

static void add_handler(node_t *on, libring_op_t *op) {
  handler_t *handler = NULL;
  if (has_value("does", "upper")) handler = respond_in_upper_case;
  if (has_value("does", "fail")) handler = respond_with_error;
  if (has_value("does", "route")) handler = respond_with_route;
  running_t *requests = keep_named(on, "handler", text("route"), start(on, op, handler));
  if (has_value("does", "note")) noted_requests = requests;
  if (has_value("does", "wait")) waiting_requests = requests;
}

static void call_handle(node_t *on) {
  if (has_value("does", "stream")) handle_streams(on);
  else add_handler(on, libring_op_handle(text("route")));
}

static void call_handle_rest(node_t *on) { add_handler(on, libring_op_handle_rest()); }

static void call_unhandle(node_t *on) { finish_named(on, "handler", text("route")); }

static void call_serve(node_t *on) { run(on, libring_op_serve()); }

static libring_op_t *new_request(void) {
  return libring_op_request(bytes("key"), text("route"), bytes("body"));
}

static void report_response(node_t *on, libring_op_t *op) {
  int_option(op, LIBRING_ONCE, "once");
  const libring_result_t *result = run(on, with_headers(op));
  if (!result) return;
  put_bytes("body", result->value, result->value_len);
  put_headers(result->headers, result->header_count);
}

static void call_request(node_t *on) { report_response(on, new_request()); }

static void call_request_to(node_t *on) {
  report_response(on, libring_op_request_to(number("member"), text("route"), bytes("body")));
}

static void call_partition_request(node_t *on) {
  report_response(on, libring_op_partition_request(text("in"), text("route"), bytes("body")));
}

static void call_fire(node_t *on) {
  libring_op_t *op = new_request();
  libring_set_int(op, LIBRING_ONE_WAY, 1);
  run(on, op);
}

static void call_noted(node_t *on) {
  const libring_result_t *delivery = next(noted_requests);
  if (!delivery) return;
  put_bytes("body", delivery->request->body, delivery->request->body_len);
  run(on, libring_op_respond(delivery->request, none()));
}

static void await_waiting_request(void) {
  const libring_result_t *delivery = next(waiting_requests);
  CHECK(delivery && !libring_request_cancelled(delivery->request));
}

static void call_cancel(node_t *on) {
  succeeded(runner->cancel(on, new_request(), await_waiting_request));
}

static const call_t REQUEST_CALLS[] = {
    {"handle", "libring_op_handle", call_handle},
    {"handle_rest", "libring_op_handle_rest", call_handle_rest},
    {"unhandle", "libring_iter_stop", call_unhandle},
    {"serve", "libring_op_serve", call_serve},
    {"request", "libring_op_request", call_request},
    {"request_to", "libring_op_request_to", call_request_to},
    {"partition_request", "libring_op_partition_request", call_partition_request},
    {"fire", "LIBRING_ONE_WAY", call_fire},
    {"noted", NULL, call_noted},
    {"cancel", "libring_loop_stop", call_cancel},
    {NULL, NULL, NULL},
};
