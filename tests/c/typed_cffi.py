"""Uses libring.cdef.h through cffi. The argument is the path of the library."""

import sys
from pathlib import Path

import cffi

ROOT = Path(__file__).resolve().parents[2]

ffi = cffi.FFI()
ffi.cdef((ROOT / "include/ring.cdef.h").read_text())
ffi.cdef((ROOT / "include/libring.cdef.h").read_text())
lib = ffi.dlopen(sys.argv[1])
for name in (ROOT / "ffi/exports.txt").read_text().split():
    assert hasattr(lib, name), f"{name} is exported, but not declared"

options = ffi.new("ring_options_t *")
lib.ring_options_init(options, ffi.sizeof("ring_options_t"))
options.flags = lib.RING_MEMORY
node = ffi.new("ring_node_t **")
assert lib.libring_open(options, node, ffi.NULL) == lib.RING_OK

put = lib.libring_op_put(b"users", lib.libring_bytes(b"ada", 3), lib.libring_bytes(b"countess", 8))
lib.libring_set_int(put, lib.LIBRING_TIMEOUT_MS, lib.LIBRING_FOREVER)
assert lib.libring_call(node[0], put, ffi.NULL, ffi.NULL) == lib.RING_OK

scan = ffi.new("libring_iter_t **")
item = ffi.new("libring_result_t **")
assert lib.libring_iter_open(node[0], lib.libring_op_scan(b"users"), scan, ffi.NULL) == lib.RING_OK
assert lib.libring_iter_next(scan[0], lib.LIBRING_FOREVER, item, ffi.NULL) == lib.RING_OK
print(ffi.string(item[0].key).decode(), "is a", ffi.string(item[0].value).decode())
lib.libring_result_free(item[0])
assert lib.libring_iter_next(scan[0], lib.LIBRING_FOREVER, item, ffi.NULL) == lib.LIBRING_END
lib.libring_iter_free(scan[0])
lib.libring_close(node[0])
