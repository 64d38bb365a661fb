"""A node with `authorizer.class.name`."""

from __future__ import annotations

import logging

import pytest

from compat.harness.ports import free_port
from compat.harness.waiting import eventually
from klamm.client.sasl_login import SaslLogin
from klamm.kproto import errors
from klamm.kproto.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.create_topics import CreateTopicsRequest
from klamm.kproto.messages.delete_acls import DeleteAclsRequest
from klamm.kproto.messages.describe_acls import DescribeAclsRequest
from klamm.kproto.messages.describe_configs import DescribeConfigsRequest
from klamm.kproto.messages.metadata import MetadataRequest
from klamm.launch.spec import ClusterSpec
from klamm.metadata.image.acls import ALL, ALLOW, ANY, LITERAL, MATCH, PREFIXED
from klamm.server.config.authorizer_settings import STANDARD_AUTHORIZER
from klamm.server.config.broker_config import BrokerConfig
from klamm.server.config.values import ConfigError
from klamm.server.security.permissions import ResourceType
from klamm.testing import Cluster
from tests.served_node import ServedNode, served_node, started_node
from tests.server.security.sasl_clients import PLAIN, Client

ANONYMOUS = "User:ANONYMOUS"


async def create_topic(node: ServedNode, name: str) -> int:
    row = CreateTopicsRequest.CreatableTopic(
        name=name, num_partitions=1, replication_factor=1, assignments=[], configs=[]
    )
    response = await node.ask(CreateTopicsRequest(topics=[row], timeout_ms=30_000))
    return int(response.topics[0].error_code)


@pytest.mark.settings("authorizer.class.name")
async def test_a_node_with_an_authorizer() -> None:
    async with served_node(**{"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:admin"}) as node:
        assert await create_topic(node, "t") == errors.TOPIC_AUTHORIZATION_FAILED
        everything = DescribeAclsRequest(
            resource_type_filter=ANY, resource_name_filter=None, pattern_type_filter=ANY, principal_filter=None,
            host_filter=None, operation=ANY, permission_type=ANY,
        )  # fmt: skip
        assert (await node.ask(everything)).error_code == errors.CLUSTER_AUTHORIZATION_FAILED
    open_to_all = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    async with served_node(**open_to_all) as node:
        assert await create_topic(node, "t") == errors.NONE


def rule(name: str, pattern: int = LITERAL) -> CreateAclsRequest.AclCreation:
    return CreateAclsRequest.AclCreation(
        resource_type=ResourceType.TOPIC, resource_name=name, resource_pattern_type=pattern, principal="User:alice",
        host="*", operation=ALL, permission_type=ALLOW,
    )  # fmt: skip


async def test_rules_are_created_described_and_deleted() -> None:
    async with served_node(**{"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": f" {ANONYMOUS} ;"}) as node:
        wrong = rule("x")
        wrong.resource_type = ResourceType.CLUSTER
        rules = [rule("orders"), rule("orders"), rule("ord", PREFIXED), rule("other"), wrong]
        created = await node.ask(CreateAclsRequest(creations=rules))
        assert [row.error_code for row in created.results] == [0, 0, 0, 0, errors.INVALID_REQUEST]
        about_orders = {
            "resource_type_filter": ResourceType.TOPIC, "resource_name_filter": "orders", "pattern_type_filter": MATCH,
            "principal_filter": None, "host_filter": None, "operation": ANY, "permission_type": ANY,
        }  # fmt: skip
        described = await node.ask(DescribeAclsRequest(**about_orders))
        assert sorted(row.resource_name for row in described.resources) == ["ord", "orders"]
        (deleted,) = (
            await node.ask(DeleteAclsRequest(filters=[DeleteAclsRequest.DeleteAclsFilter(**about_orders)]))
        ).filter_results
        assert sorted(acl.resource_name for acl in deleted.matching_acls) == ["ord", "orders"]
        assert (await node.ask(DescribeAclsRequest(**about_orders))).resources == []


@pytest.mark.parametrize("user", ["admin", ":admin"])
def test_super_users_are_principals(user: str) -> None:
    with pytest.raises(ConfigError, match=r"super\.users"):
        BrokerConfig.load(overrides={"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": f"User:a;{user}"})


def test_super_users_without_an_authorizer_cause_a_warning() -> None:
    config = BrokerConfig.load(overrides={"super.users": "User:admin"})
    assert any(line.startswith("super.users") for line in config.warnings)


