"""The request context: what handlers know about a request besides its body."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any, Final, Protocol

from klamm.tuples import NamedTuple

ANONYMOUS: Final = "User:ANONYMOUS"
"""The principal of clients that are not authenticated."""
LOOPBACK: Final = frozenset({"localhost", "127.0.0.1", "::1"})
LOCALHOST: Final = "localhost"
"""The host that is registered for a listener that binds all interfaces and has no advertised address."""


TopicPartition = tuple[str, int]
"""The name of a topic and the index of one of its partitions."""


class Locator(Protocol):
    """Translates the nodes' registered addresses for one client."""

    def locate(self, node_id: int, host: str, port: int) -> tuple[str, int]: ...


class ReachedAddress(NamedTuple):
    """The host and port at which a client has connected to this node. `node_id` is this node's id."""

    node_id: int
    host: str
    port: int

    def locate(self, node_id: int, host: str, port: int) -> tuple[str, int]:
        """Translate a node's registered address to the address at which this client can reach it.

        A node that is registered as localhost runs on this machine, so the client can reach it at the host that it used
        for this node. The other node applies the same translation, so both nodes give the client the same addresses.
        """
        if node_id == self.node_id:
            return self.host, self.port
        if host == LOCALHOST and port != self.port:
            return self.host, port
        return host, port


class AddressLookups(Protocol):
    """Receives a notification when a client looks up a topic or a coordinator on this node."""

    def found_topics(self, context: RequestContext, topics: Collection[object]) -> None: ...
    def found_coordinator(self, context: RequestContext, node_id: int) -> None: ...


def located(reached: Locator | None, node_id: int, host: str, port: int) -> tuple[str, int]:
    """Return a node's address for a client. If `reached` is None, that is the registered address."""
    return (host, port) if reached is None else reached.locate(node_id, host, port)


class LongPoll:
    """Per-connection state that lets a long-polling request, such as a Fetch, stop waiting early.

    The request stops waiting when the connection's next request arrives. A connection has this state only if
    `klamm.lenient` is set.
    """

    __slots__ = ("end", "is_followed", "last_heartbeat", "library")

    def __init__(self) -> None:
        self.end: Callable[[], None] | None = None
        """A callback that ends the wait. A request sets it while it is waiting."""
        self.is_followed = False
        """Whether the connection's next request has arrived, or the connection has closed.

        If this is true, the current request must not start waiting.
        """
        self.library = ""
        """The client's library, as `klamm.client.libraries` names it."""
        self.last_heartbeat: Any = None
        """The connection's previous heartbeat, which the group coordinator stores here."""

    def follow(self) -> None:
        """Record that the next request has arrived or the connection has closed, and end the current request's wait."""
        self.is_followed = True
        end, self.end = self.end, None
        if end is not None:
            end()


class RequestContext:
    """The sender and API version of a request.

    It is immutable, because a connection's requests with the same header share one instance. Handlers that keep
    per-connection state must key it by `connection_id`.
    """

    __slots__ = (
        "api_key",
        "api_version",
        "client_host",
        "client_id",
        "connection_id",
        "is_encrypted",
        "is_forwarded",
        "is_own",
        "is_token",
        "listener_name",
        "long_poll",
        "lookups",
        "may_be_native",
        "principal",
        "reached",
    )

    def __init__(
        self,
        api_key: int,
        api_version: int,
        client_id: str | None,
        client_host: str,
        listener_name: str,
        connection_id: int,
        principal: str = ANONYMOUS,
        reached: Locator | None = None,
        lookups: AddressLookups | None = None,
        *,
        is_encrypted: bool = False,
        is_token: bool = False,
        is_forwarded: bool = False,
        is_own: bool = False,
        long_poll: LongPoll | None = None,
    ) -> None:
        """Create a request context.

        - `reached` says where the client can reach each node, given the address at which it connected. It is None if
          the client gets the nodes' registered addresses.
        - `is_encrypted` means that this process reads the response to encrypt it, so the response must not contain
          views of memory-mapped files.
        - `is_token` means that the client has authenticated with a delegation token.
        - `is_forwarded` means that a broker has forwarded the request in an Envelope.
        - `is_own` means that the broker asks itself on behalf of no user, as for a control. No ACL applies then.
        - `long_poll` lets the request stop waiting early. If it is None, the request waits as long as in Kafka.
        """
        self.api_key = api_key
        self.api_version = api_version
        self.client_id = client_id
        self.client_host = client_host
        self.listener_name = listener_name
        self.connection_id = connection_id
        self.principal = principal
        self.reached = reached
        self.lookups = lookups
        self.is_encrypted = is_encrypted
        self.is_token = is_token
        self.is_forwarded = is_forwarded
        self.is_own = is_own
        self.long_poll = long_poll
        self.may_be_native = False
        """Whether native code may encode the response.

        This requires that the native module is built, and that no fault rule, quota or observer inspects the response.
        """
