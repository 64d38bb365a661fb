"""Finds the import statements of a .proto file, and the files that they name, as protoc does."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from typing import Final

from klamm.schemas.files.text import COMMENT, STRING
from klamm.schemas.protobuf.strings import unescaped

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


def include_folders(options: Iterable[str]) -> list[str]:
    """Return the folders of the `-I` options. As with protoc, one option can list several, like `PATH`."""
    return [folder for option in options for folder in option.split(os.pathsep) if folder]


def find_import(name: str, folders: Sequence[str]) -> str | None:
    """Return the file of that name in the first folder that has one."""
    paths = (os.path.join(folder, name) for folder in folders)
    return next((path.removeprefix(os.curdir + os.sep) for path in paths if os.path.isfile(path)), None)
