"""Native code that serves the ordinary Produce requests of a read event, in front of the dispatcher.

It completes a request with the same response and the same bytes in the log, or declines it before any effect.
`klamm/native/produce.c` says what is ordinary, and reads the slots of this class.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from klamm import native
from klamm.log.partition.record_checks import open_small

if TYPE_CHECKING:
    from collections.abc import Callable

    from klamm.server.broker import Broker
    from klamm.server.network.header_policies import HeaderPolicies
    from klamm.server.network.responses import Encoded
    from klamm.server.network.routes import KnownHeader


class ProduceShortcut:
    """For the requests of one connection that have this header, and at most `size_max` bytes."""

    __slots__ = ("_broker", "_now_ms", "_policies", "allows_topic", "header", "open_small", "partitions", "size_max")

    def __init__(self, broker: Broker, policies: HeaderPolicies, header: KnownHeader, size_max: int) -> None:
        self._broker, self._policies, self._now_ms = broker, policies, broker.kafka_clock.time_ms
        self.header, self.size_max = header, size_max
        self.partitions = broker.replicas.led(by_id=header.version >= 13)
        self.allows_topic: Callable[[str | bytes], bool] | None = None
        """None without ACLs."""
        self.open_small = open_small

    def serve(self, data: memoryview, size: int, out: Encoded) -> int:
        """Serve the first frames of `data[:size]`, and add their responses to `out`. Returns where the others begin."""
        self.allows_topic = None
        if self._broker.policies is not None:
            policies = self._policies.undisturbed(self.header)
            if policies is None:
                return 0
            if policies.authorizer is not None:
                self.allows_topic = partial(self._policies.allows_topic, self.header)
        return native.c.serve_produce(self, data, size, self._now_ms(), out)
