"""Reads schema files, and resolves their Protobuf imports in a Schema Registry."""

from __future__ import annotations

import os
import re
from typing import Any, Final

from klamm.cli.commands.registry_client import RegistryClient, subject_path
from klamm.system.text_files import decode_text, read_limited

_IMPORT: Final = re.compile(r"""(?:^|;)\s*import\s+(?:public\s+|weak\s+)?["']([^"'\n]+)["']""", re.MULTILINE)
_BUILT_IN: Final = ("google/protobuf/", "google/type/", "confluent/")


def schema_body(
    registry: RegistryClient, kind: str, path: str, *, registers_imports: bool, importers: tuple[str, ...] = ()
) -> dict[str, Any]:
    """Return the request body that registers or checks a schema file. Raises ValueError, OSError or ProtocolError.

    As in Confluent's serializers, the subject of an imported file is its import path. Without `registers_imports`, the
    registry must already have each imported file.
    """
    text = re.sub(r"\r\n?", "\n", decode_text(read_limited(path), path))
    chain = (*importers, path)
    references = []
    for name in _IMPORT.findall(text) if kind == "PROTOBUF" else ():
        imported = os.path.join(os.path.dirname(chain[0]), name)
        if imported in chain:
            raise ValueError(f"{name} imports itself")
        if name.startswith(_BUILT_IN):
            continue
        if os.path.exists(imported):
            body = schema_body(registry, kind, imported, registers_imports=registers_imports, importers=chain)
            if registers_imports:
                registry.ask(f"{subject_path(name)}/versions", body)
            stored = registry.find(subject_path(name), body)
            if stored is None:
                way_out = f"run 'klamm schemas register {name} {imported}' first"
                raise ValueError(f"{path} imports {name}, which is not registered with this content: {way_out}")
        else:
            stored = registry.ask(f"{subject_path(name)}/versions/latest")
        references.append({"name": name, "subject": name, "version": stored["version"]})
    return {"schemaType": kind, "schema": text, "references": references}
