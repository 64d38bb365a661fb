"""DescribeAcls v1-3: return the ACLs that match a filter, from this broker's metadata image.

v2 is the first flexible version. v3 adds the User resource type (KIP-373).
"""

from __future__ import annotations

from klamm.kproto import errors
from klamm.kproto.messages.describe_acls import DescribeAclsRequest, DescribeAclsResponse
from klamm.kproto.request import RequestContext
from klamm.metadata.image.acls import AclFilter
from klamm.runtime.steps import Pace, Work
from klamm.server.broker import Broker
from klamm.server.handlers.create_acls import check_elements
from klamm.server.security.permissions import authorizer_of

_RULES_PER_STEP = 256
Resource = DescribeAclsResponse.DescribeAclsResource


def handle(broker: Broker, context: RequestContext, request: DescribeAclsRequest) -> Work[DescribeAclsResponse]:
    check_elements(request, request.resource_type_filter, request.pattern_type_filter)
    if authorizer_of(broker) is None:
        # Tools interpret this as "there are no ACLs".
        message = "No Authorizer is configured on the broker"
        return DescribeAclsResponse(error_code=errors.SECURITY_DISABLED, error_message=message, resources=[])
    wanted = AclFilter(
        request.resource_type_filter,
        request.resource_name_filter,
        request.pattern_type_filter,
        request.principal_filter,
        request.host_filter,
        request.operation,
        request.permission_type,
    )
    resources: dict[tuple[int, str, int], Resource] = {}
    pace = Pace(_RULES_PER_STEP)
    for acl in broker.metadata.image.acls.values():
        if pace.is_over():
            yield
        if not wanted.matches(acl):
            continue
        key = acl.resource_type, acl.resource_name, acl.pattern_type
        resource = resources.get(key)
        if resource is None:
            resource = resources[key] = Resource(
                resource_type=acl.resource_type, resource_name=acl.resource_name, pattern_type=acl.pattern_type, acls=[]
            )
        resource.acls.append(
            Resource.AclDescription(
                principal=acl.principal, host=acl.host, operation=acl.operation, permission_type=acl.permission_type
            )
        )
    return DescribeAclsResponse(error_code=errors.NONE, error_message="", resources=list(resources.values()))
