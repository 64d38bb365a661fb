"""Mistakes in connecting and configuring. The report must name the error that the client got, and no other cause."""

import asyncio
import contextlib
import json
import logging
import socket
import ssl
import struct
from contextlib import closing
from functools import partial
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlsplit

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from compat.harness.waiting import wait_until
from klamm.client import quotas, users
from klamm.client.blocking import Client
from klamm.control.call import ControlledCluster
from klamm.control.reporting.overview import _listens_on
from klamm.kproto.messages.api_versions import ApiVersionsRequest
from klamm.kproto.messages.find_coordinator import FindCoordinatorRequest
from klamm.kproto.messages.join_group import JoinGroupRequest
from klamm.kproto.messages.leave_group import LeaveGroupRequest
from klamm.kproto.messages.offset_commit import OffsetCommitRequest
from klamm.kproto.messages.sasl_handshake import SaslHandshakeRequest, SaslHandshakeResponse
from klamm.presets.certificates import certificates
from klamm.system import real_time
from klamm.testing import Cluster, ControlError
from klamm.testing.wire import WireClient
from tests.control.fault_probes import fetch
from tests.proxy.item_requests import ask, produce

QUIET = {"log_level": 0, "client.id": "app"}
ALICE = {"sasl.username": "alice", "sasl.password": "alice-secret"}


@pytest.fixture(autouse=True)
def complete_reports(monkeypatch):
    """Raise the report's time limits, so that a slow machine still gets a complete report."""
    monkeypatch.setattr(ControlledCluster, "slowness", 5)


def causes(cluster, **waited):
    """Fail a wait, and return the report's causes."""
    with pytest.raises(ControlError):
        cluster.wait(**waited or {"topic": "orders", "records": 1000}, timeout=0.01)
    report = cluster.report()
    assert "mistyped" not in json.dumps(report) and "-secret" not in json.dumps(report)
    # A test closes its client at the first error. The client may just be logging in on a second connection then.
    return [each for each in report["causes"] if "closed during the SASL login" not in each]


def only_cause(cluster, **waited):
    (cause,) = causes(cluster, **waited)
    return cause


def until_error(cluster, step=lambda: None):
    wait_until(lambda: (step(), cluster.report(timeout=0)["errors"])[1], "an error in the report")


@contextlib.contextmanager
def producer_of(settings):
    producer = Producer(QUIET | settings)
    try:
        yield producer
    finally:
        while producer.flush(0):  # a purge can miss a record that is being queued for a retry
            producer.purge()
        producer.close()


def send(cluster, settings, value=b"tea", topic="orders", **record):
    """Try to produce a record, until the cluster has seen an error."""
    with producer_of(settings) as producer:
        producer.produce(topic, value, **record)
        until_error(cluster, lambda: producer.poll(0.01))


def without(settings, *prefixes):
    return {name: value for name, value in settings.items() if not name.startswith(prefixes)}


def http(url, method, path, body=None, **headers):
    with closing(HTTPConnection(urlsplit(url).netloc, timeout=30)) as connection:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json", **headers})
        return connection.getresponse().status


@pytest.fixture(scope="module")
def foreign(tmp_path_factory):
    """Certificates of another CA."""
    return certificates(tmp_path_factory.mktemp("foreign"), "localhost", "admin")


@pytest.fixture(scope="module")
def clusters():
    with contextlib.ExitStack() as running:
        started = {}

        def of(secure):
            if secure not in started:
                cluster = Cluster(secure=secure, topics=["orders"], registry=True, rest=True)
                started[secure] = running.enter_context(cluster)
            started[secure].reset()
            return started[secure]

        yield of


