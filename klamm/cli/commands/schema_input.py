"""Chooses the schemas for `klamm produce`, and encodes the keys and values of the input lines."""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable, Sequence
from functools import cache, cached_property
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.commands.proto_options import plain_forms
from klamm.cli.commands.registry_draft import draft_schema
from klamm.cli.commands.schema_files import loader_of
from klamm.cli.connecting import report
from klamm.cli.name_arguments import decoded_name
from klamm.findings import Finding, Kind
from klamm.record_tools.write_check.messages import form_for
from klamm.runtime.steps import run_to_completion
from klamm.schemas.exported_records import from_export, read_record_line
from klamm.schemas.files.registering import body_with_references, register, registered_id
from klamm.schemas.fingerprints import SchemaFinder
from klamm.schemas.lookup import NO_ID, Form, NoSchemaError, Schemas
from klamm.schemas.record_json import PARTS, SCHEMA_TYPES, as_shown, read_json_line
from klamm.schemas.record_values import choice_in, encode, find_form, parse_choice, with_local_ids

if TYPE_CHECKING:
    from klamm.cli.commands.registry_client import RegistryClient
    from klamm.client.producing import NewRecord
    from klamm.schemas.files.loading import LoadedSchema, Loader

_NOT_FOUND: Final = 404


class SchemaInput:
    """Encodes input lines with the schemas of a registry, if there is one, and of .proto files.

    - `parts` are those of "key" and "value" that may have a subject.
    - `recent_messages` returns the Protobuf messages of the topic's last keys or values.
    - `findings` gets the first finding of each kind.

    The constructor changes nothing, and raises ValueError, OSError or ProtocolError. Until `register_files` is called,
    the parts in `unregistered` are encoded with a placeholder as their schema id, so they can be judged but not sent.
    """

    def __init__(
        self,
        registry: RegistryClient | None,
        args: argparse.Namespace,
        parts: Sequence[str],
        recent_messages: Callable[[str], set[str]],
        findings: dict[Kind, Finding],
    ) -> None:
        self.registry, self._args, self._findings = registry, args, findings
        self._recent_messages = cache(recent_messages)
        self._without_registry = Schemas(None)
        self.unregistered: dict[str, LoadedSchema] = {}
        self._chosen: dict[str, Form | None] = dict(plain_forms(args))
        """The schemas that command-line options have selected, under the keys "key" and "value"."""
        self._latest: dict[str, Form | None] = {}
        """The latest key and value schemas of the topic. They are used if no option selects a schema."""
        if self.registry is not None:
            self._choose_registered(parts)
        self._forms = self._latest | self._chosen
        self._finder = SchemaFinder(self._schemas, args.topic)

    @cached_property
    def _fixed(self) -> dict[str, Any]:
        """The fields that --key gives each line. Raises ValueError if the key has a schema, and is not JSON."""
        return {} if self._args.key is None else self._fields("key", self._args.key, "--key")

    def check_key_option(self) -> None:
        """Raise ValueError if --key needs to be JSON, and is not."""
        if self._args.key is not None:
            self._fields("key", self._args.key, "--key")

    @property
    def parts_with_latest(self) -> list[str]:
        return list(self._latest)

    @property
    def _schemas(self) -> Schemas:
        return self._without_registry if self.registry is None else self.registry.schemas

    def _choose_registered(self, parts: Sequence[str]) -> None:
        files = loader_of(self._args)
        for part in [part for part in PARTS if part not in self._chosen]:
            text, message = getattr(self._args, f"{part}_schema"), getattr(self._args, f"{part}_message") or ""
            try:
                if text or message:
                    self._chosen[part] = self._form(files, part, text or "latest", message)
                elif part in parts and (latest := self._latest_of(files, part)) is not None:
                    self._latest[part] = latest
            except ValueError as error:
                raise ValueError(f"--{part}-schema {text or 'latest'}: {error}") from None

    def register_files(self) -> None:
        """Register the schema files that the options name. Raises ValueError, OSError or ProtocolError."""
        topic = self._args.topic
        for part, loaded in self.unregistered.items():
            try:
                content = run_to_completion(body_with_references(self._schemas, loaded, report, registers=True))
                stored = run_to_completion(register(self._schemas, f"{topic}-{part}", content))
                choice = {"id": stored["id"], "message": getattr(self._args, f"{part}_message") or ""}
                form = run_to_completion(find_form(self._schemas.fresh(), topic, part, choice))
            except ValueError as error:
                raise ValueError(f"--{part}-schema {getattr(self._args, f'{part}_schema')}: {error}") from None
            self._chosen[part] = self._forms[part] = form
        self.unregistered = {}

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
        is_dumped = "offset" in row or "key_fingerprint" in row or "value_fingerprint" in row
        unnamed = [part for part in self._latest if f"{part}_schema" not in row and not _is_raw(row, part, is_dumped)]
        forms = {part: self._latest[part] for part in unnamed} | self._chosen
        for part in self._chosen:
            forms[part] = self._for_message_of(row, part)
        if "value_schema" not in row and not is_dumped and row.get("value") is not None:
            self._check_has_schema()
        if not is_dumped:
            return self._encode(row, forms)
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
            self._add(Finding(Kind.OTHER_MESSAGE, f"{error}, so such {part}s would be written as {form.codec.name}"))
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
        forms = {part: form and self._with_topics_message(row, part, form) for part, form in forms.items()}
        return run_to_completion(encode(self._schemas, self._args.topic, row, forms))

    def _with_topics_message(self, row: dict[str, Any], part: str, form: Form) -> Form:
        """Return the form with the Protobuf message that the topic holds, unless an option or the line names one."""
        if len(form.schema.codecs) == 1 or form.schema.id == NO_ID or row.get(part) is None:
            return form
        if getattr(self._args, f"{part}_message") or (choice_in(row, part) or {}).get("message"):
            return form
        chosen = run_to_completion(form_for(self._schemas, form, part, row[part], self._recent_messages(part)))
        if isinstance(chosen, Finding):
            self._add(chosen)
            return form
        return chosen

    def _add(self, finding: Finding) -> None:
        advice = "Choose the message with --key-message or --value-message"
        self._findings.setdefault(finding.kind, finding._replace(text=f"{finding.text}. {advice}"))

    def _latest_of(self, files: Loader, part: str) -> Form | None:
        try:
            return self._form(files, part, "latest", "")
        except NoSchemaError as error:
            if error.status != _NOT_FOUND:
                raise
            return None

    def _form(self, files: Loader, part: str, text: str, message: str) -> Form | None:
        choice, topic = parse_choice(decoded_name(text)), self._args.topic
        if not text.startswith("subject:") and (kind := SCHEMA_TYPES.get(os.path.splitext(text)[1].lower())):
            loaded = files.load(kind, text)
            if message and kind != "PROTOBUF":
                raise ValueError(f"the schema is not Protobuf, so it has no message {message}")
            draft = draft_schema(self._schemas, loaded).form(message)
            notes: list[str] = []
            known_id = run_to_completion(registered_id(self._schemas, f"{topic}-{part}", loaded, notes.append))
            if known_id is None:
                self.unregistered[part] = loaded
                return draft
            for note in notes:
                report(note)
            choice = {"id": known_id}  # some checks compare the bytes with the topic's, and so need the real id
        if choice is None:
            if message:
                raise ValueError(f"--{part}-message needs a schema")
            return None
        return run_to_completion(find_form(self._schemas.fresh(), topic, part, choice | {"message": message}))


def _is_raw(row: dict[str, Any], part: str, is_dumped: bool) -> bool:
    """Return whether a line has a key's or value's bytes: those of a dump, or some that begin like a schema id."""
    content = row.get(part)
    if not isinstance(content, dict):
        return is_dumped
    return content.keys() == {"base64"} and (is_dumped or str(content["base64"]).startswith("AA"))
