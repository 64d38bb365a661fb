"""The REST API refuses an incomplete response, unless its client allows that."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from threading import Event
from urllib.parse import urlsplit

import pytest

from compat.features.commands.in_process import klamm
from compat.harness.waiting import wait_until
from klamm.client.producing import NewRecord, Producer
from klamm.rest import reading
from klamm.testing import Cluster
from tests.rest.test_links import root_of


def get(url):
    parts = urlsplit(url)
    with closing(HTTPConnection(parts.netloc, timeout=30)) as connection:
        connection.request("GET", f"{parts.path}?{parts.query}")
        response = connection.getresponse()
        return response.status, response.headers.get("Warning"), response.read().decode()


def warning_of(url):
    """Return what is missing, after checking that only a request that allows this succeeds."""
    _, warning, _ = get(f"{url}?allow=incomplete")
    if warning:
        status, _, body = get(f"{url}?timeout_ms=1" if url.endswith("records") else url)
        assert status == 503 and "?allow=incomplete" in body
    return warning


def test_incomplete_groups_and_lags_are_refused():
    config = {"offsets.topic.num.partitions": "2", "offsets.topic.replication.factor": "1"}
    with Cluster(brokers=2, controllers=1, rest=True, config=config) as cluster:
        cluster.create_topic("split", 2, replication_factor=1)
        for group in "ab":  # each broker coordinates one of them
            seek = ["groups", "seek", group, "--topic", "split", "--to", "start"]
            assert klamm(*seek, "-b", cluster.bootstrap_servers).status == 0
        groups = f"{root_of(cluster)}/consumer-groups"
        assert not any(warning_of(groups + path) for path in ("", "/a/lags", "/b/lags"))
        cluster.nodes[2].stop()
        wait_until(lambda: warning_of(groups))
        for path in "lags", "lag-summary":
            assert any(warning_of(f"{groups}/{group}/{path}") for group in "ab")


def test_records_behind_an_open_transaction_are_refused():
    with Cluster(rest=True) as cluster:
        cluster.create_topic("held")
        cluster.produce("held", "pending", transaction="open")
        assert warning_of(f"{cluster.rest_url}/topics/held/records").startswith('299 klamm "')
        cluster.create_topic("later")
        cluster.produce("later", "first")
        cluster.produce("later", "pending", transaction="open")
        url = f"{cluster.rest_url}/topics/later/records"
        enough, too_few = (get(f"{url}?limit={limit}")[2] for limit in ("1", "2&timeout_ms=1"))
        assert '"first"' in enough and "error" not in enough and too_few.removeprefix(enough).startswith('{"error":')
        assert get(f"{cluster.rest_url}/topics/later/records?allow=all")[0] == 400


@pytest.mark.parametrize("query", ["", "limit=5"])
def test_a_read_waits_for_the_transactions_that_are_open(monkeypatch, query):
    waiting, await_transactions = Event(), reading.await_transactions
    monkeypatch.setattr(reading, "await_transactions", lambda ends: waiting.set() or await_transactions(ends))
    with Cluster(rest=True, topics=["t"], process=False) as cluster, ThreadPoolExecutor() as pool:
        cluster.produce("t", "first")
        opened = cluster.produce("t", "pending", transaction="open")
        response = pool.submit(get, f"{cluster.rest_url}/topics/t/records?{query}")
        assert waiting.wait(30)
        cluster.end_transaction(opened["transactional_id"], commit=True)
        assert [json.loads(line)["value"] for line in response.result()[2].splitlines()] == ["first", "pending"]


def test_the_last_records_of_a_topic_that_grows_meanwhile(monkeypatch):
    locate_in_log = reading.locate_in_log

    def after_a_write(*arguments):
        yield from Producer("t", 0).produce([NewRecord(None, None, b"new", (), None)], 0)
        return (yield from locate_in_log(*arguments))

    monkeypatch.setattr(reading, "locate_in_log", after_a_write)
    with Cluster(rest=True, topics=["t"], process=False) as cluster:
        cluster.produce("t", "old")
        assert '"new"' in get(f"{cluster.rest_url}/topics/t/records?from=-1")[2]
