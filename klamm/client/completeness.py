"""Says what a result leaves out.

An operation either returns a complete result, raises KafkaError, or yields `Incomplete` with the facts. This module
words those warnings, and finds the gaps that no response mentions: Metadata omits a broker that is down, and no broker
lists the groups of an offline partition.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from klamm.client.operation import (
    ANY_BROKER,
    FindLeaders,
    Incomplete,
    Notice,
    Operation,
    Send,
    WantsWarnings,
    unobserved,
)
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.request import TopicPartition

_NAMED_MAX: Final = 10


def partition_names(partitions: Iterable[TopicPartition]) -> str:
    """Format partitions for a message, such as "orders-0, orders-1"."""
    names = [f"{topic}-{index}" for topic, index in sorted(partitions)]
    return ", ".join(names[:_NAMED_MAX]) + (f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else "")


def unread_text(what: str, failures: Mapping[TopicPartition, KafkaError]) -> str:
    """Say that `what`, such as "the records", cannot be read in some partitions. The first one gives the reason."""
    return f"{what} in {partition_names(failures)} cannot be read ({failures[min(failures)]})"


def warn_of_unread(what: str, failures: Mapping[TopicPartition, KafkaError]) -> Operation[None]:
    if failures:
        yield Incomplete(unread_text(what, failures))


def warn_of_down_brokers() -> Operation[None]:
    """Warn that a result with a part for each broker lacks the brokers that are down."""
    if (yield WantsWarnings()) and (down := (yield from _down_brokers())):
        yield Incomplete(f"{_are_down(down)}, and left out")


def warn_if_down(broker_id: int) -> Operation[None]:
    """Warn that a broker that the metadata does not list exists, but is down."""
    if (yield WantsWarnings()) and broker_id in (yield from _down_brokers()):
        yield Incomplete(f"{_are_down([broker_id])}, and left out")


def warn_of_offline_coordinators(topic: str, consequence: str) -> Operation[None]:
    """Warn of `consequence` if a partition of the coordinators' topic has no leader, or may have none."""
    if not (yield WantsWarnings()):
        return
    try:
        gap = yield from unobserved(_offline_coordinators(topic, consequence))
    except KafkaError:  # a warning is not worth a failure, for example at the broker's connection limit
        return
    if gap is not None:
        yield gap


def _offline_coordinators(name: str, consequence: str) -> Operation[Incomplete | Notice | None]:
    topic = (yield FindLeaders([name]))[name]
    if not isinstance(topic, KafkaError):
        if offline_count := sum(leader < 0 for leader in topic.leaders.values()):
            return Incomplete(f"{consequence}, because {offline_count} of the partitions of {name} have no leader")
        return None
    # Ordinary users may not describe internal topics, but everybody may ask which brokers are down. That is no
    # evidence of a gap, because other brokers usually take over.
    if topic.code == errors.TOPIC_AUTHORIZATION_FAILED and (down := (yield from _down_brokers())):
        reason = f"{_are_down(down)}, and this user may not check whether all partitions of {name} have a leader"
        return Notice(f"{consequence}, because {reason}")
    return None


def _down_brokers() -> Operation[list[int]]:
    """Return the ids of the fenced brokers. The result is empty before Kafka 4.0, which does not tell (KIP-1073)."""
    from klamm.kproto.messages.describe_cluster import DescribeClusterRequest

    request = DescribeClusterRequest(include_cluster_authorized_operations=False, include_fenced_brokers=True)
    try:
        response = yield Send(ANY_BROKER, request)
    except KafkaError:
        return []
    return sorted(row.broker_id for row in response.brokers if row.is_fenced)


def _are_down(broker_ids: list[int]) -> str:
    names = ", ".join(map(str, broker_ids))
    return f"broker {names} is down" if len(broker_ids) == 1 else f"brokers {names} are down"
