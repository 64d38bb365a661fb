"""StopReplica (API 5): an obsolete API of ZooKeeper mode. Only its API key remains."""

from __future__ import annotations

from klamm.kproto.schema import Message


class StopReplicaRequest(Message, key=5, versions="none"):
    """An obsolete request without supported versions. Before KRaft, the controller sent it to brokers."""


class StopReplicaResponse(Message, key=5, versions="none"):
    """An obsolete response without supported versions."""
