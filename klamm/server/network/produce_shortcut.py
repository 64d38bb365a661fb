"""The Python side of the native fast path for Produce requests, which runs before the dispatcher.

The native code either completes a request, with the same response and log bytes as the Python path, or declines the
request before it has any effect. `klamm/native/produce.c` defines which requests qualify. The native code reads the
slots of `ProduceShortcut` directly, so that it rarely has to call into Python.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from klamm.log.disk.disk import RealFile
from klamm.log.partition.record_checks import open_small

if TYPE_CHECKING:
    from klamm.server.broker import Broker
    from klamm.server.network.connection import Connection
    from klamm.server.network.header_policies import HeaderPolicies
    from klamm.server.network.routes import KnownHeader


class ProduceShortcut:
    """The state that the native code needs to serve the Produce requests of one connection that share a header."""

    __slots__ = (
        "_policies", "broker", "fd", "header", "log", "now_ms", "open_small", "partitions", "real_file",
        "size_max", "unsent_bytes",
    )  # fmt: skip

    def __init__(self, broker: Broker, policies: HeaderPolicies, header: KnownHeader, connection: Connection) -> None:
        self.broker, self._policies, self.header = broker, policies, header
        self.now_ms = broker.kafka_clock.time_ms
        self.partitions = broker.replicas.led(by_id=header.version >= 13)
        self.size_max, self.fd = connection.request_size_max, connection.fd
        if connection.transport is not None and self.fd >= 0:
            self.unsent_bytes = connection.transport.get_write_buffer_size
        self.open_small, self.real_file = open_small, RealFile
        self.log = connection.log

    def is_undisturbed(self) -> bool:
        """Return whether no quota, fault rule or observer applies. Native code calls this if the node has policies."""
        return self._policies.undisturbed(self.header) is not None

    def allows_topic(self, topic: str | bytes) -> bool:
        """Return whether the ACLs allow producing to `topic`. Native code calls this if the node has policies."""
        return self.header.policies.authorizer is None or self._policies.allows_topic(self.header, topic)

    def allows_transactions(self) -> bool:
        """Return whether a transactional id needs no ACL check. Native code calls this if the node has policies."""
        return self.header.policies.authorizer is None
