"""Uses libring.h through ctypes, without a header. The argument is the path of the library."""

import ctypes
import sys
from ctypes import POINTER, byref, c_char_p, c_int32, c_size_t, c_uint32, c_uint64, c_void_p

RING_MEMORY = 2
RING_INVALID = -5
LIBRING_LIMIT = 8


class Bytes(ctypes.Structure):
    _fields_ = (("ptr", c_char_p), ("len", c_size_t))


class Options(ctypes.Structure):
    """The ring_options_t of 0.8.0, which has 376 bytes."""

    _fields_ = (("size", c_uint32), ("flags", c_uint32), ("others", c_uint64 * 46))


class Error(ctypes.Structure):
    _fields_ = (
        ("size", c_uint32),
        ("code", c_int32),
        ("detail", c_uint64),
        ("text", ctypes.c_char * 240),
    )


class Result(ctypes.Structure):
    """The first fields of libring_result_t, which grows only at its end."""

    _fields_ = (("key", c_char_p), ("key_len", c_size_t), ("value", c_char_p))


class Handle(c_void_p):
    """A pointer that ctypes does not convert to an integer."""


def view(data):
    return Bytes(data, len(data))


lib = ctypes.CDLL(sys.argv[1])
lib.libring_op_put.restype = Handle
lib.libring_op_get.restype = Handle

options = Options()
lib.ring_options_init(byref(options), ctypes.sizeof(options))
options.flags = RING_MEMORY
node = Handle()
error = Error()
assert lib.libring_open(byref(options), byref(node), byref(error)) == 0, error.text


@ctypes.CFUNCTYPE(c_int32, Handle, c_void_p)
def write_user(txn, _arg):
    step = lib.libring_op_put(b"users", view(b"ada"), view(b"countess"))
    return lib.libring_txn_call(txn, step, None)


assert lib.libring_transact(node, write_user, None, byref(error)) == 0, error.text

op = lib.libring_op_put(b"users", view(b"ada"), view(b"mistake"))
lib.libring_set_int(op, LIBRING_LIMIT, ctypes.c_int64(1))
assert lib.libring_call(node, op, None, byref(error)) == RING_INVALID
assert b"LIBRING_LIMIT does not apply" in error.text, error.text

result = POINTER(Result)()
op = lib.libring_op_get(b"users", view(b"ada"))
assert lib.libring_call(node, op, byref(result), byref(error)) == 0, error.text
print("ada is a", result.contents.value.decode())
lib.libring_result_free(result)
lib.libring_close(node)
