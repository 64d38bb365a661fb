"""Refuses a line that cannot fit into a record, before `klamm produce` has read all of it into memory."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cache
from typing import Final

from klamm.client.blocking import Client
from klamm.client.configs import BROKER, TOPIC, describe_configs
from klamm.kproto.errors import KafkaError
from klamm.record_tools.number_sets import NumberSet

_LONG_BYTES: Final = 8 << 20
"""A shorter line needs little memory, so the broker can judge it, and no lookup is needed."""


def batch_bytes_max(client: Client, topic: str | None) -> int | None:
    """Return the topic's `max.message.bytes`, the default if `topic` is None, or None if the broker does not tell."""
    kind, name, key = TOPIC, topic, "max.message.bytes"
    try:
        if name is None:
            kind, name, key = BROKER, str(client.metadata().brokers[0].node_id), "message.max.bytes"
        rows = client.run(describe_configs(kind, [name], keys=[key])).get(name, ())
    except KafkaError:
        return None
    return next((int(row.value) for row in rows if row.value), None)


def refuse_long_lines(
    chunks: Iterable[bytes], wanted: NumberSet, find_limit: Callable[[], int | None]
) -> Iterator[bytes]:
    """Pass the chunks on, and raise ValueError once an unfinished line that is `wanted` exceeds the limit."""
    find_limit = cache(find_limit)
    number, line_bytes = 1, 0
    for chunk in chunks:
        yield chunk
        if ends := chunk.count(b"\n"):
            number, line_bytes = number + ends, len(chunk) - chunk.rindex(b"\n") - 1
        else:
            line_bytes += len(chunk)
        if line_bytes > _LONG_BYTES and number in wanted and (limit := find_limit()) and line_bytes > limit:
            raise ValueError(
                f"line {number} is longer than the limit of {limit:,} bytes: raise the topic's max.message.bytes, "
                "or pass --compression"
            )
