"""The building blocks of authorization rules, which say what permissions a request needs.

The rules themselves are in the API table (`server/network/api_table.py`) and in `api_rules.py`.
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


class AccessCheck(NamedTuple):
    """One permission that a request needs. If the client lacks it, the request or the affected element is denied."""

    operation: Operation
    type: ResourceType | None
    """The resource type. None means that each element is a config resource with its own type."""
    field: str = ""
    """The request field that holds the resource name or an array of named elements, or "" for the cluster.

    Array elements are checked individually, and each denied element gets its own error.
    """
    listed: str = ""
    """The name of the response array that lists all resources if the request names none.

    Resources that the client may not see are removed from that array.
    """
    instead: tuple[Operation, ResourceType] | None = None
    """An alternative permission that also passes the check.

    It is an operation on the cluster, or an operation on at least one resource of the given type.
    """
    when: Callable[[Broker, Any], bool] | None = None
    """A predicate that selects the requests which need the permission, or None if all do."""
    is_for_new: bool = False
    """Whether the permission is needed only for topics that do not exist yet."""
    passes_unknown_ids: range = range(0)
    """The API versions in which the handler gets topic ids that this node does not know, and rejects them itself.

    By default they get UNKNOWN_TOPIC_ID here: they cannot be authorized, and the handler may know them a moment later.
    """
    on_refusal: Callable[[Any], None] | None = None
    """A callback that gets the request if some of its elements are denied, or None."""
    hide: Callable[[Authorizer, RequestContext, Any], None] | None = None
    """A callback that removes from the response what the client may not see, or None.

    It is called even if this check denied nothing.
    """


Access = tuple[AccessCheck, ...]
"""The checks of an API, in the order in which they run."""

NO_CHECK: Final[Access] = ()
"""The rule for APIs that any client may use."""


def on_cluster(operation: Operation, *, instead: tuple[Operation, ResourceType] | None = None) -> Access:
    return (AccessCheck(operation, ResourceType.CLUSTER, instead=instead),)


def on_group(operation: Operation, field: str = "group_id") -> Access:
    return (AccessCheck(operation, ResourceType.GROUP, field),)


def on_topics(
    operation: Operation,
    field: str = "topics",
    *,
    listed: str = "",
    instead: tuple[Operation, ResourceType] | None = None,
) -> Access:
    return (AccessCheck(operation, ResourceType.TOPIC, field, listed, instead),)


def on_configs(operation: Operation) -> Access:
    """Return the access rule for config APIs.

    Topics and groups are checked by name. Brokers, loggers and client metrics need the permission on the cluster.
    """
    return (AccessCheck(operation, None, "resources"),)
