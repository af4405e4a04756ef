/* The C driver of the suite that all languages share: see tests/conformance/README.md.
 *
 * All nodes of the driver share one queue and one thread. While the driver waits for an event of
 * one operation, it serves incoming requests and keeps the events of other operations. */
#include "check.h"

enum { TEXT = 4096, WORDS = 32, NODES = 4, HANDLERS = 16, KEPT = 256, ANSWERED = 1, HANDLER = 1000 };

static const char *const CALLS[][2] = {
    {"open", "ring_node_open"},
    {"whoami", "RING_OP_MEMBERS"},
    {"members", "RING_OP_MEMBERS"},
    {"status", "RING_OP_STATUS"},
    {"metrics", "RING_OP_METRICS"},
    {"event", "ring_cq_drain"},
    {"join", "RING_OP_JOIN"},
    {"slot", "ring_slot"},
    {"owner", "RING_OP_OWNERS"},
    {"owners", "RING_OP_OWNERS"},
    {"next", "RING_OP_OWNERS"},
    {"is_mine", "RING_OP_OWNERS"},
    {"track", "RING_OP_TRACK"},
    {"replica", "RING_OP_REPLICA"},
    {"handle", "RING_OP_HANDLE"},
    {"handle_rest", "RING_REST"},
    {"unhandle", "ring_cancel"},
    {"serve", "RING_OP_SERVE"},
    {"request", "RING_OP_REQUEST"},
    {"request_to", "RING_TO_MEMBER"},
    {"partition_request", "RING_TO_LEADER"},
    {"stream", "ring_stream_write"},
    {"fire", "RING_ONE_WAY"},
    {"cancel", "ring_cancel"},
    {"put", "RING_OP_PUT"},
    {"get", "RING_OP_GET"},
    {"get_local", "RING_LOCAL"},
    {"delete", "RING_OP_DELETE"},
    {"compare_and_set", "RING_OP_CAS"},
    {"batch", "RING_OP_BATCH"},
    {"scan", "RING_OP_SCAN"},
    {"watch", "RING_OP_WATCH"},
    {"info", "RING_OP_INFO"},
    {"create", "RING_OP_CREATE"},
    {"acquire", "RING_OP_ACQUIRE"},
    {"run", "RING_OP_ACQUIRE"},
    {"lock", "RING_EXCLUSIVE"},
    {"elect", "RING_LEAD"},
    {"observe", "RING_OP_OBSERVE"},
    {"release", "RING_OP_RELEASE"},
    {"holder", "ring_event_holder"},
    {"lost", "RING_EV_LEASE_LOST"},
    {"acquire_as", "RING_BY_HAND"},
    {"renew", "RING_OP_RENEW"},
    {"release_as", "RING_OP_RELEASE"},
    {"holders", "RING_OP_HOLDERS"},
    {"contended", "RING_OP_HOLDERS"},
    {"destroy", "RING_OP_DESTROY"},
    {"put_for", "lease_ns"},
    {"put_while_up", "RING_WHILE_UP"},
    {"transact", "RING_OP_TRANSACT"},
    {"transaction", "ring_step_t"},
    {"txn_get", "RING_STEP_EXPECT"},
    {"txn_scan", "RING_STEP_EXPECT_RANGE"},
    {"txn_put", "RING_STEP_PUT"},
    {"txn_delete", "RING_STEP_DELETE"},
    {"txn_expect", "RING_STEP_EXPECT"},
    {"txn_release", "RING_STEP_RELEASE"},
    {"txn_release_as", "RING_STEP_RELEASE"},
    {"txn_increment", "RING_STEP_INCREMENT"},
    {"txn_expect_held", "RING_STEP_EXPECT_HELD"},
    {"txn_expect_held_as", "RING_STEP_EXPECT_HELD"},
    {"txn_append", "RING_STEP_APPEND"},
    {"txn_add", "RING_STEP_ADD"},
    {"txn_ack", "RING_STEP_ACK"},
    {"txn_commit", "RING_OP_TRANSACT"},
    {"leave", "RING_OP_LEAVE"},
    {"tell_to_leave", "RING_OP_LEAVE"},
    {"close", "ring_node_close"},
};

typedef struct {
  char name[16];
  ring_node_t *node;
  uint64_t id;
  ring_id_t watch;
  uint64_t watch_tag, elect_tag;
  ring_cq_t *events; /* where its own events go */
} member_t;

