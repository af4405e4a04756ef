/* A transaction that moves an amount between two partitions, if the balance covers it.
 *
 *   cc transfer.c $(pkg-config --cflags --libs ring) -o transfer && ./transfer
 */
#include "example.h"

static ring_status_t transfer(libring_txn_t *txn, void *arg) {
  int64_t amount = *(int64_t *)arg;
  ring_bytes_t key = ring_text("balance");
  const libring_result_t *balance;
  ring_status_t status = libring_txn_call(txn, libring_op_get("ada", key), &balance);
  if (status != RING_OK) return status;
  if (atoll(balance->value) < amount) return LIBRING_ABORTED;
  libring_txn_call(txn, libring_op_increment("ada", key, -amount), NULL);
  return libring_txn_call(txn, libring_op_increment("bob", key, amount), NULL);
}

int main(void) {
  ring_node_t *node = open_in_memory();
  call(node, libring_op_put("ada", ring_text("balance"), ring_text("100")), NULL);

  int64_t amounts[] = {30, 80};
  for (size_t i = 0; i < 2; i++) {
    ring_error_t err;
    ring_status_t status = libring_transact(node, transfer, &amounts[i], &err);
    if (status == LIBRING_ABORTED) {
      puts("the balance is too low");
    } else {
      check(status, &err);
    }
  }

  libring_result_t *balance;
  call(node, libring_op_get("ada", ring_text("balance")), &balance);
  printf("%s left\n", balance->value);
  libring_result_free(balance);
  libring_close(node);
  return 0;
}
