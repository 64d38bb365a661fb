"""Every check can fail: each control, each of its conditions and each key of a fault rule has a case that goes red.

The first tests compare the tables with the declarations, so a new control, argument or key needs a row here.
"""

import json
import time
import warnings
from contextlib import nullcontext
from typing import get_args
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, TopicPartition
from kafka import KafkaConsumer

from compat.harness.waiting import wait_until
from klamm.cli.main import main
from klamm.control.declarations import CONTROLS, FaultAction, RuleKeys
from klamm.control.disruptions import groups
from klamm.control.names import misspelling_of
from klamm.findings import Kind
from klamm.kproto.messages.describe_groups import DescribeGroupsRequest
from klamm.testing import Cluster, ControlError, KlammWarning
from klamm.testing.wire import WireClient
from tests.control.members import PROTOCOLS, member
from tests.control.request_log import exchange, frame
from tests.control.timer_scenarios import KINDS, ask, join
from tests.control.timer_world import CONFIG, world_of
from tests.finding_kinds import finds, stops

RED = (ControlError, KlammWarning)
ORDER = {"key": "alice", "value": {"cups": 2}, "headers": {"source": "web"}, "timestamp": 5}


@pytest.fixture(autouse=True)
def strict():
    with warnings.catch_warnings():
        warnings.simplefilter("error", KlammWarning)
        yield


@pytest.fixture(scope="module")
def cluster():
    """An application has read the one order in orders-0 and not the one in orders-1, and its member is still there."""
    with Cluster(topics=["orders:2", "invoices"], config=CONFIG, control=True, registry=True) as cluster:
        cluster.produce("orders", records=[ORDER, {"value": b"null", "partition": 1}], partition=0)
        cluster.produce("invoices", b"\xff")
        cluster.seek("audit", "orders", 0, to=1)
        with member(cluster, "billing", "invoices", **{"client.id": "worker"}):
            cluster.wait(group="billing", lag=0)
            cluster.fault("count", api="ListGroups", optional=True)
            with WireClient(cluster.bootstrap_servers, client_id="admin") as wire:
                ask(wire, "ListGroups", 4)
            yield cluster