/* The data that remains to be written to a stream before it ends. */
typedef struct {
  member_t *on;
  ring_id_t id;
  uint8_t bytes[TEXT];
  size_t written, len;
  int fin;
} writer_t;

typedef struct {
  member_t *on;
  char does[16], route[64];
  ring_id_t id, session;
  writer_t writer;
} handler_t;

static ring_cq_t *queue;
static member_t members[NODES];
static handler_t handlers[HANDLERS];
static ring_event_t kept[KEPT];
static size_t n_kept;
static ring_id_t to_cancel; /* the request to cancel once it reaches the handler `wait` */
static member_t *canceller;
static uint64_t last_tag = 1 << 20;
static char notes[TEXT];

/* ---- The input line and the response line. ---- */

static char line[TEXT], answer[TEXT * 8];
static char *names[WORDS], *values[WORDS];
static size_t n_words;

static void parse(void) {
  char *save = NULL;
  n_words = 0;
  for (char *word = strtok_r(line, " \n", &save); word; word = strtok_r(NULL, " \n", &save)) {
    char *is = strchr(word, '=');
    if (is) *is++ = 0;
    CHECK(n_words < WORDS);
    names[n_words] = word;
    values[n_words++] = is ? is : word;
  }
}

static char *raw(const char *name) {
  for (size_t k = 1; k < n_words; k++)
    if (strcmp(names[k], name) == 0) return values[k];
  return NULL;
}

static uint64_t number(const char *name) { return raw(name) ? strtoull(raw(name), NULL, 10) : 0; }

/* Decodes a part of a value, up to a comma or its end, into memory that lasts until the next
 * line. */
static ring_bytes_t decoded(const char *text) {
  static uint8_t room[TEXT * 2];
  static size_t used;
  if (!text) {
    used = 0;
    return none();
  }
  ring_bytes_t view = {room + used, 0};
  for (; *text && *text != ','; text++) {
    unsigned byte = (unsigned char)*text;
    if (byte == '%') {
      CHECK(sscanf(text + 1, "%2X", &byte) == 1);
      text += 2;
    }
    CHECK(used + 1 < sizeof room);
    room[used++] = (uint8_t)byte;
    view.len++;
  }
  room[used++] = 0; /* also a C string */
  return view;
}

static ring_bytes_t bytes(const char *name) { return raw(name) ? decoded(raw(name)) : none(); }

static void put_text(const char *text) {
  CHECK(strlen(answer) + strlen(text) + 1 < sizeof answer);
  strcat(answer, text);
}

static void put_encoded(ring_bytes_t view) {
  char code[4];
  for (size_t k = 0; k < view.len; k++) {
    int plain = view.ptr[k] && (strchr("_-.:/", view.ptr[k]) || (view.ptr[k] >= '0' && view.ptr[k] <= '9') ||
                                ((view.ptr[k] | 32) >= 'a' && (view.ptr[k] | 32) <= 'z'));
    snprintf(code, sizeof code, plain ? "%c" : "%%%02X", view.ptr[k]);
    put_text(code);
  }
}

static void put_bytes(const char *name, ring_bytes_t view) {
  put_text(" ");
  put_text(name);
  put_text("=");
  put_encoded(view);
}

static void put_number(const char *name, uint64_t value) {
  char text[64];
  snprintf(text, sizeof text, " %s=%llu", name, (unsigned long long)value);
  put_text(text);
}

/* ---- Events. ---- */

static void respond(handler_t *handler, ring_id_t session, ring_bytes_t body, const ring_pair_t *headers, size_t n_headers) {
  ring_op_t op = ring_op(RING_OP_RESPOND);
  op.tag = ANSWERED;
  op.target = session;
  op.value = body;
  op.headers = headers;
  op.n_headers = n_headers;
  if (strcmp(handler->does, "fail") == 0) {
    op.flags = RING_ERROR;
    op.code = 7;
  }
  CHECK_STATUS(ring_submit(handler->on->node, queue, &op, NULL), RING_OK);
}

static ring_bytes_t upper(ring_bytes_t from) {
  static uint8_t room[TEXT];
  ring_bytes_t view = {room, from.len};
  CHECK(from.len <= sizeof room);
  for (size_t k = 0; k < from.len; k++) room[k] = from.ptr[k] >= 'a' && from.ptr[k] <= 'z' ? from.ptr[k] - 32 : from.ptr[k];
  return view;
}

