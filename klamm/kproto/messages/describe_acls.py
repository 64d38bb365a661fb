"""DescribeAcls (API 29): list the ACLs that match a filter. See `create_acls.py` for the numeric codes."""

from __future__ import annotations

from klamm.kproto.schema import Message, Struct, int8, int16, int32, string


class DescribeAclsRequest(Message, key=29, versions="1-3", flexible="2+"):
    """An ACL filter. A null string matches any value, and the code 1 matches any type or operation.

    If `pattern_type_filter` is 2 (match), the filter finds all ACLs that apply to the resource name, whether their
    pattern is literal, prefixed or "*" (KIP-290).
    """

    resource_type_filter: int8
    resource_name_filter: string | None
    pattern_type_filter: int8 = 3
    principal_filter: string | None
    host_filter: string | None
    operation: int8
    permission_type: int8


class DescribeAclsResponse(Message, key=29, versions="1-3", flexible="2+"):
    """The matching ACLs, grouped by resource."""

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None
    resources: list[DescribeAclsResource]

    class DescribeAclsResource(Struct):
        resource_type: int8
        resource_name: string
        pattern_type: int8 = 3
        acls: list[AclDescription]

        class AclDescription(Struct):
            principal: string
            host: string
            operation: int8
            permission_type: int8