CONDITIONS = {
    # control, argument: the arguments that hold for the application, and what to change to make them false
    ("wait", "group"): ({"group": "billing"}, {"group": "audit"}),
    ("wait", "members"): ({"group": "billing", "members": 1}, {"members": 0}),
    ("wait", "lag"): ({"group": "audit", "lag": 1}, {"lag": 0}),
    ("wait", "topic"): ({"group": "billing", "topic": "invoices"}, {"topic": "orders"}),
    ("wait", "partition"): ({"group": "audit", "lag": 0, "topic": "orders", "partition": 0}, {"partition": 1}),
    ("wait", "records"): ({"topic": "orders", "partition": 1, "records": 1}, {"records": 2}),
    ("wait", "max_records"): ({"topic": "orders", "max_records": 2}, {"max_records": 1}),
    ("wait", "missing_ok"): ({"group": "biling", "members": 0, "missing_ok": True}, {"missing_ok": False}),
    ("wait", "fault"): ({"fault": 1}, {"fault": 9999}),
    ("wait", "hits"): ({"fault": 1, "hits": 1}, {"hits": 2}),
    ("expect", "topic"): ({"topic": "orders", "records": [{}, ORDER], "scope": 0}, {"topic": "invoices"}),
    ("expect", "records"): ({"topic": "orders", "records": [{}, ORDER], "scope": 0}, {"records": [ORDER]}),
    ("records", "topic"): ({"topic": "orders", "count": 2}, {"topic": "invoices"}),
    ("records", "partition"): ({"topic": "orders", "partition": 0, "where": ORDER}, {"partition": 1}),
    ("records", "count"): ({"topic": "orders", "count": 2}, {"count": 3}),
    ("records", "where"): ({"topic": "orders", "where": {"value": b"null"}}, {"where": {"value": None}}),
    ("offsets", "group"): ({"group": "billing"}, {"group": "biling"}),
    ("offsets", "topic"): ({"group": "billing", "topic": "invoices"}, {"topic": "invoice"}),
    ("events", "group"): ({"group": "billing"}, {"group": "biling"}),
    ("requests", "api"): ({"api": "Fetch"}, {"api": "Fetsh"}),
    ("requests", "topic"): ({"api": "Fetch", "topic": "invoices"}, {"topic": "invoice"}),
    ("requests", "group"): ({"api": "JoinGroup", "group": "billing"}, {"group": "biling"}),
    ("requests", "client_id"): ({"api": "JoinGroup", "client_id": "worker"}, {"client_id": "wroker"}),
    ("requests", "node"): ({"api": "JoinGroup", "node": 1}, {"node": 2}),
    ("requests", "since"): ({"api": "JoinGroup", "since": 1.5e12}, {"since": time.time_ns()}),
}
OPTIONS = {
    ("records", "decode"),
    ("requests", "complete"),
    ("report", "since"),
    ("wait", "disconnected_ok"),
    ("wait", "during"),
    ("expect", "during"),
    ("wait", "in_sync"),
    ("recheck", "topic"),
    ("events", "unasked_since"),
}
"""The arguments of the observing controls that state no condition, or whose cases are in other files."""
ACTIONS = {
    # control: arguments with which it cannot do what the test means
    "create_topic": {"topic": "orders"},
    "add_partitions": {"topic": "order", "total": 5},
    "delete_topic": {"topic": "order"},
    "delete_records": {"topic": "orders", "partition": 2},
    "produce": {"topic": "orders", "partition": 2},
    "end_transaction": {"transactional_id": "nobody"},
    "seek": {"group": "billing", "to": "earliest"},
    "settlements": {"group": "billing"},
    "fault": {"do": "hold", "api": "Fetch", "group": "billing"},
    "clear": {"id": 9999},
    "expel": {"group": "billing", "client_id": "wroker"},
    "rebalance": {"group": "audit"},
    "compact": {"topic": "orders"},
    "move": {"topic": "orders"},
    "node": {"id": 2, "do": "kill"},
    "rotate_certificates": {},
    "expire_sessions": {},
    "expire_tokens": {},
    "restore": {"id": 1},
}
WITHOUT_TARGET = {"reset", "note", "outage", "end_outage", "recover", "advance", "snapshot"}
"""The controls that act on the whole cluster, so that there is no name to get wrong."""


def test_every_declared_control_and_condition_has_a_case():
    observing = CONTROLS.keys() - ACTIONS.keys() - WITHOUT_TARGET
    assert {(name, each.name) for name in observing for each in CONTROLS[name].parameters} == {*CONDITIONS, *OPTIONS}
    assert {name for name, _ in (*CONDITIONS, *OPTIONS)} == observing


@pytest.mark.parametrize(("name", "argument"), CONDITIONS)
def test_a_condition_can_be_false(cluster, name, argument):
    holding, change = CONDITIONS[name, argument]
    assert list(change) == [argument]
    assert cluster.control(name, **holding)
    with pytest.raises(RED):
        cluster.control(name, **holding | change, timeout=0)


@pytest.mark.parametrize("name", ACTIONS)
def test_an_action_that_cannot_take_effect_fails(cluster, name):
    with pytest.raises(ControlError) as raised:
        cluster.control(name, **ACTIONS[name])
    assert raised.value.status in (400, 404, 409)


@pytest.mark.parametrize(
    "change",
    [{"key": "bob"}, {"key": None}, {"value": {"cups": 3}}, {"value": {"cups": True}}, {"value": {"cup": None}},
     {"headers": {"source": "app"}}, {"headers": {"source": None}}, {"timestamp": 6}, {"offset": 1}, {"partition": 1}],
    ids=str,
)  # fmt: skip
def test_each_field_of_a_filter_counts(cluster, change):
    assert len(cluster.records("orders", where=ORDER)) == 1
    assert cluster.records("orders", where=ORDER | change, count=0) == []


