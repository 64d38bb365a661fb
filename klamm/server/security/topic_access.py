"""Topic authorization for handlers whose topics the declarative rules in the API table cannot reach."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from klamm.server.security.permissions import CLUSTER, Operation, Resource, ResourceType, authorizer_of, log_denial

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker


def refused_topics(
    broker: Broker, context: RequestContext, operation: Operation, names: Collection[str]
) -> Collection[str]:
    """Return the topics in `names` on which the client lacks the permission, in the same order."""
    authorizer = authorizer_of(broker)
    if authorizer is None or not names:
        return ()
    refused = authorizer.refused(context, operation, {_topic(name) for name in names})
    return [name for name in names if _topic(name) in refused]


def denied_topics(
    broker: Broker, context: RequestContext, operation: Operation, names: Collection[str]
) -> Collection[str]:
    """Do what `refused_topics` does, and log each denial. Use this for topics that the client gets an error for."""
    denied = refused_topics(broker, context, operation, names)
    for name in denied:
        log_denial(context, operation, _topic(name))
    return denied


def uncreatable_topics(broker: Broker, context: RequestContext, names: Collection[str]) -> Collection[str]:
    """Return the topics that the client may not create. Create permission on the cluster covers all topics."""
    authorizer = authorizer_of(broker)
    if authorizer is None or not authorizer.refused(context, Operation.CREATE, (CLUSTER,)):
        return ()
    return denied_topics(broker, context, Operation.CREATE, names)


def _topic(name: str) -> Resource:
    return Resource(ResourceType.TOPIC, name)
