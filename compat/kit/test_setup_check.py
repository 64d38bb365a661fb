"""The kit names its topic settings, and does not blame other features if a server mishandles them."""

import json

import pytest

from compat.kit import baseline
from compat.kit.guard.client import Client
from compat.kit.guard.rules import api_of
from compat.kit.setup_check import FINITE_RETENTION
from compat.kit.workload import load
from klamm.cli.main import main
from klamm.testing import Cluster


@pytest.fixture
def run(monkeypatch, tmp_path):
    """Return a function that runs the kit against a server that loses the records of topics with certain settings."""
    send = Client.send
    emptied = set()
    monkeypatch.setattr(load, "_LOAD_S", 0.1)

    def run(only, loses_records, config=()):
        def changed_send(client, request, version):
            if api_of(request) == "CreateTopics":
                for topic in request.topics:
                    if loses_records({row.name: row.value for row in topic.configs}):
                        emptied.add(topic.name)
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
    del before["topic_settings"]
    assert not baseline.compared(before, report)["worse"]


def test_the_setup_does_not_excuse_a_server_that_loses_all_records(run, capsys):
    _, report = run("everyday.compacted_topic", lambda settings: True)
    assert [cause["id"] for cause in report["causes"]] == ["Fetch/fails/OFFSET_OUT_OF_RANGE"]
    assert "topics with retention.ms=-1" in capsys.readouterr().out


@pytest.mark.parametrize(("config", "settings"), [({}, {}), ({"log.retention.ms": 1}, {"retention.ms": "604800000"})])
def test_the_workload_only_restores_the_defaults_of_kafka(run, config, settings):
    status, report = run("load.writes", has_no_retention, config)
    assert (status, report["workload"]["checks"][0]["result"]) == (0, "passed")
    assert report["workload"]["topic_settings"] == settings
