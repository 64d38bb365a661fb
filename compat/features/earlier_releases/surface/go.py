"""Lists the exported names of a Go file that gofmt has formatted, with their types. This module has no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator

from compat.features.earlier_releases.surface.syntax import in_parentheses, split, without_comments

Entries = Iterator[tuple[str, set[str]]]


def entries(source: str) -> Entries:
    source = without_comments(source)
    for receiver, name, rest in re.findall(
        r"(?ms)^func (?:\((?:\w+ )?\*?([A-Z]\w*)\S*\) )?([A-Z]\w*)(.*?) \{\s", source
    ):
        yield f"go {receiver}{'.' * bool(receiver)}{name}", {_signature(rest)}
    for name, kind in re.findall(r"(?m)^type ([A-Z]\w*)(?:\[.*?\])? (.*?)(?: ?\{.*)?$", source):
        yield f"go {name}", {kind.replace(" ", "")}
    for name, body in re.findall(r"(?ms)^type ([A-Z]\w*)[^\n]* \{$(.*?)^\}", source):
        for line in re.findall(r"(?m)^\t(\*?[A-Z].*)", body):
            yield from _members(name, line.replace('""', "").strip())
    blocks = re.findall(r"(?ms)^(?:const|var) \($(.*?)^\)", source)
    lines = re.findall(r"(?m)^(?:const|var) ([A-Z].*)", source) + re.findall(r"(?m)^\t([A-Z].*)", "".join(blocks))
    for line in lines:
        name, *kind = line.partition("=")[0].split()
        yield f"go {name}", set(kind)


def _members(owner: str, line: str) -> Entries:
    """Yield the fields, the embedded type or the interface method in one line of a type."""
    names, kind = re.split(r"(?<!,) +|(?=\()|$", line, maxsplit=1)
    for name in names.split(", "):
        written = _signature(kind) if kind.startswith("(") else kind.replace(" ", "")
        yield f"go {owner}.{name}", {written} - {""}


def _signature(text: str) -> str:
    """Return a signature without its names: `(ctx Context, a, b int) (n int)` becomes `func(Context,int,int)(int)`."""
    parameters, results = in_parentheses(text)
    results = results.strip()
    return f"func({_types(parameters)})({_types(in_parentheses(results)[0] if results.startswith('(') else results)})"


def _types(parameters: str) -> str:
    types = split(parameters)
    if any(re.match(r"(?!chan )\w+ ", each) for each in types):
        kind = ""
        for at in reversed(range(len(types))):  # in `a, b int`, a has the type that follows
            types[at] = kind = types[at].partition(" ")[2] or kind
    return ",".join(types).replace(" ", "")
