"""`/metrics` of a broker, compared with the names and labels that Kafka serves."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest
import pytest_asyncio
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse_open_metrics
from prometheus_client.parser import text_string_to_metric_families as parse_text

from klamm.kproto.messages.broker_heartbeat import BrokerHeartbeatRequest
from klamm.kproto.messages.broker_registration import BrokerRegistrationRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.fetch import FetchRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.init_producer_id import InitProducerIdRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.log.disk.disk import RealDisk
from klamm.metadata.features import SUPPORTED
from klamm.metrics.page import MetricsPage
from klamm.metrics.partition_metrics import PartitionMetrics
from klamm.runtime.steps import Work
from tests.loop_watchdog import LoopWatchdog
from tests.served_node import ServedNode, served_node

NAMES: dict[str, Any] = json.loads((Path(__file__).parents[1] / "data/metrics/names.json").read_text())
Samples = dict[str, dict[frozenset[tuple[str, str]], float]]


@pytest_asyncio.fixture
async def served() -> AsyncIterator[ServedNode]:
    async with served_node("http") as node:
        yield node


async def scrape(served: ServedNode, accept: str = "") -> Samples:
    response = await served.http("GET", "/metrics", headers={"accept": accept} if accept else {})
    assert response.status == 200
    parse = parse_open_metrics if "openmetrics" in (response.content_type or "") else parse_text
    found: Samples = {}
    for family in parse(response.body.decode()):
        for sample in family.samples:
            series = found.setdefault(sample.name, {})
            assert frozenset(sample.labels.items()) not in series, f"{sample} comes twice"
            series[frozenset(sample.labels.items())] = sample.value
    return found


def value(samples: Samples, name: str, **labels: str) -> float:
    return samples[name][frozenset(labels.items())]


async def test_a_broker_that_does_not_respond(served: ServedNode) -> None:
    """Its partitions have no lag, but the others have, before Prometheus gives up."""
    await use(served)
    broker, directory = served.node.broker, UUID(int=1 << 80).bytes
    silent = await asyncio.start_server(lambda reader, writer: None, "127.0.0.1", 0)
    row = BrokerRegistrationRequest
    port = silent.sockets[0].getsockname()[1]
    registration = row(
        broker_id=2,
        cluster_id=broker.cluster_id,
        incarnation_id=directory,
        listeners=[row.Listener(name="PLAINTEXT", host="127.0.0.1", port=port, security_protocol=0)],
        features=[
            row.Feature(name=name, min_supported_version=r.min_version, max_supported_version=r.max_version)
            for name, r in SUPPORTED.items()
        ],
        log_dirs=[directory],
    )
    registered: Any = await broker.controller.send(registration).future()
    beat = BrokerHeartbeatRequest(
        broker_id=2, broker_epoch=registered.broker_epoch, current_metadata_offset=1 << 40, want_fence=False
    )
    response: Any = await broker.controller.send(beat).future()
    assert (response.error_code, response.is_fenced) == (0, False)
    topic = CreateTopicsRequest.CreatableTopic(
        name="elsewhere",
        num_partitions=-1,
        replication_factor=-1,
        assignments=[CreateTopicsRequest.CreatableTopic.CreatableReplicaAssignment(partition_index=0, broker_ids=[2])],
        configs=[],
    )
    created = await served.ask(CreateTopicsRequest(topics=[topic], timeout_ms=10_000))
    assert created.topics[0].error_code == 0, created
    await commit(served, "elsewhere")
    async with asyncio.timeout(8):
        samples = await scrape(served)
    assert {dict(labels)["topic"] for labels in samples["kafka_consumergroup_lag"]} == {"orders"}
    assert {dict(labels)["topic"] for labels in samples["kafka_consumergroup_current_offset"]} == {
        "orders",
        "elsewhere",
    }
    silent.close()


async def test_an_incomplete_page_is_not_taken_for_a_whole_one(
    served: ServedNode, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(metrics: PartitionMetrics, page: MetricsPage) -> Work[None]:
        yield
        raise ZeroDivisionError("a fault")

    monkeypatch.setattr("klamm.metrics.service._STREAMED_FROM", -1)
    assert "kafka_brokers" in await scrape(served)
    monkeypatch.setattr(PartitionMetrics, "write", fail)
    with pytest.raises(ConnectionError):
        await served.http("GET", "/metrics")
    assert "a fault" in caplog.text


async def commit(served: ServedNode, name: str) -> None:
    offset = OffsetCommitRequest.OffsetCommitRequestTopic.OffsetCommitRequestPartition(
        partition_index=0, committed_offset=1
    )
    topic = OffsetCommitRequest.OffsetCommitRequestTopic(name=name, partitions=[offset])
    request = OffsetCommitRequest(group_id="lagging", generation_id_or_member_epoch=-1, topics=[topic])
    while (await served.ask(request, 9)).topics[0].partitions[0].error_code:
        pass


async def use(served: ServedNode) -> None:
    """Write and read records, commit an offset, and begin a transaction."""
    await served.create("orders", 2)
    await served.produce("orders", b"1", b"2", b"3")
    await served.produce("orders", b"4", partition=1)
    wanted = FetchRequest.FetchTopic(
        topic="orders", partitions=[FetchRequest.FetchTopic.FetchPartition(partition=0, partition_max_bytes=1 << 20)]
    )
    fetched = await served.ask(FetchRequest(max_wait_ms=0, min_bytes=1, max_bytes=1 << 20, topics=[wanted]), 12)
    assert fetched.responses[0].partitions[0].records
    for key, kind in (("lagging", 0), ("t", 1)):
        while (
            (await served.ask(FindCoordinatorRequest(key_type=kind, coordinator_keys=[key]))).coordinators[0].error_code
        ):
            pass
    await commit(served, "orders")
    while (await served.ask(InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=60_000))).error_code:
        pass


async def test_dashboards_find_the_names_and_labels_of_kafka(served: ServedNode) -> None:
    await use(served)
    samples = await scrape(served)
    missing = [name for name in NAMES["labels"] if name not in samples]
    assert missing == []
    for name, known in NAMES["labels"].items():
        ours = {",".join(sorted(label for label, _ in labels)) for labels in samples.get(name, ())}
        assert ours <= set(known), name
    exporter = set(NAMES["dashboards"]["strimzi-exporter"] + NAMES["dashboards"]["kafka_exporter"])
    assert exporter <= samples.keys()


async def test_values(served: ServedNode) -> None:
    await use(served)
    samples = await scrape(served)
    for name, expected in (("messagesin", 4), ("totalproducerequests", 2), ("totalfetchrequests", 1)):
        assert value(samples, f"kafka_server_brokertopicmetrics_{name}_total", topic="orders") == expected
        assert value(samples, f"kafka_server_brokertopicmetrics_{name}persec", topic="orders") == expected
    size = value(samples, "kafka_log_log_size", topic="orders", partition="0")
    assert value(samples, "kafka_server_brokertopicmetrics_bytesout_total", topic="orders") == size > 0
    both = size + value(samples, "kafka_log_log_size", topic="orders", partition="1")
    assert value(samples, "kafka_server_brokertopicmetrics_bytesin_total", topic="orders") == both
    assert value(samples, "kafka_server_brokertopicmetrics_bytesin_total") > both
    assert value(samples, "kafka_consumergroup_lag", consumergroup="lagging", topic="orders", partition="0") == 2
    assert value(samples, "kafka_consumergroup_lag_sum", consumergroup="lagging", topic="orders") == 2
    assert value(samples, "kafka_topic_partitions", topic="orders") == 2
    assert value(samples, "kafka_controller_kafkacontroller_activecontrollercount") == 1
    assert value(samples, "kafka_server_raftmetrics_current_state", current_state="leader") == 1
    assert value(samples, "kafka_network_requestmetrics_requests_total", request="Produce", version="12") == 2
    assert value(samples, "kafka_network_requestmetrics_requests_total", request="FetchConsumer", version="12") == 1
    assert value(samples, "kafka_network_requestmetrics_errors_total", request="Produce", error="NONE") == 2
    assert value(samples, "kafka_brokers") == 1
    assert value(samples, "process_resident_memory_bytes") > 1e6


@pytest.mark.parametrize(("platform", "unit"), [("darwin", 1), ("freebsd14", 1024)])
@pytest.mark.posix("imitates macOS")
async def test_memory_without_proc(
    served: ServedNode, platform: str, unit: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    from klamm.system import posix

    usage = SimpleNamespace(ru_maxrss=50_000)
    monkeypatch.setattr(posix.resource, "getrusage", lambda _: usage)
    monkeypatch.setattr(posix, "sys", SimpleNamespace(platform=platform))
    monkeypatch.setattr(RealDisk, "read", lambda _, path: Path("/nowhere", path.lstrip("/")).read_bytes())
    assert value(await scrape(served), "process_resident_memory_bytes") == 50_000 * unit


async def test_errors_of_requests(served: ServedNode) -> None:
    await served.create("small")
    response = await served.produce("unknown", b"")
    assert response.responses[0].partition_responses[0].error_code == 3
    samples = await scrape(served)
    name = "kafka_network_requestmetrics_errors_total"
    assert value(samples, name, request="Produce", error="UNKNOWN_TOPIC_OR_PARTITION") == 1
    assert value(samples, name, request="Produce", error="NONE") == 0


async def test_counters_go_on_when_a_topic_is_deleted(served: ServedNode) -> None:
    await served.create("gone")
    await served.produce("gone", b"1", b"2")
    before = value(await scrape(served), "kafka_server_brokertopicmetrics_messagesin_total")
    state = DeleteTopicsRequest.DeleteTopicState(name="gone")
    assert (await served.ask(DeleteTopicsRequest(topics=[state], timeout_ms=30_000))).responses[0].error_code == 0
    while any(partition.topic == "gone" for partition in served.node.broker.replicas):
        await served.ask(FindCoordinatorRequest(key_type=0, coordinator_keys=["g"]))
    samples = await scrape(served)
    name = "kafka_server_brokertopicmetrics_messagesin_total"
    assert frozenset({("topic", "gone")}) not in samples[name]
    assert value(samples, name) >= before >= 2


async def test_open_metrics(served: ServedNode) -> None:
    await use(served)
    accept = "application/openmetrics-text;version=1.0.0;q=0.8,text/plain;version=0.0.4;q=0.3"
    assert (await scrape(served, accept)).keys() == (await scrape(served)).keys()


async def test_the_dashboard_queries_what_is_served(served: ServedNode) -> None:
    await use(served)
    response = await served.http("GET", "/metrics/grafana.json")
    panels = [panel for panel in json.loads(response.body)["panels"] if panel["type"] != "row"]
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    assert len(queries) >= len(panels) > 20
    samples = await scrape(served)
    names = {name for query in queries for name in re.findall(r"\b(?:kafka|process)_\w+", query)}
    assert names - samples.keys() == set()


@pytest.mark.parametrize(("method", "path", "status"), [("POST", "/metrics", 405), ("GET", "/metrics/x", 404)])
async def test_other_requests(served: ServedNode, method: str, path: str, status: int) -> None:
    assert (await served.http(method, path)).status == status


@pytest.mark.soak("measures time, so it needs a quiet machine")
async def test_many_partitions_do_not_hold_the_event_loop(loop_watchdog: type[LoopWatchdog]) -> None:
    async with served_node("metrics") as served:
        await served.create("wide", 2100)
        port = int(served.addresses["metrics"].split(":")[2].partition("/")[0])
        with loop_watchdog(limit_ms=50):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(b"GET /metrics HTTP/1.1\r\nHost: h\r\n\r\n")
            lines = 0
            while line := await reader.readline():
                lines += line.startswith(b"kafka_log_log_size{")
            writer.close()
        assert lines >= 2100
