"""The state that a node's outgoing connections share. A single node opens none, and never imports `channel.py`."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from klamm.kproto.frame import SCRATCH_BYTES, SpareBuffers

if TYPE_CHECKING:
    from klamm.client.sasl_login import Login
    from klamm.runtime.clock import Clock
    from klamm.runtime.network import Network


class Channels:
    """The network, clock, login and buffers that all channels of one event loop share."""

    def __init__(self, network: Network, clock: Clock, login: Login | None = None) -> None:
        """Create the shared state. `login` is None if the peers do not require SASL."""
        self.network = network
        self.clock = clock
        self.login = login
        self.scratch = memoryview(bytearray(SCRATCH_BYTES))
        self.spares = SpareBuffers()
        self.on_restart: dict[object, Callable[[int], None]] = {}
        """The callbacks to call with a broker's id when that broker has restarted.

        The key is the object that subscribed.
        """
