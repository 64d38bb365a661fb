"""Warns if `klamm produce` seems to read its input in the wrong format, and runs the write check on its records."""

from __future__ import annotations

import argparse
import re
import time
from itertools import compress
from typing import TYPE_CHECKING, Any, Final

from klamm.cli.advisory_client import AdvisoryClient
from klamm.cli.commands.json_documents import is_unfinished
from klamm.cli.commands.registry_hints import brokers_registry, hint_for_other_registry, hint_for_produce
from klamm.cli.connecting import report
from klamm.client.blocking import Client
from klamm.findings import Kind
from klamm.record_tools.write_check.check import TargetRegistry, WriteCheck
from klamm.record_tools.write_check.facts import WritePlan, schema_tag
from klamm.schemas.exact_json import is_json
from klamm.schemas.exported_records import CSV_HEADER, KCAT_START
from klamm.schemas.record_json import PARTS

if TYPE_CHECKING:
    from klamm.cli.commands.schema_input import SchemaInput
    from klamm.client.producing import NewRecord

_REFUSED_LINES: Final = 1000
"""A reversed export is refused within this many lines. Later, stopping would leave half an import, so it only warns."""
_JSON_RECORD: Final = re.compile(rb'\{"topic": ?"[^"]+", ?"partition": ?\d+, ?"offset": ?\d+, ?"timestamp"')
_ADVICE: Final = {
    Kind.FOREIGN_SCHEMA: "Register the source's schemas here, or choose one with --key-schema or --value-schema",
    Kind.UNCHECKED_SCHEMA: "To check it, pass --registry URL to both `consume` and `produce`",
    Kind.OTHER_MESSAGE: "Choose the message with --key-message or --value-message",
    Kind.RETENTION: 'Raise retention.ms, or remove the field "timestamp"',
    Kind.KEY_PLACEMENT: "Choose with --partitioner or --partition",
    Kind.ORDER: "Sort the lines, oldest first",
}


class ReversedExport(Exception):
    """Unlike an invalid line's ValueError, this also keeps the earlier lines of its chunk from being sent."""


class InputWarnings:
    """Checks each chunk of lines before it is sent, and prints each warning once. Close it after the last line."""

    def __init__(self, client: Client, args: argparse.Namespace, plan: WritePlan, schemas: SchemaInput | None) -> None:
        self._client, self._args, self._schemas = client, args, schemas
        self._advisory = AdvisoryClient(client)
        self.check = WriteCheck(plan, self._advisory.run, _ADVICE, self._find_registry)
        self._records: list[NewRecord] = []
        self._rows: list[dict[str, Any]] = []
        self._line_count = 0
        self._first_lines: list[bytes] = []
        self._checks_schema = True
        self._checks_empty_values = bool(args.key_separator)  # `consume -K` prints a tombstone that way
        self._unchecked_registry = None if schemas is None else schemas.registry
        self._parts_with_own_ids = [part for part in PARTS if not _is_replaced(args, part)]
        if schemas is not None:
            self.check.records.default_messages = schemas.default_messages

    def check_layout(self, lines: list[bytes]) -> None:
        """Warn if the input begins with a JSON document that spans lines. Call it before the lines are parsed."""
        if len(self._first_lines) == 2:
            return
        self._first_lines = [*self._first_lines, *filter(bytes.strip, lines)][:2]
        if len(self._first_lines) == 2 and _begins_document(*self._first_lines):
            report("each line is read on its own, although the first ones are one JSON document: pass --documents")

    def add_line(self, line: bytes, row: dict[str, Any], record: NewRecord) -> None:
        """Keep a valid line's record for `check_records`. With --json, `row` has the line's fields."""
        if not self._line_count and not self._records and not self._args.json:
            self._check_format(line)
        if not line and self._checks_empty_values and record.value is not None:
            self._checks_empty_values = False
            report("a line with only a key is sent with an empty value: for a tombstone, pass --tombstone")
        self._records.append(record)
        self._rows.append(row)

    def check_records(self) -> None:
        """Check the records of the lines since the last call, before they are sent. Raises ReversedExport."""
        records, rows = self._records, self._rows
        self._records, self._rows = [], []
        is_dumped = [isinstance(row.get("offset"), int) for row in rows]
        if not all(is_dumped):
            self._check_schema()
        if any(is_dumped):
            self._check_dump(list(compress(records, is_dumped)), list(compress(rows, is_dumped)))
        if self._unchecked_registry is not None and any(map(_has_schema_id, records)):
            if hint := hint_for_other_registry(self._client, self._unchecked_registry):
                report(hint)
            self._unchecked_registry = None
        self._line_count += len(records)
        findings = self._client.run(self.check.before_writing(records, time.time_ns() // 1_000_000))
        for warning in self._args.allow.enforce(findings):
            report(self._args.allow.with_way_out(warning))

    def close(self) -> None:
        self._advisory.close()

    def _check_dump(self, records: list[NewRecord], rows: list[dict[str, Any]]) -> None:
        for index, reversal in sorted(self.check.records.add_origins(records, rows).items()):
            if "value_kind" in rows[index] and self._line_count + index < _REFUSED_LINES:
                raise ReversedExport(f'{reversal}: remove the field "offset", or export with "oldest first"')
        self.check.records.add_foreign_ids(records, rows, self._parts_with_own_ids)

    def _check_format(self, line: bytes) -> None:
        if _JSON_RECORD.match(line) or KCAT_START.match(line):
            report("each line is sent as a value, although the first looks like a whole record: for those, pass --json")
        elif line.startswith(b"[") and _JSON_RECORD.match(line, 1):
            report("the first line is sent as one value, although it is an array of records: pass --json --documents")
        elif line.startswith(CSV_HEADER.encode()):
            report(
                "each line of this CSV export is sent as a value: for the records, export JSON Lines and pass --json"
            )

    def _check_schema(self) -> None:
        if self._checks_schema and (hint := hint_for_produce(self._client, self._args, self._args.topic)):
            report(hint)
        self._checks_schema = False

    def _find_registry(self) -> TargetRegistry:
        if self._schemas is not None and self._schemas.registry is not None:
            return TargetRegistry(self._schemas.registry.schemas)
        return brokers_registry(self._client, self._args)


def _has_schema_id(record: NewRecord) -> bool:
    return bool(schema_tag("value", record.value, record.headers) or schema_tag("key", record.key, record.headers))


def _is_replaced(args: argparse.Namespace, part: str) -> bool:
    """Return whether an option gives the keys or values another schema than they have in the input."""
    is_fixed = part == "key" and args.key is not None
    return is_fixed or any(getattr(args, f"{part}_{option}") for option in ("schema", "message", "proto"))


def _begins_document(first: bytes, second: bytes) -> bool:
    """Return whether the second line continues JSON that the first leaves open. A test may send broken JSON too."""
    both = first + b"\n" + second
    return is_unfinished(first) and (is_unfinished(both) or is_json(both.decode(errors="replace")))
