/* libring.h: iterators over keys, records and requests, on one thread and on several. */
#include "typed_check.h"

#define KEYS 1500 /* more than one page of a scan */
#define THREADS 4

static void write_numbers(ring_node_t *node) {
  libring_op_t *batch[100];
  for (size_t i = 0; i < KEYS; i++) {
    char key[16];
    snprintf(key, sizeof key, "%04zu", i);
    batch[i % COUNT(batch)] = libring_op_put("numbers", ring_text(key), none());
    if ((i + 1) % COUNT(batch) == 0) RUN(node, libring_op_batch(batch, COUNT(batch)));
  }
}

static void the_end_is_final_and_results_outlive_it(ring_node_t *node) {
  libring_iter_t *scan = ITERATE(node, with_int(libring_op_scan("numbers"), LIBRING_LIMIT, 2));
  libring_result_t *first = NEXT(scan);
  libring_result_t *second = NEXT(scan);
  ENDS(scan, LIBRING_END);
  ENDS(scan, LIBRING_END);
  libring_iter_free(scan);
  CHECK(equal(first->key, "0000") && first->key_len == 4 && equal(second->key, "0001"));
  CHECK(equal(ring_status_name(LIBRING_END), "LIBRING_END"));
  libring_result_free(first);
  libring_result_free(second);
}

static void a_scan_can_be_left_early(ring_node_t *node) {
  libring_iter_t *scan = ITERATE(node, libring_op_scan("numbers"));
  libring_result_free(NEXT(scan));
  libring_iter_stop(scan);
  ENDS(scan, LIBRING_END);
  libring_iter_free(scan);
  libring_iter_free(ITERATE(node, libring_op_scan("numbers")));
}

static void a_watch_continues_after_a_timeout_or_a_refusal(ring_node_t *node) {
  libring_iter_t *watch = ITERATE(node, libring_op_watch("test"));
  libring_result_t *change;
  ring_error_t err;
  IS_IDLE(watch);
  CHECK_ERROR(libring_iter_next(watch, 10, &change, &err), err, RING_AGAIN, "");

  RUN(node, put("key", "value"));
  RUN(node, libring_op_delete("test", ring_text("key")));
  CHECK_ERROR(libring_iter_next(watch, -2, &change, &err), err, RING_INVALID, "timeout_ms");
  CHECK_ERROR(libring_iter_next(watch, 0, NULL, &err), err, RING_INVALID, "out");
  CHECK_ERROR(libring_iter_next(watch, INT64_MAX, &change, &err), err, RING_OK, "");
  CHECK(equal(change->key, "key") && equal(change->value, "value") && !change->deleted);
  libring_result_t *deletion = NEXT(watch);
  CHECK(deletion->deleted && !deletion->value && deletion->revision > change->revision);
  libring_result_free(deletion);
  libring_result_free(change);
  libring_iter_free(watch);
}

static void a_tail_begins_at_its_open(ring_node_t *node) {
  RUN(node, libring_op_topic_commit("news", ring_text("before")));
  libring_op_t *op = with_text(libring_op_topic_tail("news"), LIBRING_OFFSET, "$>");
  libring_iter_t *tail = ITERATE(node, with_int(op, LIBRING_LIMIT, 1));
  RUN(node, libring_op_topic_commit("news", ring_text("after")));
  libring_result_t *first = NEXT(tail);
  CHECK(equal(first->value, "after"));
  ENDS(tail, LIBRING_END);
  libring_result_free(first);
  libring_iter_free(tail);
}

typedef struct {
  pthread_t thread;
  libring_iter_t *iter;
  int seen[KEYS];
  ring_status_t end;
} reader_t;

static void *read_to_the_end(void *arg) {
  reader_t *reader = arg;
  for (;;) {
    libring_result_t *item;
    reader->end = libring_iter_next(reader->iter, LIBRING_FOREVER, &item, NULL);
    if (reader->end != RING_OK) return NULL;
    reader->seen[atoi(item->key)]++;
    libring_result_free(item);
  }
}

static void start_readers(reader_t *readers, libring_iter_t *iter) {
  for (int i = 0; i < THREADS; i++) {
    readers[i] = (reader_t){.iter = iter};
    readers[i].thread = spawn(read_to_the_end, &readers[i]);
  }
}

static void finish_readers(reader_t *readers, ring_status_t end) {
  for (int i = 0; i < THREADS; i++) {
    join(readers[i].thread);
    CHECK_STATUS(readers[i].end, end);
  }
  libring_iter_free(readers[0].iter);
}

static void each_result_goes_to_one_thread(ring_node_t *node) {
  reader_t readers[THREADS];
  start_readers(readers, ITERATE(node, libring_op_scan("numbers")));
  finish_readers(readers, LIBRING_END);
  for (int key = 0; key < KEYS; key++) {
    int seen = 0;
    for (int i = 0; i < THREADS; i++) seen += readers[i].seen[key];
    CHECK(seen == 1);
  }
}

static void a_stop_or_a_close_wakes_all_threads(void) {
  ring_node_t *node = open_member();
  reader_t stopped[THREADS];
  reader_t closed[THREADS];
  start_readers(stopped, ITERATE(node, libring_op_watch("quiet")));
  start_readers(closed, ITERATE(node, libring_op_watch("quiet")));
  libring_iter_stop(stopped[0].iter);
  finish_readers(stopped, LIBRING_END);
  libring_close(node);
  finish_readers(closed, RING_CLOSED);
}