@pytest.mark.parametrize(
    ("name", "arguments", "kind", "message"),
    [
        ("wait", {"group": "biling", "members": 0}, ControlError, "did you mean billing, which has members"),
        ("wait", {"group": "billign", "members": 0}, ControlError, "did you mean billing, which has members"),
        ("wait", {"group": "billing2", "members": 0}, ControlError, "does not exist"),
        ("wait", {"group": "filling", "members": 0}, ControlError, "did you mean billing, which has members"),
        ("wait", {"group": "other", "members": 0}, ControlError, "does not exist"),
        ("wait", {"group": "audit", "lag": 0, "partition": 0}, ControlError, "needs a topic"),
        ("wait", {"group": "audit", "lag": 0, "topic": "orders", "partition": 2}, ControlError, "no partition 2"),
        ("records", {"where": {}}, KlammWarning, "every record matches"),
        ("records", {"where": {"value": {}}}, KlammWarning, "every object matches"),
        ("records", {"where": {"partition": 2}, "count": 0}, ControlError, "partition 2"),
        ("records", {"where": {"offset": -1}, "count": 0}, ControlError, "negative offset"),
        ("records", {"where": {"partition": 0}, "partition": 1, "count": 0}, ControlError, "both partition 1 and 0"),
        ("records", {"topic": "invoices", "where": {"value": {"a": 1}}, "count": 0}, KlammWarning, "no value in"),
        ("records", {"where": lambda record: (record.key == b"", record.offset == 9)}, TypeError, "all"),
        ("records", {"where": lambda record: (each == 9 for each in record)}, TypeError, "all"),
        ("records", {"where": lambda record: record.value.isdigit}, TypeError, "function isdigit"),
        ("records", {"where": lambda record: record.value.decode().isupper}, KlammWarning, "function isupper"),
        ("records", {"where": lambda record: record.headers[0][1].isdigit}, TypeError, "function isdigit"),
        ("records", {"where": lambda record: record.value.keys, "decode": "json"}, TypeError, "function keys"),
        ("records", {"where": lambda record: {b"alice": "{}".format}.get(record.key)}, KlammWarning, "function format"),
        ("records", {"where": lambda record: {0: [].append}.get(record.offset)}, KlammWarning, "function append"),
        ("requests", {"api": "Heartbeat", "topic": "orders"}, ControlError, "no Heartbeat request names a topic"),
        ("requests", {"since": time.time()}, ControlError, "rather than seconds"),
    ],
)
def test_a_condition_that_is_always_or_never_true_is_reported(cluster, name, arguments, kind, message):
    with pytest.raises(kind, match=message):
        cluster.control(name, **{"topic": "orders"} | arguments if name == "records" else arguments, timeout=0)


def test_only_a_method_of_the_records_own_data_is_refused(klamm_cluster):
    def matching(where):
        return klamm_cluster.records("t", where=where, decode="json")

    klamm_cluster.create_topic("t")
    klamm_cluster.produce("t", {"items": [{"name": "tea"}], "separator": ","})
    with pytest.raises(TypeError, match="function isupper"):
        matching(lambda record: record.value["items"][0]["name"].isupper)
    with finds(Kind.DOUBTFUL_FILTER, "join"):  # Python has only one object for each character
        assert len(matching(lambda record: {",": ",".join}.get(record.value["separator"]))) == 1


def test_an_async_predicate_is_refused(cluster):
    async def is_paid(record):
        return False

    with pytest.raises(TypeError, match="async function"):
        cluster.records("orders", where=is_paid)


