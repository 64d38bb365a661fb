"""What scans, exports and the group list do about a leader that is frozen, or fails while they run."""

import http.client
from unittest.mock import patch

import pytest

from compat.features.commands.in_process import klamm
from klamm.client.offsets import EARLIEST, LATEST
from klamm.console.records import record_scan
from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.cluster_client import ClusterClient
from klamm.testing import Cluster
from tests.console.running import Console

TIME_MS = 1_577_836_800_000
SINCE = "topic=orders&start=time:2020-01-01T00:00Z"


@pytest.fixture(scope="module")
def cluster():
    with Cluster(topics={"orders": 1, "trimmed": 1}, console=True, process=False) as started:
        started.produce("orders", "tea")
        for group in "abc":
            started.seek(group, "orders", to=0)
        yield started


@pytest.fixture
def console(cluster):
    return Console({"console": cluster.console_url})


@pytest.fixture
def time_out():
    """Return a function that lets some requests of the console time out at once, and returns the list of them."""
    send, conditions, failed = ClusterClient._send, [], []

    def send_or_fail(client, destination, request, newest):
        if client._client_id.endswith("-console") and any(condition(request) for condition in conditions):
            failed.append(request)
            raise KafkaError(errors.REQUEST_TIMED_OUT, "no response in time")
        return (yield from send(client, destination, request, newest))

    def add(condition):
        conditions.append(condition)
        return failed

    with patch.object(ClusterClient, "_send", send_or_fail), patch("klamm.server.cluster_client._RETRIES_MS", 0):
        yield add


def lookup_of(*timestamps):
    def matches(request):
        return (
            type(request).__name__ == "ListOffsetsRequest" and request.topics[0].partitions[0].timestamp in timestamps
        )

    return matches


@pytest.mark.parametrize("timestamp", [EARLIEST, LATEST, TIME_MS])
def test_a_failure_in_any_lookup_of_a_scan_is_named(console, time_out, timestamp):
    time_out(lookup_of(timestamp))
    gap = "partitions that cannot be read from their leader are left out: 0"
    for route in "records", "records/stream", "export":
        refusal = console.ask(f"/api/{route}?{SINCE}")
        assert (refusal.status, refusal.json["error"]) == (503, f"{gap}. To go on anyway: allow=incomplete")
    assert console.get("records", topic="orders", start=f"time:{TIME_MS}", allow="incomplete")["incomplete"] == [gap]
    assert gap in console.ask(f"/api/export?{SINCE}&allow=incomplete").headers["Warning"]


@pytest.mark.parametrize(
    "path", [f"/api/records?{SINCE}", f"/api/export?{SINCE}", f"/api/export?{SINCE}&filter=value=tea", "/api/groups"]
)
def test_a_frozen_leader_costs_one_timeout(console, time_out, path):
    failed = time_out(lookup_of(EARLIEST, LATEST, TIME_MS))
    response = console.ask(path)
    assert "cannot be read" in f"{response.headers} {response.body}"
    assert len(failed) == 1


def test_the_next_group_list_asks_the_leader_again(console, time_out):
    failed = time_out(lambda request: not failed and lookup_of(EARLIEST)(request))
    assert [[row["lag"] for row in console.ask("/api/groups").json["groups"]] for _ in range(2)] == [
        [None] * 3,
        [1] * 3,
    ]


def test_an_export_is_aborted_if_a_leader_fails_after_the_headers(console, time_out):
    time_out(lambda request: type(request).__name__ == "FetchRequest")
    with pytest.raises((http.client.IncompleteRead, ConnectionError)):
        console.ask("/api/export?topic=orders")


def test_an_export_is_aborted_at_the_limit_that_the_user_has_not_set(cluster, console):
    cluster.produce("long", values=["a", "b", "c"])
    with patch("klamm.console.records.api._EXPORT_MAX", 2):
        assert console.ask("/api/export?topic=long&format=jsonl&limit=2").body.count(b"\n") == 2
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            console.ask("/api/export?topic=long")


def test_an_export_goes_on_after_records_that_retention_has_just_deleted(cluster, console):
    for value in "gone", "kept":
        cluster.produce("trimmed", value)
    assert klamm("topics", "delete-records", "trimmed", "--before", "1", "-b", cluster.bootstrap_servers).status == 0
    lane = record_scan._Lane
    with patch.object(record_scan, "_Lane", lambda index, low, high: lane(index, 0, high)):  # the start before that
        assert b"kept" in console.ask("/api/export?topic=trimmed&start=oldest").body