CONNECTIONS = {
    "password": ("scram,acl", lambda own: own | {"sasl.password": "mistyped"}, "wrong password for the user admin"),
    "user": ("scram,acl", lambda own: own | {"sasl.username": "mistyped"}, "no such user"),
    "plain password": ("plain", lambda own: own | {"sasl.password": "mistyped"}, "PLAIN, wrong password"),
    "mechanism": (
        "scram,acl",
        lambda own: without(own, "sasl.mechanism") | {"sasl.mechanism": "PLAIN"},
        "it has asked for 'PLAIN', and the listener has SCRAM",
    ),
    "no login": ("scram,acl", lambda own: without(own, "sasl", "security"), "without a SASL login"),
    "needless login": (
        None,
        lambda own: own | ALICE | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"},
        "does not expect a SASL login",
    ),
    "needless TLS": (None, lambda own: own | {"security.protocol": "SSL"}, "this port does not use TLS"),
    "TLS on SASL": ("plain", lambda own: own | {"security.protocol": "SASL_SSL"}, "this port does not use TLS"),
    "no TLS": ("mtls", lambda own: without(own, "ssl", "security"), "does not use TLS, but this port requires it"),
    "no trust": ("mtls", lambda own: without(own, "ssl.ca"), "rejected the server's certificate"),
    "no certificate": ("mtls", lambda own: without(own, "ssl.cert", "ssl.key"), "has sent no certificate"),
    "no ACL": ("scram,acl", lambda own: own | ALICE, "as User:alice, failed with TOPIC_AUTHORIZATION_FAILED"),
    "OAuth secret": (
        "oauth",
        lambda own: own | {"sasl.oauthbearer.client.secret": "mistyped"},
        "The OAuth token issuer has refused POST /token with 401",
    ),
    "OAuth token": (
        "oauth",
        lambda own: without(own, "sasl.oauthbearer") | {"oauth_cb": lambda _: ("mistyped", 2e9)},
        "OAUTHBEARER, invalid token",
    ),
    "acks": (None, lambda own: own | {"acks": 2}, "failed with INVALID_REQUIRED_ACKS"),
}


@pytest.mark.parametrize("mistake", CONNECTIONS)
def test_a_wrong_client_setting(clusters, mistake):
    secure, change, expected = CONNECTIONS[mistake]
    cluster = clusters(secure)
    send(cluster, change(cluster.client_config))
    assert expected in only_cause(cluster)


def test_a_refused_client_certificate_is_reported_without_a_failed_wait(clusters, foreign):
    cluster = clusters("mtls")
    context = ssl.create_default_context(cafile=cluster.client_config["ssl.ca.location"])
    context.load_cert_chain(foreign.client, foreign.client_key)
    host, _, port = cluster.bootstrap_servers.rpartition(":")
    client = context.wrap_socket(socket.create_connection((host, int(port)), 30), server_hostname=host)
    with client, pytest.raises(ssl.SSLError):
        client.recv(1)
    until_error(cluster)
    report = cluster.report()
    assert ["the client's certificate was refused" in each for each in report["causes"]] == [True]
    assert report["causes"][0] in report["text"]


def test_a_handshake_that_is_cut_off_has_no_cause_that_klamm_could_know(clusters, caplog):
    async def connect():  # asyncio sends no alert
        producer = AIOKafkaProducer(**cluster.aiokafka_config | {"ssl_context": ssl.create_default_context()})
        with pytest.raises(Exception, match="bootstrap"):
            await producer.start()
        await producer.stop()

    cluster = clusters("mtls")
    host, _, port = cluster.bootstrap_servers.rpartition(":")
    socket.create_connection((host, int(port)), 30).close()  # a port check
    assert only_cause(cluster).startswith("No client has sent a request")
    caplog.set_level(logging.CRITICAL, "aiokafka")
    asyncio.run(connect())
    wait_until(lambda: "closed during the TLS handshake. klamm cannot see why" in only_cause(cluster))


def test_the_protocols_of_the_ports_are_mixed_up(clusters):
    cluster = clusters(None)
    with pytest.raises((OSError, HTTPException)):
        http(f"http://{cluster.bootstrap_servers}", "GET", "/subjects")
    assert "an HTTP request to a Kafka port" in only_cause(cluster)
    cluster.reset()
    send(cluster, {"bootstrap.servers": urlsplit(cluster.registry_url).netloc})
    assert "a Kafka request to an HTTP port" in only_cause(cluster)
    cluster = clusters("mtls")
    with pytest.raises((OSError, HTTPException)):
        http(cluster.registry_url, "GET", "/subjects")
    until_error(cluster)
    assert "Schema Registry has failed: the client does not use TLS" in only_cause(cluster)


def test_errors_of_the_registry(clusters):
    cluster, path = clusters(None), "/subjects/orders-value"
    url, text = cluster.registry_url, {"schema": '"string"'}
    assert http(url, "POST", path, text) == 404
    assert "refused POST /subjects/orders-value with 404" in only_cause(cluster)
    assert http(url, "POST", f"{path}/versions", text) == 200
    assert only_cause(cluster).startswith("Clients have used this cluster's HTTP services")
    assert http(url, "POST", f"{path}/versions?password=mistyped", {"schema": '"int"'}) == 409
    assert "with 409: Schema being registered is incompatible" in only_cause(cluster)
    assert {row["api"] for row in cluster.report()["errors"]} == {"HTTP"}
    cluster = clusters("plain")
    assert http(cluster.registry_url, "GET", "/subjects") == 401
    assert "credentials are missing or wrong" in only_cause(cluster)
    assert "with 401: Unauthorized" in only_cause(cluster)


