"""The URL that names a node for the adapters of frameworks. The library parses it."""

from __future__ import annotations

import json
from typing import Any, Final

from libring._native.core import new_error
from libring._ring import ffi, lib


def is_url(text: object) -> bool:
    """Whether a text was meant as a URL. It may be malformed."""
    return parse_into(ffi.NULL, text)[0] != lib.RING_NOT_FOUND


def parse_url(url: object) -> dict[str, Any]:
    """Returns the options of `open` that a URL sets. Raises `ValueError` if it is malformed."""
    options: dict[str, Any] = {}
    for option, entry, value in describe(url)["settings"]:
        if entry is None:
            options[option] = value
        else:
            options.setdefault(option, {})[entry] = value
    return options


def redact_url(url: object) -> str:
    """Returns a URL without its secrets. Nothing is left of one that is malformed."""
    try:
        return str(describe(url)["masked"])
    except ValueError:
        return "libring://**"


def describe(url: object) -> Any:
    length, status = 0, lib.RING_TOO_SMALL
    while status == lib.RING_TOO_SMALL:
        out = ffi.new("uint8_t[]", length)
        status, length, problem = parse_into(out, url)
    if status != lib.RING_OK:
        raise ValueError(f"URL: {problem}")
    return json.loads(ffi.buffer(out, length)[:])


def parse_into(out: Any, url: object) -> tuple[int, int, str]:
    """Returns the status, the length of the result, and the message of a failure."""
    text = url.encode(errors="surrogatepass") if isinstance(url, str) else b""
    view, length, error = ffi.from_buffer("uint8_t[]", text), ffi.new("size_t *"), new_error()
    capacity = 0 if out == ffi.NULL else len(out)
    status = lib.ring_url_parse((view, len(view)), out, capacity, length, error)
    return status, length[0], ffi.string(lib.ring_error_message(error)).decode()


FORMS: Final = "libring:///absolute/directory, or libring://HOST:PORT,HOST:PORT"
