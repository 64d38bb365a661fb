"""Cases for DescribeAcls, CreateAcls and DeleteAcls without an authorizer, on the broker and controller listeners."""

from __future__ import annotations

from typing import Any

from compat.kit.differential.cases import case
from compat.kit.differential.run import Peer, Run
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.delete_acls import DeleteAclsRequest
from klamm.kproto.messages.describe_acls import DescribeAclsRequest

_RULE: dict[str, Any] = {
    "resource_type": 2,
    "resource_name": "t",
    "resource_pattern_type": 3,
    "principal": "User:a",
    "host": "*",
    "operation": 3,
    "permission_type": 3,
}
_FILTER: dict[str, Any] = {
    "resource_type_filter": 1,
    "resource_name_filter": None,
    "pattern_type_filter": 1,
    "principal_filter": None,
    "host_filter": None,
    "operation": 1,
    "permission_type": 1,
}


def _changed(rule: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    """Return labelled copies of an ACL or ACL filter, each with one enum field set to UNKNOWN or an invalid value."""
    numbers = [name for name, value in rule.items() if isinstance(value, int)]
    return [(f"{name} {value}", {**rule, name: value}) for name in numbers for value in (0, 99, -1)]


def _describe(peer: Peer) -> None:
    for version in peer.versions(DescribeAclsRequest):
        peer.ask(DescribeAclsRequest, version, "all", **_FILTER)
        peer.ask(DescribeAclsRequest, version, "names", **{**_FILTER, "resource_name_filter": "t", "host_filter": ""})
        for note, wrong in _changed(_FILTER):
            peer.ask(DescribeAclsRequest, version, note, **wrong)


def _create(peer: Peer) -> None:
    for version in peer.versions(CreateAclsRequest):
        peer.ask(CreateAclsRequest, version, "none", creations=[])
        peer.ask(CreateAclsRequest, version, "two", creations=[_RULE, {**_RULE, "resource_name": ""}])
        for note, wrong in _changed(_RULE):
            peer.ask(CreateAclsRequest, version, note, creations=[_RULE, wrong])


def _delete(peer: Peer) -> None:
    for version in peer.versions(DeleteAclsRequest):
        peer.ask(DeleteAclsRequest, version, "none", filters=[])
        peer.ask(DeleteAclsRequest, version, "two", filters=[_FILTER, {**_FILTER, "resource_name_filter": "t"}])
        for note, wrong in _changed(_FILTER):
            peer.ask(DeleteAclsRequest, version, note, filters=[_FILTER, wrong])


@case
def on_brokers(run: Run) -> None:
    _describe(run.client)
    _create(run.client)
    _delete(run.client)


@case
def on_controllers(run: Run) -> None:
    peer = run.controller()
    _describe(peer)
    _create(peer)
    _delete(peer)
