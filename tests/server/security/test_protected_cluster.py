"""Nodes that authenticate to each other, over TLS."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import eventually
from klamm.cli.main import main
from klamm.client.sasl_login import SaslLogin
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.produce import ProduceRequest
from klamm.kproto.record_encoding import Record
from klamm.kproto.records import build_batch
from klamm.log.disk.disk import RealDisk
from klamm.log.disk.memory_disk import MEMORY_DIRECTORY, MemoryDisk
from klamm.presets.certificates import STORE_PASSWORD, certificates
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.node import Node
from tests.server.security.sasl_clients import PLAIN, Client


@pytest.mark.settings("sasl.mechanism.controller.protocol", "sasl.mechanism.inter.broker.protocol")
@pytest.mark.settings("security.inter.broker.protocol", "ssl.endpoint.identification.algorithm")
async def test_nodes_authenticate_to_each_other(tmp_path: Path) -> None:
    files = certificates(tmp_path, "127.0.0.1", "node")
    controller, *clients = (free_port() for _ in range(3))
    users = f'{PLAIN} username="node" password="secret" user_node="secret";'
    shared = {
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@127.0.0.1:{controller}",
        "listener.security.protocol.map": "CONTROLLER:SASL_SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "min.insync.replicas": "2",
        "listener.name.controller.plain.sasl.jaas.config": users,
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": users,
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(files.server),
        "ssl.truststore.type": "PKCS12",
        "ssl.truststore.location": str(files.trust_store),
        "ssl.truststore.password": STORE_PASSWORD,
        "ssl.endpoint.identification.algorithm": "https",
    }
    roles = {
        1: {"process.roles": "controller", "listeners": f"CONTROLLER://127.0.0.1:{controller}"},
        2: {"security.inter.broker.protocol": "SASL_PLAINTEXT"},
        3: {"inter.broker.listener.name": "sasl_plaintext"},
    }
    for node_id, port in zip((2, 3), clients, strict=True):
        roles[node_id] |= {"process.roles": "broker", "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port}"}
    nodes = []
    try:
        for node_id, settings in roles.items():
            own = {**shared, **settings, "node.id": str(node_id), "log.dirs": str(tmp_path / f"data-{node_id}")}
            file = tmp_path / f"{node_id}.properties"
            file.write_text("".join(f"{name}={value}\n" for name, value in own.items()))
            assert main(["format", "--config", str(file), "--cluster-id", "a2xhbW0tY29tcGF0LTAwMQ"]) == 0
            nodes.append(Node(BrokerConfig.load(overrides=own), disk=RealDisk()))
            await nodes[-1].start()
        user = Client(nodes[1], SaslLogin("PLAIN", "node", "secret"))
        topic = CreateTopicsRequest.CreatableTopic(
            name="t", num_partitions=2, replication_factor=2, assignments=[], configs=[]
        )
        (created,) = (await user.ask(CreateTopicsRequest(topics=[topic], timeout_ms=9000))).topics
        assert created.error_code == 0
        async with asyncio.timeout(20):
            while sum(len(list(node.broker.replicas)) for node in nodes[1:]) < 2:
                await asyncio.sleep(0.01)
        data = ProduceRequest.TopicProduceData
        for node in nodes[1:]:  # each follows the partition that the other one leads
            (led,) = node.broker.replicas
            batch = build_batch([Record(0, 1, None, b"value")])
            rows = [data.PartitionProduceData(index=led.index, records=batch)]
            request = ProduceRequest(
                acks=-1, timeout_ms=4000, topic_data=[data(topic_id=created.topic_id, partition_data=rows)]
            )
            (written,) = (await Client(node, SaslLogin("PLAIN", "node", "secret")).ask(request)).responses
            assert written.partition_responses[0].error_code == 0
        with pytest.raises(KafkaError):
            await Client(nodes[1], SaslLogin("PLAIN", "node", "wrong")).ask(CreateTopicsRequest(topics=[]))
    finally:
        for node in reversed(nodes):
            await node.stop()


async def test_the_log_says_why_a_node_is_refused(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    users = f'{PLAIN} username="%s" password="%s" user_node="secret";'
    files, port = certificates(tmp_path, "127.0.0.1", "node"), free_port()
    trusted = {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(files.authority)}
    shared = {
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": f"1@127.0.0.1:{port}",
        "listener.security.protocol.map": "CONTROLLER:SASL_SSL,PLAINTEXT:PLAINTEXT",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(files.server),
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "listener.name.controller.plain.sasl.jaas.config": users % ("node", "secret"),
        "log.dirs": MEMORY_DIRECTORY,
    }
    controller = Node(
        BrokerConfig.load(
            overrides={
                **shared,
                "process.roles": "controller",
                "node.id": "1",
                "listeners": f"CONTROLLER://127.0.0.1:{port}",
            }
        ),
        disk=MemoryDisk(),
    )
    await controller.start()
    try:
        for password, trust, reason in (
            ("secret", trusted, "super.users"),
            ("wrong", trusted, "refuses to authenticate"),
            ("secret", {}, "has no TLS connection"),
        ):
            caplog.clear()
            own = {
                "process.roles": "broker",
                "node.id": "2",
                "listeners": "PLAINTEXT://127.0.0.1:0",
                "listener.name.controller.plain.sasl.jaas.config": users % ("node", password),
            }
            config = BrokerConfig.load(overrides={**shared, **own, **trust})
            start = asyncio.ensure_future(Node(config, disk=MemoryDisk()).start())
            await eventually(lambda: any(record.levelname == "WARNING" for record in caplog.records))
            start.cancel()
            with pytest.raises(asyncio.CancelledError):
                await start
            warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
            assert [reason in warning for warning in warnings] == [True], warnings
    finally:
        await controller.stop()
