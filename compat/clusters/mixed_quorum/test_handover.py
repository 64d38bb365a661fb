"""One klamm node with data hands its cluster over to one Kafka node, by the steps of docs/handover.md."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.clients.java.tools import Cli, Tools, has_caught_up
from compat.harness.cluster import HERE
from compat.harness.data_dir import write_own_settings
from compat.harness.kafka_cluster import HEAP, JVM_OPTIONS, KafkaNode
from compat.harness.kafka_jars import ROOT
from compat.harness.targets import KlammTarget
from compat.harness.waiting import wait_until
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER

pytestmark = pytest.mark.needs("java", "javac", "mvn")

_WITHIN_S = 60.0
_QUORUM, _MOVE = "kafka-metadata-quorum", "kafka-reassign-partitions"
_RECORDS = 500
_AUTHORIZER = {"allow.everyone.if.no.acl.found": "true"}
_PAGE = (ROOT / "docs" / "handover.md").read_text()


@pytest.fixture
def klamm() -> Iterator[KlammTarget]:
    with KlammTarget({"log.retention.ms": "-1", "authorizer.class.name": STANDARD_AUTHORIZER, **_AUTHORIZER}) as target:
        yield target


def test_a_kafka_node_takes_over(klamm: KlammTarget, tools: Tools, tmp_path: Path) -> None:
    old = Cli(tools, klamm.bootstrap)
    old.create_topic("orders", 3, retention_ms="86400000")
    old.produce("orders", _RECORDS)
    assert consume(old) == _RECORDS
    old.produce("orders", _RECORDS)
    old.create_topic("closed", 1)
    old.ok("kafka-acls", "--add", "--deny-principal", "User:*", "--operation", "Write", "--topic", "closed")
    old.ok("kafka-acls", "--add", "--allow-principal", "User:*", "--operation", "All", "--topic", "closed")
    old.ok("kafka-configs", "--alter", "--broker", 1, "--add-config", "message.max.bytes=2000000")
    status = old.ok(_QUORUM, "describe", "--status").out
    (voter,) = json.loads(re.findall(r"CurrentVoters:\s*(.*)", status)[0])
    kafka = KafkaNode(2, "broker,controller", tmp_path / "kafka", HEAP, JVM_OPTIONS, HERE)
    kafka.cluster_id = re.findall(r"ClusterId:\s*(\S+)", status)[0]
    controller = voter["endpoints"][0].rpartition("/")[2]
    listed = filtered("kafka-configs.sh", old.ok("kafka-configs", "--describe", "--all", "--broker", 1).out)
    kafka.set({
        **dict(line.split("=", 1) for line in listed),
        **_AUTHORIZER,
        "controller.quorum.bootstrap.servers": f"{controller},{kafka.quorum_address}",
        "offsets.topic.num.partitions": str(partitions(old, "__consumer_offsets")),
    })  # fmt: skip
    kafka.start()
    try:
        new = Cli(tools, kafka.bootstrap)
        assert filtered("kafka-topics.sh", old.ok("kafka-topics", "--describe").out)
        move(old, tmp_path)
        wait_until(lambda: not filtered("kafka-topics.sh", new.ok("kafka-topics", "--describe").out))
        settings = write_own_settings(kafka, tmp_path / "joiner.properties")
        wait_until(lambda: has_caught_up(new.run, 2), timeout_s=_WITHIN_S)
        new.ok(_QUORUM, "--command-config", settings, "add-controller")
        ids = ("--controller-id", 1, "--controller-directory-id", voter["directoryId"])
        new.ok(_QUORUM, "remove-controller", *ids)
        wait_until(
            lambda: "LeaderId:" in (out := new.run(_QUORUM, "describe", "--status").out) and leader(out) == 2,
            timeout_s=_WITHIN_S,
        )
        klamm.stop()
        new.ok("kafka-cluster", "unregister", "--id", 1)
        new.ok("kafka-cluster", "unregister-controller", "--id", 1)
        in_effect = new.ok("kafka-configs", "--describe", "--all", "--topic", "closed").out
        assert " retention.ms=-1 " in in_effect and " max.message.bytes=2000000 " in in_effect
        refused = new.run("kafka-verifiable-producer", "--topic", "closed", "--max-messages", 1).out
        assert "TopicAuthorizationException" in refused
        assert consume(new) == _RECORDS, "the group continues where it was"
        new.produce("orders", 10)
        ends = [int(line.rpartition(":")[2]) for line in new.ok("kafka-get-offsets", "--topic", "orders").lines]
        assert sum(ends) == 2 * _RECORDS + 10
        assert "retention.ms=86400000" in new.ok("kafka-topics", "--describe", "--topic", "orders").out
        assert new.node_id() == 2, "klamm is not known any more"
    finally:
        kafka.kill()


def filtered(tool: str, output: str) -> list[str]:
    """The output of a tool, through the pipe that follows it in the page."""
    (pipe,) = re.findall(rf"{tool} [^|\n]*--describe[^|\n]*\|(.*?)(?: > server.properties)?\n\n", _PAGE, re.DOTALL)
    return subprocess.run(["sh", "-c", pipe], input=output, capture_output=True, text=True).stdout.splitlines()


def partitions(cli: Cli, topic: str) -> int:
    return int(re.findall(r"PartitionCount: (\d+)", cli.ok("kafka-topics", "--describe", "--topic", topic).out)[0])


def leader(status: str) -> int:
    return int(re.findall(r"LeaderId:\s*(-?\d+)", status)[0])


def consume(cli: Cli) -> int:
    """Read on as the group `readers`, and commit; how many records there were."""
    run = cli.ok(
        "kafka-verifiable-consumer", "--topic", "orders", "--group-id", "readers", "--max-messages", _RECORDS,
        "--reset-policy", "earliest",
    )  # fmt: skip
    return sum(event["count"] for event in run.events if event["name"] == "records_consumed")


def move(cli: Cli, directory: Path) -> None:
    """All partitions of all topics, the internal ones too, to broker 2."""
    topics = [{"topic": name} for name in cli.ok("kafka-topics", "--list").lines]
    (directory / "topics.json").write_text(json.dumps({"version": 1, "topics": topics}))
    generated = cli.ok(
        _MOVE, "--generate", "--topics-to-move-json-file", directory / "topics.json", "--broker-list", 2
    )  # fmt: skip
    plan = directory / "plan.json"
    plan.write_text(generated.lines[-1])
    cli.ok(_MOVE, "--execute", "--reassignment-json-file", plan)
    wait_until(
        lambda: "still in progress" not in cli.ok(_MOVE, "--verify", "--reassignment-json-file", plan).out,
        timeout_s=_WITHIN_S,
    )
