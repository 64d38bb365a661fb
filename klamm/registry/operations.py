"""The operations of the API, and the paths under which they are available."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeAlias

from klamm.log.state_machine import Decision
from klamm.registry import associations, deletion, discarded_fields, queries, scopes
from klamm.registry.avro_tags import with_tags
from klamm.registry.call import RegistryCall
from klamm.registry.errors import INVALID_SCHEMA, RegistryError, invalid_schema, schema_not_found, version_not_found
from klamm.registry.records import RegistryRecord
from klamm.registry.registration import Registration
from klamm.registry.request_body import read_config, read_draft
from klamm.registry.schema_parser import SchemaParser
from klamm.registry.state import RegistryState
from klamm.registry.stored_schema import KINDS, Json, StoredSchema
from klamm.schemas.json_text import compact_json
from klamm.schemas.parsed import InvalidSchemaError, is_descriptor
from klamm.schemas.subjects import DEFAULT_CONTEXT, context_of

CONFLUENT_RELEASE: Final = "8.3.1"
"""The Confluent release that this registry imitates, and reports to clients."""


class RawText(str):
    """A response body that is sent as is, without JSON encoding, such as a schema's text."""

    __slots__ = ()


Result: TypeAlias = Decision[Any, RegistryRecord]


class Operations:
    """One method per API route. Each returns a `Decision`: the response, and the records to append to `_schemas`."""

    def __init__(self, state: RegistryState, cluster_id: str = "") -> None:
        self._state, self._cluster_id = state, cluster_id
        self._parser = SchemaParser(state)
        self._registration = Registration(state, self._parser)

    # --- subjects

    def subjects(self, call: RegistryCall) -> Result:
        names = queries.subjects(
            self._state, call.prefix, deleted=call.flag("deleted"), only_deleted=call.flag("deletedOnly")
        )
        return Decision(call.page([*names]))

    def versions(self, call: RegistryCall) -> Result:
        numbers = queries.versions(
            self._state,
            self._subject(call),
            deleted=call.flag("deleted"),
            only_deleted=call.flag("deletedOnly"),
            marks_deleted=call.flag("deletedAsNegative"),
        )
        return Decision(call.page([*numbers]))

    def version(self, call: RegistryCall) -> Result:
        return Decision(self._formatted(self._version(call), call))

    def version_text(self, call: RegistryCall) -> Result:
        return Decision(RawText(self._text(self._version(call), call)))

    def _version(self, call: RegistryCall) -> StoredSchema:
        version = queries.version_number(call.path["version"])
        return queries.schema_version(self._state, self._subject(call), version, deleted=call.flag("deleted"))

    def version_with_metadata(self, call: RegistryCall) -> Result:
        wanted = {call.text("key"): call.text("value")} if call.text("key") and call.text("value") else {}
        subject = self._subject(call)
        schema = queries.schema_with_metadata(self._state, subject, wanted, deleted=call.flag("deleted"))
        return Decision(self._formatted(schema, call))

    def referenced_by(self, call: RegistryCall) -> Result:
        version = queries.version_number(call.path["version"])
        subject, deleted = self._subject(call), call.flag("deleted")
        return Decision(call.page([*queries.referencing_ids(self._state, subject, version, deleted=deleted)]))

    def register(self, call: RegistryCall) -> Result:
        body = call.body()
        call.warnings += discarded_fields.warnings(body, discarded_fields.IN_REGISTRATION)
        draft, subject = read_draft(body), self._subject(call)
        decision = self._registration.register(subject, draft, call.now_ms, is_normal=call.flag("normalize"))
        if draft.content.kind == "PROTOBUF" and is_descriptor(draft.content.text):
            # Clients that send a serialized descriptor cache the response's schema, and expect it to be a descriptor
            # too.
            return decision.map(lambda response: {**response, "schema": draft.content.text})
        return decision

    def look_up(self, call: RegistryCall) -> Result:
        content, subject = read_draft(call.body()).content, self._subject(call)
        normal, deleted = call.flag("normalize"), call.flag("deleted")
        schema, response = self._registration.look_up(subject, content, is_normal=normal, deleted=deleted)
        return Decision({**response, "schema": self._text(schema, call)})

    def tag(self, call: RegistryCall) -> Result:
        stored = queries.schema_version(
            self._state, self._subject(call), queries.version_number(call.path["version"]), deleted=False
        )
        body = call.body()
        call.warnings += discarded_fields.warnings(body, discarded_fields.IN_TAG_CHANGE)
        draft = with_tags(stored, self._state.latest(stored.subject), body)
        return self._registration.register(stored.subject, draft, call.now_ms)

    def delete_subject(self, call: RegistryCall) -> Result:
        permanent = call.flag("permanent")
        return deletion.delete_subject(self._state, self._subject(call), call.now_ms, permanent=permanent)

    def delete_version(self, call: RegistryCall) -> Result:
        version, permanent = queries.version_number(call.path["version"]), call.flag("permanent")
        return deletion.delete_version(self._state, self._subject(call), version, call.now_ms, permanent=permanent)

    def _subject(self, call: RegistryCall) -> str:
        return scopes.actual_subject(self._state, call.subject)

    # --- compatibility

    def test_version(self, call: RegistryCall) -> Result:
        version, subject = queries.version_number(call.path["version"]), self._subject(call)
        if version == queries.LATEST and not self._state.versions(subject):
            return self._test(call, subject, [])
        schema = self._state.latest(subject) if version == queries.LATEST else self._state.version(subject, version)
        if schema is None:
            raise version_not_found(version)
        return self._test(call, subject, [schema])

    def test_all(self, call: RegistryCall) -> Result:
        subject = self._subject(call)
        return self._test(call, subject, self._state.versions(subject))

    def _test(self, call: RegistryCall, subject: str, earlier: list[StoredSchema]) -> Result:
        draft, is_verbose = read_draft(call.body()), call.flag("verbose")
        try:
            problems = self._registration.test(subject, draft, earlier, is_normal=call.flag("normalize"))
        except RegistryError as error:
            if not is_verbose or error.code != INVALID_SCHEMA:
                raise
            problems = [error.message]
        response: Json = {"is_compatible": not problems}
        if is_verbose:
            response["messages"] = problems
        return Decision(response)

    # --- schemas

    def schemas(self, call: RegistryCall) -> Result:
        matches = queries.schemas(
            self._state, call.prefix, deleted=call.flag("deleted"), only_latest=call.flag("latestOnly")
        )
        if call.text("ruleType"):
            matches = []  # no schema has rules
        page = call.page([*matches], 1000)  # Confluent's schema.search.max.limit
        rows = [schema.to_json() for schema in page if isinstance(schema, StoredSchema)]
        return Decision(RawText(compact_json(rows)))  # can be many megabytes, so encode it here, off the event loop

    def schema(self, call: RegistryCall) -> Result:
        response = self._formatted(self._with_id(call), call)
        del response["id"]
        if call.flag("fetchMaxId"):
            response["maxId"] = self._state.highest_id(call.context)
        return Decision(response)

    def schema_text(self, call: RegistryCall) -> Result:
        return Decision(RawText(self._text(self._with_id(call), call)))

    def _with_id(self, call: RegistryCall) -> StoredSchema:
        """Return the schema with the requested id.

        The id of a schema that a `reset` or `restore` has deleted is found too, because serializers have cached the id
        and keep using it.
        """
        state = self._state
        schema = queries.schema_with_id(state, call.id, call.wanted_subject)
        schema = schema or state.reserved.schema(state, context_of(call.wanted_subject), call.id)
        if schema is None:
            raise schema_not_found(call.id)
        return schema

    def schema_subjects(self, call: RegistryCall) -> Result:
        return Decision(call.page([schema.subject for schema in self._with_schema(call)]))

    def schema_versions(self, call: RegistryCall) -> Result:
        rows = [{"subject": schema.subject, "version": schema.version} for schema in self._with_schema(call)]
        return Decision(call.page([*rows]))

    def _with_schema(self, call: RegistryCall) -> list[StoredSchema]:
        return queries.versions_with_schema(self._state, call.id, call.wanted_subject, deleted=call.flag("deleted"))

    def schema_of_guid(self, call: RegistryCall) -> Result:
        _, schema = queries.schema_with_guid(self._state, call.path["guid"])[0]
        response = self._formatted(schema, call)
        return Decision({name: value for name, value in response.items() if name not in ("subject", "version", "id")})

    def ids_of_guid(self, call: RegistryCall) -> Result:
        matches = queries.schema_with_guid(self._state, call.path["guid"])
        return Decision([{"context": context, "id": schema.id} for context, schema in matches])

    def types(self, call: RegistryCall) -> Result:
        return Decision(KINDS)

    def _formatted(self, schema: StoredSchema, call: RegistryCall) -> Json:
        return {**schema.to_json(), "schema": self._text(schema, call)}

    def _text(self, schema: StoredSchema, call: RegistryCall) -> str:
        form = call.text("format")
        if not form:
            return schema.content.text
        try:
            return self._parser.parse(schema.content, schema.subject).formatted(form)
        except InvalidSchemaError as error:  # the schema was imported, or written by another program
            raise invalid_schema(f"Version {schema.version} of {schema.subject} is not valid: {error}") from None

    # --- configurations, modes, contexts

    def config(self, call: RegistryCall) -> Result:
        return Decision(scopes.get_config(self._state, call.scope, or_default=call.flag("defaultToGlobal")))

    def update_config(self, call: RegistryCall) -> Result:
        body = call.body()
        call.warnings += discarded_fields.warnings(body, discarded_fields.IN_CONFIG)
        return scopes.update_config(self._state, call.scope, read_config(body), call.now_ms)

    def delete_config(self, call: RegistryCall) -> Result:
        return scopes.delete_config(self._state, call.scope, call.now_ms)

    def mode(self, call: RegistryCall) -> Result:
        return Decision(scopes.get_mode(self._state, call.scope, or_default=call.flag("defaultToGlobal")))

    def update_mode(self, call: RegistryCall) -> Result:
        mode, is_forced = call.body().get("mode"), call.flag("force")
        return scopes.update_mode(self._state, call.scope, mode, call.now_ms, is_forced=is_forced)

    def delete_mode(self, call: RegistryCall) -> Result:
        return scopes.delete_mode(self._state, call.scope, call.now_ms)

    def contexts(self, call: RegistryCall) -> Result:
        names = sorted({DEFAULT_CONTEXT, *self._state.contexts})
        return Decision(call.page([name for name in names if name.startswith(call.text("contextPrefix"))]))

    def delete_context(self, call: RegistryCall) -> Result:
        name = call.path["context"]
        return deletion.delete_context(self._state, name if name.startswith(".") else f".{name}", call.now_ms)

    # --- associations

    def associations(self, call: RegistryCall) -> Result:
        return Decision(call.page([*associations.find(self._state, self._association(call))]))

    def associate(self, call: RegistryCall) -> Result:
        body = call.body()
        decision = associations.associate(self._state, body, call.now_ms)
        for row in body["associations"]:
            call.warnings += discarded_fields.warnings(row, discarded_fields.IN_ASSOCIATION)
        return decision

    def dissociate(self, call: RegistryCall) -> Result:
        return associations.dissociate(self._state, self._association(call), call.now_ms)

    def _association(self, call: RegistryCall) -> Json:
        """Build the association filter from the path and the query parameters."""
        wanted: Json = {name: call.text(name) for name in ("resourceType", "associationType", "lifecycle")}
        if "subject" in call.path:
            return {**wanted, "subject": call.subject}
        if "name" in call.path:
            return {**wanted, "resourceNamespace": call.path["resource"], "resourceName": call.path["name"]}
        return {**wanted, "resourceId": call.path["resource"]}

    # --- the server

    def nothing(self, call: RegistryCall) -> Result:
        return Decision({})

    def release(self, call: RegistryCall) -> Result:
        return Decision({"version": CONFLUENT_RELEASE, "commitId": f"v{CONFLUENT_RELEASE}"})

    def cluster(self, call: RegistryCall) -> Result:
        clusters = {"kafka-cluster": self._cluster_id, "schema-registry-cluster": "schema-registry"}
        return Decision({"scope": {"path": [], "clusters": clusters}, "id": ""})

    def deployment(self, call: RegistryCall) -> Result:
        return Decision({"attributes": []})


