"""A seeded history of joins, kills, recreated topics and stopped brokers, and what other clients say afterwards."""

import json
import random
import re
import subprocess
import sys
from collections.abc import Callable, Collection
from itertools import count
from typing import Any

from confluent_kafka import TopicPartition
from confluent_kafka import admin as kafka

from compat.clients.java.tools import Tools
from compat.features.console.witness import TIMEOUT_S, Witness, result_of
from compat.harness.waiting import wait_until
from klamm.testing import Cluster

CONFIG = {
    "group.min.session.timeout.ms": 3000,
    **{f"group.{kind}.{bound}session.timeout.ms": 3000 for kind in ("consumer", "share") for bound in ("", "min.")},
    **{f"group.{kind}.{bound}heartbeat.interval.ms": 500 for kind in ("consumer", "share") for bound in ("", "min.")},
    "offsets.topic.num.partitions": 6,
    "auto.create.topics.enable": False,
}
_CLASSIC: dict[str, Any] = {"session.timeout.ms": 3000, "heartbeat.interval.ms": 500, "auto.offset.reset": "earliest"}
GROUPS: dict[str, dict[str, Any]] = {
    "classic": _CLASSIC | {"auto.commit.interval.ms": 300},
    "cooperative": _CLASSIC | {"partition.assignment.strategy": "cooperative-sticky"},
    "consumer": {"group.protocol": "consumer"},
    "share": {},
}
_MEMBER = """
import json, select, sys, confluent_kafka
config = json.loads(sys.argv[1])
consumer = (confluent_kafka.ShareConsumer if config["group.id"] == "share" else confluent_kafka.Consumer)(config)
consumer.subscribe(["orders"])
while not select.select([sys.stdin], [], [], 0)[0]:
    try:
        consumer.poll(0.3)
    except confluent_kafka.KafkaException:
        pass
consumer.close()
"""


def _text(indexes: Collection[int | str]) -> str:
    return f"orders {', '.join(map(str, sorted(map(int, indexes))))}" if indexes else "none"


class History(Witness):
    """The console's own broker, 1, stays up."""

    def __init__(self, cluster: Cluster, seed: int, tools: Tools) -> None:
        super().__init__(cluster)
        self._tools = tools
        self._random, self._numbers = random.Random(seed), count()
        self._members: dict[str, list[subprocess.Popen[bytes]]] = {group: [] for group in GROUPS}
        self._started: list[subprocess.Popen[bytes]] = []
        self._stopped = 0

    def close(self) -> None:
        for process in self._started:
            process.kill()
            process.communicate()
        self._started.clear()

    def happen(self) -> str:
        """Run each kind of step, in a random order. Each group has a member at the end."""
        steps: list[Callable[[], object]] = [self._join] * 4
        steps += [self._kill, self._leave, self._recreate, self._toggle_broker] * 2 + [self._grow]
        steps += self._random.choices([self._toggle_broker, self._kill], k=1)
        self._random.shuffle(steps)
        for group in GROUPS:
            self._join(group)
        done = []
        for step in steps:
            done.append(f"{step.__name__[1:]} {step()}")
            self.produce("orders", [f"order-{next(self._numbers)}" for _ in range(4)])
        for group, members in self._members.items():
            if not members:
                self._join(group)
        counts = {group: len(members) for group, members in self._members.items() if group != "share"}
        wait_until(lambda: {group: len(self._described(group)) for group in counts} == counts)
        return ", ".join(done)

    def _join(self, group: str | None = None) -> str:
        group = group or self._random.choice(list(GROUPS))
        config = self.config | GROUPS[group] | {"group.id": group, "topic.metadata.refresh.interval.ms": 1000}
        process = subprocess.Popen([sys.executable, "-c", _MEMBER, json.dumps(config)], stdin=subprocess.PIPE)
        self._members[group].append(process)
        self._started.append(process)
        return group

    def _depart(self) -> tuple[str, subprocess.Popen[bytes]]:
        group = self._random.choice([group for group, members in self._members.items() if members] or [self._join()])
        return group, self._members[group].pop(0)

    def _kill(self) -> str:
        group, process = self._depart()
        process.kill()
        return group

    def _leave(self) -> str:
        group, process = self._depart()
        assert process.stdin is not None
        process.stdin.write(b"\n")
        process.stdin.flush()
        return group

    def _recreate(self) -> str:
        self.recreate("orders", [f"order-{next(self._numbers)}"])
        return "orders"

    def _grow(self) -> int:
        total = self.partitions("orders") + 1
        result_of(self.admin.create_partitions([kafka.NewPartitions("orders", total)]))
        return total

    def _toggle_broker(self) -> int:
        broker_id = self._stopped or self._random.choice([2, 3])
        self.cluster.node(broker_id, "start" if self._stopped else self._random.choice(["stop", "kill"]))
        self._stopped = 0 if self._stopped else broker_id
        return broker_id

    def kill_others(self) -> None:
        self.close()
        for broker_id in {2, 3} - {self._stopped}:
            self.cluster.nodes[broker_id].kill()

    def start_others(self) -> None:
        for broker_id in 2, 3:
            self.cluster.nodes[broker_id].start()

    def create(self, topic: str, partition_count: int = 1) -> None:
        result_of(self.admin.create_topics([kafka.NewTopic(topic, partition_count, 2)]))
        wait_until(lambda: self.partitions(topic) == partition_count)

    def _described(self, group: str) -> Any:
        return result_of(self.admin.describe_consumer_groups([group])).members

    def _owners(self, group: str) -> list[list[Any]]:
        if group == "share":  # librdkafka cannot describe a share group
            arguments = ["--bootstrap-server", self.cluster.bootstrap_servers, "--group", group]
            lines = self._tools.run("kafka-share-groups", *arguments, "--describe", "--members", "--verbose").lines
            rows = [line.split() for line in lines[1:]]
            return [[row[1], _text(re.findall(r"\d+", row[-1]) if "orders" in row[-1] else [])] for row in rows]
        owned = {
            each.member_id: sorted(row.partition for row in each.assignment.topic_partitions)
            for each in self._described(group)
        }
        return [[member_id, _text(indexes)] for member_id, indexes in owned.items()]

    def truth(self, view: str) -> list[list[Any]]:
        if view.startswith("owners") or view == "members":
            return self._owners("consumer" if view == "members" else view.split()[1])
        if view == "groups":
            return [[group, len(members)] for group, members in self._members.items()]
        metadata = self.admin.list_topics(timeout=TIMEOUT_S)
        if view == "brokers":
            return [[f"Broker {each}", "up" if each in metadata.brokers else "down"] for each in (1, 2, 3)]
        partitions = metadata.topics["orders"].partitions
        latest = {TopicPartition("orders", index): kafka.OffsetSpec.latest() for index in partitions}
        ends = {key.partition: end.result(TIMEOUT_S).offset for key, end in self.admin.list_offsets(latest).items()}
        if view == "topics":
            is_short = sum(len(each.isrs) < len(each.replicas) for each in partitions.values())
            return [[f"orders{is_short} under-replicated" if is_short else "orders", len(ends), sum(ends.values())]]
        if view == "partitions":
            return [[index, end, partitions[index].leader] for index, end in ends.items()]
        if view == "lags":
            committed = {each.partition: each.offset for each in self.offsets("classic")}
            return [[index, committed.get(index, "\N{EN DASH}"), end] for index, end in ends.items()]
        records = [[each.partition(), each.offset(), each.value().decode()] for each in self.records("orders")]
        return records if view == "records" else [[value] for _, _, value in records]
