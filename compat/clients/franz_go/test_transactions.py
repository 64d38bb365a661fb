"""Tests franz-go's GroupTransactSession and its share consumer."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from compat.clients import scenario
from compat.clients.drive.program import DrivenClient
from compat.clients.franz_go.client import opened

pytestmark = pytest.mark.needs("go")

RECORDS = 400


@pytest.fixture(scope="module")
def client() -> Iterator[DrivenClient]:
    with opened() as running:
        yield running


def _topic(client: DrivenClient, bootstrap: str, records: int) -> str:
    """Create a topic with numbered records in all partitions."""
    name = scenario.free_name("numbers")
    client.create_topic(bootstrap, name, scenario.PARTITIONS)
    producer = client.producer(bootstrap, compression="none", idempotent=True)
    for number in range(records):
        value = f"record {number:04}".encode()
        producer.send(name, scenario.Record(number % scenario.PARTITIONS, None, value, (), int(time.time() * 1000)))
    producer.flush()
    producer.close()
    return name


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_records_are_copied_once(target: scenario.Broker, client: DrivenClient, protocol: str) -> None:
    """Two group members copy a topic in transactions, and abort some. Each record must be committed exactly once."""
    source, copy, group = (
        _topic(client, target.bootstrap, RECORDS),
        scenario.free_name("copy"),
        scenario.free_name("etl"),
    )
    client.create_topic(target.bootstrap, copy, scenario.PARTITIONS)
    found = client.program.call(
        "transform", bootstrap=target.bootstrap, name=group, protocol=protocol, input=source, output=copy, members=2,
        records=RECORDS,
    )  # fmt: skip
    assert found["copied"] == RECORDS
    assert found["aborted"] >= 1
    expected = [f"RECORD {number:04}" for number in range(RECORDS)]
    assert client.program.call("read_all", bootstrap=target.bootstrap, topic=copy, committed=True) == expected
    everything = client.program.call("read_all", bootstrap=target.bootstrap, topic=copy, committed=False)
    assert len(everything) > RECORDS, "the aborted records are in the topic"
    reader = client.consumer(target.bootstrap, group=group)
    assert reader.committed(source) == dict.fromkeys(range(scenario.PARTITIONS), RECORDS // scenario.PARTITIONS)
    reader.close()


def test_a_share_group_delivers_released_records_again(target: scenario.Broker, client: DrivenClient) -> None:
    topic, group = _topic(client, target.bootstrap, 40), scenario.free_name("share")
    accepted = client.program.call("share", bootstrap=target.bootstrap, group=group, topic=topic, records=40)
    assert accepted == [f"record {number:04}" for number in range(40)]