def test_a_rest_client_is_a_client(clusters):
    cluster = clusters(None)
    path = f"/v3/clusters/{cluster.nodes[1]._node.serving.cluster_id}/topics/orders/records"
    assert http(cluster.rest_url, "POST", path, {"value": {"type": "JSON", "data": 1}}) == 200
    assert causes(cluster) == []
    cluster.reset()
    assert http(cluster.rest_url, "POST", path, {"value": {"type": "XML", "data": 1}}) == 200
    assert "with 400: Bad Request: type XML is not valid" in only_cause(cluster)


def test_refused_records(clusters):
    cluster = clusters(None)
    send(cluster, cluster.client_config, timestamp=2**50)
    assert "failed with INVALID_TIMESTAMP" in only_cause(cluster)
    cluster.reset()
    send(cluster, cluster.client_config, topic="new orders")
    assert "for new orders, from client app, failed with INVALID_TOPIC_EXCEPTION" in causes(cluster)[0]
    cluster.reset()
    cluster.create_topic("prices", config={"cleanup.policy": "compact"})
    send(cluster, cluster.client_config, topic="prices")
    assert "Compacted topic cannot accept message without key" in only_cause(cluster, topic="prices")


def test_requests_that_close_their_connection():
    with Cluster(
        topics={"orders": {"config": {"max.message.bytes": 99}}}, config={"socket.request.max.bytes": 9999}
    ) as cluster:
        send(cluster, cluster.client_config, b"x" * 10_000)
        assert "client app to listener PLAINTEXT has failed" in (cause := only_cause(cluster))
        assert "socket.request.max.bytes" in cause
        cluster.reset()
        send(cluster, cluster.client_config | {"acks": 0}, b"x" * 100)
        assert "produce with acks=0 failed: MESSAGE_TOO_LARGE" in only_cause(cluster)


def test_a_retried_write_is_a_cause_only_until_it_succeeds(clusters):
    cluster = clusters(None)
    rule = cluster.fault("error", times=0, api="Produce", error="NOT_ENOUGH_REPLICAS")
    with producer_of(cluster.client_config | {"retry.backoff.ms": 1}) as producer:
        producer.produce("orders", b"tea")
        cluster.wait(fault=rule, hits=3)
        assert only_cause(cluster).endswith(
            " Produce requests for topic orders, from client app, failed with NOT_ENOUGH_REPLICAS. "
            "A fault rule injects that error."
        )
        rule.clear()
        assert producer.flush(30) == 0
        assert causes(cluster) == []


def test_an_expected_error_is_no_cause(clusters):
    cluster = clusters(None)
    admin = AdminClient(cluster.client_config | QUIET)
    for result in (*admin.create_topics([NewTopic("orders", 1)]).values(), *admin.delete_topics(["old"]).values()):
        with pytest.raises(KafkaException):
            result.result()
    assert only_cause(cluster).startswith("No client has sent a record to any topic. klamm cannot see why")
    with pytest.raises(KafkaException):
        admin.create_topics([NewTopic("new", 1, 3)])["new"].result()
    assert "failed with INVALID_REPLICATION_FACTOR" in only_cause(cluster, topic="new")


