"""The URL that names a node for the adapters of frameworks.

    libring://[:SECRET@]/absolute/directory[?OPTION=VALUE&...]
    libring://[:SECRET@]HOST:PORT[,HOST:PORT...][?OPTION=VALUE&...]

Other tools mask only a URL's password, so both secrets stand there. During a rotation, the password
is SECRET&accept_secret=OTHER. A secret with an unescaped delimiter spills into the other parts, so
no error quotes them.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import unquote

from libring._limits import TABLE
from libring._options import COUNTS, FLAGS, TIMES


def is_url(text: object) -> bool:
    return isinstance(text, str) and text.strip().startswith(SCHEME)


def parse_url(url: object) -> dict[str, Any]:
    """Returns the options of `open` that a URL sets. Raises `ValueError` if it is malformed."""
    if not isinstance(url, str) or not is_url(url):
        raise ValueError(f"URL: expected {FORMS}")
    rest = url.strip().removeprefix(SCHEME)
    if re.search(r"[#;\x00-\x1f]", rest):
        raise ValueError(f"URL: it has a #, a ; or a control character; {ESCAPE}")
    options: dict[str, Any] = {}
    if credentials := re.match(r":([^/?@]+)@", rest):
        options, rest = parse_password(credentials[1]), rest[credentials.end() :]
    if rest.startswith(":") or "@" in (rest if credentials else re.split("[/?]", rest)[0]):
        raise ValueError(f"URL: a secret is written as {SCHEME}:SECRET@; {ESCAPE}")
    place, _, query = rest.partition("?")
    options |= parse_place(place)
    for number, pair in enumerate(filter(None, query.split("&")), 1):
        name, has_value, value = pair.partition("=")
        subject = repr(name) if has_value else f"number {number}"
        if not has_value:
            raise ValueError(f"URL: option {subject} is not written as NAME=VALUE")
        if name in SECRETS:
            raise ValueError(
                f"URL: option {subject} is refused in the query, which other tools print; write"
                f" {SCHEME}:SECRET@, or in a rotation {SCHEME}:SECRET{ACCEPT}OTHER@"
            )
        if (convert := converter(name)) is None:
            raise ValueError(f"URL: option {subject} is unknown; the query takes those of a node")
        group, _, inner = name.partition(".")
        target, key = (options.setdefault(group, {}), unescape(inner)) if inner else (options, name)
        if key in target:
            raise ValueError(f"URL: option {subject} is already set by the URL")
        try:
            target[key] = convert(unescape(value))
        except ValueError as error:
            raise ValueError(f"URL: option {subject}: {error}") from None
    return options


def redact_url(url: object) -> str:
    """Returns a URL without its secrets. Nothing is left of one that is malformed."""
    try:
        parse_url(url)
    except ValueError:
        return SCHEME + MASK
    return re.sub(f"^{SCHEME}:[^@]*@", f"{SCHEME}:{MASK}@", str(url).strip())


def parse_password(password: str) -> dict[str, Any]:
    secrets = password.split(ACCEPT)
    if len(secrets) > len(SECRETS):
        raise ValueError("URL: option 'accept_secret' is already set by the URL")
    return dict(zip(SECRETS, map(unescape, secrets), strict=False))


def parse_place(place: str) -> dict[str, Any]:
    if place.startswith("/"):
        if not place.strip("/"):
            raise ValueError(f"URL: the directory is missing; expected {FORMS}")
        if re.search("/[0-9]{1,2}$", place):  # it would silently name another cluster
            remedy = "remove the database number, or end the directory with a slash"
            raise ValueError(f"URL: {remedy}; {NO_DATABASES}")
        return {"data": unescape(place), "shared": True}
    if not place:
        return {}
    addresses = to_list(place.removesuffix("/"))
    if not addresses or not all(map(ADDRESS.fullmatch, addresses)):
        raise ValueError(f"URL: expected {FORMS}, without a database number; {NO_DATABASES}")
    return {"join": addresses}


def converter(name: str) -> Callable[[str], object] | None:
    group, _, inner = name.partition(".")
    if group == "limits" and inner in TABLE:
        return to_float if TABLE[inner].is_time else to_int
    return str if group in ("members", "tags") and inner else CONVERTERS.get(name)


def unescape(text: str) -> str:
    """Keeps a plus sign, which is common in secrets and paths."""
    try:
        return unquote(text, errors="strict")
    except UnicodeDecodeError:
        raise ValueError(f"a % of the URL begins no UTF-8; {ESCAPE}") from None


def to_list(text: str) -> list[str]:
    return [item.strip() for item in text.split(",") if item.strip()]


def to_bool(text: str) -> bool:
    if text.lower() not in ("true", "1", "false", "0"):
        raise ValueError("expected true or false")
    return text.lower() in ("true", "1")


def to_int(text: str) -> int:
    if not re.fullmatch("[0-9]{1,20}", text):
        raise ValueError("expected a whole number")
    return int(text)


def to_float(text: str) -> float:
    if not re.fullmatch(r"[0-9]*\.?[0-9]+", text):
        raise ValueError("expected a number of seconds")
    return float(text)


SCHEME: Final = "libring://"
FORMS: Final = f"{SCHEME}/absolute/directory, or {SCHEME}HOST:PORT,HOST:PORT"
ESCAPE: Final = "percent-encode the special characters of a secret or a path"
NO_DATABASES: Final = "partitions, prefixes and the names of queues keep data apart instead"
MASK: Final = "**"
SECRETS: Final = ("secret", "accept_secret")
ACCEPT: Final = "&accept_secret="  # between the two secrets of a password
ADDRESS: Final = re.compile(r"([\w.-]+|\[[\w:.%]+\]):[0-9]{1,5}")
CONVERTERS: Final[dict[str, Callable[[str], object]]] = {
    **dict.fromkeys(("name", "cluster", "listen", "advertise", "metrics", "zone", "keys"), str),
    **dict.fromkeys(FLAGS, to_bool),
    **dict.fromkeys((*COUNTS, "log_level"), to_int),
    **dict.fromkeys((*TIMES, "leave_on_close"), to_float),
    "join": to_list,
}
