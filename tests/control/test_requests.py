"""`requests`: what the log shows on each path of a request. The tests with `shared` also run on Kafka, in compat/."""

import asyncio
import json
import socket
import time
from itertools import pairwise
from urllib.request import Request, urlopen

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import wait_until
from klamm.client.wire_client import WireClient
from klamm.control.errors import ControlError
from klamm.control.requests import listing
from klamm.control.requests.decoding import EntryDecoder
from klamm.engine.fault_proxy import FaultProxy
from klamm.faults.rules import parse_rule
from klamm.kproto.errors import ProtocolError
from klamm.kproto.message_summary import TopicNames
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_topics import DeleteTopicsRequest
from klamm.kproto.messages.list_groups import ListGroupsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.kproto.uuids import uuid_text
from klamm.runtime.clock import SystemClock
from klamm.runtime.steps import run_to_completion
from klamm.server.network.logged_frames import header_of
from klamm.system.addresses import split_address
from klamm.testing import Cluster
from tests.control import members
from tests.control.request_log import SMALL, ask, connect, exchange, fetch, frame, logged, produce, written


@pytest.fixture(scope="module")
def running():
    with Cluster(topics=["t:2", "u"], config=SMALL) as cluster:
        yield cluster


@pytest.fixture
def shared(running):
    running.reset()
    return running


def fetched(entry):
    return [row["records"] for row in entry["response"]["responses"][0]["partitions"]]


@pytest.mark.parametrize("version", [3, 9])
@pytest.mark.parametrize(("size", "count"), [(10, 1), (1000, 16), (1000, 400)], ids=["small", "16 KB", "large"])
def test_produce(shared, version, size, count):
    request, began_ms = produce(size, count, (0, 1)), time.time() * 1000
    with connect(shared) as client:
        for _ in range(3):  # native code serves all but the first, unless they are large
            ask(client, request, version)
    log = shared.requests()
    batch = {
        "base_offset": 0, "last_offset": count - 1, "count": count, "producer_id": -1, "producer_epoch": -1,
        "base_sequence": -1, "transactional": False, "control": False, "compression": "none",
        "bytes": len(request.topic_data[0].partition_data[0].records),
    }  # fmt: skip
    rows = [{"name": "t", "partition_data": [{"index": index, "records": [batch]} for index in (0, 1)]}]
    assert [each["request"] for each in log] == [
        {"transactional_id": None, "acks": -1, "timeout_ms": 10_000, "topic_data": rows}
    ] * 3
    assert [written(each) for each in log] == [0, count, 2 * count]
    row = log[2]["response"]["responses"][0]["partition_responses"][0]
    assert ("log_start_offset" in row) is (version >= 5)
    keys = "node", "client_id", "api", "version", "topics", "groups", "errors"
    assert [log[2][key] for key in keys] == [1, "app", "Produce", version, ["t"], [], []]
    times = [each[key] for each in log for key in ("time", "response_time")]
    assert began_ms - 20 < times[0] and times == sorted(set(times)) and times[-1] < time.time() * 1000 + 20
    assert (log.dropped, len({each["connection"] for each in log})) == (0, 1)


def test_a_pipeline_with_acks_0_and_other_requests(shared):
    """The correlation ids are all the same, except for the requests that get no response."""
    one, silent, other = frame(produce(), 9), frame(produce(acks=0), 9, 2), frame(ListGroupsRequest(), 4)
    exchange(shared, [one, one, silent + one * 3 + silent, silent + one + other + one], [1, 1, 3, 3])
    log = shared.requests()
    offsets = [each["response"] and (written(each) if each["api"] == "Produce" else "groups") for each in log]
    assert offsets == [0, 1, None, 3, 4, 5, None, None, 8, "groups", 9]
    assert [each["response_time"] is None for each in log] == [offset is None for offset in offsets]
    assert log[4]["time"] < log[3]["response_time"] and log[9]["time"] < log[8]["response_time"]


def test_a_request_is_logged_while_it_waits_behind_another(shared):
    with socket.create_connection(split_address(shared.bootstrap_servers), 10) as own:
        with shared.fault("hold", api="Produce"):
            own.sendall(frame(produce(), 9, 1) + frame(ListGroupsRequest(), 4, 2))
            assert [each["response"] for each in logged(shared, 2)] == [None, None]
        wait_until(lambda: shared.requests()[1]["response"])
    write, later = shared.requests()
    assert write["time"] < later["time"] < write["response_time"] <= later["response_time"]


