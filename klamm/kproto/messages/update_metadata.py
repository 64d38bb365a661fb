"""UpdateMetadata (API 6): an obsolete API of ZooKeeper mode. Only its API key remains."""

from __future__ import annotations

from klamm.kproto.schema import Message


class UpdateMetadataRequest(Message, key=6, versions="none"):
    """An obsolete request without supported versions. Before KRaft, the controller sent it to brokers."""


class UpdateMetadataResponse(Message, key=6, versions="none"):
    """An obsolete response without supported versions."""
