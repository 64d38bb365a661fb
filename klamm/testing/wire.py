"""`WireClient`, a blocking client with which tests send single Kafka requests."""

from klamm.client.wire_client import WireClient

__all__ = ["WireClient"]
