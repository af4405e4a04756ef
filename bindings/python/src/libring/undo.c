/* The base class of `Undoing` in _native/undo.py. It is compiled together with native.c.
 *
 * Python may run a signal's handler as a function begins, before any `try` of that function.
 * Looking up and calling an object of this class runs no Python code but the function's own. */
#include <Python.h>

static PyObject *call_attribute(PyObject *self, const char *name, PyObject *args,
                                PyObject *keywords) {
  PyObject *function = PyObject_GetAttrString(self, name);
  PyObject *result = function ? PyObject_Call(function, args, keywords) : NULL;
  Py_XDECREF(function);
  return result;
}

/* Calls `self.work`. If that raises, calls `self.undo` with the same arguments, and raises again.
 * An exception of `undo` takes precedence, because it may be that of a signal's handler. */
static PyObject *undoing_call(PyObject *self, PyObject *args, PyObject *keywords) {
  PyObject *result = call_attribute(self, "work", args, keywords);
  if (result) return result;
  PyObject *type, *error, *trace;
  PyErr_Fetch(&type, &error, &trace);
  PyObject *undone = call_attribute(self, "undo", args, keywords);
  if (undone) {
    Py_DECREF(undone);
    PyErr_Restore(type, error, trace);
  } else {
    Py_XDECREF(type);
    Py_XDECREF(error);
    Py_XDECREF(trace);
  }
  return NULL;
}

/* Binds to an instance as a function does. `self.bind` is the class of bound methods.
 * A lookup on the class gives `self.unbound`. */
static PyObject *undoing_get(PyObject *self, PyObject *instance, PyObject *owner) {
  (void)owner;
  if (!instance) return PyObject_GetAttrString(self, "unbound");
  return PyObject_CallMethod(self, "bind", "OO", self, instance);
}

static PyObject *new_undoing_base(PyObject *module, PyObject *unused) {
  (void)module;
  (void)unused;
  static PyType_Slot slots[] = {
      {Py_tp_call, (void *)undoing_call}, {Py_tp_descr_get, (void *)undoing_get}, {0, NULL}};
  static PyType_Spec spec = {.name = "libring._lookup.UndoingBase",
                             .basicsize = sizeof(PyObject),
                             .flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_BASETYPE,
                             .slots = slots};
  return PyType_FromSpec(&spec);
}
