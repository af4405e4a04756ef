/* The declarations of native.c and loop.c, as cffi reads them. */
const uint32_t *py_forks(void);
typedef struct { ...; } py_node_t;
void py_node_init(py_node_t *n);
ring_status_t py_node_start(py_node_t *n, const ring_options_t *o, ring_cq_t *events,
                            uint64_t tag, ring_error_t *err);
void py_node_free(py_node_t *n);
ring_status_t py_node_withdraw(py_node_t *n, ring_cq_t *cq, uint64_t tag);
ring_status_t py_node_close(py_node_t *n, ring_cq_t *cq, uint64_t tag,
                            int64_t timeout_ns);
uint64_t py_submit(py_node_t *n, ring_cq_t *cq, const ring_op_t *op);
const ring_error_t *py_refusal(void);
ring_status_t py_call(py_node_t *n, const ring_op_t *op, ring_event_t *out, ring_error_t *err);
ring_status_t py_backup_start(py_node_t *n, ring_cq_t *cq, const ring_backup_t *job,
                              ring_error_t *err);
ring_status_t py_cancel(py_node_t *n, ring_id_t id);
ring_status_t py_stream_credit(py_node_t *n, ring_id_t s, uint64_t bytes);
ring_status_t py_stream_reset(py_node_t *n, ring_id_t s, uint32_t ways);
ring_status_t py_stream_write(py_node_t *n, ring_id_t s, const char *chunk, size_t len,
                              uint32_t fin, size_t *taken);
ring_status_t py_run_set_progress(py_node_t *n, ring_id_t run, const char *progress, size_t len);
ring_status_t py_run_set_result(py_node_t *n, ring_id_t run, const char *result, size_t len,
                                ring_error_t *err);
int32_t py_run_is_held(py_node_t *n, ring_id_t run);
ring_status_t py_health(py_node_t *n, int is_readiness, ring_error_t *err);
int32_t py_attach_loop(py_node_t *n);
ring_status_t py_receive(py_node_t *n);
int32_t py_is_host(py_node_t *n);
int32_t py_is_cluster_replaced(py_node_t *n);
int32_t py_format(py_node_t *n);
int64_t py_lease_left(py_node_t *n, const char *holder, size_t len);
ring_status_t py_mirror_new(py_node_t *n, ring_mirror_t **out, ring_error_t *err);
uint64_t py_op(py_node_t *n, ring_cq_t *cq, uint64_t tag, uint16_t code, uint16_t flags,
               int64_t timeout_ns, const char *partition, size_t partition_len,
               const char *key, size_t key_len, const char *value, size_t value_len);
uint64_t py_request(py_node_t *n, ring_cq_t *cq, uint64_t tag, uint16_t flags,
                    int64_t timeout_ns, uint64_t member, const char *to, size_t to_len,
                    const char *route, size_t route_len, const char *body,
                    size_t body_len);
uint64_t py_respond(py_node_t *n, ring_cq_t *cq, uint64_t tag, uint64_t request,
                    uint16_t flags, uint32_t code, const char *body, size_t body_len);
void py_log_to(ring_options_t *o, int fd, int32_t level);
struct pollfd { int fd; short events; short revents; ...; };
int py_loop_poll(struct pollfd *fds, int count, int timeout_ms, int *ready);
void py_loop_pause(int timeout_ms);
void py_loop_resume(void);
