/* The URL of a node, as a binding parses it. */
#include "check.h"

static ring_error_t err = {sizeof err, 0, 0, ""};

static void a_short_buffer_gets_only_the_length(void) {
  const char *expected = "[\"secret\",null,\"hidden\"],"
                         "[\"join\",null,[\"a:1\"]],[\"tags\",\"x\",\"y\"]";
  ring_bytes_t url = ring_text("libring://:hidden@a:1?tags.x=y");
  uint8_t out[256] = {0};
  size_t len = 0;
  CHECK_STATUS(ring_url_parse(url, NULL, 0, &len, NULL), RING_TOO_SMALL);
  CHECK(len > 0 && len < sizeof out);
  CHECK_STATUS(ring_url_parse(url, out, len - 1, &len, &err), RING_TOO_SMALL);
  CHECK(out[0] == 0);
  CHECK_STATUS(ring_url_parse(url, out, len, &len, &err), RING_OK);
  CHECK(strlen((const char *)out) == len && strstr((const char *)out, expected));
  CHECK(strstr((const char *)out, "\"masked\":\"libring://:**@a:1?tags.x=y\""));
  CHECK_STATUS(ring_url_parse(url, NULL, len, &len, &err), RING_INVALID);
  CHECK_STATUS(ring_url_parse(url, out, len, NULL, &err), RING_INVALID);
}

static void a_malformed_url_differs_from_other_text(void) {
  size_t len = 0;
  ring_bytes_t url = ring_text("libring://hidden@a:1");
  CHECK_STATUS(ring_url_parse(url, NULL, 0, &len, &err), RING_INVALID);
  CHECK(strstr(err.text, "libring://:SECRET@") && !strstr(err.text, "hidden"));
  CHECK_STATUS(ring_url_parse(ring_text("/var/lib/ring"), NULL, 0, &len, &err), RING_NOT_FOUND);
}

int main(void) {
  a_short_buffer_gets_only_the_length();
  a_malformed_url_differs_from_other_text();
  return 0;
}
