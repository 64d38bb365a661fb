"""The kit runs real client libraries through the guard, and puts their results into the client table."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from compat.clients.client_libraries import IN_CLIENT_TABLE
from compat.kit import library_runs, text
from compat.kit.differential.recorded import RECORDED
from compat.kit.matrix import WORKS, Matrix
from compat.kit.pairs import PairSpec
from klamm.kproto.apis import APIS
from klamm.testing import Cluster

_SETTINGS = {
    "klamm.lenient": "false",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "100",
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(config=_SETTINGS, process=True) as running:
        yield running


def _predicted(*clients: str) -> dict[str, Any]:
    """Return a report which predicts that these clients work."""
    table = Matrix().as_json({api.name: (api.low, api.high) for api in APIS.values()})
    rows = [row for row in table["clients"] if row["client"] in clients]
    for cell in (cell for row in rows for cell in row["uses"].values()):
        cell |= {"verdict": WORKS, "predicted": WORKS}
    return {"clients": rows, "causes": [], "suites": [], "broken": {}}


def _cells(report: dict[str, Any]) -> dict[tuple[str, str], tuple[str, str]]:
    return {
        (row["client"], use): (cell["verdict"], text.evidence(cell))
        for row in report["clients"]
        for use, cell in row["uses"].items()
    }


@pytest.mark.parametrize(
    "clients",
    [
        pytest.param(("librdkafka", "kafka-python", "aiokafka"), id="python"),
        pytest.param(
            ("java", "kafkajs", "franz-go", "sarama"),
            id="others",
            marks=[pytest.mark.soak, pytest.mark.needs("java", "javac", "mvn", "node", "npm", "go")],
        ),
    ],
)
def test_the_libraries_work_and_leave_nothing_behind(
    cluster: Cluster, clients: tuple[str, ...], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(library_runs, "TIMEOUT_S", 50.0)  # for a busy machine
    for client in clients:
        with IN_CLIENT_TABLE[client].opened():  # builds its program
            pass
    wanted = PairSpec(cluster.bootstrap_servers, RECORDED)
    report = _predicted(*clients, "kafka-go")
    library_runs.add_to(report, wanted, lambda what: None)
    cells = _cells(report)
    assert {cell for (client, _), cell in cells.items() if client != "kafka-go"} == {("works", "ran")}
    assert cells["kafka-go", "produce"] == ("works", "predicted")
    assert (cluster.topics(), report["broken"]) == ([], {})


def test_a_use_that_fails_is_broken_and_one_that_hangs_is_not_tested(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(library_runs, "TIMEOUT_S", 6.0)
    wanted = PairSpec(cluster.bootstrap_servers, RECORDED)
    report = _predicted("librdkafka")
    cluster.fault("error", api="EndTxn", error="INVALID_TXN_STATE", times=1)
    cluster.fault("error", api="JoinGroup", error="COORDINATOR_LOAD_IN_PROGRESS", times=100_000)
    library_runs.add_to(report, wanted, lambda what: None)
    cells = _cells(report)
    assert cells["librdkafka", "transactions"] == ("broken", "run failed")
    assert cells["librdkafka", "consume in a group"] == ("not tested", "run timed out")
    assert list(report["suites"][0]["lost"]) == ["transactions"]
    assert "librdkafka, consume in a group: timed out while joining a group" in text.client_notes(report)
