"""The smallest hand-over to real Kafka and back, which is short enough for CI."""

import pytest

from compat.clusters.hand_over.scenario import hand_over_scenario

pytestmark = [pytest.mark.needs("java", "mvn"), pytest.mark.timeout(900)]


def test_to_kafka_and_back(tmp_path):
    with hand_over_scenario(tmp_path, "--topic", "t:2") as cluster:
        cluster.run("produce", "t", lines="first")
        assert cluster.run("consume", "t", "--group", "g", "--from-beginning", "-n", "1") == "first\n"
        cluster.hand_over("kafka")
        assert cluster.run("consume", "t", "--from-beginning", "--exit") == "first\n"
        cluster.run("produce", "t", lines="second")
        cluster.hand_over("klamm")
        assert cluster.run("consume", "t", "--group", "g", "--from-beginning", "--exit") == "second\n"
