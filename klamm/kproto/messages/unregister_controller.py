"""UnregisterController (API 94): remove the registration of a controller that no longer exists (KIP-1312)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int16, int32, string


class UnregisterControllerRequest(Message, key=94, versions="0", flexible="0+"):
    """The controller to unregister. Brokers forward the request to the active controller."""

    controller_id: int32


class UnregisterControllerResponse(Message, key=94, versions="0", flexible="0+"):
    """An error code, which is CONTROLLER_ID_NOT_REGISTERED if there is no such registration."""

    throttle_time_ms: int32 = 0
    error_code: int16
    error_message: string | None
