"""Finds the import statements of a .proto file, and the files that they name, as protoc does."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from klamm.schemas.files.reference import WELL_KNOWN, Reference, Source
from klamm.schemas.files.text import COMMENT, STRING
from klamm.schemas.protobuf.strings import unescaped

if TYPE_CHECKING:
    from klamm.schemas.files.folders import Folders

_GAP: Final = rf"(?:\s++|{COMMENT})*+"
_LITERAL: Final = re.compile(rf"{COMMENT}|({STRING})", re.DOTALL)
_IMPORT: Final = re.compile(
    rf"{COMMENT}|{STRING}|\bimport\b{_GAP}(?:(?:public|weak)\b{_GAP})?((?:(?:{STRING}){_GAP})*+)", re.DOTALL
)
"""Matches an import and captures its string literals. It also matches comments and other strings, to skip them."""


def imports_of(text: str) -> list[str]:
    """Return the names that a file imports.

    This does not parse the file, because another registry may accept syntax that klamm's does not, such as editions.
    """
    names = []
    for literals in filter(None, _IMPORT.findall(text)):
        parts = filter(None, _LITERAL.findall(literals))  # adjacent literals form one string
        names.append("".join(unescaped(f'"{part[1:-1]}"') for part in parts))
    return list(dict.fromkeys(names))


def read_source(path: str, folders: Folders) -> Source:
    """Return a schema with a reference for each import. The subject is the import path, as in Confluent's tools."""
    text = folders.read(path)
    names = [name for name in imports_of(text) if not _is_built_in(name)]
    return Source(text, [Reference(name, name, folders.file_at(name)) for name in names])


def _is_built_in(name: str) -> bool:
    """Return whether every registry has the file, so that a local copy is not registered."""
    if not name.startswith(WELL_KNOWN):
        return False
    from klamm.schemas.protobuf.built_in import PATHS  # imported late: it loads the parser

    return any(name in paths for paths in PATHS.values())
