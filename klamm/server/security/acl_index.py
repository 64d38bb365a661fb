"""An index of the ACLs in a metadata image, so that a decision examines only the ACLs that match its resource."""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from klamm.metadata.image.acls import ALL, DENY, LITERAL, WILDCARD
from klamm.metadata.image.address_ranges import AddressRange, is_in_range, parse_range
from klamm.server.quotas.connection_quotas import canonical
from klamm.server.security.permissions import Operation
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.formats.metadata_records import AccessControlEntryRecord
    from klamm.server.security.permissions import Resource, ResourceType

ANY_USER: Final = "User:*"
_IMPLIED: Final = {
    Operation.READ: Operation.DESCRIBE,
    Operation.WRITE: Operation.DESCRIBE,
    Operation.DELETE: Operation.DESCRIBE,
    Operation.ALTER: Operation.DESCRIBE,
    Operation.ALTER_CONFIGS: Operation.DESCRIBE_CONFIGS,
}
"""Maps an operation to the operation that it implies. For example, an ACL that allows Read also allows Describe."""


class AclRule(NamedTuple):
    """One ACL without its resource, with the operations as bit masks."""

    principal: str
    host: str | AddressRange
    operations: int
    """A bit mask in which bit n stands for the operation with code n, including implied operations."""
    named: int
    """The bit mask of only the operations that the ACL names, without implied operations."""
    is_denial: bool

    def applies(self, principal: str, host: str) -> bool:
        if self.principal not in (principal, ANY_USER):
            return False
        return self.host in (host, WILDCARD) if isinstance(self.host, str) else is_in_range(host, self.host)


class AclIndex:
    """ACLs by resource type and literal name or prefix."""

    def __init__(self, acls: Iterable[AccessControlEntryRecord]) -> None:
        self._literal: dict[tuple[int, str], list[AclRule]] = {}
        self._prefixed: dict[tuple[int, str], list[AclRule]] = {}
        self._lengths: dict[int, list[int]] = {}
        """The sorted lengths of all ACL prefixes, by resource type."""
        for acl in acls:
            self.add(acl)

    def add(self, acl: AccessControlEntryRecord) -> None:
        self._rules_of(acl).setdefault((acl.resource_type, acl.resource_name), []).append(_rule(acl))
        if acl.pattern_type != LITERAL:
            lengths, length = self._lengths.setdefault(acl.resource_type, []), len(acl.resource_name)
            if length not in lengths:
                insort(lengths, length)

    def remove(self, acl: AccessControlEntryRecord) -> None:
        """Remove an ACL that was added earlier."""
        rules_by_name, key = self._rules_of(acl), (acl.resource_type, acl.resource_name)
        rules_by_name[key].remove(_rule(acl))
        if not rules_by_name[key]:
            del rules_by_name[key]

    def _rules_of(self, acl: AccessControlEntryRecord) -> dict[tuple[int, str], list[AclRule]]:
        return self._literal if acl.pattern_type == LITERAL else self._prefixed

    def decide(self, principal: str, host: str, operation: int, resource: Resource) -> bool | None:
        """Return whether a principal may perform an operation, or None if no ACL matches the resource.

        An ACL that denies the operation takes precedence over one that allows it.
        """
        is_allowed = None
        for rules in self._about(resource):
            is_allowed = is_allowed or False
            for rule in rules:
                if rule.operations >> operation & 1 and rule.applies(principal, host):
                    if rule.is_denial:
                        return False
                    is_allowed = True
        return is_allowed

    def allows_any(self, principal: str, host: str, operation: int, resource_type: ResourceType) -> bool:
        """Return whether an operation is allowed on at least one resource of a type, even one that does not exist.

        Only the operations that an ACL names count, not the operations that they imply.
        """
        literal = list(self._names(self._literal, principal, host, operation, resource_type))
        denied = {name for name, is_denial in literal if is_denial}
        if WILDCARD in denied:
            return False
        prefixed = list(self._names(self._prefixed, principal, host, operation, resource_type))
        denied_prefixes = {name for name, is_denial in prefixed if is_denial}
        allowed = [name for name, is_denial in literal if not is_denial and name not in denied]
        if WILDCARD in allowed:
            return True
        allowed += [name for name, is_denial in prefixed if not is_denial]
        return any(denied_prefixes.isdisjoint(name[:end] for end in range(1, len(name) + 1)) for name in allowed)

    def _about(self, resource: Resource) -> Iterator[list[AclRule]]:
        resource_type, name = resource
        for literal in (name, WILDCARD):
            if rules := self._literal.get((resource_type, literal)):
                yield rules
        for length in self._lengths.get(resource_type, ()):
            if length > len(name):
                break
            if rules := self._prefixed.get((resource_type, name[:length])):
                yield rules

    def _names(
        self,
        rules_by_name: dict[tuple[int, str], list[AclRule]],
        principal: str,
        host: str,
        operation: int,
        resource_type: int,
    ) -> Iterator[tuple[str, bool]]:
        """Yield (resource name, is_denial) for each ACL that applies to this principal, host and operation."""
        for (acl_type, name), rules in rules_by_name.items():
            if acl_type == resource_type:
                for rule in rules:
                    if rule.named >> operation & 1 and rule.applies(principal, host):
                        yield name, rule.is_denial


def _rule(acl: AccessControlEntryRecord) -> AclRule:
    is_denial, host = acl.permission_type == DENY, _host(acl.host)
    if acl.operation == ALL:
        return AclRule(acl.principal, host, -1, -1, is_denial)
    named = operations = 1 << acl.operation
    if not is_denial and acl.operation in _IMPLIED:
        operations |= 1 << _IMPLIED[Operation(acl.operation)]
    return AclRule(acl.principal, host, operations, named, is_denial)


def _host(text: str) -> str | AddressRange:
    if "/" not in text:
        return canonical(text) or text  # Java writes IPv6 addresses without "::"
    try:
        return parse_range(text)
    except ValueError:  # stored without validation; as in Kafka, it matches no client
        return text