def test_mistakes_of_a_consumer(clusters):
    cluster = clusters(None)
    cluster.produce("orders", "tea")
    own = cluster.client_config | QUIET | {"group.id": "billing", "fetch.wait.max.ms": 10}
    with closing(Consumer(own)) as consumer:
        consumer.assign([TopicPartition("orders", 0, 99)])
        until_error(cluster, lambda: consumer.poll(0.01))
        assert "OFFSET_OUT_OF_RANGE for offset 99 of orders-0, which now begins at 0 and ends at 1" in only_cause(
            cluster
        )
        consumer.assign([TopicPartition("orders", 0, 0)])
        wait_until(lambda: consumer.poll(0.01))
        assert causes(cluster) == []
    cluster = clusters("scram,acl")
    with closing(Consumer(cluster.client_config | QUIET | ALICE | {"group.id": "billing"})) as consumer:
        until_error(cluster, lambda: consumer.poll(0.01))
        assert "as User:alice, failed with GROUP_AUTHORIZATION_FAILED" in only_cause(cluster, group="billing")
        assert " for group billing, from client app" in only_cause(cluster, group="billing")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_consumer_that_leaves_with_records_unprocessed(clusters, protocol):
    cluster = clusters(None)
    cluster.create_topic("invoices")
    deliver(cluster.client_config, "orders")
    assert only_cause(cluster, topic="invoices").endswith(
        "app has sent records to orders, which no client has fetched."
    )
    own = {"group.id": "g", "group.protocol": protocol, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with closing(Consumer(cluster.client_config | QUIET | own | {"fetch.wait.max.ms": 10})) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.01))
    cause = only_cause(cluster, topic="invoices")
    assert cause.startswith("No client has sent a record to topic invoices. The last member of group g left")
    assert " ms after the last assignment, and the group is empty with a lag of 1." in cause


@pytest.mark.parametrize(("member_id", "has_left"), [(None, True), ("", True), ("another", False)])
def test_a_commit_after_leaving_the_group(clusters, member_id, has_left):
    cluster = clusters(None)
    cluster.produce("orders", "tea")
    protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")]
    join = JoinGroupRequest(group_id="g", session_timeout_ms=30000, protocol_type="other", protocols=protocols)
    row = OffsetCommitRequest.OffsetCommitRequestTopic.OffsetCommitRequestPartition(
        partition_index=0, committed_offset=1
    )
    topics = [OffsetCommitRequest.OffsetCommitRequestTopic(name="orders", partitions=[row])]
    with WireClient(cluster.bootstrap_servers, client_id="app") as client:
        wait_until(lambda: not ask(client, FindCoordinatorRequest(key="g"), 1).error_code)
        joined = wait_until(lambda: ask(client, join, 0).member_id)
        ask(client, LeaveGroupRequest(group_id="g", member_id=joined), 1)
        member_id = joined if member_id is None else member_id
        commit = OffsetCommitRequest(group_id="g", generation_id_or_member_epoch=1, member_id=member_id, topics=topics)
        ask(client, commit, 7)
    cause = only_cause(cluster, topic="orders", group="g", lag=0)
    assert "failed with UNKNOWN_MEMBER_ID" in cause
    assert ("had left group g by itself" in cause and "max.poll.interval.ms" in cause) == has_left
    assert "may not commit" not in cluster.report()["text"]


@pytest.mark.parametrize(("client_id", "count"), [("klamm", 0), ("app", 1)])
def test_a_lookup_by_a_klamm_command_is_no_error(clusters, client_id, count):
    cluster = clusters(None)
    with Client([cluster.bootstrap_servers], real_time, client_id=client_id) as admin:
        assert admin.run(users.list_users(["carol"])) == {}
    assert len(cluster.report()["errors"]) == count


def test_stopped_nodes():
    with Cluster(brokers=2, controllers=1, topics={"orders": {"partitions": 2, "replication_factor": 1}}) as cluster:
        cluster.nodes[2].stop()
        assert cluster.report()["causes"] == [
            "Node 2 is not running, and topic orders has a partition without a leader."
        ]
        cluster.outage()
        assert only_cause(cluster).startswith("No broker is running")


def test_an_advertised_address_that_the_client_cannot_reach():
    with socket.socket() as unused, socket.socket() as reserved:
        unused.bind(("127.0.0.1", 0))
        reserved.bind(("127.0.0.1", 0))
        wrong, port = f"127.0.0.1:{unused.getsockname()[1]}", reserved.getsockname()[1]
        reserved.close()
        with Cluster(port=port, topics=["orders"], config={"advertised.listeners": f"PLAINTEXT://{wrong}"}) as cluster:
            with producer_of({"bootstrap.servers": f"127.0.0.1:{port}"}) as producer:
                producer.produce("orders", b"tea")
                wait_until(lambda: cluster.requests("Metadata"))
            assert f"were given {wrong}, which differs from the address in the setting" in only_cause(cluster)


def test_a_wildcard_listener_listens_on_the_name_of_its_machine():
    assert _listens_on("0.0.0.0", socket.gethostname()) and _listens_on("", f"{socket.gethostname()}.example")
    assert not _listens_on("0.0.0.0", "another-machine") and not _listens_on("192.0.2.1", "another-machine")