static void write_on(writer_t *writer) {
  ring_bytes_t rest = {writer->bytes + writer->written, writer->len - writer->written};
  size_t taken = 0;
  ring_status_t status = ring_stream_write(writer->on->node, writer->id, rest, (uint32_t)writer->fin, &taken);
  CHECK(status == RING_OK || status == RING_AGAIN); /* then RING_EV_WRITABLE follows */
  writer->written += taken;
}

static void write_more(writer_t *writer, ring_bytes_t more, int fin) {
  CHECK(writer->len + more.len <= sizeof writer->bytes);
  if (more.len) memcpy(writer->bytes + writer->len, more.ptr, more.len);
  writer->len += more.len;
  writer->fin = fin;
  write_on(writer);
}

/* Handles an incoming request. */
static void on_request(handler_t *handler, const ring_event_t *ev) {
  ring_bytes_t rest = ring_fields(ev), route = none();
  ring_pair_t headers[WORDS];
  size_t n_headers = 0;
  ring_field_t field;
  handler->session = ev->id;
  handler->writer.on = handler->on;
  handler->writer.written = handler->writer.len = 0;
  while (ring_field_next(&rest, &field)) {
    if (field.kind == RING_FIELD_ROUTE) route = field.value;
    if (field.kind == RING_FIELD_STREAM) handler->writer.id = field.stream;
    if (field.kind == RING_FIELD_HEADER && n_headers < WORDS) {
      headers[n_headers].name = field.name;
      headers[n_headers++].value = field.value;
    }
  }
  if (strcmp(handler->does, "wait") == 0) {
    CHECK_STATUS(ring_cancel(canceller->node, to_cancel), RING_OK);
  } else if (strcmp(handler->does, "stream") == 0) {
    CHECK_STATUS(ring_stream_credit(handler->on->node, handler->writer.id, TEXT), RING_OK);
  } else if (strcmp(handler->does, "upper") == 0) {
    respond(handler, ev->id, upper(ring_body(ev)), headers, n_headers);
  } else if (strcmp(handler->does, "note") == 0) {
    ring_bytes_t body = ring_body(ev);
    CHECK(body.len < sizeof notes);
    memcpy(notes, body.ptr, body.len);
    notes[body.len] = 0;
    respond(handler, ev->id, none(), NULL, 0);
  } else {
    respond(handler, ev->id, strcmp(handler->does, "route") == 0 ? route : ring_body(ev), NULL, 0);
  }
}

/* Handles an event that belongs to a handler. Returns 0 for any other event. */
static int served(const ring_event_t *ev) {
  handler_t *handler = ev->tag >= HANDLER && ev->tag < HANDLER + HANDLERS ? &handlers[ev->tag - HANDLER] : NULL;
  if (ev->tag == ANSWERED) return 1;
  if (!handler) return 0;
  if (ev->kind == RING_EV_REQUEST) on_request(handler, ev);
  if (ev->kind == RING_EV_GONE && !ring_event_ended(ev)) respond(handler, ev->id, none(), NULL, 0);
  if (ev->kind == RING_EV_WRITABLE) write_on(&handler->writer);
  if (ev->kind == RING_EV_BODY) {
    write_more(&handler->writer, upper(ev->data), ring_event_last(ev));
    if (ring_event_last(ev)) respond(handler, handler->session, none(), NULL, 0);
  }
  return 1;
}

static ring_event_t next_one(void) {
  ring_event_t ev;
  for (;;) {
    int32_t n = ring_cq_drain(queue, &ev, 1);
    CHECK(n >= 0);
    if (n == 1) return ev;
    CHECK_STATUS(ring_cq_wait(queue, 60 * SECONDS), RING_OK);
  }
}

/* Returns the next event with `tag`, or of `kind` if `tag` is 0. The caller releases it. */
static ring_event_t take(uint64_t tag, uint32_t kind) {
  for (size_t k = 0; k < n_kept; k++) {
    if (kept[k].tag != tag || (!tag && kept[k].kind != kind)) continue;
    ring_event_t ev = kept[k];
    memmove(&kept[k], &kept[k + 1], (--n_kept - k) * sizeof ev);
    return ev;
  }
  for (;;) {
    ring_event_t ev = next_one();
    if (served(&ev)) {
      ring_events_release(&ev, 1);
    } else if (ev.tag == tag && (tag || ev.kind == kind)) {
      return ev;
    } else {
      CHECK(n_kept < KEPT);
      kept[n_kept++] = ev;
    }
  }
}

