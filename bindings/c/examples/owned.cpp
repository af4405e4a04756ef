/* Frees the library's handles with std::unique_ptr.
 *
 *   c++ -std=c++17 owned.cpp $(pkg-config --cflags --libs ring) -o owned && ./owned
 */
#include <memory>

#include "example.h"

template <auto function> struct Free {
  template <class T> void operator()(T *handle) const { function(handle); }
};
using Result = std::unique_ptr<libring_result_t, Free<libring_result_free>>;
using Node = std::unique_ptr<ring_node_t, Free<libring_close>>;

static Result run(const Node &node, libring_op_t *op) {
  libring_result_t *result;
  call(node.get(), op, &result);
  return Result(result);
}

int main() {
  Node node(open_in_memory());
  run(node, libring_op_put("users", ring_text("ada"), ring_text("countess")));
  puts(run(node, libring_op_get("users", ring_text("ada")))->value);
}
