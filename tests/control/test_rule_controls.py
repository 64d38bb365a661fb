"""Fault rules that run a control."""

import json
import subprocess
import sys

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException

from compat.harness.waiting import wait_until
from klamm.kproto import errors
from klamm.kproto.messages.produce import ProduceResponse
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.cluster_settings import LONG_TIMEOUTS
from tests.control import test_faults
from tests.control.fault_probes import FAILED, LISTING, listed, offset, send
from tests.proxy.item_requests import produce

shared, cluster, client = test_faults.shared, test_faults.cluster, test_faults.client  # fixtures
WITH_PROCESSES = pytest.mark.parametrize("process", [False, True])


def commit_with_an_expulsion(cluster, group, side):
    """Return the error code of a real consumer's commit, at which a rule expels that consumer."""
    with WireClient(cluster.nodes[cluster.leader("t")].bootstrap_servers) as client:
        offset(client, send(client))
    settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 0}
    consumer = Consumer(cluster.client_config | settings)
    try:
        consumer.subscribe(["t"])
        record = consumer.poll(30)
        with cluster.fault("run", api="OffsetCommit", control={"name": "expel", "group": group}, **side) as rule:
            try:
                consumer.commit(record, asynchronous=False)
            except KafkaException as error:
                return error.args[0].code()
            finally:
                assert cluster.wait(fault=rule, timeout=0)["hits"] == 1
        return errors.NONE
    finally:
        consumer.close()


def check_both_sides(cluster):
    assert commit_with_an_expulsion(cluster, "before", {}) == KafkaError.UNKNOWN_MEMBER_ID
    assert commit_with_an_expulsion(cluster, "after", {"side": "response"}) == errors.NONE


@WITH_PROCESSES
def test_a_member_is_expelled_before_or_after_its_commit(process):
    with Cluster(brokers=2, controllers=1, topics=["t:1:1"], process=process, config=LONG_TIMEOUTS) as cluster:
        check_both_sides(cluster)


def test_the_request_and_the_wait_go_on_only_after_the_control(cluster, client):
    with cluster.fault("run", api="Produce", control="wait topic=gate timeout=60") as rule:
        sent = [send(client) for _ in range(3)]
        wait_until(lambda: rule.hits)
        with pytest.raises(ControlError, match="1 still lack the end of the control"):
            cluster.wait(fault=rule, timeout=0)
        assert cluster.records("t") == []
        cluster.produce("gate", "open")
        cluster.wait(fault=rule)
        assert [offset(client, each) for each in sent] == [0, 1, 2]


@pytest.mark.parametrize("wait", ["wait topic=t records=9", "records t count=9"])
@pytest.mark.parametrize("end", ["clear", "reset"])
def test_the_removal_of_a_rule_ends_its_wait(cluster, client, end, wait):
    rule = cluster.fault("run", api="Produce", side="response", control=f"{wait} timeout=600")
    sent = send(client)
    cluster.wait(topic="t")
    getattr(cluster, end)()
    assert (offset(client, sent), rule.failure()) == (0, "")
    with pytest.raises(ControlError, match="has been removed"):
        cluster.wait(fault=rule)


def test_a_request_without_a_response_runs_the_control_too(cluster, client):
    with cluster.fault("run", api="Produce", side="response", control="wait topic=t records=1") as rule:
        client.send(produce(("t", 0), acks=0), 9)
        cluster.wait(fault=rule)


def test_a_failed_control_fails_the_rule_but_not_the_request(cluster, client):
    cause = "has 1 hit; its control failed: group nobody does not exist"
    with pytest.raises(AssertionError, match=cause):  # noqa: SIM117
        with cluster.fault("run", api="Produce", control="expel nobody", optional=True) as rule:
            assert offset(client, send(client)) == 0
            with pytest.raises(ControlError, match=cause) as raised:
                cluster.wait(fault=rule)
    assert (raised.value.status, raised.value.saw["failure"]) == (404, "group nobody does not exist")


def test_a_rule_can_add_and_clear_rules(cluster, client):
    with cluster.fault("run", api="Produce", control={"name": "fault", "do": "error", "times": 0, **LISTING}):
        assert [listed(cluster), offset(client, send(client)), listed(cluster)] == [0, 0, FAILED]
    with cluster.fault("run", api="Produce", control="clear"):
        assert [offset(client, send(client)), listed(cluster)] == [1, 0]