def test_asserting_that_nothing_has_arrived(cluster):
    assert cluster.wait(topic="orders-dlq", max_records=0)["records"] == 0
    with stops(Kind.MISTYPED_TOPIC, "orders"):
        cluster.wait(topic="order", max_records=0)
    with pytest.raises(ControlError, match="records=0 is a minimum"):
        cluster.wait(topic="orders", records=0)
    with pytest.raises(ControlError) as raised:
        cluster.records("orders-dlq")
    assert "did you mean" not in str(raised.value)
    assert not [cause for cause in cluster.report()["causes"] if "orders-dlq" in cause and "typo" in cause]


def test_nothing_has_arrived_needs_the_right_name():
    with Cluster(topics=["orders-dlq"]) as cluster:
        with stops(Kind.MISTYPED_TOPIC, "orders-dlq"):
            cluster.wait(topic="orders-dql", max_records=0)
        for topic, partition, status in ("orders-*", None, 400), ("a b", None, 400), ("orders-dlq", 7, 404):
            with pytest.raises(ControlError) as raised:
                cluster.wait(topic=topic, partition=partition, max_records=0)
            assert raised.value.status == status


def test_a_correct_check_for_absence_gets_no_warning(cluster):
    assert cluster.requests(topic="invoices-dlq") == cluster.requests("Produce", topic="invoice*") == []
    assert cluster.events("other") == cluster.records("orders", where={"value": {"error": 1}}, count=0) == []
    assert cluster.wait(group="audit", members=0)["state"] == "Empty"


@pytest.mark.parametrize(
    ("name", "known", "is_typo"),
    [("biling", "billing", True), ("Orders", "orders", True), ("shop.order", "shop.orders", True),
     ("group-a", "group-b", False), ("groupA", "groupB", False), ("shop.eu.orders", "shop.us.orders", False)],
)  # fmt: skip
def test_names_that_differ_on_purpose_are_no_misspellings(name, known, is_typo):
    assert misspelling_of(name, [known]) == (known if is_typo else None)


def test_a_group_whose_first_event_arrives_during_the_call_is_no_misspelling(cluster, monkeypatch):
    read = groups.group_events

    async def read_too_early(controlled, group_id):
        return await read(controlled, None) if group_id is None else []

    monkeypatch.setattr(groups, "group_events", read_too_early)
    assert cluster.events("billing") == []  # a warning is an error in this file


def test_a_warning_reaches_every_kind_of_caller(cluster, capsys):
    text = "events: group biling has no events; did you mean billing?"
    with urlopen(f"{cluster.control_url}/control/events", b'{"group": "biling"}') as response:
        assert (json.load(response), json.loads(response.headers["Klamm-Warnings"])) == ([], [text])
    assert main(["control", "--url", cluster.control_url, "events", "biling"]) == 0
    assert capsys.readouterr() == ("[]\n", f"klamm: warning: {text}\n")
    with warnings.catch_warnings(record=True) as shown:
        warnings.resetwarnings()
        warnings.simplefilter("error")  # a correct test must keep passing with this
        assert cluster.events("biling") == []
    assert [(str(each.message), each.filename) for each in shown] == [(text, __file__)]


# -- evidence that is stale or incomplete --


@pytest.mark.parametrize("kind", KINDS[:2])
def test_a_wait_does_not_accept_a_member_whose_connection_has_closed(kind):
    with Cluster(config=CONFIG) as cluster, world_of(cluster) as world:
        (joined,) = join(world, kind, 1)
        assert cluster.wait(group=world.name, members=1)["state"] == "Stable"
        joined.wire.close()
        with pytest.raises(ControlError, match=f"member {joined.id} of group {world.name} is not connected"):
            cluster.wait(group=world.name, members=1, timeout=0)


def test_a_static_member_that_keeps_its_seat_gets_a_warning():
    with Cluster(topics=["t"]) as cluster:
        with member(cluster, **{"group.instance.id": "one"}):
            cluster.wait(group="g")
            cluster.produce("t", "tea")
            cluster.wait(group="g", lag=0)
        with finds(Kind.ABSENT_MEMBER):
            assert cluster.wait(group="g", members=1)["state"] == "Stable"
        with pytest.raises(ControlError, match="is not connected"):
            cluster.wait(group="g", timeout=0)