/* A final RING_AGAIN would make the program call again forever. */
static void an_overload_interrupts_a_scan(void) {
  outcome_t waiters[16];
  ring_options_t options = memory_options();
  options.max_inflight = COUNT(waiters);
  ring_node_t *node;
  CHECK_STATUS(libring_open(&options, &node, NULL), RING_OK);
  write_numbers(node);
  RUN(node, libring_op_lock("lock"));
  reader_t reader = {.iter = ITERATE(node, libring_op_scan("numbers"))};
  libring_result_free(NEXT(reader.iter));

  libring_loop_t *loop = open_loop(node);
  for (size_t i = 0; i < COUNT(waiters); i++) start(loop, libring_op_lock("lock"), &waiters[i]);
  read_to_the_end(&reader);
  CHECK_STATUS(reader.end, RING_INTERRUPTED);
  libring_iter_free(reader.iter);
  libring_loop_free(loop);
  libring_close(node);
}

/* A request that a handler has received. */
typedef struct {
  libring_iter_t *handler;
  libring_result_t *received;
  libring_loop_t *caller;
  ring_id_t id;
  outcome_t reply;
} exchange_t;

static const libring_request_t *begin_exchange(ring_node_t *node, exchange_t *exchange) {
  exchange->handler = ITERATE(node, libring_op_handle("greet"));
  exchange->caller = open_loop(node);
  libring_op_t *op = libring_op_request(ring_text("ada"), "greet", ring_text("hello"));
  libring_set_header(op, "trace", ring_text("7"));
  exchange->id = start(exchange->caller, op, &exchange->reply);
  exchange->received = NEXT(exchange->handler);
  return exchange->received->request;
}

static void finish_exchange(exchange_t *exchange, ring_status_t status) {
  DISPATCH_UNTIL(exchange->caller, exchange->reply.has_ended);
  CHECK_STATUS(exchange->reply.end.code, status);
  libring_result_free(exchange->received);
  libring_iter_free(exchange->handler);
  libring_loop_free(exchange->caller);
}

static void a_request_is_answered_once_even_after_a_stop(ring_node_t *node) {
  exchange_t exchange;
  const libring_request_t *request = begin_exchange(node, &exchange);
  CHECK(equal(request->route, "greet") && equal(request->key, "ada") && !request->partition);
  CHECK(equal(request->body, "hello") && request->attempt == 1 && !request->one_way);
  CHECK(request->header_count == 1 && equal(request->headers[0].value, "7"));
  CHECK(request->timeout_ms > 0 && request->timeout_ms <= 60000);

  libring_iter_stop(exchange.handler);
  CHECK(!libring_request_cancelled(request));
  RUN(node, libring_op_respond(request, ring_text("welcome")));
  FAILS(node, libring_op_respond(request, none()), RING_MISUSE, "already");
  ENDS(exchange.handler, LIBRING_END);
  finish_exchange(&exchange, RING_OK);
  CHECK(equal(exchange.reply.last->value, "welcome"));
  libring_result_free(exchange.reply.last);
}

static void a_response_keeps_its_request_open(ring_node_t *node) {
  exchange_t exchange;
  libring_op_t *op = libring_op_respond_error(begin_exchange(node, &exchange), 404, "no such user");
  libring_result_free(exchange.received);
  exchange.received = NULL;
  RUN(node, op);
  finish_exchange(&exchange, RING_HANDLER_ERROR);
  CHECK(exchange.reply.end.detail == 404 && strstr(exchange.reply.end.text, "no such user"));
}

static void freeing_a_request_fails_it(ring_node_t *node) {
  exchange_t exchange;
  begin_exchange(node, &exchange);
  libring_result_free(exchange.received);
  exchange.received = NULL;
  finish_exchange(&exchange, RING_HANDLER_ERROR);
  CHECK(exchange.reply.end.detail == RING_CODE_DROPPED);
}

static void freeing_a_handler_fails_its_requests(ring_node_t *node) {
  exchange_t exchange;
  const libring_request_t *request = begin_exchange(node, &exchange);
  libring_iter_free(exchange.handler);
  exchange.handler = NULL;
  CHECK(libring_request_cancelled(request));
  FAILS(node, libring_op_respond(request, none()), RING_CANCELLED, "");
  finish_exchange(&exchange, RING_HANDLER_ERROR);
  CHECK(exchange.reply.end.detail == RING_CODE_DROPPED);
}

static void a_handler_sees_that_its_caller_has_cancelled(ring_node_t *node) {
  exchange_t exchange;
  const libring_request_t *request = begin_exchange(node, &exchange);
  libring_loop_stop(exchange.caller, exchange.id);
  EVENTUALLY(libring_request_cancelled(request));
  finish_exchange(&exchange, RING_OUTCOME_UNKNOWN);
}

int main(void) {
  ring_node_t *node = open_member();
  write_numbers(node);
  the_end_is_final_and_results_outlive_it(node);
  a_scan_can_be_left_early(node);
  a_watch_continues_after_a_timeout_or_a_refusal(node);
  a_tail_begins_at_its_open(node);
  each_result_goes_to_one_thread(node);
  a_request_is_answered_once_even_after_a_stop(node);
  a_response_keeps_its_request_open(node);
  freeing_a_request_fails_it(node);
  freeing_a_handler_fails_its_requests(node);
  a_handler_sees_that_its_caller_has_cancelled(node);
  libring_close(node);

  a_stop_or_a_close_wakes_all_threads();
  an_overload_interrupts_a_scan();
  return 0;
}
