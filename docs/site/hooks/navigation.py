"""Derives the navigation from the README's table of pages."""

import re

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.exceptions import PluginError
from mkdocs.structure.files import Files

import references
from repository import ROOT, manual, uri_of

ROW = re.compile(r"^\| (.+?) \| (.*\]\(.*) \|$", re.MULTILINE)
LINK = re.compile(r"\[([^]]+)\]\(([^)#]+)\)")


def on_files(files: Files, config: MkDocsConfig) -> None:
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    rows = ROW.findall(readme.partition("\n## Documentation\n")[2])
    if not rows:
        raise PluginError('README.md has no table of pages under "Documentation"')
    sections: list[references.Entry] = [
        {kind: [{title(text): uri_of(path)} for text, path in LINK.findall(links)]}
        for kind, links in rows
    ]
    # The last row, about the internals, is of the least use to most readers.
    sections.insert(-1, {"API reference": references.navigation()})
    listed = {path for _, links in rows for _, path in LINK.findall(links)}
    if others := [path for path in manual() if path.endswith(".md") and path not in listed]:
        sections.append({"More": [uri_of(path) for path in others]})
    config["nav"] = [{"Home": "index.md"}, *sections]


def title(text: str) -> str:
    return (text[0].upper() + text[1:]).replace("`", "")