static void failed(const ring_event_t *ev, ring_status_t status) {
  char code[64];
  snprintf(code, sizeof code, "failed %s", ring_status_name(status) + strlen("RING_"));
  for (char *c = code; *c; c++) *c = *c >= 'A' && *c <= 'Z' ? (char)(*c + 32) : *c;
  strcpy(answer, code);
  if (ev && status == RING_HANDLER_ERROR) {
    put_number("code", ring_event_code(ev));
    put_bytes("text", ev->data);
  }
}

/* Submits an operation. Returns 0 if it was rejected, and writes the error to the response. */
static ring_id_t begin(member_t *on, ring_op_t *op) {
  ring_id_t id = 0;
  if (!op->tag) op->tag = ++last_tag;
  ring_status_t status = ring_submit(on->node, queue, op, &id);
  if (status != RING_OK) failed(NULL, status);
  return status == RING_OK ? (id ? id : 1) : 0;
}

/*
 * Runs an operation that ends with its first event. Returns 0 if it failed, and writes the error to
 * the response.
 */
static int done(member_t *on, ring_op_t *op, ring_event_t *ev) {
  memset(ev, 0, sizeof *ev);
  if (!begin(on, op)) return 0;
  *ev = take(op->tag, 0);
  if (ev->status == RING_OK || ev->status == RING_NOT_FOUND || (op->op == RING_OP_CAS && ev->status == RING_CONFLICT)) return 1;
  failed(ev, ev->status);
  return 0;
}

/* ---- The calls. ---- */

static int64_t time_ns(const char *name) { return (int64_t)number(name) * 1000000; }

/* Parses the pairs in the groups EXPIRY and RECORD (see tests/conformance/README.md). The headers
 * stay valid until the next input line is read. */
static ring_write_options_t write_options(void) {
  static ring_pair_t headers[WORDS];
  ring_write_options_t options = {0, 0, time_ns("ttl_ms"), time_ns("delay_ms"), number("at_ms"), headers, 0};
  if (raw("while_up")) options.flags |= RING_WHILE_UP;
  if (raw("keep_ttl")) options.flags |= RING_KEEP_TTL;
  if (raw("delay_ms")) options.flags |= RING_DELAYED;
  for (size_t k = 1; k < n_words; k++) {
    if (strcmp(names[k], "header") != 0) continue;
    headers[options.n_headers].name = decoded(values[k]);
    headers[options.n_headers++].value = decoded(strchr(values[k], ',') + 1);
  }
  return options;
}

static void put_headers(ring_bytes_t rest) {
  for (ring_field_t field; ring_field_next(&rest, &field);) {
    if (field.kind != RING_FIELD_HEADER) continue;
    put_bytes("header", field.name);
    put_text(",");
    put_encoded(field.value);
  }
}

static ring_op_t on_partition(uint16_t code) {
  ring_op_t op = ring_op(code);
  op.partition = bytes("in");
  op.key = bytes("key");
  op.value = bytes("value");
  if (code == RING_OP_BATCH) return op;
  op.lease_ns = write_options().ttl_ns;
  op.more_flags = write_options().flags;
  if (raw("at_ms")) {
    static ring_write_options_t single;
    single = write_options();
    op.write_options = &single;
    op.n_write_options = 1;
  }
  return op;
}

static void item(const char *name, const ring_event_t *ev) {
  char revision[32];
  put_bytes(name, ring_event_key(ev));
  if (ev->kind != RING_EV_REMOVED) {
    put_text(",");
    put_encoded(ring_event_value(ev));
  }
  snprintf(revision, sizeof revision, ",%llu", (unsigned long long)ring_event_revision(ev));
  put_text(revision);
}

static int is(const char *name) { return strcmp(values[0], name) == 0; }

static void range(ring_op_t *op) {
  op->key = bytes(raw("prefix") ? "prefix" : "from");
  op->value = bytes("to");
  if (raw("prefix")) op->flags |= RING_PREFIX;
  if (raw("reverse")) op->flags |= RING_REVERSE;
  if (raw("local")) op->flags |= RING_LOCAL;
}

