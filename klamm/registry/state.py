"""The state of the registry, built from the records of `_schemas`."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from typing import TypeVar

from klamm.metadata.hash_order import in_hash_order
from klamm.registry import discarded_fields
from klamm.registry.records import RegistryRecord, checked_metadata, scope_of, stored_schema
from klamm.registry.reserved_ids import ReservedIds
from klamm.registry.stored_schema import KINDS, Json, Reference, SchemaContent, StoredSchema, subject_of
from klamm.schemas.subjects import DEFAULT_CONTEXT, context_of, normal_subject

log = logging.getLogger(__name__)

V = TypeVar("V")
_Identity = tuple[str, str]
"""The identity of a schema: its type, such as AVRO, and its GUID."""
_Version = tuple[str, int]
"""A subject and a version number."""


class _Ids:
    """The schema ids of one registry context."""

    __slots__ = ("by_schema", "highest", "versions")

    def __init__(self) -> None:
        self.highest = 0
        self.by_schema: dict[_Identity, int] = {}
        self.versions: dict[int, dict[str, int]] = {}
        """Maps a schema id, and then a subject, to the subject's latest version that has this id."""


class RegistryState:
    """The subjects, schemas, configs and modes. Only `apply` modifies them."""

    def __init__(self, reserved: ReservedIds | None = None) -> None:
        self.reserved = reserved or ReservedIds()
        self.subjects: dict[str, dict[int, StoredSchema]] = {}
        """Subject -> version -> schema, soft-deleted ones included."""
        self.configs: dict[str, Json] = {}
        """Maps a scope to its config.

        A scope is a subject, a context such as `:.east:`, or "" for the default context.
        """
        self.modes: dict[str, str] = {}
        self.contexts: set[str] = set()
        """All contexts but the default one."""
        self.associations: dict[str, tuple[Json, int, int]] = {}
        """Maps an association's record key to the association, its creation time, and the time of its last update."""
        self.has_former_texts = False
        """Whether any loaded schema is marked `StoredSchema.is_former`."""
        self.removals = 0
        """The number of versions that were removed or replaced.

        When this number changes, cached references may be stale.
        """
        self._ids: dict[str, _Ids] = {}
        self._referencing: dict[_Version, dict[_Version, None]] = {}
        """Maps a (subject, version) pair to the versions that reference it."""

    # --- reading

    def versions(self, subject: str, *, deleted: bool = False) -> list[StoredSchema]:
        """Return a subject's versions in order. `deleted` includes soft-deleted versions."""
        by_version = self.subjects.get(subject, {})
        return [by_version[version] for version in sorted(by_version) if deleted or not by_version[version].is_deleted]

    def exists(self, subject: str, *, deleted: bool = False) -> bool:
        """Return whether a subject has any version. `deleted` includes soft-deleted versions."""
        by_version = self.subjects.get(subject)
        return by_version is not None and (deleted or any(not schema.is_deleted for schema in by_version.values()))

    def version(self, subject: str, version: int, *, deleted: bool = False) -> StoredSchema | None:
        schema = self.subjects.get(subject, {}).get(version)
        return schema if schema is not None and (deleted or not schema.is_deleted) else None

    def latest(self, subject: str, *, deleted: bool = False) -> StoredSchema | None:
        versions = self.versions(subject, deleted=deleted)
        return versions[-1] if versions else None

    def id_of(self, context: str, content: SchemaContent) -> int | None:
        """Return a schema's id in a context, or None."""
        ids = self._ids.get(context)
        return None if ids is None else ids.by_schema.get((content.kind, content.guid))

    def highest_id(self, context: str) -> int:
        """Return the highest id ever assigned in a context. Ids are never reused."""
        ids = self._ids.get(context)
        return max(0 if ids is None else ids.highest, self.reserved.highest.get(context, 0))

    def used_ids(self) -> ReservedIds:
        """Return a `ReservedIds` that reserves the ids of all schemas in this state."""
        used = ReservedIds()
        used.add(self, (schema for versions in self.subjects.values() for schema in versions.values()))
        used.highest = {context: ids.highest for context, ids in self._ids.items()}
        return used

    def with_id(self, context: str, schema_id: int) -> list[StoredSchema]:
        """Return, from each subject that has this schema id, the version with that id.

        Soft-deleted versions are included. The order is the same as in Confluent's registry.
        """
        ids = self._ids.get(context)
        versions = {} if ids is None else ids.versions.get(schema_id, {})
        return [self.subjects[subject][versions[subject]] for subject in in_hash_order(versions)]

    def with_id_in(self, subject: str, schema_id: int) -> StoredSchema | None:
        """Return the subject's latest version with this id, which may be soft-deleted."""
        ids = self._ids.get(context_of(subject))
        version = None if ids is None else ids.versions.get(schema_id, {}).get(subject)
        return None if version is None else self.subjects[subject][version]

    def with_guid(self, guid: str) -> Iterator[tuple[str, StoredSchema]]:
        """Yield (context, schema) for a guid: one version per context and schema type."""
        for context, ids in sorted(self._ids.items()):
            for kind in KINDS:
                schema_id = ids.by_schema.get((kind, guid))
                if schema_id is not None:
                    yield context, self.with_id(context, schema_id)[0]

    def referencing(self, subject: str, version: int) -> list[StoredSchema]:
        """Return the schemas that reference a version of a subject, including soft-deleted ones."""
        return [self.subjects[name][number] for name, number in self._referencing.get((subject, version), ())]

    def counts(self) -> tuple[dict[str, int], dict[str, int]]:
        """Count all versions, and the soft-deleted versions, by schema type."""
        stored = [schema for versions in self.subjects.values() for schema in versions.values()]
        return Counter(s.content.kind for s in stored), Counter(s.content.kind for s in stored if s.is_deleted)

    # --- changing

    def apply(self, record: RegistryRecord) -> None:
        """Apply a record of `_schemas`.

        Unknown and damaged records are skipped, because other programs can write to the topic.
        """
        key, value, timestamp_ms = record.key, record.value, record.timestamp_ms
        try:
            match key.get("keytype"):
                case "SCHEMA":
                    self._apply_schema(normal_subject(str(key["subject"])), int(key["version"]), record)
                case "DELETE_SUBJECT" if value is not None:
                    self._soft_delete(normal_subject(str(value["subject"])), int(value["version"]))
                case "CLEAR_SUBJECT" if value is not None:
                    subject = normal_subject(str(value["subject"]))
                    for version in list(self.subjects.get(subject, ())):
                        self._remove(subject, version)
                case "CONFIG":
                    _set(self.configs, scope_of(key), None if value is None else _config(value))
                case "MODE":
                    _set(self.modes, scope_of(key), None if value is None else str(value["mode"]))
                case "CONTEXT":
                    context = str(key["context"])
                    (self.contexts.discard if value is None else self.contexts.add)(context)
                case "ASSOC":
                    self._apply_association(key, value, timestamp_ms)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            log.warning("skipped an invalid record with key %.200s in _schemas: %r", key, error)

    def _apply_schema(self, subject: str, version: int, record: RegistryRecord) -> None:
        if record.value is None:
            self._remove(subject, version)
            return
        value = {**record.value, "subject": subject, "version": version}
        schema = stored_schema(
            value,
            record.timestamp_ms,
            is_former=not record.has_current_text,
            has_exact_escapes=record.has_exact_escapes,
        )
        guid = schema.content.guid  # raises for invalid metadata, so compute it before changing anything
        context = context_of(subject)
        if context != DEFAULT_CONTEXT:
            self.contexts.add(context)
        ids = self._ids.setdefault(context, _Ids())
        # All versions with the same id have the same schema, so checking one is enough.
        same_id = ids.versions.get(schema.id, {}).items()
        others = (self.subjects[name][number] for name, number in same_id if (name, number) != (subject, version))
        other = next(others, None)
        if other is not None and other.content.guid != guid:
            log.warning(
                "skipped version %d of %s in _schemas: another schema has its id %d", version, subject, schema.id
            )
            return
        self._remove(subject, version)
        self.subjects.setdefault(subject, {})[version] = schema
        ids.highest = max(ids.highest, schema.id)
        self.has_former_texts |= schema.is_former
        ids.by_schema[schema.content.kind, guid] = schema.id
        ids.versions.setdefault(schema.id, {})[subject] = version
        for reference in schema.content.references:
            self._referencing.setdefault(_target(reference, subject), {})[subject, version] = None

    def _soft_delete(self, subject: str, last: int) -> None:
        for version, schema in self.subjects.get(subject, {}).items():
            if version <= last and not schema.is_deleted:
                self.subjects[subject][version] = replace(schema, is_deleted=True)

    def _remove(self, subject: str, version: int) -> None:
        versions = self.subjects.get(subject, {})
        schema = versions.pop(version, None)
        if schema is None:
            return
        self.removals += 1
        for reference in schema.content.references:
            self._referencing.get(_target(reference, subject), {}).pop((subject, version), None)
        if not versions:
            del self.subjects[subject]
        ids = self._ids[context_of(subject)]
        with_id = ids.versions[schema.id]
        if with_id.get(subject) == version:
            others = [other for other, stored in versions.items() if stored.id == schema.id]
            if others:
                with_id[subject] = max(others)
            else:
                del with_id[subject]
        if not with_id:
            del ids.versions[schema.id]
            identity = (schema.content.kind, schema.content.guid)
            if ids.by_schema.get(identity) == schema.id:
                del ids.by_schema[identity]

    def _apply_association(self, key: Json, value: Json | None, timestamp_ms: int) -> None:
        names = ("resourceName", "resourceNamespace", "resourceType", "associationType", "subject")
        identity = "\0".join(str(key[name]) for name in names)
        if value is None:
            self.associations.pop(identity, None)
            return
        created_ms = timestamp_ms
        if identity in self.associations:
            _, created_ms, _ = self.associations[identity]
        self.associations[identity] = (value, created_ms, timestamp_ms)


def _target(reference: Reference, parent: str) -> _Version:
    return subject_of(reference, parent), reference.version


def _config(value: Json) -> Json:
    for name in ("defaultMetadata", "overrideMetadata"):
        checked_metadata(value, name)
    for warning in discarded_fields.warnings(value, discarded_fields.IN_CONFIG):  # another registry has written it
        log.warning("a stored config of %s: %s", value.get("subject") or "all subjects", warning)
    return {name: item for name, item in value.items() if name != "subject"}


def _set(table: dict[str, V], scope: str, value: V | None) -> None:
    if value is None:
        table.pop(scope, None)
    else:
        table[scope] = value
