"""`fault`, `clear`, and the wait for hits."""

import contextlib
import json
import subprocess
import sys
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest
from confluent_kafka import Consumer, TopicPartition

from compat.harness.waiting import eventually, wait_until, wait_until_ready
from klamm.control.dispatch import describe
from klamm.control.disruptions.fault_ledger import FaultLedger
from klamm.findings import Kind
from klamm.kproto import apis, errors
from klamm.kproto.messages.list_groups import ListGroupsRequest, ListGroupsResponse
from klamm.kproto.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from klamm.kproto.messages.produce import ProduceResponse
from klamm.launch.node import NodeInProcess
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control.fault_probes import FAILED, LISTING, listed, offset, send
from tests.finding_kinds import finds
from tests.proxy.item_requests import produce


@pytest.fixture(scope="module")
def shared():
    with Cluster(topics=["t:2"], control=True) as running:
        yield running


@pytest.fixture
def cluster(shared):
    yield shared
    shared.reset()


@pytest.fixture
def client(cluster):
    with WireClient(cluster.bootstrap_servers, client_id="app") as connected:
        yield connected


@pytest.mark.parametrize(
    ("keys", "hits"), [({}, [0]), ({"times": 2}, [0, 1]), ({"times": "0"}, [0, 1, 2, 3]), ({"nth": "2-3"}, [1, 2])]
)
def test_how_often(cluster, keys, hits):
    with cluster.fault("error", **LISTING, **keys) as fault:
        assert [number for number in range(4) if listed(cluster)] == hits
        assert fault.hits == len(hits)
    assert (listed(cluster), fault.hits, fault.clear()) == (0, len(hits), len(hits))


@pytest.mark.parametrize(("do", "appended"), [("lose_request", 0), ("lose_response", 1)])
def test_a_loss_closes_the_connection(cluster, client, do, appended):
    with cluster.fault(do, api="Produce", topic="t"), pytest.raises(ConnectionError):
        offset(client, send(client))
    assert len(cluster.records("t")) == appended


@pytest.mark.parametrize("keys", [{"do": "hold"}, {"do": "delay", "ms": 1e9}], ids=str)
@pytest.mark.parametrize(("side", "appended"), [("request", 0), ("response", 3)])
def test_what_is_held_keeps_its_order(cluster, client, keys, side, appended):
    with cluster.fault(**keys, api="Produce", side=side) as fault:
        sent = [send(client) for _ in range(3)]
        assert cluster.wait(fault=fault)["hits"] == 1
        assert cluster.wait(topic="t", records=appended, max_records=appended)["records"] == appended
    assert [offset(client, each) for each in sent] == [0, 1, 2]


def test_a_hit_waits_for_its_response():
    with Cluster(brokers=2, controllers=1, topics=["t:1:2"], config=LONG_TIMEOUTS) as cluster:
        leader = cluster.leader("t")
        cluster.nodes[3 - leader].kill()
        fault = cluster.fault("hold", api="Produce")
        with WireClient(cluster.nodes[leader].bootstrap_servers) as client:
            client.send(produce(("t", 0), acks=-1), 9)
            wait_until(lambda: fault.hits)
            with pytest.raises(ControlError, match="has 1 hit, of which 1 still lack a response"):
                cluster.wait(fault=fault, timeout=0)


def test_a_rule_that_never_applied_names_what_came_instead(cluster, client):
    with pytest.raises(AssertionError, match=r"never applied; .* Produce v9 from app at node 1: t\[1\]$"):  # noqa: SIM117
        with cluster.fault("lose_request", api="Produce", topic="t", partition=0):
            listed(cluster)
            offset(client, send(client, 1))
    with pytest.raises(AssertionError, match="instead: ListGroups v4 from"), cluster.fault("hold", api="Fetch"):
        listed(cluster)
    with pytest.raises(AssertionError, match="matched 1 request, but nth"), cluster.fault("error", **LISTING, nth=2):
        listed(cluster)
    with pytest.raises(KeyError), cluster.fault("hold"):
        raise KeyError
    with cluster.fault("count", optional=True) as fault:
        cluster.create_topic("own")
        assert (cluster.topics(), cluster.leader("t"), cluster.records("t", 0)) == (["own", "t"], 1, [])
    assert (fault.hits, cluster.clear()["rules"]) == (0, [])