static int partition(member_t *on) {
  ring_event_t ev = {0};
  ring_change_t changes[WORDS];
  ring_write_options_t options[WORDS] = {{0}};
  if (is("put") || is("delete") || is("info")) {
    ring_op_t op = on_partition(is("put") ? RING_OP_PUT : is("info") ? RING_OP_INFO : RING_OP_DELETE);
    if (done(on, &op, &ev) && is("put")) put_number("revision", ring_event_revision(&ev));
    else if (ev.status == RING_OK && is("info")) put_number("keys", ring_event_keys(&ev));
    else if (ev.status == RING_OK && is("delete")) put_text(ring_event_existed(&ev) ? " existed=true" : " existed=false");
  } else if (is("get") || is("get_local")) {
    ring_op_t op = on_partition(RING_OP_GET);
    if (is("get_local")) op.flags = RING_LOCAL;
    if (done(on, &op, &ev) && ev.status == RING_OK) {
      put_bytes("value", ring_event_value(&ev));
      put_number("revision", ring_event_revision(&ev));
    }
  } else if (is("compare_and_set")) {
    ring_op_t op = on_partition(RING_OP_CAS);
    op.expect = number("revision");
    if (raw("expect")) op.flags |= RING_IF_VALUE;
    if (!raw("value")) op.flags |= RING_REMOVE;
    op.compare = bytes("expect");
    if (done(on, &op, &ev)) {
      put_text(ev.status == RING_OK ? " swapped=true" : " swapped=false");
      put_number("revision", ring_event_revision(&ev));
    }
  } else if (is("batch")) {
    ring_op_t op = on_partition(RING_OP_BATCH);
    memset(changes, 0, sizeof changes);
    op.changes = changes;
    op.write_options = options;
    for (size_t k = 1; k < n_words; k++) {
      int put = strcmp(names[k], "put") == 0;
      if (!put && strcmp(names[k], "delete") != 0) continue;
      if (put) options[op.n_changes] = write_options();
      op.n_write_options++;
      ring_change_t *change = &changes[op.n_changes++];
      change->op = put ? RING_OP_PUT : RING_OP_DELETE;
      change->key = decoded(values[k]);
      if (put) change->value = decoded(strchr(values[k], ',') + 1);
    }
    if (done(on, &op, &ev)) put_number("revision", ring_event_revision(&ev));
  } else if (is("scan")) {
    ring_op_t op = on_partition(RING_OP_SCAN);
    range(&op);
    op.limit = number("limit");
    if (!begin(on, &op)) return 1;
    while ((ev = take(op.tag, 0)).kind != RING_EV_DONE) {
      if (ev.kind == RING_EV_ITEM) item("item", &ev);
      ring_events_release(&ev, 1);
    }
    if (ev.status == RING_OK) put_number("revision", ring_event_revision(&ev));
    else failed(&ev, ev.status);
  } else if (is("watch")) {
    ring_op_t op = on_partition(RING_OP_WATCH);
    range(&op);
    if (raw("after")) op.flags |= RING_AFTER;
    op.expect = number("after");
    on->watch = begin(on, &op);
    on->watch_tag = op.tag;
    ev = take(op.tag, 0);
    if (ev.kind == RING_EV_WATCHING) put_number("after", ring_event_revision(&ev));
    else failed(&ev, ev.status);
  } else if (is("watched")) {
    for (uint64_t k = number("count"); k > 0; k--) {
      ev = take(on->watch_tag, 0);
      CHECK(ev.kind == RING_EV_CHANGED || ev.kind == RING_EV_REMOVED);
      item(ev.kind == RING_EV_CHANGED ? "set" : "removed", &ev);
      if (k > 1) ring_events_release(&ev, 1);
    }
  } else if (is("unwatch")) {
    CHECK_STATUS(ring_cancel(on->node, on->watch), RING_OK);
    CHECK((ev = take(on->watch_tag, 0)).status == RING_CANCELLED);
  } else {
    return 0;
  }
  ring_events_release(&ev, 1);
  return 1;
}

