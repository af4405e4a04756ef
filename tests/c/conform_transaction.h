/* Transactions: a part of conform.c. With the C API, the program itself must turn each read into a
 * condition of the transaction. */

static ring_step_t steps[WORDS];
static ring_write_options_t step_options[WORDS];
static ring_pair_t step_headers[WORDS][WORDS];
static ring_arg_t step_args[WORDS];
static size_t n_steps, n_step_args, step_bytes;

/* Copies bytes to storage that stays valid until the next transaction begins. */
static ring_bytes_t lasting(ring_bytes_t view) {
  static uint8_t room[TEXT];
  CHECK(step_bytes + view.len <= sizeof room);
  if (view.len) view.ptr = (const uint8_t *)memcpy(room + step_bytes, view.ptr, view.len);
  step_bytes += view.len;
  return view;
}

static ring_step_t *add_step(uint16_t kind, ring_bytes_t name, ring_bytes_t key) {
  CHECK(n_steps < WORDS);
  steps[n_steps] = ring_step(kind, lasting(name), lasting(key));
  ring_write_options_t *options = &step_options[n_steps];
  *options = write_options();
  for (size_t k = 0; k < options->n_headers; k++) {
    step_headers[n_steps][k].name = lasting(options->headers[k].name);
    step_headers[n_steps][k].value = lasting(options->headers[k].value);
  }
  options->headers = step_headers[n_steps];
  return &steps[n_steps++];
}

/* Gives the last step an argument, if the call has this pair. */
static void add_arg(uint32_t name, const char *pair) {
  if (!raw(pair)) return;
  CHECK(n_step_args < WORDS);
  step_args[n_step_args] = ring_arg(name, strtoll(raw(pair), NULL, 10));
  step_args[n_step_args++].index = (uint32_t)n_steps - 1;
}

static ring_bytes_t read_key(member_t *on) {
  ring_event_t ev;
  ring_op_t op = on_partition(RING_OP_GET);
  CHECK(done(on, &op, &ev));
  add_step(RING_STEP_EXPECT, op.partition, op.key)->expect = ring_event_revision(&ev);
  ring_bytes_t value = lasting(ring_event_value(&ev));
  if (ev.status == RING_OK) put_bytes("value", value);
  ring_events_release(&ev, 1);
  return value;
}

static void read_range(member_t *on) {
  ring_event_t ev;
  ring_op_t op = on_partition(RING_OP_SCAN);
  range(&op);
  ring_step_t *step = add_step(RING_STEP_EXPECT_RANGE, op.partition, op.key);
  step->value = lasting(op.value);
  step->flags = op.flags;
  CHECK(begin(on, &op));
  while ((ev = take(op.tag, 0)).kind == RING_EV_ITEM) {
    put_bytes("item", ring_event_key(&ev));
    put_text(",");
    put_encoded(ring_event_value(&ev));
    step->keys++;
    if (ring_event_revision(&ev) > step->expect) step->expect = ring_event_revision(&ev);
    ring_events_release(&ev, 1);
  }
  CHECK_STATUS(ev.status, RING_OK);
  ring_events_release(&ev, 1);
}

static void commit(member_t *on) {
  ring_event_t ev;
  ring_op_t op = ring_op(RING_OP_TRANSACT);
  op.steps = steps;
  op.args = step_args;
  op.n_args = n_step_args;
  op.write_options = step_options;
  op.n_steps = op.n_write_options = n_steps;
  if (!well(on, &op, &ev) && ev.status == RING_CONFLICT) {
    const ring_step_t *step = &steps[ring_event_step(&ev)];
    put_bytes("in", step->partition);
    put_bytes("key", step->key);
    if (step->kind == RING_STEP_RELEASE || step->kind == RING_STEP_EXPECT_HELD) failed(NULL, RING_NOT_HELD);
  }
  ring_events_release(&ev, 1);
}

static int transaction(member_t *on) {
  if (is("transact")) {
    n_steps = n_step_args = step_bytes = 0;
    ring_bytes_t value = read_key(on);
    add_step(RING_STEP_DELETE, bytes("in"), bytes("key"));
    add_step(RING_STEP_PUT, bytes("to"), bytes("key"))->value = value;
    commit(on);
  } else if (is("transaction")) {
    n_steps = n_step_args = step_bytes = 0;
  } else if (is("txn_get")) {
    read_key(on);
  } else if (is("txn_scan")) {
    read_range(on);
  } else if (is("txn_put")) {
    add_step(RING_STEP_PUT, bytes("in"), bytes("key"))->value = lasting(bytes("value"));
  } else if (is("txn_delete")) {
    add_step(RING_STEP_DELETE, bytes("in"), bytes("key"));
  } else if (is("txn_expect")) {
    ring_step_t *step = add_step(RING_STEP_EXPECT, bytes("in"), bytes("key"));
    step->expect = number("revision");
    step->value = lasting(bytes("expect"));
    if (raw("expect")) step->flags = RING_IF_VALUE;
  } else if (is("txn_increment")) {
    add_step(RING_STEP_INCREMENT, bytes("in"), bytes("key"));
    add_arg(RING_ARG_AMOUNT, "by");
    add_arg(RING_ARG_MIN, "min");
    add_arg(RING_ARG_MAX, "max");
  } else if (is("txn_expect_held_as")) {
    add_step(RING_STEP_EXPECT_HELD, bytes("name"), bytes("holder"))->expect = number("token");
  } else if (is("txn_release") || is("txn_expect_held")) {
    uint16_t kind = is("txn_release") ? RING_STEP_RELEASE : RING_STEP_EXPECT_HELD;
    held_t *at = held_as(on);
    CHECK(at);
    ring_bytes_t holder = {(const uint8_t *)at->holder, at->holder_len};
    add_step(kind, ring_text(at->name), holder)->expect = at->token;
  } else if (is("txn_release_as")) {
    add_step(RING_STEP_RELEASE, bytes("name"), bytes("holder"))->expect = number("token");
  } else if (is("txn_append")) {
    add_step(RING_STEP_APPEND, bytes("topic"), none())->value = lasting(bytes("body"));
  } else if (is("txn_add")) {
    ring_op_t job = on_job_queue(RING_OP_JOB_ADD);
    add_step(RING_STEP_ADD, job.partition, none())->value = lasting(job.value);
    for (size_t k = 0; k < job.n_args; k++) {
      CHECK(n_step_args < WORDS);
      step_args[n_step_args] = job.args[k];
      step_args[n_step_args].bytes = lasting(job.args[k].bytes);
      step_args[n_step_args++].index = (uint32_t)n_steps - 1;
    }
  } else if (is("txn_ack")) {
    add_step(RING_STEP_ACK, none(), bytes("token"));
  } else if (is("txn_commit")) {
    commit(on);
  } else {
    return 0;
  }
  return 1;
}
