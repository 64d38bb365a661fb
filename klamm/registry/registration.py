"""Registers schemas and looks them up."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import product
from typing import TYPE_CHECKING, Any

from klamm.log.state_machine import Decision
from klamm.registry import errors
from klamm.registry.errors import RegistryError, invalid_schema, not_permitted, schema_not_found, subject_not_found
from klamm.registry.levels import incompatibilities
from klamm.registry.records import RegistryRecord, context_record, schema_record, schema_tombstone
from klamm.registry.schema_parser import SchemaParser, check_kind, described
from klamm.registry.scopes import IMPORT, check_mode, config_for, mode_for
from klamm.registry.stored_schema import METADATA_PARTS, Json, Reference, SchemaContent, StoredSchema, subject_of
from klamm.schemas.json_text import miscased
from klamm.schemas.parsed import InvalidSchemaError, ParsedSchema
from klamm.schemas.subjects import DEFAULT_CONTEXT, context_of, join_subject, split_subject
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.registry.state import RegistryState


class Draft(NamedTuple):
    """A schema as submitted in a request.

    `id` and `version` are given when a schema is imported with a fixed id and version.
    """

    content: SchemaContent
    id: int = -1
    version: int = 0


class _Canonical(NamedTuple):
    """A parsed schema. `content` has the canonical text, which is what gets stored."""

    content: SchemaContent
    parsed: ParsedSchema
    is_former: bool = False


class Registration:
    """Registers schemas, looks them up and checks their compatibility, against one `RegistryState`."""

    def __init__(self, state: RegistryState, parser: SchemaParser) -> None:
        self._state, self._parser = state, parser

    def register(
        self, subject: str, draft: Draft, now_ms: int, *, is_normal: bool = False
    ) -> Decision[Json, RegistryRecord]:
        """Register a schema, and respond with its id and version.

        If the subject already has the schema, nothing is written.
        """
        state = self._state
        _, unqualified = split_subject(subject)
        if unqualified in ("__GLOBAL", "__EMPTY"):
            raise RegistryError(errors.INVALID_SUBJECT, f"The specified subject '{subject}' is not a valid.")
        if not draft.content.text.strip():
            draft = self._without_text(subject, draft)
        schema = self._canonical(subject, draft.content, is_normal, is_new=True)
        known = self._find(subject, schema, schema_id=draft.id)
        if known is not None and draft.version in (0, known.version):
            return Decision(_response(known))
        is_import = draft.id >= 0
        check_mode(state, subject, is_import=is_import)
        earlier = state.versions(subject)
        if draft.content.metadata is None and earlier and earlier[-1].content.metadata is not None:
            schema = self._with_metadata(subject, schema, earlier[-1].content.metadata)
        if not is_import:
            config = config_for(state, subject)
            problems = incompatibilities(self._parser, schema.content, schema.parsed, earlier, config)
            if problems:
                raise RegistryError(
                    errors.INCOMPATIBLE,
                    f'Schema being registered is incompatible with an earlier schema for subject "{subject}", '
                    f"details: [{', '.join(problems)}]",
                )
        stored = StoredSchema(
            subject, self._next_version(subject, draft), self._next_id(subject, draft, schema), schema.content
        )
        # The marker is only needed if the text contains something that looks like a Unicode escape.
        is_exact = not schema.is_former and "\\\\u00" in schema.content.text
        stored = replace(stored, timestamp_ms=now_ms, is_former=schema.is_former, has_exact_escapes=is_exact)
        return Decision(_response(stored), self._records(stored, is_import))

    def _without_text(self, subject: str, draft: Draft) -> Draft:
        """Complete a request that has no schema text by using the text of the subject's latest version.

        Such a request changes only the metadata.
        """
        latest = self._state.latest(subject)
        if latest is None:
            raise invalid_schema("Empty schema")
        return draft._replace(
            content=replace(latest.content, metadata=draft.content.metadata or latest.content.metadata)
        )

    def _next_version(self, subject: str, draft: Draft) -> int:
        latest = self._state.latest(subject, deleted=True)
        following = 1 if latest is None else latest.version + 1
        if draft.id >= 0:
            return draft.version if draft.version > 0 else following
        if draft.version > 0 and draft.version != following:
            raise invalid_schema("Version is not one more than previous version")
        return following

    def _next_id(self, subject: str, draft: Draft, schema: _Canonical) -> int:
        state, context = self._state, context_of(subject)
        if draft.id < 0:
            known = state.id_of(context, schema.content)
            if known is not None:
                return known
            reserved = state.reserved.id_of(state, subject, schema.content)
            return state.highest_id(context) + 1 if reserved is None or state.with_id(context, reserved) else reserved
        if any(stored.content.guid != schema.content.guid for stored in state.with_id(context, draft.id)):
            scope = join_subject(context, "")
            raise not_permitted(f"Overwrite new schema with id {draft.id} in context {scope} is not permitted.")
        return draft.id

    def _records(self, schema: StoredSchema, is_import: bool) -> list[RegistryRecord]:
        records = []
        context = context_of(schema.subject)
        if context != DEFAULT_CONTEXT and context not in self._state.contexts:
            records.append(context_record(context, schema.timestamp_ms))
        if not is_import:
            # A soft-deleted version with the same schema is replaced by the new one.
            records += [
                schema_tombstone(old.subject, old.version, schema.timestamp_ms)
                for old in self._state.versions(schema.subject, deleted=True)
                if old.is_deleted and old.id == schema.id
            ]
        return [*records, schema_record(schema)]

    def look_up(
        self, subject: str, content: SchemaContent, *, is_normal: bool, deleted: bool
    ) -> tuple[StoredSchema, Json]:
        """Find the subject's version that has this schema, and return it with the response. Raises RegistryError."""
        if content.text.strip():
            for candidate in self._in_contexts(subject):
                schema = self._canonical(subject, content, is_normal, is_new=False, stored_in=candidate)
                known = self._find(candidate, schema, deleted=deleted)
                if known is not None:
                    is_same = known.content.text == schema.content.text
                    return known, {"subject": known.subject, **_response(known)} if is_same else known.to_json()
        if not self._state.versions(subject, deleted=deleted):
            raise subject_not_found(subject)
        raise schema_not_found()

    def _in_contexts(self, subject: str) -> list[str]:
        """Return the context-qualified subjects in which to search for `subject`.

        If `subject` names no context, it is searched in all contexts, starting with the default context.
        """
        context, name = split_subject(subject)
        if context != DEFAULT_CONTEXT:
            return [subject]
        others = (join_subject(other, name) for other in sorted(self._state.contexts))
        return [subject, *(other for other in others if other in self._state.subjects)]

    def test(self, subject: str, draft: Draft, earlier: list[StoredSchema], *, is_normal: bool) -> list[str]:
        """Return a schema's incompatibilities with the `earlier` versions.

        Raises RegistryError if the schema is invalid.
        """
        if not draft.content.text.strip():
            raise invalid_schema("Empty schema")
        schema = self._canonical(subject, draft.content, is_normal, is_new=True)
        return incompatibilities(self._parser, schema.content, schema.parsed, earlier, config_for(self._state, subject))

    # --- the schema of a request

    def _canonical(
        self, subject: str, content: SchemaContent, is_normal: bool, *, is_new: bool, stored_in: str = ""
    ) -> _Canonical:
        """Parse a request's schema, and convert it to its stored form. Raises RegistryError if it is invalid.

        `is_new` enables the stricter checks for schemas that are about to be registered. `stored_in` is the subject in
        which to look for an existing copy, if that is not `subject`.
        """
        check_kind(content.kind)
        config = config_for(self._state, subject)
        content = replace(
            content,
            references=tuple(self._resolved(reference, subject) for reference in content.references),
            metadata=_merged(config.get("defaultMetadata"), content.metadata, config.get("overrideMetadata")),
        )
        is_normal = is_normal or bool(config.get("normalize"))
        try:
            if self._state.has_former_texts:
                former = self._former(subject, stored_in or subject, content, is_normal)
                if former is not None:
                    return _Canonical(former, self._parser.parse(former, stored_in or subject), is_former=True)
            is_strict = is_new and mode_for(self._state, subject) != IMPORT
            if content.kind == "AVRO" and config.get("validateNewSchemas") is False:
                is_strict = False
            current = self._current(subject, content, is_normal, is_strict)
            return self._miscased(stored_in or subject, current, deleted=not is_new) or current
        except InvalidSchemaError as error:
            raise described(content, subject, error) from None

    def _current(self, subject: str, content: SchemaContent, is_normal: bool, is_strict: bool) -> _Canonical:
        parsed = self._parser.parse(content, subject, is_new=is_strict)
        if is_normal:
            stored = replace(content, text=parsed.normal_text)
            return _Canonical(stored, self._parser.parse(stored, subject))
        return _Canonical(replace(content, text=parsed.text), parsed)

    def _miscased(self, subject: str, schema: _Canonical, *, deleted: bool) -> _Canonical | None:
        """Find a stored copy of the schema that has wrong escapes (see `json_text.miscased`).

        If there is such a copy, it is used, so that the schema keeps its id and version.
        """
        content = replace(schema.content, text=miscased(schema.content.text))
        if content == schema.content or content.kind == "PROTOBUF" or self._find(subject, schema, deleted=deleted):
            return None
        earlier = _Canonical(content, self._parser.parse(content, subject))
        known = self._find(subject, earlier, deleted=deleted)
        return None if known is None or known.has_exact_escapes else earlier

    def _former(self, subject: str, stored_in: str, content: SchemaContent, is_normal: bool) -> SchemaContent | None:
        """Find a stored copy of the schema in the format of `ParsedSchema.former_text`, or return None.

        Such a schema keeps its id, even if it would be rejected as a new schema.
        """
        parsed, latest = self._parser.parse(content, subject), self._state.latest(stored_in)
        variants = [content]
        if content.metadata is None and latest is not None and latest.content.metadata is not None:
            variants.append(self._with_metadata(subject, _Canonical(content, parsed), latest.content.metadata).content)

        def stored_as(texts: Iterable[str], *, is_anywhere: bool = False) -> SchemaContent | None:
            for text, variant in product(texts, variants):
                if self._has_former(stored_in, replace(variant, text=text), is_anywhere):
                    return replace(content, text=text)
            return None

        text = parsed.former_text(is_normal=is_normal)
        if (existing := stored_as([text])) is not None:
            return existing
        known = self._find(stored_in, self._current(subject, content, is_normal, False))
        if known is not None:
            is_same = known.is_former and known.content.references == content.references
            return known.content if is_same else None
        in_other_form = stored_as([content.text, parsed.former_text(is_normal=not is_normal)])
        return in_other_form or stored_as([text] if is_normal else [text, content.text], is_anywhere=True)

    def _has_former(self, subject: str, content: SchemaContent, is_anywhere: bool) -> bool:
        """Return whether the subject has this schema in a version that is marked `is_former`.

        If `is_anywhere` is set, the versions of all subjects in the context count, including soft-deleted ones.
        """
        state, context = self._state, context_of(subject)
        schema_id = state.id_of(context, content)
        if schema_id is None:
            return False
        if is_anywhere:
            return any(stored.is_former for stored in state.with_id(context, schema_id))
        stored = state.with_id_in(subject, schema_id)
        return stored is not None and stored.is_former and not stored.is_deleted

    def _resolved(self, reference: Reference, parent: str) -> Reference:
        """If a reference names version -1, replace that with the number of the latest version."""
        if reference.version != -1:
            return reference
        latest = self._state.latest(subject_of(reference, parent))
        return reference if latest is None else reference._replace(version=latest.version)

    def _with_metadata(self, subject: str, schema: _Canonical, earlier: Json) -> _Canonical:
        config = config_for(self._state, subject)
        metadata = _merged(config.get("defaultMetadata"), earlier, config.get("overrideMetadata"))
        return schema._replace(content=replace(schema.content, metadata=metadata))

    def _find(
        self, subject: str, schema: _Canonical, *, deleted: bool = False, schema_id: int = -1
    ) -> StoredSchema | None:
        """Find the subject's version that has this schema. Unless `schema_id` is -1, the id must match too."""
        state, content = self._state, schema.content
        known_id = state.id_of(context_of(subject), content) if schema_id == -1 else schema_id
        stored = None if known_id is None else state.with_id_in(subject, known_id)
        if stored is not None and stored.content == content and (deleted or not stored.is_deleted):
            return stored
        if schema_id != -1:
            return None
        for stored in reversed(state.versions(subject, deleted=deleted)):
            if stored.content.kind == content.kind and stored.content.metadata == content.metadata:
                if stored.content.references != content.references and content.references:
                    continue
                try:
                    parsed = self._parser.parse(stored.content, subject)
                except InvalidSchemaError:
                    continue
                if parsed.comparable_text == schema.parsed.comparable_text:
                    return stored
        return None


def _response(schema: StoredSchema) -> Json:
    return {
        "id": schema.id,
        "version": schema.version,
        "guid": schema.content.guid,
        **schema.content.to_json(),
    }


def _merged(*parts: Mapping[str, Any] | None) -> Json | None:
    """Merge metadata objects. Later ones take precedence."""
    present = [part for part in parts if part is not None]
    if not present:
        return None
    merged: Json = {}
    for name in METADATA_PARTS:
        values = [part[name] for part in present if part.get(name)]
        if not values:
            continue
        if name == "sensitive":
            merged[name] = sorted({item for value in values for item in value})
        else:
            joined = {key: item for value in values for key, item in value.items()}
            merged[name] = {key: sorted(set(joined[key])) if name == "tags" else joined[key] for key in sorted(joined)}
    return merged
