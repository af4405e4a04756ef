"""Extensions of griffe, which reads the Python package for mkdocstrings without importing it."""

import re
from collections.abc import Iterator
from typing import Any

import griffe

INTERNALS = {
    "_node.Node": ["core"],
    "_request.messages.Message": ["adopt", "give_up"],
    "_request.messages.Request": ["answer", "is_answered", "on_gone", "task"],
    "_request.messages.Response": ["answer", "of"],
    "_semaphore.leases.Lease": ["begin", "end"],
    "_transport.Transport": ["users"],
}


class DerivedMethods(griffe.Extension):
    """Shows `pause = waiting(libring.Queue.pause)` in `libring.sync` as the method that it is."""

    def on_package(self, *, pkg: griffe.Module, **_: Any) -> None:
        for member in list(descendants(pkg["sync"])):
            if not isinstance(member, griffe.Attribute) or member.parent is None:
                continue
            call = member.value
            if isinstance(call, griffe.ExprCall) and str(call.function) in ("waiting", "wrapping"):
                member.parent.set_member(member.name, derive(member, *call.arguments))


class HiddenAssignments(griffe.Extension):
    """Omits the value in `self.name = name`, which means nothing outside the constructor."""

    def on_attribute_instance(self, *, attr: griffe.Attribute, **_: Any) -> None:
        if attr.labels == {"instance-attribute"}:
            attr.value = None


class HiddenInternals(griffe.Extension):
    """Omits the members that only the package itself uses, although their names are public."""

    def on_package(self, *, pkg: griffe.Module, **_: Any) -> None:
        for owner, names in INTERNALS.items():
            for name in names:
                pkg[owner].del_member(name)


class CrossReferences(griffe.Extension):
    """Links a name such as `libring.Queue.add` in a docstring to its entry."""

    def on_package(self, *, pkg: griffe.Module, **_: Any) -> None:
        # An optional reference stays plain code if the name has no entry.
        link = r'<autoref identifier="\1" optional>\g<0></autoref>'
        for member in descendants(pkg):
            if docstring := member.docstring:
                docstring.value = re.sub(r"`(libring(?:\.\w+)+)(?:\(\))?`", link, docstring.value)


def descendants(parent: griffe.Object) -> Iterator[griffe.Object]:
    yield parent
    for member in parent.members.values():
        if isinstance(member, griffe.Object):
            yield from descendants(member)


def derive(
    attribute: griffe.Attribute, method: str | griffe.Expr, wrap: str | griffe.Expr | None = None
) -> griffe.Function:
    """The method that `waiting(method)` or `wrapping(method, wrap)` returns."""

    def resolve(name: str | griffe.Expr) -> Any:
        assert isinstance(name, griffe.Expr)
        return attribute.modules_collection[name.canonical_path]

    original = resolve(method)
    if wrap is None:
        returns = original.returns
    elif isinstance(wrap, griffe.ExprLambda):
        returns = wrap.body
    else:
        returns = wrap if resolve(wrap).is_class else resolve(wrap).returns
    return griffe.Function(
        attribute.name,
        lineno=attribute.lineno,
        parameters=original.parameters,
        returns=returns,
        docstring=original.docstring and griffe.Docstring(original.docstring.value),
    )
