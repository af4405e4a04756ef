/* The wait of the internal event loop of `libring.sync`, and its pause for a fork().
 *
 * A child lacks the loop's thread, and so must not inherit a lock that this thread holds: that of
 * `sys.stderr`, or the GIL. Even a thread that waits for the GIL leaves it unusable in the child.
 * A fork therefore waits until the loop is in `py_loop_poll`, and keeps it there.
 *
 * Limits: a fork from C that holds the GIL does not wait if there are further Python threads. */
#include <Python.h>

#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <time.h>

/* Not in the stable ABI, so it may be absent. */
extern int PyGILState_Check(void) __attribute__((weak));

/* It prevents a deadlock when the loop and the forking thread wait for each other. */
enum { PAUSE_MAX_MS = 1000 };

static atomic_int loop_pauses;
static atomic_int is_loop_busy;
static _Thread_local int is_loop_thread;
static _Thread_local int has_paused_loop;

static int64_t monotonic_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void wait_for_zero(atomic_int *value, int64_t deadline_ms) {
  const struct timespec interval = {0, 50000};
  while (*value && monotonic_ms() < deadline_ms) nanosleep(&interval, NULL);
}

/* As poll(), but writes the indexes of ready descriptors to `ready`. Returns their count. */
static int py_loop_poll(struct pollfd *fds, int count, int timeout_ms, int *ready) {
  is_loop_thread = 1;
  is_loop_busy = 0;
  int has_events = poll(fds, (nfds_t)count, timeout_ms) > 0;
  is_loop_busy = 1; /* before the check, so that one of the two threads sees the other */
  if (loop_pauses) {
    int64_t deadline_ms = monotonic_ms() + PAUSE_MAX_MS;
    do {
      is_loop_busy = 0;
      wait_for_zero(&loop_pauses, deadline_ms);
      is_loop_busy = 1;
    } while (loop_pauses && monotonic_ms() < deadline_ms);
  }
  int found = 0;
  for (int at = 0; has_events && at < count; at++) {
    if (fds[at].revents) ready[found++] = at;
  }
  return found;
}

static void py_loop_pause(int timeout_ms) {
  has_paused_loop = 1;
  loop_pauses++;
  if (!is_loop_thread) wait_for_zero(&is_loop_busy, monotonic_ms() + timeout_ms);
}

/* Python calls it even if a signal has interrupted the hook that pauses. */
static void py_loop_resume(void) {
  loop_pauses -= has_paused_loop;
  has_paused_loop = 0;
}

static void resume_loop_after_fork(void) {
  loop_pauses--;
}

/* Whether the loop's thread is the only one that Python has started. Needs the GIL. */
static int is_loop_only_thread(void) {
  PyObject *modules = PySys_GetObject("modules");
  PyObject *module = modules ? PyDict_GetItemString(modules, "_thread") : NULL;
  PyObject *count = module ? PyObject_CallMethod(module, "_count", NULL) : NULL;
  int is_only = count && PyLong_AsLong(count) == 1;
  Py_XDECREF(count);
  PyErr_Clear();
  return is_only;
}

static void pause_loop_for_fork(void) {
  int was_paused = loop_pauses++; /* as by the hook of `os.fork`, which has waited already */
  if (!is_loop_busy || is_loop_thread || !PyGILState_Check || !Py_IsInitialized()) return;
  if (!PyGILState_Check()) {
    wait_for_zero(&is_loop_busy, monotonic_ms() + PAUSE_MAX_MS);
  } else if (!was_paused) {
    /* The loop needs the GIL to reach its wait. Another thread could take the GIL instead, and
     * keep it while its own fork waits for this one. */
    PyGILState_STATE state = PyGILState_Ensure();
    if (!PyErr_Occurred() && is_loop_only_thread()) {
      PyThreadState *thread = PyEval_SaveThread();
      wait_for_zero(&is_loop_busy, monotonic_ms() + PAUSE_MAX_MS);
      PyEval_RestoreThread(thread);
    }
    PyGILState_Release(state);
  }
}

static void forget_loop(void) {
  loop_pauses = 0;
  is_loop_busy = 0;
  is_loop_thread = 0;
  has_paused_loop = 0;
}

__attribute__((constructor)) static void register_loop_pause(void) {
  pthread_atfork(pause_loop_for_fork, resume_loop_after_fork, forget_loop);
}
