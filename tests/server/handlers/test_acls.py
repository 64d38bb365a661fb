"""The ACL APIs without an authorizer: SECURITY_DISABLED everywhere, and a closed connection for UNKNOWN elements."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from klamm.kproto import errors
from klamm.kproto.errors import ProtocolError
from klamm.kproto.messages.create_acls import CreateAclsRequest, CreateAclsResponse
from klamm.kproto.messages.delete_acls import DeleteAclsRequest, DeleteAclsResponse
from klamm.kproto.messages.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from klamm.kproto.request import RequestContext
from klamm.server.handlers import create_acls, delete_acls, describe_acls
from tests.coordinators.group_harness import result
from tests.server.handlers.acl_examples import FILTER, RULE

VERSIONS = [1, 2, 3]


def ask(handler: Any, version: int, request: Any, response: Any) -> Any:
    """Return the response as a client of that version decodes it."""
    read = type(request).decode(request.encode(version), version)
    context = RequestContext(request.__schema__.key, version, "me", "", "PLAINTEXT", 1)
    broker: Any = SimpleNamespace(policies=None)
    return response.decode(result(handler.handle(broker, context, read)).encode(version), version)


def describe(version: int, **fields: Any) -> Any:
    return ask(describe_acls, version, DescribeAclsRequest(**{**FILTER, **fields}), DescribeAclsResponse)


def create(version: int, *rules: dict[str, Any]) -> Any:
    creations = [CreateAclsRequest.AclCreation(**rule) for rule in rules]
    return ask(create_acls, version, CreateAclsRequest(creations=creations), CreateAclsResponse).results


def delete(version: int, *filters: dict[str, Any]) -> Any:
    wanted = [DeleteAclsRequest.DeleteAclsFilter(**f) for f in filters]
    return ask(delete_acls, version, DeleteAclsRequest(filters=wanted), DeleteAclsResponse).filter_results


@pytest.mark.parametrize("version", VERSIONS)
def test_security_is_disabled(version: int) -> None:
    described = describe(version)
    assert (described.error_code, described.resources) == (errors.SECURITY_DISABLED, [])
    assert described.error_message == "No Authorizer is configured on the broker"
    for results in (create(version, RULE, RULE), delete(version, FILTER, FILTER)):
        assert [(r.error_code, r.error_message) for r in results] == [
            (errors.SECURITY_DISABLED, "No Authorizer is configured.")
        ] * 2
    assert create(version) == delete(version) == []


@pytest.mark.parametrize("element", ["resource_type", "pattern_type", "operation", "permission_type"])
def test_unknown_elements_close_the_connection(element: str) -> None:
    in_rule = {"pattern_type": "resource_pattern_type"}.get(element, element)
    in_filter = element if element in FILTER else f"{element}_filter"
    for refused in (
        lambda: describe(3, **{in_filter: 0}),
        lambda: create(3, RULE, {**RULE, in_rule: 0}),
        lambda: delete(3, FILTER, {**FILTER, in_filter: 0}),
    ):
        with pytest.raises(ProtocolError):
            refused()
