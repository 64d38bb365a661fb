"""The active controller's in-memory state about brokers, like Kafka's BrokerHeartbeatManager.

This state is not in the log, and is lost when the controller stops being active. It consists of:

- each broker's session, which is a timer that every heartbeat restarts
- the metadata offset that each broker has read
- for a broker in controlled shutdown, the offset that the other brokers must reach before it may stop
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from klamm.log.state_machine import CancelTimer, Decision, SetTimer
from klamm.metadata.image.cluster import BrokerRegistration
from klamm.metadata.image.image import MetadataImage
from klamm.tuples import NamedTuple

UNKNOWN_OFFSET = -1
"""The metadata offset of a broker that has not sent a heartbeat to this controller."""

Timers = Sequence[SetTimer | CancelTimer]


class SessionKey(NamedTuple):
    """The key of the timer that fences a broker if its heartbeats stop."""

    broker_id: int


class BrokerSessions:
    """Tracks the broker sessions. `expired(broker_id)` is the command that runs when a session expires."""

    def __init__(
        self,
        state: Callable[[], MetadataImage],
        expired: Callable[[int], Decision[Any, Any]],
        local_broker_id: int | None,
        session_timeout_ms: float,
    ) -> None:
        self._state = state
        self._expired = expired
        self._local_broker_id = local_broker_id
        self._session_timeout_ms = session_timeout_ms
        self._sessions: set[int] = set()
        self._metadata_offsets: dict[int, int] = {}
        self._shutdown_offsets: dict[int, int] = {}

    def needs_session(self, broker_id: int) -> bool:
        """Return whether a broker needs a session.

        Every broker does, except for one that runs in the controller's process and is the cluster's only broker. Such a
        broker cannot fail without the controller failing too.
        """
        others = (other for other in self._state().cluster.brokers if other != broker_id)
        return broker_id != self._local_broker_id or next(others, None) is not None

    def has_session(self, broker_id: int) -> bool:
        return broker_id in self._sessions

    def has_sent_heartbeat(self, broker_id: int) -> bool:
        return broker_id in self._metadata_offsets

    def start_all(self) -> Timers:
        """Give every unfenced broker a full session timeout, because a newly active controller has not received any
        heartbeats yet.
        """
        self._sessions.clear()
        self._metadata_offsets.clear()
        self._shutdown_offsets.clear()
        timers: list[SetTimer | CancelTimer] = []
        for broker in self._state().cluster.brokers.values():
            if not broker.fenced:
                timers += self._start(broker.broker_id)
        return timers

    def start_of_local(self) -> Timers:
        """Start a session for the broker in this process, unless it already has one.

        This is needed when a second broker registers, because the local broker has no session while it is the only
        broker.
        """
        local = self._local_broker_id
        broker = None if local is None else self._state().cluster.brokers.get(local)
        if broker is None or broker.fenced or self.has_session(broker.broker_id):
            return ()
        self._sessions.add(broker.broker_id)
        return (self._timer(broker.broker_id),)

    def heartbeat(self, broker_id: int, metadata_offset: int) -> Timers:
        """Handle a heartbeat from a broker that has read the metadata log up to `metadata_offset`."""
        self._metadata_offsets[broker_id] = metadata_offset
        return self._start(broker_id)

    def end(self, broker_id: int) -> Timers:
        """End the session of a broker that was unregistered, or that has been allowed to shut down."""
        self.forget(broker_id)
        return self._cancel(broker_id)

    def expire(self, broker_id: int) -> None:
        """Remove a session whose timer has fired."""
        self._sessions.discard(broker_id)

    def forget(self, broker_id: int) -> None:
        """Drop the offsets of a broker that is fenced or registers again."""
        self._metadata_offsets.pop(broker_id, None)
        self._shutdown_offsets.pop(broker_id, None)

    # Controlled shutdown.

    def is_shutting_down(self, broker_id: int) -> bool:
        return broker_id in self._shutdown_offsets

    def begin_shutdown(self, broker_id: int, offset: int) -> None:
        """Record that a broker has begun a controlled shutdown.

        `offset` is the offset of the last record that moves partitions away from the broker.
        """
        self._shutdown_offsets.setdefault(broker_id, offset)

    def others_have_read(self, broker_id: int) -> bool:
        """Return whether all active brokers have read the records that moved the leaderships away from `broker_id`.

        Kafka calls the offset of these records the controlledShutdownOffset.
        """
        offset = self._shutdown_offsets[broker_id]
        return all(
            self._metadata_offsets.get(broker.broker_id, UNKNOWN_OFFSET) >= offset
            for broker in self._state().cluster.brokers.values()
            if self._is_active(broker)
        )

    def _is_active(self, broker: BrokerRegistration) -> bool:
        return not broker.fenced and not self.is_shutting_down(broker.broker_id)

    def _start(self, broker_id: int) -> Timers:
        if not self.needs_session(broker_id):
            return self._cancel(broker_id)  # the other brokers may have been unregistered
        self._sessions.add(broker_id)
        return (self._timer(broker_id),)

    def _cancel(self, broker_id: int) -> Timers:
        if broker_id not in self._sessions:
            return ()
        self._sessions.discard(broker_id)
        return (CancelTimer(SessionKey(broker_id)),)

    def _timer(self, broker_id: int) -> SetTimer:
        return SetTimer(SessionKey(broker_id), self._session_timeout_ms, lambda: self._expired(broker_id))
