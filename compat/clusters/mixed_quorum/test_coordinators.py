"""Coordinators move between a klamm broker and a real one while their clients work."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.chaos.transaction_kills.__main__ import run_on_broker
from compat.clusters.mixed_quorum.pair import KAFKA, KLAMM, Pair
from compat.harness.connection import await_leaders, create_topic
from compat.storage.directory import EXPIRES
from compat.storage.shared_directory.clients import SETTINGS, TOPICS, advance_all, all_clients, begin_all
from compat.storage.shared_directory.streams_group import INTERNAL_TOPICS

pytestmark = [
    pytest.mark.not_in_ci("starts real Kafka"),
    pytest.mark.needs("java", "javac", "mvn"),
]


def test_all_clients_continue(tmp_path: Path) -> None:
    """Groups of all kinds and open transactions continue with each new coordinator."""
    clients = all_clients()
    with Pair(tmp_path, {**SETTINGS, **EXPIRES}) as pair:
        connection = pair.ask(KLAMM)
        for name, partitions in (TOPICS | INTERNAL_TOPICS).items():
            create_topic(pair.bootstrap, name, partitions)
        pair.end(KAFKA, kill=False)
        await_leaders(connection.bootstrap)
        begin_all(clients, connection)
        for node_id, kill in ((KLAMM, False), (KAFKA, True), (KLAMM, True)):
            advance_all(clients, connection)
            connection.close()
            other = KLAMM + KAFKA - node_id
            pair.start(other)
            pair.end(node_id, kill)
            connection = pair.ask(other)
            await_leaders(connection.bootstrap)
        advance_all(clients, connection)
        connection.close()


class Alternating:
    """The cluster as the broker of `run_on_broker`: each time, the coordinator is killed or stopped."""

    def __init__(self, pair: Pair) -> None:
        self.bootstrap = pair.bootstrap
        self.ended: list[tuple[int, bool]] = []
        self._pair = pair

    def kill(self) -> None:
        kill = len(self.ended) % 4 < 2
        self.ended.append((self._pair.coordinator(), kill))
        self._pair.end(*self.ended[-1])

    def start(self) -> None:
        self._pair.start(self.ended[-1][0])


def test_each_record_is_processed_once(tmp_path: Path) -> None:
    """Transactions write to partitions of both brokers, so that each coordinator has markers written by the other."""
    with Pair(tmp_path, {}) as pair:
        broker = Alternating(pair)
        totals = run_on_broker(broker, 4, seed=1, replicas=2)
        assert totals["violations"] == [] and totals["committed"] >= 10
        first = broker.ended[0][0]
        second = KLAMM + KAFKA - first
        assert broker.ended == [(first, True), (second, True), (first, False), (second, False)]
