"""Lets handlers authorize topics themselves, where the declarative rules in the API table cannot find the topics."""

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
    """Return the topics in `names` on which the client may not perform `operation`, in their original order."""
    authorizer = authorizer_of(broker)
    if authorizer is None or not names or context.is_own:
        return ()
    refused = authorizer.refused(context, operation, {_topic(name) for name in names})
    return [name for name in names if _topic(name) in refused]


def denied_topics(
    broker: Broker, context: RequestContext, operation: Operation, names: Collection[str]
) -> Collection[str]:
    """Return the topics in `names` on which the client may not perform `operation`, and log each denial.

    Use this instead of `refused_topics` if the client gets an error for these topics.
    """
    denied = refused_topics(broker, context, operation, names)
    for name in denied:
        log_denial(context, operation, _topic(name))
    return denied


def uncreatable_topics(broker: Broker, context: RequestContext, names: Collection[str]) -> Collection[str]:
    """Return the topics that the client may not create. The Create permission on the cluster allows all topics."""
    authorizer = authorizer_of(broker)
    if authorizer is None or not authorizer.refused(context, Operation.CREATE, (CLUSTER,)):
        return ()
    return denied_topics(broker, context, Operation.CREATE, names)


def _topic(name: str) -> Resource:
    return Resource(ResourceType.TOPIC, name)
