"""The kit runs real client libraries through the guard, and puts their results into the client table."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from compat.clients.client_libraries import IN_CLIENT_TABLE
from compat.clients.suites import Suite
from compat.kit import library_runs, suite_runs, text
from compat.kit.differential.recorded import RECORDED
from compat.kit.guard.client import Server
from compat.kit.matrix import WORKS, Matrix
from compat.kit.pairs import PairSpec
from klamm.kproto.apis import APIS
from klamm.testing import Cluster

_SETTINGS = {
    "klamm.lenient": "false",
    "group.initial.rebalance.delay.ms": "500",  # kafka-python 3.0 has a race if a group forms at once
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
            marks=[
                pytest.mark.soak("repeats the client suite"),
                pytest.mark.needs("java", "javac", "mvn", "node", "npm", "go"),
            ],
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
    ran = {cell for (client, _), cell in cells.items() if client != "kafka-go"}
    assert ran == {("works", "ran")}, report["clients"]
    assert cells["kafka-go", "produce"] == ("works", "predicted")
    assert (cluster.topics(), report["broken"]) == ([], {})


@pytest.mark.parametrize("causes", [[], [{"id": "address/unreachable"}]])
def test_no_client_runs_while_an_address_leads_elsewhere(cluster, monkeypatch, causes):
    monkeypatch.setattr(Server, "_why_unreachable", lambda *arguments: "another cluster responds there")
    monkeypatch.setattr(library_runs, "_started", lambda order: pytest.fail("the library ran"))
    wanted = PairSpec(cluster.bootstrap_servers, RECORDED, is_disposable=True)
    report = _predicted("librdkafka") | {"causes": causes}
    library_runs.add_to(report, wanted, lambda what: None)
    rows = suite_runs.run(wanted, [Suite("one", "1", lambda target: pytest.fail("the suite ran"))], lambda what: None)
    assert rows[0]["not_run"] == suite_runs.HAS_UNREACHABLE_ADDRESS
    assert suite_runs.HAS_UNREACHABLE_ADDRESS in str(report["suites"])
    cluster.reset()


def test_a_refusal_excuses_only_its_own_library(cluster, monkeypatch):
    """One of the three libraries is skipped."""
    started = library_runs._started

    def with_a_foreign_topic(order):
        topic = "foreign" if order.folder == "kafka_python" else order.topics["produce"]
        return started(order._replace(topics={"produce": topic}))

    monkeypatch.setattr(library_runs, "_started", with_a_foreign_topic)
    monkeypatch.setattr(library_runs, "TIMEOUT_S", 10.0)
    report = _predicted("librdkafka", "kafka-python", "aiokafka")
    for row in report["clients"]:
        row["uses"] = {"produce": row["uses"]["produce"]}
    wanted = PairSpec(cluster.bootstrap_servers, RECORDED)
    cluster.fault("error", api="Produce", error="INVALID_RECORD", client_id="rdkafka", times=1)
    library_runs.add_to(report, wanted, lambda what: None, lambda suite: suite == "aiokafka")
    lost = {row["suite"]: list(row["lost"]) for row in report["suites"]}
    assert lost == {"librdkafka uses": ["produce"], "kafka-python uses": []}
    assert "the guard refused" in report["suites"][1]["target"]["skipped"]["produce"]


def test_a_use_that_fails_is_broken_and_one_that_hangs_is_not_tested(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(library_runs, "TIMEOUT_S", 15.0)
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
