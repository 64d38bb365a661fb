"""If the broker refuses a batch because of one record, each route names that record, and not the batch's first."""

import json
from urllib.request import Request, urlopen

import pytest

from compat.features.commands.in_process import klamm
from klamm.testing import Cluster, ClusterError

RECORDS = [{"key": "a", "value": "1"}, {"key": "b", "value": "2"}, {"value": "3"}, {"key": "d", "value": "4"}]
COMPACTED = {"cleanup.policy": "compact"}
REASON = "INVALID_RECORD: Compacted topic cannot accept message without key"


@pytest.fixture(scope="module")
def running():
    with Cluster(rest=True) as cluster:
        yield cluster


@pytest.fixture
def cluster(running, monkeypatch):
    monkeypatch.setenv("KLAMM_BOOTSTRAP_SERVER", running.bootstrap_servers)
    running.reset()
    running.create_topic("prices", config=COMPACTED)
    return running


def lines_of(records):
    return "".join(f"{json.dumps(each)}\n" for each in records)


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        ({"value": "3"}, "INVALID_RECORD: line 3: Compacted topic cannot accept message without key"),
        ({"key": "c", "value": "3", "timestamp": "2999-01-01T00:00Z"}, "INVALID_TIMESTAMP: line 3: Timestamp "),
    ],
)
def test_produce_names_the_line_to_skip(cluster, invalid, message):
    lines = lines_of([*RECORDS[:2], invalid, RECORDS[3]])
    done = klamm("produce", "prices", "--json", stdin=lines)
    assert (done.status, message in done.err, "--lines 1-\n" in done.err) == (1, True, True), done.err
    assert klamm("produce", "prices", "--json", "--lines", "1-2,4-", stdin=lines).status == 0
    assert [each.value for each in cluster.records("prices")] == [b"1", b"2", b"4"]


def test_copy_names_the_offset(cluster):
    cluster.produce("source", records=RECORDS)
    done = klamm("copy", "source", "prices")
    assert (done.status, f"source-0, offset 2: {REASON}" in done.err) == (1, True), done.err


def test_the_control_names_the_record(cluster):
    with pytest.raises(ClusterError, match=f"record 3 of prices is refused: {REASON}"):
        cluster.produce("prices", records=RECORDS)


def test_a_seed_names_the_record():
    with pytest.raises(ClusterError, match=rf"\b3\b.* is refused: {REASON}"):
        Cluster(seed={"topics": {"prices": {"config": COMPACTED, "records": RECORDS}}}).start()


def test_the_rest_api_blames_only_that_record(cluster):
    body = json.dumps({"records": RECORDS}).encode()
    request = Request(f"{cluster.rest_url}/topics/prices", body, {"Content-Type": "application/vnd.kafka.json.v2+json"})
    with urlopen(request, timeout=30) as response:
        errors = [each["error"] for each in json.load(response)["offsets"]]
    assert ["without key" in each for each in errors] == [False, False, True, False]