def deliver(settings, topic):
    with producer_of(settings) as producer:
        producer.produce(topic, b"tea")
        assert producer.flush(30) == 0


def test_a_missing_acl_is_a_cause_until_that_user_succeeds(clusters):
    check_missing_acl(clusters("scram,acl"))


def test_users_are_recognized_after_the_restart_of_a_child_process(tmp_path):
    with Cluster(secure="scram,acl", topics=["orders"], process=True, data_dir=tmp_path) as cluster:
        check_missing_acl(cluster, meanwhile=cluster.nodes[1].restart)


def check_missing_acl(cluster, meanwhile=lambda: None):
    cluster.create_topic("t")
    host, port = cluster.bootstrap_servers.rsplit(":", 1)
    for _ in range(3):  # connections without a request, which are not in the request log
        socket.create_connection((host, int(port))).close()
    send(cluster, cluster.client_config | ALICE, topic="t")
    deliver(cluster.client_config, "t")  # another user with the same client id
    refusal, step = causes(cluster)
    assert "failed with TOPIC_AUTHORIZATION_FAILED" in refusal
    assert step.startswith("No client has sent a record to topic orders")
    acl = AclBinding(
        ResourceType.TOPIC, "t", ResourcePatternType.LITERAL, "User:alice", "*", AclOperation.ALL,
        AclPermissionType.ALLOW,
    )  # fmt: skip
    meanwhile()
    admin = AdminClient(cluster.client_config | QUIET)
    admin.create_acls([acl])[acl].result()
    deliver(cluster.client_config | ALICE, "t")
    assert only_cause(cluster) == step


def test_an_interrupted_login_is_a_cause_only_if_nothing_else_explains_the_failure(clusters):
    def interrupted():
        with pytest.raises(ControlError):
            cluster.wait(topic="orders", records=1, timeout=0.01)
        return [each for each in cluster.report()["causes"] if "closed during the SASL login" in each]

    cluster = clusters("scram,acl")
    with WireClient(cluster.bootstrap_servers) as wire:
        assert wire.ask(SaslHandshakeRequest(mechanism="SCRAM-SHA-512"), 1, SaslHandshakeResponse).error_code == 0
    wait_until(interrupted, "the interrupted login in the report")
    send(cluster, cluster.client_config | {"sasl.password": "mistyped"})
    assert interrupted() == []


def test_a_refused_login_is_a_cause_until_that_user_logs_in(clusters):
    cluster = clusters("scram,acl")
    own = cluster.client_config
    send(cluster, own | {"sasl.password": "mistyped"})
    with producer_of(own | ALICE) as other:
        other.list_topics(timeout=30)
    assert "wrong password for the user admin" in only_cause(cluster)
    assert "connection" in {row["api"] for row in cluster.report()["errors"]}
    deliver(own, "orders")
    assert (causes(cluster), cluster.report()["errors"]) == ([], [])


def test_the_login_of_the_test_does_not_hide_that_of_an_application_with_the_same_default_client_id(clusters):
    cluster = clusters("scram,acl")
    settings = cluster.client_config | {"client.id": "rdkafka"}
    send(cluster, settings | {"sasl.password": "mistyped"})
    with producer_of(settings) as own:
        own.list_topics(timeout=30)
    assert "wrong password for the user admin" in only_cause(cluster)


def test_a_connection_limit_is_a_cause_until_a_client_connects():
    with Cluster(topics=["orders"], config={"max.connections.per.ip": 1}) as cluster:
        host, _, port = cluster.bootstrap_servers.rpartition(":")
        with socket.create_connection((host, int(port)), 30), socket.create_connection((host, int(port)), 30) as second:
            with contextlib.suppress(ConnectionError):
                assert second.recv(1) == b""
            assert "a connection limit was reached" in only_cause(cluster)

        def has_recovered():
            with contextlib.suppress(OSError), WireClient(cluster.bootstrap_servers, client_id="app") as client:
                ask(client, ApiVersionsRequest(), 0)
            return only_cause(cluster).startswith("No client has sent a record") and not cluster.report()["errors"]

        wait_until(has_recovered)


def test_an_idle_connection_is_no_error():
    with Cluster(config={"connections.max.idle.ms": 150}) as cluster:
        host, _, port = cluster.bootstrap_servers.rpartition(":")
        with socket.create_connection((host, int(port)), 30) as idle:
            assert idle.recv(1) == b""
        assert cluster.report()["errors"] == []


