/* Claims the records of one topic, and appends them to another in upper case, exactly once.
 *
 *   cc pipeline.c $(pkg-config --cflags --libs ring) -o pipeline && ./pipeline
 */
#include <ctype.h>

#include "example.h"

/* Returns an operation that appends a record in upper case. */
static libring_op_t *shout(const libring_result_t *record) {
  char *text = (char *)calloc(record->value_len + 1, 1);
  if (!text) abort();
  for (size_t i = 0; i < record->value_len; i++) {
    text[i] = (char)toupper((unsigned char)record->value[i]);
  }
  libring_op_t *commit = libring_op_topic_commit("loud", libring_bytes(text, record->value_len));
  free(text);
  return commit;
}

int main(void) {
  ring_node_t *node = open_in_memory();
  call(node, libring_op_topic_commit("words", ring_text("hello")), NULL);
  call(node, libring_op_topic_commit("words", ring_text("world")), NULL);

  ring_error_t err;
  libring_result_t *claimed;
  while (libring_call(node, libring_op_claim("words", "shout"), &claimed, &err) == RING_OK) {
    libring_op_t *commit = shout(claimed->items[0]);
    call(node, libring_op_ack_commit(claimed->claim->token, &commit, 1), NULL);
    libring_result_free(claimed);
  }
  if (err.code != RING_NOT_FOUND) check(err.code, &err);

  libring_iter_t *records;
  check(libring_iter_open(node, libring_op_topic_range("loud"), &records, &err), &err);
  libring_result_t *record;
  while (libring_iter_next(records, LIBRING_FOREVER, &record, &err) == RING_OK) {
    puts(record->value);
    libring_result_free(record);
  }
  check(err.code, &err);
  libring_iter_free(records);
  libring_close(node);
  return 0;
}
