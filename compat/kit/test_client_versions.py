"""Checks clients.toml against the requests that each client sends to klamm in the shared scenario."""

from __future__ import annotations

import tomllib
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import confluent_kafka
import pytest

from compat.clients import scenario
from compat.clients.client_libraries import IN_CLIENT_TABLE
from compat.clients.franz_go import suite as franz_go
from compat.clients.kafkajs import suite as kafkajs
from compat.clients.sarama import functional as sarama
from compat.clients.suites import version_of
from compat.features.proxy.running import RunningProxy
from compat.harness.targets import KlammTarget
from klamm.kproto.release import KAFKA_VERSION
from klamm.proxy.trace import REQUEST, read_trace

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

Sent = dict[str, set[int]]
"""The request versions that a client sent, by API name."""


@dataclass(frozen=True)
class _Proxied:
    """The scenario's broker, reached through a proxy. It cannot be restarted."""

    bootstrap: str

    def start(self) -> None:
        raise NotImplementedError

    stop = kill = start


@pytest.fixture(scope="module")
def broker() -> Iterator[KlammTarget]:
    """klamm with a short KIP-848 heartbeat interval, because each rebalance waits for several heartbeats."""
    target = KlammTarget(
        {"group.consumer.min.heartbeat.interval.ms": "100", "group.consumer.heartbeat.interval.ms": "100"}
    )
    try:
        with target:
            yield target
    finally:
        target.remove()


def _sent_versions(name: str, to: str, directory: Path) -> Sent:
    """Run the group scenario through a recording proxy, and return the request versions of each API."""
    library = IN_CLIENT_TABLE[name]
    protocols = ["eager", "consumer"] if "ConsumerGroupHeartbeat" in CLIENTS[name]["versions"] else ["eager"]
    trace = directory / "trace"
    with RunningProxy(to, directory, "--record", str(trace), "--show", "none") as proxy, library.opened() as client:
        for protocol in protocols:
            scenario.group_of_two(client, _Proxied(proxy.address), protocol=protocol)
    sent = defaultdict(set)
    for event in read_trace(trace.read_text().splitlines()).events:
        if event.kind == REQUEST:
            sent[event.fields["api"]].add(event.fields["version"])
    return sent


@pytest.fixture(scope="module")
def runs(broker: KlammTarget, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Future[Sent]]]:
    """Run the clients three at a time, because the scenario mostly waits for polls and heartbeats."""
    pool = ThreadPoolExecutor(3)
    yield {name: pool.submit(_sent_versions, name, broker.bootstrap, tmp_path_factory.mktemp(name)) for name in PINNED}
    pool.shutdown(cancel_futures=True)


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.needs(*IN_CLIENT_TABLE[name].needs)) for name in PINNED]
)
def test_the_client_sends_the_listed_versions(runs: dict[str, Future[Sent]], name: str) -> None:
    pinned = PINNED[name]
    assert CLIENTS[name]["version"].split(".") == pinned.split(".")[:2], f"update clients.toml for {name} {pinned}"
    ranges = CLIENTS[name]["versions"]
    sent = runs[name].result()
    assert ranges.keys() - sent.keys() == TRANSACTION_APIS
    # klamm supports every listed version, so the client must also reach the top of each range.
    wrong = [
        f"{api}: sent {sorted(sent[api])}, listed [{lowest}, {highest}]"
        for api, (lowest, highest) in ranges.items()
        if api in sent and (min(sent[api]) < lowest or max(sent[api]) != highest)
    ]
    assert not wrong, f"clients.toml is wrong for {name}: {'; '.join(wrong)}"
