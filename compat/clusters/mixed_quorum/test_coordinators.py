"""Coordinators move between a klamm broker and a real one while their clients work."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.chaos.transaction_kills.victims import OneBroker
from compat.chaos.transaction_kills.workload import run
from compat.clusters.mixed_quorum.pair import KAFKA, KLAMM, Pair
from compat.storage.shared_directory.clients import EXPIRES, SETTINGS, TOPICS, advance_all, all_clients, begin_all
from compat.storage.shared_directory.streams_group import INTERNAL_TOPICS

pytestmark = [pytest.mark.needs("java", "javac", "mvn"), pytest.mark.timeout(600)]


def test_all_clients_continue(tmp_path: Path) -> None:
    """Groups of all kinds and open transactions continue with each new coordinator."""
    clients = all_clients()
    with Pair(tmp_path, {**SETTINGS, **EXPIRES}) as pair:
        asking = pair.ask(KLAMM)
        for name, partitions in (TOPICS | INTERNAL_TOPICS).items():
            asking.request_topic(name, partitions)
        pair.end(KAFKA, kill=False)
        asking.wait_for_all()
        begin_all(clients, asking)
        for node_id, kill in ((KLAMM, False), (KAFKA, True), (KLAMM, True)):
            advance_all(clients, asking)
            asking.close()
            other = KLAMM + KAFKA - node_id
            pair.start(other)
            pair.end(node_id, kill)
            asking = pair.ask(other)
            asking.wait_for_all()
        advance_all(clients, asking)
        asking.close()


class Alternating:
    """The cluster as the broker of `run`: each time, the coordinator is killed or stopped."""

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
        totals = run(OneBroker(broker, replicas=2), 4, seed=1)
        assert totals["violations"] == [] and totals["committed"] >= 10
        first = broker.ended[0][0]
        second = KLAMM + KAFKA - first
        assert broker.ended == [(first, True), (second, True), (first, False), (second, False)]
