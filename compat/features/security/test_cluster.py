"""Tests that no records are lost when the nodes of a cluster with TLS and password authentication are killed.

All three nodes are klamm, or one of them is real Kafka.
"""

from __future__ import annotations

import random
import socket
import ssl
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import Consumer, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from compat.harness import kafka_cluster
from compat.harness.cluster import NodeTarget
from compat.harness.klamm_cluster import KlammCluster
from klamm.presets.certificates import STORE_PASSWORD, CertificateFiles, certificates

API_VERSIONS = bytes.fromhex("0000000a 0012 0000 00000001 ffff".replace(" ", ""))
LOGIN = (
    'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret"'
    ' user_admin="secret";'
)


def settings(files: CertificateFiles) -> dict[str, str]:
    return {
        "listener.security.protocol.map": "PLAINTEXT:SASL_SSL,CONTROLLER:SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.plaintext.plain.sasl.jaas.config": LOGIN,
        "listener.name.controller.plain.sasl.jaas.config": LOGIN,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(files.server),
        "ssl.truststore.type": "PKCS12",
        "ssl.truststore.location": str(files.trust_store),
        "ssl.truststore.password": STORE_PASSWORD,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "default.replication.factor": "3",
        "min.insync.replicas": "2",
        "offsets.topic.replication.factor": "3",
        "broker.session.timeout.ms": "3000",
        "broker.heartbeat.interval.ms": "300",
    }


def answers(files: CertificateFiles) -> Callable[..., bool]:
    """In place of `answers_api_versions`: over TLS."""
    context = ssl.create_default_context(cafile=str(files.authority))

    def ask(port: int, timeout_s: float = 5.0, host: str = "127.0.0.1") -> bool:
        try:
            with (
                socket.create_connection((host, port), timeout_s) as plain,
                context.wrap_socket(plain, server_hostname=host) as connection,
            ):
                connection.sendall(API_VERSIONS)
                return bool(connection.recv(4))
        except OSError:
            return False

    return ask


class Load:
    """Writes numbers to a partition, one after another."""

    def __init__(self, client: dict[str, Any]) -> None:
        self._producer = Producer({**client, "acks": "all", "enable.idempotence": "true", "linger.ms": "5"})
        self._stop = threading.Event()
        self.acknowledged: list[int] = []
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        number = 0
        while not self._stop.is_set():
            self._producer.produce("t", b"%d" % number, partition=0, on_delivery=self._delivered)
            self._producer.poll(0.002)
            number += 1

    def _delivered(self, error: object, message: Message) -> None:
        if error is None:
            self.acknowledged.append(int(message.value() or b""))

    def stop(self) -> None:
        self._stop.set()
        self._thread.join()
        assert self._producer.flush(60) == 0


def read_all(client: dict[str, Any]) -> list[int]:
    consumer = Consumer({**client, "group.id": "reader", "enable.partition.eof": "true"})
    consumer.assign([TopicPartition("t", 0, 0)])
    found: list[int] = []
    while (message := consumer.poll(30)) is not None and message.error() is None:
        found.append(int(message.value() or b""))
    consumer.close()
    return found


@pytest.mark.needs("java", "mvn")
@pytest.mark.parametrize(
    ("is_mixed", "kills_per_node"),
    [
        (False, 1),
        pytest.param(False, 3, marks=pytest.mark.only_in_all("the first case kills each node once")),
        pytest.param(True, 3, marks=pytest.mark.not_in_ci("starts real Kafka")),
    ],
)
def test_acknowledged_records_survive_kills(
    is_mixed: bool, kills_per_node: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = certificates(tmp_path / "certificates", "127.0.0.1", "admin")
    monkeypatch.setattr("compat.harness.cluster.answers_api_versions", answers(files))
    cluster = KlammCluster(2 if is_mixed else 3, settings(files), tmp_path / "klamm", controllers=1)
    nodes: dict[int, NodeTarget] = {node.node_id: node for node in cluster.brokers}
    if is_mixed:
        (controller,) = cluster.controllers
        nodes[3] = kafka_cluster.new_broker(3, tmp_path / "kafka", controller.quorum_address, settings(files))
    draw = random.Random(17)
    victims = [*nodes.values()] * kills_per_node
    draw.shuffle(victims)
    try:
        cluster.start()
        if is_mixed:
            nodes[3].start()
        client: dict[str, Any] = {
            "bootstrap.servers": ",".join(node.bootstrap for node in nodes.values()),
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(files.authority),
            "sasl.mechanism": "PLAIN",
            "sasl.username": "admin",
            "sasl.password": "secret",
            "log_level": "0",
        }
        admin = AdminClient(client)
        (created,) = admin.create_topics([NewTopic("t", 1, 3)]).values()
        created.result(30)
        load = Load(client)
        for killed in victims:
            time.sleep(draw.uniform(0.5, 1.5))
            killed.kill()
            time.sleep(draw.uniform(0, 1))
            killed.start()
            before = len(load.acknowledged)
            deadline = time.monotonic() + 60
            while len(load.acknowledged) < before + 20:  # the cluster works again
                assert time.monotonic() < deadline
                time.sleep(0.05)
        load.stop()
        assert read_all(client) == load.acknowledged
        assert len(load.acknowledged) > len(victims) * 20
    finally:
        for node in [*nodes.values(), *cluster.controllers]:
            node.kill()
