"""Adds the generated API references, and the links to them.

TypeDoc and rustdoc have written theirs before MkDocs runs. Python's consists of thin pages, which
mkdocstrings fills.
"""

import shutil
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, TypeAlias

import griffe
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

from repository import ROOT, relative

Entry: TypeAlias = "str | Mapping[str, str | Sequence[Entry]]"
"""An entry of MkDocs's navigation."""

MODULES = [
    "libring",
    "libring.sync",
    "libring.simulation",
    "libring.celery",
    "libring.channels",
    "libring.django",
    "libring.django.cache",
    "libring.django.sessions",
    "libring.limits",
]
# The name of each language, its page in the manual, and the first page of its generated reference.
LANGUAGES = [
    ("Node.js", "reference/node.md", "api/node/index.html"),
    ("Python", "reference/python.md", "api/python/libring.md"),
    ("Rust", "reference/rust.md", "api/rust/libring/index.html"),
]
OVERVIEW = "api/index.md"


def on_files(files: Files, config: MkDocsConfig) -> None:
    files.append(File.generated(config, OVERVIEW, content=overview()))
    for module in MODULES:
        for name, markdown in python_pages(module).items():
            content = f"---\ntitle: {name}\nsearch: {{boost: 0.3}}\n---\n{markdown}"
            files.append(File.generated(config, python_uri(name), content=content))
    # MkDocs accepts a link only to a file that it knows.
    for _, _, uri in LANGUAGES:
        if uri not in files.src_uris:
            source = Path(config.extra["parts"], uri.removeprefix("api/"))
            files.append(File.generated(config, uri, abs_src_path=str(source)))


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Links to the generated references from the home page and from each language's page."""
    uri = page.file.src_uri
    links = [
        f"[{language}]({relative(reference, uri)})"
        for language, manual, reference in LANGUAGES
        if uri in (manual, "index.md")
    ]
    if not links:
        return markdown
    heading, rest = markdown.lstrip().split("\n", 1)
    notice = f"**API reference**, with every type and method: {', '.join(links)}."
    notice += " Those of Node.js and Rust have their own search."
    return f'{heading}\n\n!!! info ""\n    {notice}\n{rest}'


def on_post_build(config: MkDocsConfig) -> None:
    for part in ("node", "rust"):
        source, copy = Path(config.extra["parts"], part), Path(config.site_dir, "api", part)
        shutil.copytree(source, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*"))


def navigation() -> list[Entry]:
    python: list[Entry] = [
        {
            module: [
                {"Overview" if name == module else name.rpartition(".")[2]: python_uri(name)}
                for name in python_pages(module)
            ]
        }
        for module in MODULES
    ]
    entries: list[Entry] = [
        {language: python if language == "Python" else reference}
        for language, _, reference in LANGUAGES
    ]
    return [{"Overview": OVERVIEW}, *entries]


def overview() -> str:
    rows = "".join(
        f"| [{language} API]({relative(reference, OVERVIEW)}) "
        f"| [{language} in the manual]({relative(manual, OVERVIEW)}) |\n"
        for language, manual, reference in LANGUAGES
    )
    return (
        "# API reference\n\n"
        "These references are generated from the comments in the source. The search of this manual"
        " covers Python's. Those of Node.js and Rust each have their own search.\n\n"
        f"| every type and method | conventions of the language |\n|---|---|\n{rows}\n"
        "For C, see [its page in the manual](../reference/c.md).\n"
    )


def python_uri(name: str) -> str:
    return f"api/python/{name}.md"


@cache
def python_pages(module: str) -> dict[str, str]:
    """The Markdown of a module's page, and of one page for each of its classes, by their names."""
    members = exports(module)
    errors = [name for name, member in members.items() if is_error(member)]
    classes = [name for name in members if members[name].is_class and name not in errors]
    functions = [name for name, member in members.items() if member.is_function]
    aliases = [name for name, member in members.items() if member.is_attribute]
    page = directives([module], "heading_level: 1, members: false")
    for heading, body in {
        "Functions": directives(functions, "heading_level: 3"),
        "Classes": "".join(f"- [`{name}`][]: {summary(members[name])}\n" for name in classes),
        "Type aliases": directives(aliases, "heading_level: 3"),
        "Other names in signatures": directives(
            private_aliases() if module == "libring" else [],
            "heading_level: 3, show_root_full_path: false",
        ),
        "Errors": directives(errors, "heading_level: 3, show_bases: true, inherited_members: []"),
    }.items():
        if body:
            page += f"\n## {heading}\n\n{body}"
    return {module: page} | {name: directives([name], "heading_level: 1") for name in classes}


@cache
def package() -> griffe.ModulesCollection:
    source = ROOT / "bindings/python/src"
    return griffe.load("libring", search_paths=[source], allow_inspection=False).modules_collection


def exports(module: str) -> dict[str, Any]:
    """The members in a module's `__all__`, by their full names."""
    names = sorted((f"{module}.{name}" for name in package()[module].exports), key=str.lower)
    return {name: package()[name] for name in names}


def private_aliases() -> list[str]:
    """The type aliases, such as `Duration`, that public parameters use and no module exports."""
    public = [member for module in MODULES for member in exports(module).values()]
    methods = [each for it in public if it.is_class for each in it.all_members.values()]
    functions = [it for it in public + methods if it.is_function and not it.name.startswith("_")]
    annotations = [parameter.annotation for it in functions for parameter in it.parameters]
    parts = [part for it in annotations if isinstance(it, griffe.Expr) for part in it.iterate()]
    paths = {part.canonical_path for part in parts if isinstance(part, griffe.ExprName)}
    aliases = {
        it.canonical_path
        for it in (package()[path] for path in paths if path.startswith("libring."))
        if it.is_attribute and str(it.annotation) == "TypeAlias"
    }
    private = aliases - {member.canonical_path for member in public}
    return sorted(private, key=lambda path: (path.rpartition(".")[2], path))


def is_error(member: griffe.Class) -> bool:
    if not member.is_class:
        return False
    bases = (str(base) for ancestor in [member, *member.mro()] for base in ancestor.bases)
    return any(base.endswith(("Error", "Exception")) for base in bases)


def summary(member: griffe.Class) -> str:
    return member.docstring.value.split("\n\n")[0].replace("\n", " ") if member.docstring else ""


def directives(names: Iterable[str], options: str) -> str:
    return "".join(f"::: {name}\n    options: {{{options}}}\n\n" for name in names)
