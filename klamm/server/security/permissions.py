"""Operations on resources, and the interface that decides whether a client may do them."""

from __future__ import annotations

import logging
from collections.abc import Collection
from enum import IntEnum
from typing import TYPE_CHECKING, Final, Protocol

from klamm.kproto.apis import APIS
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker

log = logging.getLogger("klamm.authorizer")


class Operation(IntEnum):
    """An ACL operation, with Kafka's codes."""

    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14


class ResourceType(IntEnum):
    """An ACL resource type, with Kafka's codes."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


class Resource(NamedTuple):
    """A resource that ACLs protect. The cluster resource has a fixed name."""

    type: ResourceType
    name: str


CLUSTER: Final = Resource(ResourceType.CLUSTER, "kafka-cluster")


class Authorizer(Protocol):
    """Decides what the principal of a request may do."""

    def refused(
        self, context: RequestContext, operation: Operation, resources: Collection[Resource]
    ) -> Collection[Resource]:
        """Return the subset of `resources` on which the operation is denied."""
        ...

    def is_allowed_on_any(self, context: RequestContext, operation: Operation, type: ResourceType) -> bool:
        """Return whether the operation is allowed on at least one resource of the type, whether or not it exists."""
        ...


def authorizer_of(broker: Broker) -> Authorizer | None:
    """Return the node's authorizer, or None if everything is allowed."""
    return None if broker.policies is None else broker.policies.authorizer


def log_denial(context: RequestContext, operation: Operation, resource: Resource) -> None:
    """Log a denied request. The line has the format of Kafka's authorizer log, so that searches for it still work."""
    if log.isEnabledFor(logging.INFO):
        log.info(
            "Principal = %s is Denied operation = %s from host = %s on resource = %s:LITERAL:%s for request = %s",
            _one_line(context.principal),
            operation.name,
            context.client_host,
            resource.type.name.title().replace("_", ""),
            _one_line(resource.name),
            APIS[context.api_key].name if context.api_key in APIS else "HTTP",
        )


def _one_line(text: str) -> str:
    return text if text.isprintable() else repr(text)
