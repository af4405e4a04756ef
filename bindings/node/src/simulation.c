/* The functions of ring_sim_t, for lib/simulation. An environment runs one simulation at a time.
 * Times are milliseconds. A function that fails returns [status, text]. */
#include "addon.h"

enum { ARGS_MAX = 6 };

/* The arguments of a call. Each is read both as a text and as a number. */
typedef struct {
  napi_env env;
  host_t *host;
  napi_value values[ARGS_MAX];
  ring_bytes_t texts[ARGS_MAX];
  double numbers[ARGS_MAX];
} call_t;

static call_t read_call(napi_env env, napi_callback_info info) {
  call_t call = {.env = env};
  size_t argc = ARGS_MAX;
  napi_get_cb_info(env, info, &argc, call.values, NULL, NULL);
  napi_get_instance_data(env, (void **)&call.host);
  for (size_t i = 0; i < ARGS_MAX; i++)
    if (napi_get_value_double(env, call.values[i], &call.numbers[i]) != napi_ok)
      (void)read_bytes(env, &call.host->scratch, call.values[i], &call.texts[i]);
  return call;
}

static napi_value make_list(napi_env env, const napi_value *values, uint32_t count) {
  napi_value list;
  napi_create_array(env, &list);
  for (uint32_t i = 0; i < count; i++) napi_set_element(env, list, i, values[i]);
  return list;
}

/* Ends a call. A negative result is a status. */
static napi_value finish(const call_t *call, double result) {
  arena_clear(&call->host->scratch);
  if (result >= 0) return make_number(call->env, result);
  ring_bytes_t text = ring_sim_message(call->host->sim);
  napi_value failure[] = {make_number(call->env, result),
                          make_text(call->env, text.len ? (const char *)text.ptr : "", text.len)};
  return make_list(call->env, failure, 2);
}

/* (seeds, seed, start, limit, command, causes) */
static napi_value sim_open(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  ring_error_t error = {.size = sizeof error};
  ring_sim_options_t options = {.size = sizeof options,
                                .seeds = (uint32_t)call.numbers[0],
                                .seed = (uint64_t)call.numbers[1],
                                .start_ms = (uint64_t)call.numbers[2],
                                .limit_ns = nanoseconds(call.numbers[3]),
                                .command = call.texts[4],
                                .causes = call.texts[5]};
  ring_status_t status = ring_sim_open_series(&options, &call.host->sim, &error);
  napi_value result = finish(&call, 0);
  return status == RING_OK ? result : make_failure(env, &error);
}

/* () => [status, seed, report] */
static napi_value sim_next(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  uint64_t seed = 0;
  ring_status_t status = ring_sim_next(call.host->sim, &seed);
  ring_bytes_t text = ring_sim_message(call.host->sim);
  napi_value result[] = {make_number(env, status), make_number(env, (double)seed),
                         make_text(env, text.len ? (const char *)text.ptr : "", text.len)};
  return make_list(env, result, 3);
}

static napi_value sim_end(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  ring_sim_end(call.host->sim);
  call.host->is_simulated = false;
  return NULL;
}

void simulation_end(host_t *host) {
  ring_sim_free(host->sim);
  host->sim = NULL;
  host->is_simulated = false;
}

static napi_value sim_free(napi_env env, napi_callback_info info) {
  simulation_end(read_call(env, info).host);
  return NULL;
}

/* (count, and the arguments of `openNode` from `numbers` to `limits`) */
static napi_value sim_cluster(napi_env env, napi_callback_info info) {
  size_t argc = 7;
  napi_value args[7];
  uint32_t count = 0;
  ring_options_t options;
  call_t call = read_call(env, info);
  napi_get_cb_info(env, info, &argc, args, NULL, NULL);
  napi_get_value_uint32(env, args[0], &count);
  if (!read_options(env, &call.host->scratch, args + 1, &options))
    return finish(&call, RING_INVALID);
  options.log_level = 0;
  return finish(&call, ring_sim_cluster(call.host->sim, count, &options));
}

/* (name) */
static napi_value sim_host(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  return finish(&call, ring_sim_host(call.host->sim, call.texts[0]));
}

/* (zone, host) */
static napi_value sim_zone(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  return finish(&call, ring_sim_zone(call.host->sim, call.texts[0], call.texts[1]));
}

