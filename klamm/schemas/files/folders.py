"""Searches folders for the schema file that defines a name, such as an Avro type or a JSON Schema's `$id`."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

from klamm.schemas.files.text import read_schema
from klamm.system.text_files import MIB

_SKIPPED: Final = frozenset({"node_modules", "venv"})
_OUTPUT: Final = frozenset({"build", "dist", "out", "target"})
"""Folders with the copies that a build has made, which may be out of date. They count only beside a build file."""
_BUILD_FILES: Final = frozenset(
    {
        "build.gradle",
        "build.gradle.kts",
        "build.sbt",
        "Makefile",
        "package.json",
        "pom.xml",
        "pyproject.toml",
        "setup.py",
    }
)
_ENTRIES_MAX: Final = 20_000
"""How many files and folders are listed below one folder. A schema in the home folder must not start a long search."""
_SEARCHED_BYTES_MAX: Final = MIB
"""A registry stores no larger schema by default, so a larger file is data."""


class Folders:
    """The folders in which references are looked up, in order. `read` returns a file's text."""

    def __init__(self, paths: Sequence[str], read: Callable[[str], str]) -> None:
        self.paths = list(dict.fromkeys(paths))
        self.read = read
        self._names: dict[str, Sequence[str]] = {}
        """The names that each file defines. One command loads files of only one format from these folders."""

    def file_at(self, name: str, first: Iterable[str] = ()) -> str | None:
        """Return the file with that relative path in the first folder that has one. `first` has further folders."""
        paths = (os.path.join(folder, name) for folder in (*first, *self.paths))
        return next((os.path.normpath(path) for path in paths if os.path.isfile(path)), None)

    def file_defining(
        self, name: str, extensions: tuple[str, ...], names_in: Callable[[str], Sequence[str]]
    ) -> str | None:
        """Return the file that defines a name, from the first folder that has one, at any depth.

        `names_in` lists the names that a text defines, with that of the whole file first. A file that is about the name
        is preferred to one that merely contains it, and then the least deeply nested one. Raises ValueError if two
        different files are equally good.
        """
        for folder in self.paths:
            containing: list[str] = []
            for level in _levels(folder, extensions):
                defining = [path for path in level if name in self._names_of(path, names_in)]
                if dedicated := [path for path in defining if self._names[path][0] == name]:
                    return self._only_one(name, dedicated)
                containing = containing or defining
            if containing:
                return self._only_one(name, containing)
        return None

    def _only_one(self, name: str, paths: list[str]) -> str:
        if other := next((path for path in paths if self.read(path) != self.read(paths[0])), None):
            raise ValueError(f"both {paths[0]} and {other} define {name}: search the right one's folder first")
        return paths[0]

    def _names_of(self, path: str, names_in: Callable[[str], Sequence[str]]) -> Sequence[str]:
        if path not in self._names:
            self._names[path] = ()
            with suppress(OSError, ValueError):  # the file may be something else than a schema
                if os.path.getsize(path) <= _SEARCHED_BYTES_MAX:
                    self._names[path] = names_in(read_schema(path))
        return self._names[path]


def _levels(folder: str, extensions: tuple[str, ...]) -> Iterator[list[str]]:
    """Yield a folder's files with these extensions, then those of its subfolders, and so on."""
    folders, entry_count = [folder], 0
    while folders and entry_count < _ENTRIES_MAX:
        entries: list[os.DirEntry[str]] = []
        for each in folders:
            if entry_count + len(entries) < _ENTRIES_MAX:
                with suppress(OSError), os.scandir(each) as listed:
                    entries += sorted((one for one in listed if not one.name.startswith(".")), key=lambda one: one.name)
        entry_count += len(entries)
        yield [os.path.normpath(one.path) for one in entries if one.name.lower().endswith(extensions) and one.is_file()]
        projects = {os.path.dirname(one.path) for one in entries if one.name in _BUILD_FILES}
        folders = [one.path for one in entries if one.is_dir(follow_symlinks=False) and not _has_copies(one, projects)]


def _has_copies(folder: os.DirEntry[str], projects: set[str]) -> bool:
    return folder.name in _SKIPPED or (folder.name in _OUTPUT and os.path.dirname(folder.path) in projects)
