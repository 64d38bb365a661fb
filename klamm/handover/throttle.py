"""Throttles a hand-over with Kafka's replication quotas on the moving topics.

A marker in the cluster-wide configs records that this command set the throttle, so that a later run can remove it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from klamm.client import configs
from klamm.client.operation import Operation
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError

MARK: Final = "klamm.throttled"
RATES: Final = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
REPLICAS: Final = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")


def set_rate(bytes_per_s: int) -> Operation[None]:
    """Set the leader and follower replication rate of all brokers."""
    yield from configs.alter_configs(configs.BROKER, "", [(MARK, "true"), *((key, str(bytes_per_s)) for key in RATES)])


def apply_to(topics: Iterable[str]) -> Operation[None]:
    yield from _set_replicas(topics, "*")


def remove(topics: Iterable[str], applied: Collection[str]) -> Operation[None]:
    """Remove the throttle from the brokers and from all throttled topics.

    `applied` has the topics that this run has throttled. They are always included, because the broker's metadata may
    not show their throttle yet.
    """
    yield from _set_replicas(sorted({*applied, *(yield from throttled_topics(topics))}), None)
    yield from configs.alter_configs(configs.BROKER, "", [(key, None) for key in (MARK, *RATES)])


def throttled_topics(topics: Iterable[str]) -> Operation[list[str]]:
    described: Mapping[str, list[configs.Setting]] = yield from configs.describe_configs(
        configs.TOPIC, topics, keys=REPLICAS
    )
    return [name for name, rows in described.items() if any(row.value for row in rows)]


def _set_replicas(topics: Iterable[str], value: str | None) -> Operation[None]:
    for name in topics:
        try:
            yield from configs.alter_configs(configs.TOPIC, name, [(key, value) for key in REPLICAS])
        except KafkaError as error:
            if error.code != errors.UNKNOWN_TOPIC_OR_PARTITION:  # deleted meanwhile
                raise
