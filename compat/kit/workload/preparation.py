"""Prepares the load tests: queries which API versions the server supports, and creates the topics."""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Any, Final

from compat.harness.external import ExternalTarget
from compat.kit.guard.client import Client
from compat.kit.workload.connections import Connections, Context, Failure, Topic
from compat.kit.workload.dead_producer import KAFKA_SWEEP_S, SWEEP_SETTING
from compat.kit.workload.schedule import Schedule
from klamm.kproto import errors
from klamm.kproto.apis import APIS
from klamm.kproto.errors import KafkaError, ProtocolError

_BROKER: Final = 4
"""The DescribeConfigs resource type for a broker."""
_PARTITIONS: Final = 3
_REPLICAS_MAX: Final = 3
_LOOKUP_S: Final = 10.0
_NO_ID: Final = bytes(16)
_OLDEST: Final = {
    "Produce": 3, "Fetch": 4, "Metadata": 7, "CreateTopics": 2, "JoinGroup": 2, "SyncGroup": 1, "Heartbeat": 1,
    "LeaveGroup": 1,
}  # fmt: skip
"""For each API, the oldest version that the workload may fall back to if test cases found bugs in newer versions."""


def context_of(target: ExternalTarget, schedule: Schedule, faulty: Collection[tuple[str, int]]) -> Context:
    """Query the server's API versions and transaction settings, and return them as a `Context`.

    Where possible, each version range is capped so that clients avoid the (API, version) pairs in `faulty`.
    """
    with Client(target.server, timeout_s=min(schedule.timeout_s, _LOOKUP_S)) as client:
        served = ((APIS[key], low, high) for key, (low, high) in client.versions().items() if key in APIS)
        ranges = {api.name: (max(low, api.low), min(high, api.high)) for api, low, high in served}
        versions = {name: (low, high) for name, (low, high) in ranges.items() if low <= high}
        level, sweep_s = _transaction_version(client), _sweep_s(client, target.server.home)
    for api in _OLDEST.keys() & versions.keys():
        low, high = versions[api]
        sound = [each for each in range(max(low, _OLDEST[api]), high + 1) if (api, each) not in faulty]
        if api == "CreateTopics":
            sound = [each for each in sound if each <= target.topics.version]
        versions[api] = low, max(sound, default=high)
    needs = (("Produce", 12), ("EndTxn", 5), ("TxnOffsetCommit", 5))
    is_second = level >= 2 and all(versions.get(api, (0, -1))[1] >= version for api, version in needs)
    return Context(target.server, versions, schedule, is_second, sweep_s)


def _transaction_version(client: Client) -> int:
    with suppress(OSError, ProtocolError, KafkaError):
        response = client.call("ApiVersions", 3, client_software_name="klamm", client_software_version="1")
        return next(
            (row.max_version_level for row in response.finalized_features if row.name == "transaction.version"), 0
        )
    client.close()
    return 0


def _sweep_s(client: Client, broker: int) -> float:
    resource = {"resource_type": _BROKER, "resource_name": str(broker), "configuration_keys": [SWEEP_SETTING]}
    with suppress(OSError, ProtocolError, KafkaError, IndexError, TypeError, ValueError):
        rows = client.call("DescribeConfigs", resources=[resource]).results[0].configs
        return next((int(row.value) / 1000 for row in rows if row.name == SWEEP_SETTING), KAFKA_SWEEP_S)
    return KAFKA_SWEEP_S


def create_topics(target: ExternalTarget, context: Context, names: Sequence[str]) -> list[Topic]:
    """Create topics whose partitions are spread over the brokers, and wait for their leaders. Raises Failure."""
    connections = Connections(context, "setup", Topic(names[0], _NO_ID, 0))
    try:
        if target.topics.auto_created_partitions:
            rows = [{"name": name} for name in names]
            connections.receive(connections.send(context.server.home, "Metadata", topics=rows))
        else:
            _create(target, context, connections, names)
    finally:
        connections.cut()
    return await_leaders(context, names)


def _create(target: ExternalTarget, context: Context, connections: Connections, names: Sequence[str]) -> None:
    server, setup = context.server, target.topics
    setup.pinned_for_old_records.clear()
    # The server's own minimum of in-sync replicas is part of what is tested.
    replicated = {key: value for key, value in setup.pinned.items() if key != "min.insync.replicas"}
    configs = [{"name": key, "value": value} for key, value in replicated.items()]

    def create(fields: dict[str, Any]) -> None:
        broker = server.controller if server.controller in server.brokers else server.home
        rows = [{"name": name, **fields} for name in names]
        connections.call(broker, "CreateTopics", expected=[errors.TOPIC_ALREADY_EXISTS], topics=rows, timeout_ms=30_000)

    if (replicas := min(len(server.brokers), _REPLICAS_MAX)) > 1:
        with suppress(Failure):
            create({"num_partitions": _PARTITIONS, "replication_factor": replicas, "configs": configs})
            setup.pinned = replicated
            return
    connections.retrying(lambda: create(setup.fields(_PARTITIONS, {})))


def await_leaders(context: Context, names: Sequence[str]) -> list[Topic]:
    """Wait until each partition of the topics has a leader. Raises Failure after the timeout."""
    topics, deadline_s = [], time.monotonic() + context.schedule.timeout_s
    for name in names:
        connections = Connections(context, "setup", Topic(name, _NO_ID, 0))
        try:
            while not (topic := _with_leaders(connections, name, is_last_try=time.monotonic() > deadline_s)):
                time.sleep(0.05)
        finally:
            connections.cut()
        topics.append(topic)
    return topics


def _with_leaders(connections: Connections, name: str, *, is_last_try: bool) -> Topic | None:
    try:
        row = connections.describe()
        if not row.partitions or any(each.leader_id < 0 for each in row.partitions):
            raise Failure("Metadata", errors.LEADER_NOT_AVAILABLE)
    except Failure as failure:
        if is_last_try or not failure.is_retriable:
            raise
        return None
    return Topic(name, bytes(row.topic_id), min(len(row.partitions), _PARTITIONS))
