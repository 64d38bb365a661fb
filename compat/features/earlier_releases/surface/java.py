"""Lists the public types and members of a Java file, with their types. This module has no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator

from compat.features.earlier_releases.surface.syntax import in_parentheses, split, without_comments
from klamm.tuples import NamedTuple

Entries = Iterator[tuple[str, set[str]]]
_MODIFIERS = r"\b(?:public|protected|final|default|abstract|synchronized|volatile|sealed|static) "


class _Type(NamedTuple):
    name: str
    kind: str


def entries(source: str) -> Entries:
    source = re.sub(r"@(?!interface\b)[\w.]+(?:\([^()]*\))?", "", without_comments(source))
    package = re.search(r"package ([\w.]+);", source)
    enclosing: list[_Type | None] = [_Type(package[1] if package else "", "package")]  # None stands for private code
    is_first = True
    demands: dict[str, set[str]] = {}  # what each type demands of a program that extends it
    for text, end in re.findall(r"([^{};]*)([{};])", source):
        header, outer, opened = " ".join(text.split()), enclosing[-1], None
        if outer is not None and outer.kind == "enum" and is_first:
            yield from ((f"java {outer.name}.{re.split(r'[ (]', each)[0]}", set()) for each in split(header))
        elif outer is not None and _is_public(header, outer):
            if found := re.search(r"\b(class|interface|enum|record) (\w+)", header):
                opened = _Type(f"{outer.name}.{found[2]}", found[1])
                demands[opened.name] = set(re.findall(r"\b(?:final|sealed)\b", header[: found.start()]))
                yield from _type(opened, header)
            else:
                members = list(_member(outer, header))
                if "(" in header and "=" not in header and end == ";":  # a method without a body
                    demands[outer.name].add(members[0][0].removeprefix(f"java {outer.name}."))
                yield from members
        is_first = opened is not None
        if end == "{":
            enclosing.append(opened)
        elif end == "}":
            enclosing.pop()
    yield from ((f"java {name} requires", items) for name, items in demands.items())


def _is_public(header: str, outer: _Type) -> bool:
    if outer.kind == "interface":
        return bool(header) and not header.startswith("private ")
    return header.startswith(("public ", "protected "))


def _type(declared: _Type, header: str) -> Entries:
    if declared.kind == "record":
        components, header = in_parentheses(header)
        yield from _member(declared, f"{declared.name.rpartition('.')[2]}({components})")  # its constructor
        for kind, _, name in (each.rpartition(" ") for each in split(components)):
            yield f"java {declared.name}.{name}()", {kind.replace(" ", "")}
    clauses = re.findall(r"\b(?:extends|implements) (.*?)(?= implements | permits |$)", header)
    yield f"java {declared.name}", {each.replace(" ", "") for clause in clauses for each in split(clause)}


def _member(outer: _Type, header: str) -> Entries:
    """Yield a field or method with its type. A method also requires that its caller handles what it throws."""
    declaration = header.partition("=")[0].strip()
    kind, _, name = re.sub(_MODIFIERS, "", declaration.partition("(")[0].strip()).rpartition(" ")
    items = {kind.replace(" ", ""), "static" if re.search(r"\bstatic ", declaration) else ""} - {""}
    if "(" not in declaration:
        yield f"java {outer.name}.{name}", items
        return
    parameters, rest = in_parentheses(declaration)
    types = [each.removeprefix("final ").rpartition(" ")[0].replace(" ", "") for each in split(parameters)]
    subject = f"java {outer.name}.{name}({','.join(types)})"
    yield subject, items
    yield f"{subject} requires", set(split(rest.partition("throws ")[2]))