async def test_in_an_async_test(cluster):
    async with await cluster.aio.fault("error", **LISTING) as fault:
        assert listed(cluster) == FAILED
        await cluster.aio.wait(fault=fault)
    with pytest.raises(AssertionError, match="no request of a client"):
        async with cluster.fault("hold"):
            pass


def test_a_wait_that_cannot_end_fails_at_once(cluster):
    fault = cluster.fault("error", **LISTING)
    listed(cluster)
    with pytest.raises(ControlError, match="has 1 hit; it is used up"):
        cluster.wait(fault=fault, hits=2, timeout=600)
    for control in (lambda: cluster.wait(fault=9999), lambda: cluster.clear(9999)):
        with pytest.raises(ControlError, match="no fault rule 9999"):
            control()


@pytest.mark.parametrize("process", [False, True])
def test_the_whole_cluster_counts_together(process):
    of_start = "api=ListGroups,nth=2,do=error,error=COORDINATOR_NOT_AVAILABLE"
    with Cluster(brokers=2, controllers=1, process=process, faults=[of_start], topics=["t:1:1"]) as cluster:
        assert [listed(cluster, node) for node in (1, 2, 1, 2)] == [0, errors.COORDINATOR_NOT_AVAILABLE, 0, 0]
        fault, on_two = cluster.fault("error", times=5, **LISTING), cluster.fault("count", node=2)
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(WireClient(cluster.nodes[1 + n % 2].bootstrap_servers)) for n in range(4)]
            sent = [client.send(ListGroupsRequest(), 4) for client in clients]
            assert [client.receive(ListGroupsResponse, 4, 1).error_code for client in clients] == [FAILED] * len(sent)
        cluster.nodes[2].kill()
        assert (fault.hits, on_two.hits) == (4, 2)
        cluster.nodes[2].start()
        assert [listed(cluster, node) for node in (2, 1, 2)] == [FAILED, 0, 0]

        with cluster.fault("lose_request", api="Produce"), pytest.raises(ConnectionError):  # noqa: SIM117
            with WireClient(cluster.nodes[cluster.leader("t")].bootstrap_servers) as client:
                for each in [send(client) for _ in range(20)]:
                    offset(client, each)
        assert cluster.records("t") == [], "nothing overtakes a lost request"

        held = cluster.fault("hold", api="ListGroups", client_id="held")
        with WireClient(cluster.nodes[1].bootstrap_servers, client_id="held") as client:
            cluster.clear(1)
            client.send(ListGroupsRequest(), 4)
            cluster.wait(fault=held)
            cluster.reset()
            assert client.receive(ListGroupsResponse, 4, 1).error_code == 0
        assert [listed(cluster, node) for node in (2, 1, 2)] == [0, errors.COORDINATOR_NOT_AVAILABLE, 0]
        assert [rule["id"] for rule in cluster.clear()["rules"]] == [1]


def test_the_brokers_of_a_command_count_together(tmp_path):
    rule, ready_file = "api=ListGroups,times=1,do=error,error=14", tmp_path / "ready"
    start = [sys.executable, "-m", "klamm", "start", "--memory", "--port", "0", "--stop-on-stdin-close", "--fault"]
    refused = subprocess.run([*start, "do=hold"], input="", capture_output=True, text=True, timeout=60, check=False)
    assert refused.returncode and "do=hold needs --control" in refused.stderr
    with subprocess.Popen(
        [*start, rule, "--brokers", "2", "--ready-file", ready_file], stdin=subprocess.PIPE
    ) as process:
        codes = []
        for address in wait_until_ready(process, ready_file)["bootstrap_servers"].split(","):
            with WireClient(address) as client:
                codes.append(client.ask(ListGroupsRequest(), 4, ListGroupsResponse).error_code)
    assert codes == [FAILED, 0]


