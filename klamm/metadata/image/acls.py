"""The constants of ACLs, and the filter of DescribeAcls and DeleteAcls."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.formats.metadata_records import AccessControlEntryRecord

UNKNOWN: Final = 0
ANY: Final = 1
"""The filter value that matches any resource type, pattern type, operation or permission."""
MATCH: Final = 2
LITERAL: Final = 3
PREFIXED: Final = 4
"""`MATCH`, `LITERAL` and `PREFIXED` are the pattern types, which say how an ACL's resource name is compared."""
ALL: Final = 2
"""The operation that includes all others."""
DENY: Final = 2
ALLOW: Final = 3
WILDCARD: Final = "*"
"""The `*` that stands for all resources as a literal resource name, and for all hosts as a host."""


class AclFilter(NamedTuple):
    """Selects ACLs. A resource name, principal or host of None matches anything."""

    resource_type: int
    resource_name: str | None
    pattern_type: int
    principal: str | None
    host: str | None
    operation: int
    permission_type: int

    def matches(self, acl: AccessControlEntryRecord) -> bool:
        return (
            self.resource_type in (ANY, acl.resource_type)
            and self.pattern_type in (ANY, MATCH, acl.pattern_type)
            and self.principal in (None, acl.principal)
            and self.host in (None, acl.host)
            and self.operation in (ANY, acl.operation)
            and self.permission_type in (ANY, acl.permission_type)
            and self._matches_name(acl)
        )

    def _matches_name(self, acl: AccessControlEntryRecord) -> bool:
        name = self.resource_name
        if name is None or name == acl.resource_name:
            return True
        if self.pattern_type != MATCH:
            return False
        if acl.pattern_type == PREFIXED:
            return name.startswith(acl.resource_name)
        return acl.resource_name == WILDCARD
