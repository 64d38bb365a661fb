"""What `klamm consume` shows on the standard error: its progress, and hints."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from typing import TYPE_CHECKING, Final

from klamm.cli.commands.own_schemas import OwnSchemas
from klamm.cli.commands.parts import registry_url
from klamm.cli.connecting import report
from klamm.cli.progress import file_size, progress_bar
from klamm.client.blocking import Client
from klamm.client.reading import Consumed
from klamm.findings import Finding, Kind
from klamm.schemas.record_json import apparent_schema_id

if TYPE_CHECKING:
    from klamm.schemas.lookup import Schemas

_SCHEMA_CHECKS: Final = 1000
"""How many records are examined for a schema id."""
_LONG_BYTES: Final = 8
_LINE_BREAK: Final = ord("\n")
"""Searching bytes for a number is several times faster than searching for b"\\n"."""
_WAITING_S: Final = 0.4
"""After this long without a record, a fetch has waited at the broker, and has not merely skipped a marker."""


class Notices:
    def __init__(self, own: OwnSchemas, args: argparse.Namespace) -> None:
        self._own = own
        self._schema_checks_left = _SCHEMA_CHECKS
        self._args = args
        self._is_to_file = file_size(sys.stdout) is not None
        self._bar = ExitStack()
        self._advance: Callable[[int], None] | None = None
        self._read_count = 0
        self._empty_since_s: float | None = None
        self._may_say_waiting = sys.stderr.isatty() and not args.exit
        is_one_value_per_line = not (args.json or args.format or registry_url(args) or args.value_proto)
        is_checked = not sys.stdout.isatty() and Kind.LOSSY_OUTPUT not in args.allow.kinds  # a terminal has no parser
        self._checks_line_breaks = is_checked and is_one_value_per_line
        self._checks_tombstones = is_checked and bool(args.key_separator)

    def on_poll(self, records: list[Consumed], printed: list[Consumed]) -> None:
        """Update the terminal, before a poll's records are printed."""
        self._check_schemas(records)
        if self._checks_line_breaks and not self._own.is_decoding:
            self._check_line_breaks(printed)
        if self._checks_tombstones:
            self._check_tombstones(printed)
        read_count = len(records)
        self._read_count += read_count
        is_waiting = self._empty_since_s is not None and time.monotonic() - self._empty_since_s >= _WAITING_S
        is_searching = bool(self._args.filter) and not printed and not is_waiting
        if self._is_to_file or is_searching:
            self._show_progress(read_count)
        else:  # the bar would mix with the records, or with the output of a pipe's reader
            self.close()
        if read_count:
            self._empty_since_s = None
        elif self._empty_since_s is None:
            self._empty_since_s = time.monotonic()
        elif self._may_say_waiting and is_waiting:
            self._may_say_waiting = False
            has_skipped = self._args.offset is None and self._args.group is None
            hint = " To print the existing ones, pass --exit or --from-beginning." if has_skipped else ""
            report(f"waiting for new records.{hint}")

    def _check_schemas(self, records: list[Consumed]) -> None:
        for each in records[: self._schema_checks_left]:
            self._schema_checks_left -= 1
            if hint := self._own.hint(each, is_json=self._args.json):
                self._schema_checks_left = 0
                report(hint)
                return

    def _check_line_breaks(self, records: list[Consumed]) -> None:
        for each in records:
            if _LINE_BREAK in (each.record.value or b""):
                self._checks_line_breaks = False
                self._warn_of_loss(each, "has a line break: for one line per record, pass --json")
                return

    def _check_tombstones(self, records: list[Consumed]) -> None:
        for each in records:
            if each.record.value is None:
                self._checks_tombstones = False
                self._warn_of_loss(each, "is a tombstone, which looks like an empty value: to keep it, pass --json")
                return

    def _warn_of_loss(self, one: Consumed, text: str) -> None:
        finding = Finding(Kind.LOSSY_OUTPUT, f"{one.topic}-{one.partition_index}, offset {one.record.offset} {text}")
        for each in self._args.allow.enforce([finding]):
            report(self._args.allow.with_way_out(each))

    def _show_progress(self, count: int) -> None:
        if self._advance is None and sys.stderr.isatty():
            total = None if self._args.filter else self._args.max_messages
            self._advance = self._bar.enter_context(progress_bar("consuming", total, unit="records", is_delayed=True))
            count = self._read_count
        if self._advance is not None:
            self._advance(count)

    def close(self) -> None:
        self._advance = None
        self._bar.close()


class UndecodedParts:
    """Names the keys and values that are printed raw in spite of a schema, and marks the result as incomplete."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._last_ids: dict[str, int | None] = {}
        self._warned_topics: set[str] = set()

    def check(self, schemas: Schemas, one: Consumed, part: str, error: str | None) -> None:
        """Judge a key or value that was not decoded. `error` says why, if a schema was tried."""
        (topic, index), record, _ = one
        # Binary data can begin like a schema id by chance: the long 20,000,000, or a windowed key of Kafka Streams.
        may_be_chance = part == "key" or len(record.value or b"") == _LONG_BYTES
        if error is not None:
            report(f"{topic}-{index}, offset {record.offset}: {error}")
            if part in schemas.plain_forms or not may_be_chance:
                self._client.is_incomplete = True
        elif part == "value" and record.value is not None and schemas.has_registry and topic not in self._warned_topics:
            # An id that the registry lacks is weaker evidence, so two values in a row must have it.
            schema_id = None if may_be_chance else apparent_schema_id(record.value)
            if schema_id is not None and self._last_ids.get(topic) == schema_id:
                self._warned_topics.add(topic)
                self._client.is_incomplete = True
                report(
                    f"values such as {topic}-{index}, offset {record.offset} begin with what looks like schema id "
                    f"{schema_id}, which the registry lacks"
                )
            self._last_ids[topic] = schema_id