def test_no_request_comes_before_the_rules_of_a_restarted_node(monkeypatch):
    with Cluster(faults=["api=ListGroups,do=error,error=14"]) as cluster, contextlib.ExitStack() as stack:
        start, clients = NodeInProcess.start, []

        async def start_with_a_client(node):
            await start(node)
            clients.append(stack.enter_context(WireClient(node.serving.address, client_id="early")))
            clients[0].send(ListGroupsRequest(), 4)
            await eventually(lambda: node.node.broker.request_counts.of(apis.LIST_GROUPS, 4, "early").requests)

        monkeypatch.setattr(NodeInProcess, "start", start_with_a_client)
        cluster.nodes[1].restart()
        assert clients[0].receive(ListGroupsResponse, 4, 1).error_code == FAILED


def test_the_keys_of_a_rule_are_listed():
    assert {"do", "api", "times", "node", "timeout"} < set(describe("fault")["arguments"]) - {"keys"}


def test_rules_outlast_the_only_broker():
    with Cluster() as cluster:
        first = cluster.fault("error", **LISTING, times=2)
        listed(cluster)
        cluster.nodes[1].kill()
        cluster.fault("error", **LISTING)
        assert first.clear() == 1
        cluster.nodes[1].start()
        assert [listed(cluster) for _ in range(2)] == [FAILED, 0]


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({"do": "explode"}, "do must be one of"),
        ({"do": 5}, "do must be a string"),
        ({"order": 1}, "unknown key order"),
        ({"topic": 5}, "topic must be a string"),
        ({"client_id": ["a"]}, "client_id must be a string"),
        ({"group": ""}, "group cannot be ''"),
        ({"api": {"a": 1}}, "unknown API"),
        ({"api": []}, "api cannot be"),
        ({"times": True}, "times cannot be True"),
        ({"times": 1.5}, "whole number"),
        ({"times": 10**400}, "must be a number"),
        ({"times": -1}, "0 or above"),
        ({"nth": 0}, "from 1 on"),
        ({"partition": "3-1"}, "from 0 on"),
        ({"partition": 1.5}, "a number or a range"),
        ({"probability": 10}, "at most 1"),
        ({"ms": 5}, "ms has no effect with do=hold"),
        ({"optional": "perhaps"}, "optional must be one of"),
        ({"do": "error"}, "requires error"),
        ({"do": "error", "error": 0}, "NONE"),
        ({"do": "error", "error": [6]}, "unknown error"),
        ({"do": "error", "error": 6, "forward": "perhaps"}, "forward must be one of"),
        ({"do": "garble", "bytes": 1, "side": "request"}, "needs klamm proxy"),
        ({"do": "corrupt", "api": "Produce"}, "only with api=Fetch and api=ShareFetch, not with Produce"),
        ({"do": "corrupt", "api": "*Fetch"}, "not with OffsetFetch"),
        ({"do": "corrupt", "api": "SchemaRegistry"}, "not 'corrupt'"),
        ({"do": "corrupt", "side": "request"}, "cannot have side=request"),
        ({"do": "corrupt", "follower": 1}, "do=corrupt cannot be combined with follower"),
        ({"do": "corrupt", "bytes": 1}, "bytes has no effect with do=corrupt"),
        ({"node": 7}, "no broker 7"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_invalid_rules(shared, keys, cause):
    body = json.dumps({"do": "hold", **keys}).encode()
    with pytest.raises(HTTPError) as raised:
        urlopen(Request(f"{shared.control_url}/control/fault", body, {"Content-Type": "application/json"}))
    with raised.value as response:
        assert (response.status, cause in json.load(response)["error"]) == (404 if "node" in keys else 400, True)
    assert shared.clear()["rules"] == []


@pytest.mark.parametrize(
    ("keys", "reason"),
    [
        ({"api": "Fetch", "group": "g"}, "no Fetch request names a group; use client_id"),
        ({"api": ["Produce", "Fetch"], "group": "g"}, "no Produce or Fetch request names a group"),
        ({"api": "Heartbeat", "topic": "t"}, "no Heartbeat request names a topic"),
        ({"api": "Metadata", "partition": 0}, "no Metadata request names a partition"),
        ({"api": "FindCoordinator", "group": "g", "transactional_id": "p"}, "names a group and a transactional_id"),
        ({"api": "Produce", "version": "99+"}, "no Produce request has such a high version"),
    ],
    ids=str,
)
def test_a_rule_that_can_never_match_is_refused_unless_optional(cluster, keys, reason):
    with pytest.raises(ControlError, match=reason) as refused:
        cluster.fault("hold", **keys)
    assert refused.value.status == 400
    assert cluster.fault("hold", optional=True, **keys).hits == 0


@pytest.mark.parametrize(
    "keys",
    [
        {"api": "*Fetch", "group": "g"},
        {"api": "ShareFetch", "group": "g", "topic": "t", "partition": 0},
        {"api": "Produce", "transactional_id": "p", "topic": "t"},
        {"api": "FindCoordinator", "transactional_id": "p"},
        {"api": "DescribeConfigs", "group": "g"},
        {"api": "ConsumerGroupHeartbeat", "topic": "t"},
        {"api": "ApiVersions", "version": 99},
        {"group": "g", "transactional_id": "p", "topic": "t", "partition": 0},
    ],
    ids=str,
)
def test_a_rule_that_some_request_matches_is_accepted(keys):
    with finds(Kind.UNUSED_SHARED_RULE), Cluster(topics=["t:2"]) as cluster:
        rule = cluster.control("fault", do="hold", **keys)  # without a handle, which would fail the test for no hits
        cluster.clear(rule["id"])


@pytest.mark.parametrize(("whole", "stored"), [(False, 1), (True, 0)])
def test_an_error_for_the_whole_request(cluster, client, whole, stored):
    with cluster.fault("error", api="Produce", partition=0, error="NOT_ENOUGH_REPLICAS", whole=whole):
        (topic,) = client.ask(produce(("t", 0), ("t", 1)), 9, ProduceResponse).responses
    assert sum(not row.error_code for row in topic.partition_responses) == len(cluster.records("t")) == stored


@pytest.mark.parametrize("version", [7, 9])
@pytest.mark.parametrize("is_for_all", [False, True])
@pytest.mark.parametrize("more", [{}, {"group": "g"}, {"forward": True}], ids=str)
def test_an_unstable_offset_is_an_error_of_partitions(cluster, client, version, is_for_all, more):
    committer = Consumer({**cluster.client_config, "group.id": "g"})
    committer.commit(offsets=[TopicPartition("t", 1, 0)], asynchronous=False)
    committer.close()
    group = OffsetFetchRequest.OffsetFetchRequestGroup
    topic = group.OffsetFetchRequestTopics if version > 7 else OffsetFetchRequest.OffsetFetchRequestTopic
    asked = {"group_id": "g", "topics": None if is_for_all else [topic(name="t", partition_indexes=[1])]}
    request = OffsetFetchRequest(groups=[group(**asked)]) if version > 7 else OffsetFetchRequest(**asked)
    with cluster.fault("error", api="OffsetFetch", error="UNSTABLE_OFFSET_COMMIT", **more):
        response = client.ask(request, version, OffsetFetchResponse)
    (of_group,) = response.groups or [response]
    rows = [(row.partition_index, row.error_code) for each in of_group.topics for row in each.partitions]
    assert (of_group.error_code, rows) == (0, [(1, errors.UNSTABLE_OFFSET_COMMIT)])


def test_a_bug_while_counting_holds_no_request(monkeypatch, caplog):
    decide, bugs = FaultLedger._decide, [RuntimeError("a bug")]

    def fail_once(ledger, matched):
        if bugs:
            raise bugs.pop()
        return decide(ledger, matched)

    monkeypatch.setattr(FaultLedger, "_decide", fail_once)
    caplog.set_level("ERROR", "klamm")
    with Cluster(brokers=2, controllers=1, process=True, config=LONG_TIMEOUTS) as cluster:
        cluster.fault("error", **LISTING)
        assert [listed(cluster), listed(cluster)] == [errors.NONE, FAILED]
    assert "cannot count the hits of fault rules" in caplog.text