async def test_a_range_of_addresses_is_checked(monkeypatch):
    reasons = {
        "10.0.0.0/8": None,
        "::1/128": None,
        "10.0.0.0/33": "Value [33] not in range [0,32]",
        "10.0.0.256/8": "Value [256] not in range [0,255]",
        "localhost/8": "Could not parse [localhost/8]",
        "::1/129": "Could not parse [::1/129] - prefix length must be between 0 and 128",
        "::1/x": "Could not parse [::1/x] - invalid prefix length",
        "zz::1/8": "Could not parse [zz::1]",
        "::ffff:10.0.0.0/104": "Could not parse [::ffff:10.0.0.0] - not an IPv6 address",
    }
    rules = [rule("t") for _ in reasons]
    for row, host in zip(rules, reasons, strict=True):
        row.host = host
    async with served_node(**{"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": ANONYMOUS}) as node:
        results = (await node.ask(CreateAclsRequest(creations=rules))).results
        assert [(row.error_code, row.error_message or None) for row in results] == [
            (errors.INVALID_REQUEST, f"Invalid CIDR notation '{host}': {reason}") if reason else (0, None)
            for host, reason in reasons.items()
        ]
        assert len(node.node.metadata.image.acls) == 2
        for level, code in ((31, errors.UNSUPPORTED_VERSION), (32, errors.NONE)):
            with monkeypatch.context() as patched:
                patched.setattr(type(node.node.metadata.image), "metadata_version", level)
                assert (await node.ask(CreateAclsRequest(creations=rules[:1]))).results[0].error_code == code


async def test_denials_are_logged_but_not_what_a_list_leaves_out(caplog):
    caplog.set_level(logging.INFO, "klamm.authorizer")
    async with served_node(**{"authorizer.class.name": STANDARD_AUTHORIZER, "super.users": "User:admin"}) as node:
        await eventually(lambda: node.node.metadata.image.topics.by_name)
        await node.ask(MetadataRequest(topics=None))
        await create_topic(node, "pay\nroll")
        change = AlterUserScramCredentialsRequest
        deletions = [change.ScramCredentialDeletion(name=name, mechanism=1) for name in ("z", "a")]
        upsertion = change.ScramCredentialUpsertion(
            name="z", mechanism=2, iterations=4096, salt=b"s", salted_password=b""
        )
        results = (await node.ask(change(deletions=deletions, upsertions=[upsertion]))).results
        assert [(row.user, row.error_code) for row in results] == [("a", 31), ("z", 31)]
        await node.http("GET", "/metrics")
    start = "Principal = User:ANONYMOUS is Denied operation ="
    assert [record.getMessage() for record in caplog.records if record.name == "klamm.authorizer"] == [
        f"{start} CREATE from host = 127.0.0.1 on resource = Topic:LITERAL:'pay\\nroll' for request = CreateTopics",
        f"{start} ALTER from host = 127.0.0.1 on resource = Cluster:LITERAL:kafka-cluster for request = "
        "AlterUserScramCredentials",
        f"{start} DESCRIBE from host = 127.0.0.1 on resource = Cluster:LITERAL:kafka-cluster for request = HTTP",
    ]


async def test_without_a_quorum_only_super_users_are_served(caplog):
    own, absent = free_port(), free_port()
    settings = {
        "process.roles": "controller",
        "node.id": "1",
        "controller.listener.names": "C",
        "listeners": f"C://127.0.0.1:{own}",
        "listener.security.protocol.map": "C:SASL_PLAINTEXT",
        "controller.quorum.voters": f"1@127.0.0.1:{own},2@127.0.0.1:{absent}",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.c.plain.sasl.jaas.config": f'{PLAIN} username="a" password="p" user_admin="p" user_app="p";',
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:admin",
        "allow.everyone.if.no.acl.found": "true",
    }
    async with started_node(
        ClusterSpec(profile="kafka", settings=settings), CLUSTER_ID="a2xhbW0tY29tcGF0LTAwMQ"
    ) as started:
        wanted = DescribeConfigsRequest.DescribeConfigsResource(
            resource_type=4, resource_name="1", configuration_keys=None
        )
        for user, code in (("app", -1), ("admin", 0), ("app", -1)):
            response = await Client(started.node, SaslLogin("PLAIN", user, "p")).ask(
                DescribeConfigsRequest(resources=[wanted])
            )
            assert response.results[0].error_code == code
    assert caplog.text.count("'User:app' is refused: until this node has the ACLs") == 1


def test_nodes_without_users_of_their_own_form_a_quorum():
    rules = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
    with Cluster(brokers=2, config=rules) as cluster:
        cluster.create_topic("t")
        assert cluster.topics() == ["t"]
