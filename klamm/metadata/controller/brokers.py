"""The broker lifecycle: registration, heartbeats, fencing, controlled shutdown and unregistration (KIP-631).

A broker is fenced when it registers, and a heartbeat unfences it once it has caught up with the metadata log. In a
controlled shutdown, other brokers take over the broker's partitions. The broker may stop once all other brokers have
read those changes.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from enum import Enum
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import BrokerRegistrationChangeRecord, UnregisterBrokerRecord
from klamm.kproto.messages.broker_heartbeat import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from klamm.kproto.messages.broker_registration import BrokerRegistrationRequest
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.broker_registration import check_registration, registration_record
from klamm.metadata.controller.broker_sessions import BrokerSessions, SessionKey, Timers
from klamm.metadata.controller.directories import DirectoryControl
from klamm.metadata.controller.leadership import Leadership
from klamm.metadata.features import is_cordoned_log_dirs_supported
from klamm.metadata.image.cluster import BrokerRegistration
from klamm.metadata.image.image import MetadataImage

if TYPE_CHECKING:
    from klamm.kproto.messages.unregister_broker import UnregisterBrokerRequest, UnregisterBrokerResponse

__all__ = ["BrokerControl", "SessionKey"]

_logger = logging.getLogger(__name__)

FENCE, UNFENCE = 1, -1
"""Values of `fenced` in a BrokerRegistrationChangeRecord; 0 means no change."""
IN_CONTROLLED_SHUTDOWN = 1


class _State(Enum):
    """The state of a broker before and after a heartbeat."""

    FENCED = 1
    UNFENCED = 2
    CONTROLLED_SHUTDOWN = 3
    SHUTDOWN_NOW = 4


class BrokerControl:
    """Handles broker registrations, heartbeats and unregistrations.

    `local_broker_id` is the id of the broker that shares a process with the quorum's only voter, or None. That broker
    has no session while it is the only broker. If the log still shows it as unfenced at startup, its previous process
    must have been killed, and `fence_dead_local` fences it.
    """

    def __init__(
        self,
        state: Callable[[], MetadataImage],
        next_offset: Callable[[], int],
        leadership: Leadership,
        cluster_id: str,
        local_broker_id: int | None,
        session_timeout_ms: float,
        skips_dead_sessions: bool = False,
    ) -> None:
        self._skips_dead_sessions = skips_dead_sessions
        self._state = state
        self._next_offset = next_offset
        self._leadership = leadership
        self._cluster_id = cluster_id
        self._local_broker_id = local_broker_id
        self._sessions = BrokerSessions(state, self._expire, local_broker_id, session_timeout_ms)
        self.directories = DirectoryControl(state, leadership, self.current_broker)

    def needs_session(self, broker_id: int) -> bool:
        """Return whether the broker gets fenced when it stops sending heartbeats."""
        return self._sessions.needs_session(broker_id)

    def register(self, request: BrokerRegistrationRequest) -> Decision[int, Message]:
        """Register a broker. The response is its broker epoch. Raises KafkaError with Kafka's codes.

        DUPLICATE_BROKER_REGISTRATION means that the session of the broker's previous process has not expired. A broker
        that does not send its previous epoch (`previous_broker_epoch`) did not shut down cleanly and may have lost
        records. It is therefore removed from every ISR, and from the eligible leader replicas (ELR).
        """
        image = self._state()
        if request.cluster_id != self._cluster_id:
            message = f"Expected cluster ID {self._cluster_id}, but got cluster ID {request.cluster_id}"
            raise KafkaError(errors.INCONSISTENT_CLUSTER_ID, message)
        broker_id = request.broker_id
        existing = image.cluster.brokers.get(broker_id)
        is_same = existing is not None and existing.incarnation_id == request.incarnation_id
        if not is_same and self._sessions.has_session(broker_id) and not self._replaces_dead_process(request):
            message = "Another broker is registered with that broker id."
            raise KafkaError(errors.DUPLICATE_BROKER_REGISTRATION, message)
        check_registration(request, image)
        if existing is not None and is_same:
            record = registration_record(request, existing.broker_epoch)
            record.fenced = existing.fenced
            record.in_controlled_shutdown = existing.in_controlled_shutdown
            return Decision(existing.broker_epoch, [record])
        epoch = self._next_offset()
        records: list[Message] = []
        if existing is not None and existing.broker_epoch == request.previous_broker_epoch:
            records += self._leadership.after_fencing(broker_id)
        else:
            records += self._leadership.after_unclean_shutdown(broker_id)
        self._sessions.forget(broker_id)
        timers = () if broker_id == self._local_broker_id else self._sessions.start_of_local()
        return Decision(epoch, [*records, registration_record(request, epoch)], timers)

    def _replaces_dead_process(self, request: BrokerRegistrationRequest) -> bool:
        """Return whether lenient mode skips the session of a broker that has crashed together with the controller.

        The new process has locked the same log directories, so the old one has exited. If that one has sent heartbeats
        to this controller, its session counts all the same, as tests of a single broker's failure expect.
        """
        existing = self._state().cluster.brokers.get(request.broker_id)
        if not self._skips_dead_sessions or existing is None or self._sessions.has_sent_heartbeat(request.broker_id):
            return False
        return not set(existing.log_dirs).isdisjoint(request.log_dirs)

    def unregister(self, request: UnregisterBrokerRequest) -> Decision[UnregisterBrokerResponse, Message]:
        """Unregister a broker, even if it is running. Its replicas stay assigned to it."""
        from klamm.kproto.messages.unregister_broker import UnregisterBrokerResponse

        broker = self._state().cluster.brokers.get(request.broker_id)
        if broker is None:
            message = f"Broker ID {request.broker_id} is not currently registered"
            code = errors.BROKER_ID_NOT_REGISTERED
            return Decision(UnregisterBrokerResponse(throttle_time_ms=0, error_code=code, error_message=message))
        records: list[Message] = [
            *self._leadership.after_unregistering(broker.broker_id),
            UnregisterBrokerRecord(broker_id=broker.broker_id, broker_epoch=broker.broker_epoch),
        ]
        response = UnregisterBrokerResponse(throttle_time_ms=0, error_code=errors.NONE, error_message="")
        return Decision(response, records, self._sessions.end(broker.broker_id))

    def heartbeat(self, request: BrokerHeartbeatRequest) -> Decision[BrokerHeartbeatResponse, Message]:
        """Handle a heartbeat by moving the broker one step towards the state that it requests.

        A broker has caught up once it has read its own registration. Raises KafkaError STALE_BROKER_EPOCH.
        """
        broker = self.current_broker(request.broker_id, request.broker_epoch)
        is_caught_up = request.current_metadata_offset >= broker.broker_epoch
        before, after = self._states(broker, request, is_caught_up)
        records: list[Message] = []
        if after is not before:
            if after is _State.UNFENCED:
                records = self._unfence(broker)
            elif after is _State.CONTROLLED_SHUTDOWN:
                records = self._enter_controlled_shutdown(broker)
            else:
                records = self.fence(broker.broker_id)
        timers = self._sessions.heartbeat(broker.broker_id, request.current_metadata_offset)
        if after is _State.SHUTDOWN_NOW:
            # In Kafka the session expires later, and the next incarnation cannot register until then.
            timers = self._sessions.end(broker.broker_id)
        records += self.directories.offline(broker, request.offline_log_dirs)
        if self._is_cordoning_changed(broker, request.cordoned_log_dirs):
            records.append(_change(broker, cordoned_log_dirs=request.cordoned_log_dirs))
        if after is _State.CONTROLLED_SHUTDOWN:
            self._sessions.begin_shutdown(broker.broker_id, self._next_offset() + len(records) - 1)
        response = BrokerHeartbeatResponse(
            throttle_time_ms=0,
            error_code=errors.NONE,
            is_caught_up=is_caught_up,
            is_fenced=after in (_State.FENCED, _State.SHUTDOWN_NOW),
            should_shut_down=after is _State.SHUTDOWN_NOW,
        )
        return Decision(response, records, timers)

    def fence(self, broker_id: int) -> list[Message]:
        """Return the records that remove a broker from all ISRs and fence it."""
        self._sessions.forget(broker_id)
        broker = self._state().cluster.brokers[broker_id]
        return [*self._leadership.after_fencing(broker_id), _change(broker, fenced=FENCE)]

    def end_session(self, broker_id: int) -> Decision[None, Message]:
        """End a broker's session now, as its timeout would, and fence the broker."""
        is_unfenced = broker_id in self._state().cluster.unfenced
        return Decision(None, self.fence(broker_id) if is_unfenced else [], self._sessions.end(broker_id))

    def on_leadership(self) -> Timers:
        """Give every unfenced broker a full session timeout, because a newly active controller has not received any
        heartbeats yet.
        """
        return self._sessions.start_all()

    def fence_dead_local(self) -> Decision[None, Message]:
        """Fence the broker in this process if the log still shows it as unfenced at startup.

        That happens if the broker's previous process was killed.
        """
        local = self._state().cluster.brokers.get(self._local_broker_id) if self._local_broker_id is not None else None
        if local is None or local.fenced:
            return Decision(None)
        return Decision(None, self.fence(local.broker_id))

    def current_broker(self, broker_id: int, broker_epoch: int) -> BrokerRegistration:
        """Return a broker's registration. Raises KafkaError STALE_BROKER_EPOCH unless `broker_epoch` is current."""
        broker = self._state().cluster.brokers.get(broker_id)
        if broker is None:
            raise KafkaError(errors.STALE_BROKER_EPOCH, f"No broker registration found for broker id {broker_id}")
        if broker.broker_epoch != broker_epoch:
            message = f"Expected broker epoch {broker.broker_epoch}, but got broker epoch {broker_epoch}"
            raise KafkaError(errors.STALE_BROKER_EPOCH, message)
        return broker

    def _states(
        self, broker: BrokerRegistration, request: BrokerHeartbeatRequest, is_caught_up: bool
    ) -> tuple[_State, _State]:
        """Return the broker's state before and after this heartbeat."""
        if self._sessions.is_shutting_down(broker.broker_id):
            may_stop = not self._has_leaderships(broker.broker_id) and self._sessions.others_have_read(broker.broker_id)
            return _State.CONTROLLED_SHUTDOWN, _State.SHUTDOWN_NOW if may_stop else _State.CONTROLLED_SHUTDOWN
        if broker.fenced:
            if request.want_shut_down:
                return _State.FENCED, _State.SHUTDOWN_NOW
            return _State.FENCED, _State.UNFENCED if is_caught_up and not request.want_fence else _State.FENCED
        if request.want_fence:
            return _State.UNFENCED, _State.SHUTDOWN_NOW if request.want_shut_down else _State.FENCED
        if request.want_shut_down:
            leads = self._has_leaderships(broker.broker_id)
            return _State.UNFENCED, _State.CONTROLLED_SHUTDOWN if leads else _State.SHUTDOWN_NOW
        return _State.UNFENCED, _State.UNFENCED

    def _unfence(self, broker: BrokerRegistration) -> list[Message]:
        return [_change(broker, fenced=UNFENCE), *self._leadership.after_unfencing(broker.broker_id)]

    def _enter_controlled_shutdown(self, broker: BrokerRegistration) -> list[Message]:
        records: list[Message] = []
        if not broker.in_controlled_shutdown:
            records.append(_change(broker, in_controlled_shutdown=IN_CONTROLLED_SHUTDOWN))
        return [*records, *self._leadership.after_fencing(broker.broker_id)]

    def _is_cordoning_changed(self, broker: BrokerRegistration, cordoned: Sequence[bytes] | None) -> bool:
        if cordoned is None or not is_cordoned_log_dirs_supported(self._state().metadata_version):
            return False
        return broker.cordoned_log_dirs is None or broker.cordoned_log_dirs != tuple(cordoned)

    def _has_leaderships(self, broker_id: int) -> bool:
        return any(
            partition.leader == broker_id
            for topic in self._state().topics.by_id.values()
            for partition in topic.partitions.values()
        )

    def _expire(self, broker_id: int) -> Decision[None, Message]:
        self._sessions.expire(broker_id)
        broker = self._state().cluster.brokers.get(broker_id)
        if broker is not None and not broker.fenced:
            _logger.info("broker %d has stopped sending heartbeats; fencing it and electing new leaders", broker_id)
        # As in Kafka, a broker that is already fenced is fenced again.
        return Decision(None, [] if broker is None else self.fence(broker_id))


def _change(broker: BrokerRegistration, **what: object) -> BrokerRegistrationChangeRecord:
    return BrokerRegistrationChangeRecord(
        broker_id=broker.broker_id,
        broker_epoch=broker.broker_epoch,
        **what,  # type: ignore[arg-type]
    )
