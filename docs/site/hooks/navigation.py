"""Derives the navigation from the contents of the manual: a heading and a list for each section."""

import posixpath
import re

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import Files

import references
from repository import CONTENTS, ROOT, manual, uri_of

ITEM = re.compile(r"^- \[([^]]+)\]\(([^)#]+)\)", re.MULTILINE)


def on_files(files: Files, config: MkDocsConfig) -> None:
    _, *texts = (ROOT / CONTENTS).read_text(encoding="utf-8").split("\n## ")
    lists = {text.partition("\n")[0]: pages_of(text) for text in texts}
    if not lists or not all(lists.values()):
        raise PluginError(f"{CONTENTS} needs a list of pages under each heading")
    sections: list[references.Entry] = [
        {heading: [{title: uri_of(path)} for title, path in pages]}
        for heading, pages in lists.items()
    ]
    # The last section, about the internals, is of the least use to most readers.
    sections.insert(-1, {"API reference": references.navigation()})
    listed = {CONTENTS, *(path for pages in lists.values() for _, path in pages)}
    if others := [path for path in manual() if path.endswith(".md") and path not in listed]:
        sections.append({"More": [uri_of(path) for path in others]})
    config["nav"] = [{"Home": "index.md"}, {"Contents": uri_of(CONTENTS)}, *sections]


def pages_of(section: str) -> list[tuple[str, str]]:
    """The title of each listed page, and its path from the root of the repository."""
    return [(title, posixpath.normpath(f"docs/{link}")) for title, link in ITEM.findall(section)]
