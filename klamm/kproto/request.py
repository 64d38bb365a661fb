"""What handlers know of a request besides its body."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any, Final, Protocol

from klamm.tuples import NamedTuple

ANONYMOUS: Final = "User:ANONYMOUS"
"""The principal of clients that are not authenticated."""
LOOPBACK: Final = frozenset({"localhost", "127.0.0.1", "::1"})
LOCALHOST: Final = "localhost"
"""The registered host of a listener on all interfaces that has no advertised address."""


TopicPartition = tuple[str, int]
"""The name of a topic and the index of one of its partitions."""


class ReachedAddress(NamedTuple):
    """The address at which a client has reached this node (`node_id`)."""

    node_id: int
    host: str
    port: int

    def locate(self, node_id: int, host: str, port: int) -> tuple[str, int]:
        """The address at which this client can reach a node, given the registered one.

        A node that is registered as localhost is on this machine: clients reach it at the same host as this node. It
        names this node in the same way, so no address changes when a client asks another node.
        """
        if node_id == self.node_id:
            return self.host, self.port
        if host == LOCALHOST and port != self.port:
            return self.host, port
        return host, port


class AddressLookups(Protocol):
    """Gets what clients have looked up to connect to this node."""

    def found_topics(self, context: RequestContext, topics: Collection[object]) -> None: ...
    def found_coordinator(self, context: RequestContext, node_id: int) -> None: ...


def located(reached: ReachedAddress | None, node_id: int, host: str, port: int) -> tuple[str, int]:
    """The address of a node for a client. `reached`: None if the client gets the registered address."""
    return (host, port) if reached is None else reached.locate(node_id, host, port)


class LongPoll:
    """Lets a request that waits for news give way to the next one of its connection. Each connection has its own."""

    __slots__ = ("end", "is_followed", "is_java", "is_kafka_python", "last_heartbeat")

    def __init__(self) -> None:
        self.end: Callable[[], None] | None = None
        """Set by a request while it waits; sends its response."""
        self.is_followed = False
        """The next request has arrived, or the end of the connection: no wait begins."""
        self.is_java = False
        """Whether the client is Kafka's own."""
        self.is_kafka_python = False
        self.last_heartbeat: Any = None
        """For the group coordinator."""

    def follow(self) -> None:
        """End the wait of the current request."""
        self.is_followed = True
        end, self.end = self.end, None
        if end is not None:
            end()


class RequestContext:
    """Who sends a request, and in which version. Immutable: requests of a connection with the same header share it.

    Handlers may keep state for a connection under its `connection_id` only.
    """

    __slots__ = (
        "api_key",
        "api_version",
        "client_host",
        "client_id",
        "connection_id",
        "is_encrypted",
        "is_forwarded",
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
        reached: ReachedAddress | None = None,
        lookups: AddressLookups | None = None,
        *,
        is_encrypted: bool = False,
        is_token: bool = False,
        is_forwarded: bool = False,
        long_poll: LongPoll | None = None,
    ) -> None:
        """`reached`: None if clients of the listener get the registered addresses.

        `is_encrypted`: this process reads the response, so it must not contain views of mapped files.
        `is_token`: the client has authenticated with a delegation token.
        `is_forwarded`: a broker has sent the request in an envelope.
        `long_poll`: None if the request waits for as long as in Kafka.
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
        self.long_poll = long_poll
        self.may_be_native = False
        """Whether native code may encode the response: it is there, and no policy looks at the response."""
