"""Makes pages of the README, the manual, and every file or folder that their links reach.

The paths of the repository map to those of the site like this:

    README.md           index.html
    docs/README.md      contents.html
    docs/guide/kv.md    guide/kv.html
    deploy              repository/deploy/index.html, a list of its files
    include/ring.h      repository/include/ring.h.html, highlighted
"""

import logging
import posixpath
import re
import subprocess
from pathlib import Path

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from pygments.lexers import find_lexer_class_for_filename

ROOT = Path(__file__).resolve().parents[3]
CONTENTS = "docs/README.md"
IMAGES = (".png", ".svg")
TABLE_ROW = re.compile(r"^\|.*\|$", re.MULTILINE)
# Code is matched too, so that text in it is never taken for a link.
CODE_OR_LINK = re.compile(r"(?s)(`+).*?\1|\]\((?P<path>[^):#\s]+)(?P<anchor>#[^)\s]*)?\)")

log = logging.getLogger("mkdocs.hooks.repository")


def on_config(config: MkDocsConfig) -> None:
    config.mdx_configs["toc"]["slugify"] = github_anchor


def on_files(files: Files, config: MkDocsConfig) -> None:
    pending = ["README.md", *manual()]
    added = set()
    while pending:
        path = pending.pop()
        if path in added:
            continue
        added.add(path)
        if path.endswith(IMAGES):
            files.append(File.generated(config, uri_of(path), abs_src_path=str(ROOT / path)))
            continue
        markdown, targets = with_site_links(path, markdown_of(path))
        pending += targets
        content = front_matter(path) + markdown
        level = InclusionLevel.NOT_IN_NAV  # unless the navigation names the page
        files.append(File.generated(config, uri_of(path), content=content, inclusion=level))


def github_anchor(heading: str, separator: str) -> str:
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", separator)


def manual() -> list[str]:
    """The paths of the manual's pages."""
    return [path for path in files_in("docs") if is_in_manual(path)]


def is_in_manual(path: str) -> bool:
    return path.startswith("docs/") and path.endswith((".md", *IMAGES))


def files_in(folder: str) -> list[str]:
    """The paths of a folder's files at any depth, apart from those that git ignores."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", folder]
    paths = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    return sorted(path for path in paths if (ROOT / path).is_file())


def uri_of(path: str) -> str:
    """The name under which MkDocs knows a path of the repository."""
    if path == "README.md":
        return "index.md"
    if path == CONTENTS:  # MkDocs would take a README.md for the home page
        return "contents.md"
    if is_in_manual(path):
        return path.removeprefix("docs/")
    # Web hosts omit names that begin with a dot.
    uri = f"repository/{path}".replace("/.", "/dot-")
    if (ROOT / path).is_dir():
        return f"{uri}/index.md"
    return uri if path.endswith(IMAGES) else f"{uri}.md"


def markdown_of(path: str) -> str:
    if (ROOT / path).is_dir():
        names = [posixpath.relpath(file, path) for file in files_in(path)]
        return f"# `{path}/`\n\n" + "".join(f"- [`{name}`]({name})\n" for name in names)
    text = (ROOT / path).read_text(encoding="utf-8")
    if path.endswith(".md"):
        return TABLE_ROW.sub(lambda row: without_escaped_pipes(row[0]), text)
    lexer = find_lexer_class_for_filename(path, text)
    language = lexer.aliases[0] if lexer else "text"
    fence = "`" * 8  # longer than any fence in a comment
    return f"# `{path}`\n\n{fence}{language}\n{text.rstrip()}\n{fence}\n"


def without_escaped_pipes(row: str) -> str:
    """GitHub needs `\\|` for a pipe in a table's code, where MkDocs would show the backslash."""
    return re.sub(r"`[^`]*`", lambda code: code[0].replace(r"\|", "|"), row)


def with_site_links(path: str, markdown: str) -> tuple[str, list[str]]:
    """Points a page's relative links at pages of the site. Also returns the paths they named."""
    folder = path if (ROOT / path).is_dir() else posixpath.dirname(path)
    targets = []

    def replace(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = posixpath.normpath(posixpath.join(folder, match["path"]))
        if target.startswith(("..", "/")) or not (ROOT / target).exists():
            log.warning("%s links to %s, which is not in the repository", path, match["path"])
            return match[0]
        targets.append(target)
        return f"]({relative(uri_of(target), uri_of(path))}{match['anchor'] or ''})"

    return CODE_OR_LINK.sub(replace, markdown), targets


def relative(uri: str, page: str) -> str:
    """The link to a URI from a page."""
    return posixpath.relpath(f"/{uri}", posixpath.dirname(f"/{page}"))


def front_matter(path: str) -> str:
    """Ranks guides first in a search, and omits source files from it."""
    if path == "README.md":
        settings = "hide: [navigation]"
    elif path == CONTENTS:
        settings = "search: {exclude: true}\nhide: [navigation]"
    elif path.startswith("docs/guide/"):
        settings = "search: {boost: 2}"
    elif path.startswith("docs/internals/") or path in ("CHANGELOG.md", "CONTRIBUTING.md"):
        settings = "search: {boost: 0.5}"
    elif is_in_manual(path):
        return ""
    elif path.endswith(".md"):
        settings = "search: {exclude: true}\nhide: [navigation]"
    else:
        settings = f"title: '{path}'\nsearch: {{exclude: true}}\nhide: [navigation, toc]"
    return f"---\n{settings}\n---\n"
