"""Checks clients.toml and client_fields.json against the requests that each client sends to klamm."""

from __future__ import annotations

import tomllib
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import pytest

from compat.clients.client_libraries import IN_CLIENT_TABLE
from compat.clients.franz_go import suite as franz_go
from compat.clients.kafkajs import suite as kafkajs
from compat.clients.sarama import functional as sarama
from compat.clients.suites import version_of
from compat.harness.targets import KlammTarget
from compat.kit.client_fields import recorded_fields
from compat.kit.client_traffic import Request, requests_of, running_broker
from klamm.kproto.release import KAFKA_VERSION

CLIENTS = tomllib.loads(Path(__file__).with_name("clients.toml").read_text())
TRANSACTION_APIS = {"AddPartitionsToTxn", "AddOffsetsToTxn", "TxnOffsetCommit", "EndTxn"}
"""The listed APIs that the scenario does not use."""

PINNED = {
    "java": KAFKA_VERSION,
    "librdkafka": confluent_kafka.libversion()[0],
    "kafka-python": version_of("kafka-python"),
    "aiokafka": version_of("aiokafka"),
    "kafkajs": kafkajs.VERSION,
    "franz-go": franz_go.VERSION,
    "sarama": sarama.VERSION,
}
"""The version of each library that the kit can run. The Python clients have no pin, so the installed one is used."""

Sent = list[Request]
EACH_CLIENT = [pytest.param(name, marks=pytest.mark.needs(*IN_CLIENT_TABLE[name].needs)) for name in PINNED]


@pytest.fixture(scope="module")
def broker() -> Iterator[KlammTarget]:
    with running_broker() as target:
        yield target


@pytest.fixture(scope="module")
def runs(broker: KlammTarget, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[Sent]]]:
    """Run the clients three at a time, because the scenario mostly waits for polls and heartbeats."""
    pool = ThreadPoolExecutor(3)
    yield {name: pool.submit(requests_of, name, broker.bootstrap, tmp_path_factory.mktemp(name)) for name in PINNED}
    pool.shutdown(cancel_futures=True)


@pytest.mark.parametrize("name", EACH_CLIENT)
def test_the_client_sends_the_listed_versions(runs: dict[str, Future[Sent]], name: str) -> None:
    pinned = PINNED[name]
    assert CLIENTS[name]["version"].split(".") == pinned.split(".")[:2], f"update clients.toml for {name} {pinned}"
    ranges = CLIENTS[name]["versions"]
    sent = defaultdict(set)
    for request in runs[name].result():
        sent[request.api].add(request.version)
    assert ranges.keys() - sent.keys() == TRANSACTION_APIS
    # klamm supports every listed version, so the client must also reach the top of each range.
    wrong = [
        f"{api}: sent {sorted(sent[api])}, listed [{lowest}, {highest}]"
        for api, (lowest, highest) in ranges.items()
        if api in sent and (min(sent[api]) < lowest or max(sent[api]) != highest)
    ]
    assert not wrong, f"clients.toml is wrong for {name}: {'; '.join(wrong)}"


@pytest.mark.soak("a retry on a slow machine can fill a field that the recording lacks")
@pytest.mark.parametrize("name", EACH_CLIENT)
def test_the_client_fills_only_recorded_fields(runs: dict[str, Future[Sent]], name: str) -> None:
    """Timing decides whether a client fills some fields, so a field that another client has filled counts too."""
    filled = {field for request in runs[name].result() for field in request.fields}
    assert filled - recorded_fields().keys() == set(), "run python -m compat.kit.client_traffic"
