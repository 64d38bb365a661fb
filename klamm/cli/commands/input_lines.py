"""Turns the lines of `klamm produce` into records, with the schemas that the options or the broker's registry give."""

from __future__ import annotations

import argparse
import os
from collections.abc import Callable
from functools import cached_property
from typing import TYPE_CHECKING, Any

from klamm.cli.commands.input_layout import Layout
from klamm.cli.commands.own_registry import OwnRegistry
from klamm.cli.commands.parts import registry_url
from klamm.cli.commands.proto_options import has_proto_files
from klamm.client.producing import NewRecord
from klamm.findings import Finding, Kind
from klamm.record_tools.write_check.facts import schema_tag
from klamm.schemas.exported_records import from_export, read_record_line
from klamm.schemas.record_json import PARTS, from_object

if TYPE_CHECKING:
    from klamm.cli.commands.schema_input import SchemaInput


class LineParser:
    """Parses lines in the given `layout`. The constructor raises ValueError, OSError or ProtocolError.

    - `findings` has the first of each kind, for the caller to enforce.
    - `recent_messages` returns the Protobuf messages that the topic's last keys or values hold.
    """

    def __init__(self, args: argparse.Namespace, own: OwnRegistry) -> None:
        self._args, self.own = args, own
        self.layout = Layout(args.json, args.documents)
        self.findings: dict[Kind, Finding] = {}
        self.recent_messages: Callable[[str], set[str]] = lambda part: set()
        self.has_options = _check_options(args, own)
        """Whether the user has asked for schemas. Otherwise only the broker's registry may give some."""
        self.schemas = self._open_schemas() if self.has_options else None
        if self.schemas is not None:  # without options, a key that does not fit is a finding
            self.schemas.check_key_option()

    @property
    def noun(self) -> str:
        return "document" if self.layout.has_documents else "line"

    @property
    def unregistered_parts(self) -> list[str]:
        """Which of "key" and "value" have a schema file that `register_files` has yet to register."""
        return [] if self.schemas is None else list(self.schemas.unregistered)

    def register_files(self) -> None:
        if self.schemas is not None:
            self.schemas.register_files()

    @cached_property
    def parts_with_subject(self) -> list[str]:
        """Which of "key" and "value" have a subject, and no option that chooses another schema."""
        if self.schemas is not None and self.has_options:
            return self.schemas.parts_with_latest
        return self.own.parts_with_subject(self._args.topic)

    def parse(self, line: bytes, number: int) -> tuple[NewRecord, dict[str, Any]] | None:
        """Return a line's record and its JSON fields, or None for a line to skip. Raises ValueError."""
        args, key = self._args, None
        if args.key_separator:
            if not line:
                return None
            key, separator, line = line.partition(args.key_separator)
            if not separator:
                raise ValueError(f"line {number} has no key separator {os.fsdecode(args.key_separator)!r}")
        if self.layout.has_records and not line.strip():
            return None
        try:
            row = read_record_line(line, is_strict=False) if self.layout.has_records else {}
            if self.has_options:
                record = self._encoded(key, line)
            elif self.parts_with_subject or (row and _has_schemas(row) and self.own.url):
                record = self._encoded_unasked(key, line, row, number)
            else:
                record = self._plain(key, line, row)
        except ValueError as error:
            raise ValueError(f"{self.noun} {number}: {error}") from None
        if record is None:
            return None
        return (record._replace(headers=(*record.headers, *args.header)) if args.header else record), row

    def _plain(self, key: bytes | None, rest: bytes, row: Any) -> NewRecord:
        record = from_object(from_export(row)) if self.layout.has_records else NewRecord(None, key, rest)
        if self._args.key is not None:
            record = record._replace(key=self._args.key)
        return record._replace(value=None) if self._args.tombstone and not record.value else record

    def _encoded(self, key: bytes | None, rest: bytes) -> NewRecord | None:
        assert self.schemas is not None
        return self.schemas.from_json(rest) if self.layout.has_records else self.schemas.from_text(key, rest)

    def _encoded_unasked(self, key: bytes | None, rest: bytes, row: Any, number: int) -> NewRecord | None:
        """Encode a line with the broker's registry. One that does not fit stays as it is, and gives a finding."""
        self.schemas = self.schemas or self._open_schemas()
        try:
            return self._encoded(key, rest)
        except ValueError as error:
            if _selects_schema(row):
                raise
            record = self._plain(key, rest, row)
            headers = (*record.headers, *self._args.header)
            for part in self.parts_with_subject:
                data = getattr(record, part)
                if data is not None and not schema_tag(part, data, headers):  # with a tag, it is encoded already
                    text = f"{self.noun} {number} does not fit the schema of {self._args.topic}: {error}"
                    self.findings.setdefault(Kind.UNENCODED, Finding(Kind.UNENCODED, text))
            return record

    def _open_schemas(self) -> SchemaInput:
        from klamm.cli.commands.registry_choice import connect_registry  # imported late: these load asyncio
        from klamm.cli.commands.schema_input import SchemaInput

        args, registry, parts = self._args, None, list(PARTS)
        if url := registry_url(args):
            registry = connect_registry(url, args)
        elif self.own.url:
            registry, parts = self.own.connection, self.own.parts_with_subject(args.topic)
        return SchemaInput(registry, args, parts, lambda part: self.recent_messages(part), self.findings)


def _check_options(args: argparse.Namespace, own: OwnRegistry) -> bool:
    """Return whether the options ask for schemas. Raises ValueError if they cannot take effect."""
    url, names_schema = registry_url(args), False
    for part in PARTS:
        schema, proto, message = (getattr(args, f"{part}_{option}") for option in ("schema", "proto", "message"))
        if schema and proto:
            raise ValueError(f"--{part}-schema and --{part}-proto exclude each other")
        if schema or (message and not proto):
            names_schema = True
            if not url and not own.url and (schema != "none" or message):
                advice = f"; for Protobuf without a schema id, pass --{part}-proto"
                raise ValueError(f"--{part}-{'schema' if schema else 'message'} requires --registry{advice}")
    has_options = bool(url) or names_schema or has_proto_files(args)
    if args.proto_path and not has_options:
        raise ValueError("--proto-path requires --registry, --key-proto or --value-proto")
    return has_options


def _selects_schema(row: Any) -> bool:
    """Return whether a line names a registry's schema. Protobuf from a .proto file only names its message."""
    choices = [row.get(f"{part}_schema") for part in PARTS] if isinstance(row, dict) else []
    is_from_file = [isinstance(each, dict) and each.keys() - {"base64"} == {"message"} for each in choices]
    return any(each not in (None, "none") and not plain for each, plain in zip(choices, is_from_file, strict=True))


def _has_schemas(row: Any) -> bool:
    """Return whether a line selects a schema, or may have a fingerprint. An export has these in `raw`."""
    if not isinstance(row, dict):
        return False
    has_fingerprint = "key_fingerprint" in row or "value_fingerprint" in row or "raw" in row
    return has_fingerprint or (("key_schema" in row or "value_schema" in row) and _selects_schema(row))
