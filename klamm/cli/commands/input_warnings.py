"""Warns if `klamm produce` would change its input's records, their order or their keys' partitions."""

from __future__ import annotations

import argparse
import re
from collections.abc import Mapping
from contextlib import suppress
from functools import cached_property
from typing import Any, Final

from klamm.cli.commands.registry_hints import hint_for_produce
from klamm.cli.connecting import report
from klamm.client.blocking import Client
from klamm.client.key_placement import KeyPlacement, find_placement
from klamm.client.offsets import LATEST, list_offsets
from klamm.client.permissions import MAY_READ, with_permissions
from klamm.kproto.errors import KafkaError, ProtocolError
from klamm.schemas.exported_records import CSV_HEADER

_REFUSED_LINES: Final = 1000
"""A reversed export is refused within this many lines. Later, stopping would leave half an import, so it only warns."""
_CHECKED_KEYS: Final = 1000
_LOOKUP_TIMEOUT_S: Final = 2.0
_JSON_RECORD: Final = re.compile(rb'\{"topic": ?"[^"]+", ?"partition": ?\d+, ?"offset": ?\d+, ?"timestamp"')


class ReversedExport(Exception):
    """Unlike an invalid line's ValueError, this also keeps the earlier lines of its chunk from being sent."""


class InputWarnings:
    """Checks each line before it is sent, and prints each warning once."""

    def __init__(self, client: Client, args: argparse.Namespace, partition_count: int) -> None:
        self._client = client
        self._args = args
        self._topic = args.topic
        self._line_count = 0
        self._checks_schema = True
        self._checks_order = True
        self._checks_keys = args.partition is None and args.partitioner is None
        self._checks_target = True
        self._placement = KeyPlacement(args.topic, partition_count)
        self._last_offsets: dict[str, int] = {}

    def check_line(self, line: bytes, row: Mapping[str, Any], key: bytes | None, partition: int | None) -> None:
        """Check a valid line, whose record goes to `partition`. With --json, `row` has the line's fields."""
        self._line_count += 1
        if self._line_count == 1 and not self._args.json:
            self._check_format(line)
        if not isinstance(row.get("offset"), int):
            self._check_schema()
            return
        self._check_order(row)
        if self._checks_target and row.get("topic") == self._topic:
            self._check_target(row.get("partition") or 0, row["offset"])
        if partition is not None and self._checks_keys and self._placement.key_count < _CHECKED_KEYS:
            self._placement.add(key, partition)

    def _check_format(self, line: bytes) -> None:
        if _JSON_RECORD.match(line):
            report("each line is sent as a value, although the first looks like a whole record: for those, pass --json")
        elif line.startswith(CSV_HEADER.encode()):
            report(
                "each line of this CSV export is sent as a value: for the records, export JSON Lines and pass --json"
            )

    def _check_schema(self) -> None:
        if self._checks_schema and (hint := hint_for_produce(self._client, self._args, self._topic)):
            report(hint)
        self._checks_schema = False

    def _check_order(self, row: Mapping[str, Any]) -> None:
        source, offset = f"{row.get('topic')}-{row.get('partition')}", row["offset"]
        previous = self._last_offsets.get(source, offset)
        self._last_offsets[source] = offset
        if offset >= previous:
            return
        finding = f"offset {offset} of {source} follows {previous}"
        if "value_kind" in row and self._line_count <= _REFUSED_LINES:
            raise ReversedExport(f'{finding}: remove the field "offset", or export with "oldest first"')
        if self._checks_order and "partition" in row:  # otherwise the lines may come from several partitions
            self._checks_order = False
            report(f"{finding}, so a key's old value may arrive after its new one: sort the lines by offset")

    def _check_target(self, index: int, offset: int) -> None:
        """Warn if a line seems to come from the target. The name does not tell: a restore elsewhere keeps it too."""
        if offset < self._target_ends.get(index, 0):
            self._checks_target = False
            report(
                f"the input comes from {self._topic}, and the target already has its offsets, "
                "so it may get these records twice, and a deleted key may come back"
            )

    @cached_property
    def _target_ends(self) -> dict[int, int]:
        partitions = [(self._topic, index) for index in range(self._placement.partition_count)]
        with suppress(KafkaError, ProtocolError), self._client.for_lookups(_LOOKUP_TIMEOUT_S, retry_s=0) as own:
            ends = own.run(list_offsets(partitions, LATEST, is_partial=True))
            return {index: end.offset for (_, index), end in ends.items()}
        return {}

    @cached_property
    def _target_placement(self) -> KeyPlacement:
        """The target's keys before the first line with a key is sent, or none if they cannot be read."""
        if self._placement.partition_count > 1:
            with suppress(KafkaError, ProtocolError), self._client.for_lookups(_LOOKUP_TIMEOUT_S, retry_s=0) as own:
                permitted = own.run(with_permissions(self._topic)).topic_authorized_operations
                if permitted > 0 and permitted & MAY_READ:
                    return own.run(find_placement(self._topic))
        return KeyPlacement(self._topic, self._placement.partition_count)

    def check_keys(self, *, is_complete: bool = False) -> None:
        """Check the partitions of the keys so far. Call it before they are sent, and at the end of the input."""
        placement = self._placement
        if not self._checks_keys or not placement.key_count:
            return
        if placement.may_split_keys(counts_unused=is_complete) or placement.contradicts(self._target_placement):
            self._checks_keys = False
            report(
                f"the records keep their partition numbers, so a key may be in two partitions of {self._topic}. "
                "Pass --partitioner auto to place them by key, or --partitioner same to accept that"
            )