/* Copies the key's owner and its successors on the hash ring to `ids`. Returns their number. */
static size_t owners(member_t *on, ring_bytes_t key, uint64_t limit, uint64_t *ids, size_t room) {
  ring_event_t ev;
  ring_op_t op = ring_op(RING_OP_OWNERS);
  op.key = key;
  op.limit = limit;
  CHECK(done(on, &op, &ev));
  size_t n = ev.data.len / sizeof *ids;
  CHECK(n <= room);
  if (n) memcpy(ids, ev.data.ptr, n * sizeof *ids);
  ring_events_release(&ev, 1);
  return n;
}

/* The tag of a tracked key. All calls for that key use the same tag. */
static uint64_t tag_of(ring_bytes_t key) { return (1 << 16) + ring_slot(key); }

static int ring(member_t *on) {
  uint64_t ids[16];
  ring_bytes_t key = bytes("key");
  ring_event_t ev = {0};
  if (is("slot")) {
    put_number("slot", ring_slot(key));
  } else if (is("owner") || is("owners")) {
    size_t n = owners(on, key, number("count"), ids, 16);
    for (size_t k = 0; k < n; k++) put_number("id", ids[k]);
  } else if (is("next")) {
    size_t n = owners(on, key, 16, ids, 16);
    for (size_t k = 1; k < n; k++) {
      int skip = 0;
      for (size_t w = 1; w < n_words; w++) skip |= strcmp(names[w], "skip") == 0 && strtoull(values[w], NULL, 10) == ids[k];
      if (skip) continue;
      put_number("id", ids[k]);
      break;
    }
  } else if (is("is_mine")) {
    put_text(owners(on, key, 1, ids, 16) && ids[0] == on->id ? " mine=true" : " mine=false");
  } else if (is("find")) {
    size_t place = (size_t)number("place");
    char text[32];
    for (unsigned k = 0;; k++) {
      snprintf(text, sizeof text, "k%u", k);
      if (owners(on, ring_text(text), place + 1, ids, 16) > place && ids[place] == on->id) break;
    }
    put_bytes("key", ring_text(text));
  } else if (is("track") || is("replica")) {
    ring_op_t op = ring_op(is("track") ? RING_OP_TRACK : RING_OP_REPLICA);
    op.key = key;
    op.tag = tag_of(key);
    if (is("track")) op.flags = RING_NEXT;
    if (!begin(on, &op)) return 1;
    /* A refusal arrives as RING_EV_DONE. Only the call `track` gets a confirmation. */
    if (is("track")) {
      ev = take(op.tag, 0);
      if (ev.kind == RING_EV_NEXT) put_number("next", ring_event_member(&ev));
      else failed(&ev, ev.status);
    } else if (owners(on, key, 1, ids, 16) && ids[0] == on->id) {
      ev = take(op.tag, 0);
      failed(&ev, ev.status);
    }
  } else if (is("tracked") || is("replicated")) {
    while ((ev = take(tag_of(key), 0)).kind != RING_EV_DONE) ring_events_release(&ev, 1);
    CHECK(ev.status == RING_OK);
    if (is("tracked")) put_number("owner", ring_event_member(&ev));
  } else {
    return 0;
  }
  ring_events_release(&ev, 1);
  return 1;
}

static int handling(member_t *on) {
  if (is("handle") || is("handle_rest")) {
    handler_t *handler = handlers;
    while (handler->on) handler++;
    ring_op_t op = ring_op(RING_OP_HANDLE);
    op.route = bytes("route");
    op.tag = HANDLER + (uint64_t)(handler - handlers);
    if (is("handle_rest")) op.flags = RING_REST;
    ring_id_t id = begin(on, &op);
    if (!id) return 1;
    handler->on = on;
    handler->id = id;
    snprintf(handler->does, sizeof handler->does, "%s", raw("does"));
    snprintf(handler->route, sizeof handler->route, "%s", raw("route") ? raw("route") : "");
  } else if (is("unhandle")) {
    for (handler_t *handler = handlers; handler->on; handler++)
      if (strcmp(handler->route, raw("route")) == 0) CHECK_STATUS(ring_cancel(on->node, handler->id), RING_OK);
  } else if (is("serve")) {
    ring_event_t ev;
    ring_op_t op = ring_op(RING_OP_SERVE);
    CHECK(done(on, &op, &ev));
  } else if (is("noted")) {
    while (!notes[0]) {
      ring_event_t ev = next_one();
      CHECK(served(&ev));
      ring_events_release(&ev, 1);
    }
    put_bytes("body", ring_text(notes));
    notes[0] = 0;
  } else {
    return 0;
  }
  return 1;
}

