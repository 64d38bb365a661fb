"""Reserves the ids of schemas that a test has deleted with `reset` or `restore`.

These ids must not be given to other schemas, because clients cache them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from klamm.registry.stored_schema import subject_of
from klamm.schemas.subjects import context_of
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

    from klamm.registry.stored_schema import SchemaContent, StoredSchema


class Versions(Protocol):
    """The part of `RegistryState` that resolves references."""

    def version(self, subject: str, version: int, *, deleted: bool = False) -> StoredSchema | None: ...


class _Identity(NamedTuple):
    """Identifies the schema behind an id.

    The referenced schemas' ids are included, because after a reset the same reference can point to a different schema.
    """

    context: str
    kind: str
    guid: str
    referenced_ids: tuple[int | None, ...]


def _identity(state: Versions, subject: str, content: SchemaContent) -> _Identity:
    targets = (state.version(subject_of(each, subject), each.version, deleted=True) for each in content.references)
    ids = tuple(None if target is None else target.id for target in targets)
    return _Identity(context_of(subject), content.kind, content.guid, ids)


class ReservedIds:
    """The reserved ids, kept in memory only. Empty unless `reset` or `restore` has deleted schemas."""

    def __init__(self) -> None:
        self.highest: dict[str, int] = {}
        """Maps each registry context to the highest schema id that has been assigned in it."""
        self._schemas: dict[tuple[str, int], tuple[_Identity, StoredSchema]] = {}
        self._ids: dict[_Identity, int] = {}

    def add(self, state: Versions, schemas: Iterable[StoredSchema]) -> None:
        """Reserve the ids of these schemas of `state`."""
        for schema in schemas:
            self._reserve(_identity(state, schema.subject, schema.content), schema)

    def update(self, other: ReservedIds) -> None:
        """Add the reservations of `other`.

        If both reserve the same id, which can happen after an import, the reservation in `other` takes precedence.
        """
        for identity, schema in other._schemas.values():
            self._reserve(identity, schema)
        for context, highest in other.highest.items():
            self.highest[context] = max(self.highest.get(context, 0), highest)

    def _reserve(self, identity: _Identity, schema: StoredSchema) -> None:
        if replaced := self._schemas.get((identity.context, schema.id)):
            old_identity, _ = replaced
            if self._ids.get(old_identity) == schema.id:
                del self._ids[old_identity]
        self._schemas[identity.context, schema.id] = identity, schema
        self._ids[identity] = schema.id

    def id_of(self, state: Versions, subject: str, content: SchemaContent) -> int | None:
        """Return the id that this schema had before a `reset` or `restore` deleted it, or None."""
        return self._ids.get(_identity(state, subject, content)) if self._ids else None

    def schema(self, state: Versions, context: str, schema_id: int) -> StoredSchema | None:
        """Return the deleted schema that had this id.

        Returns None if there is none, or if the schemas that it references are gone.
        """
        if (context, schema_id) not in self._schemas:
            return None
        identity, schema = self._schemas[context, schema_id]
        return schema if _identity(state, schema.subject, schema.content) == identity else None
