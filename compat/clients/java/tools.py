"""Runs Kafka's command line tools by their main classes, many in one JVM (src/ToolRunner.java)."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from compat.clients.java.jvm import Jvm, JvmGone
from compat.harness import kafka_jars

TOOL_TIMEOUT_S = 60.0

MAINS = {
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-configs": "org.apache.kafka.tools.ConfigCommand",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-streams-groups": "org.apache.kafka.tools.streams.StreamsGroupCommand",
    "kafka-groups": "org.apache.kafka.tools.GroupsCommand",
    "kafka-get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-verifiable-producer": "org.apache.kafka.tools.VerifiableProducer",
    "kafka-verifiable-consumer": "org.apache.kafka.tools.VerifiableConsumer",
    "kafka-producer-perf-test": "org.apache.kafka.tools.ProducerPerformance",
    "kafka-consumer-perf-test": "org.apache.kafka.tools.ConsumerPerformance",
    "kafka-e2e-latency": "org.apache.kafka.tools.EndToEndLatency",
    "kafka-broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "kafka-log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "kafka-cluster": "org.apache.kafka.tools.ClusterTool",
    "kafka-features": "org.apache.kafka.tools.FeatureCommand",
    "kafka-delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "kafka-metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "kafka-reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
    "kafka-console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "kafka-share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "kafka-transactions": "org.apache.kafka.tools.TransactionsCommand",
    "kafka-dump-log": "org.apache.kafka.tools.DumpLogSegments",
    "kafka-client-compatibility": "org.apache.kafka.tools.ClientCompatibilityTest",
}


@dataclass(frozen=True)
class Run:
    """The result of running a tool. `status` is its exit status, or None if it had to be stopped."""

    tool: str
    status: int | None
    out: str
    err: str

    @property
    def lines(self) -> list[str]:
        """The output's non-empty lines."""
        return [line for line in self.out.splitlines() if line.strip()]

    @property
    def events(self) -> list[dict[str, Any]]:
        """The JSON events that kafka-verifiable-producer or kafka-verifiable-consumer printed."""
        return [json.loads(line) for line in self.out.splitlines() if line.startswith("{")]


class Tools:
    """A JVM that runs Kafka's command line tools one at a time, which avoids starting a new JVM for each."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._jvm = self._started()

    def _started(self) -> Jvm:
        return Jvm("ToolRunner", kafka_jars.KAFKA, self.directory)

    def run(self, tool: str, *arguments: object, stdin: str = "", timeout_s: float = TOOL_TIMEOUT_S) -> Run:
        """Run a tool until it exits. After the timeout, it is interrupted as if by Ctrl-C."""
        self._jvm.write(
            json.dumps(
                {
                    "main": MAINS[tool],
                    "args": [str(argument) for argument in arguments],
                    "stdin": stdin,
                    "timeout_ms": int(timeout_s * 1000),
                }
            )
        )
        # If the JVM hangs, it is killed, and the read fails instead of blocking the test.
        guard = threading.Timer(timeout_s + 60, self._jvm.kill)
        guard.start()
        try:
            answer = json.loads(self._jvm.read())
        except JvmGone as gone:
            self._jvm.close()
            self._jvm = self._started()  # later tests share this object and need a working JVM
            raise JvmGone(f"{tool}: {gone}") from None
        finally:
            guard.cancel()
        return Run(tool, answer["status"], answer["out"], answer["err"])

    def close(self) -> None:
        self._jvm.close()


def has_caught_up(run: Callable[..., Run], node_id: int) -> bool:
    """Return whether a controller has caught up with the quorum leader, which `add-controller` requires.

    `run` is a function like `Cli.run`, which runs one of Kafka's command line tools against the cluster.
    """
    rows = {row[0]: row for row in map(str.split, run("kafka-metadata-quorum", "describe", "--replication").lines)}
    # NodeId DirectoryId LogEndOffset Lag LastFetchTimestamp LastCaughtUpTimestamp Status
    return str(node_id) in rows and int(rows[str(node_id)][5]) > 0


class Cli:
    """Runs Kafka's command line tools with `--bootstrap-server` set to one broker."""

    def __init__(self, tools: Tools, bootstrap: str) -> None:
        self.tools = tools
        self.bootstrap = bootstrap

    def run(self, tool: str, *arguments: object, stdin: str = "", timeout_s: float = TOOL_TIMEOUT_S) -> Run:
        """Run a tool and return its result, whatever its exit status."""
        address = ("--bootstrap-server", self.bootstrap)
        # kafka-cluster accepts options only after its subcommand. The other tools also accept them before it.
        line = (*arguments, *address) if tool == "kafka-cluster" else (*address, *arguments)
        return self.tools.run(tool, *line, stdin=stdin, timeout_s=timeout_s)

    def ok(self, tool: str, *arguments: object, stdin: str = "", timeout_s: float = TOOL_TIMEOUT_S) -> Run:
        """Run a tool that must exit with status 0."""
        run = self.run(tool, *arguments, stdin=stdin, timeout_s=timeout_s)
        assert run.status == 0, f"{tool} {arguments}: status {run.status}\n{run.out}\n{run.err}"
        return run

    def refused(self, tool: str, *arguments: object) -> str:
        """Run a tool that must exit with status 1, and return its output."""
        run = self.run(tool, *arguments)
        assert run.status == 1, f"{tool} {arguments}: status {run.status}\n{run.out}\n{run.err}"
        return run.out + run.err

    def create_topic(self, topic: str, partitions: int = 1, **configs: str) -> None:
        """Create a topic. Write the names in `configs` with underscores, as in `retention_ms="1000"`."""
        settings = [arg for name, value in configs.items() for arg in ("--config", f"{name.replace('_', '.')}={value}")]
        self.ok("kafka-topics", "--create", "--topic", topic, "--partitions", partitions, *settings)

    def produce(self, topic: str, count: int) -> None:
        """Produce `count` records "0", "1", ..., and check that each is acknowledged."""
        sent = self.ok("kafka-verifiable-producer", "--topic", topic, "--max-messages", count, "--throughput", -1)
        acknowledged = [event for event in sent.events if event["name"] == "producer_send_success"]
        assert len(acknowledged) == count, sent.out

    def node_id(self) -> int:
        """Return the id of the cluster's only broker."""
        header, *nodes = self.ok("kafka-cluster", "list-endpoints").lines
        assert header.split() == ["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]
        assert len(nodes) == 1, nodes
        return int(nodes[0].split()[0])
