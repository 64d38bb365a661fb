"""Tests that groups of all types and transactions continue when another broker takes over the data directory."""

from __future__ import annotations

from pathlib import Path

import pytest

from compat.harness.connection import Connection, create_topic
from compat.storage.directory import EXPIRES, SharedDirectory
from compat.storage.reading import Reading, differences, read_all
from compat.storage.shared_directory.clients import SETTINGS, TOPICS, advance_all, all_clients, begin_all
from compat.storage.shared_directory.transactions import EXPIRING

pytestmark = [pytest.mark.not_in_ci("starts real Kafka"), pytest.mark.needs("java", "mvn")]


@pytest.mark.parametrize(
    ("kinds", "kill"),
    [(("klamm", "kafka", "klamm"), False), (("kafka", "klamm", "kafka"), True), (("klamm", "kafka"), True)],
    ids=["klamm, Kafka, klamm", "Kafka, klamm, Kafka, all killed", "klamm killed, Kafka"],
)
def test_everything_goes_on(kinds: tuple[str, ...], kill: bool, tmp_path: Path) -> None:
    place, clients = SharedDirectory(tmp_path / "place"), all_clients()
    last: Reading = {}
    for life, kind in enumerate(kinds):
        broker = place.start(kind, **SETTINGS, **(EXPIRES if life else {}))
        connection = Connection(place.bootstrap)
        try:
            if life == 0:
                for name, partitions in TOPICS.items():
                    create_topic(place.bootstrap, name, partitions)
                begin_all(clients, connection)
            else:
                found = differences(last, read_all(place.bootstrap, ()))
                assert [line for line in found if not line.startswith(EXPIRING)] == []
            advance_all(clients, connection)
            last = read_all(place.bootstrap, ())
        finally:
            connection.close()
            if kill:
                broker.kill()
            else:
                broker.stop()
