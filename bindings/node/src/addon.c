/* The addon's entry point. It exports the functions, and the numeric constants of ring.h. */
#include "addon.h"

#include <dlfcn.h>

static napi_value slot(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value arg, result;
  host_t *host = NULL;
  ring_bytes_t key = {NULL, 0};
  napi_get_cb_info(env, info, &argc, &arg, NULL, NULL);
  napi_get_instance_data(env, (void **)&host);
  if (!host || !read_bytes(env, &host->scratch, arg, &key)) return NULL;
  result = make_number(env, ring_slot(key));
  arena_clear(&host->scratch);
  return result;
}

/* (status) => the name of the status. */
static napi_value status_name(napi_env env, napi_callback_info info) {
  size_t argc = 1;
  napi_value arg;
  int32_t status = 0;
  napi_get_cb_info(env, info, &argc, &arg, NULL, NULL);
  napi_get_value_int32(env, arg, &status);
  return make_text(env, ring_status_name(status), NAPI_AUTO_LENGTH);
}

/* Returns an array with one row [name, unit, lowest, highest] for each limit. */
static napi_value make_limits(napi_env env) {
  napi_value table, row;
  ring_limit_info_t info;
  napi_create_array(env, &table);
  for (uint32_t i = 0; ring_limit_info(i, &info) == RING_OK; i++) {
    napi_create_array(env, &row);
    napi_set_element(env, row, 0, make_text(env, (const char *)info.name.ptr, info.name.len));
    napi_set_element(env, row, 1, make_number(env, info.unit));
    napi_set_element(env, row, 2, make_number(env, (double)info.lowest));
    napi_set_element(env, row, 3, make_number(env, (double)info.highest));
    napi_set_element(env, table, i, row);
  }
  return table;
}

/* Returns an array with a row [name, link] at the code of each operation. */
static napi_value make_operations(napi_env env) {
  napi_value table, row;
  ring_op_info_t info;
  napi_create_array(env, &table);
  for (uint32_t op = 1; ring_op_info(op, &info) == RING_OK; op++) {
    napi_create_array(env, &row);
    napi_set_element(env, row, 0, make_text(env, (const char *)info.name.ptr, info.name.len));
    napi_set_element(env, row, 1, make_text(env, (const char *)info.link.ptr, info.link.len));
    napi_set_element(env, table, op, row);
  }
  return table;
}

/* A Worker unloads its addons when it ends, but a node that is still opening has a thread that runs
 * this addon's code. A reference that is never closed keeps the addon loaded. */
static bool stay_loaded(void) {
  static const char here = 0;
  Dl_info self;
  return dladdr(&here, &self) && dlopen(self.dli_fname, RTLD_LAZY | RTLD_NOLOAD | RTLD_NODELETE);
}

NAPI_MODULE_INIT() {
  static const struct {
    const char *name;
    napi_callback function;
  } functions[] = {
      {"start", host_start},       {"hold", host_hold_more},    {"openNode", node_open},
      {"cancelOpen", node_cancel_open}, {"closeNode", node_close}, {"withdraw", node_withdraw},
      {"freeNode", node_free},     {"openQueue", queue_open},   {"freeQueue", queue_free},
      {"drain", queue_drain},      {"submit", op_submit},       {"ask", op_ask},
      {"cancel", op_cancel},       {"write", stream_write},     {"credit", stream_credit},
      {"reset", stream_reset},     {"slot", slot},              {"statusName", status_name},
      {"leaseLeft", op_lease_left}, {"startJob", job_start},   {"cancelJob", job_cancel},
      {"connected", transport_connected}, {"connectFailed", transport_failed},
      {"accept", transport_accept}, {"health", node_health}, {"report", run_report},
      {"mirrorNew", mirror_new},   {"mirrorClose", mirror_close}, {"mirrorGet", mirror_get},
      {"mirrorSize", mirror_size}, {"mirrorRevision", mirror_revision},
      {"mirrorStaleness", mirror_staleness}, {"mirrorScan", mirror_scan},
      {"mirrorNext", mirror_next}, {"mirrorEndScan", mirror_end_scan},
      {"attachLoop", loop_attach},
      {"isHost", node_is_host},    {"cached", op_cached},      {"cachedMany", op_cached_many},
      {"format", node_format},     {"isHeld", run_is_held},
      {"isClusterReplaced", node_is_cluster_replaced},
  };
  /* build.js generates constants.h, which lists the constants that ring.h defines. */
  static const struct {
    const char *name;
    double value;
  } constants[] = {
#define CONSTANT(name) {#name, (double)(name)},
#include "constants.h"
  };
  napi_value numbers, value;
  if (!stay_loaded()) {
    napi_throw_error(env, NULL, "libring: the addon's file was moved while it was being loaded");
    return NULL;
  }
  for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
    napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function, NULL, &value);
    napi_set_named_property(env, exports, functions[i].name, value);
  }
  napi_create_object(env, &numbers);
  for (size_t i = 0; i < sizeof constants / sizeof *constants; i++)
    napi_set_named_property(env, numbers, constants[i].name, make_number(env, constants[i].value));
  napi_set_named_property(env, exports, "constants", numbers);
  napi_set_named_property(env, exports, "limits", make_limits(env));
  napi_set_named_property(env, exports, "operations", make_operations(env));
  napi_set_named_property(env, exports, "simulation", make_simulation(env));
  napi_set_named_property(env, exports, "abi", make_number(env, ring_abi()));
  napi_set_named_property(env, exports, "version", make_text(env, ring_version(), NAPI_AUTO_LENGTH));
  return exports;
}
