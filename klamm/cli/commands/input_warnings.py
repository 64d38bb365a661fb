"""Warns if the input of `klamm produce` lacks its topic's schema, or would spoil the order of a key's records."""

from __future__ import annotations

import argparse
from typing import Final

from klamm.cli.commands.registry_hints import hint_for_produce
from klamm.cli.connecting import report
from klamm.client.blocking import Client
from klamm.client.key_placement import KeyPlacement, find_placement
from klamm.kproto.errors import KafkaError
from klamm.schemas.record_json import read_json_line

_CHECKED_LINES: Final = 1000


class InputWarnings:
    """Looks at the first lines, and prints each warning once."""

    def __init__(self, client: Client, args: argparse.Namespace) -> None:
        self._client = client
        self._args = args
        self._checks_schema = True
        self._topic = args.topic
        self._lines_left = _CHECKED_LINES
        self._checks_keys = args.partition is None and args.partitioner is None
        self._checks_order = True
        self._placement: KeyPlacement | None = None
        self._offsets: dict[str, int] = {}

    def check(self, line: bytes, key: bytes | None, partition: int | None) -> None:
        """Check a valid line, whose record goes to `partition`."""
        if not self._lines_left:
            return
        self._lines_left -= 1
        row = read_json_line(line, is_strict=False) if self._args.json else {}
        is_from_a_topic = isinstance(row.get("offset"), int)
        if not is_from_a_topic:
            self._check_schema()
            return
        if self._checks_order and "value_kind" in row:
            self._check_order(f"{row.get('topic')}-{row.get('partition')}", row["offset"])
        if self._checks_keys and key and partition is not None:
            self._check_key(key, partition)

    def _check_schema(self) -> None:
        if self._checks_schema and (hint := hint_for_produce(self._client, self._args, self._topic)):
            report(hint)
        self._checks_schema = False

    def _check_order(self, source: str, offset: int) -> None:
        if offset < self._offsets.get(source, offset):
            self._checks_order = False
            report(f'newer records of {source} are sent before older ones: export them with "oldest first"')
        self._offsets[source] = offset

    def _check_key(self, key: bytes, partition: int) -> None:
        try:
            if self._placement is None:
                self._placement = self._client.run(find_placement(self._topic))
            warning = self._placement.check(key, partition)
        except KafkaError as error:
            warning = f"the records keep their partitions, which klamm could not check ({error})"
        if warning:
            self._checks_keys = False
            report(f"{warning}. Pass --partitioner auto to place them by key, or --partitioner same to accept that")
