"""Handles this broker's registration, heartbeats, fencing and controlled shutdown (KIP-631).

A newly registered broker is fenced. Once it has applied the metadata up to its own registration record, its next
heartbeat unfences it. The controller fences a broker that stops sending heartbeats, and unfences it when they resume.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.broker_heartbeat import BrokerHeartbeatRequest, BrokerHeartbeatResponse
from klamm.kproto.messages.broker_registration import BrokerRegistrationRequest, BrokerRegistrationResponse
from klamm.metadata import features
from klamm.metadata.controller.topic_names import IGNORES_CASE
from klamm.metadata.features import VersionRange
from klamm.runtime.tasks import spawn

if TYPE_CHECKING:
    from klamm.log.dirs.log_dirs import LogDirs
    from klamm.metadata.image.cluster import Endpoint
    from klamm.metadata.node_metadata import MetadataNode
    from klamm.runtime.clock import Clock, Timer
    from klamm.runtime.entropy import Entropy
    from klamm.server.network.controller_channel import ControllerClient

_logger = logging.getLogger(__name__)

_FINAL: Final = frozenset(
    {errors.INCONSISTENT_CLUSTER_ID, errors.INVALID_REGISTRATION, errors.UNSUPPORTED_VERSION, errors.INVALID_REQUEST}
)
"""Registration errors that a retry cannot fix."""
_CATCHING_UP_MS: Final = 10.0
_REGISTRATION_RETRY_MS: Final = 500.0
_SHUTDOWN_MS: Final = 50.0
_SHUTDOWN_MS_MAX: Final = 300_000.0
"""The timeout of a controlled shutdown, as in Kafka's BrokerServer."""
_SHUTDOWN_REQUEST_MS: Final = 5000.0
"""The request timeout during shutdown. It is short, because the controller may be shutting down as well."""


async def _nothing() -> None:
    pass