@pytest.mark.parametrize(
    ("do", "keys", "outcome"),
    [
        ("error", {"error": "NOT_ENOUGH_REPLICAS"}, "NOT_ENOUGH_REPLICAS for t-0, NOT_ENOUGH_REPLICAS for t-1"),
        ("error", {"error": "NOT_ENOUGH_REPLICAS", "partition": 1}, "NOT_ENOUGH_REPLICAS for t-1"),
        ("error", {"error": "CORRUPT_MESSAGE", "forward": True}, "CORRUPT_MESSAGE for t-0, CORRUPT_MESSAGE for t-1"),
        ("lose_request", {}, None),
        ("lose_response", {}, None),
        ("cut", {"bytes": 20}, None),
    ],
)  # fmt: skip
def test_faults(shared, do, keys, outcome):
    with connect(shared) as client, shared.fault(do, api="Produce", name="f", **keys):
        try:
            ask(client, produce(partitions=(0, 1)), 9)
        except ConnectionError:
            assert outcome is None
    (entry,) = shared.requests()
    assert [row["index"] for row in entry["request"]["topic_data"][0]["partition_data"]] == [0, 1]
    assert (entry["errors"], entry["response"] is None) == ([keys["error"]] if outcome else [], not outcome)
    (row,) = shared.report()["errors"]
    reported = ", ".join(sorted(row["text"].partition("node 1: ")[2].split(", ")))  # Kafka's order varies
    assert reported == (outcome or "connection closed: the fault rule f applies")


def test_delayed_dropped_and_throttled_responses(shared):
    with connect(shared) as client:
        with shared.fault("delay", api="Produce", ms=50):
            ask(client, produce(), 9)
        with shared.fault("throttle", api="Produce", bytes_per_s=1000):
            ask(client, produce(), 9)
        with shared.fault("drop", api="Produce"):
            client.send(produce(), 9)
            ask(client, produce(), 9)
    log = shared.requests()
    assert [each["response"] and written(each) for each in log] == [0, 1, None, 3]
    assert all(each["response_time"] - each["time"] > 30 for each in log[:2])


def test_a_garbled_response_is_logged_as_the_client_got_it(shared):
    with connect(shared) as client, shared.fault("garble", api="Produce", bytes=1000), pytest.raises(ProtocolError):
        ask(client, produce(), 3)
    assert [list(each["response"]) for each in shared.requests()] == [["bytes"]]


def test_fetch_with_a_session_and_large_responses(shared):
    with connect(shared) as client:
        ask(client, produce(count=2, partitions=(0, 1)), 9)
        session_id = ask(client, fetch(0, (0, 1), session_epoch=0), 12).session_id
        ask(client, produce(count=3), 9)
        ask(client, fetch(2, (0, 1), session_id=session_id, session_epoch=1), 12)
        ask(client, fetch(5, session_id=session_id, session_epoch=2), 12)
        ask(client, fetch(partitions=(), session_id=session_id, session_epoch=3), 12)
        for _ in range(3):
            ask(client, produce(1000, 100, (0, 1)), 9)
        for version in (4, 12):
            ask(client, fetch(0, (0, 1)), version)
    log = shared.requests("Fetch", topic="t")
    spans = [
        [[(row["base_offset"], row["last_offset"]) for row in rows] for rows in fetched(log[at])] for at in (0, 1, 4, 5)
    ]
    large = [[(0, 1), (2, 4), (5, 104), (105, 204), (205, 304)], [(0, 1), (2, 101), (102, 201), (202, 301)]]
    assert spans == [[[(0, 1)], [(0, 1)]], [[(2, 4)]], large, large]
    assert (log[3]["request"]["topics"], log[3]["response"]["responses"], log[3]["topics"]) == ([], [], ["t"])


def test_a_large_response_has_a_reduced_summary(tmp_path):
    for data_dir, known in ((None, True), (tmp_path / "data", False)):  # Python must not read a mapped file
        with Cluster(topics=["t"], data_dir=data_dir) as cluster, connect(cluster) as client:
            exchange(cluster, [frame(produce(2000), 9) * 200], [200])
            size = len(ask(client, fetch(), 12).responses[0].partitions[0].records)
            ((*batches, rest),) = fetched(cluster.requests("Fetch")[0])
            assert [each["base_offset"] for each in batches] == list(range(66 * known))
            assert (rest["count"], rest["bytes"] + sum(each["bytes"] for each in batches)) == (None, size)


