"""Cases that try invalid values for every topic, group, broker and client metrics setting, with `validate_only`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from compat.kit.differential.cases import case
from compat.kit.differential.cases.configs import APPEND, BROKER, DELETE, GROUP, LOGGER, METRICS, SET, SUBTRACT, TOPIC
from compat.kit.differential.run import Peer, Run
from klamm.kproto.messages.alter_configs import AlterConfigsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
from klamm.server.config.definitions import definitions, is_dynamic
from klamm.server.config.keys import BOOLEAN, DOUBLE, INT, LIST, LONG, SHORT, ConfigKey, Range


def _alter(peer: Peer, kind: int, name: str, settings: Mapping[str, str | None], operation: int = SET) -> None:
    configs = [{"name": key, "config_operation": operation, "value": value} for key, value in settings.items()]
    resources = [{"resource_type": kind, "resource_name": name, "configs": configs}]
    note = f"operation {operation}, {settings}{'' if name else ', no name'}"
    peer.ask(IncrementalAlterConfigsRequest, 1, note, resources=resources, validate_only=True)


def _wrong_values(key: ConfigKey) -> Iterator[str]:
    """Yield values that are likely to be invalid for a setting, such as malformed or out-of-range ones."""
    yield from (" no such ", "")
    if key.type in (SHORT, INT, LONG):
        yield from ("-05", "0", "2147483647", "9" * 19)
    if key.type == DOUBLE:
        yield from ("-1e-9", "20000000")
    if key.type == LIST:
        yield from ("a,,b", "a, a")
    if isinstance(key.valid, Range):
        yield from (str(bound + step) for bound, step in zip(key.valid, (-1, 1), strict=True) if bound is not None)


@case
def of_topics(run: Run) -> None:
    name = run.topic().name
    for key in definitions("topic").values():
        for value in _wrong_values(key):
            _alter(run.client, TOPIC, name, {key.name: value})
    for settings in (
        {"min.compaction.lag.ms": "9", "max.compaction.lag.ms": "8"},
        {"remote.storage.enable": "true"},
        {"cleanup.policy": "compact,burn"},
        {"cleanup.policy": "compact,compact"},
        {"cleanup.policy": "compact,"},
        {"leader.replication.throttled.replicas": "0:1 , 1:1,"},
        {"retention.mss": "1"},
        {"segment.bytes": "1", "retention.ms": "-7", "cleanup.policy": "x"},
        {"segment.bytes": "1", "retention.ms": "x"},
        {"segment.bytes": "1", "no.such": "x"},
    ):
        _alter(run.client, TOPIC, name, settings)
        configs = [{"name": key, "value": value} for key, value in settings.items()]
        topic = {"name": run.new_name(), "num_partitions": 1, "replication_factor": 1, "configs": configs}
        run.ask(CreateTopicsRequest, 7, str(settings), topics=[topic | {"assignments": []}], validate_only=True)


@case
def of_groups(run: Run) -> None:
    name = run.new_name("group")
    for key in definitions("group").values():
        for value in (*_wrong_values(key), *(("5", "150") if key.type == INT else ())):
            _alter(run.client, GROUP, name, {key.name: value})
    for settings in (
        {"errors.deadletterqueue.topic.name": "__own"},
        {"share.auto.offset.reset": "by_duration:-PT1H"},
        {"consumer.session.timeout.ms": "5", "consumer.heartbeat.interval.ms": "6"},
        {"share.session.timeout.ms": "5", "consumer.session.timeout.ms": "6"},
        {"consumer.session.timeout.mss": "5"},
    ):
        _alter(run.client, GROUP, name, settings)


@case
def of_client_metrics(run: Run) -> None:
    name = run.new_name("resource")
    for key in definitions("client-metrics").values():
        for value in _wrong_values(key):
            _alter(run.client, METRICS, name, {key.name: value})
    for value in ("client_id", "client_id=", "no_such=a", "client_id=(", "client_id=a=b", "client_id=a, b"):
        _alter(run.client, METRICS, name, {"match": value})


@case
def of_brokers(run: Run) -> None:
    for key in (*definitions("broker").values(), *definitions("broker-quota").values()):
        if key.name.startswith("klamm."):
            continue
        if not is_dynamic(key.name):
            _alter(run.client, BROKER, "1", {key.name: "1"})
        elif key.type in (BOOLEAN, DOUBLE, INT, LONG, SHORT) or key.valid:
            for value in _wrong_values(key):
                _alter(run.client, BROKER, "1", {key.name: value})
        else:
            _alter(run.client, BROKER, "", {key.name: "no.such"})


@case
def of_brokers_together(run: Run) -> None:
    for name in ("", "1"):
        for settings in (
            {"node.id": "5", "log.dirs": "/a", "auto.create.topics.enable": "false"},
            {"log.retention.ms": "x", "node.id": "5"},
            {"ssl.keystore.type": "JKS", "ssl.key.password": "a secret"},
            {"listener.name.plaintext.ssl.keystore.type": "JKS"},
            {"listener.name.plaintext.max.connections": "x"},
            {"log.local.retention.ms": "9", "log.retention.ms": "8"},
            {"log.local.retention.bytes": "-1", "log.retention.bytes": "8"},
            {"log.remote.copy.lag.ms": "9", "log.retention.ms": "8"},
            {"log.remote.copy.lag.bytes": "9", "log.retention.bytes": "8"},
            {"num.io.threads": "3"},
            {"num.network.threads": "7"},
            {"max.connections.per.ip.overrides": "a b:1"},
            {"cordoned.log.dirs": "/no/such"},
            {"cordoned.log.dirs": "*,/no/such"},
            {"log.retention.ms": None},
            {"log.cleanup.policy": "compact,compact"},
            {"ssl.cipher.suites": "a,a"},
            {"metric.reporters": ","},
            {"log.cleaner.threads": "3"},
            {"max.connections.per.ip.overrides": "a:x"},
            {"max.connections.per.ip.overrides": " a : 1 , b:2 ,, "},
            {"listeners": "a"},
            {"listeners": "OTHER://:1"},
            {"listeners": "PLAINTEXT://:1,"},
            {"listeners": "PLAINTEXT://:1,PLAINTEXT://:2"},
            {"listeners": "PLAINTEXT://:1,CONTROLLER://:1"},
            {"listeners": "PLAINTEXT://:1"},
            {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT"},
            {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:OTHER"},
            {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT , CONTROLLER : PLAINTEXT,, "},
        ):
            _alter(run.client, BROKER, name, settings)
            configs = [{"name": key, "value": value} for key, value in settings.items()]
            resources = [{"resource_type": BROKER, "resource_name": name, "configs": configs}]
            run.ask(AlterConfigsRequest, 2, str(settings), resources=resources, validate_only=True)
        _alter(
            run.client,
            BROKER,
            name,
            {"log.cleaner.min.compaction.lag.ms": "9", "log.cleaner.max.compaction.lag.ms": "8"},
        )
        for operation in (APPEND, SUBTRACT):
            for key in ("log.retention.ms", "no.such"):
                _alter(run.client, BROKER, name, {key: "1"}, operation)


@case
def of_loggers(run: Run) -> None:
    for name in ("", "x", "9"):
        _alter(run.client, LOGGER, name, {"root": "INFO"})
    for operation in (SET, DELETE, APPEND, SUBTRACT):
        for logger in ("root", "no.such"):
            _alter(run.client, LOGGER, "1", {logger: "LOUD"}, operation)


@case
def on_controllers(run: Run) -> None:
    controller = run.controller()
    for name in ("", "1", "x", "-1"):
        for settings in ({"cordoned.log.dirs": "/no/such"}, {"cordoned.log.dirs": "*"}, {"cordoned.log.dirs": ""},
                         {"log.retention.ms": "x"}, {"node.id": "5"}):  # fmt: skip
            _alter(controller, BROKER, name, settings)
        _alter(controller, BROKER, name, {"cordoned.log.dirs": None}, DELETE)
