"""The routes that modify topics and groups. `cluster` is always a client that acts as the requesting user."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from klamm.client import groups, topics
from klamm.client.configs import TOPIC, alter_configs
from klamm.client.offsets import Position
from klamm.client.operation import Backoff, Operation
from klamm.console.errors import ConsoleError, require_complete, with_gaps
from klamm.console.groups import existing
from klamm.console.parameters import time_of
from klamm.findings import Kind
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.metadata.image.image import TOPIC_RESOURCE
from klamm.system.humanize import counted

if TYPE_CHECKING:
    from klamm.console.cluster import Cluster
    from klamm.console.parameters import Parameters
    from klamm.runtime.steps import Work

Json = dict[str, Any]


def create_topic(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Create a topic, and wait until its partitions have leaders."""
    parameters.refuse_unknown(["name", "partitions", "replicas", "settings"])
    settings, name = _settings(parameters), parameters.text("name")
    partitions, replicas = parameters.number("partitions", -1, -1), parameters.number("replicas", -1, -1)
    return (yield from _create(cluster, name, partitions, replicas, settings))


def _create(
    cluster: Cluster, name: str, partitions: int, replicas: int, settings: Mapping[str, str | None]
) -> Work[Json]:
    creation = topics.create_topic(name, partitions=partitions, replication_factor=replicas, config=settings.items())
    yield from cluster.run(creation)
    if not (yield from cluster.run(topics.await_topics([name]))):
        raise ConsoleError(504, f"{name} is created, but has no leaders yet")
    return {"name": name}