def test_topic_ids_keep_their_names_after_a_deletion(shared):
    with connect(shared) as client:
        ask(
            client,
            CreateTopicsRequest(
                topics=[CreateTopicsRequest.CreatableTopic(name="new", num_partitions=1, replication_factor=1)],
                timeout_ms=10_000,
            ),
            7,
        )
        listing = MetadataRequest(topics=[MetadataRequest.MetadataRequestTopic(name="new")])
        wait_until(lambda: not ask(client, listing, 12).topics[0].error_code)
        topic_id = ask(client, listing, 12).topics[0].topic_id
        ask(client, produce(topic="", topic_id=topic_id), 13)
        ask(client, DeleteTopicsRequest(topic_names=["new"], timeout_ms=10_000), 5)
    log = shared.requests("Produce|*Topics", topic="n*")
    assert [(each["api"], each["topics"]) for each in log] == [
        (api, ["new"]) for api in ("CreateTopics", "Produce", "DeleteTopics")
    ]
    assert log[1]["request"]["topic_data"][0]["topic_id"] == uuid_text(topic_id)
    assert log[0]["response"]["topics"][0]["topic_id"] == uuid_text(topic_id)


@pytest.mark.parametrize("protocol", members.PROTOCOLS)
def test_real_clients(shared, protocol):
    members.produce(shared, "t", b"a", b"b")
    with members.member(shared, protocol=protocol, **{"client.id": "billing"}):
        shared.wait(group="g", lag=0)
    commits = shared.requests("*Commit", group="g", topic="t")
    assert commits[-1]["request"]["topics"][0]["partitions"][0]["committed_offset"] == 2
    assert commits[0]["time"] >= shared.requests("Produce")[0]["response_time"]
    assert shared.requests("FindCoordinator", group="g") and shared.requests("ListOffsets", topic="t")
    assert {each["client_id"] for each in shared.requests()} == {"billing", "rdkafka"}
    if protocol == "classic":
        assert shared.requests("JoinGroup", topic="t")[0]["request"]["protocols"][0]["metadata"]["topics"] == ["t"]
        assignment = shared.requests("SyncGroup")[0]["response"]["assignment"]
        assert assignment["assigned_partitions"] == [{"topic": "t", "partitions": [0, 1]}]
    else:
        assert shared.requests("ConsumerGroupHeartbeat", topic="t", group="g")
    log = shared.requests()
    assert json.loads(json.dumps(log, allow_nan=False)) == log
    assert not [each for each in log if "bytes" in each["request"] or "bytes" in (each["response"] or ())]


def test_filters_and_their_mistakes(shared, monkeypatch):
    with connect(shared, "one") as one, connect(shared, "two") as two:
        ask(one, produce(), 9)
        since = int(shared.requests()[0]["time"]) + 1
        wait_until(lambda: time.time() * 1000 > since + 20)
        ask(two, produce(topic="u"), 9)
        ask(two, fetch(99), 12)

    def found(*api, **filters):
        return [(each["client_id"], each["api"]) for each in shared.requests(*api, **filters)]

    first, second, third = ("one", "Produce"), ("two", "Produce"), ("two", "Fetch")
    assert found() == found("produce | Fetch", node=1) == [first, second, third]
    assert found(client_id="t*") == found(since=since) == [second, third]
    assert (found(topic="t"), found("*Fetch"), found(group="*")) == ([first, third], [third], [])
    assert shared.requests("Fetch")[0]["errors"] == ["OFFSET_OUT_OF_RANGE"]
    for filters, status, text in [
        ({"api": "Prodcue"}, 400, "there is no API 'Prodcue'; did you mean Produce?"),
        ({"api": "Fetch|offset_commit"}, 400, "did you mean OffsetCommit?"),
        ({"api": "Fetch|"}, 400, "use a name such as Produce"),
        ({"node": 9}, 404, "there is no node 9"),
    ]:
        with pytest.raises(ControlError) as raised:
            shared.requests(**filters)
        assert raised.value.status == status and text in raised.value.message
    if shared.engine == "klamm":
        decoded, decode = [], EntryDecoder.decode
        monkeypatch.setattr(EntryDecoder, "decode", lambda *given: decoded.append(given) or decode(*given))
        assert (found("Produce", client_id="two"), len(decoded)) == ([second], 1)


def test_malformed_and_huge_requests(shared):
    good = frame(produce(5000), 9)
    for data in (good[:-9], frame(ListGroupsRequest(), 4)[:-2], good[:10]):
        with socket.create_connection(split_address(shared.bootstrap_servers), 10) as own:
            own.sendall((len(data) - 4).to_bytes(4) + data[4:])
            assert own.recv(1) == b""
    with connect(shared) as client:
        ask(client, ListGroupsRequest(states_filter=["x" * 30_000] * 40), 4)
    future = bytearray(frame(ApiVersionsRequest(), 3))
    future[7] = 9
    exchange(shared, [future], [1])
    assert [
        (each["api"], list(each["request"]), each["errors"], bool(each["response"])) for each in shared.requests()
    ] == [
        ("Produce", ["bytes"], [], False),
        ("ListGroups", ["bytes"], [], False),
        ("ListGroups", ["bytes"], [], True),
        ("ApiVersions", ["bytes"], ["UNSUPPORTED_VERSION"], True),
    ]


