"""What is killed in a round: the only broker, or in turn a coordinator, a leader and a client of a cluster."""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from confluent_kafka.admin import AdminClient

from compat.chaos import load as loaded_cluster
from compat.chaos.transaction_kills.member import Member
from compat.harness.cluster import ClusterTarget
from klamm.coordinators.runtime.partitioner import partition_for

TRANSACTION_STATE = "__transaction_state"
SETTINGS: Mapping[str, str] = {**loaded_cluster.SETTINGS, "transaction.state.log.num.partitions": "5"}
_AWAY_S = (0.1, 3.0)


class Broker(Protocol):
    @property
    def bootstrap(self) -> str: ...
    def start(self) -> None: ...
    def kill(self) -> None: ...


class Victims(Protocol):
    """`replicas`: of the topics."""

    replicas: int

    @property
    def bootstrap(self) -> str: ...

    def kill(self, number: int, members: Sequence[Member], output: str) -> str:
        """SIGKILL in round `number`, and start what was killed. Returns what that was."""


class OneBroker:
    """It is ended and started; `broker` may be another one each time."""

    def __init__(self, broker: Broker, replicas: int = 1) -> None:
        self._broker, self.replicas = broker, replicas

    @property
    def bootstrap(self) -> str:
        return self._broker.bootstrap

    def kill(self, number: int, members: Sequence[Member], output: str) -> str:
        self._broker.kill()
        self._broker.start()
        return "broker"


class InTurn:
    """The coordinator of a member's transactions, the leader of an output partition, a member, and so on."""

    replicas = 3

    def __init__(self, cluster: ClusterTarget, seed: int) -> None:
        self._cluster, self._entropy = cluster, random.Random(seed)

    @property
    def bootstrap(self) -> str:
        return self._cluster.bootstrap

    def kill(self, number: int, members: Sequence[Member], output: str) -> str:
        member = self._entropy.choice(members)
        if number % 3 == 2:
            member.restart()
            return member.name
        if number % 3 == 1:
            return f"leader, node {self._restart(output, self._entropy.randrange)}"
        node_id = self._restart(TRANSACTION_STATE, lambda count: partition_for(member.name, count))
        return f"coordinator of {member.name}, node {node_id}"

    def _restart(self, topic: str, choose: Callable[[int], int]) -> int:
        partitions = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0}).list_topics(topic, 30)
        found = partitions.topics[topic].partitions
        leader = found[choose(len(found))].leader
        node_id = leader if leader in self._cluster.nodes else self._entropy.choice(list(self._cluster.nodes))
        self._cluster.kill(node_id)
        time.sleep(self._entropy.uniform(*_AWAY_S))
        self._cluster.start([node_id])
        return node_id
