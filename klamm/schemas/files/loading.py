"""Reads a schema file and all files that it refers to, and puts them in the order in which they can be registered."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from graphlib import CycleError, TopologicalSorter
from typing import TYPE_CHECKING, Any, Final

from klamm.schemas.files.folders import Folders
from klamm.schemas.files.text import is_avro, read_schema, unwrap
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.schemas.files.reference import Reference, Source

_FILES_MAX: Final = 1000
_VERBS: Final = {"AVRO": "uses", "JSON": "refers to", "PROTOBUF": "imports"}


class SchemaFile(NamedTuple):
    """A file with its subject. `user` is the path of a file that refers to it. Both are "" for the first file."""

    subject: str
    path: str
    text: str
    references: list[Reference]
    user: str


class LoadedSchema(NamedTuple):
    """A schema's files, each after those that it refers to. So the file that was asked for is the last.

    `missing` has the subject of each reference without a file, with a sentence that says so.
    """

    kind: str
    files: list[SchemaFile]
    missing: dict[str, str]
    folders: list[str]

    def body_of(self, file: SchemaFile) -> dict[str, Any]:
        """Return the registry's request body for a file. Its references still lack their versions."""
        references = [{"name": each.name, "subject": each.subject} for each in file.references]
        return {"schemaType": self.kind, "schema": file.text, "references": references}

    def use_of(self, file: SchemaFile) -> str:
        """Return a phrase such as "order.proto imports money.proto"."""
        return f"{file.user} {_VERBS[self.kind]} {file.subject}"


class Loader:
    """Loads schemas, and reads each file only once.

    A reference is looked up in the folders `included`, then in the first file's folder, and then in `last_folder`.
    """

    def __init__(self, included: Sequence[str] = (), last_folder: str = os.curdir) -> None:
        self._included, self._last_folder = included, last_folder
        self._texts: dict[str, str] = {}

    def load(self, kind: str, path: str) -> LoadedSchema:
        """Load an AVRO, JSON or PROTOBUF schema, or the one that the file wraps. Raises ValueError or OSError."""
        if kind != "PROTOBUF" and (wrapped := unwrap(self._text(path), path)):
            inner = Loader(self._included, self._last_folder)  # this loader's cache keeps the file's own text
            kind, inner._texts[os.path.realpath(path)] = wrapped
            return inner._load(kind, path)
        return self._load("AVRO" if kind == "JSON" and is_avro(self._text(path)) else kind, path)

    def _load(self, kind: str, path: str) -> LoadedSchema:
        folders = Folders([*self._included, os.path.dirname(path) or os.curdir, self._last_folder], self._text)
        read_source, verb = _source_reader(kind), _VERBS[kind]
        subjects = {os.path.realpath(path): ""}
        files: dict[str, SchemaFile] = {}
        meanings: dict[str, Reference] = {}
        missing: dict[str, str] = {}
        waiting = [(path, "")]
        while waiting:
            current, user = waiting.pop()
            text, found = read_source(current, folders)
            references = []
            for reference in found:
                if reference.path is None:
                    missing.setdefault(reference.subject, _not_found(kind, current, reference.name, folders))
                    references.append(reference)
                    continue
                for name in reference.name, reference.subject:
                    self._check_same_meaning(name, meanings.setdefault(name, reference), reference)
                if (real_path := os.path.realpath(reference.path)) not in subjects:
                    subjects[real_path] = reference.subject
                    waiting.append((reference.path, current))
                references.append(reference._replace(subject=subjects[real_path]))
            if len(subjects) > _FILES_MAX + 1:
                raise ValueError(f"{path} {verb} more than the limit of {_FILES_MAX:,} files")
            real_path = os.path.realpath(current)
            files[real_path] = SchemaFile(subjects[real_path], current, text, references, user)
        return LoadedSchema(kind, _in_dependency_order(files, verb), missing, folders.paths)

    def _text(self, path: str) -> str:
        real_path = os.path.realpath(path)
        if real_path not in self._texts:
            self._texts[real_path] = read_schema(path)
        return self._texts[real_path]

    def _check_same_meaning(self, name: str, one: Reference, other: Reference) -> None:
        """Raise ValueError if one name stands for two files, because a registry would use the same for both."""
        assert one.path is not None and other.path is not None
        if self._text(one.path) != self._text(other.path):
            raise ValueError(
                f"{name} means both {one.path} and {other.path}, but a registry knows a reference only by its name: "
                "rename one of these files"
            )


def _not_found(kind: str, path: str, name: str, folders: Folders) -> str:
    place = "no file defines in the folders" if kind == "AVRO" else "is in none of the folders"
    return f"{path} {_VERBS[kind]} {name}, which {place} {', '.join(map(repr, folders.paths))}"


def _source_reader(kind: str) -> Callable[[str, Folders], Source]:
    """Return the function that reads a file with its references. Each format's code is imported on first use."""
    if kind == "AVRO":
        from klamm.schemas.files.avro_types import read_source
    elif kind == "JSON":
        from klamm.schemas.files.json_refs import read_source
    else:
        from klamm.schemas.files.proto_imports import read_source
    return read_source


def _in_dependency_order(files: dict[str, SchemaFile], verb: str) -> list[SchemaFile]:
    """Sort files, which are keyed by their real paths. Raises ValueError for a cycle, which no registry can store."""
    needs = {
        real_path: [os.path.realpath(each.path) for each in file.references if each.path is not None]
        for real_path, file in files.items()
    }
    try:
        return [files[real_path] for real_path in TopologicalSorter(needs).static_order()]
    except CycleError as error:
        cycle = [files[real_path].path for real_path in error.args[1][::-1]]
        raise ValueError(f"{cycle[0]} {verb} itself: {' -> '.join(cycle)}") from None
