"""The kit names its topic settings, and does not blame other features if a server mishandles them."""

import itertools
import json

import pytest

from compat.harness.external import ExternalTarget
from compat.harness.topic_setup import FINITE_RETENTION
from compat.kit import baseline
from compat.kit.guard.client import Client
from compat.kit.guard.rules import api_of
from compat.kit.setup_check import SetupCheck
from compat.kit.workload import load
from klamm.cli.main import main
from klamm.testing import Cluster


@pytest.fixture
def run(monkeypatch, tmp_path):
    """Return a function that runs the kit against a server that loses the records of topics with certain settings."""
    send = Client.send
    emptied = set()
    monkeypatch.setattr(load, "_LOAD_S", 0.1)

    def run(only, loses_records, config=(), refused_retentions=()):
        def changed_send(client, request, version):
            if api_of(request) == "CreateTopics":
                for topic in request.topics:
                    if loses_records({row.name: row.value for row in topic.configs}):
                        emptied.add(topic.name)
                    for row in topic.configs:
                        if row.name == "retention.ms" and row.value in refused_retentions:
                            row.value = "invalid"
            elif api_of(request) == "Fetch":
                for topic in (topic for topic in request.topics if topic.topic in emptied):
                    topic.partitions[0].fetch_offset = 10**6
            return send(client, request, version)

        monkeypatch.setattr(Client, "send", changed_send)
        path = tmp_path / "report.json"
        with Cluster(config={"klamm.lenient": "false", **dict(config)}) as cluster:
            servers = ["--bootstrap", cluster.bootstrap_servers, "--against", "recorded"]
            status = main(["compat", "run", *servers, "--only", only, "--json", str(path)])
            assert cluster.topics() == []
        return status, json.loads(path.read_text())

    return run


def has_no_retention(settings):
    return settings.get("retention.ms") == "-1"


def test_a_mishandled_setting_is_the_only_cause(run):
    status, report = run("everyday.compacted_topic", has_no_retention)
    assert (status, [cause["id"] for cause in report["causes"]]) == (1, ["setup/loses-records"])
    assert "retention.ms=-1" in report["causes"][0]["summary"]
    assert report["topic_settings"] == FINITE_RETENTION
    assert {row["feature"]: row["verdict"] for row in report["features"]}["Compacted topics"] == "works"

    before = report | {"causes": []}
    assert baseline.compared(before, report)["worse"]


def test_the_setup_does_not_excuse_a_server_that_loses_all_records(run, capsys):
    _, report = run("everyday.compacted_topic", lambda settings: True)
    assert [cause["id"] for cause in report["causes"]] == ["Fetch/fails/OFFSET_OUT_OF_RANGE"]
    assert "topics with retention.ms=-1" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("refused", "settings"), [(["-1"], FINITE_RETENTION), (["-1", *FINITE_RETENTION.values()], {})]
)
def test_a_refused_retention_is_not_replaced_by_a_short_one(run, refused, settings):
    status, report = run("everyday.large_batch", lambda settings: False, {"log.retention.ms": -1}, refused)
    assert (status, report["topic_settings"]) == (0, settings)


def test_a_server_that_has_promised_no_long_retention_may_delete_old_records(run):
    refused = ["-1", *FINITE_RETENTION.values()]
    config = {"log.roll.ms": 3_600_000}
    _, report = run("everyday.compacted_topic", lambda settings: "segment.ms" in settings, config, refused)
    assert [cause["id"] for cause in report["causes"]] == ["Fetch/fails/OFFSET_OUT_OF_RANGE"]


def test_one_empty_fetch_is_no_lost_record(monkeypatch):
    call = Client.call
    fetches = itertools.count(1)

    def empty_the_second_fetch(client, api, *arguments, **values):
        response = call(client, api, *arguments, **values)
        if api == "Fetch" and next(fetches) == 2:
            response.responses[0].partitions[0].records = b""
        return response

    monkeypatch.setattr(Client, "call", empty_the_second_fetch)
    with Cluster() as cluster, ExternalTarget(cluster.bootstrap_servers, is_disposable=True) as target:
        target.probe_topics()
        check = SetupCheck(target)
        check.begin()
        assert check.correct() == {}
    assert next(fetches) > 2


@pytest.mark.parametrize(("config", "settings"), [({}, {}), ({"log.retention.ms": 1}, {"retention.ms": "604800000"})])
def test_the_workload_only_restores_the_defaults_of_kafka(run, config, settings):
    status, report = run("load.writes", has_no_retention, config)
    assert (status, report["workload"]["checks"][0]["result"]) == (0, "passed")
    assert report["workload"]["topic_settings"] == settings