/* Sends a request with a bidirectional stream. */
static void stream(member_t *on, ring_op_t *op) {
  ring_stream_t both = {ring_text("text"), RING_UP | RING_DOWN, 0};
  op->streams = &both;
  op->n_streams = 1;
  ring_id_t id = begin(on, op);
  if (!id) return;
  CHECK_STATUS(ring_stream_credit(on->node, id + 1, TEXT), RING_OK);
  writer_t writer;
  memset(&writer, 0, sizeof writer);
  writer.on = on;
  writer.id = id + 1;
  write_more(&writer, bytes("up"), 1);
  put_text(" down=");
  for (int ended = 0, answered = 0; !ended || !answered;) {
    ring_event_t ev = take(op->tag, 0);
    if (ev.kind == RING_EV_BODY) put_encoded(ev.data);
    if (ev.kind == RING_EV_WRITABLE) write_on(&writer);
    ended |= ev.kind == RING_EV_BODY && ring_event_last(&ev);
    answered |= ev.kind == RING_EV_DONE;
    CHECK(ev.status == RING_OK);
    ring_events_release(&ev, 1);
  }
}

static int asking(member_t *on) {
  ring_event_t ev = {0};
  ring_op_t op = ring_op(RING_OP_REQUEST);
  op.key = bytes("key");
  op.route = bytes("route");
  op.value = bytes("body");
  ring_write_options_t given = write_options();
  op.headers = given.headers;
  op.n_headers = given.n_headers;
  if (raw("once")) op.flags = RING_ONCE;
  if (is("stream")) {
    stream(on, &op);
    return 1;
  }
  if (is("cancel")) {
    canceller = on;
    to_cancel = begin(on, &op);
    ev = take(op.tag, 0);
    failed(&ev, ev.status);
    ring_events_release(&ev, 1);
    return 1;
  }
  if (is("request_to")) {
    op.flags |= RING_TO_MEMBER;
    op.target = number("member");
  } else if (is("partition_request")) {
    op.flags |= RING_TO_LEADER;
    op.partition = bytes("in");
  } else if (is("fire")) {
    op.flags |= RING_ONE_WAY;
  } else if (!is("request")) {
    return 0;
  }
  if (done(on, &op, &ev) && !is("fire")) {
    put_bytes("body", ring_body(&ev));
    put_headers(ring_fields(&ev));
  }
  ring_events_release(&ev, 1);
  return 1;
}

static void open_node(member_t *on) {
  ring_options_t options;
  ring_error_t err = {sizeof err, 0, 0, ""};
  ring_event_t ev;
  int client = raw("client") != NULL;
  ring_options_init(&options, sizeof options);
  ring_bytes_t join = bytes("join");
  options.flags = (client ? RING_CLIENT : 0) | (raw("hold") ? RING_HOLD : 0);
  options.name = bytes("name");
  options.data_dir = bytes("data");
  options.join = &join;
  options.n_join = raw("join") != NULL;
  options.listen = bytes("listen");
  snprintf(on->name, sizeof on->name, "%s", raw("on"));
  /* Only members use the shared queue, because the suite does not read clients' events. */
  on->events = client ? new_queue() : queue;
  if (ring_node_open(&options, on->events, &on->node, &err) != RING_OK) {
    fprintf(stderr, "%s\n", err.text);
    exit(1);
  }
  ring_op_t op = ring_op(RING_OP_MEMBERS);
  CHECK(done(on, &op, &ev));
  on->id = ev.a;
  ring_events_release(&ev, 1);
  put_number("id", on->id);
}

static int by_name(const void *a, const void *b) { return strcmp(*(char *const *)a, *(char *const *)b); }

/* Copies the JSON string after `name` to `to`; null gives an empty string. The fields that the
 * suite reads contain no escapes. */
static const char *json_text(const char *from, const char *name, char *to, size_t room) {
  size_t len = 0;
  const char *at = strstr(from, name);
  if (!at) return NULL;
  at += strlen(name);
  if (*at == '"')
    for (at++; *at != '"' && len + 1 < room; at++) to[len++] = *at;
  to[len] = 0;
  return at;
}

