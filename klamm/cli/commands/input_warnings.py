"""Warns if the input of `klamm produce` lacks its topic's schema, or would spoil the order of a key's records."""

from __future__ import annotations

import argparse
from typing import Final

from klamm.cli.commands.registry_hints import hint_for_produce
from klamm.cli.connecting import report
from klamm.client.blocking import Client
from klamm.client.key_placement import KeyPlacement
from klamm.schemas.record_json import read_json_line

_CHECKED_LINES: Final = 1000
_TELLING_KEYS: Final = 10
"""Fewer keys may have been placed by hand."""


class ReversedExport(Exception):
    """Unlike an invalid line's ValueError, this also keeps the earlier lines of its chunk from being sent."""


class InputWarnings:
    """Looks at the first lines, and prints each warning once."""

    def __init__(self, client: Client, args: argparse.Namespace, partition_count: int) -> None:
        self._client = client
        self._args = args
        self._checks_schema = True
        self._topic = args.topic
        self._lines_left = _CHECKED_LINES
        self._checks_keys = args.partition is None and args.partitioner is None
        self._placement = KeyPlacement(args.topic, partition_count)
        self._highest_partition = 0
        self._offsets: dict[str, int] = {}

    def check(self, line: bytes, key: bytes | None, partition: int | None) -> None:
        """Check a valid line, whose record goes to `partition`."""
        if not self._lines_left:
            self.finish()
            return
        self._lines_left -= 1
        row = read_json_line(line, is_strict=False) if self._args.json else {}
        is_from_a_topic = isinstance(row.get("offset"), int)
        if not is_from_a_topic:
            self._check_schema()
            return
        if "value_kind" in row:
            self._check_order(f"{row.get('topic')}-{row.get('partition')}", row["offset"])
        if partition is not None:
            self._placement.add(key, partition)
            self._highest_partition = max(self._highest_partition, partition)

    def _check_schema(self) -> None:
        if self._checks_schema and (hint := hint_for_produce(self._client, self._args, self._topic)):
            report(hint)
        self._checks_schema = False

    def _check_order(self, source: str, offset: int) -> None:
        if offset < self._offsets.get(source, offset):
            raise ReversedExport(
                f"offset {offset} of {source} follows {self._offsets[source]}: "
                'remove the field "offset", or export with "oldest first"'
            )
        self._offsets[source] = offset

    def finish(self) -> None:
        """Judge the partitions by the input alone, because a fetch could use up a test's fault rule."""
        placement = self._placement
        if not self._checks_keys or not placement.key_count:
            return
        self._checks_keys = False
        may_have_fewer_partitions = self._highest_partition + 1 < placement.partition_count
        fits_no_partitioner = placement.key_count >= _TELLING_KEYS and not placement.fitting
        if may_have_fewer_partitions or fits_no_partitioner:
            report(
                f"the records keep their partition numbers, so a key may be in two partitions of {self._topic}. "
                "Pass --partitioner auto to place them by key, or --partitioner same to accept that"
            )
