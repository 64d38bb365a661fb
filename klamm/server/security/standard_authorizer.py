"""Kafka's StandardAuthorizer, which decides from the ACLs in the metadata."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.server.security.acl_index import AclIndex
from klamm.server.security.permissions import Operation, Resource, ResourceType

if TYPE_CHECKING:
    from collections.abc import Mapping

    from klamm.kproto.formats.metadata_records import AccessControlEntryRecord
    from klamm.kproto.request import RequestContext

log = logging.getLogger(__name__)

_DECISIONS_MAX: Final = 50_000


class StandardAuthorizer:
    """An `Authorizer` that caches its decisions until the ACLs change."""

    def __init__(
        self,
        acls: Callable[[], Mapping[bytes, AccessControlEntryRecord] | None],
        super_users: Collection[str],
        *,
        allows_without_rules: bool = False,
    ) -> None:
        """Create the authorizer.

        The callback `acls` returns the current ACLs, or None until the node has loaded them. Until then, every client
        that is not a super user gets a KafkaError. If `allows_without_rules` is true, everyone may access resources
        that have no ACLs.
        """
        self._too_early: set[str] = set()
        self._acls, self._super_users, self._default = acls, frozenset(super_users), allows_without_rules
        self._indexed: Mapping[bytes, AccessControlEntryRecord] = {}
        self._index = AclIndex(())
        self._decisions: dict[tuple[str, str, int, Resource], bool] = {}
        self._type_decisions: dict[tuple[str, str, int, ResourceType], bool] = {}

    def refused(
        self, context: RequestContext, operation: Operation, resources: Collection[Resource]
    ) -> Collection[Resource]:
        if context.principal in self._super_users:
            return ()
        self._refresh(context.principal)
        return [resource for resource in resources if not self._allows(context, operation, resource)]

    def is_allowed_on_any(self, context: RequestContext, operation: Operation, type: ResourceType) -> bool:
        if not self.refused(context, operation, (Resource(type, "hardcode"),)):  # Kafka probes with the same name
            return True
        key = context.principal, context.client_host, operation, type
        decision = self._type_decisions.get(key)
        if decision is None:
            if len(self._type_decisions) >= _DECISIONS_MAX:
                self._type_decisions.clear()
            decision = self._type_decisions[key] = self._index.allows_any(*key)
        return decision

    def _refresh(self, principal: str) -> None:
        """Apply ACL changes to the index incrementally, because rebuilding it for thousands of ACLs would be slow."""
        acls, indexed = self._acls(), self._indexed
        if acls is None:
            if principal not in self._too_early:
                self._too_early.add(principal)
                log.warning(
                    "%r is refused: until this node has the ACLs from the quorum, it serves only super.users. "
                    "The users of all nodes must be among them",
                    principal,
                )
            raise KafkaError(errors.UNKNOWN_SERVER_ERROR)
        if acls is not indexed:
            for acl_id in indexed.keys() - acls.keys():
                self._index.remove(indexed[acl_id])
            for acl_id in acls.keys() - indexed.keys():
                self._index.add(acls[acl_id])
            self._indexed = acls
            self._decisions.clear()
            self._type_decisions.clear()

    def _allows(self, context: RequestContext, operation: Operation, resource: Resource) -> bool:
        key = context.principal, context.client_host, operation, resource
        decision = self._decisions.get(key)
        if decision is None:
            by_acls = self._index.decide(context.principal, context.client_host, operation, resource)
            decision = self._default if by_acls is None else by_acls
            if len(self._decisions) >= _DECISIONS_MAX:
                self._decisions.clear()
            self._decisions[key] = decision
        return decision