_VERSION: Final = "/subjects/{subject}/versions/{version}"
_COMPATIBILITY: Final = "/compatibility/subjects/{subject}/versions"
_RESOURCE: Final = "/associations/resources/{resource}"

OPERATIONS: Final[tuple[tuple[str, str, Callable[[Operations, RegistryCall], Result]], ...]] = (
    ("GET", "/", Operations.nothing),
    ("POST", "/", Operations.nothing),
    ("GET", "/status/ready", Operations.nothing),  # the health check of Redpanda's registry
    ("GET", "/subjects", Operations.subjects),
    ("POST", "/subjects/{subject}", Operations.look_up),
    ("DELETE", "/subjects/{subject}", Operations.delete_subject),
    ("GET", "/subjects/{subject}/metadata", Operations.version_with_metadata),
    ("GET", "/subjects/{subject}/versions", Operations.versions),
    ("POST", "/subjects/{subject}/versions", Operations.register),
    ("GET", _VERSION, Operations.version),
    ("DELETE", _VERSION, Operations.delete_version),
    ("GET", f"{_VERSION}/schema", Operations.version_text),
    ("GET", f"{_VERSION}/referencedby", Operations.referenced_by),
    ("POST", f"{_VERSION}/tags", Operations.tag),
    ("POST", _COMPATIBILITY, Operations.test_all),
    ("POST", f"{_COMPATIBILITY}/{{version}}", Operations.test_version),
    ("GET", "/schemas", Operations.schemas),
    ("GET", "/schemas/types", Operations.types),
    ("GET", "/schemas/ids/{id}", Operations.schema),
    ("GET", "/schemas/ids/{id}/schema", Operations.schema_text),
    ("GET", "/schemas/ids/{id}/subjects", Operations.schema_subjects),
    ("GET", "/schemas/ids/{id}/versions", Operations.schema_versions),
    ("GET", "/schemas/guids/{guid}", Operations.schema_of_guid),
    ("GET", "/schemas/guids/{guid}/ids", Operations.ids_of_guid),
    ("GET", "/config", Operations.config),
    ("PUT", "/config", Operations.update_config),
    ("DELETE", "/config", Operations.delete_config),
    ("GET", "/config/{subject}", Operations.config),
    ("PUT", "/config/{subject}", Operations.update_config),
    ("DELETE", "/config/{subject}", Operations.delete_config),
    ("GET", "/mode", Operations.mode),
    ("PUT", "/mode", Operations.update_mode),
    ("DELETE", "/mode", Operations.delete_mode),
    ("GET", "/mode/{subject}", Operations.mode),
    ("PUT", "/mode/{subject}", Operations.update_mode),
    ("DELETE", "/mode/{subject}", Operations.delete_mode),
    ("GET", "/contexts", Operations.contexts),
    ("DELETE", "/contexts/{context}", Operations.delete_context),
    ("POST", "/associations", Operations.associate),
    ("GET", "/associations/subjects/{subject}", Operations.associations),
    ("GET", _RESOURCE, Operations.associations),
    ("DELETE", _RESOURCE, Operations.dissociate),
    ("GET", f"{_RESOURCE}/{{name}}", Operations.associations),
    ("GET", "/v1/metadata/id", Operations.cluster),
    ("GET", "/v1/metadata/version", Operations.release),
    ("GET", "/v1/metadata/deployment", Operations.deployment),
)

PARSING: Final = frozenset(
    {Operations.register, Operations.look_up, Operations.tag, Operations.test_all, Operations.test_version}
)
READING_ALL: Final = frozenset({Operations.schemas, Operations.subjects})
READING_BODIES: Final = frozenset(
    {Operations.nothing, Operations.look_up, Operations.test_all, Operations.test_version}
)
"""The operations that are POST requests but change nothing."""
