"""Deletes versions, subjects and contexts. A version must be soft-deleted before it can be deleted permanently."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from klamm.log.state_machine import Decision
from klamm.registry import errors
from klamm.registry.errors import RegistryError, subject_not_found, version_not_found
from klamm.registry.records import (
    RegistryRecord,
    config_record,
    context_record,
    delete_subject_record,
    mode_record,
    schema_record,
    schema_tombstone,
)
from klamm.registry.scopes import check_writable
from klamm.schemas.subjects import context_of, context_scope

if TYPE_CHECKING:
    from klamm.registry.state import RegistryState
    from klamm.registry.stored_schema import StoredSchema


def delete_subject(
    state: RegistryState, subject: str, now_ms: int, *, permanent: bool
) -> Decision[list[int], RegistryRecord]:
    """Soft-delete or permanently delete a subject. The response lists the deleted versions."""
    everything, live = state.versions(subject, deleted=True), state.versions(subject)
    if not everything:
        raise subject_not_found(subject)
    if not permanent and not live:
        raise RegistryError(
            errors.SUBJECT_SOFT_DELETED,
            f"Subject '{subject}' was soft deleted.Set permanent=true to delete permanently",
        )
    check_writable(state, subject)
    _check_associations(state, subject)
    _check_references(state, everything if permanent else live)
    if not permanent:
        return Decision([schema.version for schema in live], [delete_subject_record(subject, live[-1].version, now_ms)])
    if live:
        raise RegistryError(
            errors.SUBJECT_NOT_SOFT_DELETED,
            f"Subject '{subject}' was not deleted first before being permanently deleted",
        )
    records = [schema_tombstone(subject, schema.version, now_ms) for schema in reversed(everything)]
    return Decision([schema.version for schema in everything], [*records, *_forget_settings(state, subject, now_ms)])


def delete_version(
    state: RegistryState, subject: str, version: int, now_ms: int, *, permanent: bool
) -> Decision[int, RegistryRecord]:
    """Soft-delete or permanently delete a version (-1 for the latest). The response is the version number."""
    latest = state.latest(subject)
    schema = latest if version == -1 else state.version(subject, version, deleted=True)
    if schema is None:
        raise version_not_found(version) if state.versions(subject, deleted=True) else subject_not_found(subject)
    name = f"Subject '{subject}' Version {schema.version}"
    if schema.is_deleted and not permanent:
        raise RegistryError(
            errors.VERSION_SOFT_DELETED, f"{name} was soft deleted.Set permanent=true to delete permanently"
        )
    check_writable(state, subject)
    _check_references(state, [schema])
    if not permanent:
        return Decision(schema.version, [schema_record(replace(schema, is_deleted=True, timestamp_ms=now_ms))])
    if not schema.is_deleted:
        raise RegistryError(
            errors.VERSION_NOT_SOFT_DELETED, f"{name} was not deleted first before being permanently deleted"
        )
    return Decision(schema.version, [schema_tombstone(subject, schema.version, now_ms)])


def delete_context(state: RegistryState, context: str, now_ms: int) -> Decision[None, RegistryRecord]:
    if any(context_of(subject) == context for subject in state.subjects):
        raise RegistryError(errors.CONTEXT_NOT_EMPTY, f"The specified context '{context_scope(context)}' is not empty.")
    return Decision(None, [context_record(context, now_ms, exists=False)] if context in state.contexts else [])


def _forget_settings(state: RegistryState, subject: str, now_ms: int) -> list[RegistryRecord]:
    records = []
    if subject in state.modes:
        records.append(mode_record(subject, None, now_ms))
    if subject in state.configs:
        records.append(config_record(subject, None, now_ms))
    return records


def _check_references(state: RegistryState, schemas: Sequence[StoredSchema]) -> None:
    for schema in schemas:
        if any(not other.is_deleted for other in state.referencing(schema.subject, schema.version)):
            key = f"{{magic=1,keytype=SCHEMA,subject={schema.subject},version={schema.version}}}"
            raise RegistryError(errors.REFERENCE_EXISTS, f"One or more references exist to the schema {key}.")


def _check_associations(state: RegistryState, subject: str) -> None:
    if any(association["subject"] == subject for association, _, _ in state.associations.values()):
        raise RegistryError(errors.ASSOCIATION_EXISTS, f"An association already exists for subject '{subject}'")
