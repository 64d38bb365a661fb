"""Creates the missing topic of a write, as a producer's first request would."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from klamm.client.configs import BROKER, describe_configs
from klamm.client.operation import Operation
from klamm.client.routing import NoSuchPartition, find_topic
from klamm.kproto.errors import KafkaError
from klamm.tuples import NamedTuple

_RETENTION_UNITS_MS: Final = {"log.retention.ms": 1, "log.retention.minutes": 60_000, "log.retention.hours": 3_600_000}
"""The first of these that is set counts."""


class TopicDefaults(NamedTuple):
    """What a broker gives a topic that it creates. None means that the user may not see it."""

    partition_count: int | None = None
    retention_ms: int | None = None


def topic_defaults(name: str, broker_id: int) -> Operation[TopicDefaults]:
    """Raises NoSuchPartition if the broker creates no topics, because waiting for one would retry until the timeout."""
    settings = {}
    with suppress(KafkaError):  # the user may lack the permission to read broker configs
        described = yield from describe_configs(BROKER, [str(broker_id)])
        settings = {row.name: row.value for row in described[str(broker_id)] if row.value}
    if settings.get("auto.create.topics.enable") == "false":
        raise NoSuchPartition(name)
    retentions_ms = (int(settings[key]) * unit for key, unit in _RETENTION_UNITS_MS.items() if key in settings)
    count = settings.get("num.partitions")
    return TopicDefaults(int(count) if count else None, next(retentions_ms, None))


def create_missing(name: str, settings: Mapping[str, str]) -> Operation[int]:
    """Create a topic, with `settings` if the broker lets the user, and return its partition count."""
    if settings:
        from klamm.client.topics import create_topic  # imported late: few writes need it

        with suppress(KafkaError):  # such as a policy, or a topic that exists by now
            yield from create_topic(name, config=settings.items())
    return len((yield from find_topic(name, is_creating=True)).leaders)
