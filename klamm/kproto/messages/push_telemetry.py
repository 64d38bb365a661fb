"""PushTelemetry (API 72): a client's metrics (KIP-714)."""

from __future__ import annotations

from klamm.kproto.schema import Message, int8, int16, int32, uuid


class PushTelemetryRequest(Message, key=72, versions="0", flexible="0+"):
    """A client's metrics. `metrics` is an OpenTelemetry MetricsData message, compressed with `compression_type`."""

    client_instance_id: uuid
    subscription_id: int32
    terminating: bool
    compression_type: int8
    metrics: bytes


class PushTelemetryResponse(Message, key=72, versions="0", flexible="0+"):
    """An error code. After UNKNOWN_SUBSCRIPTION_ID the client requests its subscription again."""

    throttle_time_ms: int32 = 0
    error_code: int16
