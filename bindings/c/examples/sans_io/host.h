/* The interfaces between the parts of sans_io_host.c. */
#ifndef HOST_H
#define HOST_H

#include "../example.h"

#define NS_PER_MS 1000000

/* sans_io_host.c */
extern ring_core_t *core;
uint64_t now_ns(void);
void pass_input(ring_input_t input);
_Noreturn void fail(const char *action, const char *object); // Prints errno, and exits.

/* files.c. The last three return NULL, or the cause of their failure. */
void files_open(const char *path);
ring_file_t *files_map(size_t *count);
void files_unmap(ring_file_t *files, size_t count);
const char *files_write(uint64_t number, uint64_t offset, ring_bytes_t data);
const char *files_sync(uint64_t number);
const char *files_delete(uint64_t number);

/* network.c. These functions report to the member with pass_input(). */
void network_open(const char *address);
void network_connect(ring_bytes_t address, uint64_t token);
void network_send(uint64_t peer, ring_bytes_t data);
void network_disconnect(uint64_t peer);
void network_send_datagram(ring_bytes_t address, ring_bytes_t payload);
void network_flush(void);
void network_poll(int timeout_ms);

/* service.c */
void service_start(void);
void service_on_event(const ring_event_t *event);

#endif
