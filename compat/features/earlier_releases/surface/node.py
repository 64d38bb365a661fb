"""Lists what a TypeScript declaration file exports. This module has no I/O."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping

from compat.features.earlier_releases.surface.syntax import in_parentheses, split, without_comments

Entries = Iterator[tuple[str, set[str]]]
_TYPE_NAME = r"\b[A-Z]\w+"


def entries(source: str) -> Entries:
    """Yield each export and member with the keys and the string values in its type.

    The types that it names count too, so that giving a name to an inline type is no break.
    """
    named = defaultdict[str, set[str]](set)
    required_keys = defaultdict[str, set[str]](set)
    inherited: dict[str, list[str]] = {}
    overloads = defaultdict[str, list[str]](list)
    for export in re.split(r"(?m)^export ", without_comments(source, keeps_strings=True))[1:]:
        if (found := re.match(r"(?:declare |default )?(\w+) (\w+)(.*)", export, re.DOTALL)) is None:
            continue
        kind, name, rest = found.groups()
        if kind in ("interface", "class"):
            header, body = re.split(r"\s\{", rest[: rest.rindex("}")], maxsplit=1)
            bases = {re.split(r"\W", each)[0] for each in split(header.partition(" extends ")[2])}
            yield f"node {name}", bases
            inherited[name] = re.findall(_TYPE_NAME, header.partition(" extends ")[2])
            for member in split(body, ";"):
                if parts := re.fullmatch(r"(?:readonly |static )*(\w+|\[Symbol\.\w+\])(.*)", member):
                    overloads[f"{name}.{parts[1]}"].append(parts[2])
                    named[name].add(parts[1])
                    if kind == "interface" and parts[2].startswith(":"):
                        required_keys[name].add(parts[1])
        else:
            overloads[name].append(rest if kind == "function" else f"={rest}")
            named[name].update(_words(rest) if kind == "type" else ())
    for name in re.findall(_TYPE_NAME, " ".join(re.findall(r"Promise<.*", source))):
        required_keys.pop(name, None)  # a program gets such an object from klamm, so a new key costs it nothing
    for name, types in inherited.items():
        named[name].update(*(named[each] for each in types))
    for name, declarations in overloads.items():
        types = re.findall(_TYPE_NAME, " ".join(declarations))
        yield f"node {name}", set().union(*map(_words, declarations), *(named[each] for each in types))
        if calls := [split(in_parentheses(each)[0]) for each in declarations if each.startswith(("(", "<"))]:
            yield f"node {name} takes", {f"argument-{at + 1}" for call in calls for at in range(len(call))}
            yield f"node {name} requires", set.intersection(*(_required(call, required_keys) for call in calls))


def _words(declaration: str) -> Iterator[str]:
    """Yield the string values and the keys of object types, and "(optional)" for a member that may be missing."""
    if declaration.startswith("?"):
        yield "(optional)"
    yield from re.findall(r'"[\w-]+"', declaration)
    yield from re.findall(r"[{;]\s*(?:readonly )?(\w+)\??:", declaration)


def _required(parameters: list[str], required_keys: Mapping[str, set[str]]) -> set[str]:
    """Return the required arguments, and the required keys of those that are objects, such as "argument-1.group"."""
    required = set()
    for at, parameter in enumerate(parameters, 1):
        if re.match(r"\w+:", parameter):
            required.add(f"argument-{at}")
        keys = re.findall(r"[{;]\s*(\w+):", parameter)
        keys += [key for name in re.findall(_TYPE_NAME, parameter) for key in required_keys.get(name, ())]
        required |= {f"argument-{at}.{key}" for key in keys}
    return required
