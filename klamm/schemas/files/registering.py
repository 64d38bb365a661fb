"""Gives the references of a loaded schema their versions in a Schema Registry, and registers the files for that."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from klamm.schemas.files.reference import WELL_KNOWN
from klamm.schemas.lookup import NoSchemaError

if TYPE_CHECKING:
    from klamm.runtime.steps import Work
    from klamm.schemas.files.loading import LoadedSchema, SchemaFile
    from klamm.schemas.lookup import Schemas

_NOT_FOUND: Final = 404
_MORE_FOLDERS: Final = "give its root folder to a command with -I, or to a seed's schema as `include`"


class NotRegisteredError(ValueError):
    """The registry lacks a referenced file, or has only other versions of it."""

    def __init__(self, loaded: LoadedSchema, file: SchemaFile) -> None:
        super().__init__(f"{loaded.use_of(file)}, which is not registered with this content")
        self.file = file


def subject_path(subject: str) -> str:
    return f"/subjects/{quote(subject, safe='')}"


def body_with_references(
    schemas: Schemas, loaded: LoadedSchema, on_note: Callable[[str], object], *, registers: bool
) -> Work[dict[str, Any]]:
    """Return the request body that registers or checks a schema's first file. Raises ValueError.

    With `registers`, this registers all other files. Otherwise it raises NotRegisteredError if one is not registered.
    For a reference without a file, it takes the registry's latest version, and passes a sentence on that to `on_note`.
    """
    versions: dict[str, int] = {}
    for subject, sentence in loaded.missing.items():  # this fails before anything is registered
        if stored := (yield from _find(schemas, f"{subject_path(subject)}/versions/latest")):
            versions[subject] = stored["version"]
            on_note(f"{sentence}: using version {stored['version']} from the registry")
        elif subject.startswith(WELL_KNOWN):
            on_note(f"{sentence}, and not found in the registry, unless that has it built in")
        else:
            raise NoSchemaError(f"{sentence}, and not found in the registry: {_MORE_FOLDERS}")
    *others, first = loaded.files
    for file in others:
        body = _with_versions(loaded.body_of(file), versions)
        if registers:
            try:
                yield from register(schemas, file.subject, body)
            except NoSchemaError as error:
                raise NoSchemaError(f"{file.path}: {error}", error.status) from None
        if not (stored := (yield from _find(schemas, subject_path(file.subject), body))):
            raise NotRegisteredError(loaded, file)
        versions[file.subject] = stored["version"]
    return _with_versions(loaded.body_of(first), versions)


def registered_id(
    schemas: Schemas, subject: str, loaded: LoadedSchema, on_note: Callable[[str], object]
) -> Work[int | None]:
    """Return the id that a schema has in a subject, or None. This registers nothing. Raises ValueError."""
    try:
        body = yield from body_with_references(schemas, loaded, on_note, registers=False)
    except NotRegisteredError:
        return None
    stored = yield from _find(schemas, subject_path(subject), body)
    return None if stored is None else int(stored["id"])


def register(schemas: Schemas, subject: str, body: dict[str, Any]) -> Work[dict[str, Any]]:
    """Register a schema, and return the registry's response. Raises NoSchemaError."""
    try:
        stored: dict[str, Any] = yield from schemas.fresh().ask(f"{subject_path(subject)}/versions", body)
    except NoSchemaError as error:
        raise NoSchemaError(without_schema_text(str(error)), error.status) from None
    return stored


def without_schema_text(message: str) -> str:
    """Remove the schemas that a registry repeats in an error message, which bury the cause."""
    if invalid := re.match(r"Invalid schema .* of type \w+, details: (.*)", message, re.DOTALL):
        return f"Invalid schema: {invalid[1]}"
    return re.sub(r", \{oldSchema: '.*'\}", "", message, flags=re.DOTALL)


def _find(schemas: Schemas, path: str, body: dict[str, Any] | None = None) -> Work[dict[str, Any] | None]:
    try:
        stored: dict[str, Any] = yield from schemas.fresh().ask(path, body)
    except NoSchemaError as error:
        if error.status != _NOT_FOUND:
            raise NoSchemaError(without_schema_text(str(error)), error.status) from None
        return None
    return stored


def _with_versions(body: dict[str, Any], versions: dict[str, int]) -> dict[str, Any]:
    """Add the versions to a body's references. One without a version is built into the registry, and so is left out."""
    known = [each for each in body["references"] if each["subject"] in versions]
    return body | {"references": [each | {"version": versions[each["subject"]]} for each in known]}
