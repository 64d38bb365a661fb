"""What a client must be allowed to do before a request is served: the form of the authorization rules.

The rules themselves are in the table of APIs (`server/network/api_table.py`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from klamm.server.security.permissions import Operation, ResourceType
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker
    from klamm.server.security.permissions import Authorizer


class Check(NamedTuple):
    """One permission that a request needs. If it is missing, the request, or what it is needed for, is refused."""

    operation: Operation
    type: ResourceType | None
    """None: that of the element, which is a config resource."""
    field: str = ""
    """The field of the request with a name, or with an array of elements that have one; "" for the cluster.

    Elements are checked one by one: each that is refused gets an error of its own.
    """
    listed: str = ""
    """The array of the response with all resources if the request names none: refused ones are left out."""
    instead: tuple[Operation, ResourceType] | None = None
    """A permission that suffices, too: on the cluster, or on any resource of the type."""
    when: Callable[[Broker, Any], bool] | None = None
    """The requests that need the permission; None for all."""
    is_for_new: bool = False
    """Only for topics that do not exist yet."""
    on_refusal: Callable[[Any], None] | None = None
    """Called with the request if some of its elements are refused."""
    hide: Callable[[Authorizer, RequestContext, Any], None] | None = None
    """Removes from the response what the client may not see, whether or not this check has refused something."""


Access = tuple[Check, ...]
"""The checks of an API, in their order."""

NO_CHECK: Final[Access] = ()
"""Every client may send it."""


def on_cluster(operation: Operation, *, instead: tuple[Operation, ResourceType] | None = None) -> Access:
    return (Check(operation, ResourceType.CLUSTER, instead=instead),)


def on_group(operation: Operation, field: str = "group_id") -> Access:
    return (Check(operation, ResourceType.GROUP, field),)


def on_topics(
    operation: Operation,
    field: str = "topics",
    *,
    listed: str = "",
    instead: tuple[Operation, ResourceType] | None = None,
) -> Access:
    return (Check(operation, ResourceType.TOPIC, field, listed, instead),)


def on_configs(operation: Operation) -> Access:
    """Topics and groups by their names; brokers, their loggers and client metrics belong to the cluster."""
    return (Check(operation, None, "resources"),)