def test_a_static_member_without_an_offset_must_be_back_and_have_fetched():
    with Cluster(topics=["t"]) as cluster:
        with member(cluster, **{"group.instance.id": "one"}):
            cluster.wait(group="g")
        with pytest.raises(ControlError, match=r"has not fetched t-0, and the static member .* is not connected"):
            cluster.wait(group="g", members=1, timeout=1)
        with member(cluster, **{"group.instance.id": "one"}):
            assert cluster.wait(group="g", members=1)["state"] == "Stable"


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_after_an_outage_a_wait_needs_the_member_to_be_back(protocol):
    with Cluster(topics=["t"]) as cluster, member(cluster, protocol=protocol):
        cluster.produce("t", "tea")
        cluster.wait(group="g", lag=0)
        with cluster.fault("hold", side="request", times=0, optional=True):
            cluster.outage()
            cluster.end_outage()
            with pytest.raises(ControlError, match="is not connected"):
                cluster.wait(group="g", timeout=0.1)
        cluster.wait(group="g", timeout=60)


@pytest.mark.parametrize("process", [False, True])
def test_an_incomplete_request_log_does_not_look_complete(process):
    with Cluster(process=process) as cluster:
        exchange(cluster, [frame(DescribeGroupsRequest(groups=["g" * 30_000] * 2), 5)] * 50, [1] * 50)
        with pytest.raises(ControlError, match="complete=false to accept"):
            cluster.requests("DescribeGroups")
        with pytest.raises(ControlError, match="the list is incomplete"):
            cluster.requests("DescribeGroups", complete=True)
        assert cluster.control("requests", api="DescribeGroups", **cluster.control("begin_scope")).dropped
        kept = cluster.requests("DescribeGroups", complete=False)
        later = cluster.requests("DescribeGroups", since=kept[-1]["time"], complete=True)
        assert (kept.dropped > 0, later.dropped, later) == (True, 0, kept[-1:])


@pytest.mark.parametrize("assigned", [[0], [0, 1]], ids=str)
def test_the_lag_of_a_consumer_that_assigns_itself_partitions(assigned):
    with Cluster(topics=["t:2"]) as cluster:
        cluster.produce("t", records=[{"partition": 0}, {"partition": 1}])
        consumer = Consumer({**cluster.client_config, "group.id": "g", "enable.auto.commit": False})
        consumer.assign([TopicPartition("t", index, 0) for index in assigned])
        for _ in assigned:
            wait_until(lambda: consumer.poll(0.01) is not None)
        consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
        consumer.close()
        with pytest.raises(ControlError, match=r"a lag of 1, in t-1.*pass `topic` and `partition`"):
            cluster.wait(group="g", lag=0, timeout=0)
        assert cluster.wait(group="g", lag=0, topic="t", partition=0)["lag"] == 0


@pytest.mark.parametrize("start", ["earliest", "latest"])
def test_a_group_that_catches_up_by_skipping_fails(start):
    with Cluster(topics=["t"]) as cluster:
        cluster.produce("t", values=["tea", "milk"])
        consumer = KafkaConsumer("t", group_id="g", auto_offset_reset=start, **cluster.kafka_python_config)
        wait_until(lambda: (consumer.poll(10), consumer.assignment())[1])
        consumer.end_offsets(consumer.assignment())
        wait_until(lambda: (consumer.poll(10), consumer.position(*consumer.assignment()) == 2)[1])
        consumer.commit()
        consumer.close()
        with stops(Kind.SKIPPED_INPUT) if start == "latest" else nullcontext():
            cluster.wait(group="g", lag=0)


def test_a_group_on_a_mistyped_empty_topic_is_waited_for():
    with Cluster(topics=["order", "orders"]) as cluster, member(cluster, topic="order"):
        cluster.produce("orders", "tea")
        with stops(Kind.UNREAD_INPUT, "orders"):
            cluster.wait(group="g", timeout=60)
            cluster.wait(group="g", lag=0, timeout=0)