def test_lookups_in_the_registry_are_no_errors(clusters):
    cluster = clusters(None)
    for path in ("/config/t-value", "/subjects/t-value/versions/latest"):
        assert http(cluster.registry_url, "GET", path) == 404
    report = cluster.report()
    assert (report["causes"], report["errors"]) == ([], [])
    assert only_cause(cluster).startswith("Clients have used this cluster's HTTP services")
    assert "refused GET /subjects/t-value/versions/latest with 404" in only_cause(cluster, topic="t")


def test_a_refused_schema_is_a_cause_until_it_is_registered(clusters):
    cluster = clusters(None)
    register = partial(http, cluster.registry_url, "POST", "/subjects/orders-value/versions")
    assert [register({"schema": f'"{name}"'}) for name in ("string", "int", "string")] == [200, 409, 200]
    assert "with 409" in only_cause(cluster)
    assert http(cluster.registry_url, "PUT", "/config/orders-value", {"compatibility": "NONE"}) == 200
    assert register({"schema": '"int"'}) == 200
    assert "with 409" not in only_cause(cluster)
    assert cluster.report()["errors"] == []


@pytest.mark.parametrize("api", ["Produce", "Fetch"])
def test_a_rule_is_not_blamed_for_the_same_error_from_the_broker(clusters, api):
    cluster = clusters(None)
    cluster.fault("error", api=api, error="UNKNOWN_TOPIC_OR_PARTITION")
    with WireClient(cluster.bootstrap_servers, client_id="app") as client:
        ask(client, produce(("orders", 0)) if api == "Produce" else fetch(0), 12)
        ask(client, produce(("orders", 7)), 12)
    assert [each for each in causes(cluster) if "Produce" in each][-1].endswith("or has fewer partitions.")


def test_a_healthy_serializer_has_no_cause(clusters):
    cluster, context = clusters(None), SerializationContext("orders", MessageField.VALUE)
    with SchemaRegistryClient({"url": cluster.registry_url}) as client:
        data = AvroSerializer(client, '"string"')("tea", context)
        assert AvroDeserializer(client)(data, context) == "tea"
    report = cluster.report()
    assert (report["causes"], report["errors"]) == ([], [])


def test_a_quota_a_slow_poll_and_an_old_version(clusters):
    cluster = clusters(None)
    with Client([cluster.bootstrap_servers], real_time) as admin:
        admin.run(quotas.alter_quotas({quotas.CLIENT_ID: "app"}, {"producer_byte_rate": 1.0}))
    with WireClient(cluster.bootstrap_servers, client_id="app") as client:
        ask(client, produce(("orders", 0)), 12)
        assert only_cause(cluster).startswith("Client app has exceeded a quota")
    cluster.reset()
    with WireClient(cluster.bootstrap_servers, client_id="app") as client:
        member = LeaveGroupRequest.MemberIdentity(member_id="m", reason="consumer poll timeout has expired.")
        ask(client, LeaveGroupRequest(group_id="billing", members=[member]), 5)
        assert only_cause(cluster).endswith("raise max.poll.interval.ms.")
    cluster.reset()
    host, _, port = cluster.bootstrap_servers.rpartition(":")
    with socket.create_connection((host, int(port)), 30) as old:
        old.sendall(struct.pack(">ihhih", 10, 0, 2, 1, -1))
        assert old.recv(1) == b""
        assert "Produce version 2 is not served" in only_cause(cluster)


def test_a_consumer_that_commits_while_it_dies(clusters):
    cluster = clusters(None)
    cluster.create_topic("invoices")
    cluster.produce("orders", "tea")
    own = {"group.id": "g", "auto.offset.reset": "earliest", "fetch.wait.max.ms": 10}
    with closing(Consumer(cluster.client_config | QUIET | own)) as consumer:
        consumer.subscribe(["orders"])
        wait_until(lambda: consumer.poll(0.01))
    cause = only_cause(cluster, topic="invoices")
    assert cause.startswith("No client has sent a record to any topic. The last member of group g left")


def test_after_a_reset_the_report_does_not_say_that_no_client_has_ever_come():
    with Cluster(topics=["orders"]) as cluster:
        cluster.reset()
        with pytest.raises(TimeoutError):
            cluster.wait(topic="orders", timeout=0.01)
        assert "has sent a request to this cluster since the last reset" in cluster.report()["causes"][0]
