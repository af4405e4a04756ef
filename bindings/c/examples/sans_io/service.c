/* The application. It prints the member's events, and handles the route "visit": each request
 * increments the replicated counter of its key, and receives the sum.
 */
#include <inttypes.h>

#include "host.h"

#define COUNT_FAILED 1 // The handler's error code.

/* Any other tag belongs to an increment, and points to the result that holds its request. */
enum { TAG_MEMBER, TAG_HANDLER, TAG_RESPONSE };

void service_start(void) {
  ring_error_t err;
  libring_op_t *handler = libring_op_handle("visit");
  check(libring_core_submit(core, now_ns(), handler, TAG_HANDLER, NULL, &err), &err);
}

static const char *describe_change(uint64_t change) {
  switch (change) {
  case RING_MEMBER_JOINED: return "has joined";
  case RING_MEMBER_SUSPECT: return "is suspect";
  case RING_MEMBER_RECOVERED: return "has recovered";
  case RING_MEMBER_FAILED: return "has failed";
  case RING_MEMBER_LEFT: return "has left";
  default: return "has changed";
  }
}

static void print_event(const libring_event_t *event) {
  switch (event->kind) {
  case RING_EV_STATE:
    printf("%s %s\n", event->name, describe_change(event->change));
    break;
  case RING_EV_READY:
    puts(event->up ? "a majority is connected" : "the majority is lost");
    break;
  case RING_EV_LEFT:
    puts("this member has left the cluster, and can be stopped");
    break;
  case RING_EV_UNREACHABLE:
    fprintf(stderr, "%s is unreachable\n", event->address);
    break;
  case RING_EV_REFUSED:
  case RING_EV_REFUSED_BY:
  case RING_EV_FAULT:
  case RING_EV_STAYS:
  case RING_EV_LOST:
    fprintf(stderr, "%s\n", event->message);
    break;
  }
}

static void finish_visit(libring_result_t *visit, libring_op_t *response) {
  // This fails if the caller no longer waits.
  libring_core_submit(core, now_ns(), response, TAG_RESPONSE, NULL, NULL);
  libring_result_free(visit);
}

static void fail_visit(libring_result_t *visit, const ring_error_t *err) {
  finish_visit(visit, libring_op_respond_error(visit->request, COUNT_FAILED, err->text));
}

/* A request that its caller retries may be counted twice. LIBRING_ONCE prevents that. */
static void begin_visit(libring_result_t *visit) {
  ring_bytes_t key = libring_bytes(visit->request->key, visit->request->key_len);
  libring_op_t *increment = libring_op_increment("visits", key, 1);
  ring_error_t err;
  if (libring_core_submit(core, now_ns(), increment, (uintptr_t)visit, NULL, &err) != RING_OK) {
    fail_visit(visit, &err);
  }
}

static void on_counted(libring_result_t *visit) {
  libring_result_t *counted;
  ring_error_t err;
  if (libring_core_result(core, &counted, &err) != RING_OK) {
    fail_visit(visit, &err);
    return;
  }
  char text[32];
  snprintf(text, sizeof text, "visit %" PRId64, counted->sum);
  libring_result_free(counted);
  finish_visit(visit, libring_op_respond(visit->request, ring_text(text)));
}

void service_on_event(const ring_event_t *event) {
  libring_result_t *result;
  ring_error_t err;
  switch (event->tag) {
  case TAG_MEMBER:
    if (libring_core_result(core, &result, &err) != RING_OK) break;
    print_event(result->event);
    libring_result_free(result);
    break;
  case TAG_HANDLER: {
    ring_status_t status = libring_core_result(core, &result, &err);
    if (status == RING_OK) {
      begin_visit(result);
    } else if (status != RING_AGAIN) {
      fprintf(stderr, "the handler has ended: %s\n", err.text);
    }
    break;
  }
  case TAG_RESPONSE:
    break;
  default:
    if (event->kind == RING_EV_DONE) on_counted((libring_result_t *)(uintptr_t)event->tag);
  }
}
