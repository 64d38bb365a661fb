"""Reads subjects, versions and schemas."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.registry import errors
from klamm.registry.errors import RegistryError, schema_not_found, subject_not_found, version_not_found
from klamm.schemas.subjects import DEFAULT_CONTEXT, context_of, join_subject, matches_prefix, split_subject

if TYPE_CHECKING:
    from klamm.registry.state import RegistryState
    from klamm.registry.stored_schema import StoredSchema

LATEST: Final = -1


def version_number(text: str) -> int:
    """Parse the version in a path. `latest` becomes -1. Raises RegistryError if the version is invalid."""
    stripped = text.strip()
    if stripped.lower() == "latest" or stripped == "-1":
        return LATEST
    digits = stripped.removeprefix("+")
    if digits.isascii() and digits.isdigit() and len(digits) < 12 and 0 < int(digits) < 1 << 31:
        return int(digits)
    raise RegistryError(
        errors.INVALID_VERSION,
        f"The specified version '{text}' is not a valid version id. "
        'Allowed values are between [1, 2^31-1] and the string "latest"',
    )


def subjects(state: RegistryState, prefix: str, *, deleted: bool, only_deleted: bool) -> list[str]:
    return [
        subject
        for subject in sorted(state.subjects)
        if matches_prefix(subject, prefix)
        and (not state.exists(subject) if only_deleted else state.exists(subject, deleted=deleted))
    ]


def versions(
    state: RegistryState, subject: str, *, deleted: bool, only_deleted: bool, marks_deleted: bool
) -> list[int]:
    """Return a subject's version numbers.

    With `marks_deleted`, soft-deleted versions are included as negative numbers.
    """
    if not state.versions(subject, deleted=deleted or only_deleted):
        raise subject_not_found(subject)
    stored = state.versions(subject, deleted=deleted or only_deleted or marks_deleted)
    return [
        -schema.version if marks_deleted and schema.is_deleted else schema.version
        for schema in stored
        if schema.is_deleted or not only_deleted
    ]


def schema_version(state: RegistryState, subject: str, version: int, *, deleted: bool) -> StoredSchema:
    """Return a version of a subject, or raise RegistryError. An unqualified subject is looked up in all contexts."""
    context, name = split_subject(subject)
    others = sorted(state.contexts) if context == DEFAULT_CONTEXT else []
    for candidate in (subject, *(join_subject(other, name) for other in others)):
        if version == LATEST:
            schema = state.latest(candidate)  # never a soft-deleted one, as in Confluent's registry
        else:
            schema = state.version(candidate, version, deleted=deleted)
        if schema is not None:
            return schema
    if version == LATEST or not state.versions(subject, deleted=deleted):
        raise subject_not_found(subject)
    raise version_not_found(version)


def schemas(state: RegistryState, prefix: str, *, deleted: bool, only_latest: bool) -> list[StoredSchema]:
    selected: list[StoredSchema] = []
    for subject in sorted(state.subjects):
        if matches_prefix(subject, prefix):
            matching = state.versions(subject, deleted=deleted)
            selected += matching[-1:] if only_latest else matching
    return selected


def schema_with_id(state: RegistryState, schema_id: int, subject: str) -> StoredSchema | None:
    """Find a schema by id in the context of `subject`, preferring a version of `subject` itself."""
    context, name = split_subject(subject)
    for candidate in (context, *(sorted(state.contexts) if context == DEFAULT_CONTEXT and name else ())):
        known = state.with_id_in(join_subject(candidate, name), schema_id)
        if known is not None:
            return known
        if candidate == context and (matches := state.with_id(candidate, schema_id)):
            return matches[0]
    return None


def versions_with_schema(state: RegistryState, schema_id: int, subject: str, *, deleted: bool) -> list[StoredSchema]:
    """Return one version from each subject that has the schema with this id. Raises RegistryError for an unknown id."""
    schema = schema_with_id(state, schema_id, subject)
    if schema is None:
        raise schema_not_found()
    context = context_of(schema.subject)
    # An import can give one schema several ids; the latest id wins.
    current_id = state.id_of(context, schema.content)
    matches = state.with_id(context, schema.id if current_id is None else current_id)
    return [stored for stored in matches if deleted or not stored.is_deleted]


def referencing_ids(state: RegistryState, subject: str, version: int, *, deleted: bool) -> list[int]:
    schema = schema_version(state, subject, version, deleted=True)
    referrers = state.referencing(schema.subject, schema.version)
    return sorted({other.id for other in referrers if deleted or not other.is_deleted})


def schema_with_guid(state: RegistryState, guid: str) -> list[tuple[str, StoredSchema]]:
    """Return (context, schema) for each context that has this guid. Raises RegistryError if there is none."""
    matches = list(state.with_guid(guid))
    if not matches:
        raise schema_not_found(guid)
    return matches


def schema_with_metadata(state: RegistryState, subject: str, wanted: dict[str, str], *, deleted: bool) -> StoredSchema:
    """Return the latest version whose metadata has the `wanted` properties."""
    for schema in reversed(state.versions(subject, deleted=deleted)):
        properties = (schema.content.metadata or {}).get("properties") or {}
        if all(properties.get(name) == value for name, value in wanted.items()):
            return schema
    raise schema_not_found()
