"""Generates the tables of C's constructors and options, and that of the calls by language."""

import re
from collections.abc import Iterable, Sequence

from mkdocs.exceptions import PluginError
from mkdocs.structure.pages import Page

from repository import ROOT

# The parts of libring.h, as ffi/src/typed/tests/header.rs writes them.
COMMENT = r"/\*\*\n((?: +\* .*\n)+) +\*/\n"
CONSTRUCTOR = re.compile(COMMENT + r"[\w\s]+\*libring_op_([^;]+);")
ENUM = re.compile(r"enum libring_(\w+)_option_t \{([^}]+)\}")
HEADING = re.compile(r"^/\* (.+) \*/$", re.MULTILINE)
OPTION = re.compile(COMMENT + r" +LIBRING_(\w+) = ")
# The sources of each conformance driver, and the form of a call's name and spelling in its tables.
DRIVERS = {
    "Rust": (
        ["tests/src/bin/conform.rs", "tests/src/bin/conform/*.rs"],
        r'^    \("(\w+)", "(.+)"\),$',
    ),
    "C": (["tests/c/conform_*.h"], r'^    \{"(\w+)", "(.+)", \w+\},$'),
    "Node.js": (
        ["bindings/node/test/conform*.js"],
        r"""(?:^  |\[\['(?=open'))(\w+)(?::|',) \[?\s*['"](.+?)['"][,\]]""",
    ),
    "Python": (
        ["bindings/python/tests/conform*.py"],
        r'(?:^    |\((?="open"))"(\w+)"[:,] \(?\s*"(.+?)"[,)]',
    ),
}


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    match page.file.src_uri:
        case "reference/c.md":
            marker, tables = "<!-- The site adds the tables of libring.h here. -->", c_tables()
        case "reference/calls.md":
            marker, tables = "<!-- The site adds the table of calls here. -->", calls_table()
        case _:
            return markdown
    if marker not in markdown:
        raise PluginError(f"{page.file.src_uri} lacks the line {marker}")
    return markdown.replace(marker, tables)


def c_tables() -> str:
    header = (ROOT / "include/libring.h").read_text(encoding="utf-8")
    _, *parts = HEADING.split(header)
    tables = {
        heading: table(
            ["constructor", "options", "result"],
            (constructor_row(*found) for found in CONSTRUCTOR.findall(declarations)),
        )
        for heading, declarations in zip(parts[::2], parts[1::2], strict=True)
    }
    for kind, variants in ENUM.findall(header):
        rows = ([f"`{name}`", text_of(comment)] for comment, name in OPTION.findall(variants))
        tables[f"Options of `libring_set_{kind}`"] = table(["option", "meaning"], rows)
    markdown = "\n".join(f"### {heading}\n\n{body}" for heading, body in tables.items())
    for name in re.findall(r"libring_op_t \*libring_op_(\w+)\(|LIBRING_(\w+) = \d", header):
        if not re.search(rf"^\| `{''.join(name)}\b", markdown, re.MULTILINE):
            raise PluginError(f"cannot parse {''.join(name)} in include/libring.h")
    return markdown


def constructor_row(comment: str, signature: str) -> list[str]:
    text, _, result = text_of(comment).partition(" Result: ")
    text, _, options = text.partition(" Options: ")
    signature = " ".join(signature.split()).replace("struct ", "").replace("(void)", "()")
    options = re.sub(r"(?:LIBRING_)?(\w+)", r"`\1`", options)
    return [f"`{signature}`<br>{text}", options.rstrip("."), result.rstrip(".")]


def text_of(comment: str) -> str:
    return " ".join(line.strip().removeprefix("* ") for line in comment.splitlines())


def calls_table() -> str:
    languages = {language: spellings(*driver) for language, driver in DRIVERS.items()}
    calls = languages["Rust"].keys()
    for language, found in languages.items():
        if unmatched := calls ^ found.keys():
            raise PluginError(
                f"found {sorted(unmatched)} in only one of the drivers of Rust and {language}:"
                " see DRIVERS in docs/site/hooks/tables.py"
            )
    rows = ([call, *(found[call] for found in languages.values())] for call in calls)
    return table(["call", *languages], ([f"`{cell}`" for cell in row] for row in rows))


def spellings(globs: list[str], entry: str) -> dict[str, str]:
    paths = [path for glob in globs for path in sorted(ROOT.glob(glob))]
    source = "".join(path.read_text(encoding="utf-8") for path in paths)
    return dict(re.findall(entry, source, re.MULTILINE))


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in [head, ["---"] * len(head), *rows])