class BrokerLifecycle:
    """Registers this broker with the controller and sends its heartbeats, like Kafka's BrokerLifecycleManager.

    `heartbeat_ms` is `broker.heartbeat.interval.ms`, `session_ms` is `broker.session.timeout.ms`, and
    `registration_timeout_ms` is `initial.broker.registration.timeout.ms`.
    """

    def __init__(
        self,
        controller: ControllerClient,
        metadata: MetadataNode,
        log_dirs: LogDirs,
        clock: Clock,
        entropy: Entropy,
        *,
        heartbeat_ms: float,
        session_ms: float,
        registration_timeout_ms: float,
    ) -> None:
        self.broker_epoch = -1
        """The epoch of this broker's registration, or -1 until it has registered."""
        self.applied_offset: Callable[[], int] = lambda: metadata.current_offset
        """Returns the offset up to which this broker and its replicas have applied the metadata."""
        self.before_unfencing: Callable[[], Awaitable[None]] = _nothing
        """A hook that runs before unfencing. It sends the reports that the controller needs for leader elections."""
        self._controller = controller
        self._metadata = metadata
        self._log_dirs = log_dirs
        self._clock = clock
        self._incarnation_id = entropy.uuid()
        self._heartbeat_ms = heartbeat_ms
        # Half a session, as in Kafka, so that the session survives one unanswered heartbeat.
        self._request_timeout_ms = session_ms / 2
        self._registration_timeout_ms = registration_timeout_ms
        self._registered: tuple[Sequence[Endpoint], str | None] = (), None
        self._is_fenced = True
        self._is_stopping = False
        self._is_outdated = False
        """Whether the broker's state has changed since the heartbeat in flight was sent, so that another is due."""
        self._timer: Timer | None = None
        self._heartbeat_task: asyncio.Task[None] | None = None

    # -- startup --

    async def register(self, listeners: Sequence[Endpoint], rack: str | None = None) -> None:
        """Register this broker with the controller. Raises KafkaError if the controller refuses it.

        The broker stays fenced until `unfence` is called.
        """
        request_type, self._registered = BrokerRegistrationRequest, (listeners, rack)
        supported = dict(features.SUPPORTED)
        if any(directory.ignores_case for directory in self._log_dirs.online):
            supported[IGNORES_CASE] = VersionRange(0, 1)
        request = request_type(
            broker_id=self._metadata.storage.node_id,
            cluster_id=self._metadata.storage.cluster_id,
            incarnation_id=self._incarnation_id,
            listeners=[
                request_type.Listener(name=e.name, host=e.host, port=e.port, security_protocol=e.security_protocol)
                for e in listeners
            ],
            features=[
                request_type.Feature(
                    name=name, min_supported_version=r.min_version, max_supported_version=r.max_version
                )
                for name, r in supported.items()
            ],
            rack=rack,
            log_dirs=self._log_dirs.registered_ids,
            previous_broker_epoch=self._log_dirs.previous_broker_epoch,
        )
        deadline_ms = self._clock.monotonic_ms() + self._registration_timeout_ms
        while True:
            left_ms = deadline_ms - self._clock.monotonic_ms()
            try:
                # A short timeout, as for heartbeats: a controller that has lost power never closes its connections.
                timeout_ms = min(left_ms, self._request_timeout_ms)
                response = await self._controller.send(request, timeout_ms=timeout_ms).future()
                assert isinstance(response, BrokerRegistrationResponse)
                if response.error_code != errors.NONE:
                    raise KafkaError(response.error_code, self._reason(response.error_code))
                self.broker_epoch = response.broker_epoch
                return
            except KafkaError as error:
                # After a crash, the controller refuses a new registration until the old session has expired.
                if error.code in _FINAL or left_ms <= _REGISTRATION_RETRY_MS:
                    raise
                _logger.info("registration failed, retrying: %s", error)
            await self.pause(_REGISTRATION_RETRY_MS)

    async def register_again(self) -> None:
        """Register again after this broker was unregistered while running. Raises KafkaError.

        The next heartbeat unfences the broker.
        """
        await self.register(*self._registered)

    async def register_if_replaced(self, error: KafkaError) -> bool:
        """Register again if an error during startup shows that this is needed, and return whether it was.

        Before the first heartbeat, a delayed request of a killed process can replace the registration.
        """
        if error.code != errors.STALE_BROKER_EPOCH:
            return False
        await self.register_again()
        return True

    def _reason(self, code: int) -> str | None:
        """Return why the controller refused the registration, or None if the metadata does not show the reason.

        The reason has to be derived from the metadata, because the controller's response has only an error code.
        """
        return features.unsupported_level(self._metadata.image.features) if code == errors.UNSUPPORTED_VERSION else None

    async def unfence(self) -> None:
        """Send heartbeats until the controller has unfenced this broker, so that it can lead partitions."""
        await self._catch_up()
        while self._is_fenced:
            try:
                response = await self._send(self._heartbeat(), self._request_timeout_ms)
                self._is_fenced = response.is_fenced
            except KafkaError as error:
                _logger.warning("this broker is still fenced, retrying: %s", error)
                await self.pause(_REGISTRATION_RETRY_MS)
                if await self.register_if_replaced(error):
                    await self._catch_up()
            else:
                if self._is_fenced:
                    await self.pause(_CATCHING_UP_MS)
        self._schedule(self._heartbeat_ms)

    async def _catch_up(self) -> None:
        while self.applied_offset() < self.broker_epoch:
            await self.pause(_CATCHING_UP_MS)
        await self.before_unfencing()

    # -- heartbeats --

    def _schedule(self, delay_ms: float) -> None:
        if not self._is_stopping:
            self._timer = self._clock.call_later(delay_ms, self._start_heartbeat)

    def _start_heartbeat(self) -> None:
        self._heartbeat_task = spawn(
            self._send_heartbeat(), "send a heartbeat", lambda _: self._schedule(self._heartbeat_ms)
        )

    async def _send_heartbeat(self) -> None:
        began_ms = self._clock.monotonic_ms()
        wait_ms = self._heartbeat_ms
        try:
            response = await self._send(self._heartbeat(), self._request_timeout_ms)
            if response.is_fenced != self._is_fenced:
                self._is_fenced = response.is_fenced
                _logger.info("this broker is now %s", "fenced" if response.is_fenced else "unfenced")
            if response.is_fenced:
                wait_ms = min(wait_ms, _REGISTRATION_RETRY_MS)
        except KafkaError as error:
            _logger.warning("heartbeat failed: %s", error)
        if self._is_outdated:
            self._is_outdated, wait_ms = False, 0
        self._schedule(max(wait_ms - (self._clock.monotonic_ms() - began_ms), 0))

    def send_heartbeat_now(self) -> None:
        """Send the next heartbeat now, to report a change. Does nothing before the regular heartbeats have started."""
        if self._heartbeat_task is not None and not self._heartbeat_task.done():
            self._is_outdated = True
        elif self._timer is not None:
            self._timer.cancel()
            self._schedule(0)

    async def report_offline(self, directory_ids: Sequence[bytes]) -> None:
        """Report failed log directories. Raises KafkaError."""
        request = self._heartbeat()
        request.offline_log_dirs = list(directory_ids)
        await self._send(request)

    # -- shutdown --

    async def controlled_shutdown(self) -> None:
        """Ask the controller to move leadership to other brokers and to fence this one.

        Raises KafkaError, with REQUEST_TIMED_OUT if the controller has not approved the shutdown within five minutes.
        """
        self.close()
        if self.broker_epoch < 0:
            return
        end_ms = self._clock.monotonic_ms() + _SHUTDOWN_MS_MAX
        while self._clock.monotonic_ms() < end_ms:
            response = await self._send(self._heartbeat(want_shut_down=True), _SHUTDOWN_REQUEST_MS)
            if response.should_shut_down:
                return
            await self.pause(0 if self._metadata.is_alone else _SHUTDOWN_MS)
        message = f"the controller has not approved the shutdown within {_SHUTDOWN_MS_MAX / 1000:.0f} s"
        raise KafkaError(errors.REQUEST_TIMED_OUT, message)

    def close(self) -> None:
        """Stop the regular heartbeats."""
        self._is_stopping = True
        if self._timer is not None:
            self._timer.cancel()
        if self._heartbeat_task is not None:
            self._heartbeat_task.cancel()

    # -- requests --

    def _heartbeat(self, *, want_shut_down: bool = False) -> BrokerHeartbeatRequest:
        is_cordoning = features.is_cordoned_log_dirs_supported(self._metadata.image.metadata_version)
        return BrokerHeartbeatRequest(
            broker_id=self._metadata.storage.node_id,
            broker_epoch=self.broker_epoch,
            current_metadata_offset=self.applied_offset(),
            want_fence=False,
            want_shut_down=want_shut_down,
            cordoned_log_dirs=self._log_dirs.cordoned_ids if is_cordoning else None,
        )

    async def _send(self, request: BrokerHeartbeatRequest, timeout_ms: float | None = None) -> BrokerHeartbeatResponse:
        response = await self._controller.send(request, timeout_ms=timeout_ms).future()
        assert isinstance(response, BrokerHeartbeatResponse)
        if response.error_code != errors.NONE:
            raise KafkaError(response.error_code)
        return response

    async def pause(self, delay_ms: float) -> None:
        elapsed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._clock.call_later(delay_ms, lambda: None if elapsed.done() else elapsed.set_result(None))
        await elapsed
