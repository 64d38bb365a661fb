"""Tests that a hand-over preserves the effects of klamm's settings: retention, log directories, racks and replicas."""

import json
from pathlib import Path

import pytest

from compat.clusters.hand_over.scenario import PATIENCE_S, HandOverScenario, hand_over_scenario
from compat.harness.waiting import wait_until

pytestmark = [pytest.mark.soak("starts real Kafka"), pytest.mark.needs("java", "mvn"), pytest.mark.timeout(900)]

OLD_RECORD = json.dumps({"value": "old", "timestamp": 1_000_000_000_000})
SETTINGS = {
    "log.retention.ms": "-1", "log.retention.check.interval.ms": "200", "log.initial.task.delay.ms": "0",
    "offsets.topic.num.partitions": "3", "num.partitions": "2", "broker.rack": "Zürich\\1", "log.dirs": "a,b",
    "metric.reporters": "com.example.Missing",
}  # fmt: skip


def check_retention(cluster: HandOverScenario, name: str) -> None:
    """A topic with its own retention shows that a pass has run."""
    cluster.run("topics", "create", name, "--config", "retention.ms=1000")
    cluster.run("produce", name, "--json", lines=OLD_RECORD)
    wait_until(lambda: not cluster.run("consume", name, "--exit"), "retention", timeout_s=PATIENCE_S, pause_s=0.5)
    assert cluster.run("consume", "kept", "--exit") == "old\n"
    assert len(json.loads(cluster.run("topics", "describe", name, "--json"))[0]["partitions"]) == 2


def test_static_settings_apply_on_both_engines(tmp_path: Path) -> None:
    with hand_over_scenario(tmp_path, *(f"--override={name}={text}" for name, text in SETTINGS.items())) as cluster:
        cluster.run("produce", "kept", "--json", lines=OLD_RECORD)
        assert cluster.run("consume", "kept", "--group", "g", "--from-beginning", "-n", "1") == "old\n"
        for engine in ("kafka", "klamm"):
            printed = cluster.hand_over(engine)
            assert ("metric.reporters stays behind" in printed) == (engine == "kafka")
            check_retention(cluster, engine)
            assert cluster.run("consume", "kept", "--group", "g", "--from-beginning", "--exit") == ""
            node = json.loads(cluster.run("cluster", "status", "--json"))["nodes"][-1]
            assert node["rack"] == SETTINGS["broker.rack"]
            assert [any(path.glob("__consumer_offsets-*")) for path in cluster.nodes[0].log_dirs] == [True, True]


def test_one_node_becomes_brokers_with_separate_controllers(tmp_path: Path) -> None:
    with hand_over_scenario(tmp_path, "--topic", "t:2") as cluster:
        cluster.run("produce", "t", lines="first")
        cluster.hand_over("kafka", "--brokers", "2", "--controllers", "1", "--replication-factor", "2")
        cluster.restart()
        cluster.run("produce", "new", lines="second")
        assert "separate controllers" in cluster.hand_over("klamm")
        status = json.loads(cluster.run("cluster", "status", "--json"))
        roles = {node["node_id"]: node["roles"] for node in status["nodes"]}
        assert roles == {5: ["broker"], 6: ["broker"], 7: ["controller"]}
        assert {len(each["replicas"]) for topic in status["topics"] for each in topic["partitions"]} == {2}
        assert sorted(cluster.run("consume", "t", "new", "--exit").split()) == ["first", "second"]
