"""The access to the outside world: clock, randomness and network.

No other module reads a clock or creates random numbers (a test checks it). They get a `Clock`, an `Entropy` and a
`Network` when they are created, so that simulations and tests can pass their own.
"""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from klamm.system.tcp import BACKLOG, TcpListening, bind, not_a_host

if TYPE_CHECKING:
    import ssl


class Timer(Protocol):
    """A pending call; `cancel` is idempotent and safe after it has run."""

    def cancel(self) -> None: ...


class Clock(Protocol):
    """The time of one node. Wall time can jump; monotonic time never goes back."""

    def time_ms(self) -> int:
        """Wall time in milliseconds since 1970, for records and files."""
        ...

    def monotonic_ms(self) -> float:
        """Milliseconds since an arbitrary point, for deadlines and durations."""
        ...

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        """Run `callback` once in the next turn of the node's event loop, also while time stands still."""
        ...

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        """Run `callback` once on the node's event loop after `delay_ms`."""
        ...


class Entropy(Protocol):
    """The randomness of one node."""

    def uuid(self) -> bytes:
        """A version 4 UUID as 16 bytes, never one that Kafka reserves."""
        ...

    def random(self) -> float:
        """A float in [0, 1)."""
        ...

    def randrange(self, stop: int) -> int:
        """An int in [0, stop)."""
        ...


class SystemClock:
    """The system's clocks, and the timers of an event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop

    def time_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def monotonic_ms(self) -> float:
        return time.monotonic_ns() / 1e6

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        return self._loop.call_soon(callback)

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        return self._loop.call_later(delay_ms / 1000, callback)


class StoppedClock:
    """The system's clocks without an event loop, for commands without timers."""

    def time_ms(self) -> int:
        return time.time_ns() // 1_000_000

    def monotonic_ms(self) -> float:
        return time.monotonic_ns() / 1e6

    def call_soon(self, callback: Callable[[], None]) -> Timer:
        raise RuntimeError("this clock has no event loop")

    def call_later(self, delay_ms: float, callback: Callable[[], None]) -> Timer:
        raise RuntimeError("this clock has no event loop")


def uuid4_bytes(raw: bytes) -> bytes:
    """`raw` (16 bytes) with the version 4 and variant bits of RFC 9562 set."""
    b = bytearray(raw)
    b[6] = b[6] & 0x0F | 0x40
    b[8] = b[8] & 0x3F | 0x80
    return bytes(b)


def _starts_with_dash(raw: bytes) -> bool:
    """Whether the text form begins with '-'. Kafka avoids that because tools would read it as an option."""
    return raw[0] >> 2 == 62


class SystemEntropy:
    """The operating system's randomness."""

    def uuid(self) -> bytes:
        while _starts_with_dash(raw := uuid4_bytes(os.urandom(16))):
            pass
        return raw

    def random(self) -> float:
        return random.random()

    def randrange(self, stop: int) -> int:
        return random.randrange(stop)


class SeededEntropy:
    """Randomness that is reproducible with a seed, for simulations and tests."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def uuid(self) -> bytes:
        while _starts_with_dash(raw := uuid4_bytes(self._random.randbytes(16))):
            pass
        return raw

    def random(self) -> float:
        return self._random.random()

    def randrange(self, stop: int) -> int:
        return self._random.randrange(stop)


TlsContext = Callable[[], "ssl.SSLContext"]


class Listening(Protocol):
    """An open listening socket."""

    @property
    def port(self) -> int:
        """The actual port, also if port 0 was requested."""
        ...

    async def serve(self) -> None:
        """Start accepting, after `listen` without `is_serving`. Raises OSError."""
        ...

    def pause(self) -> None:
        """Accept no connections until `resume`. Clients wait in the backlog."""
        ...

    def resume(self) -> None: ...

    async def close(self) -> None:
        """Stop listening. Existing connections stay."""
        ...


class Network(Protocol):
    """The network of one node."""

    async def listen(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        *,
        is_serving: bool = True,
        tls: TlsContext | None = None,
    ) -> Listening:
        """Accept connections, each with a protocol from `factory`. Without `is_serving`, only reserve the port.

        `tls` returns the context for a new connection; None: connections are not encrypted.

        Each protocol gets `connection_lost`, also if its connection fails before `connection_made`.

        Raises OSError.
        """
        ...

    async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
        """Connect to an address; `connection_made` is called before this returns. Raises OSError."""
        ...


class TcpNetwork:
    """TCP with the running event loop. `tls`: for outgoing connections."""

    backlog = BACKLOG
    tls: ssl.SSLContext | None = None

    async def listen(
        self,
        factory: Callable[[], asyncio.BaseProtocol],
        host: str,
        port: int,
        *,
        is_serving: bool = True,
        tls: TlsContext | None = None,
    ) -> Listening:
        listening = TcpListening(await bind(host, port), factory, self.backlog, tls)
        if is_serving:
            await listening.serve()
        return listening

    async def connect(self, factory: Callable[[], asyncio.BaseProtocol], host: str, port: int) -> None:
        tls, loop = self.tls, asyncio.get_running_loop()
        try:
            await loop.create_connection(factory, host, port, ssl=tls, server_hostname=None if tls is None else host)
        except UnicodeError:
            raise not_a_host(host) from None


class TlsClientNetwork(TcpNetwork):
    """TCP, with TLS for outgoing connections. `context` has the certificates."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self.tls = context
