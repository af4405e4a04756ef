/* A client of a running cluster: puts, a compare-and-set, and a scan.
 *
 *   cc kv.c $(pkg-config --cflags --libs ring) -o kv && ./kv 127.0.0.1:4701
 */
#include "example.h"

int main(int argc, char **argv) {
  if (argc != 2) {
    fprintf(stderr, "usage: kv HOST:PORT\n");
    return 2;
  }
  ring_node_t *node;
  ring_error_t err;
  check(libring_connect(argv[1], NULL, &node, &err), &err);
  call(node, libring_op_put("fruit", ring_text("apple"), ring_text("red")), NULL);
  call(node, libring_op_put("fruit", ring_text("pear"), ring_text("green")), NULL);

  libring_op_t *put = libring_op_put("fruit", ring_text("plum"), ring_text("blue"));
  libring_set_int(put, LIBRING_TTL_MS, 3600000);
  call(node, put, NULL);

  ring_bytes_t key = ring_text("apple");
  libring_result_t *apple;
  call(node, libring_op_get("fruit", key), &apple);
  printf("apple is %s\n", apple->value);
  call(node, libring_op_compare_and_set("fruit", key, apple->revision, ring_text("brown")), NULL);
  libring_result_free(apple);

  libring_op_t *scan = libring_op_scan("fruit");
  libring_set_bytes(scan, LIBRING_PREFIX, ring_text("p"));
  libring_iter_t *keys;
  check(libring_iter_open(node, scan, &keys, &err), &err);
  libring_result_t *item;
  while (libring_iter_next(keys, LIBRING_FOREVER, &item, &err) == RING_OK) {
    printf("%s is %s\n", item->key, item->value);
    libring_result_free(item);
  }
  check(err.code, &err);
  libring_iter_free(keys);
  libring_close(node);
  return 0;
}
