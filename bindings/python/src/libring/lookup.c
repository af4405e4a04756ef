/* The module `libring._lookup`, which shares its file with `libring._ring`. It has the
 * lookups in mirrors and in the read cache, which use Python's API instead of cffi. It is compiled
 * together with native.c.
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

/* Looks in the read cache of the `py_node_t` at the address `args[0]`, in the partition `args[1]`.
 * Sets no exception. After a hit, the event of each key must be released. */
static int hits(PyObject *const *args, uint16_t op, const ring_bytes_t *keys, size_t n_keys,
                ring_event_t *event) {
  py_node_t *n = PyLong_AsVoidPtr(args[0]);
  Py_ssize_t len = 0;
  const char *name = key_bytes(args[1], &len);
  if (!n) PyErr_Clear();
  /* A wait for the lock would keep the GIL from the other threads. */
  if (!n || !name || n->forks != forks || pthread_rwlock_tryrdlock(&n->lock) != 0) return 0;
  ring_bytes_t partition = {(const uint8_t *)name, (size_t)len};
  int is_hit = n->node && ring_cached(n->node, op, partition, keys, n_keys, event) == RING_OK;
  pthread_rwlock_unlock(&n->lock);
  return is_hit;
}

static int read_key(PyObject *key, ring_bytes_t *out) {
  Py_ssize_t len = 0;
  out->ptr = (const uint8_t *)key_bytes(key, &len);
  out->len = (size_t)len;
  return out->ptr != NULL;
}

/* The result of a get: None, or a value of `type`, or only its bytes if `type` is None. */
static PyObject *found_value(PyObject *type, const ring_event_t *event) {
  if (event->status == RING_NOT_FOUND) return Py_NewRef(Py_None);
  ring_bytes_t data = event->data;
  PyObject *value = PyBytes_FromStringAndSize((const char *)data.ptr, (Py_ssize_t)data.len);
  return type == Py_None ? value : new_value(type, value, event->a);
}

/* cached_get(address, partition, key, value_class) returns a value or None after a hit in the read
 * cache. As the next two, it returns NotImplemented in every other case. */
static PyObject *cached_get(PyObject *module, PyObject *const *args, Py_ssize_t count) {
  (void)module;
  if (count != 4) return PyErr_Format(PyExc_TypeError, "cached_get: expected 4 arguments");
  ring_bytes_t key;
  ring_event_t event;
  if (!read_key(args[2], &key) || !hits(args, RING_OP_GET, &key, 1, &event))
    return Py_NewRef(Py_NotImplemented);
  PyObject *result = found_value(args[3], &event);
  ring_events_release(&event, 1);
  return result;
}

/* cached_ttl(address, partition, key) returns None, or the `a` of RING_OP_TTL and whether the key
 * is evictable. */
static PyObject *cached_ttl(PyObject *module, PyObject *const *args, Py_ssize_t count) {
  (void)module;
  if (count != 3) return PyErr_Format(PyExc_TypeError, "cached_ttl: expected 3 arguments");
  ring_bytes_t key;
  ring_event_t event;
  if (!read_key(args[2], &key) || !hits(args, RING_OP_TTL, &key, 1, &event))
    return Py_NewRef(Py_NotImplemented);
  PyObject *is_evictable = ring_event_evictable(&event) ? Py_True : Py_False;
  PyObject *result = event.status ? Py_NewRef(Py_None)
                                  : Py_BuildValue("KO", (unsigned long long)event.a, is_evictable);
  ring_events_release(&event, 1);
  return result;
}

/* Returns the list of the values in the events of a hit, and releases those. */
static PyObject *found_values(PyObject *type, ring_event_t *events, Py_ssize_t count) {
  PyObject *values = PyList_New(count);
  for (Py_ssize_t i = 0; values && i < count; i++) {
    PyObject *value = found_value(type, events + i);
    if (!value || PyList_SetItem(values, i, value) != 0) Py_CLEAR(values);
  }
  ring_events_release(events, (size_t)count);
  return values;
}

/* cached_get_many(address, partition, keys, value_class) takes a tuple, and returns a list. */
static PyObject *cached_get_many(PyObject *module, PyObject *const *args, Py_ssize_t count) {
  (void)module;
  if (count != 4 || !PyTuple_Check(args[2]))
    return PyErr_Format(PyExc_TypeError, "cached_get_many: expected 4 arguments, and a tuple");
  Py_ssize_t n_keys = PyTuple_Size(args[2]), n_read = 0;
  ring_bytes_t *keys = PyMem_Calloc((size_t)n_keys + 1, sizeof *keys);
  ring_event_t *events = PyMem_Calloc((size_t)n_keys + 1, sizeof *events);
  while (keys && n_read < n_keys && read_key(PyTuple_GetItem(args[2], n_read), keys + n_read))
    n_read++;
  int is_hit = keys && events && n_read == n_keys &&
               hits(args, RING_OP_GET_MANY, keys, (size_t)n_keys, events);
  PyObject *result = is_hit ? found_values(args[3], events, n_keys) : Py_NewRef(Py_NotImplemented);
  PyMem_Free(events);
  PyMem_Free(keys);
  return result;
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
      {"cached_get", (PyCFunction)(void (*)(void))cached_get, METH_FASTCALL, NULL},
      {"cached_ttl", (PyCFunction)(void (*)(void))cached_ttl, METH_FASTCALL, NULL},
      {"cached_get_many", (PyCFunction)(void (*)(void))cached_get_many, METH_FASTCALL, NULL},
      {"new_undoing_base", new_undoing_base, METH_NOARGS, NULL},
      {"is_subinterpreter", is_subinterpreter, METH_NOARGS, NULL},
      {NULL, NULL, 0, NULL},
  };
  static PyModuleDef module = {
      .m_base = PyModuleDef_HEAD_INIT, .m_name = "libring._lookup", .m_methods = functions};
  return PyModuleDef_Init(&module);
}
