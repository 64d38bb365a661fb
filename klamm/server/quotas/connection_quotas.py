"""Limits the number of connections and their creation rate (KIP-402, KIP-612).

As in Kafka, a connection is rejected if its IP address has reached the per-address limit. If a listener has reached its
own connection limit or creation rate, it pauses instead of rejecting, so its clients wait.

The inter-broker listener is exempt from the broker-wide limits unless it is the only listener. Whenever an inter-broker
connection takes the broker over its limit, another listener closes its longest-idle connection.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, Protocol

from klamm.runtime.tasks import spawn
from klamm.server.quotas.rate import Rate
from klamm.tuples import NamedTuple

if TYPE_CHECKING:
    from klamm.runtime.clock import Clock, Timer

log = logging.getLogger(__name__)

UNLIMITED: Final = 0x7FFFFFFF
_IPV4_IN_IPV6: Final = bytes(10) + b"\xff\xff"
_WARN_AGAIN_MS: Final = 60000
_RATES_KEPT: Final = 1000
"""The number of tracked IP addresses that triggers a cleanup, which drops the rates of inactive addresses."""


class ConnectionLimit(NamedTuple):
    """The `max.connections` and `max.connection.creation.rate` of a broker or listener."""

    connections: int = UNLIMITED
    rate: int = UNLIMITED


class ConnectionLimits(NamedTuple):
    """All connection limits of a node. A listener that is not in `listeners` has the broker's limit."""

    broker: ConnectionLimit = ConnectionLimit()
    listeners: Mapping[str, ConnectionLimit] = {}
    per_address: int = UNLIMITED
    overrides: Mapping[str, int] = {}
    """Overrides of `per_address` for individual hosts."""
    address_rates: Mapping[str, int] = {}
    """The `connection_creation_rate` quota by address. The key "" is the default for all other addresses."""


class Acceptor(Protocol):
    """A listener that accepts connections."""

    def pause(self) -> None:
        """Accept no more connections until `resume`."""
        ...

    def resume(self) -> None: ...

    def shrink(self, count: int) -> None:
        """Close the longest-idle connections until only `count` are open."""
        ...


class _Listener:
    """The connection count and creation rate of one listener."""

    def __init__(self, acceptor: Acceptor, rate: Rate) -> None:
        self.acceptor = acceptor
        self.count = 0
        self.rate = rate
        self.is_paused = False
        self.warned_ms = float("-inf")
        self.timer: Timer | None = None
        """The timer that resumes the listener, or None if the listener is not paused for exceeding its rate."""