@WITH_PROCESSES
@pytest.mark.parametrize("do", ["kill", "restart"])
def test_a_control_can_end_the_node_that_holds_the_request(process, do):
    with Cluster(topics=["t:1"], process=process) as cluster:
        rule = cluster.fault("run", api="Produce", side="response", control=f"node {do} id=1")
        with WireClient(cluster.bootstrap_servers) as client, pytest.raises(ConnectionError):
            client.ask(produce(("t", 0)), 9, ProduceResponse)
        cluster.wait(fault=rule)
        if do == "kill":
            cluster.nodes[1].start()
        assert len(cluster.records("t")) == 1


@WITH_PROCESSES
def test_a_startup_rule_runs_again_after_a_reset(process):
    with Cluster(
        faults=["api=ListGroups,times=1,do=run,control=create_topic new partitions=2"], process=process
    ) as cluster:
        for _ in range(2):
            assert (cluster.topics(), listed(cluster), listed(cluster), cluster.topics()) == ([], 0, 0, ["new"])
            cluster.reset()


def test_the_failure_of_a_startup_rule_is_kept_over_a_reset():
    with Cluster(faults=["api=ListGroups,do=run,control=expel nobody"]) as cluster:
        listed(cluster)
        cluster.reset()
        assert "nobody" in cluster.wait(fault=1, hits=0)["failure"]
        with pytest.raises(AssertionError, match="its control failed"):
            cluster.stop()
    with pytest.raises(RuntimeError, match="expel needs the argument group"):
        Cluster(faults=["do=run,control=expel"]).start()


def test_from_the_command_line(cluster):
    command = [sys.executable, "-m", "klamm", "control", "--url", cluster.control_url, "fault", "run"]
    added = subprocess.run([*command, "api=ListGroups", "control=create_topic 'new'"], capture_output=True, check=True)
    assert (listed(cluster), "new" in cluster.topics()) == (0, True)
    assert cluster.wait(fault=json.loads(added.stdout)["id"])["failure"] == ""


@pytest.mark.parametrize(
    ("keys", "cause"),
    [
        ({}, "do=run requires control"),
        ({"do": "hold", "control": "clear"}, "control has no effect"),
        ({"control": ["expel", "g"]}, "control must be a string"),
        ({"control": " "}, "its name is missing"),
        ({"control": {"group": "g"}}, "its name is missing"),
        ({"control": "expell g"}, "no control 'expell'; the controls are reset, "),
        ({"control": "expel 'g"}, "No closing quotation"),
        ({"control": "expel g h"}, "NAME=VALUE"),
        ({"control": "expel g timeout=soon"}, "timeout must be"),
        ({"control": {"name": "expel", "grop": "g"}}, "no argument 'grop'"),
        ({"control": {"name": "expel", "group": iter("g")}}, "must be a list"),
        ({"control": "produce t headers={} headers=a=1"}, "either once as JSON"),
        ({"control": "produce t headers=a=1 headers={}"}, "either once as JSON"),
        ({"control": "node explode id=1"}, "do must be one of"),
        ({"control": "fault error api=Produce"}, "requires error"),
        ({"control": "reset"}, "would wait for the request"),
        ({"control": "rebalance g", "api": "OffsetCommit"}, "could not rejoin"),
    ],
    ids=lambda value: str(value)[:35],
)
def test_invalid_rules(shared, keys, cause):
    with pytest.raises(ControlError, match=cause) as raised:
        shared.fault(**{"do": "run", **keys})
    assert (raised.value.status, shared.clear()["rules"]) == (400, [])


@pytest.mark.soak("starts real Kafka")
def test_with_kafka_as_the_engine():
    with Cluster(engine="kafka", provider="jars", topics=["t:1"]) as cluster:
        check_both_sides(cluster)
        with cluster.fault("run", api="Produce", side="response", control="wait topic=t records=3") as rule:  # noqa: SIM117
            with WireClient(cluster.bootstrap_servers) as client:
                client.send(produce(("t", 0), acks=0), 9)
                cluster.wait(fault=rule)