def delete_topic(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    parameters.refuse_unknown(["name"])
    name = cluster.topic(parameters.text("name")).name
    topic_id = cluster.topic(name).topic_id
    yield from cluster.run(topics.delete_topics([name]))
    # Wait for the topic id to disappear, not the name: a client may auto-create the topic again immediately.
    if not (yield from cluster.run(_until(lambda: topic_id not in cluster.image.topics.by_id))):
        raise ConsoleError(504, f"{name} is deleted, but this broker still has it")
    return {"name": name}


def _until(condition: Callable[[], bool]) -> Operation[bool]:
    """Wait until this broker's metadata shows a change, so that the next request does not get the old state."""
    backoff = Backoff()
    while not condition():
        if not (yield backoff):
            return False
    return True


def recreate_topic(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Delete a topic, and create it again with the same partition count and configs."""
    parameters.refuse_unknown(["name"])
    topic = cluster.topic(parameters.text("name"))
    settings = dict(cluster.image.config(TOPIC_RESOURCE, topic.name))
    replicas = max(len(partition.replicas) for partition in topic.partitions.values())
    yield from delete_topic(cluster, parameters)
    try:
        return (yield from _create(cluster, topic.name, len(topic.partitions), replicas, settings))
    except KafkaError as error:
        if error.code != errors.TOPIC_ALREADY_EXISTS:
            raise
    return (yield from _adopt(cluster, topic.name, len(topic.partitions), replicas, settings))


def _adopt(cluster: Cluster, name: str, partitions: int, replicas: int, settings: Mapping[str, str]) -> Work[Json]:
    """Give the old partition count and configs to a topic that a running client has auto-created in between.

    It is not deleted again, because it may already have records that the client has been told are stored.
    """
    yield from cluster.run(alter_configs(TOPIC, name, settings.items()))
    yield from cluster.run(topics.await_topics([name]))
    if len(cluster.topic(name).partitions) < partitions:
        yield from cluster.run(topics.add_partitions(name, partitions))
        yield from cluster.run(topics.await_topics([name], partitions=partitions))
    found = cluster.topic(name).partitions
    if (len(found), len(found[0].replicas)) != (partitions, replicas):
        raise ConsoleError(
            409,
            f"a client has created {name} again first, with {counted(len(found), 'partition')} and "
            f"{counted(len(found[0].replicas), 'replica')} instead of {partitions} and {replicas}. It has its old "
            "settings. To change the rest, stop the client, delete the topic and create it",
        )
    return {"name": name}


def add_partitions(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    parameters.refuse_unknown(["name", "partitions"])
    name = cluster.topic(parameters.text("name")).name
    yield from cluster.run(topics.add_partitions(name, parameters.number("partitions", low=1)))
    return {"name": name}


def configure_topic(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Alter a topic's configs. A null value removes the topic's override."""
    parameters.refuse_unknown(["name", "settings"])
    name = cluster.topic(parameters.text("name")).name
    settings, before = _settings(parameters), dict(cluster.image.config(TOPIC_RESOURCE, name))
    yield from cluster.run(alter_configs(TOPIC, name, settings.items()))

    def is_shown() -> bool:  # the controller may store a list in another spelling
        now = dict(cluster.image.config(TOPIC_RESOURCE, name))
        return now != before or all(now.get(key) == value for key, value in settings.items())

    yield from cluster.run(_until(is_shown))
    return {"name": name}


def empty_topic(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    parameters.refuse_unknown(["name"])
    name = cluster.topic(parameters.text("name")).name
    yield from cluster.run(topics.empty_topic(name))
    return {"name": name}


def _settings(parameters: Parameters) -> dict[str, str | None]:
    settings = parameters.get("settings") or {}
    if not isinstance(settings, dict) or not all(isinstance(value, str | None) for value in settings.values()):
        raise ConsoleError(400, "settings must be an object with strings as values")
    return settings


def reset_offsets(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Reset a group's offsets in a topic, creating the group if necessary. With `preview`, this is a dry run.

    `previewed` has the offsets that a dry run has found, by partition. The reset is refused if they have changed.
    """
    parameters.refuse_unknown(["group", "topic", "partitions", "to", "preview", "previewed", "allow"])
    allowed, previewed, gaps = parameters.allowed([Kind.INCOMPLETE]), parameters.get("previewed"), list[str]()
    group_id, indexes = parameters.text("group"), parameters.numbers("partitions") or ()
    topic = cluster.topic(parameters.text("topic"), *indexes)
    partitions = [(topic.name, index) for index in indexes or sorted(topic.partitions)]
    position, now_ms = _position(parameters.text("to")), cluster.broker.kafka_clock.time_ms()
    try:
        seek = yield from cluster.warning_to(gaps.append).run(groups.plan_seek(group_id, partitions, position, now_ms))
    except ValueError as error:
        raise ConsoleError(400, str(error)) from None
    rows = [
        {"topic": name, "partition": index, "before": seek.before.get((name, index)), "after": offset}
        for (name, index), offset in seek.after.items()
    ]
    result = require_complete(with_gaps({"group": group_id, "offsets": rows, "warnings": seek.warnings}, gaps), allowed)
    if previewed not in (None, {str(row["partition"]): row["before"] for row in rows}):
        raise ConsoleError(
            409, "the group's offsets have changed since the preview, so nothing was reset: check it again"
        )
    if not parameters.flag("preview"):
        yield from cluster.run(groups.set_offsets(group_id, seek.group_type, seek.after))
    return result


def _position(to: str) -> Position:
    name, _, text = to.partition(":")
    if to in ("earliest", "latest"):
        return Position("earliest" if to == "earliest" else "latest")
    if name == "time":
        return Position("time", time_of(text))
    if name not in ("offset", "by") or not text.removeprefix("-").isdecimal() or len(text) > 19:
        raise ConsoleError(400, f"{to!r} is not a position: use earliest, latest, offset:N, time:T or by:N")
    return Position("shift" if name == "by" else "offset", int(text))


def forget_topic(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    """Delete the offsets of a group in one topic."""
    parameters.refuse_unknown(["group", "topic"])
    group = yield from existing(cluster, parameters.text("group"))
    yield from cluster.run(groups.forget_topic(group, parameters.text("topic")))
    return {"group": group.group_id}


def delete_group(cluster: Cluster, parameters: Parameters) -> Work[Json]:
    parameters.refuse_unknown(["group"])
    yield from cluster.run(groups.delete_group(parameters.text("group")))
    return {"group": parameters.text("group")}
