"""The encoding of messages: JSON with bytes, which unlike a pickle runs no code of a writer.

Bytes become a dict whose only key is a NUL and "bytes", with base64 as its value. Each key of the
sender that consists of NULs and "bytes" gets one more NUL, so that none is taken for that marker.
"""

from __future__ import annotations

import base64
import json
import os
import re
from contextlib import suppress
from typing import Any, Final, TypeAlias

from libring._native.reports import logger

Message: TypeAlias = dict[str, Any]


def encode(message: Message) -> bytes:
    if not isinstance(message, dict):
        raise TypeError(f"message: expected a dict, not {type(message).__name__}")
    text = ENCODER.encode(message)
    if BYTES_IN_JSON in text:
        text = RESERVED_IN_JSON.sub(r"\\u0000", text)
    return text.replace(PLACEHOLDER, BYTES_IN_JSON).encode(errors="surrogatepass")


def decode(payload: bytes) -> Message | None:
    """Logs a warning and returns None if the payload is no message, or is nested too deeply."""
    try:
        text = payload.decode(errors="surrogatepass")
        message = MARKER_DECODER.decode(text) if BYTES_IN_JSON in text else json.loads(text)
        if not isinstance(message, dict):
            raise ValueError(f"expected a dict, not {type(message).__name__}")
    except (ValueError, RecursionError) as error:
        logger.warning("the channel layer has skipped a message that it cannot decode: %s", error)
        return None
    return message


def from_bytes(value: object) -> Message:
    if not isinstance(value, (bytes, bytearray, memoryview)):
        allowed = "text, bytes, numbers, booleans, None, lists and dicts"
        raise TypeError(f"message: it cannot hold a {type(value).__name__}, only {allowed}")
    return {PLACEHOLDER: base64.b64encode(value).decode()}


def from_dict(value: Message) -> Message | bytes:
    if len(value) == 1 and isinstance(text := value.get(BYTES), str):
        with suppress(ValueError):  # release 0.8.0 does not escape a sender's keys
            return base64.b64decode(text, validate=True)
    return {key[1:] if ESCAPED.fullmatch(key) else key: it for key, it in value.items()}


BYTES: Final = "\0bytes"
BYTES_IN_JSON: Final = r"\u0000bytes"
ESCAPED: Final = re.compile("\0{2,}bytes")
# The start of a key of NULs and "bytes". Within a text, a quote would follow a backslash.
RESERVED_IN_JSON: Final = re.compile(r'(?<=[{,]")(?=(?:\\u0000)+bytes":)')
# Stands for the marker until the sender's keys are escaped. It never leaves this process.
PLACEHOLDER: Final = os.urandom(16).hex()
ENCODER: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"), default=from_bytes)
MARKER_DECODER: Final = json.JSONDecoder(object_hook=from_dict)
