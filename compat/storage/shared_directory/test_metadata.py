"""klamm's metadata and a real Kafka node take turns on one data directory.

klamm is a `MetadataNode` without a server, so that every difference is one of `__cluster_metadata`.
"""

from __future__ import annotations

import asyncio
import re
from pathlib import Path

import pytest

from compat.clients.java.tools import Tools
from compat.harness.connection import await_leaders, create_topic
from compat.harness.targets import KafkaTarget
from klamm.client.channel import Channels
from klamm.kproto import errors
from klamm.kproto.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from klamm.log.dirs.log_dirs import LogDirs
from klamm.log.disk.disk import RealDisk
from klamm.metadata.image.cluster import Endpoint
from klamm.metadata.image.image import MetadataImage
from klamm.metadata.node_metadata import MetadataNode
from klamm.metadata.node_start import MetadataSettings
from klamm.metadata.raft.voters import VoterEndpoint
from klamm.metadata.storage_format import FormatOptions, open_storage
from klamm.runtime.clock import SystemClock
from klamm.runtime.entropy import SystemEntropy
from klamm.runtime.io_thread import ThreadIo
from klamm.runtime.network import TcpNetwork
from klamm.runtime.reply import Reply
from klamm.runtime.runtime import Runtime
from klamm.server.broker_lifecycle import BrokerLifecycle
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.config_rules import ServerConfigRules
from klamm.server.network.controller_channel import ControllerChannel

pytestmark = pytest.mark.needs("java", "mvn")
Creatable = CreateTopicsRequest.CreatableTopic


class KafkaOnOurs(KafkaTarget):
    """A real node on a directory that klamm has formatted. It snapshots its metadata often."""

    def __init__(self, directory: Path) -> None:
        super().__init__(
            {"metadata.log.max.record.bytes.between.snapshots": "2500"}, directory=directory, is_formatted=True
        )
        voter = self.properties["controller.quorum.bootstrap.servers"]
        host, _, port = voter.rpartition(":")
        self.controller = Endpoint("CONTROLLER", host, int(port))

    def topics(self) -> set[str]:
        """The topics, once the running node leads all their partitions."""
        topics = await_leaders(self.bootstrap)
        assert all((row.leader_id, row.isr) == (1, [1]) for topic in topics.values() for row in topic.partitions)
        return set(topics)

    def create(self, name: str) -> None:
        create_topic(self.bootstrap, name, 2)


async def live(kafka: KafkaOnOurs, create: str, *, kill: bool = False) -> MetadataImage:
    """Run klamm's metadata on that directory and create a topic. Returns the last image."""
    loop = asyncio.get_running_loop()
    clock, entropy, post = SystemClock(loop), SystemEntropy(), loop.call_soon_threadsafe
    log_dirs = LogDirs(
        [str(kafka.data_dir)],
        disk=RealDisk(),
        runtime=Runtime(clock),
        entropy=entropy,
        writer=ThreadIo("writer", post),
        flusher=ThreadIo("flusher", post),
    )
    controller = VoterEndpoint(kafka.controller.name, kafka.controller.host, kafka.controller.port)
    storage = open_storage(log_dirs, FormatOptions(1, controller_endpoints=(controller,)))
    log_dirs.load()
    config = BrokerConfig.load(overrides={"node.id": "1", "log.dirs": str(kafka.data_dir)})
    settings = MetadataSettings(controller_endpoints=(kafka.controller,))
    channels = Channels(TcpNetwork(), clock)
    node = MetadataNode(storage, settings, log_dirs, ServerConfigRules(config), entropy, channels)
    broker = BrokerLifecycle(
        ControllerChannel(node, lambda request, _: node.submit(request), channels, "1", 30_000),
        node,
        log_dirs,
        clock,
        entropy,
        heartbeat_ms=2000,
        session_ms=9000,
        registration_timeout_ms=60_000,
    )
    await node.start()
    await broker.register([Endpoint("PLAINTEXT", "127.0.0.1", kafka.port)])
    await broker.unfence()
    topic = Creatable(name=create, num_partitions=2, replication_factor=1, assignments=[], configs=[])
    response = node.submit(CreateTopicsRequest(topics=[topic], timeout_ms=1000))
    result = await response.future() if isinstance(response, Reply) else response
    assert isinstance(result, CreateTopicsResponse)
    assert result.topics[0].error_code == errors.NONE
    image = node.image
    if kill:
        broker.close()
        node.close()
        log_dirs.writer.close()
        log_dirs.flusher.close()
        for directory in log_dirs.directories:
            directory.release()
    else:
        node.snapshots.write(node.image)
        await broker.controlled_shutdown()
        node.close()
        log_dirs.close(broker.broker_epoch)
    return image


_EXPECTED_ERRORS = "|".join(
    (
        # A controller can send its registration before it is active itself, and then sends it again.
        r"\[ControllerApis .*apiKey=CONTROLLER_REGISTRATION.*\n.*NotControllerException",
        # The controller on a slow machine.
        r"\[QuorumController .* Exceptionally slow controller event",
        r"\[QuorumController .* controller event queue overloaded",
    )
)


@pytest.mark.not_in_ci("starts real Kafka")
def test_in_turns(tmp_path: Path) -> None:
    kafka = KafkaOnOurs(tmp_path)
    known: set[str] = set()
    try:
        for turn, kill in enumerate((False, True, False, True)):
            image = asyncio.run(live(kafka, f"ours{turn}", kill=kill))
            known.add(f"ours{turn}")
            assert set(image.topics.by_name) == known
            assert {p.leader for t in image.topics.by_id.values() for p in t.partitions.values()} == {1}
            kafka.start()
            kafka.create(f"kafka{turn}")
            known.add(f"kafka{turn}")
            assert kafka.topics() == known
            if kill:
                kafka.kill()
            else:
                kafka.stop()
    finally:
        kafka.kill()
    output = kafka.log_file.read_text(errors="replace")
    assert re.findall(rf" (?:ERROR|FATAL) (?!{_EXPECTED_ERRORS}).*", output) == []
    assert "Loading snapshot" in output, "no turn began with a snapshot"


def test_dump_log_reads_what_we_write(tools: Tools, tmp_path: Path) -> None:
    kafka = KafkaOnOurs(tmp_path)
    asyncio.run(live(kafka, "a"))
    directory = kafka.data_dir / "__cluster_metadata-0"
    files = [*directory.glob("*.checkpoint"), *directory.glob("*.log")]
    assert len(files) == 3
    for file in files:
        dump = tools.run("kafka-dump-log", "--cluster-metadata-decoder", "--files", file)
        assert dump.status == 0, dump.err
        output = dump.out
        batches = [line for line in output.splitlines() if line.startswith("baseOffset:")]
        assert batches and all("isvalid: true" in line for line in batches), output
    for word in ("LeaderChange", "KRaftVoters", "BEGIN_TRANSACTION_RECORD", "REGISTER_BROKER_RECORD", '"name":"a"'):
        assert word in output
