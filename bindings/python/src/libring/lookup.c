/* The module `libring._lookup`, which shares its file with `libring._ring`. It has `mirror_get`,
 * the one function that uses Python's API instead of cffi.
 *
 * cffi would convert each argument, and release the GIL. That costs more than the lookup, and
 * beside a busy thread each get would wait 5 ms for the GIL. Keeping the GIL is safe, because a
 * lookup waits for no I/O and for no thread that runs Python. */
#include <Python.h>

#include <ring.h>

enum { SMALL_VALUE_BYTES = 1024 };

/* Returns `type((value, revision))` without a call of the class's `__new__`. Steals `value`. */
static PyObject *new_value(PyObject *type, PyObject *value, uint64_t revision) {
  PyObject *number = PyLong_FromUnsignedLongLong(revision);
  PyObject *fields = value && number ? PyTuple_Pack(2, value, number) : NULL;
  PyObject *arguments = fields ? PyTuple_Pack(1, fields) : NULL;
  newfunc new_tuple = (newfunc)PyType_GetSlot(&PyTuple_Type, Py_tp_new);
  PyObject *result = arguments ? new_tuple((PyTypeObject *)type, arguments, NULL) : NULL;
  Py_XDECREF(arguments);
  Py_XDECREF(fields);
  Py_XDECREF(number);
  Py_XDECREF(value);
  return result;
}

/* Returns the bytes of a key that is `bytes` or valid text, or else NULL. Sets no exception. */
static const char *key_bytes(PyObject *key, Py_ssize_t *len) {
  if (PyBytes_CheckExact(key)) {
    *len = PyBytes_Size(key);
    return PyBytes_AsString(key);
  }
  if (!PyUnicode_CheckExact(key)) return NULL;
  const char *text = PyUnicode_AsUTF8AndSize(key, len);
  if (!text) PyErr_Clear();
  return text;
}

/* mirror_get(address, key, value_class) returns a value or None. It returns NotImplemented in every
 * other case, such as an error, and the caller then repeats the lookup through cffi. */
static PyObject *mirror_get(PyObject *module, PyObject *const *args, Py_ssize_t count) {
  (void)module;
  if (count != 3) return PyErr_Format(PyExc_TypeError, "mirror_get: expected 3 arguments");
  const ring_mirror_t *mirror = PyLong_AsVoidPtr(args[0]);
  if (!mirror && PyErr_Occurred()) return NULL;
  Py_ssize_t key_len = 0;
  const char *key = key_bytes(args[1], &key_len);
  if (!mirror || !key) return Py_NewRef(Py_NotImplemented);

  char small[SMALL_VALUE_BYTES];
  uint64_t revision = 0;
  int64_t len = ring_mirror_get(mirror, key, (size_t)key_len, small, sizeof small, &revision, NULL);
  if (len == RING_NOT_FOUND) return Py_NewRef(Py_None);
  if (len < 0) return Py_NewRef(Py_NotImplemented);
  if (len <= SMALL_VALUE_BYTES) {
    return new_value(args[2], PyBytes_FromStringAndSize(small, (Py_ssize_t)len), revision);
  }

  PyObject *value = PyBytes_FromStringAndSize(NULL, (Py_ssize_t)len);
  if (!value) return NULL;
  char *large = PyBytes_AsString(value);
  if (ring_mirror_get(mirror, key, (size_t)key_len, large, (size_t)len, &revision, NULL) != len) {
    Py_DECREF(value); /* the key has changed meanwhile */
    return Py_NewRef(Py_NotImplemented);
  }
  return new_value(args[2], value, revision);
}

static PyObject *is_subinterpreter(PyObject *module, PyObject *unused) {
  (void)module;
  (void)unused;
  return PyBool_FromLong(PyInterpreterState_GetID(PyInterpreterState_Get()) != 0);
}

/* The import system calls this with the importing interpreter's thread state. A function that cffi
 * calls would need the `PyGILState` functions, which can enter another interpreter. */
PyMODINIT_FUNC PyInit__lookup(void) {
  static PyMethodDef functions[] = {
      {"mirror_get", (PyCFunction)(void (*)(void))mirror_get, METH_FASTCALL, NULL},
      {"is_subinterpreter", is_subinterpreter, METH_NOARGS, NULL},
      {NULL, NULL, 0, NULL},
  };
  static PyModuleDef module = {
      .m_base = PyModuleDef_HEAD_INIT, .m_name = "libring._lookup", .m_methods = functions};
  return PyModuleDef_Init(&module);
}
