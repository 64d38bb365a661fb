"""Chooses the schemas for `klamm produce`, and encodes the keys and values of the input lines."""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.commands.proto_options import plain_forms
from klamm.cli.commands.registry_choice import connect_registry
from klamm.cli.commands.schema_files import SchemaFiles
from klamm.cli.connecting import report
from klamm.cli.name_arguments import decoded_name
from klamm.runtime.steps import run_to_completion
from klamm.schemas.exported_records import from_export, read_record_line
from klamm.schemas.files.registering import register
from klamm.schemas.fingerprints import SchemaFinder
from klamm.schemas.lookup import NO_ID, Form, NoSchemaError, Schema, Schemas
from klamm.schemas.record_json import PARTS, SCHEMA_TYPES, as_shown, read_json_line
from klamm.schemas.record_values import choice_in, encode, find_form, parse_choice, with_local_ids

if TYPE_CHECKING:
    from klamm.cli.commands.registry_client import RegistryClient
    from klamm.client.producing import NewRecord

_NOT_FOUND: Final = 404


class SchemaInput:
    """Encodes input lines with the schemas of the registry at `url`, unless that is empty, and of .proto files.

    The constructor registers the schema files that the command-line options name. It raises ValueError, OSError or
    ProtocolError if that fails.
    """

    def __init__(self, url: str, args: argparse.Namespace) -> None:
        self.registry, self._args = connect_registry(url, args) if url else None, args
        self._without_registry = Schemas(None)
        self._chosen: dict[str, Form | None] = dict(plain_forms(args))
        """The schemas that command-line options have selected, under the keys "key" and "value"."""
        self._latest: dict[str, Form | None] = {}
        """The latest key and value schemas of the topic. They are used if no option selects a schema."""
        if self.registry is not None:
            self._choose_registered(self.registry)
        self._forms = self._latest | self._chosen
        self._missing_messages: set[str] = set()
        self._plain_parts: set[str] = set()
        self._finder = SchemaFinder(self._schemas, args.topic)
        self.default_messages: dict[str, str] = {}
        """For "key" and "value", the Protobuf message that has been written only because it is the first of several."""
        self._fixed: dict[str, Any] = {}
        if args.key is not None:
            self._fixed = self._fields("key", args.key, "--key")

    @property
    def _schemas(self) -> Schemas:
        return self._without_registry if self.registry is None else self.registry.schemas

    def _choose_registered(self, registry: RegistryClient) -> None:
        files = SchemaFiles(registry, self._args, registers_imports=True)
        for part in [part for part in PARTS if part not in self._chosen]:
            text, message = getattr(self._args, f"{part}_schema"), getattr(self._args, f"{part}_message") or ""
            try:
                if text or message:
                    self._chosen[part] = self._form(files, part, text or "latest", message)
                elif (latest := self._latest_of(files, part)) is not None:
                    self._latest[part] = latest
            except ValueError as error:
                raise ValueError(f"--{part}-schema {text or 'latest'}: {error}") from None

    def end_chunk(self) -> None:
        """Note that the next lines may come much later, as in a pipe that follows a topic."""
        self._finder.forget_listings()

    def from_json(self, line: bytes) -> NewRecord:
        """Encode a line of --json input as a record. Raises ValueError."""
        parts_to_encode = [part for part, form in self._chosen.items() if form is not None and part not in self._fixed]
        row = from_export(read_record_line(line, is_strict=True), parts_to_encode)
        if not isinstance(row, dict):
            return self._encode(row, {})
        row = {name: value for name, value in row.items() if not (self._fixed and name == "key_schema")} | self._fixed
        if self.registry is not None and ("key_fingerprint" in row or "value_fingerprint" in row):
            parts = [part for part in PARTS if part not in self._chosen and part not in self._fixed]
            row = run_to_completion(with_local_ids(self._finder, row, parts))
        if self._args.tombstone and row.get("value") == "" and not row.get("value_schema"):
            row["value"] = None
        # A line with an offset but no schema comes from `klamm consume` without a registry, and is already encoded.
        unnamed = [part for part in self._latest if f"{part}_schema" not in row and "offset" not in row]
        forms = {part: self._latest[part] for part in unnamed} | self._chosen
        for part in self._chosen:
            forms[part] = self._for_message_of(row, part)
        if "value_schema" not in row and "offset" not in row and row.get("value") is not None:
            self._check_has_schema()
        if "offset" not in row:
            return self._encode(row, forms)
        self._warn_of_decoded(row)
        try:
            return self._encode(row, forms)
        except ValueError as error:
            raise ValueError(f"{error}{self._advice_for_dump(row, str(error))}") from None

    def _advice_for_dump(self, row: dict[str, Any], problem: str) -> str:
        """Return the likely cause if a dump's key or value does not fit the schema that has its id here, or ""."""
        part = next((part for part in PARTS if problem.startswith(part) and part not in self._chosen), None)
        choice = row.get(f"{part}_schema")
        if (
            part is None
            or not isinstance(choice, dict)
            or "id" not in choice
            or self._finder.has_found(row.get(f"{part}_fingerprint"))
        ):
            return ""
        return (
            f". If the dump comes from another registry, its schema id {choice['id']} has another meaning here: "
            f"register the source's schema, and pass --{part}-schema"
        )

    def _warn_of_decoded(self, row: dict[str, Any]) -> None:
        """Warn once for each part that is sent as plain JSON, although the topic has a schema for it."""
        for part, form in self._latest.items():
            content = row.get(part)
            is_decoded = isinstance(content, dict) and content.keys() != {"base64"}
            is_sent_plain = f"{part}_schema" not in row and part not in self._chosen
            if form is not None and is_decoded and is_sent_plain and part not in self._plain_parts:
                self._plain_parts.add(part)
                report(f"a line has an offset, so its {part} is sent as plain JSON; to encode it, pass --{part}-schema")

    def _for_message_of(self, row: dict[str, Any], part: str) -> Form | None:
        """Return the schema from the options, with the line's Protobuf message type unless an option names one."""
        form = self._chosen[part]
        message = (choice_in(row, part) or {}).get("message")
        if form is None or form.schema.kind != "PROTOBUF" or not message or getattr(self._args, f"{part}_message"):
            return form
        if form.schema.id == NO_ID:  # without an option, the file has only this message
            if message != form.codec.name:
                raise ValueError(f"the {part} is a {message[:100]}, but the file has only {form.codec.name}")
            return form
        try:
            return form.schema.form(message)
        except ValueError as error:
            if message not in self._missing_messages:
                self._missing_messages.add(message)
                report(f"{error}. Such {part}s are written as {form.codec.name}")
            return form

    def from_text(self, key: bytes | None, value: bytes) -> NewRecord | None:
        """Encode a plain line as a record. A key or value that has a schema must be JSON. Raises ValueError."""
        self._check_has_schema()
        if key is None and self._forms.get("value") and not value.strip() and not self._args.tombstone:
            return None
        row = self._fixed or self._fields("key", key if key or not self._forms.get("key") else None, "key")
        is_null = self._args.tombstone and not value
        return self._encode(row | self._fields("value", None if is_null else value, "value"), self._forms)

    def _fields(self, part: str, text: bytes | None, name: str) -> dict[str, Any]:
        if text is None or self._forms.get(part) is None:
            return {part: as_shown(text), f"{part}_schema": None}
        try:
            return {part: read_json_line(text, is_strict=True), f"{part}_schema": "latest"}
        except ValueError as error:
            raise ValueError(f"{name}: {error}; it has a schema, so a text needs quotes") from None

    def _check_has_schema(self) -> None:
        """Raise ValueError if --registry was given but the topic has no schema.

        A registry from the environment variable KLAMM_REGISTRY does not require a schema, because that variable applies
        to all topics.
        """
        if self._args.registry and not self._forms:
            subject = f"{self._args.topic}-value"
            raise ValueError(f"the registry has no subject {subject}: pass --value-schema with a file, or with none")

    def _encode(self, row: Any, forms: dict[str, Form | None]) -> NewRecord:
        record = run_to_completion(encode(self._schemas, self._args.topic, row, forms))
        for part, form in forms.items():
            if form is not None and len(form.schema.codecs) > 1 and part not in self.default_messages:
                self._note_default_message(row, part, form)
        return record

    def _note_default_message(self, row: dict[str, Any], part: str, form: Form) -> None:
        is_named = getattr(self._args, f"{part}_message") or (choice_in(row, part) or {}).get("message")
        if row.get(part) is not None and not is_named:
            self.default_messages[part] = form.codec.name

    def _latest_of(self, files: SchemaFiles, part: str) -> Form | None:
        try:
            return self._form(files, part, "latest", "")
        except NoSchemaError as error:
            if error.status != _NOT_FOUND:
                raise
            return None

    def _form(self, files: SchemaFiles, part: str, text: str, message: str) -> Form | None:
        choice, topic = parse_choice(decoded_name(text)), self._args.topic
        if not text.startswith("subject:") and (kind := SCHEMA_TYPES.get(os.path.splitext(text)[1].lower())):
            content = files.body(kind, text)
            if message and kind == "PROTOBUF":  # check the message name before registering anything
                Schema(0, kind, "", run_to_completion(self._schemas.codecs_of(content))).form(message)
            choice = {"id": run_to_completion(register(self._schemas, f"{topic}-{part}", content))["id"]}
        if choice is None:
            if message:
                raise ValueError(f"--{part}-message needs a schema")
            return None
        return run_to_completion(find_form(self._schemas.fresh(), topic, part, choice | {"message": message}))
