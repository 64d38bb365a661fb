"""What the client does about rows with errors, brokers that do not respond, and partitions that it cannot read."""

import socket
import threading
import time
from contextlib import ExitStack
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from klamm.client import bootstrap, groups, users
from klamm.client.blocking import Client, Unreachable
from klamm.client.consumer import Consumer
from klamm.client.offsets import LATEST, Position, list_offsets
from klamm.client.operation import unobserved
from klamm.client.wire_client import WireClient
from klamm.kproto.errors import KafkaError
from klamm.testing import Cluster


@pytest.fixture
def cluster():
    with Cluster(topics={"orders": 2, "payments": 1}) as started:
        started.produce("orders", records=[{"partition": index, "value": "tea"} for index in (0, 1)])
        yield started


@pytest.fixture
def warnings():
    return []


@pytest.fixture
def client(cluster, warnings):
    with Client([cluster.bootstrap_servers], time) as connected:
        connected.on_warning, connected.retry_s = warnings.append, 0
        yield connected


@pytest.fixture
def frozen_servers():
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)]
        yield [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def test_a_frozen_bootstrap_server_is_passed_over(cluster, frozen_servers):
    with (
        patch.object(bootstrap, "_HEAD_START_S", 0.001),
        Client([*frozen_servers, cluster.bootstrap_servers], time, timeout_s=1000) as client,
    ):
        assert client.server == cluster.bootstrap_servers


def test_a_slow_bootstrap_server_keeps_its_first_connection(cluster, frozen_servers):
    """The server responds only after the client has turned to the last one."""
    tried, has_tried_all, connect = [], threading.Event(), WireClient.__init__
    servers = [cluster.bootstrap_servers, *frozen_servers]

    def connect_slowly(connection, address, *arguments):
        tried.append(address)
        if len(tried) == len(servers):
            has_tried_all.set()
        assert has_tried_all.wait(30)
        connect(connection, address, *arguments)

    with (
        patch.object(bootstrap, "_HEAD_START_S", 0.001),
        patch.object(WireClient, "__init__", connect_slowly),
        Client(servers, time) as client,
    ):
        assert (client.server, sorted(tried)) == (cluster.bootstrap_servers, sorted(servers))


def test_all_bootstrap_servers_share_one_timeout(frozen_servers):
    waits_s = []

    def wait_in_vain(attempts, timeout_s):
        waits_s.append(timeout_s)

    clock = SimpleNamespace(monotonic=lambda: sum(waits_s))
    with patch.object(bootstrap._Attempts, "next_outcome", wait_in_vain), pytest.raises(Unreachable) as raised:
        Client(frozen_servers, clock, timeout_s=30)
    assert [wait_s for wait_s in waits_s if wait_s] == [2, 2, 26]
    assert str(raised.value) == "; ".join(f"{server}: no response in time" for server in frozen_servers)


def test_a_consumer_warns_through_its_driver(client, warnings):
    client.run(Consumer(["orders"], Position("offset", 99), warns_of_positions=False).poll(0, 0))
    assert warnings == []
    client.run(Consumer(["orders"], Position("offset", 99)).poll(0, 0))
    assert warnings == ["offset 99 is after the end of every partition, so the end is used"]


@pytest.mark.parametrize("is_observed", [True, False])
def test_a_retry_after_a_timeout_is_announced(client, warnings, is_observed):
    listing = list_offsets([("orders", 0)], LATEST)
    client.retry_s, failures, receive = 30, [TimeoutError()], WireClient.receive

    def receive_late(connection, response_class, *arguments):
        if failures and response_class.__name__ == "ListOffsetsResponse":
            raise failures.pop()
        return receive(connection, response_class, *arguments)

    with patch.object(WireClient, "receive", receive_late):
        assert client.run(listing if is_observed else unobserved(listing))["orders", 0].offset == 1
    assert warnings == [f"the connection to {client.server} failed: no response in time; trying again"]


def test_a_deleted_partition_is_not_missing_from_a_result(client, warnings):
    assert list(client.run(list_offsets([("orders", 0), ("gone", 0)], LATEST, is_partial=True))) == [("orders", 0)]
    assert warnings == []


def test_an_unreadable_offset_is_not_taken_for_a_missing_one(cluster, client, warnings):
    for topic in "orders", "payments":
        cluster.seek("billing", topic, to=0)
    receive = WireClient.receive

    def with_error_row(connection, response_class, *arguments):
        response = receive(connection, response_class, *arguments)
        if response_class.__name__ == "OffsetFetchResponse":
            row = next(topic for topic in response.topics if topic.name == "orders").partitions[1]
            row.error_code, row.committed_offset = 88, -1  # UNSTABLE_OFFSET_COMMIT
        return response

    with patch.object(WireClient, "receive", with_error_row):
        with pytest.raises(KafkaError, match="offsets of group billing in orders-1 cannot be read"):
            client.run(groups.plan_seek("billing", [("orders", 0), ("orders", 1)], Position("shift", 1), 0))
        assert client.run(groups.plan_seek("billing", [("payments", 0)], Position("latest"), 0)).after
        assert ("orders", 1) in client.run(groups.committed_partitions("billing", groups.CLASSIC))
        assert client.run(groups.lag_in_topics(client.run(groups.describe_group("billing")))).unknown_count == 1
        with pytest.raises(KafkaError, match="orders-1 cannot be read"):  # it would start at the end, and commit that
            client.run(Consumer(["orders"], Position("latest"), group_id="billing").poll(0, 0))
    (warning,) = warnings
    assert warning.startswith("the offsets of group billing in orders-1 cannot be read (UNSTABLE_OFFSET_COMMIT")


@pytest.mark.parametrize("has_recovered", [False, True])
def test_a_consumer_that_stops_says_which_partitions_it_cannot_read(cluster, client, warnings, has_recovered):
    client.retry_s = 30
    consumer = Consumer(["orders"], Position("latest"))
    rule = cluster.fault("error", api="Fetch", topic="orders", partition=1, error="NOT_LEADER_OR_FOLLOWER")
    client.run(consumer.poll(0, 0))
    if has_recovered:
        cluster.clear(rule)
        client.run(consumer.poll(0, 0))
    assert warnings == []
    client.run(consumer.close())
    expected = [] if has_recovered else ["the records in orders-1 cannot be read"]
    assert [warning.partition(" (")[0] for warning in warnings] == expected


def test_all_users_are_requested_with_an_empty_list_instead_of_null():
    """Kafka 4.4 never responds to a denied request with null."""
    assert next(users.list_users()).request.users == []
