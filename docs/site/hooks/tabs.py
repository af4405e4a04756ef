"""Shows adjacent fenced blocks of different languages as tabs."""

import re
from textwrap import indent

LABELS = {"js": "Node.js", "python": "Python", "rust": "Rust", "c": "C"}
BLOCK = re.compile(r"^(`{3,})(?P<language>\w*).*\n(?:.*\n)*?\1$", re.MULTILINE)


def on_page_markdown(markdown: str, **_: object) -> str:
    groups: list[list[re.Match[str]]] = []
    for block in BLOCK.finditer(markdown):
        if block["language"] not in LABELS:
            continue
        if groups and continues(groups[-1], block):
            groups[-1].append(block)
        else:
            groups.append([block])
    for group in reversed(groups):
        if len(group) > 1:
            markdown = markdown[: group[0].start()] + tabs(group) + markdown[group[-1].end() :]
    return markdown


def continues(group: list[re.Match[str]], block: re.Match[str]) -> bool:
    is_adjacent = block.string[group[-1].end() : block.start()] == "\n\n"
    return is_adjacent and all(block["language"] != other["language"] for other in group)


def tabs(group: list[re.Match[str]]) -> str:
    each = (f' "{LABELS[block["language"]]}"\n\n{indent(block[0], "    ")}' for block in group)
    # `===!` begins a new set of tabs, even directly after another.
    return "===!" + "\n\n===".join(each)