static void list_members(const ring_event_t *ev) {
  static char json[TEXT * 4];
  static char texts[16][128];
  char *sorted[16], name[64], state[32];
  size_t n = 0;
  CHECK(ev->data.len < sizeof json);
  memcpy(json, ev->data.ptr, ev->data.len);
  json[ev->data.len] = 0;
  for (const char *at = json; n < 16 && (at = json_text(at, "\"name\":", name, sizeof name)); n++) {
    CHECK(at = json_text(at, "\"state\":", state, sizeof state));
    snprintf(texts[n], sizeof texts[n], " member=%s,%s", name, state);
    sorted[n] = texts[n];
  }
  qsort(sorted, n, sizeof *sorted, by_name);
  for (size_t k = 0; k < n; k++) put_text(sorted[k]);
}

#include "conform_semaphore.h"
#include "conform_topic.h"
#include "conform_job.h"
#include "conform_keys.h"
#include "conform_transaction.h"
#include "conform_backup.h"

static void cluster(member_t *on) {
  ring_event_t ev = {0};
  ring_op_t op = ring_op(0);
  if (is("whoami")) {
    put_number("id", on->id);
  } else if (is("members")) {
    op.op = RING_OP_MEMBERS;
    if (done(on, &op, &ev)) list_members(&ev);
  } else if (is("status") || is("tell_to_leave") || is("leave")) {
    op.op = is("status") ? RING_OP_STATUS : RING_OP_LEAVE;
    op.target = number("member");
    if (done(on, &op, &ev) && is("status")) put_number("id", ring_event_member(&ev));
    if (is("leave") && ev.status == RING_OK) {
      ring_events_release(&ev, 1);
      ev = take(0, RING_EV_LEFT);
    }
  } else if (is("metrics")) {
    op.op = RING_OP_METRICS;
    CHECK(done(on, &op, &ev));
    char text[64] = "";
    const uint8_t *at = ev.data.ptr;
    while (memcmp(at, "ring_", 5) != 0) at = (const uint8_t *)memchr(at, '\n', TEXT) + 1;
    CHECK(sscanf((const char *)at, "%63[a-z_]", text) == 1);
    put_bytes("metric", ring_text(text));
  } else if (is("event")) {
    ev = take(0, strcmp(raw("kind"), "steal") == 0 ? RING_EV_STEAL : RING_EV_STATE);
  } else if (is("join")) {
    op.op = RING_OP_JOIN;
    op.value = bytes("address");
    done(on, &op, &ev);
  } else {
    fprintf(stderr, "no such call: %s\n", values[0]);
    exit(1);
  }
  ring_events_release(&ev, 1);
}

static void make_call(void) {
  member_t *on = members;
  if (is("calls")) {
    for (size_t k = 0; k < sizeof CALLS / sizeof *CALLS; k++) put_bytes(CALLS[k][0], ring_text(CALLS[k][1]));
    spell(KEY_CALLS);
    spell(TOPIC_CALLS);
    spell(JOB_CALLS);
    spell(BACKUP_CALLS);
    return;
  }
  while (on->node && strcmp(on->name, raw("on")) != 0) on++;
  CHECK(on < members + NODES);
  if (is("open")) {
    open_node(on);
  } else if (is("close")) {
    CHECK_STATUS(ring_node_close(on->node, queue, ++last_tag, -1), RING_OK);
    ring_event_t ev = take(last_tag, 0);
    CHECK(ev.kind == RING_EV_CLOSED);
  } else if (!partition(on) && !ring(on) && !handling(on) && !asking(on) && !semaphore(on) &&
             !transaction(on) && !make_listed(on, KEY_CALLS) && !make_listed(on, TOPIC_CALLS) &&
             !make_listed(on, JOB_CALLS) && !make_listed(on, BACKUP_CALLS)) {
    cluster(on);
  }
}

int main(void) {
  queue = new_queue();
  while (fgets(line, sizeof line, stdin)) {
    parse();
    decoded(NULL);
    strcpy(answer, "ok");
    make_call();
    puts(answer);
    fflush(stdout);
  }
  for (member_t *on = members; on->node; on++) {
    ring_node_free(on->node);
    if (on->events != queue) ring_cq_free(on->events);
  }
  ring_cq_free(queue);
  return 0;
}
