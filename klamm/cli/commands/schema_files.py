"""Reads schema files, and turns their Protobuf imports into references in a Schema Registry.

An import is searched for in the folders of `-I`, the first file's folder and the working directory, and last in the
registry. As in Confluent's serializers, the subject of an imported file is its import path.
"""

from __future__ import annotations

import argparse
import os
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

from klamm.cli.commands.registry_client import RegistryClient, subject_path
from klamm.cli.connecting import report
from klamm.schemas.files.proto_imports import find_import, imports_of, include_folders
from klamm.schemas.files.text import read_schema
from klamm.schemas.lookup import NoSchemaError
from klamm.system.command_lines import join_command
from klamm.tuples import NamedTuple

_IMPORTS_MAX: Final = 1000
_WELL_KNOWN: Final = ("google/protobuf/", "google/type/", "confluent/")
"""The folders of the files that registries have built in. Another registry can have more of them than klamm's."""


class _File(NamedTuple):
    path: str
    text: str
    imports: list[str]


class SchemaFiles:
    """The schema files of one command. Each is read once.

    Without `registers_imports`, the registry must already have each imported file.
    """

    def __init__(self, registry: RegistryClient, args: argparse.Namespace, *, registers_imports: bool) -> None:
        self._registry, self._registers_imports = registry, registers_imports
        self._included = include_folders(args.proto_path or ())
        self._texts: dict[str, str] = {}
        for folder in self._included:
            if not os.path.isdir(folder):
                report(f"-I {folder} is ignored, because it is not a folder")

    def body(self, kind: str, path: str) -> dict[str, Any]:
        """Return the request body that registers or checks a file. Raises ValueError, OSError or ProtocolError."""
        if kind != "PROTOBUF":
            return {"schemaType": kind, "schema": self._text(path), "references": []}
        folders = list(dict.fromkeys([*self._included, os.path.dirname(path) or os.curdir, os.curdir]))
        first = self._read(path)
        files, importers = self._imported(first, folders)
        ordered = _in_dependency_order(files)
        # Whatever is missing fails here, before anything is registered.
        versions: dict[str, int] = {}
        for name, importer in importers.items():
            if name not in files and (version := self._latest_version(name, importer, folders)):
                versions[name] = version
        for name in ordered:
            body = _proto_body(files[name], versions)
            if self._registers_imports:
                self._registry.ask(f"{subject_path(name)}/versions", body)
            stored = self._registry.find(subject_path(name), body)
            if stored is None:
                command = self._register_command(name, files[name].path, folders)
                raise ValueError(
                    f"{importers[name]} imports {name}, which is not registered with this content. First run: {command}"
                )
            versions[name] = stored["version"]
        return _proto_body(first, versions)

    def _text(self, path: str) -> str:
        real_path = os.path.realpath(path)
        if real_path not in self._texts:
            self._texts[real_path] = read_schema(path)
        return self._texts[real_path]

    def _read(self, path: str) -> _File:
        text = self._text(path)
        return _File(path, text, imports_of(text))

    def _imported(self, first: _File, folders: list[str]) -> tuple[dict[str, _File], dict[str, str]]:
        """Follow all imports. Return the files that were found, and a path that imports each name, found or not."""
        files: dict[str, _File] = {}
        importers: dict[str, str] = {}
        waiting = [first]
        while waiting:
            file = waiting.pop()
            for name in file.imports:
                if name in importers or _is_built_in(name):
                    continue
                importers[name] = file.path
                if len(importers) > _IMPORTS_MAX:
                    raise ValueError(f"{first.path} imports more than the limit of {_IMPORTS_MAX:,} files")
                if (path := find_import(name, folders)) is not None:
                    files[name] = self._read(path)
                    waiting.append(files[name])
        return files, importers

    def _latest_version(self, name: str, importer: str, folders: list[str]) -> int | None:
        """Return the version of an import that is in no folder, or None if the registry may have it built in."""
        missing = f"{importer} imports {name}, which is in none of the folders {', '.join(map(repr, folders))}"
        stored = self._registry.find(f"{subject_path(name)}/versions/latest")
        if stored is not None:
            report(f"{missing}: using version {stored['version']} from the registry")
            return int(stored["version"])
        problem = f"{missing}, and not found in the registry: pass its root folder with -I"
        if not name.startswith(_WELL_KNOWN):
            raise NoSchemaError(problem)
        report(f"{problem}, unless the registry has it built in")
        return None

    def _register_command(self, name: str, path: str, folders: list[str]) -> str:
        words = ["klamm", "schemas", "register", name, path]
        if not path.lower().endswith(".proto"):
            words += ["--type", "PROTOBUF"]
        for folder in folders:
            words += ["-I", folder]
        words += ["--registry", self._registry.address]
        if self._registry.command_config:
            words += ["--command-config", self._registry.command_config]
        return join_command(words)


def _is_built_in(name: str) -> bool:
    """Return whether every registry has the file, so that a local copy is not registered."""
    if not name.startswith(_WELL_KNOWN):
        return False
    from klamm.schemas.protobuf.built_in import PATHS  # imported late: it loads the parser

    return any(name in paths for paths in PATHS.values())


def _in_dependency_order(files: dict[str, _File]) -> list[str]:
    """Return the names, each after those that it imports. Raises ValueError for a cycle."""
    sorter = TopologicalSorter({name: file.imports for name, file in files.items()})
    try:
        return [name for name in sorter.static_order() if name in files]
    except CycleError as error:
        cycle = error.args[1][::-1]
        raise ValueError(f"{cycle[0]} imports itself: {' -> '.join(files[name].path for name in cycle)}") from None


def _proto_body(file: _File, versions: dict[str, int]) -> dict[str, Any]:
    references = [
        {"name": name, "subject": name, "version": versions[name]} for name in file.imports if name in versions
    ]
    return {"schemaType": "PROTOBUF", "schema": file.text, "references": references}
