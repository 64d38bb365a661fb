"""The schema files of a command: the option `-I`, and what the command says about their references."""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING, Any

from klamm.cli.connecting import report
from klamm.runtime.steps import run_to_completion
from klamm.schemas.files.loading import Loader
from klamm.schemas.files.registering import NotRegisteredError, body_with_references
from klamm.schemas.record_json import SCHEMA_TYPES
from klamm.system.command_lines import join_command

if TYPE_CHECKING:
    from klamm.cli.commands.registry_client import RegistryClient
    from klamm.schemas.files.loading import LoadedSchema, SchemaFile


def loader_of(args: argparse.Namespace) -> Loader:
    """Return a loader for the folders of `-I`. As with protoc, one option can list several, like `PATH`."""
    included = [folder for option in args.proto_path or () for folder in option.split(os.pathsep) if folder]
    for folder in included:
        if not os.path.isdir(folder):
            raise ValueError(f"-I {folder} is not a folder")
    return Loader(included)


class SchemaFiles:
    """Turns files into request bodies. Without `registers_imports`, the registry must have each referenced file."""

    def __init__(self, registry: RegistryClient, args: argparse.Namespace, *, registers_imports: bool) -> None:
        self._registry, self._registers_imports = registry, registers_imports
        self._loader = loader_of(args)

    def body(self, kind: str, path: str) -> dict[str, Any]:
        """Return the request body that registers or checks a file. Raises ValueError, OSError or ProtocolError."""
        loaded = self._loader.load(kind, path)
        work = body_with_references(self._registry.schemas, loaded, report, registers=self._registers_imports)
        try:
            return run_to_completion(work)
        except NotRegisteredError as error:
            raise ValueError(f"{error}. First run: {self._register_command(loaded, error.file)}") from None

    def _register_command(self, loaded: LoadedSchema, file: SchemaFile) -> str:
        words = ["klamm", "schemas", "register", file.subject, file.path]
        if SCHEMA_TYPES.get(os.path.splitext(file.path)[1].lower()) != loaded.kind:
            words += ["--type", loaded.kind]
        for folder in loaded.folders:
            words += ["-I", folder]
        words += ["--registry", self._registry.address]
        if self._registry.command_config:
            words += ["--command-config", self._registry.command_config]
        return join_command(words)
