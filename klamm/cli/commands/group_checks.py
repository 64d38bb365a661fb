"""What `klamm consume --group` checks before it joins, because a commit cannot be taken back."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Final

from klamm.cli.commands.filtering import selection_of
from klamm.cli.commands.parts import now_ms
from klamm.client.group_starts import find_group_starts
from klamm.client.offsets import log_ranges
from klamm.client.reading import Reader
from klamm.client.routing import partitions_of

if TYPE_CHECKING:
    from klamm.cli.commands.filtering import SchemaSource
    from klamm.client.blocking import Client
    from klamm.client.offsets import Position
    from klamm.kproto.request import TopicPartition

_CLEARING_RECORDS: Final = 1000
"""A trial ends once this many records have shown no mistake. A refusal rests on all records."""
_WAIT_MS: Final = 100


def check_group(client: Client, args: argparse.Namespace, start: Position, source: SchemaSource | None) -> bool:
    """Refuse a position without effect, and a mistaken filter. Returns whether there were records to judge it by."""
    with client.for_lookups(args.timeout, args.timeout) as own:
        partitions = own.run(partitions_of(args.topics))
        starts = own.run(find_group_starts(args.group, partitions, start, now_ms())).offsets
        return bool(args.filter) and _try_filter(own, args, starts, source)


def _try_filter(
    client: Client, args: argparse.Namespace, starts: dict[TopicPartition, int], source: SchemaSource | None
) -> bool:
    # These import asyncio, which is only needed with a filter.
    from klamm.record_tools.selection import EARLIER_OFFSETS
    from klamm.runtime.steps import run_to_completion

    is_committed = args.isolation_level == "read_committed"
    ranges = client.run(log_ranges(starts, is_committed=is_committed))
    positions = {each: max(starts[each] - EARLIER_OFFSETS, first) for each, (first, _) in ranges.items()}
    reader = Reader(positions, {each: end for each, (_, end) in ranges.items()}, is_committed=is_committed)
    selection = selection_of(args.filter, source)
    count = 0
    while not reader.is_done and (count < _CLEARING_RECORDS or selection.verdict(is_done=False)[0]):
        records = client.run(reader.read(_WAIT_MS))
        run_to_completion(selection.matching(records))
        count += len(records)
    mistakes, _ = selection.verdict(is_done=reader.is_done)
    args.allow.enforce(mistakes)
    return count > 0
