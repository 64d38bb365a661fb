"""The blocking client of `klamm.client.wire_client`, for tests."""

from klamm.client.wire_client import WireClient

__all__ = ["WireClient"]