def test_no_members_needs_a_group_that_has_existed():
    with Cluster(topics=["t"]) as cluster:
        cluster.seek("g", "t", to=0)
        cluster.reset()
        assert cluster.wait(group="g", members=0)["state"] == "Dead"


@pytest.mark.parametrize("unit_ms", [1, 1000])
def test_seek_refuses_a_time_as_an_offset(cluster, unit_ms):
    with pytest.raises(ControlError, match="looks like a time"):
        cluster.seek("audit", "orders", to=time.time_ns() // 10**6 // unit_ms)


# -- fault rules --

SELECTORS = {
    # key: a value that selects the request of `send`, and one that does not
    "api": ("TxnOffsetCommit", "OffsetDelete"),
    "version": (2, 3),
    "client_id": ("app", "other"),
    "topic": ("orders", "invoices"),
    "partition": (1, 0),
    "group": ("shop", "audit"),
    "transactional_id": ("tx", "other"),
    "connection": ("0+", 1 << 30),
    "nth": (1, 2),
    "probability": (1, 1e-12),
}
REGISTRY_SELECTORS = {"method": ("GET", "POST"), "path": ("/subjects", "/schemas/*")}
BROKER_SELECTORS = ("node", "follower")
DETAILS = {"seed", "side", "error", "forward", "whole", "ms", "bytes", "bytes_per_s", "name", "optional", "control"}
"""The keys that select no requests."""
NEEDED = {
    "error": {"error": "NOT_COORDINATOR"}, "delay": {"ms": 1}, "cut": {"bytes": 1}, "garble": {"bytes": 1},
    "throttle": {"bytes_per_s": 1}, "run": {"control": "events"}, "corrupt": {"api": "Fetch"},
}  # fmt: skip


def send(cluster):
    rows = [{"name": "orders", "partitions": [{"partition_index": 1}]}]
    with WireClient(cluster.bootstrap_servers, client_id="app") as wire:
        ask(wire, "TxnOffsetCommit", 2, transactional_id="tx", group_id="shop", topics=rows)
    urlopen(f"{cluster.registry_url}/subjects").close()


def test_every_key_of_a_rule_has_a_case():
    assert {*SELECTORS, *REGISTRY_SELECTORS, *BROKER_SELECTORS, *DETAILS} == RuleKeys.__annotations__.keys()


@pytest.mark.parametrize("key", [*SELECTORS, *REGISTRY_SELECTORS])
def test_a_rule_fails_if_the_application_differs_in_one_key(cluster, key):
    matching, other = (SELECTORS | REGISTRY_SELECTORS)[key]
    api = "TxnOffsetCommit" if key in SELECTORS else "SchemaRegistry"
    with cluster.fault("count", **{"api": api, key: matching}):
        send(cluster)
    with pytest.raises(AssertionError, match="never applied"), cluster.fault("count", **{"api": api, key: other}):
        send(cluster)


def test_a_rule_fails_if_it_selects_another_broker():
    with Cluster(brokers=2) as cluster:
        with (
            pytest.raises(AssertionError, match="never applied"),
            cluster.fault("count", node=2),
            WireClient(cluster.nodes[1].bootstrap_servers) as wire,
        ):
            ask(wire, "ListGroups", 4)
        with (
            pytest.raises(AssertionError, match="never applied"),
            cluster.fault("count", follower=2, topic="x"),
        ):
            cluster.produce("t", "tea")


@pytest.mark.parametrize("do", get_args(FaultAction))
def test_a_rule_with_any_action_fails_if_it_never_applies(cluster, do):
    keys = {"api": "EndTxn", **NEEDED.get(do, {})}
    with pytest.raises(AssertionError, match="never applied"), cluster.fault(do, **keys):
        send(cluster)