def last_request_ms(cluster):
    host = cluster._running()
    return host._call(listing.last_request_ms(host._controlled.new_call(10)))


@pytest.mark.parametrize("process", [False, True])
def test_the_log_of_several_brokers_survives_their_ends(process):
    with Cluster(brokers=2, controllers=1, topics=["t"], process=process) as cluster:
        assert (cluster.requests(), last_request_ms(cluster)) == ([], None)
        asked = []

        def ask_both():
            for node in (1, 2, 1):
                with connect(cluster, f"app-{len(asked)}", node) as client:
                    ask(client, ListGroupsRequest(), 4)
                asked.append((node, f"app-{len(asked)}"))

        def check():
            log = cluster.requests()
            assert [(each["node"], each["client_id"]) for each in log] == asked
            assert all(after["time"] >= before["response_time"] for before, after in pairwise(log))
            assert len({(each["node"], each["connection"]) for each in log}) == len(asked)
            assert last_request_ms(cluster) == log[-1]["time"]

        ask_both()
        check()
        assert [each["client_id"] for each in cluster.requests(node=2)] == ["app-1"]
        cluster.nodes[1].restart()
        ask_both()
        check()
        cluster.nodes[1].kill()
        check()
        cluster.nodes[1].start()
        cluster.reset()
        assert (cluster.requests(), last_request_ms(cluster)) == ([], None)
        asked.clear()
        ask_both()
        for node in cluster.nodes.values():
            node.kill()
        check()


def test_followers_are_not_logged_and_a_restore_keeps_the_log():
    with Cluster(brokers=2, control=True, config=SMALL, rest=True) as cluster:
        snapshot = cluster.snapshot()
        cluster.create_topic("t", 2, replication_factor=2)
        members.produce(cluster, "t", b"a")
        assert cluster.leader("t") in (1, 2)
        with connect(cluster) as client:
            ask(client, ListGroupsRequest(), 4)
            cluster.restore(snapshot)
            ask(client, ListGroupsRequest(), 4)
        log = cluster.requests()
        assert {each["client_id"] for each in log} == {"rdkafka", "app"}
        assert [written(each) for each in cluster.requests("Produce", topic="t")][-1] == 0
        with urlopen(
            Request(
                f"{cluster.control_url}/control/requests?api=ListGroups", b"{}", {"Content-Type": "application/json"}
            )
        ) as response:
            assert json.load(response) == {"dropped": 0, "requests": log[-2:]}
        assert [each["api"] for each in log[-2:]] == ["ListGroups"] * 2


async def test_the_proxy_for_kafka_logs_and_reports_what_its_rules_inject():
    """A klamm broker stands in for Kafka, which takes too long to start."""

    def send(port):
        with WireClient(f"127.0.0.1:{port}", 10, "app") as client:
            for _ in range(3):
                ask(client, produce(1000, 100), 9)
            ask(client, fetch(), 12)
            with pytest.raises(ConnectionError):
                ask(client, produce(), 9)

    async with Cluster(topics=["t"]) as cluster:
        clock, port = SystemClock(asyncio.get_running_loop()), free_port()
        proxy = FaultProxy(1, port, split_address(cluster.bootstrap_servers)[1], clock, TopicNames())
        error = "api=Produce,do=error,error=NOT_ENOUGH_REPLICAS"
        rules = f"{error},nth=1", f"{error},forward=true,nth=2", "api=Produce,do=lose_response,nth=4,name=f"
        proxy.replace_rules(list(map(parse_rule, rules)))
        await proxy.proxy.start()
        await asyncio.to_thread(send, port)
        await proxy.proxy.stop()
    decoder, entries = EntryDecoder(1, {}, 0), [each for ring in proxy.recorder.rings for each in ring.entries]
    *writes, read = (run_to_completion(decoder.decode(each, header_of(each)))[0] for each in entries)
    assert [each["response"] and each["errors"] for each in writes] == [["NOT_ENOUGH_REPLICAS"]] * 2 + [[], None]
    assert [row["last_offset"] for row in fetched(read)[0]] == [99, 199] and len(entries[-1].response) < 300
    assert [row["text"].partition("node 1: ")[2] for row in proxy.failures] == [
        *["NOT_ENOUGH_REPLICAS for t-0"] * 2,
        "connection closed: the fault rule f applies",
    ]


def test_a_filter_that_cannot_match_is_refused():
    with Cluster() as cluster:
        with pytest.raises(ControlError, match="no Produce request names a group; use client_id"):
            cluster.requests("Produce", group="g")
        assert cluster.requests(["Produce", "OffsetCommit"], group="g") == []
