"""One small hand-over to each older release of Kafka, and back."""

import time
from pathlib import Path

import pytest

from compat.clusters.hand_over.scenario import hand_over_scenario
from klamm.client import configs
from klamm.client.blocking import Client
from klamm.handover.releases import first_release
from klamm.server.config.definitions import BROKER, definitions

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn"), pytest.mark.timeout(900)]


@pytest.mark.parametrize(("release", "brokers"), [("4.1", 2), ("4.2", 1), ("4.3", 1)])
def test_to_kafka_and_back(tmp_path: Path, release: str, brokers: int) -> None:
    options = ["--brokers", str(brokers)] * (brokers > 1)
    options += ["--override=group.coordinator.append.linger.ms=-1", "--override=log.remote.copy.lag.ms=5"]
    with hand_over_scenario(tmp_path, "--release-version", release, "--topic", "t:2", *options) as cluster:
        cluster.run("produce", "t", lines="first")
        assert cluster.run("consume", "t", "--group", "g", "--from-beginning", "-n", "1") == "first\n"
        printed = cluster.hand_over("kafka", "--kafka-release", release)
        assert "log.remote.copy.lag.ms stays behind: it needs Kafka 4.4" in printed
        assert ("linger.ms stays behind" in printed) == (release == "4.1")
        with Client(cluster.servers.split(","), time) as client:
            name = str(cluster.nodes[0].node_id)
            known = {entry.name for entry in client.run(configs.describe_configs(configs.BROKER, [name]))[name]}
        public = {key.name for key in definitions(BROKER).values() if not key.internal} - {"config.providers"}
        assert public - known == {name for name in public if (first_release(name, None) or "") > release}
        cluster.run("produce", "t", lines="second")
        cluster.hand_over("klamm")
        assert cluster.run("consume", "t", "--group", "g", "--from-beginning", "--exit") == "second\n"