class ConnectionQuotas:
    """Counts and limits the connections of one broker or controller. As in Kafka, the two roles count separately."""

    def __init__(
        self,
        clock: Clock,
        limits: ConnectionLimits = ConnectionLimits(),  # noqa: B008, it cannot be changed
        *,
        inter_broker: str = "",
        window_count: int = 11,
        window_ms: float = 1000,
    ) -> None:
        self._clock = clock
        self._inter_broker = inter_broker
        self._window_count, self._window_ms = window_count, window_ms
        self._rate = self._new_rate()
        self._listeners: dict[str, _Listener] = {}
        self._addresses: dict[str, int] = {}
        self._address_rates: dict[str, Rate] = {}
        self._total = 0
        self._overrides: dict[str, int] = {}
        self._resolving: asyncio.Task[None] | None = None
        self.reconfigure(limits)

    def _new_rate(self) -> Rate:
        return Rate(self._window_count, self._window_ms)

    def reconfigure(self, limits: ConnectionLimits) -> None:
        """Apply new limits, including to connections that are already open."""
        self._limits = limits
        self._overrides = {address: n for host, n in limits.overrides.items() if (address := canonical(host))}
        names = {host: n for host, n in limits.overrides.items() if not canonical(host)}
        if self._resolving is not None:
            self._resolving.cancel()
            self._resolving = None
        if names:
            self._resolving = spawn(self._resolve(names), "resolve the hosts of max.connections.per.ip.overrides")
        self._check_all()

    async def _resolve(self, names: Mapping[str, int]) -> None:
        """Resolve the host names in `max.connections.per.ip.overrides`.

        As in Kafka, an override applies only to the first address that the name currently resolves to.
        """
        for name, count in names.items():
            try:
                addresses = await asyncio.get_running_loop().getaddrinfo(name, None, type=socket.SOCK_STREAM)
            except (OSError, UnicodeError) as error:
                log.warning("max.connections.per.ip.overrides: cannot resolve %s: %s", name, error)
            else:
                _, _, _, _, (host, *_) = addresses[0]
                self._overrides[canonical(str(host))] = count

    # -- listeners --

    def add(self, name: str, acceptor: Acceptor) -> None:
        """Start tracking a listener that has opened."""
        self._listeners[name] = _Listener(acceptor, self._new_rate())

    def remove(self, name: str) -> None:
        """Stop tracking a closed listener. Its connections still count towards the broker's limit until they close."""
        listener = self._listeners.pop(name, None)
        if listener is not None and listener.timer is not None:
            listener.timer.cancel()

    # -- connections --

    def accepted(self, name: str) -> None:
        """Count an accepted connection. The caller must call `closed` when it ends, even if it is rejected."""
        self._total += 1
        listener = self._listeners.get(name)
        if listener is None:
            return
        listener.count += 1
        now_ms = self._clock.monotonic_ms()
        limit = self._limit_of(name)
        wait_ms = 0.0
        if limit.rate < UNLIMITED:
            listener.rate.add(now_ms)
            wait_ms = listener.rate.excess_ms(now_ms, limit.rate, self._window_ms)
        if self._limits.broker.rate < UNLIMITED and not self._is_protected(name):
            self._rate.add(now_ms)
            wait_ms = max(wait_ms, self._rate.excess_ms(now_ms, self._limits.broker.rate, self._window_ms))
        if wait_ms > 0 and listener.timer is None:
            listener.timer = self._clock.call_later(wait_ms, lambda: self._waited(name, listener))
        self._check_all()

    def _waited(self, name: str, listener: _Listener) -> None:
        listener.timer = None
        self._check(name, listener)

    def admit(self, address: str) -> bool:
        """Count a connection from an IP address, and return False if the address has too many connections.

        `address` must come from `canonical`. Whatever the result, the caller must call `left` when the connection
        closes.
        """
        count = self._addresses.get(address, 0)
        self._addresses[address] = count + 1
        return count < self._overrides.get(address, self._limits.per_address)

    def excess_ms(self, address: str) -> float:
        """Count a new connection against the address's connection rate quota.

        If the rate exceeds the quota, the connection is not counted, and the throttle time is returned.
        """
        rates = self._limits.address_rates
        rate_max = rates.get(address, rates.get("", UNLIMITED)) if rates else UNLIMITED
        if rate_max >= UNLIMITED:
            return 0.0
        now_ms = self._clock.monotonic_ms()
        if len(self._address_rates) >= _RATES_KEPT:
            self._address_rates = {each: rate for each, rate in self._address_rates.items() if not rate.is_over(now_ms)}
        rate = self._address_rates.setdefault(address, self._new_rate())
        rate.add(now_ms)
        excess_ms = rate.excess_ms(now_ms, rate_max, self._window_ms)
        if excess_ms > 0:
            rate.take_back()
        return excess_ms

    def left(self, address: str) -> None:
        """Decrement an address's connection count, after a connection that `admit` has counted has closed."""
        if self._addresses[address] == 1:
            del self._addresses[address]
        else:
            self._addresses[address] -= 1

    def closed(self, name: str) -> None:
        """Decrement the connection counts of the listener `name` and of the broker, after a connection has closed."""
        self._total -= 1
        listener = self._listeners.get(name)
        if listener is not None:
            listener.count -= 1
        self._check_all()

    # -- limits --

    def clear_usage(self) -> None:
        """Forget the measured creation rates, and resume the listeners that have exceeded theirs."""
        self._rate.clear()
        self._address_rates.clear()
        for name, listener in self._listeners.items():
            listener.rate.clear()
            if listener.timer is not None:
                listener.timer.cancel()
                self._waited(name, listener)

    def _limit_of(self, name: str) -> ConnectionLimit:
        return self._limits.listeners.get(name, self._limits.broker)

    def _is_protected(self, name: str) -> bool:
        return name == self._inter_broker and len(self._listeners) > 1

    def _has_room(self, name: str, listener: _Listener) -> bool:
        if listener.count >= self._limit_of(name).connections:
            return False
        return self._is_protected(name) or self._total < self._limits.broker.connections

    def _check(self, name: str, listener: _Listener) -> None:
        must_wait = listener.timer is not None or not self._has_room(name, listener)
        if must_wait is listener.is_paused:
            return
        listener.is_paused = must_wait
        if must_wait:
            now_ms = self._clock.monotonic_ms()
            if listener.timer is None and now_ms - listener.warned_ms >= _WARN_AGAIN_MS:
                listener.warned_ms = now_ms
                log.warning("listener %s has paused accepting connections: max.connections reached", name)
            listener.acceptor.pause()
        else:
            listener.acceptor.resume()

    def _check_all(self) -> None:
        for name, listener in self._listeners.items():
            self._check(name, listener)
        self._close_excess()

    def _close_excess(self) -> None:
        """If the broker has too many connections, close the longest-idle ones, starting with the fullest listener."""
        excess = self._total - self._limits.broker.connections
        if excess <= 0:
            return
        unprotected = [each for name, each in self._listeners.items() if not self._is_protected(name)]
        for listener in sorted(unprotected, key=lambda each: -each.count):
            count = min(excess, listener.count)
            if count:
                listener.acceptor.shrink(listener.count - count)
            excess -= count


def canonical(host: str) -> str:
    """Return an IP address in canonical form, with IPv4-mapped addresses as IPv4. Return "" for a host name."""
    for family in (socket.AF_INET, socket.AF_INET6):
        try:
            packed = socket.inet_pton(family, host.partition("%")[0])
        except OSError:
            continue
        if packed.startswith(_IPV4_IN_IPV6):
            return socket.inet_ntop(socket.AF_INET, packed[12:])
        return socket.inet_ntop(family, packed)
    return ""
