/* The input line and the response line: a part of conform.c. */

#define COUNT(array) (sizeof(array) / sizeof *(array))

enum { TEXT_MAX = 4096, NAME_BYTES = 64, PAIRS_MAX = 32, PARTS_MAX = 3 };
enum { HOUR_MS = 3600 * 1000 };

/* A `name=value` of the input. Its parts are decoded, NUL-terminated, and last for one call. */
typedef struct {
  const char *name;
  ring_bytes_t parts[PARTS_MAX];
  size_t part_count;
} pair_t;

static const char *call_name;
static pair_t pairs[PAIRS_MAX];
static size_t pair_count;
static char response[TEXT_MAX * 8];

static bool equal(const char *a, const char *b) { return strcmp(a, b) == 0; }

static void copy_name(char to[NAME_BYTES], const char *name) {
  CHECK(strlen(name) < NAME_BYTES);
  strcpy(to, name);
}

/* ---- The input. ---- */

static ring_bytes_t decode_in_place(char *encoded) {
  size_t len = 0;
  for (const char *at = encoded; *at; at++) {
    unsigned byte = (unsigned char)*at;
    if (byte == '%') {
      CHECK(sscanf(at + 1, "%2X", &byte) == 1);
      at += 2;
    }
    encoded[len++] = (char)byte;
  }
  encoded[len] = 0;
  return libring_bytes(encoded, len);
}

static pair_t parse_pair(char *word) {
  pair_t pair = {.name = strsep(&word, "=")};
  while (word) {
    CHECK(pair.part_count < PARTS_MAX);
    pair.parts[pair.part_count++] = decode_in_place(strsep(&word, ","));
  }
  return pair;
}

/* Reads the next call, and begins its response. Returns false at the end of the input. */
static bool read_call(void) {
  static char line[TEXT_MAX];
  char *rest = fgets(line, sizeof line, stdin);
  if (!rest) return false;
  line[strcspn(line, "\n")] = 0;
  call_name = strsep(&rest, " ");
  for (pair_count = 0; rest; pair_count++) {
    CHECK(pair_count < PAIRS_MAX);
    pairs[pair_count] = parse_pair(strsep(&rest, " "));
  }
  strcpy(response, "ok");
  return true;
}

static bool is_call(const char *name) { return equal(call_name, name); }

static const pair_t *find_pair(const char *name, const pair_t *from) {
  for (; from < pairs + pair_count; from++)
    if (equal(from->name, name)) return from;
  return NULL;
}

#define FOR_EACH_PAIR(pair, name) \
  for (const pair_t *pair = find_pair(name, pairs); pair; pair = find_pair(name, pair + 1))

static const char *part_text(const pair_t *pair, size_t index) {
  CHECK(pair && index < pair->part_count);
  return (const char *)pair->parts[index].ptr;
}

/* Returns a number, a flag or a limit as libring_set_int() takes it. */
static int64_t part_int(const pair_t *pair, size_t index) {
  const char *part = part_text(pair, index);
  if (equal(part, "true")) return 1;
  if (equal(part, "none")) return LIBRING_FOREVER;
  return strtoll(part, NULL, 10);
}

static bool has(const char *name) { return find_pair(name, pairs) != NULL; }

/* These return the value of a pair. That of an omitted pair is empty or 0. */

static ring_bytes_t bytes(const char *name) {
  return has(name) ? find_pair(name, pairs)->parts[0] : ring_text("");
}

static const char *text(const char *name) { return (const char *)bytes(name).ptr; }

static uint64_t number(const char *name) { return strtoull(text(name), NULL, 10); }

static int64_t signed_number(const char *name) { return strtoll(text(name), NULL, 10); }

static bool has_value(const char *name, const char *value) { return equal(text(name), value); }

/* These set an option from each pair with this name. */

static void int_option(libring_op_t *op, libring_int_option_t option, const char *name) {
  FOR_EACH_PAIR(pair, name) libring_set_int(op, option, part_int(pair, 0));
}

static void bytes_option(libring_op_t *op, libring_bytes_option_t option, const char *name) {
  FOR_EACH_PAIR(pair, name) libring_set_bytes(op, option, pair->parts[0]);
}

static libring_op_t *with_headers(libring_op_t *op) {
  FOR_EACH_PAIR(pair, "header") libring_set_header(op, part_text(pair, 0), pair->parts[1]);
  return op;
}

/* ---- The response. ---- */

__attribute__((format(printf, 1, 2))) static void put_format(const char *format, ...) {
  size_t used = strlen(response);
  va_list arguments;
  va_start(arguments, format);
  int len = vsnprintf(response + used, sizeof response - used, format, arguments);
  va_end(arguments);
  CHECK(len >= 0 && used + (size_t)len < sizeof response);
}

static void put_encoded(const void *data, size_t len) {
  for (size_t k = 0; k < len; k++) {
    uint8_t byte = ((const uint8_t *)data)[k];
    bool is_plain = isalnum(byte) || (byte && strchr("_-.:/", byte));
    put_format(is_plain ? "%c" : "%%%02X", byte);
  }
}

static void put_bytes(const char *name, const void *data, size_t len) {
  put_format(" %s=", name);
  put_encoded(data, len);
}

/* Adds a further part to the last value. */
static void put_part(const void *data, size_t len) {
  put_format(",");
  put_encoded(data, len);
}

static void put_text(const char *name, const char *value) { put_bytes(name, value, strlen(value)); }

static void put_number(const char *name, uint64_t value) {
  put_format(" %s=%" PRIu64, name, value);
}

static void put_flag(const char *name, bool value) { put_text(name, value ? "true" : "false"); }

static void put_headers(const libring_header_t *headers, size_t count) {
  for (size_t k = 0; k < count; k++) {
    put_text("header", headers[k].name);
    put_part(headers[k].value, headers[k].value_len);
  }
}

/* Replaces the response with a failure. */
static void put_failure(ring_status_t status) {
  strcpy(response, "failed ");
  for (const char *at = ring_status_name(status) + strlen("RING_"); *at; at++)
    put_format("%c", tolower((unsigned char)*at));
}

static void send_response(void) {
  puts(response);
  fflush(stdout);
}
