/* A waiter that cancels or closes its node does not block the waiters behind it. */
#include "check.h"

static ring_event_t call(ring_node_t *node, uint16_t code, const char *holder, uint32_t flags) {
  ring_op_t op = new_op(code, 0, holder, "");
  op.more_flags = flags;
  ring_event_t done;
  CHECK_STATUS(ring_call(node, &op, &done, NULL), RING_OK);
  ring_events_release(&done, 1);
  return done;
}

static void wait_for(ring_node_t *node, uint64_t holders, uint64_t waiting) {
  for (;;) {
    ring_event_t now = call(node, RING_OP_HOLDERS, "", 0);
    if (now.a == holders && now.b == waiting) return;
  }
}

int main(void) {
  ring_node_t *node = new_node();
  ring_cq_t *cq = new_queue();
  call(node, RING_OP_ACQUIRE, "first", RING_LEAD);

  /* The library generates this holder's name, so only the library could release its permit. */
  ring_op_t op = new_op(RING_OP_ACQUIRE, 1, "", "");
  op.more_flags = RING_LEAD;
  ring_id_t id = 0;
  CHECK_STATUS(ring_submit(node, cq, &op, &id), RING_OK);
  wait_for(node, 1, 1);
  CHECK_STATUS(ring_cancel(node, id), RING_OK);
  ring_event_t ev = next_event(cq, NULL, 0);
  CHECK(ev.tag == 1 && ev.id == id && ev.status == RING_CANCELLED);
  CHECK_STATUS(ring_cancel(node, id), RING_INVALID);
  wait_for(node, 1, 0);
  call(node, RING_OP_RELEASE, "first", 0);
  ring_op_t read = new_op(RING_OP_HOLDERS, 0, "", "");
  CHECK_STATUS(ring_call(node, &read, &ev, NULL), RING_NOT_FOUND);
  ring_events_release(&ev, 1);

  /* A wait without a timeout does not delay closing the node. */
  call(node, RING_OP_ACQUIRE, "first", RING_LEAD);
  CHECK(ring_lease_left(node, ring_text("first")) > 0);
  CHECK_STATUS(ring_submit(node, cq, &op, &id), RING_OK);
  wait_for(node, 1, 1);
  CHECK_STATUS(ring_node_close(node, cq, 2, -1), RING_OK);
  ev = next_event(cq, NULL, 0);
  CHECK(ev.tag == 1 && ev.status == RING_CANCELLED);
  ev = next_event(cq, NULL, 0);
  CHECK(ev.tag == 2 && ev.kind == RING_EV_CLOSED && ev.status == RING_OK);
  CHECK(ring_lease_left(node, ring_text("first")) <= 0);
  ring_node_free(node);
  ring_cq_free(cq);
  return 0;
}
