"""Tests that Java share consumers (KIP-932) in one group divide a topic's records among themselves."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat.clients import scenario
from compat.clients.java.client import JARS, Client, opened
from compat.clients.java.jvm import Jvm
from compat.clients.scenario import Record, free_name

pytestmark = pytest.mark.needs("java", "javac", "mvn")

PARTITIONS = 3
RECORDS = 600


@pytest.fixture(scope="module")
def java() -> Iterator[Client]:
    """The newest Java clients, because the older ones have no share consumer."""
    with opened("newest") as client:
        yield client


def _acknowledgements(bootstrap: str, topic: str, group: str, members: int, directory: Path) -> list[list[str]]:
    """Run share consumers, and return one row per acknowledgement: member, record value, delivery count and type."""
    jvm = Jvm("ShareReaders", JARS["newest"], directory)
    found = []
    try:
        jvm.write("\t".join([bootstrap, topic, group, str(members), str(RECORDS)]))
        while (line := jvm.read().rstrip("\n")) != "done":
            found.append(line.split("\t"))
    finally:
        jvm.close()
    return found


@pytest.mark.parametrize("members", [1, 3])
def test_every_record_is_processed(target: scenario.Broker, java: Client, members: int, tmp_path: Path) -> None:
    topic = free_name("shared")
    java.create_topic(target.bootstrap, topic, PARTITIONS)
    producer = java.producer(target.bootstrap, compression="none", idempotent=False)
    now_ms = int(time.time() * 1000)  # older records could be deleted before the group reads them
    for number in range(RECORDS):
        producer.send(topic, Record(number % PARTITIONS, None, b"%d" % number, (), now_ms))
    producer.flush()
    producer.close()
    found = _acknowledgements(target.bootstrap, topic, free_name("share"), members, tmp_path)
    assert [row for row in found if row[0] == "error"] == []
    by_type = Counter((value, kind) for _, value, _, kind in found)
    expected = Counter[tuple[str, str]]()
    for text in map(str, range(RECORDS)):
        if text.endswith("3"):
            expected[text, "RELEASE"] += 1
        expected[text, "REJECT" if text.endswith("7") else "ACCEPT"] += 1
    assert by_type == expected
    assert {count for _, value, count, kind in found if kind != "RELEASE" and value.endswith("3")} == {"2"}
