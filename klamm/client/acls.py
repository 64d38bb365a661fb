"""Creates, lists and deletes ACLs.

ACL fields are strings with Kafka's names, such as TOPIC, PREFIXED, READ and ALLOW.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from klamm.client.operation import ANY_BROKER, Operation, Send, check
from klamm.client.routing import send_to_controller
from klamm.kproto.messages.create_acls import CreateAclsRequest
from klamm.kproto.messages.delete_acls import DeleteAclsRequest
from klamm.kproto.messages.describe_acls import DescribeAclsRequest
from klamm.tuples import NamedTuple

ANY: Final = "ANY"
RESOURCE_TYPES: Final = ("UNKNOWN", ANY, "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER")
PATTERN_TYPES: Final = ("UNKNOWN", ANY, "MATCH", "LITERAL", "PREFIXED")
OPERATIONS: Final = (
    "UNKNOWN", ANY, "ALL", "READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE", "CREATE_TOKENS", "DESCRIBE_TOKENS", "TWO_PHASE_COMMIT",
)  # fmt: skip
PERMISSIONS: Final = ("UNKNOWN", ANY, "DENY", "ALLOW")
"""The ACL permission types. A name's index in this tuple is its code in the protocol."""
_ACLS_PER_STEP: Final = 500


class Acl(NamedTuple):
    """An ACL, or a filter for ACLs. In a filter, a field that is ANY or None matches everything."""

    resource_type: str = ANY
    name: str | None = None
    pattern_type: str = ANY
    principal: str | None = None
    host: str | None = None
    operation: str = ANY
    permission: str = ANY


def create_acls(acls: Iterable[Acl]) -> Operation[None]:
    rows = [
        CreateAclsRequest.AclCreation(
            resource_type=RESOURCE_TYPES.index(acl.resource_type),
            resource_name=acl.name or "",
            resource_pattern_type=PATTERN_TYPES.index(acl.pattern_type),
            principal=acl.principal or "",
            host=acl.host or "",
            operation=OPERATIONS.index(acl.operation),
            permission_type=PERMISSIONS.index(acl.permission),
        )
        for acl in acls
    ]
    check(*(yield from send_to_controller(CreateAclsRequest(creations=rows), lambda response: response.results)))


def list_acls(filters: Iterable[Acl]) -> Operation[list[Acl]]:
    """Return the ACLs that match any of the filters, sorted."""
    acls: dict[Acl, None] = {}  # keeps the broker's order, which sorts faster than a set's
    for one in filters:
        response = yield Send(ANY_BROKER, DescribeAclsRequest(**_filter(one)))
        check(response)
        for resource in response.resources:
            for entry in resource.acls:
                acls[_acl(resource, entry)] = None
                if not len(acls) % _ACLS_PER_STEP:
                    yield
    return sorted(acls)


def delete_acls(filters: Iterable[Acl]) -> Operation[list[Acl]]:
    """Delete the ACLs that match one of the filters. Returns them, sorted."""
    request = DeleteAclsRequest(filters=[DeleteAclsRequest.DeleteAclsFilter(**_filter(one)) for one in filters])
    results = yield from send_to_controller(request, lambda response: response.filter_results)
    rows = [row for result in results for row in result.matching_acls]
    check(*results, *rows)
    return sorted({_acl(row, row) for row in rows})


def _filter(acl: Acl) -> dict[str, Any]:
    return {
        "resource_type_filter": RESOURCE_TYPES.index(acl.resource_type),
        "resource_name_filter": acl.name,
        "pattern_type_filter": PATTERN_TYPES.index(acl.pattern_type),
        "principal_filter": acl.principal,
        "host_filter": acl.host,
        "operation": OPERATIONS.index(acl.operation),
        "permission_type": PERMISSIONS.index(acl.permission),
    }


def _acl(resource: Any, entry: Any) -> Acl:
    def name(names: tuple[str, ...], code: int) -> str:
        return names[code] if 0 <= code < len(names) else names[0]  # a newer broker may send unknown codes

    return Acl(
        name(RESOURCE_TYPES, resource.resource_type),
        resource.resource_name,
        name(PATTERN_TYPES, resource.pattern_type),
        entry.principal,
        entry.host,
        name(OPERATIONS, entry.operation),
        name(PERMISSIONS, entry.permission_type),
    )
