"""Warns about clients that look up this node's advertised address but never connect to it.

The likely cause is a mapped port, or a host name that the client cannot resolve. Such a client repeats the lookup
(Metadata or FindCoordinator), sometimes on a new connection each time, whereas a working client goes on to other APIs.

Health checks do not trigger the warning, because they ask less often, ask for all topics, or skip ApiVersions. A client
that gives up after one lookup, as Python clients do, looks like a health check and causes no warning either.

Lookups do not count while a broker is fenced, because clients also repeat lookups while one of their partition leaders
is down. For the same reason, in a cluster with several brokers, the lookups must continue for longer than the
controller takes to fence a broker.
"""

from __future__ import annotations

import logging
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from klamm.kproto import apis
from klamm.metadata.image.topics import TopicImage
from klamm.server.replication.current_leader import address_of
from klamm.system.addresses import address_text

if TYPE_CHECKING:
    from klamm.kproto.request import RequestContext
    from klamm.server.broker import Broker

log = logging.getLogger(__name__)

LOOKUPS: Final = frozenset(
    {
        apis.API_VERSIONS,
        apis.METADATA,
        apis.FIND_COORDINATOR,
        apis.INIT_PRODUCER_ID,
        apis.DESCRIBE_CLUSTER,
        apis.SASL_HANDSHAKE,
        apis.SASL_AUTHENTICATE,
    }
)
"""The APIs that clients use before they know the advertised address, or without needing it."""

_FOR_USE: Final = 8
"""The points that a client scores towards the warning when it looks up specific topics or a coordinator.

The score is high, because a client makes such a lookup only in order to connect.
"""
_FOR_BROKERS: Final = 1
"""The points that a client scores towards the warning when it looks up only the brokers.

The score is low, because simple health checks make such lookups too.
"""
_POINTS: Final = 50
_DURATION_MS: Final = 5000
_WINDOW_MS: Final = 15000
"""The time window in which a client's repeated address lookups must add up to `_POINTS` to trigger the warning.

The lookups must also span at least `_DURATION_MS`.
"""
_HOSTS_MAX: Final = 1000
"""The number of client hosts that must have connected before the advertised address is assumed to be right."""
_CLIENTS_MAX: Final = 1000


class AddressHint:
    """Logs one warning for each advertised address of a listener that clients fail to reach."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._connected: set[str] = set()
        """The hosts from which a client has sent a request other than an address lookup."""
        self._lookups: dict[tuple[str, str | None], tuple[int, float]] = {}
        """Each client's score and the time of its first lookup, by (host, client id)."""
        self._logged: set[str] = set()

    def connected(self, client_host: str) -> None:
        """Record that a client on this host has sent a request other than a lookup."""
        if len(self._connected) < _HOSTS_MAX:
            self._connected.add(client_host)

    def found_topics(self, context: RequestContext, topics: Collection[object]) -> None:
        """Record a Metadata lookup. `topics` is empty if the client asked only for the brokers."""
        if context.client_host in self._connected or not self._is_due(context, _FOR_USE if topics else _FOR_BROKERS):
            return
        node_id = self._broker.node_id
        if topics:
            images = [topic for topic in topics if isinstance(topic, TopicImage)]
            is_needed = any(p.leader == node_id for topic in images for p in topic.partitions.values())
        else:
            is_needed = len(self._broker.metadata.image.cluster.brokers) == 1
        if is_needed:
            self._log(context)

    def found_coordinator(self, context: RequestContext, node_id: int) -> None:
        """Record a FindCoordinator lookup that returned `node_id`."""
        if node_id == self._broker.node_id and self._is_due(context, _FOR_USE):
            self._log(context)

    def _is_due(self, context: RequestContext, points: int) -> bool:
        """Add a lookup's `points` to the client's score, and return whether the warning is now due.

        It is due once the client has looked up the address often enough and for long enough.
        """
        if context.client_host in self._connected or len(self._connected) >= _HOSTS_MAX:
            return False
        brokers = self._broker.metadata.image.cluster.brokers
        if any(broker.fenced for broker in brokers.values()):
            self._lookups.clear()
            return False
        fencing_ms = self._broker.config.int("broker.session.timeout.ms") if len(brokers) > 1 else 0
        key, now_ms = (context.client_host, context.client_id), self._broker.clock.monotonic_ms()
        before, first_ms = self._lookups.get(key, (0, now_ms))
        if now_ms - first_ms > _WINDOW_MS + fencing_ms:
            before, first_ms = 0, now_ms
        if before + points >= _POINTS and now_ms - first_ms >= _DURATION_MS + fencing_ms:
            del self._lookups[key]
            return True
        if len(self._lookups) >= _CLIENTS_MAX:
            self._lookups.clear()
        self._lookups[key] = before + points, first_ms
        return False

    def _log(self, context: RequestContext) -> None:
        address = address_of(self._broker.metadata.image, self._broker.node_id, context)
        text = "" if address is None else address_text(address.host, address.port)
        if not text or text in self._logged:
            return
        self._logged.add(text)
        log.warning(
            "a client on %s gets the address %s and never connects to it: if it cannot reach this address, set "
            "KAFKA_ADVERTISED_LISTENERS to %s://HOST:PORT with one that it can reach",
            context.client_host,
            text,
            context.listener_name,
        )
