"""The first records that a new active controller writes.

These are the bootstrap records for an empty log, the abort of an unfinished transaction, and the controller's
registration.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from klamm.kproto import errors
from klamm.kproto.errors import KafkaError
from klamm.kproto.formats.metadata_records import (
    AbortTransactionRecord,
    BeginTransactionRecord,
    ConfigRecord,
    EndTransactionRecord,
    UnregisterControllerRecord,
)
from klamm.kproto.schema import Message
from klamm.log.state_machine import Decision
from klamm.metadata.controller.leadership import MIN_INSYNC_REPLICAS
from klamm.metadata.features import ELR_VERSION, is_unregistering_controllers_supported
from klamm.metadata.image.cluster import ControllerRegistration
from klamm.metadata.image.image import BROKER_RESOURCE, MetadataImage

if TYPE_CHECKING:
    from klamm.kproto.messages.unregister_controller import UnregisterControllerRequest, UnregisterControllerResponse

TRANSACTION_NAME = "Bootstrap records"
ABORT_REASON = "Controller failover"


def activate(
    image: MetadataImage, bootstrap: Sequence[Message], is_transaction_open: bool, min_insync_replicas: str
) -> Decision[None, Message]:
    """Abort an unfinished metadata transaction, and bootstrap the log if it is empty.

    `bootstrap` has the records of bootstrap.checkpoint. They are written in one transaction, so that none of them takes
    effect if the controller fails between two batches.

    If eligible leader replicas (KIP-966) are enabled, min.insync.replicas must exist as a cluster-wide dynamic config.
    Bootstrapping then sets that config to `min_insync_replicas`, the controller's static value.
    """
    records: list[Message] = []
    is_empty = not image.features
    if is_transaction_open:
        records.append(AbortTransactionRecord(reason=ABORT_REASON))
    if is_empty:
        records.append(BeginTransactionRecord(name=TRANSACTION_NAME))
        records += bootstrap
        if any(getattr(r, "name", "") == ELR_VERSION and getattr(r, "feature_level", 0) > 0 for r in bootstrap):
            records.append(
                ConfigRecord(
                    resource_type=BROKER_RESOURCE, resource_name="", name=MIN_INSYNC_REPLICAS, value=min_insync_replicas
                )
            )
        records.append(EndTransactionRecord())
    return Decision(None, records)


class ControllerRegistrations:
    """The listeners and supported features of all controllers, including the active one (KIP-919)."""

    def __init__(self, state: Callable[[], MetadataImage], node_id: int) -> None:
        self._state, self._node_id = state, node_id

    def register(self, registration: ControllerRegistration) -> Decision[None, Message]:
        """Write a controller's registration.

        There is no check for duplicates, because a controller that is already registered sends no request.
        """
        return Decision(None, [registration.to_record()])

    def register_own(self, registration: ControllerRegistration) -> Decision[None, Message]:
        """Write this node's registration unless it is in the log already."""
        existing = self._state().cluster.controllers.get(registration.controller_id)
        return Decision(None) if existing == registration else self.register(registration)

    def unregister(self, request: UnregisterControllerRequest) -> Decision[UnregisterControllerResponse, Message]:
        """Remove the registration of a controller that is gone. Raises KafkaError."""
        from klamm.kproto.messages.unregister_controller import UnregisterControllerResponse

        image, controller_id = self._state(), request.controller_id
        if controller_id == self._node_id:
            raise KafkaError(errors.INVALID_REQUEST, "Controller cannot unregister itself while it is active.")
        if not is_unregistering_controllers_supported(image.metadata_version):
            message = "The current MetadataVersion is too old to support controller unregistration."
            raise KafkaError(errors.UNSUPPORTED_VERSION, message)
        if controller_id not in image.cluster.controllers:
            message = f"Controller ID {controller_id} is not currently registered."
            raise KafkaError(errors.CONTROLLER_ID_NOT_REGISTERED, message)
        response = UnregisterControllerResponse(throttle_time_ms=0, error_code=errors.NONE, error_message="")
        return Decision(response, [UnregisterControllerRecord(controller_id=controller_id)])
