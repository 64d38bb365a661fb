"""Registers this controller's listeners and supported features with the active controller (KIP-919)."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, Final

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.messages.controller_registration import ControllerRegistrationRequest

if TYPE_CHECKING:
    from klamm.metadata.image.image import MetadataDelta, MetadataImage
    from klamm.metadata.node_metadata import MetadataNode
    from klamm.runtime.clock import Clock, Timer
    from klamm.server.network.controller_channel import ControllerClient

_logger = logging.getLogger(__name__)

_RETRY_MS: Final = 1000.0


class ControllerRegistrar:
    """Registers this controller, and retries until the registration appears in the metadata.

    Nothing is sent while this is the active controller, because the active controller writes its own registration.
    """

    def __init__(self, metadata: MetadataNode, controller: ControllerClient, clock: Clock) -> None:
        self._metadata = metadata
        self._controller = controller
        self._clock = clock
        self._timer: Timer | None = None
        self._is_sending = self._is_closed = False
        metadata.add_publisher(self._published)
        metadata.on_leader(self._check)
        self._check()

    def close(self) -> None:
        """Send no more registrations."""
        self._is_closed = True
        if self._timer is not None:
            self._timer.cancel()

    def _published(self, delta: MetadataDelta, image: MetadataImage) -> None:
        if delta.controllers is not None or delta.features is not None:
            self._check()

    def _check(self) -> None:
        """Register this controller if the metadata lacks its current registration and another controller is active."""
        metadata = self._metadata
        registration = metadata.own_registration()
        if self._is_closed or self._is_sending or metadata.is_active or metadata.controller_id < 0:
            return
        if (
            not metadata.image.features
            or metadata.image.cluster.controllers.get(registration.controller_id) == registration
        ):
            return
        self._is_sending = True
        request_type = ControllerRegistrationRequest
        request = request_type(
            controller_id=registration.controller_id,
            incarnation_id=registration.incarnation_id,
            zk_migration_ready=False,
            listeners=[
                request_type.Listener(name=e.name, host=e.host, port=e.port, security_protocol=e.security_protocol)
                for e in registration.listeners.values()
            ],
            features=[
                request_type.Feature(
                    name=name, min_supported_version=r.min_version, max_supported_version=r.max_version
                )
                for name, r in registration.features.items()
            ],
        )
        self._controller.send(request).then(self._received)

    def _received(self, response: Any) -> None:
        self._is_sending = False
        code = response.code if isinstance(response, KafkaError) else getattr(response, "error_code", errors.NONE)
        if code != errors.NONE and not self._is_closed:
            _logger.warning("cannot register this controller, retrying: %s", errors.name_of(code))
        if not self._is_closed:
            self._timer = self._clock.call_later(_RETRY_MS, self._check)