/* (host): the empty name stands for the real world. */
static napi_value sim_enter(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  ring_status_t status = ring_sim_enter(call.host->sim, call.texts[0]);
  if (status == RING_OK) call.host->is_simulated = call.texts[0].len != 0;
  return finish(&call, status);
}

/* (until) => the virtual time */
static napi_value sim_run(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  int64_t now = ring_sim_run(call.host->sim, (int64_t)call.numbers[0] * 1000000);
  return finish(&call, (double)(now < 0 ? now : now / 1000000));
}

/* (kind, host, others, time) */
static napi_value sim_fault(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  ring_fault_t fault = {sizeof fault, (uint32_t)call.numbers[0], call.texts[1], call.texts[2],
                        (int64_t)(call.numbers[3] * 1e6)};
  return finish(&call, ring_sim_fault(call.host->sim, &fault));
}

/* (host, probability) */
static napi_value sim_lose_responses(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  return finish(&call, ring_sim_lose_responses(call.host->sim, call.texts[0], call.numbers[1]));
}

/* () => [name, life, is running, resumes], or undefined if no host has changed */
static napi_value sim_changed(napi_env env, napi_callback_info info) {
  ring_host_t host;
  if (ring_sim_changed(read_call(env, info).host->sim, &host) != RING_OK) return NULL;
  napi_value state[] = {make_text(env, (const char *)host.name.ptr, host.name.len),
                        make_number(env, host.life), make_number(env, host.is_running),
                        make_number(env, (double)(host.resumes_ns / 1000000))};
  return make_list(env, state, 4);
}

/* (text) */
static napi_value sim_note(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  return finish(&call, ring_sim_note(call.host->sim, call.texts[0]));
}

/* (text) */
static napi_value sim_fail(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  return finish(&call, ring_sim_fail(call.host->sim, call.texts[0]));
}

/* (text) */
static napi_value sim_explain_limit(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  return finish(&call, ring_sim_explain_limit(call.host->sim, call.texts[0]));
}

/* () => a number in [0, 1) */
static napi_value sim_random(napi_env env, napi_callback_info info) {
  uint64_t bits = ring_sim_random(read_call(env, info).host->sim);
  return make_number(env, (double)(bits >> 11) * 0x1p-53);
}

/* (host) => its wall clock */
static napi_value sim_wall(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  return finish(&call, (double)ring_sim_host_wall_ms(call.host->sim, call.texts[0]));
}

/* () => a bigint */
static napi_value sim_digest(napi_env env, napi_callback_info info) {
  napi_value digest;
  napi_create_bigint_uint64(env, ring_sim_digest(read_call(env, info).host->sim), &digest);
  return digest;
}

/* (callback): calls it with each waiting message about a simulated queue. */
static napi_value sim_messages(napi_env env, napi_callback_info info) {
  call_t call = read_call(env, info);
  host_deliver_kept(call.host, call.values[0]);
  return NULL;
}

/* (queue) => the number of its operations that keep a process alive */
static napi_value sim_pending(napi_env env, napi_callback_info info) {
  queue_t *queue = read_queue(env, info);
  return make_number(env, queue ? queue->pending : 0);
}

napi_value make_simulation(napi_env env) {
  static const struct {
    const char *name;
    napi_callback function;
  } functions[] = {
      {"open", sim_open},       {"next", sim_next},   {"end", sim_end},     {"free", sim_free},
      {"cluster", sim_cluster}, {"host", sim_host},   {"zone", sim_zone},   {"enter", sim_enter},
      {"run", sim_run},         {"fault", sim_fault}, {"note", sim_note},   {"fail", sim_fail},
      {"changed", sim_changed}, {"wall", sim_wall},   {"random", sim_random},
      {"digest", sim_digest},   {"messages", sim_messages}, {"pending", sim_pending},
      {"loseResponses", sim_lose_responses}, {"explainLimit", sim_explain_limit},
  };
  napi_value all, value;
  napi_create_object(env, &all);
  for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
    napi_create_function(env, functions[i].name, NAPI_AUTO_LENGTH, functions[i].function, NULL,
                         &value);
    napi_set_named_property(env, all, functions[i].name, value);
  }
  return all;
}
