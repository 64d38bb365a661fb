"""The views that need broker internals: the activity feed, rebalance history and pending requests."""

from __future__ import annotations

import json
import time
import urllib.request
from collections.abc import Callable
from urllib.parse import urljoin

import pytest
from confluent_kafka import Producer

from compat.harness.waiting import wait_until
from klamm.console.assets import page_response
from klamm.http.message import Request
from klamm.kproto.messages.join_group import JoinGroupRequest, JoinGroupResponse
from klamm.kproto.messages.produce import ProduceRequest, ProduceResponse
from klamm.kproto.records import Record, build_batch
from klamm.testing.wire import WireClient
from tests.console.running import Console

BY_NAME = 12
"""The last version of Produce with the names of topics."""
HTML = "<img src=x onerror=alert(1)>"


def join_request(group_id: str, member_id: str = "") -> JoinGroupRequest:
    return JoinGroupRequest(
        group_id=group_id,
        session_timeout_ms=30000,
        rebalance_timeout_ms=30000,
        member_id=member_id,
        protocol_type="consumer",
        protocols=[JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")],
    )


@pytest.fixture(autouse=True, scope="module")
def coordinator(console: Console) -> None:
    """The first offsets create the coordinator's topic."""
    console.post("topics", name="views")
    console.post("group/offsets", group="views", topic="views", to="latest")


def test_the_reason_of_a_rebalance(console: Console) -> None:
    with WireClient(console.ready["bootstrap_servers"], client_id="late") as client:
        member_id = client.ask_newest(join_request("joined"), JoinGroupResponse).member_id
        assert client.ask_newest(join_request("joined", member_id), JoinGroupResponse).error_code == 0
    (rebalance,) = console.get("rebalances", search="OINE")["rebalances"]
    assert (rebalance["group"], rebalance["causes"], rebalance["outcome"]) == ("joined", ["late joins"], "running")
    assert console.get("rebalances", group="oine")["total"] == 0


def test_connections_name_their_clients(console: Console) -> None:
    with WireClient(console.ready["bootstrap_servers"], client_id=HTML) as client:
        client.ask_newest(join_request("x"), JoinGroupResponse)
        (row,) = console.get("connections", search="onerror")["connections"]
    assert (row["client"], row["host"], row["waiting"]) == (HTML, "127.0.0.1", [])
    assert "JoinGroup" in row["apis"]


def read_events(console: Console, path: str, until: str, when_ready: Callable[[], object] = lambda: None) -> str:
    """What a stream sends, up to a text."""
    with urllib.request.urlopen(console.root + path, timeout=30) as response:
        read = ""
        while until not in read:
            line = response.readline().decode()
            assert line, read
            read += line
            if line == "event: ready\n":
                when_ready()
        return read


def test_activity(console: Console) -> None:
    """A record has the client that produced it."""
    console.post("topics", name="active")
    data_class = ProduceRequest.TopicProduceData
    batch = build_batch([Record(0, int(time.time() * 1000), b"k", HTML.encode())])
    data = data_class(name="active", partition_data=[data_class.PartitionProduceData(index=0, records=batch)])
    with WireClient(console.ready["bootstrap_servers"], client_id="billing") as client:

        def produce() -> None:
            request = ProduceRequest(acks=-1, timeout_ms=1000, topic_data=[data])
            response = client.ask_newest(request, ProduceResponse, BY_NAME)
            assert response.responses[0].partition_responses[0].error_code == 0

        read = read_events(console, "/api/activity?filter=onerror", "onerror", produce)
    (row,) = json.loads(read.rpartition("data: ")[2])
    assert (row["type"], row["topic"], row["offset"], row["client"]) == ("record", "active", 0, "billing")


def test_the_outcome_of_pending_records(console: Console) -> None:
    console.post("topics", name="outcomes")
    producer = Producer({"bootstrap.servers": console.ready["bootstrap_servers"], "transactional.id": "outcomes"})
    producer.list_topics("outcomes", 60)
    producer.init_transactions(60)
    for end in (producer.abort_transaction, producer.commit_transaction, None):
        producer.begin_transaction()
        producer.produce("outcomes", b"a")
        producer.produce("outcomes", b"b")
        producer.flush(60)
        if end is not None:
            end(60)

    def outcomes() -> object:
        return console.get("transactions", topic="outcomes", partition=0, offsets="7,0,1,2,3,4,6,99")

    assert outcomes() == {"committed": [3, 4], "aborted": [0, 1]}
    producer.commit_transaction(60)
    wait_until(lambda: outcomes() == {"committed": [3, 4, 6, 7], "aborted": [0, 1]}, "the transaction has ended")


@pytest.mark.parametrize(
    ("path", "page"),
    [
        ("/", "/console/"),
        ("/console", "/console/"),
        ("/other/page", "/console/"),
        ("/console/topic/?name=a%26b", "/console/topic?name=a%26b"),
    ],
)
def test_redirects_keep_the_path_of_a_proxy(path: str, page: str) -> None:
    location = dict(page_response(Request("GET", *path.split("?"))).headers)["Location"]
    assert urljoin(f"http://proxy/kafka{path}", location) == f"http://proxy/kafka{page}"


def test_live_values(console: Console) -> None:
    paths = "watch=/api/topics%3Fsearch%3Dnone-such&watch=/api/topic%3Fname%3Dnone"
    read = read_events(console, f"/api/live?{paths}", "there is no topic")
    assert '"total":0' in read
