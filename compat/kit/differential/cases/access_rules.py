"""Cases for DescribeAcls, CreateAcls and DeleteAcls on a broker that has an authorizer."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases import guarded_case
from compat.kit.differential.run import Peer, Run
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.delete_acls import DeleteAclsRequest
from klamm.kproto.messages.describe_acls import DescribeAclsRequest

TOPIC, GROUP, CLUSTER = 2, 3, 4
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
ALL, READ = 2, 3
DENY, ALLOW = 2, 3


def rule(name: str, **changed: Any) -> dict[str, Any]:
    usual = {"resource_type": TOPIC, "resource_name": name, "resource_pattern_type": LITERAL,
             "principal": "User:alice", "host": "*", "operation": READ, "permission_type": ALLOW}  # fmt: skip
    return {**usual, **changed}


def rules_about(name: str | None, **changed: Any) -> dict[str, Any]:
    usual = {"resource_type_filter": ANY, "resource_name_filter": name, "pattern_type_filter": ANY,
             "principal_filter": None, "host_filter": None, "operation": ANY, "permission_type": ANY}  # fmt: skip
    return {**usual, **changed}


def _all(peer: Peer, note: str) -> None:
    peer.ask(DescribeAclsRequest, 3, note, **rules_about(None))


def _clear(peer: Peer) -> None:
    peer.ask(DeleteAclsRequest, 3, "clear", filters=[rules_about(None)])


def _life(run: Run, peer: Peer) -> None:
    for version in peer.versions(CreateAclsRequest):
        names = "orders", "ord", "*", "other"
        rules = [
            rule("orders"),
            rule("orders", operation=ALL, host="10.0.0.1"),
            rule("ord", resource_pattern_type=PREFIXED),
            rule("*", principal="User:*", permission_type=DENY),
            rule("other", resource_type=GROUP),
        ]
        peer.ask(CreateAclsRequest, version, "five", creations=rules)
        peer.ask(
            CreateAclsRequest, version, "again, and twice", creations=[rules[0], rules[1], rule("new"), rule("new")]
        )
        run.settle()
        for name in names:
            for pattern in (ANY, MATCH, LITERAL, PREFIXED):
                wanted = rules_about(name, pattern_type_filter=pattern)
                peer.ask(DescribeAclsRequest, version, f"{name} {pattern}", **wanted)
        for note, wanted in (
            ("a principal", {"principal_filter": "User:alice"}),
            ("a host", {"host_filter": "10.0.0.1"}),
            ("an operation", {"operation": ALL}),
            ("a permission", {"permission_type": DENY}),
            ("a type", {"resource_type_filter": GROUP}),
            ("no such name", {"resource_name_filter": ""}),
        ):
            peer.ask(DescribeAclsRequest, version, note, **rules_about(None, **wanted))
        filters = [rules_about("orders", pattern_type_filter=MATCH), rules_about("ord"), rules_about("nothing")]
        peer.ask(DeleteAclsRequest, version, "three filters", filters=filters)
        run.settle()
        _all(peer, f"left by {version}")
        _clear(peer)


@guarded_case
def life(run: Run) -> None:
    _life(run, run.client)


@guarded_case
def life_on_controllers(run: Run) -> None:
    _life(run, run.controller())


@guarded_case
def odd_rules(run: Run) -> None:
    peer = run.client
    odd = [
        ("cluster", rule("x", resource_type=CLUSTER)),
        ("the cluster", rule("kafka-cluster", resource_type=CLUSTER)),
        ("cluster, prefixed", rule("kafka", resource_type=CLUSTER, resource_pattern_type=PREFIXED)),
        ("no name", rule("")),
        ("no principal", rule("t", principal="")),
        ("principal without type", rule("t", principal="alice")),
        ("principal without name", rule("t", principal="User:")),
        ("no host", rule("t", host="")),
        ("host name", rule("t", host="localhost")),
        ("long name", rule("x" * 400)),
        ("name with spaces", rule(" a b ")),
        *((f"type {value}", rule("t", resource_type=value)) for value in (1, 5, 6, 7, 8, 99)),
        *((f"pattern {value}", rule("t", resource_pattern_type=value)) for value in (1, 2, 5)),
        *((f"operation {value}", rule("t", operation=value)) for value in (1, 9, 12, 13, 14, 15, 16)),
        *((f"permission {value}", rule("t", permission_type=value)) for value in (1, 4)),
    ]
    for note, row in odd:
        peer.ask(CreateAclsRequest, 3, note, creations=[row, rule("good")])
    run.settle()
    _all(peer, "all")
    _clear(peer)


@guarded_case
def ranges_of_addresses(run: Run) -> None:
    hosts = (
        "10.0.0.0/8", "10.1.2.3/08", "010.0.0.0/0", "10.0.0.0/33", "10.0.0.0/-1", "10.0.0.0/008", "10.0.0/8",
        "10.0.0.256/8", "10.0.0.0/", "/", "localhost/8", "10.0.0.0/255.0.0.0", " 10.0.0.0/8", "::/0", "2001:db8::1/32",
        "[::1]/128", "::1/+64", "::1/129", "::1/-1", "::1/x", "::1/", "zz::1/8", "::ffff:10.0.0.0/104",
    )  # fmt: skip
    run.client.ask(CreateAclsRequest, 3, "ranges", creations=[rule("t", host=host) for host in hosts])
    run.settle()
    _all(run.client, "all")
    run.client.ask(DescribeAclsRequest, 3, "an address in a range", **rules_about(None, host_filter="10.0.0.1"))
    _clear(run.client)
