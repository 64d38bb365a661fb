"""Fixtures that run the workload on klamm, and plant bugs in its requests and responses."""

import json

import pytest

from compat.kit.guard.client import Client
from compat.kit.guard.rules import api_of
from compat.kit.workload import classic_members, load
from compat.kit.workload.planted_bugs import SETTINGS
from klamm.cli.main import main
from klamm.testing import Cluster


@pytest.fixture(scope="module")
def cluster():
    with Cluster(config=SETTINGS, process=True) as cluster:
        yield cluster


@pytest.fixture
def run(cluster, monkeypatch, tmp_path):
    """Return a function that runs one check with short waits, and returns the exit status and the report."""
    monkeypatch.setattr(load, "_LOAD_S", 0.6)
    monkeypatch.setattr(classic_members, "_SESSIONS_S", (2,))

    def run(check, *options, address=cluster.bootstrap_servers, timeout_s=3):
        arguments = ["--bootstrap", address, "--against", "recorded", "--only", check, "--timeout", timeout_s, *options]
        status = main(["compat", "run", *map(str, [*arguments, "--json", tmp_path / "report.json"])])
        return status, json.loads((tmp_path / "report.json").read_text())

    return run


@pytest.fixture
def plant(monkeypatch):
    """Return a function that plants a bug. The bug may change a request, and return a function for its response."""

    def plant(bug):
        send, receive, changes = Client.send, Client.receive, {}

        def changed_send(client, request, version):
            change = bug(api_of(request), request) if api_of(request) in bug.apis else None
            number = send(client, request, version)
            changes[client, number] = change
            return number

        def changed_receive(client, kind, version, number):
            response = receive(client, kind, version, number)
            if change := changes.pop((client, number)):
                change(response)
            return response

        monkeypatch.setattr(Client, "send", changed_send)
        monkeypatch.setattr(Client, "receive", changed_receive)

    return plant
