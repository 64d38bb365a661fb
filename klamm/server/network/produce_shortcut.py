"""Native code that serves the ordinary Produce requests of a read event, in front of the dispatcher.

It completes a request with the same response and the same bytes in the log, or declines it before any effect.
`klamm/native/produce.c` says what is ordinary. It reads the slots of this class, so that it needs hardly any Python.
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
    """For the requests of one connection that have this header."""

    __slots__ = (
        "_policies", "broker", "fd", "header", "now_ms", "open_small", "partitions", "real_file", "size_max",
        "unsent_bytes",
    )  # fmt: skip

    def __init__(self, broker: Broker, policies: HeaderPolicies, header: KnownHeader, connection: Connection) -> None:
        self.broker, self._policies, self.header = broker, policies, header
        self.now_ms = broker.kafka_clock.time_ms
        self.partitions = broker.replicas.led(by_id=header.version >= 13)
        self.size_max, self.fd = connection.request_size_max, connection.fd
        if connection.transport is not None and self.fd >= 0:
            self.unsent_bytes = connection.transport.get_write_buffer_size
        self.open_small, self.real_file = open_small, RealFile

    def is_undisturbed(self) -> bool:
        """Whether no quota, fault rule or observer concerns the next requests. Asked if the node has policies."""
        return self._policies.undisturbed(self.header) is not None

    def allows_topic(self, topic: str | bytes) -> bool:
        """Asked if the node has policies."""
        return self.header.policies.authorizer is None or self._policies.allows_topic(self.header, topic)
