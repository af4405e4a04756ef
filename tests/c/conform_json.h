/* Reads JSON reports by key: a part of conform.c.
 *
 * A value is a pointer to its first character. The library writes no white space between tokens,
 * and the strings that the suite reads contain no escapes. */

static const char *json_string_end(const char *at) {
  for (at++; *at != '"'; at++) {
    if (*at == '\\') at++;
    CHECK(*at);
  }
  return at + 1;
}

/* Returns the position after a value. */
static const char *json_end(const char *at) {
  for (int depth = 0; depth > 0 || !strchr(",]}", *at);) {
    CHECK(*at);
    if (*at == '{' || *at == '[') depth++;
    if (*at == '}' || *at == ']') depth--;
    at = *at == '"' ? json_string_end(at) : at + 1;
  }
  return at;
}

/* Returns the first element of an array or the first key of an object, or NULL. */
static const char *json_first(const char *container) {
  CHECK(*container == '[' || *container == '{');
  return strchr("]}", container[1]) ? NULL : container + 1;
}

static const char *json_next(const char *element) {
  const char *end = json_end(element);
  return *end == ',' ? end + 1 : NULL;
}

#define FOR_EACH_ELEMENT(element, container) \
  for (const char *element = json_first(container); element; element = json_next(element))

static bool json_is_null(const char *value) { return *value == 'n'; }

/* Returns the value of a key, which must exist. Every key of null has the value null. */
static const char *json_get(const char *object, const char *key) {
  if (json_is_null(object)) return object;
  size_t len = strlen(key);
  FOR_EACH_ELEMENT(entry, object) {
    if (strncmp(entry + 1, key, len) == 0 && entry[len + 1] == '"')
      return json_string_end(entry) + 1;
  }
  fprintf(stderr, "no key \"%s\" in %s\n", key, object);
  exit(1);
}

/* Adds `prefix` and the value of a key to the response, unless the value is null. */
static void put_json(const char *prefix, const char *object, const char *key) {
  const char *value = json_get(object, key);
  if (json_is_null(value)) return;
  size_t len = (size_t)(json_end(value) - value);
  put_format("%s", prefix);
  if (*value == '"') put_encoded(value + 1, len - 2);
  else put_encoded(value, len);
}

static void put_json_of_each(const char *prefix, const char *array, const char *key) {
  FOR_EACH_ELEMENT(object, array) put_json(prefix, object, key);
}
