/* A handler on its own thread, and a request to the owner of a key.
 *
 *   cc request.c $(pkg-config --cflags --libs ring) -pthread -o request && ./request
 */
#include <pthread.h>

#include "example.h"

static ring_node_t *node;

static void *greet(void *requests) {
  ring_error_t err;
  libring_result_t *next;
  while (libring_iter_next((libring_iter_t *)requests, LIBRING_FOREVER, &next, &err) == RING_OK) {
    char text[100];
    snprintf(text, sizeof text, "hello, %s", next->request->body);
    // This fails if the caller no longer waits.
    libring_call(node, libring_op_respond(next->request, ring_text(text)), NULL, NULL);
    libring_result_free(next);
  }
  check(err.code, &err);
  return NULL;
}

int main(void) {
  node = open_in_memory();
  ring_error_t err;
  libring_iter_t *requests;
  check(libring_iter_open(node, libring_op_handle("greet"), &requests, &err), &err);
  pthread_t handler;
  if (pthread_create(&handler, NULL, greet, requests) != 0) return 1;

  libring_result_t *response;
  call(node, libring_op_request(ring_text("ada"), "greet", ring_text("Ada")), &response);
  puts(response->value);
  libring_result_free(response);

  libring_iter_stop(requests);
  pthread_join(handler, NULL);
  libring_iter_free(requests);
  libring_close(node);
  return 0;
}
